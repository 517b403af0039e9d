//! Bounds on wall time. They hold only on an idle machine, so they are not part of the tests. The
//! benchmark prints each figure and fails if one exceeds its bound.
//!
//! ```text
//! cargo bench --bench wall_time
//! ```
#![allow(
    missing_docs,
    clippy::disallowed_methods,
    clippy::print_stdout,
    clippy::unwrap_used,
    reason = "a benchmark panics, prints, and uses real files, threads and clocks"
)]

use std::io::Write;
use std::net::{SocketAddr, TcpStream};
use std::sync::mpsc::{self, RecvTimeoutError};
use std::time::{Duration, Instant};

use bytes::Bytes;
use highwater::testing::TestBroker;
use highwater_env::process_usage;
use highwater_test_support as support;
use kafka_protocol::messages::join_group_request::JoinGroupRequestProtocol;
use kafka_protocol::messages::sync_group_request::SyncGroupRequestAssignment;
use kafka_protocol::messages::{
    ApiVersionsRequest, FindCoordinatorRequest, GroupId, JoinGroupRequest, MetadataRequest,
    OffsetFetchRequest, SyncGroupRequest,
};

use self::support::process::{Process, run_command};
use self::support::raw::{self, Connection};
use self::support::requests::{fetch_request, produce_request};
use self::support::sparse_logs::{self, Ending};

const TIMEOUT: Duration = Duration::from_secs(60);
const QUIET: &[(&str, &str)] = &[("RUST_LOG", "error")];

fn main() {
    first_record_from_a_test_broker();
    two_hundred_test_brokers();
    startup_with_one_tebibyte();
    produce_latency_with_stalled_clients();
    exit_after_a_second_signal();
}

#[track_caller]
fn report(name: &str, measured: Duration, bound: Duration) {
    println!("{name}: {measured:.2?} (bound {bound:.2?})");
    assert!(measured <= bound, "{name} exceeds its bound");
}

/// The median time from starting a test broker to a record consumed by a group member.
fn first_record_from_a_test_broker() {
    const RUNS: usize = 51;
    let run = |_| {
        let started = Instant::now();
        let _broker = start_and_consume_one_record();
        started.elapsed()
    };
    let mut times: Vec<Duration> = (0..RUNS).map(run).collect();
    println!("first test broker of the process: {:.2?}", times[0]);
    times.sort_unstable();
    report("test broker start to first record", times[RUNS / 2], Duration::from_millis(20));
}

/// Two hundred test brokers run in one process, and none starts slowly because of the others.
fn two_hundred_test_brokers() {
    const BROKERS: u32 = 200;
    let started = Instant::now();
    let brokers: Vec<_> = (0..BROKERS).map(|_| start_and_consume_one_record()).collect();
    let elapsed = started.elapsed();
    let usage = process_usage();
    let mebibytes = usage.resident_bytes.unwrap_or(0) >> 20;
    let descriptors = usage.open_descriptors.unwrap_or(0);
    println!("{BROKERS} test brokers: {mebibytes} MiB resident, {descriptors} descriptors");
    report(
        "200 test brokers, each to its first record",
        elapsed,
        BROKERS * Duration::from_millis(20),
    );
    drop(brokers);
}

/// Sends the requests of a producer and of a group consumer, without a client library's own delays.
fn start_and_consume_one_record() -> TestBroker {
    let broker = TestBroker::builder().topic("orders", 1).start().unwrap();
    let mut connection = Connection::open(broker.bootstrap_servers(), TIMEOUT).unwrap();
    connection.call(3, &ApiVersionsRequest::default()).unwrap();
    connection.call(12, &MetadataRequest::default().with_topics(None)).unwrap();
    connection.call(9, &produce_request("orders", 0, Bytes::from_static(b"first"))).unwrap();
    join_group(&mut connection, &GroupId("readers".into()));
    let fetched = connection.call(12, &fetch_request("orders", 1)).unwrap();
    assert!(!fetched.responses[0].partitions[0].records.as_ref().unwrap().is_empty());
    broker
}

fn join_group(connection: &mut Connection, group: &GroupId) {
    let find = FindCoordinatorRequest::default().with_key(group.0.clone());
    assert_eq!(connection.call(3, &find).unwrap().error_code, 0);
    let join = JoinGroupRequest::default()
        .with_group_id(group.clone())
        .with_session_timeout_ms(45_000)
        .with_rebalance_timeout_ms(300_000)
        .with_protocol_type("consumer".into())
        .with_protocols(vec![JoinGroupRequestProtocol::default().with_name("range".into())]);
    let member = connection.call(5, &join).unwrap().member_id;
    let joined = connection.call(5, &join.with_member_id(member.clone())).unwrap();
    let sync = SyncGroupRequest::default()
        .with_group_id(group.clone())
        .with_generation_id(joined.generation_id)
        .with_member_id(member.clone())
        .with_assignments(vec![SyncGroupRequestAssignment::default().with_member_id(member)]);
    assert_eq!(connection.call(3, &sync).unwrap().error_code, 0);
    let offsets = OffsetFetchRequest::default().with_group_id(group.clone()).with_topics(None);
    assert_eq!(connection.call(7, &offsets).unwrap().error_code, 0);
}

/// Startup with 1 TiB of segments takes at most twice as long as with tiny segments.
fn startup_with_one_tebibyte() {
    const SLACK: Duration = Duration::from_millis(500);
    let huge = sparse_logs::huge();
    let tiny = sparse_logs::tiny();
    for ending in [Ending::CleanShutdown, Ending::Kill] {
        let [huge, tiny] = sparse_logs::startup_costs(huge.path(), tiny.path(), ending);
        let bound = 2 * tiny.first_response + SLACK;
        report(&format!("first response after {ending:?}"), huge.first_response, bound);
        let bound = 2 * tiny.all_partitions + SLACK;
        report(&format!("all partitions served after {ending:?}"), huge.all_partitions, bound);
    }
}

/// Clients that read nothing or send one byte a second at most double the latency of others.
fn produce_latency_with_stalled_clients() {
    let directory = tempfile::tempdir().unwrap();
    let broker = Process::start(directory.path(), QUIET);
    let address = broker.address();
    for (topic, partitions) in [("probe", "1"), ("stalled", "64")] {
        let broker = address.to_string();
        run_command(
            &["topic", "create", topic, "--partitions", partitions, "--broker", &broker],
            "",
        );
    }
    let before = produce_latency(address);
    let during = with_stalled_clients(address, || produce_latency(address));
    let after = produce_latency(address);
    for (index, (name, slack_ms)) in [("p50", 3), ("p95", 60)].into_iter().enumerate() {
        let bound = 2 * before[index].max(after[index]) + Duration::from_millis(slack_ms);
        report(&format!("produce {name} with 200 stalled clients"), during[index], bound);
    }
}

/// Returns the p50 and p95 round-trip times of single records, with one request in flight.
fn produce_latency(address: SocketAddr) -> [Duration; 2] {
    const RECORDS: usize = 300;
    let mut connection = Connection::open(&address.to_string(), TIMEOUT).unwrap();
    let request = produce_request("probe", 0, Bytes::from_static(b"a short value"));
    let round_trip = |_| {
        let started = Instant::now();
        let response = connection.call(9, &request).unwrap();
        assert_eq!(response.responses[0].partition_responses[0].error_code, 0);
        started.elapsed()
    };
    let mut times: Vec<Duration> = (0..RECORDS).map(round_trip).collect();
    times.sort_unstable();
    [times[RECORDS / 2], times[RECORDS * 95 / 100]]
}

/// Runs `measure` while 100 clients pipeline fetches without reading a response, and 100 send a
/// large produce request at one byte a second.
fn with_stalled_clients<T>(address: SocketAddr, measure: impl FnOnce() -> T) -> T {
    let connect = || TcpStream::connect(address).unwrap();
    let fetch = raw::frame(12, &fetch_request("stalled", 64));
    let mut readers: Vec<_> = std::iter::repeat_with(connect).take(100).collect();
    for reader in &mut readers {
        reader.set_nonblocking(true).unwrap();
        while reader.write_all(&fetch).is_ok() {}
    }
    let produce = raw::frame(9, &produce_request("stalled", 0, vec![7; 1_000_000].into()));
    let mut writers: Vec<_> = std::iter::repeat_with(connect).take(100).collect();
    let (stop, stopped) = mpsc::channel::<()>();
    let trickle = std::thread::spawn(move || {
        for byte in produce {
            writers.iter_mut().for_each(|writer| _ = writer.write_all(&[byte]));
            if stopped.recv_timeout(Duration::from_secs(1)) != Err(RecvTimeoutError::Timeout) {
                return;
            }
        }
    });
    let measured = measure();
    drop(stop);
    trickle.join().unwrap();
    measured
}

/// A second SIGTERM ends a shutdown that a client is delaying by not reading its responses.
fn exit_after_a_second_signal() {
    let directory = tempfile::tempdir().unwrap();
    let mut broker = Process::start(directory.path(), QUIET);
    let mut client = TcpStream::connect(broker.address()).unwrap();
    client.set_write_timeout(Some(Duration::from_millis(500))).unwrap();
    let requests = raw::frame(0, &ApiVersionsRequest::default()).repeat(1_000);
    while client.write_all(&requests).is_ok() {}
    let started = Instant::now();
    assert_eq!(broker.terminate_repeatedly(), Some(1));
    report("exit after a second SIGTERM", started.elapsed(), Duration::from_secs(3));
}
