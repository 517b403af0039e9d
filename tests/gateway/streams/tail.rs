//! The live tail.

use std::io::{BufRead, BufReader, Lines, Write};
use std::net::TcpStream;

use axum::body::Body;
use serde_json::{Value, json};

use super::*;

/// A client of server-sent events. With HTTP/1.0 the body has no chunk framing.
struct EventSource {
    lines: Lines<BufReader<TcpStream>>,
    last_id: String,
}

impl EventSource {
    /// Returns after the event `open`.
    fn open(client: &Client, topic: &str, query: &str, header: &str) -> Self {
        let mut socket = TcpStream::connect(client.address).unwrap();
        socket.set_read_timeout(Some(TIMEOUT)).unwrap();
        let path = format!("/api/v1/topics/{topic}/tail?{query}");
        write!(socket, "GET {path} HTTP/1.0\r\nHost: localhost\r\n{header}\r\n").unwrap();
        let mut lines = BufReader::new(socket).lines();
        let head: Vec<_> =
            lines.by_ref().map(Result::unwrap).take_while(|line| !line.is_empty()).collect();
        assert!(head.contains(&"content-type: text/event-stream".into()), "{head:?}");
        let mut source = Self { lines, last_id: String::new() };
        source.expect("open");
        source
    }

    /// The next event; `None` at the end of the stream.
    fn next(&mut self) -> Option<(String, Value)> {
        let mut name = String::new();
        let mut data = None;
        loop {
            let line = self.lines.next()?.unwrap();
            match line.split_once(": ") {
                Some(("event", value)) => name = value.into(),
                Some(("id", value)) => self.last_id = value.into(),
                Some(("data", value)) => data = Some(serde_json::from_str(value).unwrap()),
                Some(("", _)) => {}
                None if line.is_empty() && data.is_some() => return Some((name, data?)),
                _ => assert_eq!(line, ""),
            }
        }
    }

    #[track_caller]
    fn expect(&mut self, expected: &str) -> Value {
        let (name, data) = self.next().unwrap();
        assert_eq!(name, expected, "{data}");
        data
    }

    fn values(&mut self, count: usize) -> Value {
        (0..count).map(|_| self.expect("record")["value"]["data"].clone()).collect()
    }
}

fn tail(client: &Client, query: &str) -> Reply {
    client.get(&format!("/api/v1/topics/t/tail?{query}"))
}

#[test]
fn a_tail_starts_where_it_is_told_and_then_follows() {
    let (_broker, client) = start(&[]);
    let record = |value: &str, time| json!({ "value": base64(value), "timestamp": time });
    client.produce("t", json!([record("a", 10), record("b", 20), record("c", 30)])).ok();
    let queries = ["", "offset=earliest", "offset=2", "timestamp=11", "offset=0&text=d"];
    let sources = queries.map(|query| EventSource::open(&client, "t", query, ""));
    produce_values(&client, ["d\n\nevent: end"]);
    for (mut source, earlier) in sources.into_iter().zip(["", "abc", "c", "bc", ""]) {
        assert_eq!(source.values(earlier.len()), json!(Vec::from_iter(earlier.chars())));
        assert_eq!(source.values(1), json!(["d\n\nevent: end"]));
    }
}

#[test]
fn the_last_event_id_resumes_after_any_event_without_gaps_or_duplicates() {
    let (broker, client) = start(&[]);
    let mut last_id = EventSource::open(&client, "p", "", "").last_id;
    let record = |n: i32| json!({ "partition": n % 3, "value": base64(format!("[{n}\n]")) });
    client.produce("p", (0..9).map(record).collect()).ok();
    broker.restart().unwrap();
    let mut seen = Vec::new();
    for _ in 0..9 {
        let mut source =
            EventSource::open(&client, "p", "", &format!("Last-Event-ID: {last_id}\r\n"));
        seen.push(source.values(1)[0][0].as_i64().unwrap());
        last_id = source.last_id;
    }
    seen.sort_unstable();
    assert_eq!(seen, Vec::from_iter(0..9));
    let mut source = EventSource::open(&client, "p", &format!("cursor={last_id}&timeout=50"), "");
    assert_eq!((source.expect("end"), source.next()), (json!({ "reason": "timeout" }), None));
}

#[test]
fn a_tail_ends_when_the_login_must_be_renewed_and_resumes_after_it() {
    let (broker, client) = crate::logins::start(&[("connections.max.reauth.ms", "30000")]);
    let login = format!("Authorization: Basic {}\r\n", base64("admin:root"));
    let mut source = EventSource::open(&client, "t", "", &login);
    broker.advance_clock(Duration::from_secs(30));
    produce_values(&client.basic("admin", "root"), ["late"]);
    assert_eq!(source.next(), None);
    let headers = format!("{login}Last-Event-ID: {}\r\n", source.last_id);
    assert_eq!(EventSource::open(&client, "t", "", &headers).values(1), json!(["late"]));
}

#[test]
fn a_tail_ends_when_its_token_expires() {
    for settings in [&[][..], &[("connections.max.reauth.ms", "3600000")]] {
        let (broker, client) = crate::logins::start(settings);
        let now = std::time::UNIX_EPOCH.elapsed().unwrap().as_secs() as i64;
        let login = format!("Authorization: {}\r\n", crate::logins::token("admin", now + 100));
        let mut source = EventSource::open(&client, "t", "", &login);
        broker.advance_clock(Duration::from_secs(101));
        produce_values(&client.basic("admin", "root"), ["late"]);
        assert_eq!(source.next(), None);
    }
}

#[test]
fn a_tail_and_a_long_poll_end_when_their_user_is_deleted() {
    let (_broker, client) = crate::logins::start(&[("super.users", "User:admin;User:sam")]);
    let login = format!("Authorization: Basic {}\r\n", base64("sam:first"));
    let mut source = EventSource::open(&client, "t", "", &login);
    let admin = client.basic("admin", "root");
    let sam = client.basic("sam", "first");
    std::thread::scope(|scope| {
        let poll = scope.spawn(|| sam.read("t", "timeout=60000"));
        admin.wait_for_long_polls(2);
        let deleted = sam.send("DELETE", "/api/v1/users/sam", Body::empty()).unwrap();
        assert_eq!(deleted.status, 204);
        produce_values(&admin, ["late"]);
        assert_eq!(poll.join().unwrap().error(), (401, 40101));
    });
    assert_eq!(source.next(), None);
}

#[test]
fn only_a_tail_of_the_whole_topic_gains_new_partitions() {
    let (_broker, client) = start(&[]);
    let [mut whole, mut chosen] =
        ["", "partitions=1,2"].map(|query| EventSource::open(&client, "p", query, ""));
    let cluster = client.get("/v3/clusters").ok()["data"][0]["cluster_id"].clone();
    let path = format!("/v3/clusters/{}/topics/p", cluster.as_str().unwrap());
    let grow = json!({ "partitions_count": 4 }).to_string();
    client.with("content-type", "application/json").send("PATCH", &path, grow.into()).unwrap().ok();
    client.produce("p", json!([{ "partition": 3 }])).ok();
    client.produce("p", json!([{ "partition": 2 }])).ok();
    assert_eq!(chosen.expect("record")["partition"], 2);
    let mut partitions = [(); 2].map(|()| whole.expect("record")["partition"].as_i64());
    partitions.sort_unstable();
    assert_eq!(partitions, [Some(2), Some(3)]);
    assert_eq!(client.send("DELETE", &path, Body::empty()).unwrap().status, 204);
    assert_eq!((whole.expect("failure")["error_code"].clone(), whole.next()), (json!(40401), None));
}

#[test]
fn deleted_records_are_reported_and_a_bad_start_is_refused() {
    let (broker, client) = start(&[]);
    produce_values(&client, ["a", "b", "c"]);
    delete_records(&broker, 2);
    let mut source = EventSource::open(&client, "t", "offset=0&limit=1", "");
    let skipped = source.expect("skipped");
    assert_eq!((&skipped["offset"], &skipped["next_offset"]), (&json!(0), &json!(2)));
    assert_eq!(
        (source.values(1), source.expect("end")),
        (json!(["c"]), json!({ "reason": "limit" }))
    );
    assert_eq!(tail(&client, "offset=4").error(), (416, 41601));
    assert_eq!(tail(&client.with("last-event-id", "7"), "").error(), (400, 400));
}

#[test]
fn a_keep_alive_moves_the_id_past_filtered_records() {
    let (_broker, client) = start(&[]);
    produce_values(&client, ["a", "b"]);
    let reply = tail(&client.http2(), "offset=0&text=z&timeout=300");
    let id = reply.text().split_once(": keep-alive\nid: ").unwrap().1.lines().next().unwrap();
    produce_values(&client, ["c"]);
    assert_eq!(
        EventSource::open(&client, "t", &format!("cursor={id}"), "").values(1),
        json!(["c"])
    );
}

#[test]
fn a_client_that_stops_reading_holds_little_memory_and_misses_nothing() {
    let (_broker, client) = start(&[("highwater.memory.bytes", "8MiB")]);
    let mut stalled = EventSource::open(&client, "t", "", "");
    let value = "x".repeat(100_000);
    for _ in 0..30 {
        produce_values(&client, [&value; 4]);
    }
    assert_eq!(search(&client, "t", "order=newest&limit=1").ok()["records"][0]["offset"], 119);
    for offset in 0..120 {
        assert_eq!(stalled.expect("record")["offset"], offset);
    }
}

#[test]
fn streams_are_limited_and_end_at_shutdown() {
    let (broker, client) = start(&[("highwater.gateway.streams.max", "1")]);
    let first = EventSource::open(&client, "t", "", "");
    assert_eq!(tail(&client, "limit=0").error(), (429, 42902));
    client.wait_for_long_polls(1);
    drop(first);
    assert!((0..20_000).any(|_| tail(&client, "limit=0").status == 200), "the slot was not freed");
    let mut second = EventSource::open(&client, "t", "", "");
    broker.stop().unwrap();
    assert_eq!(second.next(), None);
}

#[test]
fn no_record_is_delivered_after_the_right_to_read_is_withdrawn() {
    let (broker, client) = start(&SECURED);
    let admin = client.basic("admin", "secret");
    assert_eq!(tail(&client.basic("pat", "secret"), "").error(), (403, 40301));
    add_acl(&broker, "pat", ALLOW, READ, (TOPIC, "t"));
    let login = format!("Authorization: Basic {}\r\n", base64("pat:secret"));
    let mut source = EventSource::open(&client, "t", "", &login);
    admin.wait_for_long_polls(1);
    add_acl(&broker, "pat", DENY, READ, (TOPIC, "t"));
    produce_values(&admin, ["secret"]);
    assert_eq!(
        (source.expect("failure")["error_code"].clone(), source.next()),
        (json!(40301), None)
    );
}

#[test]
fn the_fetch_quota_pauses_a_tail_and_ends_a_page() {
    let (broker, client) = start(&[]);
    for _ in 0..2 {
        produce_values(&client, ["x".repeat(200_000)]);
    }
    crate::quotas::set_quota(&broker, "consumer_byte_rate", Some(10.0));
    let page = search(&client, "t", "timeout=300").ok();
    assert_eq!((&page["stopped_by"], &page["remaining_offsets"]), (&json!("timeout"), &json!(1)));
    assert_eq!(search(&client, "t", "timeout=0").error(), (429, 42901));
    assert!(!tail(&client, "offset=0&timeout=100").text().contains("event: record"));
    let mut source = EventSource::open(&client, "t", "offset=1", "");
    crate::quotas::set_quota(&broker, "consumer_byte_rate", None);
    assert_eq!(source.expect("record")["offset"], 1);
}
