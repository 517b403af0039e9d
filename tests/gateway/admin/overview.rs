//! The overview.

use std::time::Duration;

use serde_json::{Value, json};

use super::{start, start_secured};

#[test]
fn the_counters_follow_the_traffic() {
    let (broker, api) = start(&[("highwater.memory.bytes", "268435456")]);
    let before = api.get("/api/v1/overview").ok();
    api.fill("t", 0, 3);
    broker.advance_clock(Duration::from_secs(10));
    let after = api.get("/api/v1/overview").ok();
    let growth = |pointer| {
        let [before, after] =
            [&before, &after].map(|overview| overview.pointer(pointer).and_then(Value::as_u64));
        after.unwrap() - before.unwrap()
    };
    assert_eq!(growth("/stats/records_in"), 3);
    assert!(growth("/uptime_ms") >= 10_000);
    assert_eq!(after["version"], env!("CARGO_PKG_VERSION"));
    assert_eq!(
        after["health"],
        json!({ "status": "ready", "problems": [], "warnings": [], "notes": [] })
    );
    assert_eq!(
        (&after["principal"], &after["acls_enabled"]),
        (&json!("User:ANONYMOUS"), &json!(false))
    );
    let stats = &after["stats"];
    assert_eq!(stats["memory"]["limit_bytes"], 268_435_456);
    assert!(stats["disks"][0]["total_bytes"].as_u64() > Some(0));
    let counts = stats["latency"]["fsync"]["counts"].as_array().unwrap();
    assert_eq!(counts.len(), stats["latency"]["bounds_us"].as_array().unwrap().len() + 1);
}

#[test]
fn a_caller_without_rights_learns_only_who_it_is() {
    let (_broker, admin, pat) = start_secured();
    let overview = pat.get("/api/v1/overview").ok();
    let shown =
        ["principal", "acls_enabled", "topics", "stats"].map(|field| overview[field].clone());
    assert_eq!(json!(shown), json!(["User:pat", true, 0, null]));
    admin.allow_pat("DESCRIBE", "CLUSTER", "kafka-cluster");
    assert!(pat.get("/api/v1/overview").ok()["stats"].is_object());
}
