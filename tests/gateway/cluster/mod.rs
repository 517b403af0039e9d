//! The gateway of a cluster of three brokers. Broker 1 is the controller at first, and clients
//! connect to broker 2.

mod access;
mod admin;
mod failures;
mod groups;
mod preface;
mod records;
mod serving;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use serde_json::{Value, json};

use crate::client::{Client, Reply, column};
use crate::support::cluster::TestCluster;

const JSON: &str = "application/json";
const V2: &str = "application/vnd.kafka.v2+json";
const TEXT: &str = "application/vnd.kafka.text.v2+json";

/// Gives each broker one shard of each coordinator.
const THREE_SHARDS: [(&str, &str); 3] = [
    ("offsets.topic.num.partitions", "3"),
    ("transaction.state.log.num.partitions", "3"),
    ("share.coordinator.state.topic.num.partitions", "3"),
];

/// Partition `i` of the topic `t` is led by broker `i + 1`.
fn start(settings: &[(&str, &str)]) -> (TestCluster, Client) {
    let gateway = [("highwater.gateway.listen", "127.0.0.1:0")];
    let mut cluster = TestCluster::start(3, &[&gateway[..], settings].concat());
    cluster.create_topic("t", &[1, 2, 3], &[]);
    let client = client_of(&cluster, 2);
    (cluster, client)
}

fn client_of(cluster: &TestCluster, id: i32) -> Client {
    Client::new(cluster.running(id).gateway_address().unwrap())
}

/// Produces one record to `t`.
fn send(client: &Client, partition: i32, value: &str) -> Reply {
    let records = json!({ "records": [{ "value": value }] });
    client.post(&format!("/topics/t/partitions/{partition}"), TEXT, &records)
}

/// Produces one record to `t-0`, with the text of its schema.
fn send_avro(client: &Client, schema: &str, value: Value) -> Reply {
    let records = json!({ "value_schema": schema, "records": [{ "value": value }] });
    client.post("/topics/t/partitions/0", "application/vnd.kafka.avro.v2+json", &records)
}

/// Like [`send`], and returns the offset.
#[track_caller]
fn write(client: &Client, partition: i32, value: &str) -> i64 {
    let written = send(client, partition, value).ok();
    written["offsets"][0]["offset"].as_i64().unwrap_or_else(|| panic!("{written}"))
}

fn fetch(client: &Client, partition: i32, query: &str) -> Reply {
    client.get(&format!("/topics/t/partitions/{partition}/records?{query}"))
}

/// The values in a response to [`fetch`], as text.
#[track_caller]
fn texts(reply: &Reply) -> Value {
    let text = |value: &Value| String::from_utf8(STANDARD.decode(value.as_str().unwrap()).unwrap());
    reply.ok().as_array().unwrap().iter().map(|record| text(&record["value"]).unwrap()).collect()
}

/// The committed values of a partition of `t`.
#[track_caller]
fn values(client: &Client, partition: i32) -> Value {
    texts(&fetch(client, partition, "timeout=0"))
}

fn v3(client: &Client, path: &str) -> String {
    let clusters = client.get("/v3/clusters").ok();
    format!("/v3/clusters/{}{path}", clusters["data"][0]["cluster_id"].as_str().unwrap())
}

/// Begins a half message with one record in each partition of `t`.
fn begin_half_message(client: &Client, id: &str) {
    let record = |partition| json!({ "topic": "t", "partition": partition, "value": id });
    let body = json!({ "id": id, "format": "text", "records": ([0, 1, 2].map(record)) });
    client.post("/api/v1/half-messages", JSON, &body).ok();
}

fn end_half_message(client: &Client, id: &str, how: &str) -> Value {
    client.post(&format!("/api/v1/half-messages/{id}/{how}"), JSON, &json!({})).ok()["state"].take()
}

/// The value of a series without labels on the `--http` port of a broker.
fn metric(cluster: &TestCluster, id: i32, name: &str) -> i64 {
    let page = Client::new(cluster.running(id).http_address().unwrap()).get("/metrics");
    let value = page.text().lines().find_map(|line| line.strip_prefix(name)?.strip_prefix(' '));
    value.unwrap_or_else(|| panic!("no series {name}")).parse().unwrap()
}
