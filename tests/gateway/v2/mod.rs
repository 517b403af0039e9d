//! Version 2 of Confluent's REST proxy API. Shapes and error codes are those of Confluent's proxy.

mod awkward_records;
mod groups;
mod instances;
mod killed;
mod metadata;
mod polls;
mod produce;
mod rights;
mod schemas;
mod truncation;

use std::time::{Duration, Instant};

use axum::body::Body;
use highwater::testing::TestBroker;
use rdkafka::consumer::{BaseConsumer, Consumer as _};
use rdkafka::message::BorrowedMessage;
use rdkafka::producer::{BaseProducer, BaseRecord, Producer as _};
use rdkafka::{ClientConfig, Offset, TopicPartitionList};
use serde_json::{Value, json};

use crate::client::{Client, Reply, column};

const V2: &str = "application/vnd.kafka.v2+json";
const TIMEOUT: Duration = Duration::from_secs(30);

/// A consumer instance in the group `g`.
struct Instance {
    client: Client,
    path: String,
}

impl Instance {
    /// Unless `config` says otherwise, it reads text from the earliest offset, without auto commit.
    fn create(client: &Client, mut config: Value) -> Self {
        let defaults = [
            ("format", "text"),
            ("auto.offset.reset", "earliest"),
            ("auto.commit.enable", "false"),
        ];
        for (name, value) in defaults {
            config.as_object_mut().unwrap().entry(name).or_insert(value.into());
        }
        let created = client.post("/consumers/g", V2, &config).ok();
        let path = format!("/consumers/g/instances/{}", created["instance_id"].as_str().unwrap());
        Self { client: client.clone(), path }
    }

    fn subscribed(client: &Client, topic: &str, config: Value) -> Self {
        let instance = Self::create(client, config);
        instance.set("/subscription", json!({ "topics": [topic] }));
        instance
    }

    fn get(&self, route: &str) -> Reply {
        self.client.get(&format!("{}{route}", self.path))
    }

    fn post(&self, route: &str, body: Value) -> Reply {
        self.client.post(&format!("{}{route}", self.path), V2, &body)
    }

    /// Posts a request that has no response body.
    #[track_caller]
    fn set(&self, route: &str, body: Value) {
        let reply = self.post(route, body);
        assert_eq!(reply.status, 204, "{}", reply.text());
    }

    fn send_empty(&self, method: &str, route: &str) -> Reply {
        self.client.send(method, &format!("{}{route}", self.path), Body::empty()).unwrap()
    }

    /// Waits for records.
    fn poll(&self) -> Reply {
        self.get("/records?timeout=30000")
    }

    /// The offsets of the records that a poll returns at once.
    #[track_caller]
    fn offsets(&self, query: &str) -> Value {
        column(&self.get(&format!("/records?timeout=0&{query}")).ok(), "offset")
    }

    fn assigned(&self) -> Vec<i64> {
        let partitions = column(&self.get("/assignments").ok()["partitions"], "partition");
        partitions.as_array().unwrap().iter().map(|partition| partition.as_i64().unwrap()).collect()
    }

    fn committed(&self) -> Value {
        column(&self.get("/offsets").ok()["offsets"], "offset")
    }
}

fn media_type(format: &str) -> String {
    format!("application/vnd.kafka.{format}.v2+json")
}

/// Produces values in the text format.
fn write(client: &Client, topic: &str, partition: i32, values: &[&str]) {
    let records: Vec<_> = values.iter().map(|value| json!({ "value": value })).collect();
    let path = format!("/topics/{topic}/partitions/{partition}");
    let written = client.post(&path, &media_type("text"), &json!({ "records": records })).ok();
    assert_eq!(column(&written["offsets"], "error"), json!(vec![Value::Null; values.len()]));
}

/// The body that names partition 0 of `t`.
fn first_partition() -> Value {
    json!({ "partitions": [{ "topic": "t", "partition": 0 }] })
}

/// The body with an offset in partition 0 of `t`.
fn at(offset: i64) -> Value {
    json!({ "offsets": [{ "topic": "t", "partition": 0, "offset": offset }] })
}

/// Repeats a check that makes a request or waits itself, until it holds.
#[track_caller]
fn eventually(mut holds: impl FnMut() -> bool) {
    let deadline = Instant::now() + TIMEOUT;
    while !holds() {
        assert!(Instant::now() < deadline, "the condition did not come to hold");
    }
}

fn native(broker: &TestBroker) -> ClientConfig {
    let mut config = ClientConfig::new();
    config.set("bootstrap.servers", broker.bootstrap_servers());
    config
}

/// A consumer in the group `g`.
fn native_consumer(broker: &TestBroker, settings: &[(&str, &str)]) -> BaseConsumer {
    let mut config = native(broker);
    config.set("group.id", "g").set("auto.offset.reset", "earliest");
    config.set("enable.auto.commit", "false").set("fetch.wait.max.ms", "20");
    for (name, value) in settings {
        config.set(*name, *value);
    }
    config.create().unwrap()
}

/// A poll also returns nothing after it has handled a rebalance.
fn native_read(consumer: &BaseConsumer) -> BorrowedMessage<'_> {
    let mut record = None;
    eventually(|| {
        record = consumer.poll(Duration::from_secs(1));
        record.is_some()
    });
    record.unwrap().unwrap()
}

/// Writes the values to `t` with librdkafka.
fn native_write(broker: &TestBroker, values: &[&[u8]]) {
    let producer: BaseProducer = native(broker).create().unwrap();
    for value in values {
        producer.send(BaseRecord::<(), _>::to("t").payload(*value)).unwrap();
    }
    producer.flush(TIMEOUT).unwrap();
}

/// The offset of the group `g` in partition 0 of `t`, as librdkafka sees it.
fn native_committed(broker: &TestBroker) -> Offset {
    let mut partitions = TopicPartitionList::new();
    partitions.add_partition("t", 0);
    let committed = native_consumer(broker, &[]).committed_offsets(partitions, TIMEOUT).unwrap();
    committed.elements()[0].offset()
}
