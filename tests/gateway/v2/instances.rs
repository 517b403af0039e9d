//! Creating, configuring, deleting and expiring consumer instances.

use std::time::Duration;

use axum::body::Body;
use rdkafka::Offset;
use serde_json::json;

use super::{Instance, V2, at, eventually, first_partition, media_type, native_committed, write};
use crate::client::{base64, column};
use crate::start;

#[test]
fn an_instance_is_reached_at_its_base_uri_until_it_is_deleted() {
    let (_broker, client) = start(&[]);
    let create = || client.post("/consumers/a%20b%2F", V2, &json!({ "name": "é?" }));
    let path = "/consumers/a%20b%2F/instances/%C3%A9%3F";
    let base_uri = format!("http://{}{path}", client.address);
    assert_eq!(create().ok(), json!({ "instance_id": "é?", "base_uri": base_uri }));
    assert_eq!(create().error(), (409, 40902));

    let instance = Instance { client: client.clone(), path: path.into() };
    assert_eq!(instance.get("/subscription").ok(), json!({ "topics": [] }));
    assert_eq!(instance.get("/records").error(), (409, 40903));
    assert_eq!(instance.send_empty("DELETE", "").status, 204);
    assert_eq!(instance.send_empty("DELETE", "").error(), (404, 40403));
    for route in ["/subscription", "/assignments", "/offsets", "/records"] {
        assert_eq!(instance.get(route).error(), (404, 40403));
    }
    let over_http2 = client.http2().post("/consumers/a%20b%2F", V2, &json!({ "id": "é?" }));
    assert_eq!(over_http2.ok()["base_uri"], base_uri);
}

#[test]
fn links_start_with_the_advertised_url_whose_host_is_allowed() {
    let (_broker, client) = start(&[("highwater.gateway.advertised.url", "https://a.example/k/")]);
    let created = client.post("/consumers/g", V2, &json!({ "name": "n" })).ok();
    assert_eq!(created["base_uri"], "https://a.example/k/consumers/g/instances/n");
    let clusters = client.with("host", "a.example").get("/v3/clusters").ok();
    assert_eq!(clusters["metadata"]["self"], "https://a.example/k/v3/clusters");
    assert!(crate::builder(&[("highwater.gateway.advertised.url", "a.example")]).start().is_err());
}

#[test]
fn by_default_an_instance_reads_new_records_in_base64_and_auto_commits() {
    let (broker, client) = start(&[]);
    write(&client, "t", 0, &["old"]);
    let created = client.send("POST", "/consumers/g", Body::empty()).unwrap().ok();
    let path = format!("/consumers/g/instances/{}", created["instance_id"].as_str().unwrap());
    let instance = Instance { client: client.clone(), path };
    instance.set("/subscription", json!({ "topics": ["t"] }));
    write(&client, "t", 0, &["new"]);
    assert_eq!(column(&instance.poll().ok(), "value"), json!([base64("new")]));
    assert_eq!(instance.send_empty("DELETE", "").status, 204);
    assert_eq!(native_committed(&broker), Offset::Offset(2));
}

#[test]
fn an_invalid_configuration_is_refused() {
    let (_broker, client) = start(&[]);
    for config in [
        json!({ "format": "xml" }),
        json!({ "auto.offset.reset": "smallest" }),
        json!({ "auto.commit.enable": "yes" }),
        json!({ "isolation.level": "none" }),
        json!({ "fetch.min.bytes": -2 }),
        json!({ "consumer.request.timeout.ms": "soon" }),
        json!({ "name": ".." }),
        json!({ "name": "n".repeat(256) }),
    ] {
        assert_eq!(client.post("/consumers/g", V2, &config).error(), (422, 42204), "{config}");
    }
    assert_eq!(client.post("/consumers/g", V2, &json!({ "fromat": "json" })).error(), (422, 422));
    assert_eq!(client.post("/consumers/%20", V2, &json!({})).error(), (422, 422));
    let lenient = json!({ "format": "JSON", "enable.auto.commit": false, "fetch.min.bytes": "1" });
    client.post("/consumers/g", V2, &lenient).ok();
}

#[test]
fn a_poll_that_accepts_only_another_format_gets_406() {
    let (_broker, client) = start(&[]);
    let mut instance = Instance::subscribed(&client, "t", json!({ "format": "json" }));
    for accept in [media_type("binary"), V2.into(), "text/csv".into()] {
        instance.client = client.with("accept", &accept);
        assert_eq!(instance.get("/records").error(), (406, 40601), "{accept}");
    }
    instance.client = client.with("accept", &media_type("json"));
    assert_eq!(instance.get("/records?timeout=0").header("content-type"), media_type("json"));
}

#[test]
fn topics_a_pattern_and_a_manual_assignment_exclude_each_other() {
    let (_broker, client) = start(&[]);
    let instance = Instance::subscribed(&client, "t", json!({}));
    let both = json!({ "topics": ["t"], "topic_pattern": "t" });
    for body in [both, json!({ "topic_pattern": "t" })] {
        assert_eq!(instance.post("/subscription", body).error(), (409, 40903));
    }
    assert_eq!(instance.post("/assignments", first_partition()).error(), (409, 40903));
    assert_eq!(instance.get("/subscription").ok(), json!({ "topics": ["t"] }));

    assert_eq!(instance.send_empty("DELETE", "/subscription").status, 204);
    assert_eq!(instance.get("/assignments").ok(), json!({ "partitions": [] }));
    for body in [json!({}), json!({ "topics": ["a b"] }), json!({ "topic_pattern": "(" })] {
        assert_eq!(instance.post("/subscription", body).error(), (422, 422));
    }
    let unknown = json!({ "partitions": [{ "topic": "t", "partition": 1 }] });
    assert_eq!(instance.post("/assignments", unknown).error(), (404, 40402));
    assert_eq!(instance.post("/positions", at(0)).error(), (409, 40903));
    instance.set("/assignments", first_partition());
    assert_eq!(instance.get("/assignments").ok(), first_partition());
    assert_eq!(instance.post("/subscription", json!({ "topics": ["t"] })).error(), (409, 40903));
}

#[test]
fn the_number_of_instances_is_limited() {
    let (_broker, client) = start(&[("highwater.gateway.consumers.max", "2")]);
    let instances = [(); 2].map(|()| Instance::create(&client, json!({})));
    assert_eq!(client.post("/consumers/other", V2, &json!({})).error(), (429, 42902));
    instances[0].send_empty("DELETE", "");
    Instance::create(&client, json!({}));
}

#[test]
fn an_idle_instance_expires_without_committing_its_last_poll() {
    let (broker, client) = start(&[("highwater.gateway.consumer.instance.timeout.ms", "20000")]);
    write(&client, "t", 0, &["a", "b"]);
    let idle = Instance::subscribed(&client, "t", json!({ "auto.commit.enable": "true" }));
    assert_eq!([(); 2].map(|()| idle.offsets("max_records=1")), [json!([0]), json!([1])]);
    let busy = Instance::create(&client, json!({}));
    broker.advance_clock(Duration::from_secs(15));
    busy.set("/subscription", json!({ "topics": ["t"] }));
    broker.advance_clock(Duration::from_secs(6));
    eventually(|| busy.assigned() == [0]);
    assert_eq!(busy.offsets(""), json!([1]));
    assert_eq!(idle.get("/records").error(), (404, 40403));
}
