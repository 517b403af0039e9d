//! Likely mistakes in values are converted, or rejected with their remedy.

use axum::body::Body;
use serde_json::json;

use super::{cli, start};

#[test]
fn every_command_that_sets_a_config_converts_units() {
    let (broker, _api) = start(crate::builder(&[]));
    for (change, show, expected) in [
        ("topic create u --set retention.ms=3d", "topic configs u retention.ms", "259200000"),
        ("topic alter t --set segment.bytes=10MiB", "topic configs t segment.bytes", "10485760"),
        ("config set log.retention.ms=2h", "config get log.retention.ms", "7200000"),
        (
            "queue alter g --set share.record.lock.duration.ms=20s",
            "queue configs g share.record.lock.duration.ms",
            "20000",
        ),
    ] {
        cli(&broker, change).unwrap();
        let shown = cli(&broker, show).unwrap();
        assert!(shown.split_whitespace().any(|word| word == expected), "{change}: {shown}");
    }
}

#[test]
fn a_group_config_out_of_range_names_the_broker_setting_that_limits_it() {
    let (broker, api) = start(crate::builder(&[]));
    for (key, value, limit) in [
        ("share.delivery.count.limit", "20", "group.share.max.delivery.count.limit"),
        ("share.record.lock.duration.ms", "300000", "group.share.max.record.lock.duration.ms"),
    ] {
        let error = cli(&broker, &format!("queue alter g --set {key}={value}")).unwrap_err();
        assert!(error.contains(limit), "{error}");
        let reply = api.send("PATCH", "~/configs", &json!({ "configs": { key: value } }));
        assert!(reply.text().contains(limit), "{}", reply.text());
    }
}

#[test]
fn a_selection_that_would_not_apply_is_refused() {
    let (broker, api) = start(crate::builder(&[]));
    let cluster = api.0.get("/v3/clusters").ok()["data"][0]["cluster_id"].take();
    let topic = format!("/v3/clusters/{}/topics/t", cluster.as_str().unwrap());
    let delete = |path: &str| api.0.send("DELETE", path, Body::empty()).unwrap();
    for (reply, parameter) in [
        (api.post("~/dead-letters/purge?dry_run=true", json!({})), "dry_run"),
        (api.post("~/dead-letters/redrive?contains=3", json!({})), "contains"),
        (api.delete("queues/g?topics=t"), "topics"),
        (api.delete("groups/readers/offsets/t?partition=0"), "partition"),
        (api.get("topics/t/search?partition=1"), "partition"),
        (delete(&format!("{topic}?validate_only=true")), "validate_only"),
    ] {
        assert_eq!(reply.status, 400, "{parameter}");
        let message = reply.json()["message"].take();
        assert!(message.as_str().unwrap().contains(&format!("parameter {parameter:?}")));
    }
    cli(&broker, "topic describe t").unwrap();
    let reply = delete("/subjects/t-value?version=1");
    assert!(reply.status == 400 && reply.text().contains("version"), "{}", reply.text());
}

#[test]
fn a_reset_to_unix_seconds_is_rejected() {
    let (_broker, api) = start(crate::builder(&[]));
    for path in ["groups/readers/reset-offsets", "~/reset-offsets"] {
        let reset = |time: i64| {
            let topics = json!([{ "topic": "t" }]);
            let body =
                json!({ "to": "timestamp", "value": time, "topics": topics, "dry_run": true });
            api.post(path, body)
        };
        let seconds = reset(1_800_000_000);
        assert_eq!(seconds.error().1, 40002);
        assert!(seconds.text().contains("milliseconds"), "{}", seconds.text());
        reset(1_800_000_000_000).ok();
        reset(0).ok();
    }
}
