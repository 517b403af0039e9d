//! `highwater schema` and `highwater consume --decode`.

use highwater::testing::TestBroker;
use serde_json::{Value, json};

use super::{avro, id_of, put, remove, rights};
use crate::client::{base64, fixture};
use crate::process::{run_command, run_failing, run_failing_on, run_failing_with};
use crate::start;

const SCHEMAS: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/compat/clients/schemas");

/// The words of `line`, in which `@` stands for the directory of the schemas, and the addresses.
fn words(broker: &TestBroker, line: &str) -> Vec<String> {
    let kafka = broker.addresses()[0];
    let gateway = broker.gateway_address().unwrap();
    let line = format!("{line} --broker={kafka} --registry=http://{gateway}");
    line.split(' ').map(|word| word.replace('@', SCHEMAS)).collect()
}

fn run(broker: &TestBroker, line: &str) -> String {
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
    assert_eq!(json("schema list t-value -o json"), listed);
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

fn record_with(field: &str) -> Value {
    avro(json!({ "type": "record", "name": "R", "fields": [{ "name": field, "type": "int" }] }))
}

#[test]
fn the_topic_that_a_record_was_serialized_for_selects_its_context() {
    let (broker, client) = start(&[]);
    assert_eq!(id_of(&client, "other-value", &record_with("wrong")), 1);
    for subject in [":.lab:t-value", ":.lab:forwarded-value", ":.lab:named-com.acme.R"] {
        assert_eq!(id_of(&client, subject, &record_with("right")), 1);
    }
    // Neither the other part nor a topic with a longer name is the value's own subject.
    for subject in ["letters-key", "letters-old-value"] {
        assert_eq!(id_of(&client, subject, &record_with("wrong")), 1);
    }
    put(&client, "/config/renamed-value", json!({ "alias": ":.lab:t-value" })).ok();
    let kafka = |line: &str| {
        let line = format!("{line} --broker={}", broker.addresses()[0]);
        run_command(&Vec::from_iter(line.split(' ')), "")
    };
    let schedule = "--set highwater.delivery.mode=schedule";
    let due = ("x-deliver-after", "1h");
    for (topic, options, headers) in [
        ("named", String::new(), vec![("__dlq.errors.topic", "other")]),
        ("renamed", String::new(), vec![("__dlq.errors.topic", "other")]),
        ("forwarded", String::new(), vec![("__dlq.errors.topic", "other")]),
        ("letters", String::new(), vec![("__dlq.errors.topic", "t")]),
        (
            "routed",
            format!("{schedule} --set highwater.delivery.target.topic=other"),
            vec![due, ("x-deliver-topic", "t")],
        ),
        ("later", format!("{schedule} --set highwater.delivery.target.topic=t"), vec![due]),
    ] {
        kafka(format!("topic create {topic} {options}").trim());
        let header =
            |(key, value)| json!({ "key": key, "value": { "encoding": "text", "data": value } });
        let value = json!({ "encoding": "readable", "schema_id": 1, "data": { "right": 1 } });
        let record =
            json!({ "value": value, "headers": Value::from_iter(headers.into_iter().map(header)) });
        client.post(&format!("/api/v1/topics/{topic}/records"), "application/json", &record).ok();
        assert_eq!(run(&broker, &format!("consume {topic} --readable")), "{\"right\":1}\n");
        let found = client
            .get(&format!("/api/v1/topics/{topic}/search?format=readable&where=right%3D1"))
            .ok();
        assert_eq!(found["records"][0]["value"]["data"], json!({ "right": 1 }), "{topic}");
    }
}

#[test]
fn nothing_is_encoded_with_an_id_that_consumers_would_take_for_another_schema() {
    let (broker, client) = start(&[]);
    assert_eq!(id_of(&client, ":.lab:t-value", &record_with("n")), 1);
    let with_text =
        json!({ "value_schema": record_with("n")["schema"], "records": [{ "value": { "n": 1 } }] });
    let produce_text =
        || client.post("/topics/t", "application/vnd.kafka.avro.v2+json", &with_text);
    produce_text().ok();
    remove(&client, "/subjects/:.lab:t-value").ok();
    produce_text().ok();
    assert_eq!(client.get("/subjects?subjectPrefix=:*:").ok(), json!([":.lab:t-value"]));

    assert_eq!(id_of(&client, "t-value", &record_with("hides")), 1);
    remove(&client, "/subjects/t-value").ok();
    let record = json!({ "value": { "encoding": "readable", "data": { "n": 1 } } });
    for refused in
        [produce_text(), client.post("/api/v1/topics/t/records", "application/json", &record)]
    {
        assert!(refused.text().contains("for another schema"), "{}", refused.text());
    }
    let cluster = client.get("/v3/clusters").ok()["data"][0]["cluster_id"].take();
    let v3 = format!("/v3/clusters/{}/topics/t/records", cluster.as_str().unwrap());
    let named = json!({ "value": { "subject": ":.lab:t-value", "data": { "n": 1 } } });
    assert!(client.post(&v3, "application/json", &named).text().contains("for another schema"));
    // Consumers do not ask for a subject that is named after a record.
    for (strategy, name, used) in
        [("RECORD_NAME", "R", "R"), ("TOPIC_RECORD_NAME", "t-R", ":.lab:t-R")]
    {
        id_of(&client, &format!(":.lab:{name}"), &record_with("m"));
        let schema = &record_with("m")["schema"];
        let value = json!({ "type": "AVRO", "subject_name_strategy": strategy, "schema": schema, "data": { "m": 1 } });
        let produced = client.post(&v3, "application/json", &json!({ "value": value })).ok();
        assert_eq!(produced["value"]["subject"], used, "{produced}");
    }

    let words = words(&broker, "produce t --readable");
    let error = run_failing_on(&Vec::from_iter(words.iter().map(String::as_str)), "{\"n\":1}\n");
    assert!(error.contains("another context"), "{error}");
}

#[test]
fn whatever_subject_a_record_is_produced_with_it_is_refused_or_read_with_its_schema() {
    let (broker, client) = start(&[]);
    assert_eq!(id_of(&client, "other-value", &record_with("wrong")), 1);
    let cluster = client.get("/v3/clusters").ok()["data"][0]["cluster_id"].take();
    let schema = record_with("right");
    let selectors = [
        json!({}),
        json!({ "schema_id": 1 }),
        json!({ "type": "AVRO", "schema": schema["schema"] }),
    ];
    let subjects = ["T-value", "T-R", "T-key", "T_R", "T-old-value", "T-a-b", "x-T"];
    let mut outcomes = String::new();
    for (row, subject) in subjects.into_iter().enumerate() {
        for (column, selector) in selectors.iter().enumerate() {
            let topic = format!("t{row}{column}");
            run_command(&["topic", "create", &topic, "-b", broker.bootstrap_servers()], "");
            let subject = subject.replace('T', &topic);
            assert_eq!(id_of(&client, &format!(":.lab:{subject}"), &schema), 1);
            let mut value = selector.clone();
            value["subject"] = subject.as_str().into();
            value["data"] = json!({ "right": 1 });
            let path = format!("/v3/clusters/{}/topics/{topic}/records", cluster.as_str().unwrap());
            let response = client.post(&path, "application/json", &json!({ "value": value }));
            let is_refused = response.text().contains("for another schema");
            let read = run(&broker, &format!("consume {topic} --readable"));
            assert_eq!(read, if is_refused { "" } else { "{\"right\":1}\n" }, "{value}");
            outcomes.push(if is_refused { '-' } else { '+' });
        }
        outcomes.push(' ');
    }
    // The topic's own subjects always work, and so does a text, which gets an id of its own.
    assert_eq!(outcomes, "+++ +++ --+ --+ --+ --+ --+ ");
}
