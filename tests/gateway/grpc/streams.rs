//! The number of streams, their quotas and their end, and the health service.

use std::time::{Duration, Instant};

use serde_json::{Value, json};
use tonic::Code;

use super::call::{Call, Channel};
use super::one_record;
use crate::quotas::set_quota;
use crate::start;

const REFLECTION: &str = "ServerReflection/ServerReflectionInfo";

/// Opens one stream of each kind, and waits for its first response.
fn open_streams(channel: &Channel) -> [Call; 3] {
    let queue = json!({ "group": "q", "topics": [{ "topic": "t" }], "offset": 0 });
    channel.call("Queues/ResetQueue", &queue).unwrap();
    let open = |group| json!({ "open": { "group": group, "topics": ["t"], "credits": 9 } });
    let requests = [
        ("Producer/ProduceStream", one_record(1)),
        ("Consumer/Consume", open("g")),
        ("Queues/ReceiveStream", open("q")),
    ];
    requests.map(|(method, request)| {
        let mut call = channel.open(method);
        call.send(&request).next().unwrap();
        call
    })
}

fn health(channel: &Channel, service: &str) -> Value {
    channel.call("Health/Check", &json!({ "service": service })).unwrap()["status"].clone()
}

#[test]
fn streams_are_limited_but_unary_calls_and_health_are_not() {
    let (broker, _) = start(&[("highwater.gateway.streams.max", "3")]);
    let channel = Channel::of(&broker);
    let [mut producer, _consumer, _receiver] = open_streams(&channel);
    for method in ["Producer/ProduceStream", REFLECTION] {
        channel.open(method).ends_with(Code::ResourceExhausted, "streams.max");
    }
    channel.call("Producer/Produce", &one_record(1)).unwrap();
    assert_eq!(channel.call("Health/Watch", &json!({})).unwrap()["status"], "SERVING");
    producer.close().ends_with(Code::Ok, "");
    // The permit is released just after the status has been sent.
    assert!((0..1000).any(|_| channel.call(REFLECTION, &json!({ "list_services": "" })).is_ok()));
}

#[test]
fn streams_end_with_a_status_at_shutdown() {
    let (broker, _) = start(&[]);
    let channel = Channel::of(&broker);
    let streams = open_streams(&channel);
    let mut reflection = channel.open(REFLECTION);
    reflection.send(&json!({ "list_services": "" })).next().unwrap();
    broker.stop().unwrap();
    for mut stream in streams {
        stream.ends_with(Code::Unavailable, "shutting down");
    }
    reflection.ends_with(Code::Ok, "");
}

#[test]
fn a_stream_over_its_quota_writes_nothing_more_until_the_quota_allows_it() {
    let (broker, client) = start(&[]);
    let mut stream = Channel::of(&broker).open("Producer/ProduceStream");
    stream.send(&one_record(1)).next().unwrap();
    set_quota(&broker, "producer_byte_rate", Some(10.0));
    stream.send(&one_record(50_000)).send(&one_record(1)).next().unwrap();
    assert_eq!(client.read("t", "offset=2&timeout=200").ok(), json!([]));
    set_quota(&broker, "producer_byte_rate", None);
    assert_eq!(stream.next().unwrap()["results"][0]["offset"], "2");
}

#[test]
fn an_open_stream_counts_against_request_percentage() {
    let (broker, _) = start(&[]);
    let mut stream = Channel::of(&broker).open("Producer/ProduceStream");
    stream.send(&one_record(1)).next().unwrap();
    set_quota(&broker, "request_percentage", Some(0.000_001));
    // Far more than the quota allows is used, so a pause lasts for a whole window. A message is
    // charged after its poll, which lets two pass between pauses.
    let started = Instant::now();
    for _ in 0..6 {
        stream.send(&one_record(1)).next().unwrap();
    }
    assert!(started.elapsed() >= Duration::from_millis(1_800));
}

#[test]
fn health_follows_the_broker() {
    let (broker, _) = start(&[]);
    let channel = Channel::of(&broker);
    let mut watch = channel.open("Health/Watch");
    assert_eq!(watch.send(&json!({})).close().next().unwrap()["status"], "SERVING");
    assert_eq!(health(&channel, "liveness"), "SERVING");
    broker.internals().unwrap().health.directory_failed("data".into(), "I/O error".to_owned());
    for service in ["", "liveness", "readiness", "highwater.v1.Producer"] {
        assert_eq!(health(&channel, service), "NOT_SERVING");
    }
    assert_eq!(watch.next().unwrap()["status"], "NOT_SERVING");
    let unknown = channel.call("Health/Watch", &json!({ "service": "other" }));
    assert_eq!(unknown.unwrap()["status"], "SERVICE_UNKNOWN");
}
