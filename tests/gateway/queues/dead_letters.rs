//! Listing, redriving and purging dead letters.

use highwater::testing::{TestBroker, Topic};
use serde_json::{Value, json};

use super::{Api, BACKOFF, cli, start, values};
use crate::client::{base64, column};
use crate::streams::shown::framed;

/// The two kinds of dead letter.
const COPIES: bool = true;
const POINTERS: bool = false;

/// The queue `g` on `t`, with the dead-letter topic `dlq.t`. The topic `retry` takes small records.
fn start_with_dead_letters(copies: bool) -> (TestBroker, Api) {
    let dlq = Topic::new("dlq.t", 2).set("errors.deadletterqueue.group.enable", true);
    let retry = Topic::new("retry", 1).set("max.message.bytes", 1000);
    let builder = crate::builder(&[("offsets.retention.minutes", "10080")]);
    let (broker, api) = start(builder.topic("u", 2).topic_with(dlq).topic_with(retry));
    api.configure(json!({
        "share.auto.offset.reset": "earliest",
        "share.delivery.count.limit": "2",
        "share.isolation.level": "read_uncommitted",
        BACKOFF: "0",
        "errors.deadletterqueue.topic.name": "dlq.t",
        "errors.deadletterqueue.copy.record.enable": copies.to_string(),
    }));
    (broker, api)
}

#[test]
fn an_empty_filter_does_not_redrive_everything() {
    let (_broker, api) = start_with_dead_letters(COPIES);
    for field in ["contains", "text"] {
        let reply = api.post("~/dead-letters/redrive", json!({ "filter": { field: "" } }));
        assert_eq!(reply.status, 422, "{}", reply.text());
    }
}

impl Api {
    /// Rejects what is available, and waits until there are `total` dead letters.
    fn reject_all(&self, total: usize) {
        // A receive that has records does not wait for the state of other partitions to load.
        loop {
            let records = self.receive(json!({ "topics": ["t", "u"] }));
            if records == json!([]) {
                break;
            }
            assert_eq!(self.acknowledge("reject", &records).ok()["failed"], 0);
        }
        self.wait_for("~/dead-letters", |body| {
            body["dead_letters"].as_array().unwrap().len() == total
        });
    }

    /// Begins a transaction with one record in `t`, whose key and value are its id.
    fn begin(&self, id: &str) {
        let records = json!([{ "topic": "t", "key": id, "value": id }]);
        self.post("half-messages", json!({ "id": id, "format": "text", "records": records })).ok();
    }

    fn end(&self, id: &str, how: &str) {
        self.post(&format!("half-messages/{id}/{how}"), json!({})).ok();
    }

    fn delete_records(&self, before_offset: i64) {
        let partitions = json!([{ "partition": 0, "before_offset": before_offset }]);
        self.post("topics/t/delete-records", json!({ "partitions": partitions })).ok();
    }

    fn dead_letters(&self, query: &str) -> Value {
        self.get(&format!("~/dead-letters?{query}")).ok()["dead_letters"].take()
    }

    fn states(&self) -> Value {
        column(&self.dead_letters(""), "state")
    }

    fn redrive(&self, options: Value) -> Value {
        self.post("~/dead-letters/redrive", options).ok()
    }

    fn values_of(&self, topic: &str) -> Value {
        column(&self.0.read(topic, "timeout=0").ok(), "value")
    }
}

fn encoded(values: &[&str]) -> Value {
    values.iter().map(base64).collect()
}

#[test]
fn dead_letters_are_listed_in_pages_and_by_filter() {
    for copies in [COPIES, POINTERS] {
        let (_broker, api) = start_with_dead_letters(copies);
        api.produce("t", &["limit"]);
        for _ in 0..2 {
            api.acknowledge("release", &api.receive(json!({}))).ok();
        }
        api.produce("t", &["apple", "pear"]);
        let header = json!({ "key": "tenant", "value": base64("acme") });
        let plum = json!({ "partition": 1, "value": base64("plum"), "headers": [header] });
        api.0.produce("u", json!([plum])).ok();
        api.reject_all(4);

        let mut pages = Vec::new();
        let mut query = String::new();
        loop {
            let page = api.get(&format!("~/dead-letters?limit=2{query}")).ok();
            pages.push(values(&page["dead_letters"]));
            let Some(cursor) = page["cursor"].as_str() else { break };
            query = format!("&cursor={cursor}");
        }
        assert_eq!(pages, [json!(["limit", "apple"]), json!(["pear", "plum"])]);
        for (query, value) in [
            ("cause=delivery-limit", "limit"),
            ("key=pear", "pear"),
            ("contains=ppl&cause=rejected&state=pending", "apple"),
            ("header=tenant%3Dacme", "plum"),
            ("topic=u", "plum"),
        ] {
            assert_eq!(values(&api.dead_letters(query)), json!([value]), "{query}");
        }
        let plum = &api.dead_letters("topic=u")[0];
        assert_eq!(plum["source"], json!({ "topic": "u", "partition": 1, "offset": 0 }));
        assert_eq!(column(&plum["headers"], "key"), json!(["tenant"]));
        assert_eq!(api.dead_letters("key=limit")[0]["delivery_count"], 2);
        assert_eq!(api.get("queues/other/dead-letters?dlq=dlq.t").ok()["dead_letters"], json!([]));
    }
}

#[test]
fn redrives_share_their_progress_with_the_cli_and_across_a_crash() {
    for copies in [COPIES, POINTERS] {
        let (broker, api) = start_with_dead_letters(copies);
        api.produce("t", &["a", "b", "c", "d", "e"]);
        api.reject_all(5);
        assert_eq!(api.redrive(json!({ "dry_run": true }))["by_topic"], json!({ "t": 5 }));
        assert_eq!(api.redrive(json!({ "filter": { "key": "b" } }))["redriven"], 1);
        let single = json!({ "filter": { "dead_letter": { "partition": 0, "offset": 3 } } });
        assert_eq!(api.redrive(single.clone())["redriven"], 1);
        assert_eq!(api.redrive(single)["redriven"], 0);
        assert_eq!(cli(&broker, "dlq redrive -g g --key a").unwrap(), "redrove 1 record to t\n");
        broker.crash().unwrap();
        broker.restart().unwrap();
        assert_eq!(api.states(), json!(["redriven", "redriven", "pending", "redriven", "pending"]));
        assert_eq!(api.redrive(json!({ "limit": 1 }))["redriven"], 1);
        assert_eq!(cli(&broker, "dlq redrive -g g").unwrap(), "redrove 1 record to t\n");
        assert_eq!(api.redrive(json!({}))["redriven"], 0);

        let records = api.receive(json!({}));
        assert_eq!(values(&records), json!(["b", "d", "a", "c", "e"]));
        assert_eq!(column(&records[0]["headers"], "key"), json!(["x-redrive-count"]));
        assert_eq!(values(&records[0]["headers"]), json!(["1"]));
    }
}

#[test]
fn a_run_ends_at_the_dead_letters_of_its_first_request() {
    let (_broker, api) = start_with_dead_letters(COPIES);
    api.produce("t", &["a", "b", "c"]);
    api.reject_all(3);
    let dry = api.redrive(json!({ "limit": 2, "dry_run": true }));
    let rest = api.redrive(json!({ "cursor": dry["cursor"], "dry_run": true }));
    assert_eq!([&dry["redriven"], &rest["redriven"]], [2, 1]);

    let first = api.redrive(json!({ "limit": 1 }));
    api.reject_all(4);
    assert!(first["cursor"].is_string());
    // This cursor is further along, but a real run cannot skip anything.
    let second = api.redrive(json!({ "cursor": dry["cursor"] }));
    assert_eq!((&second["redriven"], &second["cursor"]), (&json!(2), &Value::Null));
    assert_eq!(api.states(), json!(["redriven", "redriven", "redriven", "pending"]));
}

#[test]
fn a_record_that_its_target_rejects_is_named_and_earlier_ones_are_not_repeated() {
    let (_broker, api) = start_with_dead_letters(COPIES);
    api.produce("t", &["a", "b", &"x".repeat(2000), "c"]);
    api.reject_all(4);
    let stopped = api.redrive(json!({ "to": "retry" }));
    assert_eq!((&stopped["redriven"], &stopped["error"]["error_code"]), (&json!(2), &json!(413)));
    let written = api.values_of("retry");
    let again = api.post("~/dead-letters/redrive", json!({ "to": "retry" }));
    assert!(again.status == 413 && again.text().contains("t-0 offset 2"), "{again:?}");
    assert_eq!(api.values_of("retry"), written);
    assert_eq!(api.states(), json!(["redriven", "redriven", "pending", "pending"]));
}

#[test]
fn a_lost_pointer_stops_a_redrive_and_is_never_shown_as_redriven() {
    let (broker, api) = start_with_dead_letters(POINTERS);
    api.produce("t", &["a", "b"]);
    api.reject_all(2);
    api.delete_records(1);
    assert_eq!(api.post("~/dead-letters/redrive", json!({})).error(), (409, 40912));
    let skipped = api.redrive(json!({ "skip_lost": true, "to": "retry" }));
    assert_eq!([&skipped["redriven"], &skipped["lost"]], [1, 1]);
    assert_eq!(api.states(), json!(["lost", "redriven"]));
    let listed = cli(&broker, "dlq list -g g --output json").unwrap();
    assert_eq!(column(&serde_json::from_str(&listed).unwrap(), "state"), api.states());
}

#[test]
fn a_record_is_redriven_only_once_it_is_committed() {
    for copies in [COPIES, POINTERS] {
        let (broker, api) = start_with_dead_letters(copies);
        api.begin("aborted");
        api.begin("committed");
        api.reject_all(2);
        assert_eq!(api.states(), json!(["uncommitted", "uncommitted"]));
        let options = json!({ "to": "retry", "skip_lost": true, "filter": { "key": "committed" } });
        assert_eq!(api.post("~/dead-letters/redrive", options).error(), (409, 40912));
        let refused = cli(&broker, "dlq redrive -g g --to retry --skip-lost").unwrap_err();
        assert!(refused.contains("open transaction"), "{refused}");

        api.end("aborted", "rollback");
        api.end("committed", "commit");
        api.wait_for("~/dead-letters", |body| body["dead_letters"][1]["state"] == "pending");
        assert_eq!(api.states(), json!(["lost", "pending"]));
        assert_eq!(api.post("~/dead-letters/redrive", json!({})).error(), (409, 40912));
        cli(&broker, "dlq redrive -g g --to retry --skip-lost").unwrap();
        assert_eq!(api.values_of("retry"), encoded(&["committed"]));
        assert_eq!(api.states(), json!(["lost", "redriven"]));
    }
}

/// Redrives to `retry` through each of the two interfaces.
const REDRIVES: [fn(&TestBroker, &Api); 2] = [
    |_, api| drop(api.redrive(json!({ "to": "retry", "skip_lost": true }))),
    |broker, _| drop(cli(broker, "dlq redrive -g g --to retry --skip-lost").unwrap()),
];

#[test]
fn of_the_copies_that_outlive_their_records_only_committed_ones_are_redriven() {
    for redrive in REDRIVES {
        let (broker, api) = start_with_dead_letters(COPIES);
        for (id, how) in [("first", "commit"), ("aborted", "rollback"), ("last", "commit")] {
            api.begin(id);
            api.end(id, how);
        }
        api.begin("open");
        api.produce("t", &["plain"]);
        api.reject_all(5);
        api.end("open", "rollback");
        api.delete_records(9);
        redrive(&broker, &api);
        assert_eq!(api.values_of("retry"), encoded(&["first", "last", "plain"]));
        assert_eq!(api.states(), json!(["redriven", "lost", "redriven", "lost", "redriven"]));
    }
}

#[test]
fn a_dead_letter_that_was_itself_aborted_is_not_redriven() {
    for redrive in REDRIVES {
        let (broker, api) = start_with_dead_letters(COPIES);
        let headers = [("topic", "t"), ("partition", "0"), ("offset", "0"), ("group", "g")]
            .map(|(name, value)| json!({ "key": format!("__dlq.errors.{name}"), "value": value }));
        for id in ["rollback", "commit", "open"] {
            let record =
                json!({ "topic": "dlq.t", "partition": 0, "value": id, "headers": headers });
            api.post("half-messages", json!({ "id": id, "format": "text", "records": [record] }))
                .ok();
        }
        api.end("rollback", "rollback");
        api.end("commit", "commit");
        redrive(&broker, &api);
        assert_eq!(api.values_of("retry"), encoded(&["commit"]));
        api.end("open", "commit");
        assert_eq!(api.states(), json!(["redriven", "pending"]));
    }
}

#[test]
fn deliveries_and_dead_letters_are_decoded_by_schema_and_redriven_as_stored() {
    for copies in [COPIES, POINTERS] {
        let (_broker, api) = start_with_dead_letters(copies);
        let id = api.0.register("t-value", &json!("string"));
        // The example of the Avro specification.
        let stored = framed(id, b"\x06foo");
        api.0.produce("t", json!([{ "value": stored }])).ok();
        let decoded = json!({ "encoding": "schema", "data": "foo", "size": 9, "schema_id": id });
        let records = api.receive(json!({}));
        assert_eq!(records[0]["value"], decoded);
        api.acknowledge("reject", &records).ok();
        api.reject_all(1);
        assert_eq!(api.dead_letters("")[0]["value"], decoded);
        assert_eq!(values(&api.dead_letters("format=base64")), json!([stored]));
        api.redrive(json!({}));
        assert_eq!(values(&api.receive(json!({ "format": "base64" }))), json!([stored]));
    }
}

#[test]
fn a_purge_stops_at_the_first_record_that_must_stay() {
    let (_broker, api) = start_with_dead_letters(COPIES);
    api.produce("t", &["a", "b", "c"]);
    api.reject_all(3);
    api.0.produce("dlq.t", json!([{ "partition": 0, "value": base64("foreign") }])).ok();
    api.redrive(json!({ "limit": 1, "to": "retry" }));
    let purge = |options| api.post("~/dead-letters/purge", options).ok();
    assert_eq!(purge(json!({ "dry_run": true }))["deleted"], 3);
    let kept = json!([{ "partition": 0, "offset": 1, "reason": "not redriven" }]);
    let expected =
        json!({ "dry_run": false, "deleted": 1, "kept": kept, "extent": "0:0-4", "cursor": null });
    assert_eq!(purge(json!({ "only_redriven": true, "cursor": "0:2-9" })), expected);
    assert_eq!(values(&api.dead_letters("")), json!(["b", "c"]));
    assert_eq!(purge(json!({}))["deleted"], 2);
    assert_eq!(api.values_of("dlq.t"), encoded(&["foreign"]));
}

#[test]
fn bad_requests_name_their_cause() {
    let (broker, api) = start_with_dead_letters(COPIES);
    cli(&broker, "queue alter other --set errors.deadletterqueue.topic.name=").unwrap();
    assert_eq!(api.get("queues/other/dead-letters").error(), (404, 40411));
    assert_eq!(api.get("~/dead-letters?dlq=missing").error(), (404, 40401));
    for query in ["cursor=x", "cause=x", "limit=-1"] {
        assert_eq!(api.get(&format!("~/dead-letters?{query}")).status, 400, "{query}");
    }
    for (options, status) in [
        (json!({ "to": "missing" }), 404),
        (json!({ "cursor": "0:1" }), 400),
        (json!({ "filter": { "contains": "x".repeat(1025) } }), 422),
        (json!({ "filter": { "keys": "a" } }), 422),
    ] {
        assert_eq!(api.post("~/dead-letters/redrive", options.clone()).status, status, "{options}");
    }
}

#[test]
fn a_redrive_stops_at_a_record_that_its_target_rejects_and_repeats_none() {
    let too_large = json!({ "key": base64("k"), "value": base64("x".repeat(2_000)) });
    let keyless = json!({ "value": base64("v") });
    for (config, rejected) in
        [("cleanup.policy=compact", keyless), ("max.message.bytes=1000", too_large)]
    {
        let (broker, api) = start_with_dead_letters(COPIES);
        cli(&broker, &format!("topic create to --partitions 4 --set {config}")).unwrap();
        let keyed = |key: i32| json!({ "key": base64(key.to_string()), "value": base64("v") });
        let records = (10..20).map(keyed).chain([rejected]).chain((20..30).map(keyed));
        api.0.produce("t", records.collect()).ok();
        api.reject_all(21);
        assert_eq!(api.redrive(json!({ "to": "to" }))["redriven"], 10, "{config}");
        let error = cli(&broker, "dlq redrive -g g --to to").unwrap_err();
        assert!(error.contains("t-0 offset 10"), "{error}");
        assert_eq!(cli(&broker, "consume to").unwrap().lines().count(), 10);
    }
}

#[test]
fn a_redrive_to_a_schedule_topic_repeats_nothing_after_a_rejected_record() {
    let (broker, api) = start_with_dead_letters(COPIES);
    let configs = "--set highwater.delivery.mode=schedule --set highwater.delivery.target.topic=t";
    cli(&broker, &format!("topic create to --partitions 4 {configs}")).unwrap();
    let due = |key: i32, after: &str| {
        let headers = json!([{ "key": "x-deliver-after", "value": base64(after) }]);
        json!({ "key": base64(key.to_string()), "value": base64("v"), "headers": headers })
    };
    let records = (10..31).map(|key| due(key, if key == 20 { "soon" } else { "PT1H" }));
    api.0.produce("t", records.collect()).ok();
    api.reject_all(21);
    assert_eq!(api.redrive(json!({ "to": "to" }))["redriven"], 10);
    let error = cli(&broker, "dlq redrive -g g --to to").unwrap_err();
    assert!(error.contains("t-0 offset 10"), "{error}");
    assert_eq!(cli(&broker, "consume to").unwrap().lines().count(), 10);
}

#[test]
fn a_waiting_dead_letter_holds_its_record_from_the_first_request_after_a_restart() {
    let (broker, api) = start_with_dead_letters(COPIES);
    cli(&broker, "topic alter dlq.t --set errors.deadletterqueue.group.enable=false").unwrap();
    api.produce("t", &["a"]);
    api.acknowledge("reject", &api.receive(json!({}))).ok();
    for _ in 0..3 {
        broker.crash().unwrap();
        broker.restart().unwrap();
        let partitions = json!([{ "partition": 0, "before_offset": -1 }]);
        let trimmed = api.post("topics/t/delete-records", json!({ "partitions": partitions }));
        assert!(trimmed.text().contains("dead letter"), "{}", trimmed.text());
    }
}

#[test]
#[cfg(feature = "store")]
fn a_waiting_dead_letter_keeps_its_remote_record_through_restarts_after_tiering_is_turned_off() {
    let store = tempfile::tempdir().unwrap();
    let url = format!("file://{}", store.path().display());
    let (broker, api) = start(crate::builder(&[("highwater.store", &url)]));
    let tiered = "--set remote.storage.enable=true --set local.retention.bytes=1";
    cli(&broker, &format!("topic alter t {tiered} --set internal.segment.bytes=100")).unwrap();
    api.configure(json!({
        "share.auto.offset.reset": "earliest",
        "errors.deadletterqueue.topic.name": "dlq.t",
    }));
    for value in ["a", "b"] {
        api.produce("t", &[value]);
    }
    api.acknowledge("reject", &api.receive(json!({ "max_records": 1 }))).ok();
    let first_segment = broker.data_dir().join(format!("t-0/{:020}.log", 0));
    api.wait_for("queues", |_| !first_segment.exists());
    let untiered = "--set remote.storage.enable=false --set remote.log.delete.on.disable=true";
    cli(&broker, &format!("topic alter t {untiered}")).unwrap();
    for _ in 0..3 {
        broker.restart().unwrap();
        assert_eq!(cli(&broker, "consume t").unwrap().lines().count(), 2);
    }
}

#[test]
fn the_reason_of_a_worker_is_in_the_dead_letter_and_the_trace() {
    let (broker, api) = start_with_dead_letters(POINTERS);
    api.produce("t", &["a", "b"]);
    let fail = |verdict: &str, record: &Value, reason: &str| {
        api.post("~/acknowledge", json!({ verdict: [record["receipt"]], "reason": reason })).ok();
    };
    let records = api.receive(json!({}));
    fail("reject", &records[0], "no such\ncustomer");
    fail("release", &records[1], "first timeout");
    fail("release", &api.receive(json!({}))[0], "second timeout");
    api.reject_all(2);
    let reasons = column(&api.dead_letters(""), "reason");
    assert_eq!(reasons, json!(["no such\ncustomer", "second timeout"]));
    let trace = cli(&broker, "trace t 0 0").unwrap();
    assert!(trace.contains("rejected: no such\\ncustomer"), "{trace}");
}

#[test]
fn the_reason_of_a_dead_letter_that_waits_survives_a_crash() {
    let (broker, api) = start_with_dead_letters(POINTERS);
    let set_policy = |policy| {
        cli(&broker, &format!("topic alter dlq.t --set cleanup.policy={policy}")).unwrap();
    };
    set_policy("compact");
    api.produce("t", &["a", "b"]);
    let records = api.receive(json!({}));
    for (index, reason) in ["first", "second"].into_iter().enumerate() {
        let reject = json!({ "reject": [records[index]["receipt"]], "reason": reason });
        api.post("~/acknowledge", reject).ok();
    }
    broker.crash().unwrap();
    broker.restart().unwrap();
    assert_eq!(api.dead_letters(""), json!([]));
    set_policy("delete");
    broker.restart().unwrap();
    api.reject_all(2);
    assert_eq!(column(&api.dead_letters(""), "reason"), json!(["first", "second"]));
}

#[test]
fn a_clean_restart_does_not_repeat_dead_letters_in_progress() {
    let (broker, api) = start_with_dead_letters(COPIES);
    for _ in 0..10 {
        api.produce("t", &["a"]);
        let receipt = &api.receive(json!({}))[0]["receipt"];
        api.post("~/acknowledge", json!({ "reject": [receipt] })).ok();
        broker.restart().unwrap();
    }
    api.reject_all(10);
    assert_eq!(api.states(), json!(vec!["pending"; 10]));
}

#[test]
fn a_restart_does_not_repeat_the_written_part_of_a_range_whose_rest_is_refused() {
    const RECORDS: usize = 5;
    let (broker, api) = start_with_dead_letters(COPIES);
    let alter = |setting| cli(&broker, &format!("topic alter dlq.t --set {setting}")).unwrap();
    alter("cleanup.policy=compact");
    alter("max.message.bytes=2000");
    for index in 1..RECORDS {
        api.produce("t", &[&index.to_string().repeat(600)]);
    }
    api.0.produce("t", json!([{ "value": base64("x".repeat(1_200)) }])).ok();
    let receipts = column(&api.receive(json!({})), "receipt");
    api.post("~/acknowledge", json!({ "reject": receipts, "reason": "why" })).ok();
    api.reject_all(RECORDS - 1);
    broker.restart().unwrap();
    alter("cleanup.policy=delete");
    api.wait_for("~/dead-letters", |body| body.to_string().contains("xxx"));
    assert_eq!(column(&api.dead_letters(""), "reason"), json!(vec!["why"; RECORDS]));
}

#[test]
fn redrive_positions_outlast_the_retention_of_offsets() {
    let (broker, api) = start_with_dead_letters(COPIES);
    cli(&broker, "topic alter dlq.t --set retention.ms=-1").unwrap();
    api.produce("t", &["a"]);
    api.reject_all(1);
    assert_eq!(api.redrive(json!({}))["redriven"], 1);
    cli(&broker, "group reset-offsets plain --topic dlq.t --to-latest --execute").unwrap();
    broker.advance_clock(std::time::Duration::from_secs(8 * 24 * 3_600));
    let has_expired = |body: &Value| !body.to_string().contains("plain");
    api.wait_for("groups", has_expired);
    assert_eq!(api.states(), json!(["redriven"]));
}
