//! Producing and reading, together with a native client.

use std::time::Duration;

use highwater::testing::{TestBroker, Topic};
use rdkafka::consumer::{BaseConsumer, Consumer};
use rdkafka::message::Headers;
use rdkafka::producer::{BaseProducer, BaseRecord, Producer};
use rdkafka::{ClientConfig, Message, Offset, TopicPartitionList};
use serde_json::{Value, json};

use crate::client::{BINARY, Client, base64, column};
use crate::{builder, start};

const TIMEOUT: Duration = Duration::from_secs(60);

fn native(broker: &TestBroker) -> ClientConfig {
    let mut config = ClientConfig::new();
    config.set("bootstrap.servers", broker.bootstrap_servers());
    config
}

fn values(count: usize, bytes: usize) -> Value {
    vec![json!({ "value": base64(vec![b'x'; bytes]) }); count].into()
}

#[test]
fn a_record_is_read_back_unchanged_by_the_gateway_and_by_a_native_client() {
    let (broker, client) = start(&[]);
    let headers = json!([{ "key": "h", "value": base64([0xff]) }, { "key": "h", "value": null }]);
    let records = json!([
        { "key": base64("k"), "value": "", "headers": headers, "timestamp": 7 },
        { "key": null, "value": null, "timestamp": 8 },
    ]);
    let produced = client.produce("t", records);
    assert_eq!(produced.header("content-type"), "application/vnd.kafka.v2+json");
    let second =
        json!({ "partition": 0, "offset": 1, "error_code": null, "error": null, "timestamp": 8 });
    assert_eq!(produced.ok()["offsets"][1], second);
    let expected = json!([
        { "topic": "t", "partition": 0, "offset": 0, "timestamp": 7, "key": "aw==", "value": "", "headers": headers },
        { "topic": "t", "partition": 0, "offset": 1, "timestamp": 8, "key": null, "value": null },
    ]);
    assert_eq!(client.read("t", "").ok(), expected);
    broker.restart().unwrap();
    assert_eq!(client.http2().read("t", "offset=0").ok(), expected);

    let consumer: BaseConsumer = native(&broker).set("group.id", "g").create().unwrap();
    let mut partitions = TopicPartitionList::new();
    partitions.add_partition_offset("t", 0, Offset::Beginning).unwrap();
    consumer.assign(&partitions).unwrap();
    let first = consumer.poll(TIMEOUT).unwrap().unwrap();
    assert_eq!((first.key(), first.payload()), (Some(&b"k"[..]), Some(&b""[..])));
    let headers: Vec<_> =
        first.headers().unwrap().iter().map(|header| (header.key, header.value)).collect();
    assert_eq!(headers, [("h", Some(&[0xff_u8][..])), ("h", None)]);
}

/// The hashes are those of Kafka's `UtilsTest.testMurmur2`.
#[test]
fn keys_are_partitioned_as_in_the_java_client_and_other_records_stay_together() {
    let broker = builder(&[]).topic("wide", 50).start().unwrap();
    let client = Client::of(&broker);
    let keyed = json!([{ "key": base64("abc") }, { "key": base64("21") }, { "key": base64("abc"), "partition": 3 }]);
    let expected = json!([479_470_107 % 50, (-973_932_308 & i32::MAX) % 50, 3]);
    assert_eq!(column(&client.produce("wide", keyed).ok()["offsets"], "partition"), expected);
    let partitions = column(&client.produce("wide", values(9, 1)).ok()["offsets"], "partition");
    assert_eq!(partitions, json!(vec![&partitions[0]; 9]));
}

#[test]
fn batches_are_split_to_the_limit_of_the_topic_and_an_oversized_record_fails_alone() {
    let topic = Topic::new("small", 1).set("max.message.bytes", 1000);
    let broker = builder(&[]).topic_with(topic).start().unwrap();
    let mut records = values(6, 400);
    records[2] = values(1, 2000)[0].take();
    let offsets = Client::of(&broker).produce("small", records).ok()["offsets"].take();
    assert_eq!(column(&offsets, "offset"), json!([0, 1, null, 2, 3, 4]));
    assert_eq!(offsets[2]["error_code"], 50002);
}

#[test]
fn a_missing_topic_is_created_only_if_the_broker_allows_it() {
    let (_broker, client) = start(&[("auto.create.topics.enable", "true")]);
    assert_eq!(client.read("new", "").error(), (404, 40401));
    assert_eq!(client.produce("new", values(1, 1)).ok()["offsets"][0]["offset"], 0);
    assert_eq!(client.produce("bad%20name", values(1, 1)).error(), (404, 40401));
    let (_broker, client) = start(&[("auto.create.topics.enable", "false")]);
    assert_eq!(client.produce("new", values(1, 1)).error(), (404, 40401));
}

#[test]
fn invalid_requests_get_their_error_codes_and_write_nothing() {
    let (_broker, client) = start(&[]);
    assert_eq!(client.produce("t", json!([{}, { "partition": 1 }])).error(), (404, 40402));
    for records in [
        json!([]),
        json!([{ "value": "!" }]),
        json!([{ "valeu": "" }]),
        json!([{ "timestamp": -2 }]),
    ] {
        assert_eq!(client.produce("t", records).error(), (422, 422));
    }
    let truncated = client.with("content-type", BINARY).send("POST", "/topics/t", "{".into());
    assert_eq!(truncated.unwrap().error(), (400, 400));
    assert_eq!(client.post("/topics/t", "text/plain", &json!({})).error(), (415, 415));
    assert_eq!(client.with("accept", "text/csv").read("t", "").error(), (406, 406));
    assert_eq!(client.get("/topics/t/partitions/1/records").error(), (404, 40402));
    assert_eq!(client.read("t", "offset=1").error(), (416, 41601));
    for query in ["offset=-1", "offset=0&timestamp=0", "max_bytes=x"] {
        assert_eq!(client.read("t", query).error(), (400, 400));
    }
    assert_eq!(client.read("t", "timeout=0").ok(), json!([]));
}

#[test]
fn a_read_starts_at_an_offset_or_a_time_and_keeps_its_limits() {
    let (_broker, client) = start(&[]);
    let record = |time| json!({ "timestamp": time, "value": base64([0; 100]) });
    client.produce("t", [10, 20, 30, 40].map(record).to_vec().into()).ok();
    for (query, offsets, next) in [
        ("offset=1&max_records=2", json!([1, 2]), "3"),
        ("timestamp=21", json!([2, 3]), "4"),
        ("timestamp=41&timeout=0", json!([]), "4"),
        ("offset=latest&timeout=0", json!([]), "4"),
        ("max_bytes=250", json!([0, 1]), "2"),
        ("max_bytes=1", json!([0]), "1"),
    ] {
        let reply = client.read("t", query);
        assert_eq!(column(&reply.ok(), "offset"), offsets, "{query}");
        assert_eq!(reply.header("highwater-next-offset"), next, "{query}");
        assert_eq!(reply.header("highwater-end-offset"), "4");
    }
}

#[test]
fn a_long_poll_returns_the_record_that_arrives() {
    let (_broker, client) = start(&[]);
    std::thread::scope(|scope| {
        let poll = scope.spawn(|| client.read("t", "offset=0&timeout=60000"));
        client.wait_for_long_polls(1);
        client.produce("t", values(1, 1)).ok();
        assert_eq!(column(&poll.join().unwrap().ok(), "value"), json!([base64("x")]));
    });
}

#[test]
fn aborted_records_and_markers_are_skipped() {
    let (broker, client) = start(&[]);
    let mut config = native(&broker);
    config.set("transactional.id", "x").set("compression.type", "zstd");
    let producer: BaseProducer = config.create().unwrap();
    producer.init_transactions(TIMEOUT).unwrap();
    for (value, commits) in [("a".repeat(500), false), ("c".repeat(500), true)] {
        producer.begin_transaction().unwrap();
        producer.send(BaseRecord::<(), _>::to("t").payload(&value)).unwrap();
        producer.flush(TIMEOUT).unwrap();
        match commits {
            true => producer.commit_transaction(TIMEOUT).unwrap(),
            false => producer.abort_transaction(TIMEOUT).unwrap(),
        }
    }
    // With this limit, each fetch has one batch.
    let committed = client.read("t", "max_bytes=1&timeout=60000").ok();
    assert_eq!(column(&committed, "value"), json!([base64("c".repeat(500))]));
    let all = client.read("t", "isolation=read_uncommitted").ok();
    assert_eq!(column(&all, "offset"), json!([0, 2]));
}

#[test]
fn a_record_that_cannot_fit_the_memory_budget_is_reported_with_the_next_offset() {
    let (broker, client) = start(&[("highwater.memory.bytes", "1MiB")]);
    let producer: BaseProducer = native(&broker).set("compression.type", "gzip").create().unwrap();
    for bytes in [600_000, 1] {
        producer.send(BaseRecord::<(), _>::to("t").payload(&vec![0_u8; bytes])).unwrap();
        producer.flush(TIMEOUT).unwrap();
    }
    let refused = client.read("t", "");
    assert_eq!((refused.error(), &refused.json()["next_offset"]), ((422, 422), &json!(1)));
    assert!(refused.text().contains("partition 0 of t at offset 0"), "{refused:?}");
    assert_eq!(column(&client.read("t", "offset=1").ok(), "offset"), json!([1]));
}

#[test]
fn a_read_in_the_json_format_ends_before_a_record_that_is_not_json() {
    let (_broker, client) = start(&[]);
    let values = ["{\"a\": 1}", "plain", "2"].map(|value| json!({ "value": base64(value) }));
    client.produce("t", values.into()).ok();
    let client = client.with("accept", "application/vnd.kafka.json.v2+json");
    let first = client.read("t", "offset=0");
    assert_eq!(column(&first.ok(), "value"), json!([{ "a": 1 }]));
    assert_eq!(first.header("highwater-next-offset"), "1");
    let refused = client.read("t", "offset=1");
    assert_eq!((refused.error(), &refused.json()["next_offset"]), ((422, 42203), &json!(2)));
    assert_eq!(column(&client.read("t", "offset=2").ok(), "value"), json!([2]));
}
