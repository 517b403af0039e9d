//! Consumer instances as members of a group, with each other and with native clients.

use std::time::Duration;

use rdkafka::consumer::{BaseConsumer, CommitMode, Consumer};
use rdkafka::producer::{BaseProducer, Producer};
use rdkafka::{Message, Offset, TopicPartitionList};
use serde_json::json;

use super::{
    Instance, TIMEOUT, at, eventually, first_partition, native, native_consumer, native_read, write,
};
use crate::client::{Client, column};
use crate::{builder, start};

const FAST_CONSUMER_PROTOCOL: [(&str, &str); 2] = [
    ("group.consumer.heartbeat.interval.ms", "100"),
    ("group.consumer.min.heartbeat.interval.ms", "100"),
];

/// Lets the consumer take part in a rebalance, and returns its partitions.
fn native_partitions(consumer: &BaseConsumer) -> Vec<i64> {
    assert!(consumer.poll(Duration::from_millis(20)).is_none());
    consumer
        .assignment()
        .unwrap()
        .elements()
        .iter()
        .map(|element| element.partition().into())
        .collect()
}

fn share_a_group(settings: &[(&str, &str)], native_joins_first: bool) {
    let broker = builder(&FAST_CONSUMER_PROTOCOL).topic("two", 2).start().unwrap();
    let client = Client::of(&broker);
    let consumer = native_consumer(&broker, settings);
    // librdkafka 2.12 resumes a revoked partition if the response to its ListOffsets arrives late.
    let mut start = TopicPartitionList::new();
    start.add_partition_range("two", 0, 1);
    start.set_all_offsets(Offset::Offset(0)).unwrap();
    consumer.commit(&start, CommitMode::Sync).unwrap();
    let config = json!({ "auto.commit.enable": true });
    let first = (!native_joins_first).then(|| Instance::subscribed(&client, "two", config.clone()));
    consumer.subscribe(&["two"]).unwrap();
    eventually(|| !native_partitions(&consumer).is_empty());
    let instance = first.unwrap_or_else(|| Instance::subscribed(&client, "two", config));
    eventually(|| native_partitions(&consumer).len() == 1 && instance.assigned().len() == 1);
    let ours = instance.assigned()[0] as i32;

    write(&client, "two", ours, &["rest"]);
    write(&client, "two", 1 - ours, &["native"]);
    assert_eq!(column(&instance.poll().ok(), "value"), json!(["rest"]));
    let record = native_read(&consumer);
    assert_eq!(record.payload(), Some(&b"native"[..]));
    consumer.commit_message(&record, CommitMode::Sync).unwrap();

    // The native client takes over behind what the instance has committed.
    instance.send_empty("DELETE", "");
    write(&client, "two", ours, &["next"]);
    assert_eq!(native_read(&consumer).payload(), Some(&b"next"[..]));
}

#[test]
fn an_instance_joins_a_group_of_classic_consumers() {
    share_a_group(&[("heartbeat.interval.ms", "100")], true);
}

#[test]
fn a_classic_consumer_joins_a_group_of_instances() {
    share_a_group(&[("heartbeat.interval.ms", "100")], false);
}

#[test]
fn an_instance_shares_a_group_with_the_consumer_protocol() {
    share_a_group(&[("group.protocol", "consumer")], true);
}

#[test]
fn a_first_poll_waits_for_a_partition_that_its_owner_is_still_processing() {
    let broker = builder(&[]).topic("two", 2).start().unwrap();
    let client = Client::of(&broker);
    for partition in [0, 1] {
        write(&client, "two", partition, &["first"]);
    }
    let owner = Instance::subscribed(&client, "two", json!({}));
    assert_eq!(owner.offsets(""), json!([0, 0]));
    let newcomer = Instance::subscribed(&client, "two", json!({}));
    eventually(|| owner.assigned().len() == 1);
    let moving = 1 - owner.assigned()[0] as i32;
    write(&client, "two", moving, &["second"]);
    assert_eq!(newcomer.get("/records?timeout=300").ok(), json!([]));
    std::thread::scope(|scope| {
        let poll = scope.spawn(|| newcomer.poll());
        owner.send_empty("POST", "/offsets").ok();
        assert_eq!(column(&poll.join().unwrap().ok(), "value"), json!(["second"]));
    });
    assert_eq!(owner.offsets(""), json!([]));
}

#[test]
fn a_pattern_matches_whole_names_and_no_internal_topic() {
    let broker = builder(&[]).topic("ta", 1).topic("x-t", 1).start().unwrap();
    let client = Client::of(&broker);
    for topic in ["t", "ta", "x-t"] {
        write(&client, topic, 0, &["a"]);
    }
    let instance = Instance::create(&client, json!({}));
    instance.set("/subscription", json!({ "topic_pattern": "t.?|__.*" }));
    assert_eq!(instance.get("/subscription").ok(), json!({ "topics": ["t", "ta"] }));
    assert_eq!(column(&instance.poll().ok(), "topic"), json!(["t", "ta"]));
    instance.set("/subscription", json!({ "topic_pattern": "x.*" }));
    assert_eq!(column(&instance.poll().ok(), "topic"), json!(["x-t"]));
}

#[test]
fn a_new_instance_resumes_at_once_after_a_crash_or_a_restart() {
    let (broker, client) = start(&[]);
    write(&client, "t", 0, &["a", "b", "c", "d"]);
    let mut instance = Instance::subscribed(&client, "t", json!({}));
    for (committed, crashes) in [(0, true), (1, false)] {
        instance.poll().ok();
        instance.post("/offsets", at(committed)).ok();
        if crashes {
            broker.crash().unwrap();
        }
        broker.restart().unwrap();
        assert_eq!(instance.poll().error(), (404, 40403));
        instance = Instance::subscribed(&client, "t", json!({}));
        assert_eq!(instance.offsets("max_records=1"), json!([committed + 1]));
    }
}

#[test]
fn a_fenced_instance_joins_again_and_resumes_at_the_committed_offset() {
    let (broker, client) = start(&[]);
    write(&client, "t", 0, &["a", "b"]);
    let instance = Instance::subscribed(&client, "t", json!({}));
    assert_eq!(instance.offsets(""), json!([0, 1]));
    instance.post("/offsets", at(0)).ok();
    let members = || client.get("/api/v1/groups/g").ok()["members"].take();
    let id = members()[0]["member_id"].as_str().unwrap().to_owned();
    let leave = kafka_protocol::messages::ConsumerGroupHeartbeatRequest::default()
        .with_group_id(kafka_protocol::messages::GroupId("g".into()))
        .with_member_id(id.into())
        .with_member_epoch(-1);
    let mut connection = crate::raw::Connection::open(broker.bootstrap_servers(), TIMEOUT).unwrap();
    assert_eq!(connection.call(1, &leave).unwrap().error_code, 0);
    assert_eq!(column(&instance.poll().ok(), "offset"), json!([1]));
}

#[test]
fn a_poll_waits_for_the_offset_that_a_transaction_is_committing() {
    let (broker, client) = start(&[]);
    write(&client, "t", 0, &["a", "b"]);
    let producer: BaseProducer = native(&broker).set("transactional.id", "x").create().unwrap();
    let mut offsets = TopicPartitionList::new();
    offsets.add_partition_offset("t", 0, Offset::Offset(1)).unwrap();
    let group = native_consumer(&broker, &[]).group_metadata().unwrap();
    producer.init_transactions(TIMEOUT).unwrap();
    producer.begin_transaction().unwrap();
    producer.send_offsets_to_transaction(&offsets, &group, TIMEOUT).unwrap();
    let instance = Instance::subscribed(&client, "t", json!({}));
    assert_eq!(instance.offsets(""), json!([]));
    producer.commit_transaction(TIMEOUT).unwrap();
    assert_eq!(column(&instance.poll().ok(), "offset"), json!([1]));
}

#[test]
fn a_manual_consumer_cannot_commit_for_a_group_with_members() {
    let (_broker, client) = start(&[]);
    let _member = Instance::subscribed(&client, "t", json!({}));
    let manual = Instance::create(&client, json!({}));
    manual.set("/assignments", first_partition());
    assert_eq!(manual.post("/offsets", at(0)).error(), (409, 40903));
}

#[test]
fn without_the_consumer_protocol_only_manual_assignment_works() {
    let (_broker, client) = start(&[("group.coordinator.rebalance.protocols", "classic")]);
    write(&client, "t", 0, &["a"]);
    let instance = Instance::create(&client, json!({}));
    let refused = instance.post("/subscription", json!({ "topics": ["t"] }));
    assert!(refused.status == 409 && refused.text().contains("rebalance.protocols"));
    instance.set("/assignments", first_partition());
    assert_eq!(instance.offsets(""), json!([0]));
    instance.send_empty("POST", "/offsets").ok();
    assert_eq!(instance.committed(), json!([1]));
}
