//! Consumer groups of both protocols, their lag, and changes to their offsets.

use highwater::testing::TestBroker;
use kafka_protocol::messages::OffsetFetchRequest;
use rdkafka::ClientConfig;
use rdkafka::consumer::{BaseConsumer, CommitMode, Consumer as _};
use serde_json::{Value, json};

use super::{Api, commit, kafka, start, text};
use crate::client::column;

/// A member of the group `g` that has committed the first record of `a`.
fn join(broker: &TestBroker, protocol: &str) -> BaseConsumer {
    let consumer: BaseConsumer = ClientConfig::new()
        .set("bootstrap.servers", broker.bootstrap_servers())
        .set("group.id", "g")
        .set("group.protocol", protocol)
        .set("group.instance.id", "instance 1")
        .set("client.id", "reader")
        .set("auto.offset.reset", "earliest")
        .set("enable.auto.commit", "false")
        .create()
        .unwrap();
    consumer.subscribe(&["a"]).unwrap();
    let first = consumer.iter().next().unwrap().unwrap();
    consumer.commit_message(&first, CommitMode::Sync).unwrap();
    drop(first);
    consumer
}

fn start_with_records() -> (TestBroker, Api) {
    let (broker, api) =
        start(&[("group.initial.rebalance.delay.ms", "0"), ("log.retention.ms", "-1")]);
    api.create_topic("a", 2);
    api.fill("a", 0, 10);
    (broker, api)
}

fn fields(object: &Value, names: &[&str]) -> Value {
    names.iter().map(|name| object[name].clone()).collect()
}

/// The committed offsets of a group, through the Kafka protocol.
fn committed(broker: &TestBroker, group: &str) -> Vec<i64> {
    let request = OffsetFetchRequest::default().with_group_id(text(group)).with_topics(None);
    let topics = kafka(broker).call(7, &request).unwrap().topics;
    topics
        .iter()
        .flat_map(|topic| &topic.partitions)
        .map(|partition| partition.committed_offset)
        .collect()
}

#[test]
fn a_group_of_either_protocol_shows_its_members_and_lag() {
    for (protocol, assignor) in [("classic", "range"), ("consumer", "uniform")] {
        let (broker, api) = start_with_records();
        let _member = join(&broker, protocol);
        let group = api.get("~/consumer-groups/g").ok();
        assert_eq!(api.get("~/consumer-groups").ok()["data"], json!([group]));
        assert_eq!(
            fields(&group, &["type", "state", "partition_assignor", "is_simple"]),
            json!([protocol.to_uppercase(), "STABLE", assignor, false])
        );
        let consumer = api.follow(&group["consumers"])["data"][0].take();
        assert_eq!(
            fields(&consumer, &["client_id", "instance_id"]),
            json!(["reader", "instance 1"])
        );
        let assignments = api.follow(&consumer["assignments"])["data"].take();
        assert_eq!(column(&assignments, "partition_id"), json!([0, 1]));
        assert_eq!(
            api.follow(&json!({ "related": assignments[1]["metadata"]["self"] })),
            assignments[1]
        );
        let lag = api.follow(&assignments[0]["lag"]);
        assert_eq!(fields(&lag, &["current_offset", "log_end_offset", "lag"]), json!([1, 10, 9]));
        let of_empty = api.follow(&assignments[1]["lag"]);
        assert_eq!(fields(&of_empty, &["current_offset", "lag"]), json!([0, 0]));
        assert_eq!(api.get("~/consumer-groups/g/lags").ok()["data"], json!([lag, of_empty]));
        let summary = api.follow(&group["lag_summary"]);
        assert_eq!(fields(&summary, &["total_lag", "max_lag_client_id"]), json!([9, "reader"]));
        assert_eq!(api.follow(&summary["max_lag_consumer"]), consumer);

        let listed = json!({
            "id": "g", "type": protocol, "protocol_type": "consumer", "state": "Stable",
            "members": 1, "topics": ["a"], "lag": 9,
        });
        assert_eq!(api.get("/api/v1/groups").ok(), json!({ "total": 1, "groups": [listed] }));
        let partitions = api.get("/api/v1/groups/g").ok()["partitions"].take();
        assert_eq!(column(&partitions, "lag"), json!([9, 0]));
        assert_eq!(partitions[1]["member_id"], consumer["consumer_id"]);

        let reset = json!({ "to": "earliest", "dry_run": false });
        assert_eq!(api.post("/api/v1/groups/g/reset-offsets", reset).error(), (409, 409));
        assert_eq!(api.delete("/api/v1/groups/g").error(), (409, 409));
        assert_eq!(api.delete("/api/v1/groups/g/offsets/a").error(), (409, 409));
        assert_eq!(committed(&broker, "g"), [1, 0]);
    }
}

#[test]
fn a_lag_of_zero_differs_from_an_unknown_one() {
    let (broker, api) = start_with_records();
    for (group, offset) in [("behind", 4), ("done", 10), ("none", -1), ("past", 99)] {
        commit(&broker, group, "a", 0, offset);
    }
    commit(&broker, "behind", "t", 0, 0);
    broker.restart().unwrap();
    let list = |query| api.get(&format!("/api/v1/groups?{query}")).ok()["groups"].take();
    assert_eq!(column(&list(""), "lag"), json!([6, 0, null, 0]));
    assert_eq!(column(&list("sort=lag"), "id"), json!(["done", "past", "behind", "none"]));
    assert_eq!(
        column(&list("sort=lag&order=desc"), "id"),
        json!(["behind", "done", "past", "none"])
    );
    assert_eq!(fields(&list("topic=t")[0], &["id", "lag"]), json!(["behind", 0]));
    assert_eq!(api.get("/api/v1/groups/none").ok()["lag"], Value::Null);
    assert_eq!(api.get("~/consumer-groups/none/lag-summary").error(), (404, 404));
    assert_eq!(api.get("~/consumer-groups/done").ok()["is_simple"], true);
}

#[test]
fn a_page_of_thousands_of_groups_is_that_of_the_whole_list() {
    let (broker, api) = start_with_records();
    for number in 0..2_500 {
        commit(&broker, &format!("g{number:04}"), "a", 0, number % 10);
    }
    for (query, total, expected) in [
        ("offset=1500", 2_500, ["g1500", "g1501"]),
        ("order=desc&offset=1", 2_500, ["g2498", "g2497"]),
        ("sort=lag&offset=249", 2_500, ["g2499", "g0008"]),
        ("sort=lag&order=desc&search=g1", 1_000, ["g1000", "g1010"]),
    ] {
        let page = api.get(&format!("/api/v1/groups?limit=2&{query}")).ok();
        assert_eq!(column(&page["groups"], "id"), json!(expected), "{query}");
        assert_eq!(page["total"], total, "{query}");
    }
}

#[test]
fn a_reset_commits_what_its_dry_run_showed() {
    let (broker, api) = start_with_records();
    for (to, value, expected, warns) in [
        ("earliest", None, 0, false),
        ("latest", None, 10, false),
        ("offset", Some(7), 7, false),
        ("offset", Some(70), 10, true),
        ("shift", Some(-2), 3, false),
        ("shift", Some(i64::MIN), 0, true),
        ("timestamp", Some(2500), 2, false),
        ("timestamp", Some(i64::MAX), 10, true),
    ] {
        commit(&broker, "g", "a", 0, 5);
        let reset = |dry_run: bool| {
            let request = json!({ "to": to, "value": value, "dry_run": dry_run });
            api.post("/api/v1/groups/g/reset-offsets", request).ok()["partitions"].take()
        };
        let preview = reset(true);
        assert_eq!(fields(&preview[0], &["committed_offset", "new_offset"]), json!([5, expected]));
        assert_eq!(preview[0]["warning"].is_string(), warns, "{to} {value:?}");
        assert_eq!(committed(&broker, "g"), [5]);
        assert_eq!(reset(false), preview);
        assert_eq!(committed(&broker, "g"), [expected]);
    }
}

#[test]
fn a_reset_creates_a_group_only_for_valid_partitions() {
    let (broker, api) = start_with_records();
    let reset = |to, value: Option<i64>, topics| {
        let request = json!({ "to": to, "value": value, "topics": topics, "dry_run": false });
        api.post("/api/v1/groups/new/reset-offsets", request)
    };
    let whole = json!([{ "topic": "a" }, { "topic": "a", "partitions": [1, 1] }]);
    for (reply, code) in [
        (reset("latest", None, Value::Null), 40405),
        (reset("latest", None, json!([])), 422),
        (reset("latest", None, json!([{ "topic": "a", "partitions": [] }])), 40002),
        (reset("latest", None, json!([{ "topic": "x" }])), 40401),
        (reset("latest", None, json!([{ "topic": "a", "partitions": [0, 2] }])), 40402),
        (reset("offset", None, whole.clone()), 422),
        (reset("shift", Some(1), whole.clone()), 40002),
        (reset("timestamp", Some(-1), whole.clone()), 40002),
    ] {
        assert_eq!(reply.error().1, code, "{}", reply.text());
    }
    assert_eq!(api.get("/api/v1/groups").ok()["total"], 0);
    reset("latest", None, whole).ok();
    assert_eq!(committed(&broker, "new"), [10, 0]);
}

#[test]
fn groups_with_any_id_are_found_and_deleted() {
    let (broker, api) = start_with_records();
    for (id, path) in [("a/b ü%", "a%2Fb%20%C3%BC%25?"), ("..", "-?id=.."), ("", "-?id=")] {
        commit(&broker, id, "a", 0, 1);
        commit(&broker, id, "t", 0, 0);
        let path = format!("/api/v1/groups/{path}");
        assert_eq!(api.get(&path).ok()["id"], id);
        if !id.is_empty() {
            assert_eq!(api.delete(&path.replace('?', "/offsets/t?")).status, 204);
            assert_eq!(committed(&broker, id), [1]);
        }
        assert_eq!(api.delete(&path).status, 204);
        assert_eq!(api.get(&path).error(), (404, 40405));
        assert_eq!(api.delete(&path).error(), (404, 40405));
    }
    assert_eq!(api.get(&format!("/api/v1/groups/{}", "g".repeat(40_000))).error(), (400, 40002));
}
