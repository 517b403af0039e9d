//! Produce (0): every version and every error.

use bytes::{BufMut, Bytes, BytesMut};
use highwater_config::{Codec, Validation};
use highwater_kafka::codec;
use highwater_records::builder::{BatchBuilder, BatchTemplate};
use highwater_records::compress::Compression;
use highwater_types::{Timestamp, Uuid};
use kafka_protocol::messages::ProduceResponse;
use kafka_protocol::messages::produce_request::TopicProduceData;
use kafka_protocol::messages::produce_response::PartitionProduceResponse;

use crate::calls::{PRODUCE, Session, produce_request};
use crate::peer::{Peer, api};
use crate::pipelining::topic_name;
use crate::records::{ATTRIBUTES, batch, patched, with_producer};

const NONE: i16 = 0;
const CORRUPT_MESSAGE: i16 = 2;
const UNKNOWN_TOPIC_OR_PARTITION: i16 = 3;
const MESSAGE_TOO_LARGE: i16 = 10;
const INVALID_REQUIRED_ACKS: i16 = 21;
const INVALID_TIMESTAMP: i16 = 32;
const OUT_OF_ORDER_SEQUENCE_NUMBER: i16 = 45;
const INVALID_PRODUCER_EPOCH: i16 = 47;
const TRANSACTIONAL_ID_AUTHORIZATION_FAILED: i16 = 53;
const UNSUPPORTED_COMPRESSION_TYPE: i16 = 76;
const INVALID_RECORD: i16 = 87;
const UNKNOWN_TOPIC_ID: i16 = 100;

fn single_partition(mut response: ProduceResponse) -> PartitionProduceResponse {
    assert_eq!(response.responses.len(), 1);
    let mut topic = response.responses.remove(0);
    assert_eq!(topic.partition_responses.len(), 1, "one result per partition");
    topic.partition_responses.remove(0)
}

const FIRST_TIMESTAMP: usize = 27;
const MAX_TIMESTAMP: usize = 35;

#[tokio::test(flavor = "multi_thread")]
async fn every_version_appends_and_returns_the_base_offset() {
    let mut session = Session::start().await;
    let id = session.create("t", 2, &[]).await;
    for (number, version) in (3..=13).enumerate() {
        let mut request = produce_request("t", 1, Some(batch(&[b"a", b"b"])));
        if version >= 13 {
            let topic = &mut request.topic_data[0];
            topic.name = Default::default();
            topic.topic_id = codec::id_to_wire(Uuid::from_bytes(id));
        }
        let response: ProduceResponse = session.call(PRODUCE, version, &request).await;
        if version >= 13 {
            assert_eq!(response.responses[0].topic_id.into_bytes(), id);
        } else {
            assert_eq!(response.responses[0].name.as_str(), "t");
        }
        let response = single_partition(response);
        assert_eq!((response.index, response.error_code), (1, NONE), "v{version}");
        assert_eq!(response.base_offset, number as i64 * 2, "v{version}");
        assert_eq!(response.log_append_time_ms, -1, "CreateTime");
        assert_eq!(response.log_start_offset, if version >= 5 { 0 } else { -1 });
    }
    session.broker.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn an_error_has_its_own_code_and_no_offset() {
    let mut session = Session::start().await;
    session.create("t", 1, &[]).await;
    let good = batch(&[b"a"]);
    let mut torn = BytesMut::from(&good[..]);
    let last = torn.len() - 1;
    torn[last] ^= 1;
    let two = Bytes::from([&good[..], &good[..]].concat());
    let large = batch(&[&vec![b'x'; 1_100_000]]);
    let cases = [
        ("nothing", 0, Some(good.clone()), UNKNOWN_TOPIC_OR_PARTITION),
        ("t", 1, Some(good.clone()), UNKNOWN_TOPIC_OR_PARTITION),
        ("t", -1, Some(good.clone()), UNKNOWN_TOPIC_OR_PARTITION),
        ("t", 0, None, INVALID_RECORD),
        ("t", 0, Some(Bytes::new()), INVALID_RECORD),
        ("t", 0, Some(torn.freeze()), CORRUPT_MESSAGE),
        ("t", 0, Some(two), INVALID_RECORD),
        ("t", 0, Some(large), MESSAGE_TOO_LARGE),
    ];
    for (number, (topic, partition, records, error)) in cases.into_iter().enumerate() {
        let request = produce_request(topic, partition, records);
        let response = single_partition(session.call(PRODUCE, 12, &request).await);
        assert_eq!(response.error_code, error, "case {number}");
        let offsets =
            (response.base_offset, response.log_append_time_ms, response.log_start_offset);
        assert_eq!(offsets, (-1, -1, -1), "case {number}");
    }
    assert_eq!(session.produce("t", 0, good).await.base_offset, 0, "nothing was appended");
    session.broker.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_batch_rejected_by_the_log_returns_the_log_start_offset_and_no_message() {
    let mut session = Session::start().await;
    session.create("t", 1, &[]).await;
    let good = batch(&[b"a"]);
    let [control, nonzero_base_offset] =
        [(ATTRIBUTES, &[0, 0x20][..]), (0, &[0, 0, 0, 0, 0, 0, 0, 7])]
            .map(|(at, field)| patched(&good, at, field));
    assert_eq!(session.produce("t", 0, with_producer(&good, 17, 1, 0)).await.error_code, NONE);
    let cases = [
        (control, INVALID_RECORD),
        (nonzero_base_offset, INVALID_RECORD),
        (with_producer(&good, 17, 1, 5), OUT_OF_ORDER_SEQUENCE_NUMBER),
        (with_producer(&good, 17, 0, 1), INVALID_PRODUCER_EPOCH),
    ];
    for (number, (records, error)) in cases.into_iter().enumerate() {
        let response = session.produce("t", 0, records).await;
        assert_eq!((response.error_code, response.log_start_offset), (error, 0), "case {number}");
        assert_eq!(response.error_message, None, "case {number}");
    }
    session.broker.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn topics_without_partitions_are_omitted_and_null_topics_are_malformed() {
    let mut session = Session::start().await;
    session.create("t", 1, &[]).await;
    let mut request = produce_request("t", 0, Some(batch(&[b"a"])));
    let nothing = TopicProduceData::default().with_name(topic_name("empty"));
    request.topic_data.insert(0, nothing);
    assert_eq!(single_partition(session.call(PRODUCE, 12, &request).await).error_code, NONE);
    // A null transactional id, acks=1, a timeout, and a null topic array.
    for (version, body) in [
        (8, &[0xff, 0xff, 0, 1, 0, 0, 0x75, 0x30, 0xff, 0xff, 0xff, 0xff][..]),
        (9, &[0, 0, 1, 0, 0, 0x75, 0x30, 0, 0]),
    ] {
        let mut peer = Peer::connect(session.broker.address).await;
        assert!(peer.round_trip(api(PRODUCE), version, body).await.is_none(), "v{version}");
    }
    session.broker.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn invalid_acks_are_rejected_for_every_partition() {
    let mut session = Session::start().await;
    session.create("t", 1, &[]).await;
    for acks in [2, -2, i16::MAX] {
        let request = produce_request("t", 0, Some(batch(&[b"a"]))).with_acks(acks);
        let response = single_partition(session.call(PRODUCE, 9, &request).await);
        assert_eq!(response.error_code, INVALID_REQUIRED_ACKS);
        let nowhere = produce_request("t", 1, Some(batch(&[b"a"]))).with_acks(acks);
        let response = single_partition(session.call(PRODUCE, 9, &nowhere).await);
        assert_eq!(response.error_code, UNKNOWN_TOPIC_OR_PARTITION);
    }
    session.broker.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn unknown_topic_ids_and_unknown_partitions_get_different_errors() {
    let mut session = Session::start().await;
    let id = session.create("t", 1, &[]).await;
    for (id, partition, error) in
        [([9; 16], 0, UNKNOWN_TOPIC_ID), (id, 7, UNKNOWN_TOPIC_OR_PARTITION)]
    {
        let mut request = produce_request("", partition, Some(batch(&[b"a"])));
        request.topic_data[0].topic_id = codec::id_to_wire(Uuid::from_bytes(id));
        let response = single_partition(session.call(PRODUCE, 13, &request).await);
        assert_eq!(response.error_code, error);
    }
    session.broker.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn sequence_gaps_and_stale_producer_epochs_are_rejected() {
    let mut session = Session::start().await;
    session.create("t", 1, &[]).await;
    let plain = batch(&[b"a", b"b"]);
    let cases = [
        (0, 0, NONE, 0),
        (0, 2, NONE, 2),
        (0, 6, OUT_OF_ORDER_SEQUENCE_NUMBER, -1),
        (1, 1, OUT_OF_ORDER_SEQUENCE_NUMBER, -1),
        (1, 0, NONE, 4),
        (0, 4, INVALID_PRODUCER_EPOCH, -1),
    ];
    for (epoch, sequence, error, offset) in cases {
        let response = session.produce("t", 0, with_producer(&plain, 17, epoch, sequence)).await;
        assert_eq!(
            (response.error_code, response.base_offset),
            (error, offset),
            "{epoch} {sequence}"
        );
    }
    session.broker.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_duplicate_batch_returns_its_original_offset_and_timestamp() {
    let mut session = Session::start().await;
    session.create("t", 1, &[]).await;
    let time = 1_700_000_000_000_i64.to_be_bytes();
    let timed = patched(&batch(&[b"a", b"b"]), FIRST_TIMESTAMP, &[time, time].concat());
    for (log_append_time, what) in [(-1, "CreateTime"), (1_700_000_000_000, "sent again")] {
        let response = session.produce("t", 0, with_producer(&timed, 17, 0, 0)).await;
        assert_eq!((response.error_code, response.base_offset), (NONE, 0), "{what}");
        assert_eq!(response.log_append_time_ms, log_append_time, "{what}");
    }
    session.broker.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn only_the_last_five_batches_are_deduplicated() {
    let mut session = Session::start().await;
    session.create("t", 1, &[]).await;
    let plain = batch(&[b"a"]);
    let sent_first = [0, 1, 2, 3, 4, 5].map(|sequence| (sequence, NONE, i64::from(sequence)));
    let sent_again = [5, 3, 1].map(|sequence| (sequence, NONE, i64::from(sequence)));
    let too_old = [(0, OUT_OF_ORDER_SEQUENCE_NUMBER, -1)];
    for (sequence, error, offset) in [&sent_first[..], &sent_again, &too_old].concat() {
        let response = session.produce("t", 0, with_producer(&plain, 17, 0, sequence)).await;
        assert_eq!((response.error_code, response.base_offset), (error, offset), "{sequence}");
    }
    let next = session.produce("t", 0, batch(&[b"b"])).await;
    assert_eq!(next.base_offset, 6, "nothing was appended twice");
    session.broker.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn zstd_needs_version_7() {
    const ZSTD: u8 = 4;
    let mut session = Session::start().await;
    session.create("t", 1, &[]).await;
    let plain = batch(&[b"a"]);
    let records = zstd::encode_all(&plain[61..], 3).unwrap();
    let mut bytes = BytesMut::from(&plain[..61]);
    bytes.put_slice(&records);
    let length = bytes.len() as i32 - 12;
    bytes[8..12].copy_from_slice(&length.to_be_bytes());
    let compressed = patched(&bytes.freeze(), ATTRIBUTES, &[0, ZSTD]);
    for (version, error) in [(6, UNSUPPORTED_COMPRESSION_TYPE), (7, NONE)] {
        let request = produce_request("t", 0, Some(compressed.clone()));
        assert_eq!(
            single_partition(session.call(PRODUCE, version, &request).await).error_code,
            error
        );
    }
    session.broker.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_compacted_topic_names_the_records_without_key() {
    let mut session = Session::start().await;
    session.create("t", 1, &[("cleanup.policy", "compact")]).await;
    let response = session.produce("t", 0, batch(&[b"a", b"b"])).await;
    assert_eq!(response.error_code, INVALID_RECORD);
    let named: Vec<i32> = response.record_errors.iter().map(|record| record.batch_index).collect();
    assert_eq!(named, [0, 1]);
    assert!(response.error_message.is_some());
    session.broker.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn log_append_time_is_the_brokers_clock() {
    let mut session = Session::start().await;
    session.create("t", 1, &[("message.timestamp.type", "LogAppendTime")]).await;
    let old = patched(&batch(&[b"a"]), MAX_TIMESTAMP, &[0; 8]);
    let response = session.produce("t", 0, old).await;
    assert_eq!(response.error_code, NONE);
    assert!(response.log_append_time_ms > 1_700_000_000_000);
    let claimed = patched(&batch(&[b"a"]), ATTRIBUTES, &[0, 0x08]);
    assert_eq!(session.produce("t", 0, claimed).await.error_code, INVALID_TIMESTAMP);
    session.broker.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_transactional_batch_without_a_transactional_id_is_not_authorized() {
    let mut session = Session::start().await;
    session.create("t", 1, &[]).await;
    let transactional = patched(&with_producer(&batch(&[b"a"]), 5, 0, 0), ATTRIBUTES, &[0, 0x10]);
    for partition in [0, 1] {
        let response = session.produce("t", partition, transactional.clone()).await;
        assert_eq!(response.error_code, TRANSACTIONAL_ID_AUTHORIZATION_FAILED, "{partition}");
    }
    session.broker.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn fast_validation_checks_the_crc_but_not_the_records() {
    const HEADER_LEN: usize = 61;
    let good = batch(&[b"a"]);
    let garbage = patched(&good, HEADER_LEN, &vec![0xee; good.len() - HEADER_LEN]);
    for (validation, garbage_code) in
        [(Validation::Strict, INVALID_RECORD), (Validation::Fast, NONE)]
    {
        let mut session = Session::start_with(|settings| settings.validation = validation).await;
        session.create("t", 1, &[]).await;
        let produced = session.produce("t", 0, garbage.clone()).await;
        assert_eq!(produced.error_code, garbage_code, "{validation:?}");
        let mut damaged = BytesMut::from(&good[..]);
        damaged[HEADER_LEN] ^= 1;
        let produced = session.produce("t", 0, damaged.freeze()).await;
        assert_eq!(produced.error_code, CORRUPT_MESSAGE, "{validation:?}: the CRC is verified");
        session.create("compacted", 1, &[("cleanup.policy", "compact")]).await;
        let produced = session.produce("compacted", 0, good.clone()).await;
        assert_eq!(produced.error_code, INVALID_RECORD, "{validation:?}: no key");
        session.broker.stop().await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn decompressed_size_is_limited_by_the_topic_config() {
    let mut session = Session::start().await;
    let limit = [("max.decompressed.message.bytes", "1000")];
    session.create("t", 1, &limit).await;
    for (value_len, code) in [(900, NONE), (1000, INVALID_RECORD)] {
        let compression = Compression::default_of(Codec::Zstd);
        let mut builder =
            BatchBuilder::new(BatchTemplate { compression, ..BatchTemplate::default() });
        builder.append(Timestamp::NONE, None, Some(&vec![7; value_len]));
        let bytes = Bytes::from(builder.build().expect("memory"));
        let produced = session.produce("t", 0, bytes).await;
        assert_eq!(produced.error_code, code, "{value_len}: {:?}", produced.error_message);
        let uncompressed = session.produce("t", 0, batch(&[&vec![7; value_len]])).await;
        assert_eq!(uncompressed.error_code, NONE, "bounded by max.message.bytes");
    }
    session.broker.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn clients_cannot_produce_to_internal_topics() {
    const INVALID_TOPIC_EXCEPTION: i16 = 17;
    let mut session = Session::start().await;
    let none_yet = session.produce("__consumer_offsets", 0, batch(&[b"a"])).await;
    assert_eq!(none_yet.error_code, UNKNOWN_TOPIC_OR_PARTITION);
    let id = session.create("__consumer_offsets", 1, &[]).await;
    let refused = session.produce("__consumer_offsets", 0, batch(&[b"a"])).await;
    assert_eq!(refused.error_code, INVALID_TOPIC_EXCEPTION);
    let mut by_id = produce_request("", 0, Some(batch(&[b"a"])));
    by_id.topic_data[0].topic_id = codec::id_to_wire(Uuid::from_bytes(id));
    let response: ProduceResponse = session.call(PRODUCE, 13, &by_id).await;
    assert_eq!(single_partition(response).error_code, INVALID_TOPIC_EXCEPTION);
    session.broker.stop().await;
}
