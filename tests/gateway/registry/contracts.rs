//! Metadata and rule sets, as Confluent's documentation of data contracts describes them.

use serde_json::{Value, json};

use super::{avro, fixed, id_of, post, put, register, with};
use crate::client::column;
use crate::start;

fn with_properties(schema: Value, properties: Value) -> Value {
    with(schema, "metadata", json!({ "properties": properties }))
}

fn rules(names: &[&str], kind: &str) -> Value {
    json!({ "domainRules": Value::from_iter(names.iter().map(|name| json!({ "name": name, "type": kind }))) })
}

#[test]
fn a_version_inherits_the_contract_that_it_does_not_give() {
    let (broker, client) = start(&[]);
    put(&client, "/config", json!({ "compatibility": "NONE" })).ok();
    let owned = |size, owner| with_properties(fixed(size), json!({ "owner": owner }));
    let first = register(&client, "s", &with(owned(1, "a"), "ruleSet", rules(&["r"], "CEL"))).ok();
    let stored = json!({ "name": "r", "kind": "TRANSFORM", "mode": "WRITEREAD", "type": "CEL", "disabled": false });
    assert_eq!(first["ruleSet"], json!({ "domainRules": [stored] }));
    let requests = [
        fixed(2),
        json!({ "metadata": { "properties": { "owner": "b" } } }),
        with(with(fixed(3), "metadata", json!({})), "ruleSet", json!({})),
    ];
    for (request, id) in requests.iter().zip(2..) {
        assert_eq!([id_of(&client, "s", request), id_of(&client, "s", request)], [id, id]);
    }
    broker.crash().unwrap();
    broker.restart().unwrap();
    let all = client.get("/schemas").ok();
    let metadata = |owner| json!({ "properties": { "owner": owner } });
    assert_eq!(
        column(&all, "metadata"),
        json!([metadata("a"), metadata("a"), metadata("b"), null])
    );
    assert_eq!(column(&client.get("/schemas?ruleType=CEL").ok(), "id"), json!([1, 2, 3]));
    assert_eq!(all[0]["guid"], first["guid"]);

    assert_eq!(client.get("/subjects/s/metadata?key=owner&value=a").ok()["id"], 2);
    assert_eq!(
        client.get("/subjects/s/metadata?key=owner&value=a&key=x&value=y").error(),
        (404, 40403)
    );
    assert_eq!(post(&client, "/subjects/s", &all[1]).ok()["id"], 2);
    assert_eq!(post(&client, "/subjects/s", &fixed(2)).ok()["id"], 3);
    assert_eq!(post(&client, "/subjects/s", &owned(2, "c")).error(), (404, 40403));
}

#[test]
fn the_config_adds_defaults_and_overrides_which_an_older_version_does_not_evade() {
    let (_broker, client) = start(&[]);
    id_of(&client, "s", &fixed(1));
    let config = json!({
        "defaultMetadata": { "properties": { "a": "default", "b": "default" } },
        "overrideMetadata": { "properties": { "c": "override" } },
        "defaultRuleSet": rules(&["first", "own"], "DEFAULT"),
        "overrideRuleSet": rules(&["last"], "OVERRIDE"),
    });
    put(&client, "/config", config).ok();
    for _ in 0..2 {
        assert_eq!(register(&client, "s", &fixed(1)).ok()["version"], 2);
    }
    let own = with_properties(fixed(1), json!({ "b": "own", "c": "own" }));
    let merged = register(&client, "s", &with(own, "ruleSet", rules(&["last", "own"], "OWN"))).ok();
    assert_eq!(
        merged["metadata"]["properties"],
        json!({ "a": "default", "b": "own", "c": "override" })
    );
    assert_eq!(
        column(&merged["ruleSet"]["domainRules"], "type"),
        json!(["DEFAULT", "OWN", "OVERRIDE"])
    );

    put(&client, "/config", json!({ "defaultMetadata": null })).ok();
    let left = client.get("/config").ok();
    assert!(left["defaultMetadata"].is_null() && left["defaultRuleSet"].is_object(), "{left}");
    let twice = json!({ "overrideRuleSet": rules(&["r", "r"], "CEL") });
    assert_eq!(put(&client, "/config", twice).error(), (422, 42210));
}

/// As in Confluent's `Config.mergeConfigs`.
#[test]
fn each_default_and_override_comes_from_the_nearest_config_that_has_it() {
    let (_broker, client) = start(&[]);
    let global = json!({
        "defaultMetadata": { "properties": { "global": "default" } },
        "overrideMetadata": { "properties": { "a": "global" } },
        "defaultRuleSet": rules(&["first"], "DEFAULT"),
        "overrideRuleSet": rules(&["last"], "OVERRIDE"),
    });
    put(&client, "/config", global).ok();
    let own_metadata = json!({ "properties": { "own": "default" } });
    let own = json!({ "compatibility": "FULL", "defaultMetadata": own_metadata });
    put(&client, "/config/s", own).ok();
    let version = register(&client, "s", &fixed(1)).ok();
    assert_eq!(version["metadata"]["properties"], json!({ "own": "default", "a": "global" }));
    assert_eq!(column(&version["ruleSet"]["domainRules"], "type"), json!(["DEFAULT", "OVERRIDE"]));
}

#[test]
fn a_requested_version_becomes_a_property_that_look_ups_need_not_give() {
    let (_broker, client) = start(&[]);
    let int = avro(json!("int"));
    id_of(&client, "s", &int);
    for (version, expected) in [(1, 1), (-1, 1), (2, 2), (2, 2)] {
        assert_eq!(id_of(&client, "s", &with(int.clone(), "version", version)), expected);
    }
    let long = avro(json!("long"));
    let third = register(&client, "s", &long).ok();
    assert_eq!(third["metadata"], json!({ "properties": { "confluent:version": "3" } }));
    assert_eq!(post(&client, "/subjects/s", &long).ok()["version"], 3);
    for version in [1, 2] {
        let named =
            with_properties(int.clone(), json!({ "confluent:version": version.to_string() }));
        assert_eq!(post(&client, "/subjects/s", &named).ok()["version"], version);
    }
}

#[test]
fn every_kind_of_registration_can_be_repeated() {
    let (_broker, client) = start(&[]);
    put(&client, "/config", json!({ "compatibility": "NONE" })).ok();
    let versions = |subject, request: Value| {
        [(); 3].map(|()| register(&client, subject, &request).ok()["version"].take())
    };
    assert_eq!(versions("s", fixed(1)), [1; 3]);
    assert_eq!(versions("s", with_properties(fixed(2), json!({ "major": 1 }))), [2; 3]);
    assert_eq!(versions("s", with(fixed(1), "version", -1)), [3; 3]);
    assert_eq!(versions("s", with(fixed(1), "version", 4)), [4; 3]);
    put(&client, "/config", json!({ "defaultMetadata": { "properties": { "a": "b" } } })).ok();
    put(&client, "/mode/imported", json!({ "mode": "IMPORT" })).ok();
    assert_eq!(versions("imported", with(fixed(3), "id", 100)), [1; 3]);
}

#[test]
fn no_schema_gets_the_guid_of_another() {
    let (_broker, client) = start(&[]);
    let original = with_properties(fixed(1), json!({ "v1": "1" }));
    id_of(&client, ":.lab:s", &original);
    let colliding = with_properties(fixed(1), json!({ "v": "11" }));
    assert_eq!(register(&client, "other", &colliding).error(), (422, 42201));
    id_of(&client, "other", &original);
}

#[test]
fn compatibility_groups_and_reserved_fields_are_checked() {
    let (_broker, client) = start(&[]);
    put(&client, "/config/s", json!({ "compatibilityGroup": "major" })).ok();
    let major = |size, major| with_properties(fixed(size), json!({ "major": major }));
    let statuses = [major(1, "1"), major(2, "2"), major(3, "2"), major(2, "1")]
        .map(|schema| register(&client, "s", &schema).status);
    assert_eq!(statuses, [200, 200, 409, 409]);

    put(&client, "/config", json!({ "validateFields": true, "compatibility": "NONE" })).ok();
    for (format, text) in [
        ("AVRO", r#"{"type":"record","name":"r","fields":[{"name":"a","type":"int"}]}"#),
        ("PROTOBUF", "syntax = 'proto3'; message M { int32 a = 1; }"),
        ("JSON", r#"{"properties":{"a":{}}}"#),
    ] {
        let reserving = |names| {
            with_properties(
                json!({ "schemaType": format, "schema": text }),
                json!({ "confluent:reserved": names }),
            )
        };
        let statuses = ["b, a", "b", "c", "b,c"]
            .map(|names| register(&client, format, &reserving(names)).status);
        assert_eq!(statuses, [409, 200, 409, 200], "{format}");
    }
}
