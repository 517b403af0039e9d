//! Many clients that all send a request which costs the broker far more memory than it costs them.
//! A mixed load hits these cases only occasionally.

use bytes::Bytes;
use highwater_config::Codec;
use highwater_records::builder::{BatchBuilder, BatchTemplate};
use highwater_records::compress::Compression;
use highwater_types::Timestamp;
use kafka_protocol::messages::{FetchRequest, ProduceRequest};

use super::limit::MemoryLimit;
use super::{EXCLUSIVE, LIMIT_BYTES, PARTITIONS, start_within};
use crate::harness::{TIMEOUT, create_topic};
use crate::support::raw::Connection;
use crate::support::requests::{fetch_request, produce_batch, produce_request};

const TOPIC: &str = "crowd";
const MESSAGE_TOO_LARGE: i16 = 10;
const KAFKA_STORAGE_ERROR: i16 = 56;

#[test]
fn pipelined_delayed_fetches_stay_within_the_memory_limit() {
    let fetch = fetch_request(TOPIC, PARTITIONS);
    survives(150, |clients| {
        for connection in clients.iter_mut() {
            (0..40).for_each(|_| connection.send(12, &fetch).unwrap());
        }
        for connection in clients {
            connection.receive::<FetchRequest>(12).unwrap();
        }
    });
}

#[test]
fn decompression_bombs_stay_within_the_memory_limit() {
    let request = zeros_in_zstd(100 << 20);
    survives(20, |clients| {
        for code in produce_together(clients, &request) {
            assert!([MESSAGE_TOO_LARGE, KAFKA_STORAGE_ERROR].contains(&code), "error {code}");
        }
        assert_eq!(produce_together(&mut clients[..1], &request), [MESSAGE_TOO_LARGE]);
    });
}

/// No two readers can share the memory held for them, in the broker or in socket buffers.
#[test]
fn stalled_consumers_at_different_offsets_stay_within_the_memory_limit() {
    let produce = produce_request(TOPIC, 0, Bytes::from(vec![7; 600_000]));
    survives(250, |clients| {
        for _ in 0..clients.len() {
            assert_eq!(produce_together(&mut clients[..1], &produce), [0]);
        }
        let mut fetch = fetch_request(TOPIC, PARTITIONS).with_max_bytes(1);
        for (offset, connection) in (0..).zip(clients) {
            fetch.topics[0].partitions[0].fetch_offset = offset;
            connection.send(12, &fetch).unwrap();
            connection.wait_for_response().unwrap();
        }
    });
}

/// Asserts that the broker stays within its limit while `act` runs on the connections, and serves a
/// new client while they are still open.
fn survives(connections: usize, act: impl FnOnce(&mut [Connection])) {
    let _machine = EXCLUSIVE.lock();
    let directory = tempfile::tempdir().unwrap();
    let limit = MemoryLimit::new(LIMIT_BYTES);
    let broker = start_within(&limit, directory.path());
    let address = broker.address().to_string();
    create_topic(&address, TOPIC, PARTITIONS);
    let connect = || Connection::open(&address, TIMEOUT).unwrap();
    let mut clients: Vec<_> = std::iter::repeat_with(connect).take(connections).collect();
    act(&mut clients);
    let plain = produce_request(TOPIC, 0, Bytes::from_static(b"still served"));
    assert_eq!(produce_together(&mut [connect()], &plain), [0]);
    println!("{}", limit.describe_usage(broker.id()));
    limit.assert_kept(broker.id());
}

/// Sends the request on all connections at once, and returns the error codes.
fn produce_together(clients: &mut [Connection], request: &ProduceRequest) -> Vec<i16> {
    clients.iter_mut().for_each(|connection| connection.send(9, request).unwrap());
    let responses = clients.iter_mut().map(|connection| connection.receive::<ProduceRequest>(9));
    responses
        .map(|response| response.unwrap().responses[0].partition_responses[0].error_code)
        .collect()
}

fn zeros_in_zstd(value_bytes: usize) -> ProduceRequest {
    let compression = Compression::default_of(Codec::Zstd);
    let mut builder = BatchBuilder::new(BatchTemplate { compression, ..BatchTemplate::default() });
    builder.append(Timestamp::new(1_700_000_000_000), None, Some(&vec![0; value_bytes]));
    produce_batch(TOPIC, 0, builder.build().unwrap())
}
