//! When a leader may acknowledge, and what a deposed one may still do.

use std::io::Write;
use std::net::TcpStream;
use std::path::PathBuf;
use std::time::{Duration, Instant};
use std::{fs, io};

use highwater_records::builder::BatchTemplate;
use highwater_types::{ProducerEpoch, ProducerId};
use kafka_protocol::messages::{ListOffsetsRequest, OffsetFetchRequest, ProduceRequest};

use super::failover::delete_records;
use super::{Cluster, SHORT_LOG};
use crate::support::raw::Connection;
use crate::support::requests::produce_batch;
use crate::support::scheduling::{Message, encode, fetch_at};
use crate::tiering::node::{HANG_TIMEOUT, Node};

const KAFKA_STORAGE_ERROR: i16 = 56;
const OUT_OF_ORDER_SEQUENCE_NUMBER: i16 = 45;
const NOT_LEADER_OR_FOLLOWER: i16 = 6;
/// A broker takes its directory offline once it has noticed that it is deposed, so it responds with
/// either error. Both make a client refresh its metadata and retry.
const DEPOSED_ERRORS: [i16; 2] = [NOT_LEADER_OR_FOLLOWER, KAFKA_STORAGE_ERROR];

fn begin_produce(node: &Node, acks: i16, bytes: usize) -> Connection {
    let batch = encode(&[Message::new("x".repeat(bytes))], BatchTemplate::default());
    let mut connection = node.connect();
    connection.send(11, &produce_batch("t", 0, batch).with_acks(acks)).unwrap();
    connection
}

fn produce_error(mut connection: Connection) -> i16 {
    connection.receive::<ProduceRequest>(11).unwrap().responses[0].partition_responses[0].error_code
}

/// A deposed leader with one record, and its successor with three.
fn deposed_and_successor(cluster: &Cluster) -> (Node, Node) {
    let mut leader = cluster.start();
    leader.create(&[]);
    leader.produce(1);
    let mut successor = cluster.replace(&leader);
    successor.produce(2);
    (leader, successor)
}

#[test]
fn a_deposed_leader_reports_no_gap_that_its_successor_has_filled() {
    let send = |node: &Node, base_sequence| {
        let template = BatchTemplate {
            producer_id: ProducerId::new(7),
            producer_epoch: ProducerEpoch::new(0),
            base_sequence,
            ..BatchTemplate::default()
        };
        node.connect().produce("t", encode(&[Message::new("x")], template)).unwrap().error_code
    };
    let cluster = Cluster::new(&[]);
    let mut leader = cluster.start();
    leader.create(&[]);
    assert_eq!([send(&leader, 0), send(&leader, 2)], [0, OUT_OF_ORDER_SEQUENCE_NUMBER]);
    let successor = cluster.replace(&leader);
    assert_eq!(send(&successor, 1), 0);
    assert!(DEPOSED_ERRORS.contains(&send(&leader, 2)));
}

#[test]
fn etcd_is_asked_after_the_object_is_stored_and_before_the_record_is_visible() {
    for acks in [1, -1] {
        let cluster = Cluster::new(&[]);
        let mut leader = cluster.start();
        leader.create(&[("highwater.durability", "os")]);
        let objects = cluster.log_objects().len();
        cluster.etcd.hold_next_confirmation();
        let pending = begin_produce(&leader, acks, 1);
        cluster.etcd.wait_until_holding();
        // A read that an earlier request has asked for must not count.
        while cluster.log_objects().len() == objects {
            cluster.etcd.hold_next_confirmation();
            cluster.etcd.release();
            cluster.etcd.wait_until_holding();
        }
        assert_eq!(cluster.log_objects().len(), objects + 1);
        assert_eq!(leader.fetch(0).high_watermark, 0);
        cluster.etcd.release();
        assert_eq!((produce_error(pending), leader.fetch(0).high_watermark), (0, 1));
    }
}

#[test]
fn a_thousand_requests_of_one_connection_can_wait_for_one_confirmation() {
    const REQUESTS: i64 = 1_000;
    // Producers are held back once eight objects are unconfirmed.
    let cluster = Cluster::new(&[("highwater.wal.interval.ms", "2000")]);
    let mut leader = cluster.start();
    leader.create(&[("internal.segment.bytes", "1000000")]);
    leader.produce(1);
    cluster.etcd.hold_next_confirmation();
    let request = produce_batch("t", 0, encode(&[Message::new("x")], BatchTemplate::default()));
    let mut connection = leader.connect();
    (0..REQUESTS).for_each(|_| connection.send(11, &request).unwrap());
    let log_end = || leader.partition().unwrap().offsets().view.log_end.get();
    leader.wait_until("all are appended", || log_end() == 1 + REQUESTS);
    cluster.etcd.wait_until_holding();
    cluster.etcd.release();
    for offset in 1..=REQUESTS {
        let response = connection.receive::<ProduceRequest>(11).unwrap();
        assert_eq!(response.responses[0].partition_responses[0].base_offset, offset);
    }
}

#[test]
fn a_deposed_leader_acknowledges_no_record() {
    for acks in [1, -1] {
        let cluster = Cluster::new(&[]);
        let (deposed, successor) = deposed_and_successor(&cluster);
        let error = produce_error(begin_produce(&deposed, acks, 1));
        assert!(DEPOSED_ERRORS.contains(&error), "{error}");
        cluster.replace(&successor).assert_whole_from(0);
    }
}

#[test]
fn a_deposed_leader_gives_no_stale_response() {
    let is_refused: [fn(&Node) -> bool; 4] = [
        |node| node.connect().call(7, &ListOffsetsRequest::default()).is_err(),
        |node| node.connect().call(8, &OffsetFetchRequest::default()).is_err(),
        |node| delete_records(node, 1).is_err(),
        |node| {
            let response = node.call(12, &fetch_at("t", 0, 3, Duration::ZERO));
            DEPOSED_ERRORS.contains(&response.responses[0].partitions[0].error_code)
        },
    ];
    for (number, is_refused) in is_refused.into_iter().enumerate() {
        let cluster = Cluster::new(&[]);
        let (deposed, _successor) = deposed_and_successor(&cluster);
        assert!(is_refused(&deposed), "request {number}");
        deposed.wait_for_failure();
        assert!(is_refused(&deposed), "request {number}, after the broker has noticed");
    }
}

#[test]
fn a_summary_whose_commit_arrives_after_a_takeover_changes_nothing() {
    let cluster = Cluster::new(&[SHORT_LOG]);
    let mut leader = cluster.start();
    leader.create(&[("internal.segment.bytes", "100000")]);
    cluster.etcd.hold_next_write("wal/");
    leader.send(Message::new("x".repeat(5_000)), BatchTemplate::default());
    cluster.etcd.wait_until_holding();
    let mut successor = cluster.replace(&leader);
    successor.produce(1);
    let open_logs = || {
        Vec::from_iter(
            cluster
                .etcd
                .backup()
                .into_iter()
                .filter(|entry| entry.1.contains("true"))
                .map(|entry| entry.0),
        )
    };
    let before = open_logs();
    cluster.etcd.release();
    leader.wait_for_failure();
    leader.stop();
    assert_eq!((before.len(), open_logs()), (1, before));
    cluster.replace(&successor).assert_whole_from(0);
}

#[test]
fn a_leader_with_an_offline_partition_steps_down() {
    let cluster = Cluster::new(&[]);
    let mut leader = cluster.start();
    leader.create(&[]);
    leader.produce(4);
    fs::remove_dir_all(leader.broker().settings.metadata_log_dir.join("t-0")).unwrap();
    // The segment is full, and the next one cannot be created.
    assert_eq!(produce_error(begin_produce(&leader, -1, 400)), KAFKA_STORAGE_ERROR);
    leader.wait_for_failure();
    let _ = leader.try_stop();
    cluster.replace(&leader).assert_whole_from(0);
}

fn wait_for_failed_put(node: &Node) {
    let started = Instant::now();
    let mut page = String::new();
    let failures = r#"highwater_store_request_failures_total{operation="put"}"#;
    while !page.lines().any(|line| line.starts_with(failures) && !line.ends_with(" 0")) {
        assert!(started.elapsed() < HANG_TIMEOUT, "no PUT has failed");
        let mut stream = TcpStream::connect(node.running().http_address().unwrap()).unwrap();
        stream.write_all(b"GET /metrics HTTP/1.0\r\nHost: localhost\r\n\r\n").unwrap();
        page = io::read_to_string(stream).unwrap();
    }
}

#[test]
fn a_produce_waits_out_an_outage_of_the_store() {
    // The store fails every request, or is an empty mount point that would accept them.
    let outages: [fn(PathBuf) -> io::Result<()>; 2] = [|path| fs::write(path, ""), fs::create_dir];
    for outage in outages {
        let cluster = Cluster::new(&[]);
        let mut leader = cluster.start();
        leader.create(&[]);
        leader.produce(1);
        let [away, stand_in] = ["away", "stand-in"].map(|name| cluster.root.path().join(name));
        fs::rename(cluster.store(), &away).unwrap();
        outage(cluster.store()).unwrap();
        let pending = begin_produce(&leader, -1, 1);
        wait_for_failed_put(&leader);
        assert_eq!(leader.fetch(0).high_watermark, 1);
        fs::rename(cluster.store(), stand_in).unwrap();
        fs::rename(away, cluster.store()).unwrap();
        assert_eq!(produce_error(pending), 0);
        assert_eq!(cluster.replace(&leader).messages().len(), 2);
    }
}
