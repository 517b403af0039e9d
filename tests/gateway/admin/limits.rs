//! A change over a size limit of the metadata is invalid, so that clients do not retry it.

use serde_json::{Value, json};

use super::{Api, SECURED, acl};
use crate::client::Reply;

/// Makes numbered changes until one fails.
#[track_caller]
fn assert_limited(what: &str, change: impl Fn(usize) -> Reply) {
    let reply = (0..200).map(change).find(|reply| reply.status >= 300).expect(what);
    assert_eq!(reply.error(), (400, 40002), "{what}");
    assert!(reply.text().contains(&format!("{what} would use more than")), "{}", reply.text());
}

#[test]
fn every_kind_of_change_is_invalid_over_its_limit() {
    let settings = [&SECURED[..], &[("highwater.memory.bytes", "2MiB")]].concat();
    let (_broker, client) = crate::start(&settings);
    let api = Api::new(client.basic("admin", "root-secret"));
    for validate_only in [true, false] {
        let topic =
            json!({ "topic_name": "a", "partitions_count": 9000, "validate_only": validate_only });
        assert_limited("topics and partitions", |_| api.post("~/topics", topic.clone()));
    }
    let count = json!({ "partitions_count": 9000 });
    assert_limited("topics and partitions", |_| api.send("PATCH", "~/topics/t", &count));
    let replicas = (1_000_000..1_001_000).map(|partition| format!("{partition}:1"));
    let replicas = replicas.collect::<Vec<_>>().join(",");
    let config = json!({ "name": "leader.replication.throttled.replicas", "value": replicas });
    assert_limited("topic and broker configs", |number| {
        api.create_topic(&format!("c{number}"), 1);
        api.post(&format!("~/topics/c{number}/configs:alter"), json!({ "data": [config] }))
    });
    assert_limited("client quotas", |number| {
        let entity = json!({ "user": format!("{number:010000}") });
        let quota = json!({ "entity": entity, "values": { "producer_byte_rate": 1 } });
        api.send("PATCH", "/api/v1/quotas", quota)
    });
    assert_limited("ACLs", |number| {
        let on_topic = |index| acl("User:pat", "READ", "TOPIC", &format!("t{number}-{index}"));
        api.post("~/acls:batch", json!({ "data": (0..50).map(on_topic).collect::<Value>() }))
    });
    assert_limited("SCRAM users", |number| {
        api.send("PUT", &format!("/api/v1/users/{number:01000}"), json!({ "password": "secret" }))
    });
}
