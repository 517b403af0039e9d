//! Partitions and the controller move.

use std::sync::atomic::{AtomicBool, Ordering};

use super::*;
use crate::registry::losses::{LOSS, await_probe, delete_records};
use crate::registry::store::{EAGER_CLEANER, compact_away};

const SCHEMAS: &str = "application/vnd.schemaregistry.v1+json";

#[test]
fn clients_do_not_notice_a_hand_over() {
    let (mut cluster, client) = start(&[]);
    let is_done = AtomicBool::new(false);
    let count = std::thread::scope(|scope| {
        let clients = scope.spawn(|| {
            let mut count = 0;
            while count == 0 || !is_done.load(Ordering::Relaxed) {
                assert_eq!(write(&client, 2, "v"), count);
                assert_eq!(fetch(&client, 2, &format!("offset={count}")).ok()[0]["offset"], count);
                count += 1;
            }
            count
        });
        [2, 1, 3, 2, 3].into_iter().for_each(|leader| cluster.reassign("t", 2, leader));
        is_done.store(true, Ordering::Relaxed);
        clients.join().unwrap()
    });
    assert_eq!(cluster.read_all("t", 2).len() as i64, count);
}

#[test]
fn a_long_poll_follows_its_partition_from_a_leader_that_fails() {
    let (mut cluster, client) = start(&[]);
    write(&client, 2, "before");
    std::thread::scope(|scope| {
        let poll = scope.spawn(|| fetch(&client, 2, "offset=1&timeout=60000"));
        cluster
            .wait_until("the poll waits", || metric(&cluster, 3, "highwater_fetches_waiting") > 0);
        cluster.crash(3);
        assert_eq!(write(&client, 2, "after"), 1);
        assert_eq!(texts(&poll.join().unwrap()), json!(["after"]));
    });
}

#[test]
fn the_services_move_with_the_controller() {
    let (mut cluster, client) = start(&[]);
    let register = |client: &Client, subject: &str, schema: &str| {
        let path = format!("/subjects/{subject}/versions");
        client.post(&path, SCHEMAS, &json!({ "schema": schema })).ok()["id"].take()
    };
    assert_eq!(register(&client, "a", "\"string\""), 1);
    begin_half_message(&client, "open");

    cluster.crash(1);
    let forwarded = client_of(&cluster, 3);
    for client in [&client, &forwarded] {
        assert_eq!(client.get("/api/v1/overview").ok()["node_id"], 2);
        assert_eq!(client.get("/schemas/ids/1").ok()["schema"], "\"string\"");
    }
    assert_eq!(register(&forwarded, "b", "\"int\""), 2);
    assert_eq!(end_half_message(&forwarded, "open", "commit"), "committed");
    for partition in 0..3 {
        write(&forwarded, partition, "later");
        assert_eq!(values(&forwarded, partition), json!(["open", "later"]));
    }
}

#[test]
fn a_schema_whose_tombstone_a_broker_has_missed_stays_deleted_after_a_failover() {
    let (mut cluster, client) = start(&EAGER_CLEANER);
    let controller = client_of(&cluster, 1);
    for (subject, schema) in [("doomed", "\"long\""), ("t-value", "\"int\"")] {
        let path = format!("/subjects/{subject}/versions");
        controller.post(&path, SCHEMAS, &json!({ "schema": schema })).ok();
    }
    // Broker 2 reads the topic for its encoder.
    send_avro(&client, "\"int\"", json!(1)).ok();
    for path in ["/subjects/doomed", "/subjects/doomed?permanent=true"] {
        controller.send("DELETE", path, axum::body::Body::empty()).unwrap().ok();
    }
    compact_away(&controller, "doomed");
    cluster.crash(1);
    assert_eq!(client.get("/subjects?deleted=true").ok(), json!(["t-value"]));
    assert_eq!(client.get("/schemas/ids/1").error(), (404, 40403));
}

#[test]
fn no_controller_issues_the_id_of_a_deleted_record_again() {
    let (mut cluster, client) = start(&[]);
    let register = |client: &Client, name: &str| {
        let schema = json!({ "schema": format!("\"{name}\"") });
        client.post(&format!("/subjects/{name}/versions"), SCHEMAS, &schema).ok()["id"].as_i64()
    };
    let set_policy = |policy: &str| {
        let path = v3(&client, "/topics/_schemas/configs/cleanup.policy");
        let body = json!({ "value": policy }).to_string();
        assert_eq!(
            client.with("content-type", JSON).send("PUT", &path, body.into()).unwrap().status,
            204
        );
    };
    let first = register(&client, "int");
    set_policy("compact,delete");
    delete_records(cluster.connect(1), -1);
    set_policy("compact");
    cluster.crash(1);
    let second = register(&client, "long");
    let last = client_of(&cluster, 3);
    cluster.crash(2);
    assert!(first < second && second < register(&last, "float"));
    await_probe(&last, LOSS, true);
}

#[test]
fn a_broker_that_stops_completes_its_polls() {
    for (partition, leader) in [(0, 1), (1, 2)] {
        let (mut cluster, client) = start(&[]);
        std::thread::scope(|scope| {
            let poll = scope.spawn(|| fetch(&client, partition, "offset=0&timeout=2000"));
            let is_waiting = || metric(&cluster, leader, "highwater_fetches_waiting") > 0;
            cluster.wait_until("the poll waits", is_waiting);
            cluster.stop(2);
            assert_eq!(poll.join().unwrap().ok(), json!([]));
        });
    }
}

#[test]
fn a_broker_that_stops_refuses_no_write_while_it_hands_its_partitions_over() {
    let (mut cluster, client) = start(&[]);
    let client = client.with("content-type", TEXT);
    let write_until_closed = || {
        let body = json!({ "records": [{ "value": "v" }] }).to_string();
        let post = || client.send("POST", "/topics/t/partitions/1", body.clone().into()).ok();
        let offsets = std::iter::from_fn(post).map(|reply| reply.ok()["offsets"][0].take());
        offsets.inspect(|written| assert!(written["offset"].is_i64(), "{written}")).count()
    };
    let written: usize = std::thread::scope(|scope| {
        let writers = [(); 4].map(|()| scope.spawn(write_until_closed));
        cluster.wait_until("the writers have begun", || !cluster.read_all("t", 1).is_empty());
        cluster.stop(2);
        writers.into_iter().map(|writer| writer.join().unwrap()).sum()
    });
    assert_eq!(cluster.read_all("t", 1).len(), written);
}
