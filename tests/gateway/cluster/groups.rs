//! Consumer instances, receivers and redrives live on the coordinators of their groups.

use axum::body::Body;
use prost_reflect::Kind;
use tonic::Code;

use super::*;
use crate::grpc::call::{Channel, methods};

/// Their hashes put one in each of three shards. The last needs escaping in a path.
const GROUPS: [&str; 3] = ["a", "b", "d/ä"];

const NO_INSTANCE: (u16, u64) = (404, 40403);
const LOCK_NOT_HELD: (u16, u64) = (409, 40910);

/// Returns a cluster with one record in `t-1`, and for each broker a group that it coordinates.
fn start_with_groups() -> (TestCluster, [&'static str; 3]) {
    let (cluster, client) = start(&THREE_SHARDS);
    write(&client, 1, "v");
    let mut groups = GROUPS;
    groups.sort_by_cached_key(|group| cluster.group_coordinator(group));
    assert_eq!(groups.map(|group| cluster.group_coordinator(group)), [1, 2, 3]);
    (cluster, groups)
}

fn channel_of(cluster: &TestCluster, id: i32) -> Channel {
    Channel::at(cluster.running(id).gateway_address().unwrap())
}

fn escaped(group: &str) -> String {
    group.bytes().map(|byte| format!("%{byte:02X}")).collect()
}

/// Creates an instance that subscribes to `t`, and returns its path.
fn subscribe(client: &Client, group: &str) -> String {
    let config = json!({ "name": "i", "format": "text", "auto.offset.reset": "earliest" });
    let group = format!("/consumers/{}", escaped(group));
    client.post(&group, V2, &config).ok();
    let path = format!("{group}/instances/i");
    let subscribed = client.post(&format!("{path}/subscription"), V2, &json!({ "topics": ["t"] }));
    assert_eq!(subscribed.status, 204, "{subscribed:?}");
    path
}

fn poll(client: &Client, instance: &str) -> Reply {
    client.with("accept", TEXT).get(&format!("{instance}/records?timeout=60000"))
}

fn queue(group: &str, operation: &str) -> String {
    format!("/api/v1/queues/{}/{operation}", escaped(group))
}

fn start_at_beginning(channel: &Channel, group: &str) {
    let reset = json!({ "group": group, "topics": [{ "topic": "t" }], "offset": 0 });
    channel.call("Queues/ResetQueue", &reset).unwrap();
}

/// Returns the receipt of the record. The wait is shorter than a lock.
fn receive(client: &Client, group: &str) -> Value {
    let request = json!({ "topics": ["t"], "timeout": 25_000 });
    let receipt = client.post(&queue(group, "receive"), JSON, &request).ok()["records"][0].take();
    assert!(receipt.is_object(), "no record");
    receipt["receipt"].clone()
}

fn accept(client: &Client, group: &str, receipt: &Value) -> Reply {
    client.post(&queue(group, "acknowledge"), JSON, &json!({ "accept": [receipt] }))
}

#[test]
fn only_the_instances_of_a_failed_brokers_groups_are_lost() {
    let (mut cluster, groups) = start_with_groups();
    let instances = groups.map(|group| subscribe(&client_of(&cluster, 2), group));
    cluster.crash(1);
    let client = client_of(&cluster, 3);
    assert_eq!(poll(&client, &instances[0]).error(), NO_INSTANCE);
    for instance in &instances[1..] {
        assert_eq!(column(&poll(&client, instance).ok(), "value"), json!(["v"]));
    }
}

#[test]
fn only_the_receipts_of_a_failed_brokers_groups_are_lost() {
    let (mut cluster, groups) = start_with_groups();
    let receipts = groups.map(|group| {
        start_at_beginning(&channel_of(&cluster, 3), group);
        receive(&client_of(&cluster, 1), group)
    });
    cluster.crash(1);
    let client = client_of(&cluster, 2).http2();
    assert_eq!(accept(&client, groups[0], &receipts[0]).error(), LOCK_NOT_HELD);
    for (group, receipt) in groups.iter().zip(&receipts).skip(1) {
        accept(&client, group, receipt).ok();
    }
}

#[test]
fn an_instance_leaves_its_group_when_that_moves() {
    let (mut cluster, [group, ..]) = start_with_groups();
    let client = client_of(&cluster, 2);
    let instance = subscribe(&client, group);
    assert_eq!(column(&poll(&client, &instance).ok(), "value"), json!(["v"]));
    cluster.place_shards("__consumer_offsets", &[3]);
    assert_eq!(poll(&client, &instance).error(), NO_INSTANCE);
    // The record was not acknowledged by a further poll, and its partition is free again.
    assert_eq!(column(&poll(&client, &subscribe(&client, group)).ok(), "value"), json!(["v"]));
}

#[test]
fn a_receiver_releases_its_records_when_its_group_moves() {
    let (mut cluster, [group, ..]) = start_with_groups();
    let client = client_of(&cluster, 2);
    start_at_beginning(&channel_of(&cluster, 2), group);
    let receipt = receive(&client, group);
    cluster.place_shards("__consumer_offsets", &[3]);
    assert_eq!(accept(&client, group, &receipt).error(), LOCK_NOT_HELD);
    accept(&client, group, &receive(&client, group)).ok();
}

#[test]
fn a_receipt_does_not_apply_to_the_delivery_of_a_later_leader() {
    let (mut cluster, [group, ..]) = start_with_groups();
    let client = client_of(&cluster, 1);
    start_at_beginning(&channel_of(&cluster, 1), group);
    let mut receipts = vec![receive(&client, group)];
    // The group's coordinator, a third broker, and the first leader again.
    for leader in [1, 3, 2] {
        cluster.reassign("t", 1, leader);
        let current = receive(&client, group);
        for receipt in &receipts {
            assert_eq!(accept(&client, group, receipt).error(), LOCK_NOT_HELD);
        }
        receipts.push(current);
    }
    accept(&client, group, &receipts[3]).ok();
}

#[test]
fn a_receive_without_records_waits_for_a_partition_that_is_between_brokers() {
    let (mut cluster, [group, ..]) = start_with_groups();
    let client = client_of(&cluster, 1);
    let request = json!({ "topics": ["t"], "timeout": 0 });
    let receive_now = || client.post(&queue(group, "receive"), JSON, &request).ok();
    receive_now();
    cluster.place_shards("__share_group_state", &[1]);
    // Its old leader takes it back after some seconds.
    cluster.hold_adoption("t", 1, 3);
    assert_eq!(receive_now()["records"], json!([]));
    cluster.etcd.release();
}

#[test]
fn a_stream_runs_on_the_coordinator_and_ends_when_its_group_moves() {
    let (mut cluster, groups) = start_with_groups();
    let channel = channel_of(&cluster, 1);
    let streams = groups[..2].iter().map(|group| {
        start_at_beginning(&channel, group);
        let mut stream = channel.open("Queues/ReceiveStream");
        let open = json!({ "open": { "group": group, "topics": ["t"], "credits": 1 } });
        let delivered = stream.wait_for_headers().send(&open).next().unwrap();
        let receipt = &delivered["received"]["deliveries"][0]["receipt"];
        accept(&client_of(&cluster, 3), group, receipt).ok();
        stream
    });
    let streams = Vec::from_iter(streams);
    cluster.place_shards("__consumer_offsets", &[3]);
    for mut stream in streams {
        stream.ends_with(Code::Unavailable, "has moved");
    }
}

#[test]
fn a_call_is_routed_by_a_group_that_ends_a_long_message() {
    let (cluster, [.., group]) = start_with_groups();
    let channel = channel_of(&cluster, 1);
    start_at_beginning(&channel, group);
    let request = json!({ "group": group, "topics": ["t"], "maxWaitMs": 25_000 });
    let receipt =
        channel.call("Queues/Receive", &request).unwrap()["deliveries"][0]["receipt"].take();
    // Protobuf merges concatenated messages. Field 15 is unknown, and has 2 to the 15th bytes.
    let mut message = [&[15 << 3 | 2, 0x80, 0x80, 0x02][..], &[0; 1 << 15]].concat();
    let mut call = channel.open("Queues/Acknowledge");
    let acknowledgement = json!({ "receipt": receipt, "type": "ACKNOWLEDGE_TYPE_ACCEPT" });
    message.extend(call.encode(&json!({ "acknowledgements": [acknowledgement] })));
    message.extend(call.encode(&json!({ "group": group })));
    let response = call.send_encoded(&message).close().next().unwrap();
    assert_eq!(response["results"], json!([{ "receipt": receipt }]));
}

#[test]
fn an_invalid_first_message_gets_the_error_of_a_single_node() {
    let (cluster, _) = start(&THREE_SHARDS);
    let channel = channel_of(&cluster, 2);
    for method in ["Queues/Receive", "Queues/ReceiveStream"] {
        let mut garbled = channel.open(method);
        garbled.send_encoded(&[0xff]).close().ends_with(Code::InvalidArgument, "invalid request");
        let mut huge = channel.open(method);
        huge.send_raw(&[0, 0x7f, 0, 0, 0]).ends_with(Code::ResourceExhausted, "request.max.bytes");
    }
    let mut misplaced = channel.open("Queues/ReceiveStream");
    misplaced.send(&json!({ "credit": {} })).ends_with(Code::InvalidArgument, "must be open");
    let path = "/consumers/%FF/instances/i";
    assert_eq!(client_of(&cluster, 2).send("DELETE", path, Body::empty()).unwrap().status, 404);
}

/// Calls are routed by that field, without regard to their method.
#[test]
fn the_first_field_of_each_request_for_a_queue_is_its_group() {
    let is_routed = |name: &str| name.starts_with("Queues/") || name.starts_with("DeadLetters/");
    for (name, method) in methods().filter(|(name, _)| is_routed(name)) {
        let Some(mut field) = method.input().get_field(1) else { continue };
        if let Kind::Message(open) = field.kind() {
            assert_eq!(name, "Queues/ReceiveStream");
            field = open.get_field(1).unwrap();
        }
        assert_eq!((field.name(), field.kind()), ("group", Kind::String), "{name}");
    }
}

#[test]
fn a_rejected_record_is_kept_and_redriven_once_through_any_broker() {
    let (cluster, groups) = start_with_groups();
    for group in groups {
        start_at_beginning(&channel_of(&cluster, 3), group);
        let client = client_of(&cluster, 1);
        let reject = json!({ "reject": [receive(&client, group)] });
        client.post(&queue(group, "acknowledge"), JSON, &reject).ok();
        cluster.wait_until("the dead letter is written", || {
            client.get(&queue(group, "dead-letters")).json()["dead_letters"][0].is_object()
        });
        for (broker, expected) in [(2, 1), (3, 0)] {
            let path = queue(group, "dead-letters/redrive");
            let redriven = client_of(&cluster, broker).post(&path, JSON, &json!({})).ok();
            assert_eq!(redriven["redriven"], expected, "{group}");
        }
    }
}
