//! Records whose numeric id stands for another schema in each of two contexts.

use highwater::testing::TestBroker;
use highwater_env::{Random, SeededRandom};
use serde_json::{Value, json};

use super::commands::{run, words};
use super::losses::lose;
use super::{SHARED_IDS, avro, fixed, id_of, put, remove, with};
use crate::client::{Client, base64, column};
use crate::process::{run_command, run_failing_on};
use crate::start;

const SCHEDULE: &str = "--set highwater.delivery.mode=schedule";

fn create_topic(broker: &TestBroker, words: &str) {
    let line = format!("topic create {words} --broker={}", broker.addresses()[0]);
    run_command(&Vec::from_iter(line.split_whitespace()), "");
}

fn produce_v3(client: &Client, topic: &str, value: Value, headers: &[(&str, &str)]) -> Value {
    let cluster = client.get("/v3/clusters").ok()["data"][0]["cluster_id"].take();
    let path = format!("/v3/clusters/{}/topics/{topic}/records", cluster.as_str().unwrap());
    let headers =
        headers.iter().map(|(name, value)| json!({ "name": name, "value": base64(value) }));
    let record = json!({ "value": value, "headers": Value::from_iter(headers) });
    client.post(&path, "application/json", &record).ok()
}

/// The payloads of a topic's values. The command must agree with the gateway.
#[track_caller]
fn read(broker: &TestBroker, client: &Client, topic: &str) -> Vec<Value> {
    let found = client.get(&format!("/api/v1/topics/{topic}/search?format=readable")).ok();
    let values = column(&found["records"], "value");
    let printed = run(broker, &format!("consume {topic} --readable --json"));
    let printed = printed.lines().map(|line| line.parse::<Value>().unwrap()["value"].take());
    let printed = Value::from_iter(printed);
    for member in ["data", "schema_id", "schema_context"] {
        assert_eq!(column(&printed, member), column(&values, member), "{topic}");
    }
    values.as_array().unwrap().clone()
}

/// Writes `{"right": 1}` with the id 1, as a serializer with a context's URL does.
fn produce_first_id(client: &Client, topic: &str) {
    client.produce(topic, json!([{ "value": base64(b"\0\0\0\0\x01\x02") }])).ok();
}

fn record_with(field: &str) -> Value {
    avro(json!({ "type": "record", "name": "R", "fields": [{ "name": field, "type": "int" }] }))
}

#[test]
fn the_topic_that_a_record_was_serialized_for_selects_its_context() {
    let (broker, client) = start(&[SHARED_IDS]);
    assert_eq!(id_of(&client, "other-value", &record_with("wrong")), 1);
    for subject in [":.lab:t-value", ":.lab:forwarded-value", ":.lab:named-com.acme.R"] {
        assert_eq!(id_of(&client, subject, &record_with("right")), 1);
    }
    // Neither the other part nor a topic with a longer name is the value's own subject.
    for subject in ["letters-key", "letters-old-value"] {
        assert_eq!(id_of(&client, subject, &record_with("wrong")), 1);
    }
    put(&client, "/config/renamed-value", json!({ "alias": ":.lab:t-value" })).ok();
    create_topic(&broker, "typed");
    id_of(&client, ":.lab:typed-R", &record_with("right"));
    let schedule_for =
        |target| format!("{SCHEDULE} --set highwater.delivery.target.topic={target}");
    let due = ("x-deliver-after", "1h");
    for (topic, options, headers) in [
        ("named", String::new(), vec![("__dlq.errors.topic", "other")]),
        ("renamed", String::new(), vec![("__dlq.errors.topic", "other")]),
        ("forwarded", String::new(), vec![("__dlq.errors.topic", "other")]),
        ("letters", String::new(), vec![("__dlq.errors.topic", "t")]),
        ("routed", schedule_for("other"), vec![due, ("x-deliver-topic", "t")]),
        ("later", schedule_for("t"), vec![due]),
        ("later-typed", schedule_for("typed"), vec![due]),
    ] {
        create_topic(&broker, &format!("{topic} {options}"));
        let header =
            |(key, value)| json!({ "key": key, "value": { "encoding": "text", "data": value } });
        let headers = Value::from_iter(headers.into_iter().map(header));
        let produce = |value: Value| {
            let record = json!({ "value": value, "headers": headers });
            client.post(&format!("/api/v1/topics/{topic}/records"), "application/json", &record)
        };
        let produced =
            produce(json!({ "encoding": "readable", "schema_id": 1, "data": { "right": 1 } }));
        if topic == "letters" {
            // Only its header selects the context, and Confluent's deserializers ignore that.
            assert_eq!(produced.error(), (422, 42205));
            produce(json!({ "encoding": "base64", "data": base64(b"\0\0\0\0\x01\x02") })).ok();
        } else {
            produced.ok();
        }
        assert_eq!(read(&broker, &client, topic)[0]["data"], json!({ "right": 1 }), "{topic}");
        let found = client
            .get(&format!("/api/v1/topics/{topic}/search?format=readable&where=right%3D1"))
            .ok();
        assert_eq!(found["records"][0]["value"]["data"], json!({ "right": 1 }), "{topic}");
    }
}

#[test]
fn nothing_is_encoded_with_an_id_that_consumers_would_take_for_another_schema() {
    let (broker, client) = start(&[SHARED_IDS]);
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
    let named = json!({ "subject": ":.lab:t-value", "data": { "n": 1 } });
    assert_eq!(produce_v3(&client, "t", named, &[])["error_code"], 42205);
    // Consumers do not ask for a subject that is named after a record.
    for (strategy, name, used) in
        [("RECORD_NAME", "R", "R"), ("TOPIC_RECORD_NAME", "t-R", ":.lab:t-R")]
    {
        id_of(&client, &format!(":.lab:{name}"), &record_with("m"));
        let schema = &record_with("m")["schema"];
        let value = json!({ "type": "AVRO", "subject_name_strategy": strategy, "schema": schema, "data": { "m": 1 } });
        let produced = produce_v3(&client, "t", value, &[]);
        assert_eq!(produced["value"]["subject"], used, "{produced}");
    }

    let words = words(&broker, "produce t --readable");
    let error = run_failing_on(&Vec::from_iter(words.iter().map(String::as_str)), "{\"n\":1}\n");
    assert!(error.contains("another context"), "{error}");
}

#[test]
fn a_copied_record_is_read_in_its_context_by_an_alias_or_by_the_url() {
    let (broker, client) = start(&[SHARED_IDS]);
    id_of(&client, "other-value", &record_with("wrong"));
    id_of(&client, ":.lab:source-value", &record_with("right"));
    produce_first_id(&client, "t");
    let url = format!("--registry=http://{}/contexts/.lab", broker.gateway_address().unwrap());
    let in_lab = ["consume", "t", "--readable", "-b", broker.bootstrap_servers(), &url];
    assert_eq!(run_command(&in_lab, ""), "{\"right\":1}\n");

    put(&client, "/config/t-value", json!({ "alias": "source-value" })).ok();
    let known = read(&broker, &client, "t").remove(0);
    assert_eq!(
        (&known["data"], &known["schema_context"]),
        (&json!({ "right": 1 }), &json!(".lab"))
    );
}

#[test]
fn an_alias_does_not_hide_the_ids_of_the_subjects_that_it_replaces() {
    for subject in [":.lab:t-value", ":.lab:t-R"] {
        let (broker, client) = start(&[SHARED_IDS]);
        id_of(&client, "other-value", &record_with("wrong"));
        id_of(&client, "new-value", &record_with("new"));
        id_of(&client, subject, &record_with("right"));
        produce_first_id(&client, "t");
        put(&client, "/config/t-value", json!({ "alias": "new-value" })).ok();
        assert_eq!(read(&broker, &client, "t")[0]["data"], json!({ "right": 1 }), "{subject}");
    }
}

#[test]
fn equal_texts_with_references_are_other_schemas_in_two_contexts() {
    let (broker, client) = start(&[SHARED_IDS]);
    let fields = json!([{ "name": "r", "type": "R" }]);
    let outer = avro(json!({ "type": "record", "name": "Outer", "fields": fields }));
    let outer = with(outer, "references", json!([{ "name": "R", "subject": "r", "version": 1 }]));
    for (context, field, subject) in [("", "wrong", "hidden-value"), (":.lab:", "right", "t-value")]
    {
        id_of(&client, &format!("{context}r"), &record_with(field));
        assert_eq!(id_of(&client, &format!("{context}{subject}"), &outer), 2);
    }
    let guid = client.get("/subjects/t-value/versions/1").ok()["guid"].take();
    let guid = u128::from_str_radix(&guid.as_str().unwrap().replace('-', ""), 16).unwrap();
    let header = base64([&[1], &guid.to_be_bytes()[..]].concat());
    let headers = json!([{ "key": "__value_schema_id", "value": header }]);
    client.produce("t", json!([{ "value": base64([2]), "headers": headers }])).ok();
    let data = json!({ "r": { "right": 1 } });
    assert_eq!(read(&broker, &client, "t")[0]["data"], data);

    id_of(&client, ":.lab:hidden-value", &outer);
    remove(&client, "/subjects/hidden-value").ok();
    create_topic(&broker, "hidden");
    let refused = produce_v3(&client, "hidden", json!({ "data": data }), &[]);
    assert_eq!(refused["error_code"], 42205, "{refused}");
    let words = words(&broker, "produce hidden --readable");
    let words = Vec::from_iter(words.iter().map(String::as_str));
    assert!(run_failing_on(&words, &format!("{data}\n")).contains("another context"));
}

#[test]
fn the_commands_resolve_references_as_the_registry_does() {
    let (broker, client) = start(&[SHARED_IDS]);
    let referring = |name, inner, subject| {
        let fields = json!([{ "name": "r", "type": inner }]);
        let schema = avro(json!({ "type": "record", "name": name, "fields": fields }));
        with(schema, "references", json!([{ "name": inner, "subject": subject, "version": 1 }]))
    };
    for (subject, field) in [("r", "right"), (":.lab:r", "wrong"), ("renamed", "wrong")] {
        id_of(&client, subject, &record_with(field));
    }
    id_of(&client, "middle", &referring("Middle", "R", "r"));
    id_of(&client, ":.lab:t-value", &referring("Outer", "Middle", ":.:middle"));
    put(&client, "/config/r", json!({ "alias": "renamed" })).ok();
    let middle = client.get("/contexts/.lab/subjects/:.:middle/versions/1").ok();
    assert_eq!(middle["references"][0]["subject"], ":.:r");
    let line = "{\"r\":{\"r\":{\"right\":1}}}\n";
    for context in ["", "/contexts/.lab"] {
        let url = format!("--registry=http://{}{context}", broker.gateway_address().unwrap());
        run_command(&["produce", "t", "--readable", "-b", broker.bootstrap_servers(), &url], line);
    }
    let values = Value::from(read(&broker, &client, "t"));
    let data: Value = line.parse().unwrap();
    assert_eq!(column(&values, "data"), json!([data, data]));
}

#[test]
fn a_subject_in_doubt_is_not_taken_for_one_that_does_not_exist() {
    let (broker, client) = start(&[SHARED_IDS]);
    id_of(&client, "other-value", &record_with("victim"));
    id_of(&client, ":.lab:t-value", &record_with("n"));
    lose(&broker, &client, "victim");
    let words = words(&broker, "produce t --readable");
    let error = run_failing_on(&Vec::from_iter(words.iter().map(String::as_str)), "{\"n\":1}\n");
    assert!(error.contains("records of _schemas are lost"), "{error}");
    assert_eq!(client.get("/api/v1/topics/t/example").error(), (404, 40401));
}

#[test]
fn a_scheduled_record_is_encoded_for_the_consumers_of_its_target() {
    let (broker, client) = start(&[SHARED_IDS]);
    id_of(&client, "later-value", &record_with("wrong"));
    id_of(&client, ":.lab:t-value", &record_with("right"));
    create_topic(&broker, "plain");
    create_topic(&broker, &format!("later {SCHEDULE} --set highwater.delivery.target.topic=t"));
    create_topic(&broker, &format!("routed {SCHEDULE}"));
    let due = ("x-deliver-after", "1h");
    let to = |topic| [due, ("x-deliver-topic", topic)];
    let of_later = json!({ "subject": "later-value", "data": { "wrong": 1 } });
    let of_target = json!({ "subject": "t-value", "data": { "right": 1 } });
    for (topic, value, headers, code) in [
        ("later", &of_later, &[due][..], 42205),
        ("later", &of_later, &to("plain"), 200),
        ("later", &of_later, &[due, ("__dlq.errors.topic", "plain")], 42205),
        ("routed", &of_later, &to("t"), 42205),
        ("routed", &of_later, &[due, to("t")[1], ("__dlq.errors.topic", "plain")], 42205),
        ("routed", &of_target, &to("t"), 200),
    ] {
        let produced = produce_v3(&client, topic, value.clone(), headers);
        assert_eq!(produced["error_code"], code, "{topic} {headers:?}: {produced}");

        let options = headers.iter().map(|(name, value)| format!(" --header {name}={value}"));
        let words =
            words(&broker, &format!("produce {topic} --json{}", String::from_iter(options)));
        let words = Vec::from_iter(words.iter().map(String::as_str));
        let payload = json!({ "encoding": "readable", "schema_id": 1, "data": value["data"] });
        let line = format!("{}\n", json!({ "value": payload }));
        if code == 200 {
            run_command(&words, &line);
        } else {
            let error = run_failing_on(&words, &line);
            assert!(error.contains("line 1"), "{topic} {headers:?}: {error}");
        }
    }
    let header = |(key, value)| json!({ "key": key, "value": base64(value) });
    let record = |target| json!({ "value": { "wrong": 1 }, "headers": to(target).map(header) });
    let both = json!({ "value_schema_id": 1, "records": [record("plain"), record("t")] });
    let refused = client.post("/topics/later", "application/vnd.kafka.avro.v2+json", &both);
    assert_eq!(refused.error(), (422, 42205));

    let words = words(&broker, "produce later --readable --header x-deliver-after=1h");
    let words = Vec::from_iter(words.iter().map(String::as_str));
    let error = run_failing_on(&words, "{\"wrong\":1}\n");
    assert!(error.contains("for another schema"), "{error}");
}

#[test]
fn an_id_that_has_passed_over_those_of_another_context_is_not_issued_again_after_its_loss() {
    let (broker, client) = start(&[SHARED_IDS]);
    put(&client, "/mode/:.__GLOBAL:", json!({ "mode": "IMPORT" })).ok();
    id_of(&client, "first", &with(fixed(1), "id", 100));
    for id in 100..110 {
        id_of(&client, &format!(":.lab:s{id}"), &with(fixed(id), "id", id));
    }
    remove(&client, "/mode/:.__GLOBAL:").ok();
    let id_for = |field: &str| {
        let value = with(with(record_with(field), "type", "AVRO"), "data", json!({ field: 1 }));
        produce_v3(&client, "t", value, &[])["value"]["schema_id"].as_i64().unwrap()
    };
    assert_eq!(id_for("victim"), 110);
    lose(&broker, &client, "victim");
    assert!(id_for("next") > 110);
}

/// Each round has two contexts that have the ids 1 to 3 under random subjects.
#[test]
fn no_record_that_the_gateway_encodes_changes_the_meaning_of_itself_or_an_earlier_one() {
    const SUBJECTS: [&str; 7] = ["T-value", "T-R", "T-key", "T_R", "T-old-value", "T-a-b", "x-T"];
    const FIELDS: [&str; 7] = ["a", "b", "c", "d", "e", "f", "g"];
    let (broker, client) = start(&[SHARED_IDS]);
    put(&client, "/config/:.__GLOBAL:", json!({ "compatibility": "NONE" })).ok();
    let random = SeededRandom::new(43);
    let pick = |all: &[&'static str]| all[random.next_u64() as usize % all.len()];
    let mut decoded = 0;
    for round in 0..12 {
        let topic = format!("t{round}");
        create_topic(&broker, &topic);
        let subject = || pick(&SUBJECTS).replace('T', &topic);
        let mut versions = Vec::new();
        for (index, field) in FIELDS[..6].iter().enumerate() {
            let context = ["", ":.lab:"][index % 2];
            let name = subject();
            let id = id_of(&client, &format!("{context}{name}"), &record_with(field));
            assert_eq!(id as usize, index / 2 + 1);
            versions.push((format!("{context}{name}"), name, id, *field));
        }
        let by_id = versions.into_iter().map(|(qualified, name, id, field)| {
            let is_of_topic = name.ends_with("-R") || name == format!("{topic}-value");
            (
                json!({ "subject": if is_of_topic { qualified } else { name }, "schema_id": id }),
                field,
            )
        });
        let by_text = (0..6).map(|_| pick(&FIELDS)).map(|field| {
            (with(with(record_with(field), "type", "AVRO"), "subject", subject()), field)
        });
        let mut accepted = Vec::new();
        for (selector, field) in by_id.chain(by_text) {
            let value = with(selector, "data", json!({ field: 1 }));
            if produce_v3(&client, &topic, value.clone(), &[])["error_code"] == 200 {
                accepted.push(value);
            }
        }
        let values = read(&broker, &client, &topic);
        assert_eq!(values.len(), accepted.len());
        for (value, sent) in values.iter().zip(accepted) {
            assert_eq!(value["data"], sent["data"], "{sent}");
            decoded += 1;
        }
    }
    assert!(decoded > 72, "only {decoded} of 144 records were accepted");
}
