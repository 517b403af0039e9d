//! The three formats with schemas. The bytes follow the specifications of Avro, Protobuf and
//! Confluent's wire format.

use serde_json::{Value, json};

use super::{Instance, media_type, native_write};
use crate::client::{Client, Reply, base64, column};
use crate::start;

const AVRO: &str = r#"{"type":"record","name":"User","fields":[{"name":"age","type":"int"}]}"#;
const PROTOBUF: &str = r#"syntax = "proto3"; message User { int32 age = 1; }"#;
const JSON_SCHEMA: &str = r#"{"type":"object","properties":{"age":{"type":"integer"}}}"#;

fn produce(client: &Client, format: &str, body: Value) -> Reply {
    client.post("/topics/t", &media_type(format), &body)
}

#[test]
fn records_are_stored_in_the_wire_format_and_polled_as_json() {
    for (format, schema, payload) in [
        ("avro", AVRO, &[6][..]),
        ("protobuf", PROTOBUF, &[0, 8, 3]),
        ("jsonschema", JSON_SCHEMA, br#"{"age":3}"#),
    ] {
        let (broker, client) = start(&[]);
        let user = json!({ "age": 3 });
        let stored = base64([&[0, 0, 0, 0, 1], payload].concat());
        let first = produce(
            &client,
            format,
            json!({ "value_schema": schema, "records": [{ "value": user }] }),
        )
        .ok();
        assert_eq!((&first["key_schema_id"], &first["value_schema_id"]), (&json!(null), &json!(1)));
        assert_eq!(client.get("/subjects").ok(), json!(["t-value"]));
        let by_id = json!({ "key_schema_id": "1", "records": [{ "key": user, "value": null }] });
        assert_eq!(produce(&client, format, by_id.clone()).error(), (422, 42207));
        let schema_type = client.get("/schemas/ids/1").ok()["schemaType"].take();
        let same = json!({ "schema": schema, "schemaType": schema_type });
        client.post("/subjects/t-key/versions", "application/json", &same).ok();
        assert_eq!(produce(&client, format, by_id).ok()["key_schema_id"], 1);
        broker.restart().unwrap();

        let raw = client.read("t", "").ok();
        assert_eq!(
            [column(&raw, "key"), column(&raw, "value")],
            [json!([null, stored]), json!([stored, null])]
        );
        let polled = Instance::subscribed(&client, "t", json!({ "format": format })).poll().ok();
        assert_eq!(
            [column(&polled, "key"), column(&polled, "value")],
            [json!([null, user]), json!([user, null])]
        );
    }
}

#[test]
fn schema_errors_have_confluents_codes_and_write_nothing() {
    let (_broker, client) = start(&[]);
    let valid = json!({ "value": { "age": 1 } });
    for (format, body, expected) in [
        ("avro", json!({ "value_schema": AVRO, "records": [{ "key": 1 }] }), (422, 42201)),
        ("avro", json!({ "records": [valid] }), (422, 42202)),
        (
            "avro",
            json!({ "value_schema": AVRO, "records": [valid, { "value": { "age": "x" } }] }),
            (422, 42203),
        ),
        ("avro", json!({ "value_schema": "{", "records": [valid] }), (422, 42205)),
        ("avro", json!({ "value_schema_id": 9, "records": [valid] }), (422, 42205)),
        (
            "avro",
            json!({ "value_schema_id": 1, "value_schema": r#""int""#, "records": [valid] }),
            (422, 422),
        ),
        ("protobuf", json!({ "value_schema_id": 1, "records": [valid] }), (422, 42205)),
        (
            "avro",
            json!({ "value_schema": r#""string""#, "records": [{ "value": "" }] }),
            (409, 409),
        ),
    ] {
        assert_eq!(produce(&client, format, body.clone()).error(), expected, "{body}");
    }
    assert_eq!(client.read("t", "timeout=0").ok(), json!([]));
}

#[test]
fn a_record_without_a_known_schema_fails_one_poll() {
    let (broker, client) = start(&[]);
    produce(
        &client,
        "avro",
        json!({ "value_schema": AVRO, "records": [{ "value": { "age": 1 } }] }),
    )
    .ok();
    native_write(&broker, &[&[0, 0, 0, 0, 9, 2], b"plain", &[0, 0, 0, 0, 1], &[0, 0, 0, 0, 1, 4]]);
    let instance = Instance::subscribed(&client, "t", json!({ "format": "avro" }));
    assert_eq!(column(&instance.poll().ok(), "value"), json!([{ "age": 1 }]));
    for next_offset in [2, 3, 4] {
        let reply = instance.poll();
        assert_eq!(
            (reply.error(), &reply.json()["next_offset"]),
            ((422, 42203), &json!(next_offset))
        );
    }
    assert_eq!(column(&instance.poll().ok(), "value"), json!([{ "age": 2 }]));
}
