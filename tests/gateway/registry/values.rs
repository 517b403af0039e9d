//! The readable format in a search, a tail and the commands, and producing what they show.

use highwater::testing::TestBroker;
use serde_json::{Value, json};

use super::{avro, id_of};
use crate::client::{Client, Reply, base64};
use crate::process::{run_command, run_failing_on};

const DEBEZIUM: &str = include_str!("../../golden/debezium/orders.tsv");

/// Avro's 17, the decimal 19.99, the date 2026-12-28 and the second branch of a union with "a".
const ORDER: [u8; 15] = [0, 0, 0, 0, 1, 34, 4, 7, 0xcf, 0x9e, 0xc5, 2, 2, 2, b'a'];
const ORDER_JSON: &str = r#"{"id":17,"amount":19.99,"on":"2026-12-28","note":"a"}"#;
const KEY: [u8; 8] = 9_007_199_254_740_993_i64.to_be_bytes();

/// The topic `t` has one order, whose key is from Kafka's `LongSerializer`.
fn start() -> (TestBroker, Client) {
    start_with(&[])
}

fn start_with(settings: &[(&str, &str)]) -> (TestBroker, Client) {
    let (broker, client) = crate::start(settings);
    let decimal = json!({ "type": "bytes", "logicalType": "decimal", "precision": 9, "scale": 2 });
    let fields = json!([
        { "name": "id", "type": "int" },
        { "name": "amount", "type": decimal },
        { "name": "on", "type": { "type": "int", "logicalType": "date" } },
        { "name": "note", "type": ["null", "string"], "default": null },
    ]);
    id_of(
        &client,
        "t-value",
        &avro(json!({ "type": "record", "name": "Order", "fields": fields })),
    );
    client.produce("t", json!([{ "key": base64(KEY), "value": base64(ORDER) }])).ok();
    (broker, client)
}

fn search(client: &Client, topic: &str, query: &str) -> Reply {
    let query = query.replace(' ', "+").replace('"', "%22").replace('<', "%3C").replace('>', "%3E");
    client.get(&format!("/api/v1/topics/{topic}/search?{query}"))
}

fn count(client: &Client, topic: &str, query: &str) -> usize {
    search(client, topic, query).ok()["records"].as_array().unwrap().len()
}

fn produce(client: &Client, record: &Value) -> Reply {
    client.post("/api/v1/topics/t/records", "application/json", record)
}

/// The key, value and headers of each record, in base64.
fn stored(client: &Client, topic: &str) -> Vec<Value> {
    let records = search(client, topic, "format=base64").ok()["records"].take();
    let parts = |record: &Value| json!([record["key"], record["value"], record["headers"]]);
    records.as_array().unwrap().iter().map(parts).collect()
}

fn produce_debezium(client: &Client) {
    let record = |line: &str| {
        let (key, value) = line.split_once('\t').unwrap();
        json!({ "key": base64(key), "value": (!value.is_empty()).then(|| base64(value)) })
    };
    client.produce("shop", DEBEZIUM.lines().map(record).collect()).ok();
}

fn command(broker: &TestBroker, arguments: &str) -> Vec<String> {
    let registry = format!("--registry=http://{}", broker.gateway_address().unwrap());
    let options = [format!("--broker={}", broker.bootstrap_servers()), registry];
    arguments.split(' ').map(String::from).chain(options).collect()
}

fn run(broker: &TestBroker, arguments: &str, input: &str) -> String {
    run_command(&Vec::from_iter(command(broker, arguments).iter().map(String::as_str)), input)
}

#[test]
fn a_search_and_a_tail_show_and_filter_values_as_people_know_them() {
    let (_broker, client) = start();
    let formats = "format=readable&key_format=long";
    let tail = client.get(&format!("/api/v1/topics/t/tail?offset=0&limit=1&{formats}&where=id=17"));
    for reply in [search(&client, "t", formats), tail] {
        let key = r#""key":{"encoding":"long","data":9007199254740993,"size":8}"#;
        let value =
            format!(r#"{{"encoding":"readable","data":{ORDER_JSON},"size":15,"schema_id":1,"#);
        assert!(reply.text().contains(&format!(r#"{key},"value":{value}"#)), "{}", reply.text());
    }
    for (filter, expected) in [
        ("where=amount > 19.98 and on >= 2026-12-01 and note = a", 1),
        ("where=amount > 19.99", 0),
        ("where=$key = 9007199254740993", 1),
        ("where=$key = 9007199254740992", 0),
        ("key=9007199254740993", 1),
        ("text=2026-12-28", 1),
        ("path=$.note&equals=a", 1),
    ] {
        assert_eq!(count(&client, "t", &format!("{formats}&{filter}")), expected, "{filter}");
    }
    assert_eq!(search(&client, "t", "where=amount").error(), (400, 400));

    let released = search(&client, "t", "").ok()["records"][0]["value"].take();
    let data = json!({ "id": 17, "amount": "\u{7}Ï", "on": 20815, "note": { "string": "a" } });
    assert_eq!(released, json!({ "encoding": "schema", "data": data, "size": 15, "schema_id": 1 }));
    let misfit = search(&client, "t", "key_format=int").ok()["records"][0]["key"].take();
    assert_eq!(misfit["error"], "expected 4 bytes, found 8");
}

#[test]
fn a_shown_record_is_produced_again_with_the_same_bytes() {
    let (_broker, client) = start();
    let headers = json!([{ "key": "__value_schema_id", "value": base64(&ORDER[..5]) }]);
    let in_header = json!({ "value": base64(&ORDER[5..]), "headers": headers });
    client
        .produce("t", json!([in_header, { "value": base64("{\n}\n") }, { "key": base64([0xff]) }]))
        .ok();
    let originals = stored(&client, "t");
    let shown = search(&client, "t", "format=readable&key_format=long").ok();
    for record in shown["records"].as_array().unwrap() {
        produce(&client, record).ok();
    }
    assert_eq!(stored(&client, "t"), [&originals[..], &originals].concat());
}

#[test]
fn a_first_record_is_made_from_the_example_and_a_wrong_one_names_its_field() {
    let (_broker, client) = start();
    let mut example = client.get("/api/v1/topics/t/example").ok();
    assert_eq!((&example["key"], &example["value"]["version"]), (&Value::Null, &json!(1)));
    let mut value = example["value"]["payload"].take();
    assert_eq!(produce(&client, &json!({ "value": value })).ok()["offset"], 1);

    value["data"] = json!({ "id": 17, "amount": "19.99", "on": "2026-12-28", "note": "a" });
    produce(&client, &json!({ "value": value })).ok();
    assert_eq!(stored(&client, "t")[2][1]["data"], base64(ORDER));

    value["data"]["on"] = json!(20815);
    let refused = produce(&client, &json!({ "value": value }));
    assert_eq!(refused.error(), (422, 422));
    assert!(refused.text().contains("found 20815 at /on"), "{}", refused.text());
    assert_eq!(produce(&client, &json!({ "valeu": value })).error(), (422, 422));
    assert_eq!(stored(&client, "t").len(), 3);
}

#[test]
fn the_events_of_debezium_are_searched_by_their_rows() {
    let (_broker, client) = crate::start(&[]);
    produce_debezium(&client);
    let query = r#"format=readable&where=after.customer = "Ada Lovelace" and after.amount > 100"#;
    let found = search(&client, "shop", query).ok();
    let ids =
        found["records"].as_array().unwrap().iter().map(|record| &record["key"]["data"]["id"]);
    assert_eq!(Vec::from_iter(ids), [3, 6]);
    assert_eq!(count(&client, "shop", "format=readable&where=after.ordered_on < 1970-01-01"), 2);
}

#[test]
fn the_commands_print_and_take_the_same_notation() {
    let (broker, client) = start();
    let formats = "--readable --key-format=long";
    let printed = run(&broker, &format!("consume t --print=key --separator=| {formats}"), "");
    assert_eq!(printed, format!("9007199254740993|{ORDER_JSON}\n"));
    run(&broker, &format!("produce t --key-separator=| {formats}"), &printed);
    assert_eq!(stored(&client, "t")[1], stored(&client, "t")[0]);

    produce_debezium(&client);
    for (topic, formats) in [("t", formats), ("shop", "--readable")] {
        let lines = run(&broker, &format!("consume {topic} --json {formats}"), "");
        assert!(lines.contains(r#""amount":19.99"#) && !lines.contains("stored"), "{lines}");
        run(&broker, &format!("produce {topic}-copy --json"), &lines);
        assert_eq!(stored(&client, &format!("{topic}-copy")), stored(&client, topic));
    }
}

#[test]
fn the_lines_before_a_wrong_one_are_produced() {
    let (broker, client) = start();
    let input = format!("{ORDER_JSON}\n{}\n{ORDER_JSON}\n", ORDER_JSON.replace("19.99", "1.999"));
    let arguments = command(&broker, "produce t --readable");
    let error = run_failing_on(&Vec::from_iter(arguments.iter().map(String::as_str)), &input);
    assert!(error.contains("line 2: invalid value") && error.contains("at /amount"), "{error}");
    assert_eq!(stored(&client, "t").len(), 2);
}

/// The names are those of Kafka's `OffsetCommitKey.json` and `OffsetCommitValue.json`.
#[test]
fn committed_offsets_are_decoded() {
    let (broker, client) = start();
    run(&broker, "consume t --group=billing --readable --max=1", "");
    let query = "format=readable&where=$key.data.group = billing and data.offset = 1";
    let found = search(&client, "__consumer_offsets", query).ok()["records"][0].take();
    let key = json!({ "type": "1", "data": { "group": "billing", "topic": "t", "partition": 0 } });
    assert_eq!(found["key"]["data"], key);
    let printed = run(&broker, "consume __consumer_offsets --readable", "");
    assert!(printed.contains(&found["value"]["data"].to_string()), "{printed}");
    assert_eq!(produce(&client, &json!({ "value": found["value"] })).error(), (422, 422));
}

#[test]
fn a_payload_is_not_produced_with_the_schema_that_has_its_id_in_another_context() {
    let (broker, client) = start_with(&[super::SHARED_IDS]);
    assert_eq!(id_of(&client, ":.lab:readings-value", &avro(json!("string"))), 1);
    client.produce("readings", json!([{ "value": base64([0, 0, 0, 0, 1, 2, b'x']) }])).ok();
    let value = search(&client, "readings", "format=readable").ok()["records"][0]["value"].take();
    let refused = produce(&client, &json!({ "value": value }));
    assert!(refused.text().contains("read with another schema"), "{}", refused.text());

    let lines = run(&broker, "consume readings --json --readable", "");
    let arguments = command(&broker, "produce t --json");
    let error = run_failing_on(&Vec::from_iter(arguments.iter().map(String::as_str)), &lines);
    assert!(error.contains("read with another schema"), "{error}");
    run(&broker, "produce readings --json", &lines);
    assert_eq!(stored(&client, "readings")[1], stored(&client, "readings")[0]);
}

#[test]
fn a_condition_may_name_the_label_of_a_union_or_leave_it_out() {
    let (_broker, client) = crate::start(&[]);
    let record = |name, field| json!({ "type": "record", "name": name, "fields": [{ "name": field, "type": "int" }] });
    let status = json!({ "type": "enum", "name": "shop.Status", "symbols": ["NEW"] });
    let fields = json!([
        { "name": "status", "type": [status, "string"] },
        { "name": "event", "type": [record("Created", "id"), record("Cancelled", "id")] },
        { "name": "size", "type": record("Size", "bytes") },
    ]);
    id_of(&client, "t-value", &avro(json!({ "type": "record", "name": "R", "fields": fields })));
    client.produce("t", json!([{ "value": base64([0, 0, 0, 0, 1, 0, 0, 2, 2, 4]) }])).ok();
    for (query, expected) in [
        ("where=status = NEW and event.id = 1 and event.Cancelled.id = 1", 1),
        ("where=status != NEW", 0),
        ("where=event.* = 1", 1),
        ("path=$.event.*.id", 1),
        ("where=event.Created.id = 1", 0),
        ("where=size = 2", 0),
        ("path=$.event.Cancelled.id&equals=1", 1),
        ("path=$.event.id", 0),
        ("path=$.status&equals=%7B\"shop.Status\":\"NEW\"%7D", 1),
        ("text=\"Cancelled\":", 1),
        ("text=u0000", 0),
    ] {
        for view in ["format=readable", "decode=true"] {
            assert_eq!(count(&client, "t", &format!("{view}&{query}")), expected, "{view} {query}");
        }
    }
}
