//! `highwater schema` and `highwater consume --decode`.

use highwater::testing::TestBroker;
use serde_json::{Value, json};

use super::{avro, id_of, put, rights};
use crate::client::{base64, fixture};
use crate::process::{run_command, run_failing, run_failing_with};
use crate::start;

const SCHEMAS: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/compat/clients/schemas");

/// The words of `line`, in which `@` stands for the directory of the schemas, and the addresses.
pub(super) fn words(broker: &TestBroker, line: &str) -> Vec<String> {
    let kafka = broker.addresses()[0];
    let gateway = broker.gateway_address().unwrap();
    let line = format!("{line} --broker={kafka} --registry=http://{gateway}");
    line.split(' ').map(|word| word.replace('@', SCHEMAS)).collect()
}

pub(super) fn run(broker: &TestBroker, line: &str) -> String {
    run_command(&words(broker, line).iter().map(String::as_str).collect::<Vec<_>>(), "")
}

fn fail(broker: &TestBroker, line: &str) -> (Option<i32>, String) {
    run_failing(&words(broker, line).iter().map(String::as_str).collect::<Vec<_>>())
}

#[test]
fn schemas_are_registered_listed_checked_and_deleted() {
    let (broker, client) = start(&[]);
    let run = |line| run(&broker, line);
    let json = |line| serde_json::from_str::<Value>(&run(line)).unwrap();
    assert_eq!(run("schema register a/b @/money.proto"), "registered schema 1 under a/b\n");
    run("schema register t-value @/order.proto --reference money.proto=a/b:latest");
    let listed = json!([{ "subject": "t-value", "version": 1, "id": 2, "type": "PROTOBUF" }]);
    put(&client, "/config/other", json!({ "alias": "t-value" })).ok();
    assert_eq!(json("schema list t-value -o json"), listed);
    assert_eq!(json("schema list :.:t-value -o json"), listed);
    assert_eq!(json("schema list other -o json"), listed);
    assert_eq!(run("schema list").lines().count(), 3);
    assert_eq!(run("schema get a/b"), client.get("/schemas/ids/1/schema").text());
    assert_eq!(json("schema get --id 2 -o json")["references"][0]["version"], 1);

    assert_eq!(run("schema check a/b @/money.proto"), "the schema is compatible\n");
    assert_eq!(fail(&broker, "schema check a/b @/money.avsc").0, Some(1));
    assert_eq!(run("schema compatibility a/b --set none"), "NONE\n");
    run("schema check a/b @/money.avsc --version 1");
    assert_eq!(run("schema compatibility a/b --reset"), "BACKWARD\n");
    assert_eq!(run("schema mode --set import --force"), "IMPORT\n");
    assert_eq!(json("schema register j @/money.json --id 70 --version 3 -o json")["id"], 70);
    assert_eq!(run("schema mode --reset"), "READWRITE\n");

    assert_eq!(run("schema delete j --version latest"), "deleted version 3 of j\n");
    assert_eq!(json("schema delete j --permanent -o json")["versions"], json!([3]));
    let (code, message) = fail(&broker, "schema get j");
    assert!(code == Some(1) && message.contains("Subject 'j' not found"), "{message}");
    assert_eq!(fail(&broker, "schema register j @").0, Some(2));
}

#[test]
fn a_schema_file_gives_the_same_schema_however_it_was_saved() {
    let (broker, _) = start(&[]);
    let directory = tempfile::tempdir().unwrap();
    let text = "// Money\nsyntax = \"proto3\";\nmessage Money { int64 cents = 1; }\n";
    let utf_16 = format!("\u{feff}{text}").encode_utf16().flat_map(u16::to_le_bytes).collect();
    let files = [
        ("plain.proto", text.as_bytes().to_vec()),
        ("WIDE.PROTO", utf_16),
        ("classic.proto", text.replace('\n', "\r").into_bytes()),
    ];
    for (name, bytes) in files {
        let path = directory.path().join(name);
        std::fs::write(&path, bytes).unwrap();
        let registered = run(&broker, &format!("schema register money {}", path.display()));
        assert_eq!(registered, "registered schema 1 under money\n", "{name}");
    }
}

#[test]
fn consume_decodes_only_when_asked_and_leaves_other_data_alone() {
    let (broker, client) = start(&[]);
    run(&broker, "schema register money @/money.avsc");
    run(&broker, "schema register t-value @/order.avsc --reference shop.Money=money:1");
    id_of(&client, "t-key", &avro(json!("int")));
    // Avro's binary encoding: zigzag numbers, and strings after their length.
    let key = b"\0\0\0\0\x03\x0e";
    let order = b"\0\0\0\0\x02\x06tea\x06\x06EUR";
    let values = [&order[..], b"plain", b"\0\0\0\0\x09unknown", b"\0\0\0\0\x02\x7e"];
    client
        .produce(
            "t",
            values.map(|value| json!({ "key": base64(key), "value": base64(value) })).into(),
        )
        .ok();
    let rest = "plain\n\0\0\0\0\x09unknown\n\0\0\0\0\x02\x7e\n";
    let decoded = r#"{"item":"tea","price":{"cents":3,"currency":"EUR"}}"#;
    assert_eq!(run(&broker, "consume t --decode"), format!("{decoded}\n{rest}"));
    assert_eq!(run(&broker, "consume --decode t --max 1 --print key"), format!("7\t{decoded}\n"));
    assert!(run(&broker, "consume t --decode=value --print key").starts_with("\0\0\0\0\x03"));
    let plain = run_command(&["consume", "t", "--broker", broker.bootstrap_servers()], "");
    assert_eq!(plain.as_bytes(), [order, &b"\n"[..], rest.as_bytes()].concat());

    // The Kafka port is no registry. The group must not skip what was not printed.
    let kafka = broker.bootstrap_servers();
    let wrong = format!("--registry=http://{kafka}");
    let failed = run_failing(&["consume", "t", "-b", kafka, "-g", "g", "--decode", &wrong]);
    assert!(
        failed.0 == Some(1) && failed.1.contains("cannot use the schema registry"),
        "{failed:?}"
    );
    assert!(run(&broker, "consume t --decode -g g").starts_with(decoded));
}

#[test]
fn the_commands_log_in() {
    let (broker, ..) = rights::start();
    let as_user = |user: &str, password| {
        let line = format!("schema register s @/money.avsc --sasl-user={user}");
        let words = words(&broker, &line);
        let words: Vec<_> = words.iter().map(String::as_str).collect();
        run_failing_with(&words, &[("HIGHWATER_SASL_PASSWORD", password)])
    };
    assert!(fail(&broker, "schema list").1.contains("--sasl-user"));
    assert!(as_user("pat", "secret").1.contains("authorization failed"));
    assert_eq!(as_user("admin", "root"), (Some(0), String::new()));
}

#[test]
fn the_commands_use_tls() {
    let (broker, _) = start(&[
        ("listeners", "SSL://127.0.0.1:0"),
        ("ssl.keystore.location", &fixture("openssl-plain.p12")),
    ]);
    let port = broker.gateway_address().unwrap().port();
    let url = format!("--registry=https://localhost:{port}");
    let trust = format!("--tls-ca={}", fixture("ca.pem"));
    assert_eq!(run_command(&["schema", "mode", &url, &trust], ""), "READWRITE\n");
    let untrusted = run_failing(&["schema", "mode", &url, "--tls"]).1;
    assert!(untrusted.contains("is not trusted"), "{untrusted}");
    let in_clear = words(&broker, "schema mode --tls --sasl-user=u");
    let in_clear: Vec<_> = in_clear.iter().map(String::as_str).collect();
    assert_eq!(run_failing_with(&in_clear, &[("HIGHWATER_SASL_PASSWORD", "p")]).0, Some(2));
}

#[test]
fn the_commands_change_nothing_that_they_do_not_name() {
    let (broker, client) = start(&[]);
    for subject in ["old", "new"] {
        id_of(&client, subject, &avro(json!("int")));
    }
    put(&client, "/config/old", json!({ "alias": "new", "compatibility": "FULL" })).ok();
    assert_eq!(run(&broker, "schema compatibility old --reset"), "BACKWARD\n");
    assert_eq!(client.get("/config/old").ok()["alias"], "new");
    assert!(fail(&broker, "schema delete old").1.contains("old is an alias of new"));
    assert_eq!(client.get("/subjects").ok(), json!(["new", "old"]));
    run(&broker, "schema compatibility new --set full");
    run(&broker, "schema compatibility new --reset");
    assert_eq!(client.get("/config/new").error().0, 404);
}

fn produce(broker: &TestBroker, line: &str, input: &str) -> String {
    run_command(&words(broker, line).iter().map(String::as_str).collect::<Vec<_>>(), input)
}

#[test]
fn what_decode_prints_is_produced_by_encode_and_blank_lines_are_skipped() {
    let (broker, client) = start(&[]);
    let decimal = json!({ "type": "bytes", "logicalType": "decimal", "precision": 4, "scale": 2 });
    id_of(&client, "t-value", &json!({ "schema": decimal.to_string() }));
    assert_eq!(produce(&broker, "produce t --readable", "0.50\n\n"), "1 record to t\n");
    let standard = run(&broker, "consume t --decode");
    assert_eq!(standard, "\"2\"\n");
    produce(&broker, "produce t --encode", &format!("{standard}\n"));
    assert_eq!(run(&broker, "consume t --readable --grep 50"), "0.50\n0.50\n");
}

#[test]
fn a_long_key_is_not_decoded_by_the_schema_of_another_subject() {
    let (broker, client) = start(&[]);
    let schema = json!({ "schema": "\"long\"" });
    assert_eq!(id_of(&client, "other-value", &schema), 1);
    // The bytes of the id 1, and of the Avro long -8257.
    produce(&broker, "produce t -k : --key-format long", "25264385:x\n");
    let shown_keys = || {
        let line: Value = run(&broker, "consume t --readable --json").parse().unwrap();
        let page = client.get("/api/v1/topics/t/search?format=readable").ok();
        [line["key"]["data"].clone(), page["records"][0]["key"]["data"].clone()]
    };
    assert!(shown_keys().iter().all(Value::is_string));
    assert_eq!(id_of(&client, "t-key", &schema), 1);
    assert_eq!(shown_keys(), [-8257, -8257]);
}

#[test]
fn registering_an_earlier_version_again_says_that_it_is_not_the_latest() {
    let (broker, _client) = start(&[]);
    run(&broker, "schema compatibility --set none");
    run(&broker, "schema register money @/money.proto");
    run(&broker, "schema register money @/money.avsc");
    let again = run(&broker, "schema register money @/money.proto");
    assert_eq!(again, "schema 1 is already version 1 of money; the latest is still 2\n");
}
