//! A topic that Confluent's Schema Registry 8.3.1 has written. The expected values are its
//! responses.

use serde_json::{Value, json};

use super::store::{append, start_with_topic};
use super::{avro, id_of, post, register, set_config};
use crate::client::{Client, base64};
use crate::process::{run_command, run_failing};

const TOPIC: &str = include_str!("../../golden/schema-registry/confluent-8.tsv");

/// The GUID of the schema `Payment`.
const GUID: &str = "19f63fc0-066f-6ff6-14d6-a7f2e9f7b55c";

/// A descriptor of `message User { string email = 1 [(pii) = true]; }`.
const USER: &str =
    "Cgp1c2VyLnByb3RvGglwaWkucHJvdG8iGgoEVXNlchISCgVlbWFpbBgBIAEoCUIDyD4BYgZwcm90bzM=";

fn record(name: &str) -> Value {
    let fields = ["id", "added"].map(|name| json!({ "name": name, "type": "long", "default": 0 }));
    avro(json!({ "type": "record", "name": name, "fields": fields }))
}

fn guid_header(guid: &str) -> Value {
    let number = u128::from_str_radix(&guid.replace('-', ""), 16).unwrap();
    json!([{ "key": "__value_schema_id", "value": base64([&[1], &number.to_be_bytes()[..]].concat()) }])
}

fn shown_values(client: &Client, topic: &str, query: &str) -> Value {
    let found = client.get(&format!("/api/v1/topics/{topic}/search?{query}")).ok();
    found["records"]
        .as_array()
        .unwrap()
        .iter()
        .map(|record| record["value"]["data"].clone())
        .collect()
}

#[test]
fn every_decoder_finds_the_context_by_the_topic_and_the_id_in_a_header() {
    let (broker, client) = start_with_topic(&[super::SHARED_IDS]);
    append(&client, TOPIC);
    // Avro's 7 and 21.
    let prefixed = json!({ "value": base64([0, 0, 0, 0, 1, 14, 42]) });
    let with_header = json!({ "value": base64([14, 42]), "headers": guid_header(GUID) });
    let reading = json!({ "sensor": 7, "celsius": 21 });
    let payment = json!({ "account": 7, "cents": 21 });
    for (topic, by_id) in
        [("readings", &reading), ("payments", &payment), ("invoices", &payment), ("t", &payment)]
    {
        client.produce(topic, json!([prefixed, with_header])).ok();
        let expected = json!([by_id, payment]);
        assert_eq!(shown_values(&client, topic, ""), expected, "{topic}");
        let matching = shown_values(&client, topic, "decode=true&path=$.cents&equals=21");
        assert_eq!(matching.as_array().unwrap().len(), 1 + usize::from(*by_id == payment));

        let registry = format!("--registry=http://{}", broker.gateway_address().unwrap());
        let printed = run_command(
            &["consume", topic, "-b", broker.bootstrap_servers(), "--decode", &registry],
            "",
        );
        let parse = |line| serde_json::from_str::<Value>(line).unwrap();
        assert_eq!(Value::from_iter(printed.lines().map(parse)), expected, "{topic}");

        let schema = client.get(&format!("/schemas/ids/1?subject={topic}-value")).ok();
        assert_eq!(schema["guid"] == GUID, *by_id == payment);
    }
    let by_guid = client.get(&format!("/schemas/guids/{GUID}")).ok();
    assert_eq!(by_guid["schema"], client.get("/schemas/ids/1").ok()["schema"]);
    assert_eq!(
        client.get(&format!("/schemas/guids/{GUID}/ids")).ok(),
        json!([{ "context": ".", "id": 1 }])
    );
}

#[test]
fn validation_accepts_ids_of_contexts_and_aliases_and_in_headers() {
    let (broker, client) = start_with_topic(&[]);
    append(&client, TOPIC);
    let reading = client.get("/subjects/readings-value/versions/1").ok()["guid"].take();
    let records = [
        json!({ "value": base64([0, 0, 0, 0, 1]) }),
        json!({ "value": base64("x"), "headers": guid_header(GUID) }),
        json!({ "value": base64([0, 0, 0, 0, 1]), "headers": guid_header(reading.as_str().unwrap()) }),
        json!({ "value": base64([0, 0, 0, 0, 1]), "headers": guid_header(&GUID.replace('5', "6")) }),
    ];
    for (topic, rule, expected) in [
        ("readings", "subject", [true, false, true, false]),
        ("invoices", "subject", [true, true, false, false]),
        ("t", "subject", [false; 4]),
        ("t", "id", [true, true, true, false]),
    ] {
        client.produce(topic, json!([{ "value": null }])).ok();
        assert_eq!(set_config(&broker, topic, "highwater.schema.validation.value", rule), 0);
        let is_accepted =
            |record| client.produce(topic, json!([record])).ok()["offsets"][0]["error"].is_null();
        assert_eq!(records.each_ref().map(is_accepted), expected, "{topic}, {rule}");
    }
}

#[test]
fn producers_find_their_schemas_and_subjects_take_new_versions() {
    let (_broker, client) = start_with_topic(&[]);
    append(&client, TOPIC);
    let references = json!([{ "name": "pii.proto", "subject": "pii.proto", "version": 1 }]);
    let user = json!({ "schemaType": "PROTOBUF", "schema": USER, "references": references });
    assert_eq!(post(&client, "/subjects/users-value", &user).ok()["id"], 7);
    assert_eq!(id_of(&client, "users-value", &user), 7);

    let serialized = client.get("/schemas/ids/4?format=serialized").ok();
    assert_eq!(post(&client, "/subjects/states-value", &serialized).ok()["id"], 4);
    let corrected = "syntax = 'proto3'; message Row { string id = 1; string key = 2; }";
    id_of(&client, "states-value", &json!({ "schemaType": "PROTOBUF", "schema": corrected }));

    for (subject, name, properties) in [
        ("orders-value", "Order", json!({ "owner": "checkout" })),
        ("explicit-value", "E", json!({ "confluent:version": "2" })),
        ("clicks-value", "Click", json!(null)),
    ] {
        for _ in 0..2 {
            let next = register(&client, subject, &record(name)).ok();
            assert_eq!(
                (&next["version"], &next["metadata"]["properties"]),
                (&json!(2), &properties)
            );
        }
    }
    assert_eq!(client.get("/subjects/invoices-value/versions/1").ok()["subject"], "payments-value");
}

#[test]
fn check_lists_what_would_not_be_served() {
    let (broker, client) = start_with_topic(&[super::SHARED_IDS]);
    append(&client, TOPIC);
    let association = |name| format!(r#"{{"keytype":"ASSOC","resourceName":"{name}","magic":0}}"#);
    let schema = |subject| json!({ "keytype": "SCHEMA", "subject": subject, "version": 1 });
    let encrypted =
        json!({ "properties": { "__enc__": "true", "key": "AQ==" }, "sensitive": ["key"] });
    let lines = [
        format!("{}\t{{}}", association("kept")),
        format!("{0}\t{{}}\n{0}\tnull", association("removed")),
        format!(
            "{}\t{}",
            schema("editions"),
            json!({ "id": 20, "schemaType": "PROTOBUF", "schema": "edition = '2023';" })
        ),
        format!(
            "{}\t{}",
            schema("secret"),
            json!({ "id": 21, "md5": base64([7; 16]), "metadata": encrypted, "schema": "\"int\"" })
        ),
        format!("{}\t{}", json!({ "keytype": "CONFIG", "subject": "s" }), json!({ "future": 1 })),
    ];
    append(&client, &lines.join("\n"));
    assert_eq!(client.get("/schemas/ids/21").ok()["guid"], "07070707-0707-0707-0707-070707070707");
    assert_eq!(register(&client, "s", &record("R")).error(), (422, 42205));
    assert_eq!(id_of(&client, ":.associated:R", &record("R")), 1);
    assert_eq!(client.get("/schemas/ids/1?subject=kept-value").error(), (404, 40403));
    client.get("/schemas/ids/1?subject=removed-value").ok();
    for (topic, status) in [("kept", 422), ("removed", 404), ("kep", 404)] {
        assert_eq!(client.get(&format!("/associations/resources/-/{topic}")).status, status);
    }
    broker.crash().unwrap();

    let directory = broker.data_dir().to_str().unwrap();
    let report: Value =
        serde_json::from_str(&run_command(&["check", directory, "--json"], "")).unwrap();
    let notes = report["notes"].as_array().unwrap().iter().flat_map(Value::as_str);
    let findings: Vec<_> = notes.filter(|note| note.starts_with("the schema registry")).collect();
    let expected = ["offset 11 of _schemas", r#""future""#, r#""editions""#, "encrypted"];
    assert_eq!(findings.len(), expected.len(), "{findings:#?}");
    assert!(
        findings.iter().zip(expected).all(|(finding, part)| finding.contains(part)),
        "{findings:#?}"
    );
    let with_gateway =
        run_failing(&["check", directory, "--set", "highwater.gateway.listen=127.0.0.1:0"]);
    assert!(with_gateway.0 == Some(1) && with_gateway.1.contains("4 failures"), "{with_gateway:?}");
}
