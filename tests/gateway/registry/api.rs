//! The routes.

use std::collections::BTreeSet;

use axum::body::Body;
use serde_json::{Value, json};

use super::{V1, as_request, avro, fixed, id_of, post, purge, put, register, remove, with};
use crate::client::column;
use crate::start;

const MONEY: &str =
    "syntax = \"proto3\";\npackage shop;\n\nmessage Money {\n  int32 cents = 1;\n}\n";
const ORDER: &str = "syntax = \"proto3\";\npackage shop;\n\nimport \"money.proto\";\n\n\
                     message Order {\n  Money price = 1;\n}\n";

fn protobuf(text: &str) -> Value {
    json!({ "schemaType": "PROTOBUF", "schema": text })
}

fn references(version: i32) -> Value {
    json!([{ "name": "money.proto", "subject": "money", "version": version }])
}

/// A record with string fields. A name that ends with `?` has a default.
fn record(names: &[&str]) -> Value {
    let field = |name: &&str| match name.strip_suffix('?') {
        Some(name) => json!({ "name": name, "type": "string", "default": "" }),
        None => json!({ "name": name, "type": "string" }),
    };
    avro(
        json!({ "type": "record", "name": "r", "fields": Value::from_iter(names.iter().map(field)) }),
    )
}

/// Case C131 of the bug reports.
#[test]
fn schemas_have_the_same_shape_and_id_by_every_route() {
    let (_broker, client) = start(&[]);
    assert_eq!(client.get("/subjects").ok(), json!([]));
    assert_eq!(id_of(&client, "a-value", &avro(json!("int"))), 1);
    assert_eq!(id_of(&client, "b%2Fc", &json!({ "schema": " \"int\" " })), 1);
    let json_schema = json!({ "schemaType": "JSON", "schema": r#"{"type":"string"}"# });
    assert_eq!(id_of(&client, "j", &json_schema), 2);
    assert_eq!(id_of(&client, "money", &protobuf(MONEY)), 3);
    assert_eq!(id_of(&client, "o", &with(protobuf(ORDER), "references", references(-1))), 4);

    let order = with(protobuf(ORDER), "references", references(1));
    for (subject, id, schema) in
        [("a-value", 1, avro(json!("int"))), ("j", 2, json_schema), ("o", 4, order)]
    {
        let by_id = client.get(&format!("/schemas/ids/{id}"));
        assert_eq!((as_request(by_id.ok()), by_id.header("content-type")), (schema.clone(), V1));
        let expected = with(by_id.ok(), "id", id);
        let place = ["subject", "version", "deleted"].map(|name| expected[name].clone());
        assert_eq!(place, [json!(subject), json!(1), json!(false)]);
        assert!(expected["ts"].is_i64() && expected["schemaType"].is_string());
        assert_eq!(with(register(&client, subject, &schema).ok(), "subject", subject), expected);
        for version in ["1", "latest", "-1"] {
            assert_eq!(
                client.get(&format!("/subjects/{subject}/versions/{version}")).ok(),
                expected
            );
        }
        assert_eq!(post(&client, &format!("/subjects/{subject}"), &schema).ok(), expected);
        assert_eq!(
            client.get(&format!("/schemas?subjectPrefix={subject}")).ok(),
            json!([expected])
        );
        assert_eq!(client.get(&format!("/schemas/ids/{id}/schema")).text(), schema["schema"]);
        assert_eq!(
            client.get(&format!("/subjects/{subject}/versions/1/schema")).text(),
            schema["schema"]
        );
    }
    for (path, expected) in [
        ("/subjects/", json!(["a-value", "b/c", "j", "money", "o"])),
        ("/subjects?subjectPrefix=:*:&offset=1&limit=2", json!(["b/c", "j"])),
        ("/subjects/:.:a-value/versions", json!([1])),
        ("/schemas/ids/1/subjects", json!(["a-value", "b/c"])),
        ("/schemas/ids/2/versions", json!([{ "subject": "j", "version": 1 }])),
        ("/subjects?subjectPrefix=m&limit=0", json!(["money"])),
        ("/subjects/money/versions/1/referencedby", json!([4])),
        ("/schemas/types", json!(["JSON", "PROTOBUF", "AVRO"])),
        ("/contexts", json!(["."])),
    ] {
        assert_eq!(client.get(path).ok(), expected, "{path}");
    }
    assert_eq!(client.get("/schemas/ids/1?fetchMaxId=True&subject=x").ok()["maxId"], 4);
    let serialized = client.get("/schemas/ids/3?format=serialized").ok();
    assert!(!serialized["schema"].as_str().unwrap().contains(' '));
    assert_eq!(post(&client, "/subjects/money", &serialized).ok()["schema"], MONEY);
}

#[test]
fn errors_have_confluents_codes_and_the_accepted_media_type() {
    let (_broker, client) = start(&[]);
    id_of(&client, "s", &fixed(1));
    let missing = client.get("/subjects/x/versions");
    assert_eq!(missing.json(), json!({ "error_code": 40401, "message": "Subject 'x' not found." }));
    assert_eq!(missing.header("content-type"), V1);
    let plain = client.with("accept", "application/json").get("/subjects");
    assert_eq!(plain.header("content-type"), "application/json");
    assert_eq!(client.with("accept", "text/html").get("/subjects").status, 406);
    let rules = json!({ "domainRules": [{ "name": "encrypt" }] });
    let replies = [
        (40402, client.get("/subjects/s/versions/2")),
        (40403, client.get("/schemas/ids/2")),
        (40403, post(&client, "/subjects/s", &fixed(2))),
        (40401, post(&client, "/subjects/x", &fixed(1))),
        (40402, post(&client, "/compatibility/subjects/s/versions/2", &fixed(1))),
        (40408, client.get("/config/s")),
        (40409, client.get("/mode/s")),
        (40401, remove(&client, "/config/s")),
        (42201, register(&client, "s", &json!({ "schema": "{" }))),
        (42201, register(&client, "s", &json!({}))),
        (42201, register(&client, "s", &with(fixed(1), "schemaType", "XML"))),
        (42201, register(&client, "o", &with(protobuf(ORDER), "references", references(1)))),
        (42201, register(&client, "new", &with(fixed(1), "version", 2))),
        (42202, client.get("/subjects/s/versions/0")),
        (42202, client.get("/subjects/s/versions/earliest")),
        (42203, put(&client, "/config", json!({ "compatibility": "SOME" }))),
        (42204, put(&client, "/mode", json!({ "mode": "SOME" }))),
        (42208, register(&client, "a%0Ab", &fixed(1))),
        (42208, register(&client, &"s".repeat(1025), &fixed(1))),
        (42209, register(&client, "s", &json!({ "schema": " ".repeat((1 << 20) + 1) }))),
        (42210, register(&client, "s", &with(fixed(1), "ruleSet", rules))),
        // What is not implemented.
        (42205, client.get("/schemas/ids/1?findTags=*")),
        (
            42205,
            register(&client, "s", &with(fixed(1), "schemaTagsToAdd", json!([{ "tags": ["a"] }]))),
        ),
        (42205, put(&client, "/config", json!({ "compatibilityPolicy": "LENIENT" }))),
    ];
    for (index, (code, reply)) in replies.into_iter().enumerate() {
        assert_eq!(reply.error(), ((code / 100) as u16, code), "{index}: {}", reply.text());
    }
    assert_eq!(id_of(&client, "s", &with(with(fixed(1), "ruleSet", json!({})), "id", -1)), 1);
    assert_eq!(client.send("PATCH", "/subjects", Body::empty()).unwrap().status, 405);
}

/// The verdicts follow from the rules of schema resolution in Avro's specification.
#[test]
fn each_level_compares_in_its_direction_and_as_far_back_as_it_says() {
    let (_broker, client) = start(&[]);
    let levels = [
        "BACKWARD",
        "BACKWARD_TRANSITIVE",
        "FORWARD",
        "FORWARD_TRANSITIVE",
        "FULL",
        "FULL_TRANSITIVE",
        "NONE",
    ];
    id_of(&client, "s", &record(&["a"]));
    id_of(&client, "s", &record(&["a?", "b?"]));
    for (fields, expected) in [
        (&["a", "c?"][..], [true; 7]),
        (&["a", "c"], [false, false, true, true, false, false, true]),
        (&["a", "b"], [true, false, true, true, true, false, true]),
        (&["b?"], [true, true, true, false, true, false, true]),
    ] {
        let verdicts = levels.map(|level| {
            put(&client, "/config/s", json!({ "compatibility": level })).ok();
            let verdict = post(&client, "/compatibility/subjects/s/versions", &record(fields)).ok();
            assert_eq!(verdict.as_object().unwrap().len(), 1);
            verdict["is_compatible"] == true
        });
        assert_eq!(verdicts, expected, "{fields:?}");
    }
    assert_eq!(remove(&client, "/config/s").ok(), json!({ "compatibilityLevel": "NONE" }));
    let refused = register(&client, "s", &record(&["a", "extra"]));
    assert_eq!(refused.error(), (409, 409));
    assert!(refused.text().contains("extra"), "{}", refused.text());

    let check =
        |path: &str, schema| post(&client, &format!("/compatibility/subjects/{path}"), &schema);
    let verdict = check("s/versions/1?verbose=true", record(&["a", "b"])).ok();
    let messages: Vec<_> =
        verdict["messages"].as_array().unwrap().iter().flat_map(Value::as_str).collect();
    assert!(messages[0].starts_with("{errorType:'READER_FIELD_MISSING_DEFAULT_VALUE'"));
    assert_eq!(messages[1], "{oldSchemaVersion: 1}");
    assert_eq!(messages[3], "{validateFields: 'false', compatibility: 'BACKWARD'}");
    let compatible = json!({ "is_compatible": true, "messages": [] });
    assert_eq!(check("new/versions/latest?verbose=true", fixed(1)).ok(), compatible);
    assert_eq!(check("s/versions?verbose=true", avro(json!(1))).ok()["is_compatible"], false);
    assert_eq!(check("s/versions", avro(json!(1))).error(), (422, 42201));
}

#[test]
fn normalization_is_requested_by_a_parameter_or_by_the_config() {
    let (_broker, client) = start(&[]);
    let schema = |text: &str| json!({ "schemaType": "JSON", "schema": text });
    let a = schema(r#"{"type":"string","title":"t"}"#);
    let b = schema(r#"{"title":"t","type":"string"}"#);
    assert_eq!(post(&client, "/subjects/s/versions?normalize=true", &a).ok()["id"], 1);
    assert_eq!(as_request(client.get("/schemas/ids/1").ok()), b);
    assert_eq!(post(&client, "/subjects/s", &a).error(), (404, 40403));
    assert_eq!(post(&client, "/subjects/s?normalize=true", &a).ok()["id"], 1);
    put(&client, "/config", json!({ "compatibility": "full" })).ok();
    assert_eq!(
        put(&client, "/config", json!({ "normalize": true })).ok(),
        json!({ "normalize": true })
    );
    assert_eq!(id_of(&client, "other", &a), 1);
    let config = json!({ "compatibilityLevel": "FULL", "normalize": true });
    assert_eq!(client.get("/config/s?defaultToGlobal=true").ok(), config);
    assert_eq!(remove(&client, "/config").ok(), config);
    assert_eq!(client.get("/config").ok(), json!({ "compatibilityLevel": "BACKWARD" }));
}

#[test]
fn a_soft_deleted_schema_keeps_its_id_until_it_is_deleted_permanently() {
    let (_broker, client) = start(&[]);
    put(&client, "/config/s", json!({ "compatibility": "NONE" })).ok();
    assert_eq!([1, 2, 3].map(|size| id_of(&client, "s", &fixed(size))), [1, 2, 3]);
    assert_eq!(remove(&client, "/subjects/s/versions/3?permanent=true").error(), (404, 40407));
    assert_eq!(remove(&client, "/subjects/s/versions/latest").ok(), 3);
    assert_eq!(remove(&client, "/subjects/s/versions/3").error(), (404, 40406));
    assert_eq!(client.get("/subjects/s/versions/3").error(), (404, 40402));
    assert_eq!(client.get("/subjects/s/versions/3?deleted=true").ok()["id"], 3);
    assert_eq!(post(&client, "/subjects/s", &fixed(3)).error(), (404, 40403));
    assert_eq!(post(&client, "/subjects/s?deleted=true", &fixed(3)).ok()["version"], 3);
    assert_eq!(client.get("/subjects/s/versions?deletedOnly=true").ok(), json!([3]));
    assert_eq!(column(&client.get("/schemas?latestOnly=true").ok(), "version"), json!([2]));
    assert_eq!(client.get("/schemas/ids/3/versions").ok(), json!([]));
    client.get("/schemas/ids/3").ok();
    assert_eq!(id_of(&client, "s", &fixed(3)), 3);
    assert_eq!(client.get("/subjects/s/versions?deleted=true").ok(), json!([1, 2, 4]));

    assert_eq!(remove(&client, "/subjects/s?permanent=true").error(), (404, 40405));
    assert_eq!(remove(&client, "/subjects/s").ok(), json!([1, 2, 4]));
    assert_eq!(remove(&client, "/subjects/s").error(), (404, 40404));
    assert_eq!(remove(&client, "/subjects/s/versions/latest?permanent=true").status, 404);
    assert_eq!(client.get("/subjects").ok(), json!([]));
    assert_eq!(client.get("/subjects?deleted=true").ok(), json!(["s"]));
    assert_eq!(remove(&client, "/subjects/s?permanent=true").ok(), json!([1, 2, 4]));
    assert_eq!(client.get("/schemas/ids/3").error(), (404, 40403));
    assert_eq!(id_of(&client, "s", &fixed(1)), 4);
    assert_eq!(client.get("/subjects/s/versions").ok(), json!([1]));
}

#[test]
fn a_subject_keeps_its_settings_until_its_last_version_is_deleted_permanently() {
    let (_broker, client) = start(&[]);
    let statuses = || ["/config/s", "/mode/s"].map(|path| client.get(path).status);
    for last in ["/subjects/s", "/subjects/s/versions/1"] {
        put(&client, "/config/s", json!({ "compatibility": "NONE" })).ok();
        put(&client, "/mode/s", json!({ "mode": "READWRITE" })).ok();
        id_of(&client, "s", &fixed(1));
        id_of(&client, "s", &fixed(2));
        remove(&client, last).ok();
        if last != "/subjects/s" {
            purge(&client, "/subjects/s/versions/2");
        }
        assert_eq!(statuses(), [200, 200], "{last}");
        remove(&client, &format!("{last}?permanent=true")).ok();
        assert_eq!(statuses(), [404, 404], "{last}");
    }
}

#[test]
fn a_referenced_schema_outlives_the_schemas_that_refer_to_it() {
    let (_broker, client) = start(&[]);
    let order = with(protobuf(ORDER), "references", references(1));
    id_of(&client, "money", &protobuf(MONEY));
    id_of(&client, "o", &order);
    assert_eq!(remove(&client, "/subjects/money").error(), (422, 42206));
    assert_eq!(remove(&client, "/subjects/money/versions/1").error(), (422, 42206));
    remove(&client, "/subjects/o").ok();
    assert_eq!(client.get("/subjects/money/versions/1/referencedby").ok(), json!([]));
    remove(&client, "/subjects/money").ok();
    assert_eq!(register(&client, "other", &order).error(), (422, 42201));
    assert_eq!(remove(&client, "/subjects/money?permanent=true").error(), (422, 42206));
    client.get("/schemas/ids/2?format=serialized").ok();
    remove(&client, "/subjects/o?permanent=true").ok();
    remove(&client, "/subjects/money?permanent=true").ok();
}

#[test]
fn modes_forbid_changes_or_allow_given_ids_and_versions() {
    let (_broker, client) = start(&[]);
    let mode = |path: &str, mode: &str| put(&client, path, json!({ "mode": mode }));
    let imported =
        |size, id: i32, version: i32| with(with(fixed(size), "id", id), "version", version);
    assert_eq!(client.get("/mode").ok(), json!({ "mode": "READWRITE" }));
    id_of(&client, "s", &fixed(1));
    assert_eq!(register(&client, "new", &imported(2, 50, 1)).error(), (422, 42205));

    assert_eq!(mode("/mode", "readonly").ok(), json!({ "mode": "READONLY" }));
    assert_eq!(id_of(&client, "s", &fixed(1)), 1);
    assert_eq!(register(&client, "new", &fixed(1)).error(), (422, 42205));
    assert_eq!(remove(&client, "/subjects/s").error(), (422, 42205));
    assert_eq!(put(&client, "/config/s", json!({ "compatibility": "NONE" })).error(), (422, 42205));
    mode("/mode/open", "READWRITE").ok();
    id_of(&client, "open", &fixed(1));
    mode("/mode", "READONLY_OVERRIDE").ok();
    assert_eq!(remove(&client, "/subjects/open").error(), (422, 42205));

    assert_eq!(mode("/mode", "IMPORT").error(), (422, 42205));
    mode("/mode?force=true", "IMPORT").ok();
    assert_eq!(register(&client, "new", &fixed(2)).error(), (422, 42205));
    assert_eq!(register(&client, "new", &imported(2, 1, 1)).error(), (422, 42205));
    // Compatibility is not checked, and the order does not matter.
    for (size, id, version) in [(2, 50, 9), (3, 20, 4), (3, 20, 4), (1, 1, 5)] {
        assert_eq!(id_of(&client, "new", &imported(size, id, version)), i64::from(id));
    }
    assert_eq!(register(&client, "new", &imported(4, 60, 9)).error(), (422, 42205));
    assert_eq!(client.get("/subjects/new/versions").ok(), json!([4, 5, 9]));
    purge(&client, "/subjects/new");
    assert_eq!(register(&client, "new", &imported(4, 50, 1)).error(), (422, 42205));
    assert_eq!(id_of(&client, "new", &imported(2, 50, 1)), 50);
    assert_eq!(remove(&client, "/mode").ok(), json!({ "mode": "IMPORT" }));
    assert_eq!(id_of(&client, "next", &fixed(5)), 51);

    remove(&client, "/subjects/next").ok();
    mode("/mode/next", "IMPORT").ok();
    assert_eq!(client.get("/schemas/ids/51").error(), (404, 40403));
    id_of(&client, "next", &imported(6, i32::MAX, i32::MAX));
    assert_eq!(register(&client, "next", &with(fixed(7), "id", 7)).error(), (422, 42205));
    assert_eq!(register(&client, "last", &fixed(7)).error(), (422, 42205));
}

#[test]
fn requests_are_accepted_in_the_forms_that_confluent_accepts() {
    let (_broker, client) = start(&[]);
    let binary = client.post("/subjects/f/versions", "application/octet-stream", &fixed(1));
    assert_eq!(binary.ok()["id"], 1);
    let quoted = json!([{ "name": "f", "subject": "f", "version": "1" }]);
    id_of(&client, "list", &with(avro(json!(["f"])), "references", quoted));
    let resolved = client.get("/schemas/ids/2?format=resolved").ok();
    assert_eq!(resolved["schema"], r#"[{"type":"fixed","name":"f","size":1}]"#);

    let field = json!({ "name": "a", "type": "string", "default": null });
    let invalid = avro(json!({ "type": "record", "name": "r", "fields": [field] }));
    assert_eq!(register(&client, "r", &invalid).error(), (422, 42201));
    put(&client, "/config/r", json!({ "validateNewSchemas": false })).ok();
    id_of(&client, "r", &invalid);

    let cluster = client.get("/v3/clusters").ok()["data"][0]["cluster_id"].take();
    assert_eq!(client.get("/v1/metadata/id").ok()["scope"]["clusters"]["kafka-cluster"], cluster);
    assert_eq!(client.get("/v1/metadata/version").ok()["version"], env!("CARGO_PKG_VERSION"));
}

#[test]
fn concurrent_registrations_agree_on_the_ids() {
    let (_broker, client) = start(&[]);
    let register_all = || (1..=10).map(|size| id_of(&client, &format!("s{size}"), &fixed(size)));
    let ids: BTreeSet<Vec<i64>> = std::thread::scope(|scope| {
        let threads: Vec<_> = (0..4).map(|_| scope.spawn(|| register_all().collect())).collect();
        threads.into_iter().map(|thread| thread.join().unwrap()).collect()
    });
    assert_eq!(ids, BTreeSet::from([(1..=10).collect()]));
    assert_eq!(column(&client.get("/schemas").ok(), "version"), json!(vec![1; 10]));
}

#[test]
fn soft_deleted_versions_and_referrers_are_listed_on_request() {
    let (_broker, client) = start(&[]);
    id_of(&client, "inner", &avro(json!({ "type": "record", "name": "Inner", "fields": [] })));
    let references = json!([{ "name": "Inner", "subject": "inner", "version": 1 }]);
    let outer = json!({ "schema": r#"["null","Inner"]"#, "references": references });
    let id = id_of(&client, "outer", &outer);
    remove(&client, "/subjects/outer").ok();
    assert_eq!(client.get("/subjects/inner/versions/1/referencedby").ok(), json!([]));
    assert_eq!(
        client.get("/subjects/inner/versions/1/referencedby?deleted=true").ok(),
        json!([id])
    );
    id_of(&client, "outer", &fixed(2));
    assert_eq!(client.get("/subjects/outer/versions?deletedAsNegative=true").ok(), json!([-1, 2]));
}

#[test]
fn another_scale_of_a_decimal_is_compatible_only_with_the_defaults_of_kafka() {
    let decimal = |scale| {
        avro(json!({ "type": "bytes", "logicalType": "decimal", "precision": 9, "scale": scale }))
    };
    for (defaults, status) in [("safe", 409), ("kafka", 200)] {
        let (_broker, client) = start(&[("highwater.defaults", defaults)]);
        id_of(&client, "s", &decimal(2));
        assert_eq!(register(&client, "s", &decimal(4)).status, status);
    }
}
