//! The schema registry and the schedule routes, for partitions that the controller does not lead.

use std::io::{ErrorKind, Read, Write};
use std::net::{TcpListener, TcpStream};

use highwater_records::builder::{BatchBuilder, BatchTemplate};
use highwater_types::Timestamp;
use serde_json::{Value, json};

use super::delivery::TIMERS;
use crate::support::cluster::{HANG_TIMEOUT, TestCluster};
use crate::support::scheduling::Message;

const INVALID_RECORD: i16 = 87;

fn start() -> TestCluster {
    TestCluster::start(3, &[("highwater.gateway.listen", "127.0.0.1:0")])
}

/// Calls the controller's gateway, and returns the body of a successful response.
fn http(cluster: &TestCluster, method: &str, path: &str, body: &str) -> Value {
    receive(send(cluster, method, path, body))
}

fn send(cluster: &TestCluster, method: &str, path: &str, body: &str) -> TcpStream {
    let address = cluster.running(cluster.controller()).gateway_address().unwrap();
    let mut socket = TcpStream::connect(address).unwrap();
    socket.set_read_timeout(Some(HANG_TIMEOUT)).unwrap();
    let headers = format!("Content-Type: application/json\r\nContent-Length: {}", body.len());
    let request = format!("{method} {path} HTTP/1.0\r\nHost: {address}\r\n{headers}\r\n\r\n{body}");
    socket.write_all(request.as_bytes()).unwrap();
    socket
}

fn receive(mut socket: TcpStream) -> Value {
    let mut response = String::new();
    socket.read_to_string(&mut response).unwrap();
    assert_eq!(&response[9..12], "200", "{response}");
    serde_json::from_str(response.split_once("\r\n\r\n").unwrap().1).unwrap()
}

fn register(cluster: &TestCluster, subject: &str, schema: &str) -> i32 {
    let body = json!({ "schema": json!(schema).to_string() }).to_string();
    let response = http(cluster, "POST", &format!("/subjects/{subject}/versions"), &body);
    response["id"].as_i64().unwrap() as i32
}

/// Produces one record for each schema id to `t`, and returns the error code.
fn produce(cluster: &TestCluster, ids: &[i32]) -> i16 {
    produce_values(cluster, ids.iter().map(|id| [&[0][..], &id.to_be_bytes()].concat()))
}

fn produce_values(cluster: &TestCluster, values: impl IntoIterator<Item = Vec<u8>>) -> i16 {
    let mut batch = BatchBuilder::new(BatchTemplate::default());
    for value in values {
        batch.append(Timestamp::new(0), None, Some(&value));
    }
    cluster.connect_to_leader("t", 0).produce("t", batch.build().unwrap()).unwrap().error_code
}

#[test]
fn a_broker_that_is_not_the_controller_validates_schema_ids() {
    let mut cluster = start();
    let other = register(&cluster, "other", "long");
    cluster.create_topic("t", &[2], &[("highwater.schema.validation.value", "subject")]);
    assert_eq!(produce(&cluster, &[other + 1]), INVALID_RECORD);
    let id = register(&cluster, "t-value", "string");
    assert_eq!((id, produce(&cluster, &[id])), (other + 1, 0));
    assert_eq!(produce(&cluster, &[id, other]), INVALID_RECORD);
    assert_eq!(produce(&cluster, &(100..5_000).collect::<Vec<_>>()), INVALID_RECORD);
    assert_eq!(cluster.read_all("t", 0).len(), 1);
    http(&cluster, "DELETE", "/subjects/t-value", "");
    http(&cluster, "DELETE", "/subjects/t-value?permanent=true", "");
    assert_eq!(produce(&cluster, &[id]), INVALID_RECORD);
}

#[test]
fn a_broker_that_is_not_the_controller_validates_guids_contexts_and_aliases() {
    let mut cluster = start();
    cluster.create_topic("t", &[2], &[("highwater.schema.validation.value", "subject")]);
    let guid_of = |subject: &str, schema| {
        register(&cluster, subject, schema);
        let version = http(&cluster, "GET", &format!("/subjects/{subject}/versions/1"), "");
        let digits = version["guid"].as_str().unwrap().replace('-', "");
        [&[1][..], &u128::from_str_radix(&digits, 16).unwrap().to_be_bytes()].concat()
    };
    let other = guid_of("other", "long");
    let own = guid_of(":.lab:t-value", "string");
    let number = vec![0, 0, 0, 0, 2];
    assert_eq!(produce_values(&cluster, [number.clone(), other.clone()]), INVALID_RECORD);
    assert_eq!(produce_values(&cluster, [own.clone(), number]), 0);
    http(&cluster, "PUT", "/config/t-value", r#"{"alias":"other"}"#);
    assert_eq!(produce_values(&cluster, [own, other.clone()]), 0);
    http(&cluster, "DELETE", "/config/t-value", "");
    assert_eq!(produce_values(&cluster, [other]), INVALID_RECORD);
    assert_eq!(cluster.read_all("t", 0).len(), 4);
}

#[test]
fn a_deletion_waits_for_a_broker_that_cannot_be_told_until_it_is_fenced() {
    let cluster = start();
    register(&cluster, "t-value", "string");
    http(&cluster, "DELETE", "/subjects/t-value", "");
    // A port that refuses connections would get the broker fenced at once.
    let silent = TcpListener::bind("127.0.0.1:0").unwrap();
    let mut member: Value = serde_json::from_str(&cluster.etcd.get("live/2").unwrap()).unwrap();
    let (_, identity) = member["peer"].as_str().unwrap().split_once(' ').unwrap();
    member["peer"] = format!("{} {identity}", silent.local_addr().unwrap()).into();
    cluster.etcd.put("live/2", &member.to_string());
    // The other brokers have given up their links to the real port.
    let _connections = [silent.accept().unwrap(), silent.accept().unwrap()];
    let deletion = send(&cluster, "DELETE", "/subjects/t-value?permanent=true", "");
    cluster.wait_until("the registry has applied it", || {
        http(&cluster, "GET", "/subjects?deleted=true", "") == json!([])
    });
    let repeated = send(&cluster, "DELETE", "/subjects/t-value?permanent=true", "");
    register(&cluster, "other", "long");
    for request in [&deletion, &repeated] {
        request.set_nonblocking(true).unwrap();
        assert_eq!(request.peek(&mut [0]).unwrap_err().kind(), ErrorKind::WouldBlock);
        request.set_nonblocking(false).unwrap();
    }
    cluster.etcd.delete("live/2");
    assert_eq!(receive(deletion), json!([1]));
    assert!(std::io::read_to_string(repeated).unwrap().contains("40401"));
}

#[test]
fn no_broker_accepts_an_id_after_the_deletion_of_the_registrys_topic() {
    let settings =
        [("highwater.gateway.listen", "127.0.0.1:0"), ("highwater.schema.topic.deletable", "true")];
    let mut cluster = TestCluster::start(3, &settings);
    cluster.create_topic("t", &[2], &[("highwater.schema.validation.value", "id")]);
    let id = register(&cluster, "t-value", "string");
    assert_eq!(produce(&cluster, &[id]), 0);
    let topic = crate::support::group_requests::text("_schemas").into();
    let request = kafka_protocol::messages::DeleteTopicsRequest::default();
    let response = cluster.connect(1).call(5, &request.with_topic_names(vec![topic])).unwrap();
    assert_eq!(response.responses[0].error_code, 0);
    cluster.settle();
    assert_ne!(produce(&cluster, &[id]), 0);
}

#[test]
fn the_gateway_counts_the_schedules_of_other_brokers() {
    let cluster = with_schedules();
    let pending = || http(&cluster, "GET", "/api/v1/schedules", "")["topics"][0]["pending"].clone();
    cluster.wait_until("all schedules are counted", || pending() == 2);
}

#[test]
fn the_gateway_lists_and_cancels_the_schedules_of_other_brokers() {
    let cluster = with_schedules();
    let list = || http(&cluster, "GET", "/api/v1/schedules/timers", "")["schedules"].clone();
    assert_eq!([&list()[0]["id"], &list()[1]["id"]], ["0", "1"]);
    assert_eq!(
        http(&cluster, "DELETE", "/api/v1/schedules/timers/ids/0", "")["state"],
        "cancelled"
    );
    assert_eq!(http(&cluster, "GET", "/api/v1/schedules/timers/ids/0", "")["state"], "cancelled");
    assert_eq!(list().as_array().unwrap().len(), 1);
}

/// The partitions 0 and 1 of `timers` have one pending record each.
fn with_schedules() -> TestCluster {
    let mut cluster = start();
    cluster.create_topic("out", &[1], &[]);
    cluster.create_topic("timers", &[2, 3, 2], &TIMERS);
    for partition in 0..2 {
        let record = Message::after(3_600_000, "x").with("x-schedule-id", partition);
        cluster.produce("timers", partition, &[record]);
    }
    cluster
}
