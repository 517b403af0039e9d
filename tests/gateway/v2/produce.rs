//! Producing in the formats without schemas.

use std::io::Write as _;
use std::net::TcpStream;

use highwater::testing::Topic;
use rdkafka::Message;
use rdkafka::consumer::Consumer;
use rdkafka::message::Headers;
use serde_json::json;

use super::{Instance, V2, first_partition, media_type, native_consumer, native_read};
use crate::client::{Client, Reply, base64, column};
use crate::{builder, start};

fn post_text(client: &Client, path: &str, format: &str, body: &str) -> Reply {
    let client = client.with("content-type", &media_type(format));
    client.send("POST", path, body.to_owned().into()).unwrap()
}

#[test]
fn a_native_client_reads_json_and_text_as_plain_bytes() {
    let (broker, client) = start(&[]);
    let body = r#"{"records": [
        {"key": "k", "value": {"b": [1.50, 12345678901234567890123], "a": "\u00e9 x"},
         "headers": [{"key": "h", "value": "dg=="}], "timestamp": 5},
        {"key": 1, "value": null, "timestamp": 6}]}"#;
    let written = |n| json!({ "partition": 0, "offset": n, "error_code": null, "error": null, "timestamp": n + 5 });
    let expected = json!({ "offsets": [written(0), written(1)], "key_schema_id": null, "value_schema_id": null });
    assert_eq!(post_text(&client, "/topics/t", "json", body).ok(), expected);
    post_text(&client, "/topics/t", "text", r#"{"records": [{"key": "k", "value": "é\n"}]}"#).ok();
    client.post("/topics/t", V2, &json!({ "records": [{ "value": base64("raw") }] })).ok();

    let consumer = native_consumer(&broker, &[]);
    consumer.subscribe(&["t"]).unwrap();
    let records: Vec<_> = (0..4).map(|_| native_read(&consumer).detach()).collect();
    let read: Vec<_> = records
        .iter()
        .map(|record| (record.key_view::<str>(), record.payload_view::<str>()))
        .collect();
    let expected = [
        (Some(r#""k""#), Some(r#"{"b":[1.50,12345678901234567890123],"a":"é x"}"#)),
        (Some("1"), None),
        (Some("k"), Some("é\n")),
        (None, Some("raw")),
    ];
    assert_eq!(read, expected.map(|(key, value)| (key.map(Ok), value.map(Ok))));
    assert_eq!(records[0].timestamp().to_millis(), Some(5));
    assert_eq!(records[0].headers().unwrap().get(0).value, Some(&b"v"[..]));
}

/// The hash of "21" is that of Kafka's `UtilsTest.testMurmur2`.
#[test]
fn the_path_or_else_the_serialized_key_selects_the_partition() {
    let broker = builder(&[]).topic("wide", 50).start().unwrap();
    let client = Client::of(&broker);
    let partitions = |path, format, body| {
        column(&post_text(&client, path, format, body).ok()["offsets"], "partition")
    };
    let of_key = json!([(-973_932_308 & i32::MAX) % 50]);
    assert_eq!(partitions("/topics/wide", "json", r#"{"records": [{"key": 21 }]}"#), of_key);
    assert_eq!(partitions("/topics/wide", "text", r#"{"records": [{"key": "21"}]}"#), of_key);
    let body = r#"{"records": [{"key": 21}, {"partition": 7}]}"#;
    assert_eq!(partitions("/topics/wide/partitions/7", "json", body), json!([7, 7]));
    assert_eq!(post_text(&client, "/topics/wide/partitions/8", "json", body).error(), (422, 422));
}

#[test]
fn an_invalid_request_writes_nothing() {
    let (_broker, client) = start(&[]);
    let deep = format!(
        r#"{{"records": [{{}}, {{"value": {}{}}}]}}"#,
        "[".repeat(50_000),
        "]".repeat(50_000)
    );
    for (path, format, body, expected) in [
        ("/topics/t", "json", deep.as_str(), (400, 400)),
        ("/topics/t", "json", r#"{"records": [{"value": nul}]}"#, (400, 400)),
        ("/topics/t", "text", r#"{"records": [{"value": 1}]}"#, (422, 422)),
        ("/topics/t", "json", r#"{"records": [{}], "value_schema_id": 1}"#, (422, 422)),
        ("/topics/t", "json", "{}", (422, 422)),
        ("/topics/t", "yaml", r#"{"records": [{}]}"#, (415, 415)),
        ("/topics/t/partitions/1", "json", r#"{"records": [{}]}"#, (404, 40402)),
    ] {
        assert_eq!(post_text(&client, path, format, body).error(), expected, "{format} {path}");
    }
    let refused = client.with("accept", "text/csv").produce("t", json!([{}]));
    assert_eq!(refused.error(), (406, 406));
    assert_eq!(client.read("t", "timeout=0").ok(), json!([]));
}

#[test]
fn an_internal_topic_cannot_be_written() {
    let (_broker, client) = start(&[]);
    super::Instance::subscribed(&client, "t", json!({}));
    assert_eq!(client.produce("__consumer_offsets", json!([{}])).error(), (403, 40301));
}

#[test]
fn results_are_sent_while_an_unread_response_holds_the_memory_for_responses() {
    let (_broker, client) = start(&[("highwater.memory.bytes", "16MiB")]);
    // Each byte becomes six in JSON, which is more than the quarter of the budget for responses.
    let record = json!({ "value": crate::client::base64(vec![1; 1_000_000]) });
    client.produce("t", json!([record])).ok();
    let instance = Instance::create(&client, json!({}));
    instance.set("/assignments", first_partition());
    let mut socket = TcpStream::connect(client.address).unwrap();
    write!(socket, "GET {}/records HTTP/1.1\r\nHost: localhost\r\n\r\n", instance.path).unwrap();
    socket.peek(&mut [0]).unwrap();
    let written = client.produce("t", vec![json!({}); 1000].into()).ok();
    assert_eq!(written["offsets"][999]["offset"], 1000);
}

#[test]
fn an_error_that_many_records_share_is_shortened() {
    let later = Topic::new("later", 1).set("highwater.delivery.mode", "schedule");
    let broker = builder(&[]).topic_with(later).start().unwrap();
    let client = Client::of(&broker);
    let due = json!({ "key": "x-deliver-at", "value": "eHh4".repeat(100) });
    let refused = client.produce("later", vec![json!({ "headers": [due] }); 101].into()).ok();
    let [first, last] = [0, 100].map(|index| refused["offsets"][index]["error"].as_str().unwrap());
    assert!(first.contains("x-deliver-at") && first.starts_with(last) && last.len() < first.len());
}
