//! Brokers, topics and partitions.

use highwater::testing::Topic;
use serde_json::json;

use super::{Instance, V2, write};
use crate::builder;
use crate::client::Client;

#[test]
fn brokers_topics_and_partitions_have_confluents_shapes() {
    let topic = Topic::new("a", 2).set("cleanup.policy", "compact");
    let broker = builder(&[("node.id", "7")]).topic_with(topic).start().unwrap();
    let client = Client::of(&broker);
    let brokers = client.get("/brokers");
    assert_eq!((brokers.ok(), brokers.header("content-type")), (json!({ "brokers": [7] }), V2));
    // This creates __consumer_offsets.
    Instance::subscribed(&client, "t", json!({}));
    assert_eq!(client.get("/topics").ok(), json!(["a", "t"]));

    let replicas = json!([{ "broker": 7, "leader": true, "in_sync": true }]);
    let partitions =
        json!([0, 1].map(|n| json!({ "partition": n, "leader": 7, "replicas": replicas })));
    let topic = client.get("/topics/a").ok();
    assert_eq!((&topic["name"], &topic["partitions"]), (&json!("a"), &partitions));
    assert_eq!(topic["configs"]["cleanup.policy"], "compact");
    assert_eq!(topic["configs"]["retention.ms"], "604800000");
    assert_eq!(client.get("/topics/a/partitions").ok(), partitions);
    assert_eq!(client.get("/topics/a/partitions/1").ok(), partitions[1]);

    write(&client, "t", 0, &["a", "b"]);
    let offsets = client.get("/topics/t/partitions/0/offsets").ok();
    assert_eq!(offsets, json!({ "beginning_offset": 0, "end_offset": 2 }));
}

#[test]
fn missing_resources_and_unacceptable_types_get_their_codes() {
    let (_broker, client) = crate::start(&[]);
    for route in ["", "/partitions", "/partitions/0", "/partitions/0/offsets"] {
        assert_eq!(client.get(&format!("/topics/none{route}")).error(), (404, 40401), "{route}");
    }
    for route in ["1", "-1", "1/offsets"] {
        assert_eq!(client.get(&format!("/topics/t/partitions/{route}")).error(), (404, 40402));
    }
    assert_eq!(client.with("accept", "text/csv").get("/topics").error(), (406, 406));
    for accepted in ["application/json", "application/vnd.kafka.avro.v2+json"] {
        assert_eq!(client.with("accept", accepted).get("/topics").header("content-type"), accepted);
    }
}
