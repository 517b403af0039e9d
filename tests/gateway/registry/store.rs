//! The topic `_schemas`.

use std::time::{Duration, Instant};

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use highwater::testing::{TestBroker, Topic};
use kafka_protocol::messages::{DeleteTopicsRequest, TopicName};
use serde_json::{Value, json};

use super::{
    DELETABLE, SHARED_IDS, as_request, avro, connect, fixed, id_of, post, purge, put, register,
    remove, set_config, start_in, with,
};
use crate::client::{Client, base64};
use crate::process::run_command;
use crate::{builder, start};

const CONFLUENT: &str = include_str!("../../golden/schema-registry/confluent.tsv");
const RESERVED_ID: &str = include_str!("../../golden/schema-registry/reserved-id-v1.tsv");

/// Every append rolls the segment, and the cleaner removes tombstones at once.
pub(crate) const EAGER_CLEANER: [(&str, &str); 4] = [
    ("log.roll.ms", "1"),
    ("log.cleaner.backoff.ms", "10"),
    ("log.cleaner.min.cleanable.ratio", "0"),
    ("log.cleaner.delete.retention.ms", "0"),
];

pub(super) fn start_with_topic(settings: &[(&str, &str)]) -> (TestBroker, Client) {
    let topic = Topic::new("_schemas", 1).set("cleanup.policy", "compact");
    let broker = builder(settings).topic_with(topic).start().unwrap();
    let client = Client::of(&broker);
    (broker, client)
}

/// Appends lines with a key, a tab, and a value or `null`.
pub(crate) fn append(client: &Client, lines: &str) {
    let records = lines.lines().map(|line| line.split_once('\t').unwrap()).map(|(key, value)| {
        json!({ "key": base64(key), "value": (value != "null").then(|| base64(value)) })
    });
    let offsets = client.produce("_schemas", records.collect()).ok()["offsets"].take();
    assert!(
        offsets.as_array().unwrap().iter().all(|offset| offset["error"].is_null()),
        "{offsets}"
    );
}

/// The records in the format of [`append`].
pub(super) fn dump(client: &Client) -> String {
    let text = |field: &Value| match field.as_str() {
        Some(encoded) => String::from_utf8(STANDARD.decode(encoded).unwrap()).unwrap(),
        None => "null".to_owned(),
    };
    let records = client.read("_schemas", "max_records=50000").ok();
    let line = |record: &Value| format!("{}\t{}\n", text(&record["key"]), text(&record["value"]));
    records.as_array().unwrap().iter().map(line).collect()
}

/// Keeps the log rolling until no record contains `text`.
pub(crate) fn compact_away(client: &Client, text: &str) {
    let deadline = Instant::now() + Duration::from_secs(60);
    while dump(client).contains(text) {
        assert!(Instant::now() < deadline, "not compacted: {}", dump(client));
        append(client, "{\"keytype\":\"NOOP\",\"magic\":0}\tnull");
    }
}

fn used_bytes(client: &Client) -> usize {
    let metrics = client.get("/metrics");
    let gauge = r#"highwater_memory_pool_used_bytes{pool="schemas"} "#;
    metrics.text().lines().find_map(|line| line.strip_prefix(gauge)).unwrap().parse().unwrap()
}

#[test]
fn the_topic_of_confluents_registry_is_taken_over() {
    let (broker, client) = start_with_topic(&[]);
    assert_eq!(client.get("/subjects").ok(), json!([]));
    append(&client, CONFLUENT);
    for _ in 0..2 {
        for (path, expected) in [
            ("/subjects", json!(["cards-value", "money.proto", "orders-value", "users-value"])),
            ("/subjects?deletedOnly=true", json!(["old-value"])),
            ("/subjects/users-value/versions", json!([2])),
            ("/subjects/money.proto/versions/1/referencedby", json!([4])),
            ("/config", json!({ "compatibilityLevel": "FULL" })),
            ("/config/users-value", json!({ "compatibilityLevel": "FORWARD", "normalize": true })),
            ("/mode/orders-value", json!({ "mode": "READONLY" })),
        ] {
            assert_eq!(client.get(path).ok(), expected, "{path}");
        }
        let deleted = json!({ "schemaType": "JSON", "schema": r#"{"type":"string"}"# });
        assert_eq!(as_request(client.get("/schemas/ids/5").ok()), deleted);
        assert_eq!(client.get("/schemas/ids/6").error(), (404, 40403));
        broker.restart().unwrap();
    }
    let order = as_request(client.get("/schemas/ids/4?format=serialized").ok());
    assert_eq!(post(&client, "/subjects/orders-value?normalize=true", &order).ok()["id"], 4);
    assert_eq!(id_of(&client, "copy", &as_request(client.get("/schemas/ids/2").ok())), 2);
    assert_eq!(id_of(&client, "new", &avro(json!("int"))), 42);
    // Rules are served, and never dropped by a new version.
    assert_eq!(client.get("/schemas/ids/7").ok()["ruleSet"]["domainRules"][0]["type"], "ENCRYPT");
    assert_eq!(id_of(&client, "cards-value", &avro(json!("bytes"))), 7);
    let next = register(&client, "cards-value", &avro(json!("string"))).ok();
    assert_eq!(
        (&next["id"], &next["ruleSet"]["domainRules"][0]["type"]),
        (&json!(43), &json!("ENCRYPT"))
    );
    assert!(dump(&client).contains(RESERVED_ID));
}

#[test]
fn the_first_write_creates_the_topic_and_writes_confluents_records() {
    let (broker, client) = start(&[("num.partitions", "3"), ("highwater.durability", "os")]);
    assert_eq!(register(&client, "s", &avro(json!(1))).status, 422);
    assert_eq!(client.read("_schemas", "").error(), (404, 40401));
    put(&client, "/config", json!({ "compatibility": "FULL" })).ok();
    let expected: Vec<_> = CONFLUENT.lines().collect();
    for line in &expected[2..4] {
        let stored: Value = serde_json::from_str(line.split_once('\t').unwrap().1).unwrap();
        id_of(&client, "users-value", &json!({ "schema": stored["schema"] }));
    }
    remove(&client, "/subjects/users-value/versions/1").ok();
    broker.crash().unwrap();
    broker.restart().unwrap();
    assert_eq!(dump(&client).lines().collect::<Vec<_>>(), [1, 2, 3, 8].map(|at| expected[at]));
    assert_eq!(client.get("/topics/_schemas/partitions/1/records").error(), (404, 40402));
}

/// Case C130 of the bug reports.
#[test]
fn the_state_and_the_used_ids_survive_compaction_and_restarts() {
    let (broker, client) = start(&EAGER_CLEANER);
    let snapshot =
        || ["/schemas?deleted=true", "/schemas", "/config"].map(|path| client.get(path).ok());
    for round in 0..3 {
        let subject = format!("s{round}");
        put(&client, &format!("/config/{subject}"), json!({ "compatibility": "NONE" })).ok();
        let first = id_of(&client, &subject, &fixed(3 * round + 1));
        assert_eq!(first, 3 * round as i64 + 1);
        id_of(&client, &subject, &fixed(3 * round + 2));
        remove(&client, &format!("/subjects/{subject}{}", ["", "/versions/1"][round % 2])).ok();
        id_of(&client, "doomed", &fixed(3 * round + 3));
        purge(&client, "/subjects/doomed");
        let before = snapshot();
        compact_away(&client, "doomed");
        broker.restart().unwrap();
        assert_eq!(snapshot(), before);
    }
    put(&client, "/mode/imported", json!({ "mode": "IMPORT" })).ok();
    let reuse = json!({ "schema": "\"int\"", "id": 9 });
    assert_eq!(register(&client, "imported", &reuse).error(), (422, 42205));
}

#[test]
fn what_was_stored_under_another_spelling_of_its_key_stays_deleted() {
    let (broker, client) = start_with_topic(&EAGER_CLEANER);
    let config = r#"{"keytype":"CONFIG","subject":null,"magic":0}	{"compatibilityLevel":"NONE"}"#;
    let key = r#"{"subject":"ancient","version":1,"magic":0,"keytype":"SCHEMA"}"#;
    append(
        &client,
        &format!("{config}\n{key}\t{}", json!({ "id": 1, "schema": "{\"type\": \"int\"}" })),
    );
    assert_eq!(post(&client, "/subjects/ancient", &avro(json!("int"))).ok()["id"], 1);
    assert_eq!(remove(&client, "/config").ok()["compatibilityLevel"], "NONE");
    purge(&client, "/subjects/ancient");
    compact_away(&client, "ancient");
    compact_away(&client, "CONFIG");
    broker.restart().unwrap();
    assert_eq!(client.get("/subjects?deleted=true").ok(), json!([]));
}

/// Older releases of Confluent's registry write no tombstones when they enter the mode `IMPORT`.
#[test]
fn versions_that_were_cleared_for_an_import_do_not_return_after_compaction() {
    let (broker, client) = start_with_topic(&EAGER_CLEANER);
    let lines = [
        r#"{"keytype":"SCHEMA","subject":"s","version":1,"magic":1}	{"id":1,"schema":"\"int\""}"#,
        r#"{"keytype":"SCHEMA","subject":"s","version":2,"magic":1}	{"id":2,"schema":"\"long\""}"#,
        r#"{"keytype":"DELETE_SUBJECT","subject":"s","magic":0}	{"subject":"s","version":2}"#,
        r#"{"keytype":"CLEAR_SUBJECT","subject":"s","magic":0}	{"subject":"s"}"#,
    ];
    append(&client, &lines.join("\n"));
    assert_eq!(id_of(&client, "s", &fixed(1)), 3);
    assert_eq!(client.get("/subjects/s/versions").ok(), json!([1]));
    purge(&client, "/subjects/s");
    compact_away(&client, "DELETE_SUBJECT");
    broker.restart().unwrap();
    assert_eq!(client.get("/subjects?deleted=true").ok(), json!([]));
}

#[test]
fn a_backup_of_a_running_broker_restores_the_state_and_the_used_ids() {
    let (broker, client) = start(&EAGER_CLEANER);
    let paths = ["/schemas?deleted=true", "/schemas", "/config/kept", "/mode/kept"];
    let ids = [("kept", 1), ("hidden", 2), ("doomed", 3)];
    assert_eq!(ids.map(|(subject, size)| id_of(&client, subject, &fixed(size))), [1, 2, 3]);
    put(&client, "/config/kept", json!({ "compatibility": "FULL" })).ok();
    id_of(&client, ":.lab:doomed", &fixed(1));
    purge(&client, "/subjects/:.lab:doomed");
    put(&client, "/mode/kept", json!({ "mode": "READONLY" })).ok();
    remove(&client, "/subjects/hidden").ok();
    purge(&client, "/subjects/doomed");
    compact_away(&client, "doomed");

    let directory = tempfile::tempdir().unwrap();
    let path = |name| directory.path().join(name).into_os_string().into_string().unwrap();
    let archive = path("backup.tar.zst");
    let data = path("restored");
    run_command(&["backup", &archive, "--data-dir", broker.data_dir().to_str().unwrap()], "");
    run_command(&["restore", &archive, "--data-dir", &data], "");
    let restored_broker = start_in(&data, "127.0.0.1:0");
    let restored = Client::of(&restored_broker);
    assert_eq!(paths.map(|path| restored.get(path).ok()), paths.map(|path| client.get(path).ok()));
    for (subject, id) in [("next", 3), (":.lab:next", 4)] {
        put(&restored, &format!("/mode/{subject}"), json!({ "mode": "IMPORT" })).ok();
        let refused = register(&restored, subject, &with(fixed(5), "id", id));
        assert!(refused.text().contains("Overwrite new schema"), "{}", refused.text());
    }
}

#[test]
fn unusable_records_are_skipped_and_their_ids_are_not_assigned() {
    let (_broker, client) = start_with_topic(&[SHARED_IDS]);
    id_of(&client, "first", &fixed(1));
    let schema = |subject: &str, value: Value| {
        format!("{}\t{value}\n", json!({ "keytype": "SCHEMA", "subject": subject, "version": 1 }))
    };
    let cycle = json!([{ "name": "n", "subject": "cycle", "version": 1 }]);
    let lines = [
        "not json\t{}\n{\"keytype\":\"FUTURE\"}\t{}\n".to_owned(),
        schema("truncated", json!("{")),
        schema("thief", json!({ "id": 1, "schema": "\"int\"" })),
        schema("xml", json!({ "id": 30, "schemaType": "XML", "schema": "<a/>" })),
        schema(":.staging:s", json!({ "id": 99, "schemaType": "XML", "schema": "<a/>" })),
        schema("cycle", json!({ "id": 2, "schema": "\"n\"", "references": cycle })),
    ];
    append(&client, &lines.concat());
    assert_eq!(client.get("/subjects").ok(), json!([":.staging:s", "cycle", "first", "xml"]));
    assert_eq!(register(&client, "cycle", &fixed(2)).error(), (422, 42201));
    // The record without an id may have replaced one with the highest id of any context.
    assert_eq!(id_of(&client, "next", &fixed(2)), 32);
    assert_eq!(id_of(&client, ":.staging:next", &fixed(2)), 101);
}

#[test]
fn a_topic_that_would_lose_schemas_is_not_written_to() {
    let broker = builder(&[DELETABLE]).topic("_schemas", 1).start().unwrap();
    let client = Client::of(&broker);
    let refused = register(&client, "s", &fixed(1));
    assert!(refused.error() == (422, 42205) && refused.text().contains("cleanup.policy"));
    assert_eq!(set_config(&broker, "_schemas", "cleanup.policy", "compact"), 0);
    assert_eq!(id_of(&client, "s", &fixed(1)), 1);

    let request =
        DeleteTopicsRequest::default().with_topic_names(vec![TopicName("_schemas".into())]);
    let deleted = connect(&broker).call(5, &request.with_timeout_ms(60_000)).unwrap();
    assert_eq!(deleted.responses[0].error_code, 0);
    assert_eq!(client.get("/subjects").ok(), json!([]));
    id_of(&client, "s", &fixed(2));
}

#[test]
fn the_state_is_bounded_by_the_memory_budget() {
    let (broker, client) = start(&[("highwater.memory.bytes", "16MiB")]);
    let metadata = json!({ "properties": { "note": "n".repeat(200_000) } });
    let large = |n: usize| with(fixed(n), "metadata", metadata.clone());
    // An eighth of the budget.
    let statuses = (1..=11).map(|n| register(&client, &format!("s{n}"), &large(n)).status);
    assert_eq!(statuses.collect::<Vec<_>>(), [vec![200; 10], vec![422]].concat());
    let probe = client.get("/readyz");
    assert!(probe.status == 200 && probe.text().contains("the schema registry: it is full"));
    let used = used_bytes(&client);
    assert!((2_000_000..3 << 20).contains(&used), "{used}");
    broker.restart().unwrap();
    purge(&client, "/subjects/s1");
    assert!(!client.get("/readyz").text().contains("schema registry"));
    id_of(&client, "s11", &large(11));

    for id in 100..110 {
        if id == 102 {
            client.get("/subjects").ok();
            let probe = client.get("/readyz");
            let is_explained = probe.text().contains("it is full: it serves its schemas");
            assert!(is_explained && !probe.text().contains('%'), "{}", probe.text());
        }
        let key = json!({ "keytype": "SCHEMA", "subject": "flood", "version": id });
        append(&client, &format!("{key}\t{}", with(large(id), "id", id)));
    }
    let unavailable = client.get("/subjects");
    assert!(unavailable.status == 503 && unavailable.text().contains("highwater.memory.bytes"));
    let probe = client.get("/readyz");
    assert!(probe.status == 503 && probe.text().contains("the schema registry is offline"));
}

#[test]
fn the_limits_on_parsing_refuse_new_schemas_and_spare_stored_ones() {
    let (_broker, client) = start_with_topic(&[("highwater.memory.bytes", "32MiB")]);
    id_of(&client, "few-messages", &messages(1_000));
    let schema = messages(6_000);
    let refused = register(&client, "new", &schema);
    assert!(refused.status == 422 && refused.text().contains("highwater.memory.bytes"));

    let key = json!({ "keytype": "SCHEMA", "subject": "stored", "version": 1 });
    append(&client, &format!("{key}\t{}", with(schema.clone(), "id", 100)));
    client.get("/schemas/ids/100?format=serialized").ok();
    let respelled = format!(" {}", schema["schema"].as_str().unwrap());
    assert_eq!(id_of(&client, "stored", &with(schema, "schema", respelled)), 100);
}

#[test]
fn a_stored_schema_beyond_the_limits_can_name_its_own_subject() {
    let (_broker, client) = start_with_topic(&[("highwater.memory.bytes", "32MiB")]);
    let schema = messages(6_000);
    let key = json!({ "keytype": "SCHEMA", "subject": "M0", "version": 1 });
    append(&client, &format!("{key}\t{}", with(schema.clone(), "id", 7)));
    let cluster = client.get("/v3/clusters").ok()["data"][0]["cluster_id"].take();
    let topics = format!("/v3/clusters/{}/topics", cluster.as_str().unwrap());
    client.get("/schemas/ids/7").ok();
    let value = json!({
        "type": "PROTOBUF",
        "subject_name_strategy": "RECORD_NAME",
        "schema": schema["schema"],
        "data": {},
    });
    let record = json!({ "value": value });
    let produced = client.post(&format!("{topics}/t/records"), "application/json", &record).ok();
    assert_eq!(produced["value"]["schema_id"], 7, "{produced}");
    for count in [6_001, 9_000] {
        let larger = register(&client, "M0", &messages(count));
        assert!(larger.status == 422 && larger.text().contains("highwater.memory.bytes"));
    }
}

#[test]
fn parsed_schemas_leave_memory_for_requests() {
    let (_broker, client) = start(&[("highwater.memory.bytes", "16MiB")]);
    for (subject, count) in [("a", 1_500), ("b", 1_600), ("c", 2_400), ("d", 2_500)] {
        id_of(&client, subject, &messages(count));
        let used = used_bytes(&client);
        // Only the newest is kept, at about 4 KiB for each message.
        assert!(used < 11 << 20, "{subject}: {used}");
    }
    let record = json!({ "value": base64("v".repeat(500_000)) });
    assert!(client.produce("t", json!([record])).ok()["offsets"][0]["error"].is_null());
}

fn messages(count: usize) -> Value {
    let text: String = (0..count).map(|n| format!("message M{n} {{}}")).collect();
    json!({ "schemaType": "PROTOBUF", "schema": format!("syntax = 'proto3'; {text}") })
}

#[test]
fn a_schema_of_an_unknown_type_keeps_its_place_and_gives_errors() {
    let (broker, client) = start_with_topic(&[]);
    id_of(&client, "orders-value", &fixed(1));
    let metadata = json!({ "properties": { "a": "b" } });
    let thrift = |subject, version, id| {
        let key = json!({ "keytype": "SCHEMA", "subject": subject, "version": version });
        format!(
            "{key}\t{}\n",
            json!({ "id": id, "schemaType": "THRIFT", "metadata": metadata, "schema": "struct S {}" })
        )
    };
    append(&client, &(thrift(":.lab:t-value", 1, 1) + &thrift("orders-value", 2, 2)));
    client
        .produce("t", json!([{ "value": base64([0, 0, 0, 0, 1, 7]) }, { "value": base64("x") }]))
        .ok();
    let found = client.get("/api/v1/topics/t/search?format=readable&text=x").ok();
    assert_eq!(found["records"][0]["offset"], 1);
    assert!(found["decode_error"].as_str().unwrap().contains("not supported"), "{found}");
    assert!(super::commands::run(&broker, "consume t --readable").ends_with("\nx\n"));
    for path in [
        "/schemas/ids/1?subject=t-value",
        "/subjects/orders-value/versions/latest",
        "/subjects/orders-value/metadata?key=a&value=b",
    ] {
        assert_eq!(client.get(path).error(), (422, 42205), "{path}");
    }
    let listed = client.get("/api/v1/subjects?topic=orders").ok()["subjects"][0].take();
    assert_eq!((&listed["version"], &listed["format"]), (&json!(2), &Value::Null));
    let next = with(fixed(1), "metadata", json!({ "properties": { "next": "1" } }));
    assert_eq!(register(&client, "orders-value", &next).error().0, 422);
    assert_eq!(client.get("/schemas").ok().as_array().unwrap().len(), 1);
    for (command, unusable) in [("schema list", 2), ("schema list orders-value", 1)] {
        assert_eq!(super::commands::run(&broker, command).matches("UNUSABLE").count(), unusable);
    }
    put(&client, "/config/alias", json!({ "alias": ":.lab:t-value" })).ok();
    assert_eq!(
        serde_json::from_str::<Value>(&super::commands::run(&broker, "schema list alias -o json"))
            .unwrap(),
        json!([{ "subject": ":.lab:t-value", "version": 1, "id": 1, "type": "UNUSABLE" }])
    );
    remove(&client, "/config/alias").ok();
    put(&client, "/config/orders-value", json!({ "compatibility": "NONE" })).ok();
    let added = register(&client, "orders-value", &next).ok();
    assert_eq!((&added["version"], &added["id"]), (&json!(3), &json!(3)));
    assert_eq!(remove(&client, "/subjects/orders-value/versions/2").error(), (422, 42205));
    remove(&client, "/subjects/orders-value/versions/2?permanent=true").ok();
    remove(&client, "/subjects/:.lab:t-value").ok();
    broker.restart().unwrap();
    assert_eq!(client.get("/subjects/orders-value/versions").ok(), json!([1, 3]));
    assert_eq!(client.get("/schemas/ids/1?subject=t-value").error(), (422, 42205));
}

#[test]
fn a_schema_of_an_unknown_type_has_its_guid_and_its_references() {
    let key = json!({ "keytype": "SCHEMA", "subject": "s", "version": 1 });
    let references = json!([{ "name": "n", "subject": "used", "version": 1 }]);
    let value = json!({ "id": 7, "schema": "\"int\"", "references": references });
    let [(_usable, as_avro), (_broker, client)] = ["AVRO", "THRIFT"].map(|schema_type| {
        let (broker, client) = start_with_topic(&[]);
        id_of(&client, "used", &fixed(1));
        append(&client, &format!("{key}\t{}\n", with(value.clone(), "schemaType", schema_type)));
        (broker, client)
    });
    let guid = as_avro.get("/schemas/ids/7").ok()["guid"].take();
    let by_guid = format!("/schemas/guids/{}", guid.as_str().unwrap());
    assert_eq!(client.get(&by_guid).error(), (422, 42205));
    assert_eq!(client.get("/subjects/used/versions/1/referencedby").ok(), json!([7]));
    assert_eq!(remove(&client, "/subjects/used/versions/1").error(), (422, 42206));
}

#[test]
fn an_import_keeps_the_guid_that_another_spelling_has_had() {
    let (_source, exporter) = start_with_topic(&[]);
    let (broker, importer) = start(&[]);
    put(&importer, "/mode", json!({ "mode": "IMPORT" })).ok();
    let reserved = "syntax = \"proto3\";\n\nmessage A {\n  reserved 2, 3;\n}\n";
    let values = [
        json!({ "id": 1, "schemaType": "PROTOBUF", "schema": reserved }),
        json!({ "id": 2, "schema": "\"int\"", "metadata": {} }),
    ];
    for (id, value) in (1..).zip(values) {
        let key = json!({ "keytype": "SCHEMA", "subject": format!("s{id}"), "version": 1 });
        append(&exporter, &format!("{key}\t{value}\n"));
        let exported = exporter.get(&format!("/subjects/s{id}/versions/1")).ok();
        register(&importer, &format!("s{id}"), &exported).ok();
        let edited =
            with(with(exported.clone(), "id", 10 + id), "metadata", json!({ "sensitive": ["x"] }));
        assert_ne!(
            register(&importer, &format!("edited{id}"), &edited).ok()["guid"],
            exported["guid"]
        );
        broker.restart().unwrap();
        assert_eq!(importer.get(&format!("/schemas/ids/{id}")).ok()["guid"], exported["guid"]);
    }
}
