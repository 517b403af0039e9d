//! Produce requests with several errors at once. The expected codes follow the order in which
//! Apache Kafka 4.4.0 performs its checks.

use bytes::{Bytes, BytesMut};
use highwater_types::Timestamp;
use kafka_protocol::messages::{EndTxnResponse, ProduceRequest, ProduceResponse, TransactionalId};

use crate::calls::{PRODUCE, Session, produce_request};
use crate::member::text;
use crate::records::{ATTRIBUTES, CRC, MAGIC, batch, patched, with_producer};
use crate::transactional::{END_TXN, Producer, write_commit_marker};

const NONE: i16 = 0;
const CORRUPT_MESSAGE: i16 = 2;
const UNKNOWN_TOPIC_OR_PARTITION: i16 = 3;
const INVALID_TOPIC_EXCEPTION: i16 = 17;
const INVALID_REQUIRED_ACKS: i16 = 21;
const INVALID_PRODUCER_EPOCH: i16 = 47;
const INVALID_PRODUCER_ID_MAPPING: i16 = 49;
const TRANSACTIONAL_ID_AUTHORIZATION_FAILED: i16 = 53;
const UNSUPPORTED_COMPRESSION_TYPE: i16 = 76;
const INVALID_RECORD: i16 = 87;
const TRANSACTION_ABORTABLE: i16 = 120;

const TRANSACTIONAL: u8 = 16;
const NO_CODEC: u8 = 5;

/// Builds a producer's batch with sequence 0.
fn producer_batch(attributes: u8, id: i64, epoch: i16) -> Bytes {
    patched(&with_producer(&batch(&[b"a"]), id, epoch, 0), ATTRIBUTES, &[0, attributes])
}

fn two_batches() -> Bytes {
    doubled(&batch(&[b"a"]))
}

fn doubled(batch: &Bytes) -> Bytes {
    Bytes::from([&batch[..], &batch[..]].concat())
}

/// Returns `batch` with a wrong CRC.
fn torn(batch: &Bytes) -> Bytes {
    let mut torn = BytesMut::from(&batch[..]);
    torn[CRC] ^= 1;
    torn.freeze()
}

/// Builds a request with one batch for each of the first partitions of `t`.
fn request_of(id: Option<&str>, batches: &[Bytes]) -> ProduceRequest {
    let mut request = produce_request("t", 0, Some(batches[0].clone()));
    let partitions = &mut request.topic_data[0].partition_data;
    for (index, records) in batches.iter().enumerate().skip(1) {
        let next = partitions[0].clone().with_index(index as i32);
        partitions.push(next.with_records(Some(records.clone())));
    }
    request.with_transactional_id(id.map(|id| TransactionalId(text(id))))
}

/// Sends the request and returns the error code and message of each partition.
async fn produce_results(
    session: &mut Session,
    request: &ProduceRequest,
) -> Vec<(i16, Option<String>)> {
    let response: ProduceResponse = session.call(PRODUCE, 11, request).await;
    let partitions = response.responses.iter().flat_map(|topic| &topic.partition_responses);
    let results = partitions.map(|partition| {
        (partition.error_code, partition.error_message.as_ref().map(|message| message.to_string()))
    });
    results.collect()
}

#[tokio::test(flavor = "multi_thread")]
async fn checks_run_in_the_order_partition_format_transaction_acks_internal_topic() {
    let mut session = Session::start().await;
    session.create("t", 1, &[]).await;
    session.create("__consumer_offsets", 1, &[]).await;
    let good = batch(&[b"a"]);
    let transactional = producer_batch(TRANSACTIONAL, 5, 0);
    let cases = [
        ("t", 5, two_batches(), 2, UNKNOWN_TOPIC_OR_PARTITION),
        ("t", 0, two_batches(), 2, INVALID_RECORD),
        ("t", 0, transactional, 2, INVALID_PRODUCER_ID_MAPPING),
        ("t", 0, good.clone(), 2, INVALID_REQUIRED_ACKS),
        ("t", 0, torn(&good), 2, INVALID_REQUIRED_ACKS),
        ("t", 0, torn(&good), 1, CORRUPT_MESSAGE),
        ("__consumer_offsets", 5, good.clone(), 1, UNKNOWN_TOPIC_OR_PARTITION),
        ("__consumer_offsets", 0, two_batches(), 1, INVALID_RECORD),
        ("__consumer_offsets", 0, good.clone(), 2, INVALID_REQUIRED_ACKS),
        ("__consumer_offsets", 0, torn(&good), 1, INVALID_TOPIC_EXCEPTION),
    ];
    for (number, (topic, partition, records, acks, code)) in cases.into_iter().enumerate() {
        let request = produce_request(topic, partition, Some(records))
            .with_acks(acks)
            .with_transactional_id(Some(TransactionalId(text("nobody has begun it"))));
        assert_eq!(produce_results(&mut session, &request).await, [(code, None)], "case {number}");
    }
    assert_eq!(session.produce("t", 0, good).await.base_offset, 0, "nothing was appended");
    session.broker.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn invalid_magic_or_multiple_producer_ids_fail_the_whole_request() {
    let mut session = Session::start().await;
    session.create("t", 2, &[]).await;
    let good = batch(&[b"a"]);
    let magic_3 = patched(&good, MAGIC, &[3]);
    let [transactional, another] = [5, 6].map(|id| producer_batch(TRANSACTIONAL, id, 0));
    let corrupt = || (CORRUPT_MESSAGE, Some("Invalid magic found in record: 3".to_owned()));
    let refused = || (TRANSACTIONAL_ID_AUTHORIZATION_FAILED, None);
    let unknown = || (INVALID_PRODUCER_ID_MAPPING, None);
    let cases = [
        (None, [&good, &magic_3], [corrupt(), corrupt()]),
        (None, [&transactional, &magic_3], [refused(), refused()]),
        (None, [&magic_3, &transactional], [corrupt(), corrupt()]),
        (Some("nobody"), [&transactional, &magic_3], [unknown(), (CORRUPT_MESSAGE, None)]),
    ];
    for (number, (id, batches, expected)) in cases.into_iter().enumerate() {
        let request = request_of(id, &batches.map(Bytes::clone));
        assert_eq!(produce_results(&mut session, &request).await, expected, "case {number}");
    }
    let several = request_of(Some("nobody"), &[transactional, another, good.clone()]);
    for (code, message) in produce_results(&mut session, &several).await {
        assert_eq!((code, message.is_some()), (INVALID_PRODUCER_ID_MAPPING, true));
    }
    assert_eq!(session.produce("t", 0, good).await.base_offset, 0, "nothing was appended");
    session.broker.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_partition_is_added_to_the_transaction_before_acks_are_validated() {
    let mut session = Session::start().await;
    session.create("t", 1, &[]).await;
    let producer = Producer::init(&mut session, "x", 60_000).await;
    let request = producer.produce(("t", 0), 0, &[Timestamp::new(0)]).with_acks(3);
    let response: ProduceResponse = session.call(PRODUCE, 12, &request).await;
    assert_eq!(response.responses[0].partition_responses[0].error_code, INVALID_REQUIRED_ACKS);
    let ended: EndTxnResponse = session.call(END_TXN, 4, &producer.end(false)).await;
    assert_eq!(ended.error_code, NONE, "the transaction was started");
    session.broker.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_stale_producer_epoch_is_reported_before_transaction_acks_and_crc_errors() {
    let mut session = Session::start().await;
    session.create("t", 2, &[]).await;
    let Producer { id, epoch, .. } = Producer::init(&mut session, "x", 60_000).await;
    let good = producer_batch(TRANSACTIONAL, id, epoch);
    assert_eq!(write_commit_marker(&mut session, "t", id, epoch + 1, 0).await, NONE);
    // The second partition is empty.
    let cases = [
        (good.clone(), -1, INVALID_PRODUCER_EPOCH),
        (torn(&good), 1, INVALID_PRODUCER_EPOCH),
        (good.clone(), 3, INVALID_PRODUCER_EPOCH),
        (doubled(&good), 1, INVALID_RECORD),
    ];
    for (number, (records, acks, code)) in cases.into_iter().enumerate() {
        let request = request_of(Some("x"), &[records, good.clone()]).with_acks(acks);
        let codes: Vec<i16> =
            produce_results(&mut session, &request).await.iter().map(|result| result.0).collect();
        assert_eq!(codes, [code, TRANSACTION_ABORTABLE], "case {number}");
    }
    session.broker.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn an_unknown_producer_starts_at_epoch_minus_one() {
    let mut session = Session::start().await;
    session.create("t", 1, &[]).await;
    for (epoch, code) in [(-3, INVALID_PRODUCER_EPOCH), (-1, NONE)] {
        let response = session.produce("t", 0, producer_batch(0, 7, epoch)).await;
        assert_eq!(response.error_code, code, "{epoch}");
    }
    session.broker.stop().await;
}

/// Kafka fails at the same check, but with a different error code.
#[tokio::test(flavor = "multi_thread")]
async fn the_codec_is_checked_after_the_crc_and_returns_the_log_start_offset() {
    let mut session = Session::start().await;
    session.create("t", 1, &[]).await;
    let no_codec = patched(&batch(&[b"a"]), ATTRIBUTES + 1, &[NO_CODEC]);
    let torn = torn(&no_codec);
    let cases = [(no_codec, UNSUPPORTED_COMPRESSION_TYPE, 0), (torn, CORRUPT_MESSAGE, -1)];
    for (records, code, log_start) in cases {
        let response = session.produce("t", 0, records).await;
        assert_eq!((response.error_code, response.log_start_offset), (code, log_start));
    }
    session.broker.stop().await;
}
