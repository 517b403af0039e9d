//! Which broker serves a request, and which one has its group or transaction.

use axum::body::Body;

use super::*;
use crate::metrics::{counts, requests};
use crate::registry::texts::{SMALL_BUDGET, evict_texts};

const GROUPS: [&str; 6] = ["a", "b", "c", "d", "e", "f"];

/// The value of a series on the gateway's port.
fn gateway_metric(client: &Client, name: &str) -> String {
    let page = client.get("/metrics");
    page.text().lines().find_map(|line| line.strip_prefix(name)).unwrap().trim().to_owned()
}

fn commit(client: &Client, group: &str, offset: i64) {
    let created = client.post(&format!("/consumers/{group}"), V2, &json!({})).ok();
    let path = format!("/consumers/{group}/instances/{}", created["instance_id"].as_str().unwrap());
    let offsets = json!({ "offsets": [{ "topic": "t", "partition": 0, "offset": offset - 1 }] });
    assert!(client.post(&format!("{path}/offsets"), V2, &offsets).status < 300);
}

#[test]
fn a_forwarded_request_is_counted_only_by_the_broker_of_its_client() {
    let (cluster, client) = start(&[]);
    client.get("/subjects").ok();
    assert_eq!(requests(&client), counts([("registry 2xx", 1)]));
    assert_eq!(requests(&client_of(&cluster, 1)), counts([]));
}

#[test]
fn a_broker_serves_records_while_it_cannot_reach_a_controller() {
    let (cluster, client) = start(&[]);
    assert_eq!(write(&client, 2, "a"), 0);
    let is_controller = "kafka_controller_kafkacontroller_activecontrollercount ";
    assert_eq!(gateway_metric(&client, is_controller), "0");
    let third = client_of(&cluster, 3);
    third.get("/topics").ok();
    // Broker 2 is next, and cannot finish its takeover.
    client.post("/subjects/s/versions", JSON, &json!({ "schema": "\"int\"" })).ok();
    let wal = cluster.wal_of(2);
    cluster.etcd.hold_writes(move |key, _| key == wal);
    cluster.etcd.expire_lease_of(1);
    cluster.etcd.wait_until_holding();
    assert_eq!(write(&third, 2, "b"), 1);
    assert_eq!(values(&third, 2), json!(["a", "b"]));
    assert_eq!(third.get("/subjects").status, 503);
    cluster.etcd.release();
    assert_eq!(third.get("/subjects").ok(), json!(["s"]));
}

#[test]
fn every_broker_has_a_schema_as_soon_as_any_has_registered_it() {
    let (cluster, _) = start(&[]);
    let clients = [1, 2, 3].map(|id| client_of(&cluster, id));
    for (id, writer) in (1..).zip(&clients) {
        let fields = json!([{ "name": format!("f{id}"), "type": "int", "default": 0 }]);
        let schema = json!({ "type": "record", "name": "r", "fields": fields }).to_string();
        let value = json!({ format!("f{id}"): id });
        assert_eq!(send_avro(writer, &schema, value.clone()).ok()["value_schema_id"], id);
        for client in &clients {
            let records = json!({ "value_schema_id": id, "records": [{ "value": value }] });
            client.post("/topics/t", "application/vnd.kafka.avro.v2+json", &records).ok();
        }
    }
    assert_eq!(send_avro(&clients[2], "\"string\"", json!("x")).error(), (409, 409));
}

#[test]
fn a_broker_reads_the_texts_that_it_has_evicted_from_the_leader() {
    let (cluster, client) = start(&[SMALL_BUDGET]);
    for (subject, schema) in [("other", "\"int\""), ("t-value", "\"bytes\"")] {
        let path = format!("/subjects/{subject}/versions");
        client_of(&cluster, 1).post(&path, JSON, &json!({ "schema": schema })).ok();
    }
    evict_texts(&client, 100);
    assert_eq!(client.get("/schemas/ids/1").ok()["schema"], "\"int\"");
    let records = json!({ "value_schema_id": 2, "records": [{ "value": "b" }] });
    client.post("/topics/t", "application/vnd.kafka.avro.v2+json", &records).ok();
}

#[test]
fn groups_are_listed_described_and_deleted_wherever_their_coordinators_are() {
    let (mut cluster, client) = start(&THREE_SHARDS);
    (0..6).for_each(|_| _ = write(&client, 0, "v"));
    (1..).zip(GROUPS).for_each(|(offset, group)| commit(&client, group, offset));
    let coordinators = GROUPS.map(|group| cluster.group_coordinator(group));
    assert!([1, 2, 3].iter().all(|id| coordinators.contains(id)), "{coordinators:?}");
    for (group, coordinator) in GROUPS.into_iter().zip(coordinators) {
        let described = client.get(&v3(&client, &format!("/consumer-groups/{group}"))).ok();
        let link = described["coordinator"]["related"].as_str().unwrap();
        assert!(link.ends_with(&format!("/brokers/{coordinator}")), "{link}");
    }
    cluster.crash(3);
    for client in [1, 2].map(|id| client_of(&cluster, id)) {
        let listed = client.get("/api/v1/groups").ok()["groups"].take();
        assert_eq!(column(&listed, "id"), json!(GROUPS));
        assert_eq!(column(&listed, "lag"), json!([5, 4, 3, 2, 1, 0]));
    }
    for group in GROUPS {
        let path = format!("/api/v1/groups/{group}");
        assert_eq!(client.send("DELETE", &path, Body::empty()).unwrap().status, 204);
    }
    assert_eq!(client.get("/api/v1/groups").ok()["groups"], json!([]));
}

#[test]
fn half_messages_outlive_the_moves_of_their_coordinators() {
    let (mut cluster, client) = start(&THREE_SHARDS);
    GROUPS.iter().for_each(|id| begin_half_message(&client, id));
    let listed = client.get("/api/v1/transactions").ok()["transactions"].take();
    assert_eq!(column(&listed, "id"), json!(GROUPS));
    for (id, broker) in GROUPS.into_iter().zip([2, 3, 1].into_iter().cycle()) {
        (0..3).for_each(|shard| cluster.begin_reassignment("__transaction_state", shard, broker));
        assert_eq!(end_half_message(&client, id, "commit"), "committed");
    }
    cluster.settle();
    assert_eq!(values(&client, 1), json!(GROUPS));
}
