//! Starts a broker on directories written by Apache Kafka and compares what librdkafka consumes
//! with the results recorded from Kafka.

use std::time::Duration;

use highwater_app::Running;
use highwater_broker::Lookup;
use highwater_types::PartitionIndex;
use kafka_protocol::messages::fetch_request::{FetchPartition, FetchTopic};
use kafka_protocol::messages::fetch_response::PartitionData;
use kafka_protocol::messages::{FetchRequest, TopicName};
use kafka_protocol::protocol::StrBytes;
use rdkafka::consumer::{BaseConsumer, Consumer};
use rdkafka::error::KafkaError;
use rdkafka::message::{BorrowedMessage, Headers, Timestamp};
use rdkafka::{ClientConfig, Message, Offset, TopicPartitionList};
use serde_json::{Value, json};
use sha2::{Digest, Sha256};

use crate::support::golden::Golden;
use crate::support::raw::Connection;
use crate::support::serving::serve;

const TIMEOUT: Duration = Duration::from_secs(30);

/// Kafka's cleaner compacted this topic after startup, before the results were recorded.
const CLEANED_SINCE: &str = "compacted";
/// This topic has a flipped bit in a base offset, which the CRC does not cover. Where a consumer
/// resumes depends on its buffer sizes.
const FLIPPED_OFFSET: &str = "timed";

#[tokio::test(flavor = "multi_thread")]
async fn records_of_every_release_are_read_as_kafka_served_them() {
    for fixture in ["clean-4.4", "clean-4.3", "clean-3.9", "killed-4.4"] {
        let golden = Golden::unpack(fixture, "data.tar.gz");
        let topics = kafka_results(&golden.expected)["topics"].clone();
        let skipped: &[&str] = if fixture == "killed-4.4" { &[CLEANED_SINCE] } else { &[] };
        assert!(serve_and_compare(&golden, topics, skipped).await >= 24, "{fixture}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn damage_after_a_kill_is_served_as_kafka_serves_it() {
    let golden = Golden::unpack("torn-4.4", "data.tar.gz");
    let mut topics = kafka_results(&golden.expected)["topics"].clone();
    // Kafka discards synced records of the first partition and reuses offsets of both.
    for (topic, index) in [("plain", "0"), ("three", "1")] {
        topics[topic]["partitions"].as_object_mut().unwrap().remove(index).unwrap();
    }
    // The torn tail was a marker, without which Kafka's transaction hangs. It is written again, so
    // the partition is as Kafka serves it without the damage.
    let undamaged = Golden::unpack("killed-4.4", "data.tar.gz");
    let whole = &kafka_results(&undamaged.expected)["topics"]["txn"]["partitions"]["0"];
    topics["txn"]["partitions"]["0"] = whole.clone();
    let running = serve(golden.root()).await;
    wait_for_end_offset(&running, "txn", whole["highWatermark"].as_i64().unwrap()).await;
    assert!(compare_and_stop(running, topics, &[CLEANED_SINCE, FLIPPED_OFFSET]).await >= 24);
}

/// Waits until recovery has opened the topic's first partition, and it is synced up to `end`.
async fn wait_for_end_offset(running: &Running, topic: &str, end: i64) {
    let broker = running.broker();
    let image = broker.metadata.image();
    let has_reached = || {
        let found = broker.partitions.find(image.topic(topic).unwrap(), PartitionIndex::new(0));
        matches!(found, Lookup::Open(partition) if partition.synced_offset().get() >= end)
    };
    let wait = async {
        while !has_reached() {
            tokio::task::yield_now().await;
        }
    };
    tokio::time::timeout(TIMEOUT, wait).await.expect("the marker is written");
}

/// Partitions whose damage loses data on any broker: a truncated batch, a flipped bit, a missing
/// file.
const LOST: [&str; 5] = ["idempotent-0", "txn-0", "three-1", "timed-0", "plain-0"];

/// Stricter than Kafka, which appends after a torn or garbage tail so that its consumers fail,
/// serves only part of `segments-0`, returns wrong timestamp lookups for `logappend-0`, and does
/// not start if zeros follow the last batch.
#[tokio::test(flavor = "multi_thread")]
async fn damage_after_a_clean_shutdown_loses_only_the_damaged_data() {
    let mut topics = Golden::unpack("clean-4.4", "data.tar.gz").expected["topics"].clone();
    let golden = Golden::unpack("torn-after-clean-stop-4.4", "data.tar.gz");
    for partition in LOST {
        let (topic, index) = partition.rsplit_once('-').unwrap();
        topics[topic]["partitions"].as_object_mut().unwrap().remove(index).unwrap();
    }
    append_to_log(&golden, "three-0", &[0; 4096]);
    append_to_log(&golden, "shapes-0", b"\x00\x00\x00\x00\x00\x00\x00\x0fhalf a batch");
    assert!(serve_and_compare(&golden, topics, &[]).await >= 24);
    let kafka = &golden.expected["afterKafkaStart"]["loaded"];
    let running = serve(golden.root()).await;
    // Two logs end below their recovery point and stay offline. Kafka reuses the lost offsets.
    let mut offline = crate::support::serving::open_all(&running);
    offline.sort();
    assert_eq!(offline.len(), 2, "{offline:?}");
    assert!(offline[0].starts_with("idempotent-0") && offline[1].starts_with("three-1"));
    let served = ["txn-0", "timed-0", "plain-0"];
    let address = running.addresses()[0].to_string();
    let ends = tokio::task::spawn_blocking(move || {
        let consumer = consumer(&address, "read_uncommitted");
        served.map(|partition| {
            let (topic, index) = partition.rsplit_once('-').unwrap();
            consumer.fetch_watermarks(topic, index.parse().unwrap(), TIMEOUT).unwrap().1
        })
    });
    for (partition, end) in served.iter().zip(ends.await.unwrap()) {
        assert_eq!(kafka[partition]["logEndOffset"], end, "{partition}");
    }
    running.stop().await.unwrap();
}

/// Uses raw Fetch requests: librdkafka 2.12, which these tests link, cannot read such messages from
/// any broker, including Kafka (2.16 can).
#[tokio::test(flavor = "multi_thread")]
async fn messages_of_magic_0_and_1_are_served_as_they_are_stored() {
    for (archive, state) in
        [("as-planted.tar.gz", "asPlanted"), ("data.tar.gz", "withAppendedMagic2")]
    {
        let golden = Golden::unpack("legacy-magic01", archive);
        let topics = golden.expected[state]["topics"].as_object().unwrap().clone();
        assert!(topics.len() >= 12, "{archive}");
        let running = serve(golden.root()).await;
        let address = running.addresses()[0].to_string();
        let stored =
            |topic: &str| std::fs::read(golden.last_log(&format!("{topic}-0")).unwrap()).unwrap();
        for (topic, answer) in topics {
            let address = address.clone();
            let name = topic.clone();
            let fetched =
                tokio::task::spawn_blocking(move || fetch(&address, &name)).await.unwrap();
            let expected = &answer["partitions"]["0"];
            assert_eq!(expected["logStartOffset"], fetched.log_start_offset, "{archive} {topic}");
            assert_eq!(expected["highWatermark"], fetched.high_watermark, "{archive} {topic}");
            assert!(fetched.records.unwrap() == stored(&topic), "{archive} {topic}");
        }
        running.stop().await.unwrap();
    }
}

/// Fetches the whole of a single-partition topic.
fn fetch(address: &str, topic: &str) -> PartitionData {
    let partition = FetchPartition::default().with_partition_max_bytes(1 << 20);
    let name = TopicName(StrBytes::from_string(topic.to_owned()));
    let topic = FetchTopic::default().with_topic(name).with_partitions(vec![partition]);
    let request = FetchRequest::default()
        .with_min_bytes(1)
        .with_max_bytes(1 << 20)
        .with_session_epoch(-1)
        .with_topics(vec![topic]);
    let mut response = Connection::open(address, TIMEOUT).unwrap().call(12, &request).unwrap();
    response.responses.remove(0).partitions.remove(0)
}

fn append_to_log(golden: &Golden, partition: &str, bytes: &[u8]) {
    let last = golden.last_log(partition).unwrap();
    let whole = std::fs::read(&last).unwrap();
    std::fs::write(&last, [&whole, bytes].concat()).unwrap();
}

/// Kafka's results, recorded before a clean shutdown or after the restart that followed a kill.
fn kafka_results(expected: &Value) -> &Value {
    let after_kill = &expected["afterKafkaStart"]["answers"];
    if after_kill.is_null() { expected } else { after_kill }
}

/// Serves a directory and compares what a consumer reads with Kafka's results. Returns the number
/// of comparisons.
async fn serve_and_compare(golden: &Golden, topics: Value, skipped: &'static [&str]) -> usize {
    compare_and_stop(serve(golden.root()).await, topics, skipped).await
}

async fn compare_and_stop(running: Running, topics: Value, skipped: &'static [&str]) -> usize {
    let address = running.addresses()[0].to_string();
    let compare = move || compare(&address, &topics, skipped);
    let compared = tokio::task::spawn_blocking(compare).await.unwrap();
    running.stop().await.unwrap();
    compared
}

fn consumer(address: &str, level: &str) -> BaseConsumer {
    ClientConfig::new()
        .set("bootstrap.servers", address)
        .set("group.id", "golden")
        .set("enable.auto.commit", "false")
        .set("enable.partition.eof", "true")
        .set("fetch.wait.max.ms", "10")
        .set("isolation.level", level)
        .create()
        .unwrap()
}

fn compare(address: &str, topics: &Value, skipped: &[&str]) -> usize {
    let mut compared = 0;
    for level in ["read_uncommitted", "read_committed"] {
        let consumer = consumer(address, level);
        let topics = topics.as_object().unwrap().iter();
        for (topic, recorded) in topics.filter(|(topic, _)| !skipped.contains(&topic.as_str())) {
            for (index, recorded) in recorded["partitions"].as_object().unwrap() {
                println!("{topic}-{index} {level}");
                compare_partition(&consumer, level, topic, index.parse().unwrap(), recorded);
                compared += 1;
            }
        }
    }
    compared
}

fn compare_partition(
    consumer: &BaseConsumer,
    level: &str,
    topic: &str,
    partition: i32,
    recorded: &Value,
) {
    let (key, end) = match level {
        "read_committed" => ("readCommitted", &recorded["lastStableOffset"]),
        _ => ("readUncommitted", &recorded["highWatermark"]),
    };
    let (low, high) = consumer.fetch_watermarks(topic, partition, TIMEOUT).unwrap();
    assert_eq!(
        (&json!(low), &json!(high)),
        (&recorded["logStartOffset"], end),
        "{topic}-{partition}"
    );
    let expected = json!([recorded[key]["count"], recorded[key]["sha256"]]);
    assert_eq!(read(consumer, topic, partition), expected, "{topic}-{partition} {level}");
}

/// Returns the count and digest of all records, as defined in `tests/golden/README.md`.
fn read(consumer: &BaseConsumer, topic: &str, partition: i32) -> Value {
    let mut assignment = TopicPartitionList::new();
    assignment.add_partition_offset(topic, partition, Offset::Beginning).unwrap();
    consumer.assign(&assignment).unwrap();
    let mut count = 0;
    let mut digest = Sha256::new();
    loop {
        match consumer.poll(TIMEOUT).expect("a message before the timeout") {
            Ok(message) => {
                count += 1;
                put_message(&mut digest, &message);
            }
            Err(KafkaError::PartitionEOF(_)) => break,
            Err(error) => panic!("{topic}-{partition}: {error}"),
        }
    }
    let sha256: String = digest.finalize().iter().map(|byte| format!("{byte:02x}")).collect();
    json!([count, sha256])
}

fn put_message(digest: &mut Sha256, message: &BorrowedMessage<'_>) {
    let (kind, timestamp) = match message.timestamp() {
        Timestamp::CreateTime(at) => (0, at),
        Timestamp::LogAppendTime(at) => (1, at),
        Timestamp::NotAvailable => (0xff_u8, -1),
    };
    digest.update(message.offset().to_be_bytes());
    digest.update(timestamp.to_be_bytes());
    digest.update([kind]);
    put(digest, message.key());
    put(digest, message.payload());
    let headers = message.headers().map_or(0, Headers::count);
    digest.update(i32::try_from(headers).unwrap().to_be_bytes());
    for header in message.headers().into_iter().flat_map(Headers::iter) {
        put(digest, Some(header.key.as_bytes()));
        put(digest, header.value);
    }
}

fn put(digest: &mut Sha256, bytes: Option<&[u8]>) {
    let len = bytes.map_or(-1, |bytes| i32::try_from(bytes.len()).unwrap());
    digest.update(len.to_be_bytes());
    digest.update(bytes.unwrap_or_default());
}
