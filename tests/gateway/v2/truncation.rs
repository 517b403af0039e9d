//! Consumers and tails that have read records which `highwater mirror start --truncate` replaces.

use std::ops::Range;

use kafka_protocol::messages::OffsetCommitRequest;
use kafka_protocol::messages::offset_commit_request::{
    OffsetCommitRequestPartition, OffsetCommitRequestTopic,
};
use kafka_protocol::protocol::StrBytes;
use tempfile::NamedTempFile;

use super::*;
use crate::client::base64;
use crate::process::run_command;
use crate::raw::Connection;

/// The offset from which the standby has records of its own.
const COMMON_END: i64 = 3;
const DRILL_END: i64 = 6;

/// A standby that was promoted, and has been written to, while its primary is still running.
struct Drill {
    primary: TestBroker,
    standby: TestBroker,
    to_primary: Client,
    to_standby: Client,
    _file: NamedTempFile,
}

impl Drill {
    fn start() -> Self {
        let drill = Self::before_promotion();
        run(&drill.standby, "mirror stop");
        write_range(&drill.to_standby, COMMON_END..DRILL_END);
        drill
    }

    fn before_promotion() -> Self {
        let (primary, to_primary) = crate::start(&[]);
        let file = mirror_file(&primary);
        let (standby, to_standby) = start_mirror(&file);
        let drill = Self { primary, standby, to_primary, to_standby, _file: file };
        write_range(&drill.to_primary, 0..COMMON_END);
        drill.await_end(COMMON_END);
        drill
    }

    /// The primary's log then ends at `end`, and the standby is its copy.
    fn undo(&self, end: i64) {
        write_range(&self.to_primary, COMMON_END..end);
        run(&self.standby, "mirror start --truncate");
        self.await_end(end);
    }

    fn await_end(&self, end: i64) {
        let offsets = || self.to_standby.get("/topics/t/partitions/0/offsets").json();
        eventually(|| offsets()["end_offset"] == end);
    }

    fn consumer(&self) -> Instance {
        let instance = Instance::create(&self.to_standby, json!({}));
        instance.set("/assignments", first_partition());
        instance
    }
}

fn mirror_file(source: &TestBroker) -> NamedTempFile {
    let file = NamedTempFile::new().unwrap();
    std::fs::write(&file, format!("bootstrap.servers={}", source.bootstrap_servers())).unwrap();
    file
}

fn start_mirror(file: &NamedTempFile) -> (TestBroker, Client) {
    let builder = TestBroker::builder()
        .set("highwater.gateway.listen", "127.0.0.1:0")
        .set("highwater.mirror.config", file.path().to_str().unwrap())
        .set("mirror.metadata.refresh.interval.ms", "50");
    let broker = builder.start().unwrap();
    let client = Client::of(&broker);
    (broker, client)
}

fn run(broker: &TestBroker, words: &str) {
    let line = format!("{words} --broker {}", broker.bootstrap_servers());
    run_command(&Vec::from_iter(line.split(' ')), "");
}

fn write_range(client: &Client, offsets: Range<i64>) {
    offsets.for_each(|offset| write(client, "t", 0, &[&offset.to_string()]));
}

/// Returns the names, ids and data of a tail's events.
fn tail(client: &Client, query: &str) -> Vec<(String, String, Value)> {
    let reply = client.get(&format!("/api/v1/topics/t/tail?{query}"));
    let events = reply.text().split("\n\n").filter_map(|event| {
        let field = |name| event.lines().find_map(|line| line.strip_prefix(name));
        Some((field("event: ")?.into(), field("id: ")?.into(), field("data: ")?.parse().ok()?))
    });
    events.collect()
}

fn offsets_in(range: Range<i64>) -> Value {
    range.collect()
}

/// The new log ends before the readers' position, at it, or beyond it.
const ENDS: [i64; 3] = [COMMON_END + 1, DRILL_END, DRILL_END + 2];

#[test]
fn a_tail_resumes_at_the_first_replaced_record_from_any_of_its_ids() {
    for end in ENDS {
        let drill = Drill::start();
        let read = tail(&drill.to_standby, &format!("offset=earliest&limit={DRILL_END}"));
        let idle = tail(&drill.to_standby, "limit=0");
        let positions = (0..=DRILL_END).chain([DRILL_END; 3]);
        assert_eq!(read.len() + idle.len(), positions.clone().count());
        drill.undo(end);
        for ((_, id, _), position) in read.iter().chain(&idle).zip(positions) {
            let from = position.min(COMMON_END);
            let query = format!("cursor={id}&limit={}&timeout=30000", end - from);
            let events = tail(&drill.to_standby, &query);
            let offsets = |wanted: &str| {
                let named = events.iter().filter(|(name, ..)| name == wanted);
                Value::from_iter(named.map(|(.., data)| data["offset"].clone()))
            };
            assert_eq!(offsets("record"), offsets_in(from..end), "{id}");
            let truncation = (from < position).then_some(from);
            assert_eq!(offsets("truncated"), Value::from_iter(truncation), "{id}");
        }
        for ((_, id, _), position) in read.iter().zip(0..=DRILL_END) {
            let path = format!("/api/v1/topics/t/tail?cursor={id}&limit=1&timeout=30000");
            let is_refused = drill.to_primary.get(&path).text().contains(r#""error_code":41601"#);
            assert_eq!(is_refused, position > COMMON_END, "{id}");
        }
    }
}

#[test]
fn a_tail_gets_past_replaced_records_that_have_been_deleted_since() {
    for start in COMMON_END..=DRILL_END + 1 {
        let drill = Drill::start();
        let (_, id, _) = tail(&drill.to_standby, "limit=0").remove(0);
        drill.undo(DRILL_END + 2);
        run(&drill.standby, "mirror stop");
        run(&drill.standby, &format!("topic trim t --before {start} --execute"));
        let events = tail(&drill.to_standby, &format!("cursor={id}&limit=1&timeout=30000"));
        let (.., record) = events.iter().find(|(name, ..)| name == "record").unwrap();
        assert_eq!(record["offset"], start);
    }
}

#[test]
fn a_standby_that_is_behind_takes_no_cursor_back_until_it_is_promoted() {
    let drill = Drill::before_promotion();
    drill.standby.stop().unwrap();
    write_range(&drill.to_primary, COMMON_END..DRILL_END);
    let (_, id, _) = tail(&drill.to_primary, "limit=0").remove(0);
    // The standby has not heard of the epoch of these records.
    drill.primary.stop().unwrap();
    drill.primary.restart().unwrap();
    let to_primary = Client::of(&drill.primary);
    write_range(&to_primary, DRILL_END..DRILL_END + 1);
    let (_, later_id, _) = tail(&to_primary, "limit=0").remove(0);
    drill.primary.stop().unwrap();
    drill.standby.restart().unwrap();
    let client = Client::of(&drill.standby);
    let resume = |id| client.get(&format!("/api/v1/topics/t/tail?cursor={id}&timeout=100"));
    for behind in [&id, &later_id].map(resume) {
        assert!(behind.text().contains(r#""error_code":503"#), "{}", behind.text());
        assert!(!behind.text().contains("truncated"));
    }
    run(&drill.standby, "mirror stop --force");
    for promoted in [&id, &later_id].map(resume) {
        assert!(promoted.text().contains(&format!(r#""offset":{COMMON_END}"#)));
    }
}

#[test]
fn a_copy_that_never_had_the_records_of_a_cursor_refuses_it() {
    let drill = Drill::start();
    let (_, id, _) = tail(&drill.to_standby, "limit=0").remove(0);
    write_range(&drill.to_primary, COMMON_END..DRILL_END + 1);
    // Two promotions take another mirror's leader epoch beyond that of the drill.
    let file = mirror_file(&drill.primary);
    let (other, client) = start_mirror(&file);
    for words in ["mirror stop", "mirror start", "mirror stop"] {
        run(&other, words);
    }
    let reply = client.get(&format!("/api/v1/topics/t/tail?cursor={id}&timeout=30000&limit=1"));
    assert!(reply.text().contains(r#""error_code":41601"#), "{}", reply.text());
}

#[test]
fn a_mirror_accepts_a_cursor_of_an_epoch_that_compaction_has_removed() {
    let (primary, _) = crate::start(&[("log.cleaner.backoff.ms", "10")]);
    let compacted = "cleanup.policy=compact --set segment.ms=1 --set min.cleanable.dirty.ratio=0";
    run(&primary, &format!("topic alter t --set {compacted}"));
    let put = |key: &str| {
        let record = json!([{ "key": base64(key), "value": "" }]);
        Client::of(&primary).produce("t", record).ok();
    };
    // Each restart begins an epoch. The second one has only the offsets 1 and 2.
    for keys in [&["kept"][..], &["replaced"; 2]] {
        keys.iter().copied().for_each(put);
        primary.stop().unwrap();
        primary.restart().unwrap();
    }
    let client = Client::of(&primary);
    let (_, id, _) = tail(&client, "offset=2&limit=0").remove(0);
    eventually(|| {
        put("replaced");
        client.read("t", "offset=1").ok()[0]["offset"].as_i64() > Some(2)
    });
    let file = mirror_file(&primary);
    let (mirror, client) = start_mirror(&file);
    run(&mirror, "mirror stop");
    let events = tail(&client, &format!("cursor={id}&limit=1&timeout=30000"));
    assert_eq!(Vec::from_iter(events.iter().map(|(name, ..)| name)), ["open", "record", "end"]);
}

#[test]
fn auto_commit_saves_a_position_that_has_returned_to_its_offset() {
    let drill = Drill::start();
    let consumer = Instance::create(&drill.to_standby, json!({ "auto.commit.enable": "true" }));
    consumer.set("/assignments", first_partition());
    assert_eq!(consumer.offsets(""), offsets_in(0..DRILL_END));
    assert_eq!(consumer.offsets(""), json!([]));
    eventually(|| consumer.committed() == json!([DRILL_END]));
    drill.undo(DRILL_END);
    assert_eq!(column(&consumer.poll().ok(), "offset"), offsets_in(COMMON_END..DRILL_END));
    assert_eq!(consumer.send_empty("DELETE", "").status, 204);
    assert_eq!(drill.consumer().committed(), json!([DRILL_END]));
}

#[test]
fn a_cursor_without_an_epoch_continues_at_its_offset() {
    let (_broker, client) = crate::start(&[]);
    write_range(&client, 0..2);
    let (_, id, _) = tail(&client, "limit=0").remove(0);
    let (topic_id, _) = id.split_once('.').unwrap();
    assert_eq!(tail(&client, &format!("cursor={topic_id}.0-1&limit=1"))[1].2["offset"], 1);
}

#[test]
fn a_consumer_continues_at_the_first_replaced_record_however_it_got_its_position() {
    for end in ENDS {
        let drill = Drill::start();
        let [reader, seeker, committer] = [(); 3].map(|()| drill.consumer());
        seeker.set("/positions/end", first_partition());
        for consumer in [&reader, &committer] {
            assert_eq!(consumer.offsets(""), offsets_in(0..DRILL_END));
        }
        drill.undo(end);
        committer.send_empty("POST", "/offsets").ok();
        assert_eq!(committer.committed(), json!([COMMON_END]));
        for consumer in [reader, seeker, drill.consumer()] {
            assert_eq!(column(&consumer.poll().ok(), "offset"), offsets_in(COMMON_END..end));
        }
    }
}

#[test]
fn a_consumer_ignores_a_committed_epoch_that_the_partition_never_had() {
    let (broker, client) = crate::start(&[]);
    write_range(&client, 0..3);
    let partition = OffsetCommitRequestPartition::default()
        .with_committed_offset(1)
        .with_committed_leader_epoch(99);
    let topic = OffsetCommitRequestTopic::default().with_name(StrBytes::from("t").into());
    let commit = OffsetCommitRequest::default()
        .with_group_id(StrBytes::from("g").into())
        .with_topics(vec![topic.with_partitions(vec![partition])]);
    let consumer = Instance::create(&client, json!({}));
    consumer.set("/assignments", first_partition());
    assert_eq!(consumer.committed(), json!([]));
    let mut connection = Connection::open(broker.bootstrap_servers(), TIMEOUT).unwrap();
    assert_eq!(connection.call(8, &commit).unwrap().topics[0].partitions[0].error_code, 0);
    assert_eq!(column(&consumer.poll().ok(), "offset"), json!([1, 2]));
}
