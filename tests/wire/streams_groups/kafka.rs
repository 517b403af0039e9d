//! Replays requests that Apache Kafka 4.4 has served, and compares the responses and the records in
//! `__consumer_offsets`. `tests/golden/streams-groups/record.py` has the scenarios.

use std::collections::{BTreeMap, BTreeSet};

use kafka_protocol::messages::fetch_request::{FetchPartition, FetchTopic};
use kafka_protocol::messages::{FetchRequest, FetchResponse};
use kafka_protocol::records::RecordBatchDecoder;
use serde_json::{Value, json};

use super::{DESCRIBE, HEARTBEAT};
use crate::broker::TestBroker;
use crate::calls::call;
use crate::member::text;
use crate::messages;
use crate::peer::{Peer, api};
use crate::support::streams_schema::Schema;

const EXCHANGES: &str = include_str!("../../golden/streams-groups/exchanges.tsv");
const RECORDS: &str = include_str!("../../golden/streams-groups/records.tsv");

const SETTINGS: [(&str, &str); 5] = [
    // Kafka commits no offset for the internal topics that it creates for a group.
    ("highwater.defaults", "kafka"),
    ("offsets.topic.num.partitions", "1"),
    ("group.streams.initial.rebalance.delay.ms", "0"),
    ("group.streams.assignment.interval.ms", "0"),
    ("group.streams.max.size", "3"),
];

const MISSING: &str = "Internal topics are missing: ";
const UNORDERED: [&str; 5] =
    ["Members", "ClientTags", "ActiveTasks", "PartitionsByUserEndpoint", "ActivePartitions"];

type History = BTreeMap<Vec<u8>, Vec<Option<Vec<u8>>>>;

fn unhex(text: &str) -> Vec<u8> {
    (0..text.len())
        .step_by(2)
        .map(|at| u8::from_str_radix(&text[at..at + 2], 16).unwrap())
        .collect()
}

#[tokio::test(flavor = "multi_thread")]
async fn responses_and_records_are_kafkas() {
    let broker = TestBroker::start_with_flags(&SETTINGS).await;
    let mut peer = Peer::connect(broker.address).await;
    let mut differences = Vec::new();
    for line in EXCHANGES.lines() {
        let [what, key, version, request, response] = *Vec::from_iter(line.split('\t')) else {
            panic!("{line}")
        };
        let key = key.parse().unwrap();
        let version = version.parse().unwrap();
        let ours = peer.round_trip(api(key), version, &unhex(request)).await.expect(what);
        let [ours, theirs] =
            [&ours[..], &unhex(response)].map(|body| comparable(key, version, body));
        if what != "setup" && ours != theirs {
            differences.push(format!("{what}\n  Kafka: {theirs}\n  ours:  {ours}"));
        }
    }
    assert!(differences.is_empty(), "{}", differences.join("\n"));

    let records = RECORDS.lines().map(|line| line.split_once('\t').unwrap());
    let theirs =
        history(records.map(|(key, value)| (unhex(key), (value != "null").then(|| unhex(value)))));
    let ours = history(stored_records(&mut peer).await.into_iter());
    for (key, values) in &theirs {
        assert_eq!(ours.get(key), Some(values), "{}", key.escape_ascii());
    }
    assert_eq!(ours.len(), theirs.len());
    broker.stop().await;
}

/// Removes what differs on purpose, and sorts what Kafka takes from hash maps.
fn comparable(key: i16, version: i16, body: &[u8]) -> String {
    if !matches!(key, HEARTBEAT | DESCRIBE) {
        return messages::response(key, version, body.to_vec().into()).unwrap().text;
    }
    let schema = Schema::response(key, version);
    let (mut response, _) = schema.decode(body).unwrap();
    assert_eq!(schema.encode(&response), body);
    if key == HEARTBEAT {
        // The interval is shorter during a rebalance, and endpoint epochs count differently.
        response["HeartbeatIntervalMs"] = json!(response["HeartbeatIntervalMs"] != 0);
        response["EndpointInformationEpoch"] = Value::Null;
    }
    sort(&mut response);
    response.to_string()
}

fn sort(value: &mut Value) {
    for (name, field) in value.as_object_mut().into_iter().flatten() {
        if let Some(names) = field.as_str().and_then(|text| text.strip_prefix(MISSING)) {
            *field = json!(BTreeSet::from_iter(names.split(", ")));
        }
        let Some(elements) = field.as_array_mut() else { continue };
        elements.iter_mut().for_each(sort);
        if UNORDERED.contains(&name.as_str()) {
            elements.sort_by_key(Value::to_string);
        }
    }
}

/// The successive values of each key of a streams group, without metadata hashes and timestamps.
fn history(records: impl Iterator<Item = (Vec<u8>, Option<Vec<u8>>)>) -> History {
    let mut history = History::new();
    for (key, mut value) in records.filter(|(key, _)| (17..=23).contains(&key[1])) {
        match (key[1], &mut value) {
            (17, Some(value)) => value[6..14].fill(0),
            (20, Some(value)) => value.truncate(7),
            _ => {}
        }
        history.entry(key).or_default().push(value);
    }
    history
}

async fn stored_records(peer: &mut Peer) -> Vec<(Vec<u8>, Option<Vec<u8>>)> {
    let partition = FetchPartition::default().with_partition_max_bytes(1 << 20);
    let topic = FetchTopic::default().with_topic(text("__consumer_offsets").into());
    let request = FetchRequest::default().with_topics(vec![topic.with_partitions(vec![partition])]);
    let response: FetchResponse = call(peer, 1, 12, &request).await;
    let mut bytes = response.responses[0].partitions[0].records.clone().unwrap();
    let batches = RecordBatchDecoder::decode_all(&mut bytes).unwrap();
    let records = batches.into_iter().flat_map(|batch| batch.records);
    records.map(|record| (record.key.unwrap().to_vec(), record.value.map(Vec::from))).collect()
}
