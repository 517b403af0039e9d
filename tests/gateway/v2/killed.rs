//! REST and native clients share records and commits, in a broker process that gets SIGKILL.

use std::path::Path;
use std::sync::mpsc;

use rdkafka::consumer::{BaseConsumer, CommitMode, Consumer};
use rdkafka::message::{Header, Headers, OwnedHeaders};
use rdkafka::producer::{BaseProducer, BaseRecord, Producer};
use rdkafka::{ClientConfig, Message};
use serde_json::{Value, json};

use super::{Instance, TIMEOUT, at, media_type, native_read};
use crate::client::{Client, column};
use crate::process::Process;

/// Dropping the process kills it.
fn start(directory: &Path) -> (Process, Client) {
    let variables = [("HIGHWATER_GATEWAY_LISTEN", "127.0.0.1:0"), ("RUST_LOG", "error")];
    let process = Process::start(directory, &variables);
    let client = Client::of_process(&process);
    (process, client)
}

fn native(process: &Process) -> ClientConfig {
    let mut config = ClientConfig::new();
    config.set("bootstrap.servers", process.address().to_string());
    config
}

fn native_member(process: &Process) -> BaseConsumer {
    let mut config = native(process);
    config.set("group.id", "g").set("group.protocol", "consumer");
    config.set("enable.auto.commit", "false").set("auto.offset.reset", "error");
    let consumer: BaseConsumer = config.create().unwrap();
    consumer.subscribe(&["t"]).unwrap();
    consumer
}

fn write_through_rest(client: &Client, value: &str) {
    let headers = json!([{ "key": "h", "value": "eA==" }]);
    let record = json!({ "key": "k", "value": value, "timestamp": 7, "headers": headers });
    let written = client.post("/topics/t", &media_type("text"), &json!({ "records": [record] }));
    assert_eq!(written.ok()["offsets"][0]["error"], Value::Null);
}

fn write_natively(process: &Process, value: &str) {
    let producer: BaseProducer = native(process).create().unwrap();
    let headers = OwnedHeaders::new().insert(Header { key: "h", value: Some("x") });
    let record = BaseRecord::to("t").key("k").payload(value).timestamp(7).headers(headers);
    producer.send(record).unwrap();
    producer.flush(TIMEOUT).unwrap();
}

#[test]
fn rest_and_native_clients_share_records_and_commits_across_kills() {
    let directory = tempfile::tempdir().unwrap();
    let (process, client) = start(directory.path());
    write_through_rest(&client, "first");
    write_through_rest(&client, "from REST");
    write_natively(&process, "from librdkafka");
    let instance = Instance::subscribed(&client, "t", json!({}));
    assert_eq!(column(&instance.poll().ok(), "offset"), json!([0, 1, 2]));
    instance.post("/offsets", at(0)).ok();
    // A native client would wait for the session timeout of a member that was killed.
    assert_eq!(instance.send_empty("DELETE", "").status, 204);
    drop(process);

    let (process, _) = start(directory.path());
    let consumer = native_member(&process);
    let record = native_read(&consumer);
    assert_eq!((record.key(), record.payload()), (Some(&b"k"[..]), Some(&b"from REST"[..])));
    assert_eq!(record.timestamp().to_millis(), Some(7));
    assert_eq!(record.headers().unwrap().get(0), Header { key: "h", value: Some(&b"x"[..]) });
    consumer.commit_message(&record, CommitMode::Sync).unwrap();
    drop(record);
    drop((consumer, process));

    let (_process, client) = start(directory.path());
    let expected = json!([{
        "topic": "t", "partition": 0, "offset": 2, "key": "k", "value": "from librdkafka",
        "timestamp": 7, "headers": [{ "key": "h", "value": "eA==" }],
    }]);
    assert_eq!(Instance::subscribed(&client, "t", json!({})).poll().ok(), expected);
}

#[test]
fn a_kill_during_produce_requests_loses_no_acknowledged_record() {
    let directory = tempfile::tempdir().unwrap();
    let (process, client) = start(directory.path());
    let (sender, receiver) = mpsc::channel();
    let client = client.with("content-type", &media_type("json"));
    let writer = std::thread::spawn(move || {
        for number in 0.. {
            let body = json!({ "records": [{ "value": number }] }).to_string();
            let Ok(reply) = client.send("POST", "/topics/t", body.into()) else { return };
            assert_eq!(reply.ok()["offsets"][0]["offset"], number);
            sender.send(number).unwrap();
        }
    });
    let mut acknowledged: Vec<i64> = receiver.iter().take(20).collect();
    drop(process);
    acknowledged.extend(receiver);
    writer.join().unwrap();

    let (_process, client) = start(directory.path());
    let polled = Instance::subscribed(&client, "t", json!({ "format": "json" })).poll().ok();
    let values: Vec<i64> = serde_json::from_value(column(&polled, "value")).unwrap();
    assert!(values.starts_with(&acknowledged) && values.len() <= acknowledged.len() + 1);
}
