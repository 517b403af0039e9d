//! A queue without any config loses no job, and delivers none that was rolled back or twice.

use std::time::Duration;

use highwater::testing::TestBroker;
use serde_json::{Value, json};

use super::{Api, cli, start, values};
use crate::client::{base64, column};

const DAY: Duration = Duration::from_secs(24 * 3_600);

/// The queue `g` has no configs, and `t` has got these values since its first receive.
fn start_default_queue(values: &[&str]) -> (TestBroker, Api) {
    let (broker, api) = start(crate::builder(&[]));
    assert_eq!(api.receive(json!({})), json!([]));
    api.produce("t", values);
    (broker, api)
}

impl Api {
    fn wait_for_dead_letters(&self, count: usize) -> Value {
        let has_all =
            |page: &Value| page["dead_letters"].as_array().is_some_and(|all| all.len() >= count);
        self.wait_for("~/dead-letters?limit=1000", has_all)["dead_letters"].take()
    }

    fn reject_available(&self) {
        self.acknowledge("reject", &self.receive(json!({ "max_records": 1000 }))).ok();
    }

    fn wait_until_archived(&self) {
        self.wait_for("~", |queue| queue["lag"] == 0);
    }
}

fn consume(broker: &TestBroker, topic: &str) -> String {
    cli(broker, &format!("consume {topic}")).unwrap()
}

#[test]
fn the_dead_letters_of_a_misspelt_queue_are_not_found() {
    let (broker, api) = start_default_queue(&["a"]);
    assert_eq!(api.get("~/dead-letters").ok()["dead_letters"], json!([]));
    assert_eq!(api.get("queues/typo/dead-letters").status, 404);
    for action in ["redrive", "purge"] {
        assert_eq!(api.post(&format!("queues/typo/dead-letters/{action}"), json!({})).status, 404);
    }
    for action in ["list", "redrive", "purge"] {
        let error = cli(&broker, &format!("dlq {action} typo")).unwrap_err().to_string();
        assert!(error.contains("not found"), "{action}: {error}");
    }
}

#[test]
fn a_job_that_keeps_failing_backs_off_and_is_kept_beyond_the_retention_of_its_topic() {
    let (broker, api) = start_default_queue(&["a"]);
    assert_eq!(cli(&broker, "dlq redrive g").unwrap(), "redrove 0 records\n");
    for _ in 0..5 {
        let records = api.receive(json!({}));
        assert_eq!(values(&records), json!(["a"]));
        api.acknowledge("release", &records).ok();
        assert_eq!(api.receive(json!({})), json!([]));
        broker.advance_clock(Duration::from_secs(10));
    }
    assert_eq!(api.wait_for_dead_letters(1)[0]["cause"], "delivery-limit");
    api.wait_until_archived();
    broker.advance_clock(30 * DAY);
    assert_eq!(consume(&broker, "t"), "");
    assert_eq!(cli(&broker, "dlq redrive g").unwrap(), "redrove 1 record to t\n");
    assert_eq!(values(&api.receive(json!({}))), json!(["a"]));
}

#[test]
fn a_record_is_copied_whole_if_only_its_source_allows_its_size() {
    let (broker, api) = start_default_queue(&[]);
    cli(&broker, "topic alter t --set max.message.bytes=3000000").unwrap();
    let large = "x".repeat(1_500_000);
    api.0.produce("t", json!([{ "value": base64(&large) }])).ok();
    api.reject_available();
    api.wait_for_dead_letters(1);
    assert!(consume(&broker, "_dlq.g").trim_end() == large);
}

#[test]
fn a_topic_that_a_consumer_has_created_first_keeps_dead_letters_too() {
    let (broker, api) = start_default_queue(&["a"]);
    cli(&broker, "topic create _dlq.g").unwrap();
    api.reject_available();
    api.wait_for_dead_letters(1);
    broker.advance_clock(30 * DAY);
    assert_eq!(consume(&broker, "_dlq.g"), "a\n");
}

#[test]
fn only_committed_records_are_delivered() {
    let (_broker, api) = start_default_queue(&[]);
    for (id, end) in [("aborted", "rollback"), ("committed", "commit")] {
        let records = json!([{ "topic": "t", "value": id }]);
        api.post("half-messages", json!({ "id": id, "format": "text", "records": records })).ok();
        assert_eq!(api.receive(json!({})), json!([]));
        api.post(&format!("half-messages/{id}/{end}"), json!({})).ok();
    }
    assert_eq!(values(&api.receive(json!({}))), json!(["committed"]));
}

#[test]
fn a_delayed_job_is_held_across_a_crash_until_a_week_after_its_delay() {
    for (days_after_delay, expected) in [(3, json!(["a"])), (8, json!([]))] {
        let (broker, api) = start_default_queue(&["a"]);
        broker.advance_clock(2 * DAY);
        let receipts = column(&api.receive(json!({})), "receipt");
        let delay_ms = (6 * DAY).as_millis();
        api.post("~/acknowledge", json!({ "release": receipts, "delay_ms": delay_ms })).ok();
        broker.advance_clock(5 * DAY + DAY / 2);
        broker.crash().unwrap();
        broker.restart().unwrap();
        for _ in 0..=days_after_delay {
            broker.advance_clock(DAY);
        }
        assert_eq!(values(&api.receive(json!({}))), expected);
    }
}

#[test]
fn a_dead_letter_that_was_written_before_a_crash_is_not_written_again() {
    let (broker, api) = start_default_queue(&["old"]);
    let accept = |is_enabled: bool| {
        let config = format!("errors.deadletterqueue.group.enable={is_enabled}");
        cli(&broker, &format!("topic alter _dlq.g --set {config}")).unwrap();
    };
    api.reject_available();
    api.wait_until_archived();
    broker.advance_clock(Duration::from_secs(1));
    accept(false);
    let reset = json!({ "to": "earliest", "topics": [{ "topic": "t" }], "dry_run": false });
    api.post("~/reset-offsets", reset).ok();
    api.produce("t", &["written", "unwritten"]);
    api.reject_available();

    // The first dead letter, with the offset of another record, stands for an interrupted attempt.
    let mut headers = api.0.read("_dlq.g", "timeout=0").ok()[0]["headers"].take();
    for header in headers.as_array_mut().unwrap() {
        if header["key"] == "__dlq.errors.offset" {
            header["value"] = base64("1").into();
        }
    }
    api.0.produce("_dlq.g", json!([{ "value": base64("written"), "headers": headers }])).ok();
    broker.crash().unwrap();
    broker.restart().unwrap();
    accept(true);
    api.wait_until_archived();
    assert_eq!(consume(&broker, "_dlq.g"), "old\nwritten\nold\nunwritten\n");
}

#[test]
fn redrives_at_the_same_time_produce_each_record_once() {
    let jobs = Vec::from_iter((100..300).map(|number| number.to_string()));
    let (broker, api) = start_default_queue(&Vec::from_iter(jobs.iter().map(String::as_str)));
    api.reject_available();
    api.wait_for_dead_letters(jobs.len());
    cli(&broker, "topic create retry").unwrap();
    let request = json!({ "to": "retry" });
    std::thread::scope(|scope| {
        let runs =
            [(); 2].map(|()| scope.spawn(|| cli(&broker, "dlq redrive g --to retry --rate 400")));
        api.wait_for("~/dead-letters", |page| page["dead_letters"][0]["state"] == "redriven");
        let reply = api.post("~/dead-letters/redrive", request.clone());
        assert!(reply.status == 200 || reply.error() == (409, 40911), "{reply:?}");
        for error in runs.into_iter().filter_map(|run| run.join().unwrap().err()) {
            assert!(error.contains("another redrive of this group has taken over"), "{error}");
        }
    });
    api.post("~/dead-letters/redrive", request).ok();
    assert_eq!(consume(&broker, "retry"), jobs.join("\n") + "\n");
}

#[test]
fn a_redrive_neither_feeds_its_own_topic_nor_replaces_a_newer_value_unasked() {
    let (broker, api) = start_default_queue(&["a"]);
    api.reject_available();
    api.wait_for_dead_letters(1);
    cli(&broker, "topic alter t --set cleanup.policy=compact").unwrap();
    for (words, request, status, cause) in [
        ("dlq redrive g --to _dlq.g", json!({ "to": "_dlq.g" }), 422, "dead-letter topic itself"),
        ("dlq redrive g", json!({}), 409, "t is compacted"),
    ] {
        let error = cli(&broker, words).unwrap_err();
        assert!(error.contains(cause), "{error}");
        let reply = api.post("~/dead-letters/redrive", request);
        assert!(reply.status == status && reply.text().contains(cause), "{reply:?}");
    }
    assert_eq!(cli(&broker, "dlq redrive g --to t").unwrap(), "redrove 1 record to t\n");
}
