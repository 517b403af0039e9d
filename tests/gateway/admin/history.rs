//! The history of the load and of lag, and the list of connections.

use std::time::{Duration, Instant};

use highwater::testing::TestBroker;
use kafka_protocol::messages::ApiVersionsRequest;
use serde_json::{Value, json};

use super::{Api, commit, kafka, start, start_secured, text};
use crate::client::{Client, base64, column};
use crate::raw::Connection;
use crate::raw::framing::{Header, encoded};

const INTERVAL: Duration = Duration::from_secs(5);
const LAG_INTERVAL: Duration = Duration::from_secs(30);
const API_VERSIONS: i16 = 18;

/// Returns the latest sample. Reading the history takes a sample that is due.
fn end_interval(broker: &TestBroker, api: &Api, length: Duration) -> Value {
    broker.advance_clock(length);
    samples(api, "").pop().unwrap()
}

fn samples(api: &Api, query: &str) -> Vec<Value> {
    api.get(&format!("/api/v1/history?{query}")).ok()["samples"].as_array().unwrap().clone()
}

fn sum(samples: &[Value], field: &str) -> u64 {
    samples.iter().map(|sample| sample[field].as_u64().unwrap()).sum()
}

/// Sends ApiVersions `count` times, and returns the bytes that were sent and received.
fn introduce(connection: &mut Connection, client_id: &'static str, count: usize) -> [usize; 2] {
    let request = ApiVersionsRequest::default()
        .with_client_software_name(text("tester"))
        .with_client_software_version(text("1.2"));
    let header = Header { key: API_VERSIONS, version: 3, correlation_id: 0, client_id };
    let frame = header.frame(&encoded(&request, 3));
    let mut received = 0;
    for _ in 0..count {
        connection.send_bytes(&frame).unwrap();
        received += size_of::<i32>() + connection.receive_frame().unwrap().len();
    }
    [frame.len() * count, received]
}

#[test]
fn a_spike_is_traced_to_its_topic_and_client_ten_minutes_later() {
    let (broker, api) = start(&[]);
    api.create_topic("spiky", 1);
    let records = (0..50).map(|_| json!({ "value": base64([0; 2000]) }));
    api.client.with("user-agent", "loader/1").produce("spiky", records.collect()).ok();
    let spike_ended = end_interval(&broker, &api, INTERVAL)["end_ms"].as_i64().unwrap();
    for _ in 0..10 {
        api.fill("t", 0, 1);
        end_interval(&broker, &api, Duration::from_secs(60));
    }

    let all = samples(&api, "");
    let stats = api.get("/api/v1/overview").ok()["stats"].take();
    assert_eq!(
        json!([sum(&all, "records_in"), sum(&all, "bytes_in")]),
        json!([60, stats["bytes_in"]])
    );
    let during = samples(&api, &format!("to={spike_ended}"));
    assert_eq!(sum(&during, "records_in"), 50);

    let busiest = api.get("/api/v1/history/busiest").ok();
    assert_eq!(column(&busiest["topics"], "topic"), json!(["spiky", "t"]));
    let topic = &busiest["topics"][0];
    let total = json!({ "bytes_in": sum(&during, "bytes_in"), "bytes_out": 0, "count": 50 });
    assert_eq!(topic["total"], total);
    assert!(topic["peak_ms"].as_i64() <= Some(spike_ended));
    let client = &busiest["clients"][0];
    assert_eq!(json!([client["software"], client["protocol"]]), json!(["loader/1", "http"]));
    let later = api.get(&format!("/api/v1/history/busiest?from={}", spike_ended + 1)).ok();
    assert_eq!(column(&later["topics"], "topic"), json!(["t"]));

    end_interval(&broker, &api, Duration::from_secs(31 * 60));
    assert_eq!(sum(&samples(&api, ""), "records_in"), 0);
}

#[test]
fn a_late_sample_is_not_followed_by_a_short_interval() {
    let (broker, api) = start(&[]);
    for _ in 0..5 {
        end_interval(&broker, &api, Duration::from_secs(64));
        end_interval(&broker, &api, Duration::from_secs(2));
    }
    let durations = samples(&api, "").into_iter().map(|sample| sample["duration_ms"].as_u64());
    assert!(durations.min().flatten() >= Some(2500));
}

#[test]
fn the_history_keeps_the_busiest_of_many_clients_within_its_memory() {
    const BUDGET: usize = 16 << 20;
    let budget = BUDGET.to_string();
    let settings = [("highwater.memory.bytes", &*budget), ("highwater.http.listen", "127.0.0.1:0")];
    let (broker, api) = start(&settings);
    let mut ids = (0..).map(|number| &*format!("{number:x<1000}").leak());
    introduce(&mut kafka(&broker), "loud", 100);
    for id in ids.by_ref().take(600) {
        introduce(&mut kafka(&broker), id, 1);
    }
    end_interval(&broker, &api, INTERVAL);
    let clients = api.get("/api/v1/history/busiest").ok()["clients"].take();
    let loud = clients.as_array().unwrap().iter().find(|client| client["client_id"] == "loud");
    assert_eq!(loud.unwrap()["total"]["count"], 100);

    let mut connections: Vec<_> = (0..10).map(|_| kafka(&broker)).collect();
    for _ in 0..150 {
        for (connection, id) in connections.iter_mut().zip(&mut ids) {
            introduce(connection, id, 1);
        }
        end_interval(&broker, &api, INTERVAL);
    }
    let metrics = Client::new(broker.http_address().unwrap()).get("/metrics");
    let series = "highwater_memory_pool_used_bytes{pool=\"telemetry\"} ";
    let used = metrics.text().lines().find_map(|line| line.strip_prefix(series));
    let used: usize = used.unwrap().parse().unwrap();
    let share = BUDGET / 16 / 4;
    assert!((share / 2..=share).contains(&used), "{used}");
    assert!((20..150).contains(&samples(&api, "").len()));
}

#[test]
fn every_connection_is_listed_until_it_closes() {
    let (broker, api) = start(&[]);
    let mut connections = [(); 3].map(|()| kafka(&broker));
    let [sent, received] = introduce(&mut connections[0], "billing", 3);
    introduce(&mut connections[1], "audit", 1);
    introduce(&mut connections[2], "", 2);
    let list = |query: &str| api.get(&format!("/api/v1/connections?{query}")).ok();
    let ids = |query| column(&list(query)["connections"], "client_id");
    assert_eq!(ids("filter=tester"), json!(["", "audit", "billing"]));
    assert_eq!(ids("filter=tester&sort=requests&order=desc&offset=1&limit=1"), json!([""]));
    let billing = list("search=bill")["connections"][0].take();
    let expected = json!({
        "principal": "User:ANONYMOUS", "host": "127.0.0.1", "software": "tester 1.2",
        "protocol": "kafka", "requests": 3, "bytes_in": sent, "bytes_out": received,
    });
    for (field, value) in expected.as_object().unwrap() {
        assert_eq!(&billing[field], value, "{field}");
    }
    assert!(list("filter=http")["total"].as_u64() >= Some(1));

    drop(connections);
    let started = Instant::now();
    while list("filter=tester")["total"] != 0 {
        assert!(started.elapsed() < Duration::from_secs(60), "a closed connection is listed");
    }
}

#[test]
fn the_history_shows_only_what_the_caller_may_see() {
    let (broker, admin, pat) = start_secured();
    admin.create_topic("hidden", 1);
    for (group, topic) in [("g", "t"), ("mixed", "t"), ("mixed", "hidden"), ("secret", "t")] {
        admin.fill(topic, 0, 1);
        commit(&broker, group, topic, 0, 0);
    }
    end_interval(&broker, &admin, LAG_INTERVAL);
    for path in ["/api/v1/history", "/api/v1/history/busiest", "/api/v1/connections"] {
        assert_eq!(pat.get(path).error(), (403, 40301), "{path}");
    }
    for (kind, name) in
        [("CLUSTER", "kafka-cluster"), ("TOPIC", "t"), ("GROUP", "g"), ("GROUP", "mixed")]
    {
        admin.allow_pat("DESCRIBE", kind, name);
    }
    let busiest = pat.get("/api/v1/history/busiest").ok();
    assert_eq!(
        json!([column(&busiest["topics"], "topic"), busiest["clients"]]),
        json!([["t"], []])
    );
    assert_eq!(pat.get("/api/v1/connections").error(), (403, 40301));
    let groups = |api: &Api| column(&api.get("/api/v1/history/lag").ok()["groups"], "group");
    assert_eq!(groups(&admin), json!(["mixed", "g", "secret"]));
    assert_eq!(groups(&pat), json!(["g"]));

    admin.allow_pat("DESCRIBE_CONFIGS", "CLUSTER", "kafka-cluster");
    assert_ne!(pat.get("/api/v1/history/busiest").ok()["clients"], json!([]));
    assert_ne!(pat.get("/api/v1/connections?filter=User:pat").ok()["total"], 0);
}

#[test]
fn the_lag_history_marks_a_partial_lag_and_expires() {
    let (broker, api) = start(&[("log.retention.ms", "-1")]);
    api.create_topic("wide", 2);
    api.fill("wide", 0, 5);
    commit(&broker, "g", "wide", 0, 1);
    let after = |time| {
        broker.advance_clock(time);
        api.get("/api/v1/history/lag?group=g").ok()["groups"][0]["points"].take()
    };
    after(LAG_INTERVAL);
    api.fill("wide", 1, 3);
    after(LAG_INTERVAL);
    commit(&broker, "g", "wide", 1, 1);
    let points = after(LAG_INTERVAL);
    assert_eq!(column(&points, "lag"), json!([4, 4, 6]));
    assert_eq!(column(&points, "is_lag_partial"), json!([null, true, null]));
    assert_eq!(column(&after(Duration::from_secs(31 * 60)), "lag"), json!([6]));
}
