//! Data directories and backup archives that a release wrote open with all their contents, as a
//! real client sees them.

use std::collections::BTreeMap;
use std::fs::File;
use std::path::Path;
use std::time::Duration;

use flate2::read::GzDecoder;
use rdkafka::admin::{AdminClient, AdminOptions, ResourceSpecifier};
use rdkafka::client::DefaultClientContext;
use rdkafka::consumer::{BaseConsumer, Consumer};
use rdkafka::error::KafkaError;
use rdkafka::message::{BorrowedMessage, Headers};
use rdkafka::{ClientConfig, Message, Offset, TopicPartitionList};
use serde_json::{Value, json};
use tempfile::TempDir;

use crate::fixture;
use crate::support::process::{Process, run_command};

pub(crate) const TIMEOUT: Duration = Duration::from_secs(60);

/// Nothing in the fixtures may expire as they age, and no log line may precede the startup line.
const VARIABLES: &[(&str, &str)] = &[
    ("RUST_LOG", "error"),
    ("KAFKA_OFFSETS_RETENTION_MINUTES", "2147483647"),
    ("KAFKA_TRANSACTIONAL_ID_EXPIRATION_MS", "2147483647"),
];

#[test]
fn a_cleanly_stopped_directory_of_format_1_opens() {
    verify_directory("18a26b4", "clean.tar.gz");
}

#[test]
fn a_killed_directory_of_format_1_opens() {
    verify_directory("18a26b4", "killed.tar.gz");
}

#[test]
fn a_backup_of_format_1_is_restored() {
    verify_backup("7534140");
}

#[test]
fn a_backup_of_format_2_is_restored() {
    verify_backup("18a26b4");
}

fn verify_directory(release: &str, archive: &str) {
    let data = unpack(release, archive);
    run_command(&["check", text(data.path())], "");
    verify(release, data.path());
}

fn verify_backup(release: &str) {
    verify(release, restore(release).path());
}

pub(crate) fn unpack(release: &str, archive: &str) -> TempDir {
    let directory = tempfile::tempdir().expect("a directory");
    let archive = File::open(fixture(release, archive)).expect("a fixture");
    tar::Archive::new(GzDecoder::new(archive)).unpack(directory.path()).expect("it unpacks");
    directory
}

pub(crate) fn restore(release: &str) -> TempDir {
    let data = tempfile::tempdir().expect("a directory");
    let archive = fixture(release, "backup.tar.zst");
    run_command(&["restore", text(&archive), "--data-dir", text(data.path())], "");
    data
}

pub(crate) fn read_expected(release: &str) -> Value {
    let expected = std::fs::read(fixture(release, "expected.json")).expect("a fixture");
    serde_json::from_slice(&expected).expect("JSON")
}

/// Run twice, so that the second startup reads what this version wrote over the release's files.
fn verify(release: &str, data: &Path) {
    let expected = read_expected(release);
    for _ in 0..2 {
        let broker = Process::start(data, VARIABLES);
        verify_contents(&broker.address().to_string(), &expected);
        stop(broker);
    }
}

pub(crate) fn stop(mut broker: Process) {
    broker.signal(libc::SIGTERM);
    assert_eq!(broker.wait(), Some(0));
}

pub(crate) fn verify_contents(address: &str, expected: &Value) {
    verify_topics(address, expected);
    verify_records(address, expected, "read_uncommitted");
    verify_records(address, expected, "read_committed");
    verify_coordinators(address, expected);
}

fn verify_topics(address: &str, expected: &Value) {
    let admin: AdminClient<DefaultClientContext> = config(address).create().expect("a client");
    let metadata = admin.inner().fetch_metadata(None, TIMEOUT).expect("metadata");
    let runtime = tokio::runtime::Builder::new_current_thread().build().expect("a runtime");
    let mut found = BTreeMap::new();
    for topic in metadata.topics().iter().filter(|topic| !topic.name().starts_with('_')) {
        let resource = ResourceSpecifier::Topic(topic.name());
        let described = runtime.block_on(admin.describe_configs([&resource], &AdminOptions::new()));
        let entries = described.expect("a response").remove(0).expect("configs").entries;
        let own =
            entries.into_iter().filter(|e| e.source == rdkafka::admin::ConfigSource::DynamicTopic);
        let configs: BTreeMap<_, _> = own.map(|entry| (entry.name, entry.value)).collect();
        found.insert(
            topic.name(),
            json!({"partitions": topic.partitions().len(), "configs": configs}),
        );
    }
    let mut topics = expected["topics"].as_object().expect("an object").clone();
    topics.extend(expected["features"]["topics"].as_object().cloned().unwrap_or_default());
    assert_eq!(json!(found), json!(topics));
}

fn verify_records(address: &str, expected: &Value, isolation: &str) {
    let mut wanted: Vec<Value> = array(&expected["records"]).to_vec();
    wanted.retain(|record| {
        let name = format!("{}-{}", string(&record["topic"]), record["partition"]);
        let is_shown = isolation == "read_uncommitted" || record["outcome"] == "visible";
        is_shown && record["offset"].as_i64() >= expected["logStarts"][name].as_i64()
    });
    for record in &mut wanted {
        record.as_object_mut().expect("an object").remove("outcome");
    }
    let mut found = consume_all(address, &expected["topics"], isolation);
    let place = |r: &Value| (r["topic"].to_string(), r["partition"].as_i64(), r["offset"].as_i64());
    wanted.sort_by_key(place);
    found.sort_by_key(place);
    assert_eq!(found, wanted, "{isolation}");
}

fn consume_all(address: &str, topics: &Value, isolation: &str) -> Vec<Value> {
    let mut config = config(address);
    config.set("group.id", "verifier").set("enable.auto.commit", "false");
    config.set("enable.partition.eof", "true").set("isolation.level", isolation);
    config.set("check.crcs", "true").set("fetch.wait.max.ms", "10");
    let consumer: BaseConsumer = config.create().expect("a consumer");
    let mut assignment = TopicPartitionList::new();
    for (name, topic) in topics.as_object().expect("an object") {
        for partition in 0..topic["partitions"].as_i64().expect("a number") {
            assignment
                .add_partition_offset(name, partition as i32, Offset::Beginning)
                .expect("valid");
        }
    }
    consumer.assign(&assignment).expect("assigned");
    let mut records = Vec::new();
    let mut unfinished = assignment.count();
    while unfinished > 0 {
        match consumer.poll(TIMEOUT).expect("a record or the end of a partition") {
            Ok(message) => records.push(to_json(&message)),
            Err(KafkaError::PartitionEOF(_)) => unfinished -= 1,
            Err(error) => panic!("{error}"),
        }
    }
    records
}

fn to_json(message: &BorrowedMessage<'_>) -> Value {
    let utf8 =
        |bytes: Option<&[u8]>| bytes.map(|bytes| String::from_utf8_lossy(bytes).into_owned());
    let headers = message.headers().into_iter().flat_map(Headers::iter);
    let headers: BTreeMap<_, _> = headers.map(|header| (header.key, utf8(header.value))).collect();
    json!({
        "topic": message.topic(),
        "partition": message.partition(),
        "offset": message.offset(),
        "key": utf8(message.key()),
        "value": utf8(message.payload()),
        "timestamp": message.timestamp().to_millis(),
        "headers": headers,
    })
}

fn verify_coordinators(address: &str, expected: &Value) {
    for commit in array(&expected["committedInPlain0"]) {
        let group = string(&commit["group"]);
        let consumer: BaseConsumer =
            config(address).set("group.id", group).create().expect("a client");
        let mut partitions = TopicPartitionList::new();
        partitions.add_partition("plain", 0);
        let found = consumer.committed_offsets(partitions, TIMEOUT).expect("offsets");
        let found = &found.elements()[0];
        assert_eq!(found.offset().to_raw(), commit["offset"].as_i64(), "{group}");
        // The Python client sends the terminating NUL of the string too.
        assert_eq!(found.metadata(), format!("{}\0", string(&commit["metadata"])), "{group}");
    }
    let listed = run_command(&["txn", "list", "--broker", address], "");
    for id in array(&expected["transactionalIds"]) {
        assert!(listed.contains(string(id)), "{listed}");
    }
}

fn config(address: &str) -> ClientConfig {
    let mut config = ClientConfig::new();
    config.set("bootstrap.servers", address);
    config
}

pub(crate) fn array(value: &Value) -> &[Value] {
    value.as_array().expect("an array")
}

pub(crate) fn string(value: &Value) -> &str {
    value.as_str().expect("a string")
}

pub(crate) fn text(path: &Path) -> &str {
    path.to_str().expect("a UTF-8 path")
}
