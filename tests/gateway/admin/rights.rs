//! Every route, for a caller that lacks rights.

use serde_json::{Value, json};

use super::{Api, acl, commit, start_secured};
use crate::client::{Reply, column};

/// The method, the path and a valid body of every operation of these APIs. `name` is the topic and
/// the group.
fn operations(api: &Api, name: &str) -> Vec<(String, String, Value)> {
    let description = api.get("/openapi.json").ok();
    let node = api.get("/api/v1/overview").ok()["node_id"].to_string();
    let mut all = Vec::new();
    for (template, methods) in description["paths"].as_object().unwrap() {
        let config = if template.contains("topics") { "retention.ms" } else { "log.retention.ms" };
        let values = [
            ("{cluster_id}", api.cluster_id.as_str()),
            ("{broker_id}", &node),
            ("{name}", config),
            ("{partition}", "0"),
        ];
        let path = values.iter().fold(template.clone(), |path, (from, to)| path.replace(from, to));
        let segments =
            path.split('/').map(|segment| if segment.starts_with('{') { name } else { segment });
        let path = segments.collect::<Vec<_>>().join("/");
        for (method, operation) in methods.as_object().unwrap() {
            if matches!(operation["tags"][0].as_str(), Some("v3" | "admin")) {
                all.push((method.to_uppercase(), path.clone(), body(template, name, config)));
            }
        }
    }
    all
}

fn body(template: &str, name: &str, config: &str) -> Value {
    let acl = acl("User:pat", "ALL", "TOPIC", "*");
    match template.rsplit('/').next().unwrap() {
        "topics" => json!({ "topic_name": name }),
        "{topic}" => json!({ "partitions_count": 9 }),
        "{name}" => json!({ "value": "1" }),
        "configs:alter" | "broker-configs:alter" => {
            json!({ "data": [{ "name": config, "value": "1" }] })
        }
        "acls" => acl,
        "acls:batch" => json!({ "data": [acl] }),
        "records:batch" => json!({ "entries": [{ "id": "1" }] }),
        "delete-records" => json!({ "partitions": [{ "partition": 0, "before_offset": -1 }] }),
        "reset-offsets" => json!({ "to": "latest", "dry_run": false }),
        "{user}" => json!({ "password": "p" }),
        "quotas" => json!({ "entity": { "user": "u" }, "values": { "producer_byte_rate": 1 } }),
        _ => json!({}),
    }
}

fn send(api: &Api, (method, path, body): &(String, String, Value)) -> Reply {
    let all = "resource_type=ANY&pattern_type=ANY&operation=ANY&permission=ANY";
    let has_filter = method == "DELETE" && path.ends_with("/acls");
    let path = if has_filter { format!("{path}?{all}") } else { path.clone() };
    api.send(
        method,
        &path,
        if method == "GET" || method == "DELETE" { String::new() } else { body.to_string() },
    )
}

#[test]
fn without_rights_nothing_is_changed_and_a_hidden_resource_looks_missing() {
    let (broker, admin, pat) = start_secured();
    admin.create_topic("hidden", 1);
    commit(&broker, "hidden", "hidden", 0, 0);
    let of_hidden = operations(&pat, "hidden");
    let of_absent = operations(&pat, "absent");
    assert!(of_hidden.len() > 60);
    for (hidden, absent) in of_hidden.iter().zip(&of_absent) {
        let reply = send(&pat, hidden);
        let other = send(&pat, absent);
        if reply.status == 200 {
            assert_eq!(hidden.0, "GET", "{hidden:?}");
            assert!(
                !reply.text().contains("hidden") && !reply.text().contains("retention"),
                "{hidden:?}"
            );
        } else {
            assert!(matches!(reply.status, 403 | 404), "{hidden:?}: {reply:?}");
            assert_eq!(reply.text().replace("hidden", "absent"), other.text(), "{hidden:?}");
        }
    }
    for path in ["/api/v1/users", "/api/v1/quotas", "/api/v1/acls", "~/acls", "~/broker-configs"] {
        assert_eq!(pat.get(path).error(), (403, 40301), "{path}");
    }
}

#[test]
fn the_right_to_describe_allows_no_change() {
    let (broker, admin, pat) = start_secured();
    commit(&broker, "t", "t", 0, 0);
    for (resource_type, name) in [("TOPIC", "t"), ("GROUP", "t"), ("CLUSTER", "kafka-cluster")] {
        admin.allow_pat("DESCRIBE", resource_type, name);
    }
    for operation in operations(&pat, "t").iter().filter(|(method, ..)| method != "GET") {
        assert_eq!(send(&pat, operation).error(), (403, 40301), "{operation:?}");
    }
    let topic = pat.get("~/topics/t?include_authorized_operations=true").ok();
    assert_eq!(topic["authorized_operations"], json!(["DESCRIBE"]));
    assert_eq!(pat.get("/api/v1/topics").ok()["topics"][0]["cleanup_policy"], Value::Null);
    assert_eq!(pat.get("~/topics/-/configs").ok()["data"], json!([]));
}

#[test]
fn sizes_need_the_right_to_describe_the_cluster() {
    let (_broker, admin, pat) = start_secured();
    admin.fill("t", 0, 3);
    admin.allow_pat("DESCRIBE", "TOPIC", "t");
    let has_sizes = || {
        let listed = pat.get("/api/v1/topics").ok()["topics"][0].take();
        [listed, pat.get("/api/v1/topics/t").ok()].map(|topic| topic["size_bytes"].is_u64())
    };
    assert_eq!(has_sizes(), [false; 2]);
    admin.allow_pat("DESCRIBE", "CLUSTER", "kafka-cluster");
    assert_eq!(has_sizes(), [true; 2]);
}

#[test]
fn a_group_shows_and_resets_only_the_topics_that_the_caller_may_use() {
    let (broker, admin, pat) = start_secured();
    admin.create_topic("hidden", 1);
    for topic in ["t", "hidden"] {
        admin.fill(topic, 0, 3);
        commit(&broker, "g", topic, 0, 1);
    }
    admin.allow_pat("READ", "GROUP", "g");
    admin.allow_pat("DESCRIBE", "TOPIC", "t");
    let listed = pat.get("/api/v1/groups").ok()["groups"][0].take();
    assert_eq!((&listed["topics"], &listed["lag"]), (&json!(["t"]), &json!(2)));
    assert_eq!(pat.get("/api/v1/groups?topic=hidden").ok()["total"], 0);
    assert_eq!(
        column(&pat.get("~/consumer-groups/g/lags").ok()["data"], "topic_name"),
        json!(["t"])
    );
    let reset =
        || pat.post("/api/v1/groups/g/reset-offsets", json!({ "to": "latest", "dry_run": false }));
    assert_eq!(reset().error(), (403, 40301));
    admin.allow_pat("READ", "TOPIC", "t");
    reset().ok();
    assert_eq!(column(&admin.get("/api/v1/groups/g").ok()["partitions"], "lag"), json!([2, 0]));
}
