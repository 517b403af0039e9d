//! The gateway's queues over three brokers, each of which leads one partition of `t`.

use std::collections::BTreeSet;
use std::io::{Read, Write};
use std::net::{SocketAddr, TcpStream};
use std::thread;

use serde_json::{Value, json};

use super::share_groups::{configure_group, wait_for_long_poll};
use crate::support::cluster::{HANG_TIMEOUT, TestCluster};
use crate::support::scheduling::Message;

/// The queue `g` on the controller's gateway. Broker 1 is its coordinator at first.
#[derive(Clone, Copy)]
struct Queue(SocketAddr);

fn start(records_per_partition: i32) -> (TestCluster, Queue) {
    let mut cluster = TestCluster::start(3, &[("highwater.gateway.listen", "127.0.0.1:0")]);
    cluster.create_topic("t", &[1, 2, 3], &[]);
    configure_group(&mut cluster, "share.auto.offset.reset", "earliest");
    configure_group(&mut cluster, "highwater.share.redelivery.backoff.ms", "0");
    // This creates the topic.
    cluster.group_coordinator("g");
    cluster.place_shards("__consumer_offsets", &[1]);
    for partition in 0..3 {
        for offset in 0..records_per_partition {
            cluster.produce("t", partition, &[Message::new(format!("{partition}:{offset}"))]);
        }
    }
    let queue = Queue::of(&cluster);
    (cluster, queue)
}

impl Queue {
    fn of(cluster: &TestCluster) -> Self {
        Self(cluster.running(cluster.controller()).gateway_address().unwrap())
    }

    fn send(self, method: &str, path: &str, body: &Value) -> (u16, Value) {
        let body = if body.is_null() { String::new() } else { body.to_string() };
        let mut socket = TcpStream::connect(self.0).unwrap();
        socket.set_read_timeout(Some(HANG_TIMEOUT)).unwrap();
        let request = format!(
            "{method} /api/v1/queues/g{path} HTTP/1.0\r\nHost: {}\r\n\
             Content-Type: application/json\r\nContent-Length: {}\r\n\r\n{body}",
            self.0,
            body.len()
        );
        socket.write_all(request.as_bytes()).unwrap();
        let mut response = String::new();
        socket.read_to_string(&mut response).unwrap();
        let (head, body) = response.split_once("\r\n\r\n").unwrap();
        (head[9..12].parse().unwrap(), serde_json::from_str(body).unwrap_or_default())
    }

    fn receive(self, receiver: &str, max_records: usize, timeout_ms: u64) -> Vec<Value> {
        let request = json!({
            "topics": ["t"], "receiver": receiver, "max_records": max_records, "timeout": timeout_ms
        });
        let (status, mut response) = self.send("POST", "/receive", &request);
        assert_eq!(status, 200, "{response}");
        serde_json::from_value(response["records"].take()).unwrap()
    }

    /// Receives exactly `count` records, and checks that there are no more.
    fn receive_all(self, receiver: &str, count: usize) -> Vec<Value> {
        let mut records = Vec::new();
        while records.len() < count {
            let received = self.receive(receiver, 100, 30_000);
            assert!(!received.is_empty(), "only {records:?}");
            records.extend(received);
        }
        records.extend(self.receive(receiver, 100, 0));
        assert_eq!(records.len(), count, "{records:?}");
        records.sort_by_key(value);
        records
    }

    fn accept(self, records: &[Value]) -> (u16, Value) {
        let receipts = Vec::from_iter(records.iter().map(|record| &record["receipt"]));
        self.send("POST", "/acknowledge", &json!({ "accept": receipts }))
    }

    #[track_caller]
    fn finish(self, records: &[Value]) {
        let (status, response) = self.accept(records);
        assert_eq!((status, &response["failed"]), (200, &json!(0)), "{response}");
    }

    /// The sum of a field over all partitions.
    fn total(self, field: &str) -> i64 {
        let (status, response) = self.send("GET", "", &Value::Null);
        assert_eq!(status, 200, "{response}");
        response["partitions"]
            .as_array()
            .unwrap()
            .iter()
            .filter_map(|partition| partition[field].as_i64())
            .sum()
    }
}

fn value(record: &Value) -> String {
    record["value"]["data"].as_str().unwrap().to_owned()
}

/// Each value, with its delivery count after a slash.
fn deliveries(records: &[Value]) -> Vec<String> {
    records.iter().map(|record| format!("{}/{}", value(record), record["delivery_count"])).collect()
}

#[test]
fn a_receive_locks_only_what_it_returns_and_reaches_every_broker() {
    let (_cluster, queue) = start(3);
    let mut received = Vec::new();
    while received.len() < 9 {
        let records = queue.receive("a", 2, 0);
        assert!((1..=2).contains(&records.len()), "{records:?}");
        received.extend(records);
        assert_eq!(queue.total("in_flight"), received.len() as i64);
    }
    assert_eq!(BTreeSet::from_iter(received.iter().map(value)).len(), 9);
    // A partition has a lag once an acknowledgement has stored its start offset.
    let (first, rest): (Vec<_>, Vec<_>) =
        received.into_iter().partition(|record| record["offset"] == 0);
    queue.finish(&first);
    assert_eq!((queue.total("lag"), queue.total("in_flight")), (6, 6));
    queue.finish(&rest);
    assert_eq!((queue.total("lag"), queue.total("in_flight")), (0, 0));
    assert_eq!(queue.accept(&rest).1["failed"], 0, "a repeated acceptance");
    assert_eq!(queue.send("DELETE", "/receivers?receiver=a", &Value::Null).0, 204);
    assert_eq!(queue.accept(&rest).1["failed"], 0, "a repeated acceptance without its receiver");
}

#[test]
fn a_long_poll_returns_a_record_of_any_broker_also_after_a_reassignment() {
    let (mut cluster, queue) = start(0);
    let poll = thread::spawn(move || queue.receive("a", 10, 50_000));
    wait_for_long_poll(&cluster, 3);
    cluster.produce("t", 2, &[Message::new("remote")]);
    assert_eq!(deliveries(&poll.join().unwrap()), ["remote/1"]);

    let poll = thread::spawn(move || queue.receive("a", 10, 50_000));
    wait_for_long_poll(&cluster, 3);
    cluster.reassign("t", 1, 3);
    cluster.produce("t", 1, &[Message::new("moved")]);
    assert_eq!(deliveries(&poll.join().unwrap()), ["moved/1"]);
}

#[test]
fn closing_a_receiver_releases_its_records_on_all_brokers_and_ends_its_long_poll() {
    let (cluster, queue) = start(1);
    queue.receive_all("a", 3);
    let poll = thread::spawn(move || queue.receive("a", 10, 50_000));
    wait_for_long_poll(&cluster, 2);
    assert_eq!(queue.send("DELETE", "/receivers?receiver=a", &Value::Null).0, 204);
    assert_eq!(deliveries(&poll.join().unwrap()), [""; 0]);
    assert_eq!(deliveries(&queue.receive_all("b", 3)), ["0:0/2", "1:0/2", "2:0/2"]);
}

#[test]
fn a_failover_of_a_leader_ends_only_its_locks() {
    let (mut cluster, queue) = start(2);
    let records = queue.receive_all("a", 6);
    queue.finish(&records[4..5]);
    cluster.crash(3);
    queue.finish(&records[..4]);
    assert_eq!(queue.accept(&records[5..]).0, 409);
    assert_eq!(deliveries(&queue.receive_all("b", 1)), ["2:1/1"]);
}

#[test]
fn a_failover_of_the_coordinator_ends_all_locks_without_counting_them() {
    let (mut cluster, queue) = start(2);
    cluster.place_shards("__consumer_offsets", &[2]);
    let records = queue.receive_all("a", 6);
    queue.finish(&Vec::from_iter(records.iter().step_by(2).cloned()));
    cluster.crash(2);
    assert_eq!(deliveries(&queue.receive_all("a", 3)), ["0:1/1", "1:1/1", "2:1/1"]);
}

#[test]
fn the_delay_of_a_release_reaches_the_leader_of_each_partition_and_its_successor() {
    let (mut cluster, queue) = start(1);
    let records = queue.receive_all("a", 3);
    let receipts = Vec::from_iter(records.iter().map(|record| &record["receipt"]));
    let release = json!({ "release": receipts, "reason": "busy", "delay_ms": 3_600_000 });
    assert_eq!(queue.send("POST", "/acknowledge", &release).1["failed"], 0);
    assert_eq!((queue.total("in_backoff"), queue.receive("a", 100, 0).len()), (3, 0));
    cluster.crash(3);
    cluster.produce("t", 2, &[Message::new("later")]);
    assert_eq!(deliveries(&queue.receive_all("a", 1)), ["later/1"]);
}
