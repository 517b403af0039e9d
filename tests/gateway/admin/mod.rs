//! Confluent's REST API v3, and the administrative routes under `/api/v1`. Expected shapes and
//! codes are those of kafka-rest's `api/v3/openapi.yaml`.

mod access;
mod client_metrics;
mod configs;
mod groups;
mod history;
mod limits;
mod overview;
mod pages;
mod produce;
mod rights;
mod topics;

use std::time::Duration;

use axum::body::Body;
use highwater::testing::TestBroker;
use kafka_protocol::messages::OffsetCommitRequest;
use kafka_protocol::messages::offset_commit_request::{
    OffsetCommitRequestPartition, OffsetCommitRequestTopic,
};
use kafka_protocol::protocol::StrBytes;
use serde_json::{Value, json};

use crate::client::{Client, Reply};
use crate::raw::Connection;

/// Through the gateway `admin` is a super user and `pat` has no rights. The first listener is open.
const SECURED: [(&str, &str); 6] = [
    ("listeners", "PLAINTEXT://127.0.0.1:0,SASL_PLAINTEXT://127.0.0.1:0"),
    ("authorizer.class.name", "org.apache.kafka.metadata.authorizer.StandardAuthorizer"),
    ("super.users", "User:ANONYMOUS;User:admin"),
    ("sasl.enabled.mechanisms", "PLAIN,SCRAM-SHA-256,SCRAM-SHA-512"),
    ("connection.failed.authentication.delay.ms", "0"),
    (
        "listener.name.sasl_plaintext.plain.sasl.jaas.config",
        r#"org.apache.kafka.common.security.plain.PlainLoginModule required
           user_admin="root-secret" user_pat="pat-secret";"#,
    ),
];

/// A client for paths in which `~` stands for the cluster in v3.
#[derive(Clone)]
struct Api {
    client: Client,
    cluster_id: String,
}

fn start(settings: &[(&str, &str)]) -> (TestBroker, Api) {
    let (broker, client) = crate::start(settings);
    (broker, Api::new(client))
}

/// Returns the clients of `admin` and `pat`.
fn start_secured() -> (TestBroker, Api, Api) {
    let (broker, client) = crate::start(&SECURED);
    let [admin, pat] = [("admin", "root-secret"), ("pat", "pat-secret")]
        .map(|(user, password)| Api::new(client.basic(user, password)));
    (broker, admin, pat)
}

impl Api {
    fn new(client: Client) -> Self {
        let clusters = client.get("/v3/clusters").ok();
        Self { cluster_id: clusters["data"][0]["cluster_id"].as_str().unwrap().to_owned(), client }
    }

    fn path(&self, path: &str) -> String {
        path.replace('~', &format!("/v3/clusters/{}", self.cluster_id))
    }

    fn url(&self, path: &str) -> String {
        format!("http://{}{}", self.client.address, self.path(path))
    }

    fn get(&self, path: &str) -> Reply {
        self.client.get(&self.path(path))
    }

    fn delete(&self, path: &str) -> Reply {
        self.client.send("DELETE", &self.path(path), Body::empty()).unwrap()
    }

    fn post(&self, path: &str, body: Value) -> Reply {
        self.send("POST", path, body)
    }

    fn send(&self, method: &str, path: &str, body: impl ToString) -> Reply {
        let client = self.client.with("content-type", "application/json");
        client.send(method, &self.path(path), body.to_string().into()).unwrap()
    }

    /// Gets what a link points to.
    fn follow(&self, link: &Value) -> Value {
        let origin = self.url("");
        self.client.get(link["related"].as_str().unwrap().strip_prefix(&origin).unwrap()).ok()
    }

    fn create_topic(&self, name: &str, partitions: i32) {
        let topic = json!({ "topic_name": name, "partitions_count": partitions });
        assert_eq!(self.post("~/topics", topic).status, 201);
    }

    /// Appends records whose timestamps are 1000, 2000 and so on.
    fn fill(&self, topic: &str, partition: i32, count: i64) {
        let record = |n| json!({ "partition": partition, "value": "dg==", "timestamp": n * 1000 });
        self.client.produce(topic, (1..=count).map(record).collect()).ok();
    }

    fn allow_pat(&self, operation: &str, resource_type: &str, name: &str) {
        assert_eq!(
            self.post("~/acls", acl("User:pat", operation, resource_type, name)).status,
            201
        );
    }
}

fn acl(principal: &str, operation: &str, resource_type: &str, name: &str) -> Value {
    json!({
        "resource_type": resource_type, "resource_name": name, "pattern_type": "LITERAL",
        "principal": principal, "host": "*", "operation": operation, "permission": "ALLOW",
    })
}

fn kafka(broker: &TestBroker) -> Connection {
    Connection::open(&broker.addresses()[0].to_string(), Duration::from_secs(60)).unwrap()
}

fn text<T: From<StrBytes>>(text: &str) -> T {
    StrBytes::from_string(text.to_owned()).into()
}

/// Commits through the Kafka protocol, without being a member.
fn commit(broker: &TestBroker, group: &str, topic: &str, partition: i32, offset: i64) {
    let partition = OffsetCommitRequestPartition::default().with_partition_index(partition);
    let topic = OffsetCommitRequestTopic::default().with_name(text(topic));
    let topic = topic.with_partitions(vec![partition.with_committed_offset(offset)]);
    let request =
        OffsetCommitRequest::default().with_group_id(text(group)).with_topics(vec![topic]);
    assert_eq!(kafka(broker).call(8, &request).unwrap().topics[0].partitions[0].error_code, 0);
}
