//! `highwater::testing` and the embedded broker, as their users see them.

mod chaos;
mod clock;
mod cluster;
mod controls;
mod faults;
mod lifecycle;
#[cfg(target_os = "linux")]
mod ports;
mod report;
mod requests;

use std::time::{Duration, Instant};

use highwater::testing::{TestBroker, TestCluster};
use kafka_protocol::messages::FindCoordinatorRequest;
use rdkafka::consumer::{BaseConsumer, Consumer};
use rdkafka::error::KafkaError;
use rdkafka::producer::{FutureProducer, FutureRecord};
use rdkafka::{ClientConfig, Message, Offset, TopicPartitionList};

use crate::support::group_requests::text;
use crate::support::raw::Connection;

/// A guard against hangs.
const TIMEOUT: Duration = Duration::from_secs(60);

fn config(bootstrap_servers: &str) -> ClientConfig {
    let mut config = ClientConfig::new();
    config.set("bootstrap.servers", bootstrap_servers).set("reconnect.backoff.ms", "10");
    config.set("retry.backoff.ms", "10");
    config
}

fn producer(bootstrap_servers: &str) -> FutureProducer {
    config(bootstrap_servers).set("enable.idempotence", "true").create().unwrap()
}

/// Sends one record to partition 0 and returns its offset.
async fn send(producer: &FutureProducer, topic: &str, value: &str) -> Result<i64, KafkaError> {
    let record = FutureRecord::<(), _>::to(topic).partition(0).payload(value);
    producer.send(record, TIMEOUT).await.map(|delivery| delivery.offset).map_err(|(error, _)| error)
}

fn consumer(bootstrap_servers: &str) -> BaseConsumer {
    let mut config = config(bootstrap_servers);
    config.set("group.id", "readers").set("enable.auto.commit", "false");
    config.set("enable.partition.eof", "true").set("fetch.wait.max.ms", "10").create().unwrap()
}

/// The key type is 0 for a group, and 1 for a transactional id.
fn coordinator(cluster: &TestCluster, key_type: i8, key: &str) -> i32 {
    let request = FindCoordinatorRequest::default().with_key_type(key_type).with_key(text(key));
    let mut connection = Connection::open(cluster.brokers()[0].address(), TIMEOUT).unwrap();
    connection.call(3, &request).unwrap().node_id.0
}

/// The committed values of partition 0.
fn values(bootstrap_servers: &str, topic: &str) -> Vec<String> {
    let consumer = consumer(bootstrap_servers);
    let mut assignment = TopicPartitionList::new();
    assignment.add_partition_offset(topic, 0, Offset::Beginning).unwrap();
    consumer.assign(&assignment).unwrap();
    let mut values = Vec::new();
    let started = Instant::now();
    while started.elapsed() < TIMEOUT {
        match consumer.poll(TIMEOUT) {
            Some(Ok(record)) => values.push(record.payload_view::<str>().unwrap().unwrap().into()),
            Some(Err(KafkaError::PartitionEOF(_))) => return values,
            Some(Err(error)) => panic!("{error}"),
            None => {}
        }
    }
    panic!("the end of {topic} was not reached");
}

fn with_orders() -> TestBroker {
    TestBroker::builder().topic("orders", 1).start().unwrap()
}
