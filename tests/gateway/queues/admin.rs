//! Listing, describing, configuring, resetting and deleting queues.

use std::fs;

use serde_json::json;

use super::{cli, start, start_queue, values};
use crate::client::column;

#[test]
fn a_queue_shows_the_state_of_its_records() {
    let (_broker, api) = start_queue(&["a", "b", "c", "d", "e", "f"]);
    api.configure(json!({ "highwater.share.redelivery.backoff.ms": "600000" }));
    let records = api.receive(json!({ "max_records": 5 }));
    api.acknowledge("accept", &json!([records[0]])).ok();
    api.acknowledge("release", &json!([records[2]])).ok();
    api.acknowledge("reject", &json!([records[3]])).ok();
    api.wait_for("~", |queue| queue["partitions"][0]["archived"] == 1);
    // The topic does not exist, so the dead letter waits.
    api.configure(json!({ "errors.deadletterqueue.topic.name": "dlq.t" }));
    api.acknowledge("reject", &json!([records[4]])).ok();

    let queue = api.get("~").ok();
    let partition = json!({
        "topic": "t", "partition": 0, "start_offset": 1, "end_offset": 6, "lag": 4,
        "in_flight": 1, "in_backoff": 1, "awaiting_dead_letter": 1, "archived": 1,
    });
    assert_eq!(queue["partitions"], json!([partition]));
    assert_eq!(column(&queue["members"], "client_id"), json!(["highwater-gateway"]));
    assert_eq!(api.get("~?list=members&limit=1").ok()["members"], queue["members"]);
    for query in ["list=members&offset=1", "list=partitions"] {
        assert_eq!(api.get(&format!("~?{query}")).ok()["members"], json!([]));
    }
    let summary = json!({
        "group": "g", "state": "Stable", "member_count": 1, "topics": ["t"], "lag": 4,
        "in_flight": 1, "in_backoff": 1, "awaiting_dead_letter": 1, "archived": 1,
        "dead_letter_topic": "dlq.t",
    });
    assert_eq!(api.get("queues").ok(), json!({ "queues": [summary] }));
}

#[test]
fn configs_change_together_or_not_at_all() {
    let (_broker, api) = start(crate::builder(&[]));
    let limit = || {
        let configs = api.get("~/configs").ok()["configs"].take();
        let mut configs = configs.as_array().unwrap().iter();
        let limit = configs.find(|config| config["name"] == "share.delivery.count.limit").unwrap();
        json!([limit["value"], limit["is_default"]])
    };
    api.configure(json!({ "share.delivery.count.limit": "3" }));
    for (name, status) in [("share.isolation.level", 400), ("consumer.session.timeout.ms", 422)] {
        let configs = json!({ "configs": { "share.delivery.count.limit": "4", name: "x" } });
        let reply = api.send("PATCH", "~/configs", &configs);
        assert!(reply.status == status && reply.text().contains(name), "{reply:?}");
    }
    assert_eq!(limit(), json!(["3", false]));
    api.configure(json!({ "share.delivery.count.limit": null }));
    assert_eq!(limit(), json!(["5", true]));
}

#[test]
fn a_reset_creates_a_queue_and_later_delivers_its_records_again() {
    let (_broker, api) = start(crate::builder(&[]));
    api.produce("t", &["a", "b"]);
    let reset = |dry_run| {
        let body = json!({ "to": "earliest", "topics": [{ "topic": "t" }], "dry_run": dry_run });
        api.post("~/reset-offsets", body)
    };
    assert_eq!(reset(true).ok()["partitions"][0]["new_offset"], 0);
    assert_eq!(api.get("~").error(), (404, 40405));
    reset(false).ok();
    let records = api.receive(json!({}));
    assert_eq!(values(&records), json!(["a", "b"]));
    assert_eq!([reset(true).status, reset(false).status, api.delete("~").status], [409; 3]);

    api.acknowledge("accept", &records).ok();
    let back = json!({ "to": "shift", "value": -1, "dry_run": false });
    assert_eq!(api.post("~/reset-offsets", back).ok()["partitions"][0]["committed_offset"], 2);
    assert_eq!(values(&api.receive(json!({}))), json!(["b"]));
}

#[test]
fn records_in_back_off_are_shown_before_the_first_fetch_after_a_restart() {
    let (broker, api) = start_queue(&["a", "b", "c"]);
    api.configure(json!({ "highwater.share.redelivery.backoff.ms": "600000" }));
    let records = api.receive(json!({ "max_records": 2 }));
    api.acknowledge("release", &json!(records)).ok();
    broker.restart().unwrap();
    assert_eq!(column(&api.get("~").ok()["partitions"], "in_backoff"), json!([2]));
}

#[test]
fn a_queue_is_deleted_whole_or_by_topic_also_right_after_a_restart() {
    let (broker, api) = start_queue(&["a"]);
    api.acknowledge("accept", &api.receive(json!({}))).ok();
    broker.restart().unwrap();
    assert_eq!(api.delete("~?topic=t").status, 204);
    assert_eq!(api.get("~").ok()["partitions"], json!([]));
    assert_eq!(api.delete("~?topic=t").status, 404);
    let again = api.receive(json!({}));
    assert_eq!(values(&again), json!(["a"]));
    api.acknowledge("accept", &again).ok();
    assert_eq!(api.delete("~").status, 204);
    assert_eq!(api.get("queues").ok(), json!({ "queues": [] }));
}

#[test]
fn a_consumer_group_is_not_a_queue() {
    let (broker, api) = start(crate::builder(&[]));
    cli(&broker, "group reset-offsets g --topic t --to-earliest --execute").unwrap();
    assert_eq!([api.get("~").error(), api.delete("~").error()], [(404, 40405); 2]);
    let reset = json!({ "to": "latest", "topics": [{ "topic": "t" }], "dry_run": true });
    assert_eq!(api.post("~/reset-offsets", reset).status, 409);
    assert_eq!(api.get("queues").ok(), json!({ "queues": [] }));
    api.get("groups/g").ok();
}

#[test]
fn a_lag_counts_untouched_partitions_or_is_marked_as_partial() {
    let (_broker, api) = start(crate::builder(&[]).topic("wide", 3));
    api.configure(json!({ "share.auto.offset.reset": "earliest" }));
    let names: Vec<_> = (0..30).map(|number| format!("job-{number}")).collect();
    api.produce("wide", &names.iter().map(String::as_str).collect::<Vec<_>>());
    let first = api.receive(json!({ "topics": ["wide"], "max_records": 1, "timeout": 60_000 }));
    api.acknowledge("accept", &first).ok();
    let queue = api.get("~").ok();
    assert_eq!((&queue["lag"], queue.get("is_lag_partial")), (&json!(29), None));
    api.configure(json!({ "share.auto.offset.reset": "latest" }));
    assert_eq!(api.get("~").ok()["is_lag_partial"], true);
}

#[test]
fn a_reset_whose_state_would_not_fit_writes_nothing() {
    let builder = crate::builder(&[("highwater.memory.bytes", "33554432")]);
    let (broker, _api) = start(builder.topic("wide", 1_000));
    let reset = |group: &str| {
        cli(
            &broker,
            &format!("queue reset {group} --topic wide --to-earliest --execute --timeout 2"),
        )
    };
    assert!(reset(&"g".repeat(32_000)).is_err());
    assert!(!cli(&broker, "queue list").unwrap().contains("ggg"));
    cli(&broker, "group reset-offsets shop --topic t --to-latest --execute").unwrap();
}

#[test]
fn a_repair_of_the_share_state_warns_that_queues_deliver_records_again() {
    let (broker, api) = start_queue(&["a"]);
    api.acknowledge("accept", &api.receive(json!({ "max_records": 1 }))).ok();
    broker.stop().unwrap();
    let data = broker.data_dir();
    for entry in fs::read_dir(data).unwrap().map(Result::unwrap) {
        let segment = entry.path().join("00000000000000000000.log");
        let mut bytes = fs::read(&segment).unwrap_or_default();
        if entry.file_name().to_str().unwrap().starts_with("__share_group_state")
            && let Some(last) = bytes.last_mut()
        {
            *last ^= 1;
            fs::write(segment, bytes).unwrap();
        }
    }
    let output = crate::support::commands::run(&["repair", data.to_str().unwrap()]).unwrap();
    assert!(output.contains("deliver records again"), "{output}");
}
