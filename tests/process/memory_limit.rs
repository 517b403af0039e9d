//! Overloads a broker that has a hard memory limit. It must throttle or reject requests, and
//! survive.
//!
//! The limit is on address space (`ulimit -v`), so an allocation beyond it would abort the process.
//! Clients send large frames that stop halfway, request large responses without reading them,
//! commit many offsets, and join groups with large metadata. Small requests must be served after
//! each of these phases, and large ones at the end.

use std::io::{Read, Write};
use std::net::{SocketAddr, TcpStream};
use std::time::Duration;

use bytes::BytesMut;
use kafka_protocol::messages::create_topics_request::CreatableTopic;
use kafka_protocol::messages::{
    CreateTopicsRequest, CreateTopicsResponse, MetadataRequest, OffsetFetchRequest,
};
use kafka_protocol::protocol::{Decodable, Encodable};

use crate::support::data_directories::DataDirectories;
use crate::support::group_requests::{commit_request, join_request, offsets_with, text};
use crate::support::process::Process;

/// The memory budget and the limits for the whole process. Code, thread stacks and allocator arenas
/// count as address space even if they are unused.
const BUDGET: &str = "32MiB";
const RESIDENT_BYTES_MAX: u64 = 192 << 20;
const ADDRESS_SPACE_KIB: u64 = 3 << 19;

const TOPICS: usize = 18;
const PARTITIONS: i32 = 125;
const ROUNDS: usize = 1;
const PEERS: usize = 24;

fn frame(key: i16, version: i16, flexible: bool, body: &impl Encodable) -> Vec<u8> {
    let mut request = BytesMut::new();
    request.extend_from_slice(&key.to_be_bytes());
    request.extend_from_slice(&version.to_be_bytes());
    request.extend_from_slice(&7_i32.to_be_bytes());
    request.extend_from_slice(&(-1_i16).to_be_bytes());
    if flexible {
        request.extend_from_slice(&[0]);
    }
    body.encode(&mut request, version).expect("encodable");
    let mut frame = i32::try_from(request.len()).unwrap().to_be_bytes().to_vec();
    frame.extend_from_slice(&request);
    frame
}

fn connect(address: SocketAddr) -> TcpStream {
    let stream = TcpStream::connect(address).expect("the listener accepts");
    // Shorter than the broker's timeout for requests that wait for memory.
    stream.set_read_timeout(Some(Duration::from_secs(20))).unwrap();
    stream.set_write_timeout(Some(Duration::from_secs(5))).unwrap();
    stream
}

/// Sends a request and returns the response, or `None` if the connection was closed.
fn call(stream: &mut TcpStream, frame: &[u8]) -> Option<Vec<u8>> {
    stream.write_all(frame).ok()?;
    let mut length = [0; 4];
    stream.read_exact(&mut length).ok()?;
    let mut response = vec![0; u32::from_be_bytes(length) as usize];
    stream.read_exact(&mut response).ok()?;
    Some(response)
}

fn versions() -> Vec<u8> {
    vec![0, 0, 0, 10, 0, 18, 0, 0, 0, 0, 0, 7, 0xff, 0xff]
}

fn metadata_for_all_topics() -> Vec<u8> {
    frame(3, 8, false, &MetadataRequest::default().with_topics(None))
}

fn create_topics(address: SocketAddr) {
    let topic = |number| {
        CreatableTopic::default()
            .with_name(text(&format!("topic-{number}")).into())
            .with_num_partitions(PARTITIONS)
            .with_replication_factor(1)
    };
    let request = CreateTopicsRequest::default()
        .with_topics((0..TOPICS).map(topic).collect())
        .with_timeout_ms(60_000);
    let response = call(&mut connect(address), &frame(19, 4, false, &request)).expect("a response");
    let created = CreateTopicsResponse::decode(&mut &response[4..], 4).expect("decodes");
    assert!(created.topics.iter().all(|topic| topic.error_code == 0), "{created:?}");
}

fn join(group: usize, bytes: usize) -> Vec<u8> {
    let request = join_request(&format!("group-{group}"), bytes)
        .with_session_timeout_ms(1_800_000)
        .with_rebalance_timeout_ms(600_000);
    frame(11, 3, false, &request)
}

fn commit(group: usize, topic: usize) -> Vec<u8> {
    let offsets = offsets_with(PARTITIONS, &"m".repeat(4_000));
    let group = format!("offsets-{group}");
    let topic = format!("topic-{topic}");
    frame(8, 6, false, &commit_request(&group, &topic, offsets))
}

fn fetch_offsets(group: usize) -> Vec<u8> {
    let request = OffsetFetchRequest::default()
        .with_group_id(text(&format!("offsets-{group}")).into())
        .with_topics(None);
    frame(9, 5, false, &request)
}

/// Returns the peak resident memory of the process.
fn most_resident_bytes(process: &Process) -> u64 {
    let status = std::fs::read_to_string(format!("/proc/{}/status", process.id())).unwrap();
    let line = status.lines().find(|line| line.starts_with("VmHWM:")).expect("it lives");
    let kib: u64 = line.split_whitespace().nth(1).unwrap().parse().unwrap();
    kib << 10
}

/// Sends small requests on new connections. The broker may close some for lack of memory, so each
/// is retried.
fn assert_responds(address: SocketAddr, when: &str) {
    for _ in 0..5 {
        let served = (0..10).any(|_| call(&mut connect(address), &versions()).is_some());
        assert!(served, "{when}: small requests get no response");
    }
}

/// Opens connections that each send half of an 8 MiB frame.
fn half_frames(address: SocketAddr) -> Vec<TcpStream> {
    let send = |_| {
        let mut stream = connect(address);
        stream.set_nonblocking(true).unwrap();
        let mut half = (8_i32 << 20).to_be_bytes().to_vec();
        half.extend_from_slice(&vec![0; 4 << 20]);
        // Write as much as the broker accepts.
        let _ = stream.write_all(&half);
        stream
    };
    (0..PEERS).map(send).collect()
}

/// Opens connections that send `request` repeatedly and read nothing.
fn stalled_clients(address: SocketAddr, request: impl Fn(usize) -> Vec<u8>) -> Vec<TcpStream> {
    let send = |number| {
        let mut stream = connect(address);
        stream.set_nonblocking(true).unwrap();
        for round in 0..64 {
            if stream.write_all(&request(64 * number + round)).is_err() {
                break;
            }
        }
        stream
    };
    (0..PEERS).map(send).collect()
}

type Attack<'a> = Box<dyn Fn() -> Vec<TcpStream> + 'a>;

#[test]
fn a_broker_with_an_address_space_limit_survives_overload() {
    let directory = DataDirectories::one();
    let variables = [("HIGHWATER_MEMORY_BYTES", BUDGET), ("MALLOC_ARENA_MAX", "4")];
    let mut broker =
        Process::start_with_address_space(directory.path(), &variables, ADDRESS_SPACE_KIB);
    let address = broker.address();
    create_topics(address);
    for round in 0..ROUNDS {
        let attacks: [(&str, Attack); 5] = [
            (
                "everything, unread",
                Box::new(|| stalled_clients(address, |_| metadata_for_all_topics())),
            ),
            ("large members", Box::new(|| stalled_clients(address, |n| join(n % 100, 100_000)))),
            (
                "many offsets",
                Box::new(|| stalled_clients(address, |n| commit(n % 200, n % TOPICS))),
            ),
            ("offsets, unread", Box::new(|| stalled_clients(address, |n| fetch_offsets(n % 200)))),
            ("frames that stop half-way", Box::new(|| half_frames(address))),
        ];
        for (what, attack) in attacks {
            let peers = attack();
            assert_eq!(broker.exit_status(), None, "the broker exited: {what}");
            drop(peers);
            assert_responds(address, what);
            let most = most_resident_bytes(&broker);
            println!("round {round}, {what}: {} MiB", most >> 20);
            assert!(most < RESIDENT_BYTES_MAX, "{what}: {most} bytes");
        }
    }
    let response = call(&mut connect(address), &metadata_for_all_topics())
        .expect("large responses are served again");
    assert!(response.len() > TOPICS * PARTITIONS as usize * 20, "{} bytes", response.len());
    broker.signal(libc::SIGTERM);
    assert_eq!(broker.wait(), Some(0), "a clean shutdown");
}
