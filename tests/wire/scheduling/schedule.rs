//! Schedule topics: validation, firing, replacing and cancelling, and their targets.

use highwater_config::Codec;
use highwater_records::builder::BatchTemplate;
use highwater_records::compress::Compression;
use highwater_types::{ProducerEpoch, ProducerId};
use kafka_protocol::messages::delete_records_request::{
    DeleteRecordsPartition, DeleteRecordsTopic,
};
use kafka_protocol::messages::{
    DeleteRecordsRequest, DeleteTopicsRequest, FindCoordinatorRequest, InitProducerIdRequest,
};

use super::{
    Fixture, HOUR_MS, MINUTE_MS, NOTHING, SCHEDULE, START_MS, TIMEOUT, values, wait_until,
};
use crate::member::text;
use crate::pipelining::topic_name;
use crate::support::requests::produce_batch;
use crate::support::scheduling::{Message, encode, fetch_at};
use crate::transactional::Producer;

const INVALID_TIMESTAMP: i16 = 32;
const POLICY_VIOLATION: i16 = 44;
const INVALID_RECORD: i16 = 87;

#[test]
fn records_fire_in_order_of_due_time_and_never_early() {
    for codec in [Codec::None, Codec::Zstd] {
        let fixture = Fixture::with_timers();
        let records = [
            Message::new("at").with("x-deliver-at", START_MS + 3_000),
            Message::new("rfc 3339").with("x-deliver-at", "2027-01-15T09:00:02+01:00"),
            Message::new("same time, later offset").with("x-deliver-after", "2s"),
            Message::new("iso 8601").with("x-deliver-after", "P1DT1S"),
            Message::new("past").with("x-deliver-at", 0),
        ];
        let compression = Compression::default_of(codec);
        let batch = encode(&records, BatchTemplate { compression, ..BatchTemplate::default() });
        assert_eq!(fixture.connect().produce("timers", batch).unwrap().error_code, 0);

        fixture.advance(1_999);
        assert_eq!(fixture.values("orders"), ["past"]);
        assert_eq!(fixture.metric("highwater_schedules_pending"), 4.0);
        fixture.advance(24 * HOUR_MS - 1_000);
        assert_eq!(fixture.values("orders"), ["past", "rfc 3339", "same time, later offset", "at"]);
        fixture.advance(1);
        assert_eq!(fixture.values("orders")[4..], ["iso 8601"]);
        let metrics =
            ["schedules_pending", "schedules_fired_total", "schedule_lateness_seconds_count"];
        assert_eq!(
            metrics.map(|name| fixture.metric(&format!("highwater_{name}"))),
            [0.0, 5.0, 5.0]
        );
    }
}

#[test]
fn a_record_fires_on_the_real_clock_and_wakes_a_long_poll() {
    let broker = highwater::testing::TestBroker::builder()
        .topic("orders", 1)
        .topic_with(highwater::testing::Topic::new("timers", 1).set(SCHEDULE.0, SCHEDULE.1))
        .start()
        .unwrap();
    let mut connection =
        crate::support::raw::Connection::open(broker.bootstrap_servers(), TIMEOUT).unwrap();
    let record = Message::after(50, "a").with("x-deliver-topic", "orders");
    let produced =
        connection.produce("timers", encode(&[record], BatchTemplate::default())).unwrap();
    let (fired, _) =
        connection.fetch(&fetch_at("orders", 0, 0, TIMEOUT).with_isolation_level(1)).unwrap();
    assert!(fired[0].timestamp >= produced.log_append_time_ms + 50, "{fired:?} {produced:?}");
}

#[test]
fn a_fired_record_keeps_its_content_and_names_its_origin() {
    let fixture = Fixture::with_timers();
    assert_eq!(fixture.try_create("wide", 64, &[]).0, 0);
    let own = vec![
        (
            "traceparent".to_owned(),
            Some(b"00-0af7651916cd43dd8448eb211c80319c-b7ad6b7169203331-01".to_vec()),
        ),
        ("binary".to_owned(), Some(vec![0, 255, 128])),
        ("binary".to_owned(), None),
    ];
    let record = Message { key: Some(b"abc".to_vec()), headers: own.clone(), ..Message::new("v") };
    let record = record
        .with("x-deliver-after", 500)
        .with("x-deliver-topic", "wide")
        .with("x-schedule-id", 1);
    let placed = Message::after(500, "placed")
        .with("x-deliver-topic", "wide")
        .with("x-deliver-partition", 7);
    fixture.send("timers", &[placed, record.with("x-scheduled-offset", "of an earlier firing")]);
    fixture.advance(800);

    let mut expected = Message {
        key: Some(b"abc".to_vec()),
        headers: own,
        timestamp: START_MS + 800,
        ..Message::new("v")
    };
    expected = expected
        .with("x-scheduled-topic", "timers")
        .with("x-scheduled-partition", 0)
        .with("x-scheduled-offset", 1);
    expected = expected
        .with("x-scheduled-created-at", START_MS)
        .with("x-scheduled-due-at", START_MS + 500);
    // Kafka's `UtilsTest` gives murmur2("abc").
    assert_eq!(fixture.connect().read_all("wide", 479_470_107 % 64).unwrap(), [expected]);
    assert_eq!(values(fixture.connect().read_all("wide", 7).unwrap()), ["placed"]);
}

#[test]
fn an_id_replaces_or_cancels_only_a_pending_record() {
    let fixture = Fixture::with_timers();
    let record =
        |delay_ms, value: &str, id: &str| Message::after(delay_ms, value).with("x-schedule-id", id);
    fixture.send("timers", &[record(10, "a1", "a"), record(10, "b1", "b"), record(10, "c1", "c")]);
    let unnamed = fixture.send("timers", &[Message::after(10, "unnamed")]);
    let by_offset = Message::default().with("x-schedule-offset", unnamed);
    fixture.send(
        "timers",
        &[record(20, "a2", "a"), Message::cancel("b"), Message::cancel("unknown"), by_offset],
    );
    fixture.advance(10);
    assert_eq!(fixture.values("orders"), ["c1"]);
    fixture.send("timers", &[record(5, "c2", "c"), record(6, "b2", "b")]);
    fixture.advance(10);
    assert_eq!(fixture.values("orders"), ["c1", "c2", "b2", "a2"]);
}

#[test]
fn a_record_that_has_expired_is_dropped_and_counted() {
    let fixture = Fixture::with_timers();
    let expiring =
        |value, at_ms: i64| Message::after(10, value).with("x-expires-at", START_MS + at_ms);
    fixture.send("timers", &[expiring("stale", 99), expiring("fresh", 100)]);
    fixture.advance(100);
    assert_eq!(fixture.values("orders"), ["fresh"]);
    assert_eq!(fixture.metric("highwater_schedules_expired_total"), 1.0);
    assert_eq!(fixture.metric("highwater_schedules_pending"), 0.0);
}

#[test]
fn an_invalid_record_is_refused_with_the_reason() {
    let fixture = Fixture::with_timers();
    fixture.create("compacted", &[("cleanup.policy", "compact")]);
    fixture.create("small", &[("max.message.bytes", "500")]);
    transactional_producer(&fixture, "creates the internal topic");
    let plain = || Message::new("v");
    let to = |topic| Message::after(1, "v").with("x-deliver-topic", topic);
    for (record, code, reason) in [
        (plain(), INVALID_RECORD, "needs the header x-deliver-at or x-deliver-after"),
        (
            plain().with("x-deliver-at", "noon"),
            INVALID_RECORD,
            "x-deliver-at must be Unix milliseconds or an RFC 3339 time, but it is 'noon'",
        ),
        (
            plain().with("x-deliver-at", "2027-01-15T08:00:00"),
            INVALID_RECORD,
            "x-deliver-at must be",
        ),
        (plain().with("x-deliver-at", START_MS / 1_000 + 3_600), INVALID_RECORD, "not seconds"),
        (plain().with("x-deliver-at", 20_270_115), INVALID_RECORD, "not seconds"),
        (
            Message::after(1, "v").with("x-expires-at", START_MS / 1_000),
            INVALID_RECORD,
            "not seconds",
        ),
        (plain().with("x-deliver-after", "-1s"), INVALID_RECORD, "x-deliver-after must be"),
        (plain().with("x-deliver-after", -1), INVALID_RECORD, "x-deliver-after must be"),
        (plain().with("x-deliver-after", "P1M"), INVALID_RECORD, "x-deliver-after must be"),
        (Message::after(1, "v").with("x-deliver-at", 1), INVALID_RECORD, "exclude each other"),
        (Message::after(1, "v").with("x-schedule-id", ""), INVALID_RECORD, "x-schedule-id must be"),
        (
            Message::after(1, "v").with("x-deliver-partition", 1),
            INVALID_RECORD,
            "has no partition 1",
        ),
        (
            Message::after(30 * 24 * HOUR_MS + 1, "v"),
            INVALID_TIMESTAMP,
            "highwater.delivery.max.delay.ms",
        ),
        (Message::after(i64::MAX, "v"), INVALID_TIMESTAMP, "highwater.delivery.max.delay.ms"),
        (to("missing"), INVALID_RECORD, "missing: the topic does not exist"),
        (to("timers"), INVALID_RECORD, "itself a schedule topic"),
        (to("__transaction_state"), INVALID_RECORD, "internal"),
        (to("compacted"), INVALID_RECORD, "needs a key"),
        (to("small").with("padding", "x".repeat(400)), INVALID_RECORD, "max.message.bytes"),
    ] {
        let batch =
            encode(&[Message::after(30 * 24 * HOUR_MS, "valid"), record], BatchTemplate::default());
        let response = fixture.connect().produce("timers", batch).unwrap();
        let message = response.error_message.unwrap_or_default();
        assert!(
            response.error_code == code && message.contains(reason),
            "{reason}: {} {message}",
            response.error_code
        );
        assert_eq!(
            response.record_errors.iter().map(|error| error.batch_index).collect::<Vec<_>>(),
            [1]
        );
    }
    assert_eq!(fixture.offsets("timers"), [0, 0]);
}

#[test]
fn a_huge_cancellation_is_refused() {
    let fixture = Fixture::with_timers();
    fixture.create(
        "wide",
        &[("highwater.delivery.mode", "schedule"), ("max.message.bytes", "4000000")],
    );
    let cancellation = Message::cancel("a").with("padding", "x".repeat(2 << 20));
    let batch = encode(&[cancellation], BatchTemplate::default());
    let response = fixture.connect().produce("wide", batch).unwrap();
    assert_eq!(response.error_code, INVALID_RECORD);
    assert!(response.error_message.unwrap().contains("The cancellation has"));
}

fn transactional_producer(fixture: &Fixture, name: &str) -> Producer {
    let mut connection = fixture.connect();
    let transactional_id = text(name).into();
    let find =
        FindCoordinatorRequest::default().with_key_type(1).with_coordinator_keys(vec![text(name)]);
    assert_eq!(connection.call(4, &find).unwrap().coordinators[0].error_code, 0);
    let init = InitProducerIdRequest::default()
        .with_transactional_id(Some(text(name).into()))
        .with_transaction_timeout_ms(HOUR_MS as i32);
    let response = connection.call(4, &init).unwrap();
    assert_eq!(response.error_code, 0);
    Producer { transactional_id, id: response.producer_id.0, epoch: response.producer_epoch }
}

/// Begins a transaction with one batch for the topic `timers`.
pub(super) fn begin(fixture: &Fixture, name: &str, records: &[Message]) -> Producer {
    let producer = transactional_producer(fixture, name);
    let mut connection = fixture.connect();
    connection.call(3, &producer.add("timers", 0)).unwrap();
    let template = BatchTemplate {
        transactional: true,
        producer_id: ProducerId::new(producer.id),
        producer_epoch: ProducerEpoch::new(producer.epoch),
        base_sequence: 0,
        ..BatchTemplate::default()
    };
    let request = produce_batch("timers", 0, encode(records, template))
        .with_transactional_id(Some(producer.transactional_id.clone()));
    assert_eq!(
        connection.call(9, &request).unwrap().responses[0].partition_responses[0].error_code,
        0
    );
    producer
}

/// Ends a transaction, and waits for its marker. Nothing else may append meanwhile.
pub(super) fn end(fixture: &Fixture, producer: &Producer, is_commit: bool) {
    let before = fixture.offsets("timers");
    assert_eq!(fixture.connect().call(3, &producer.end(is_commit)).unwrap().error_code, 0);
    wait_until(|| fixture.offsets("timers") != before);
    fixture.advance(0);
}

#[test]
fn only_committed_records_count_and_an_open_transaction_blocks_nothing() {
    let fixture = Fixture::with_timers();
    let named =
        |delay_ms, value: &str| Message::after(delay_ms, value).with("x-schedule-id", &value[..1]);
    fixture.send("timers", &[named(MINUTE_MS, "kept"), named(MINUTE_MS, "gone")]);
    let aborted = begin(&fixture, "aborted", &[Message::after(0, "aborted"), Message::cancel("k")]);
    let committed = begin(
        &fixture,
        "committed",
        &[Message::after(0, "committed"), Message::cancel("g"), named(0, "old")],
    );
    fixture.send("timers", &[Message::after(0, "plain"), named(MINUTE_MS, "overtook")]);
    // Past a checkpoint, which must remember the open transactions.
    fixture.advance(0);
    fixture.advance(MINUTE_MS - 1);
    fixture.broker.restart().unwrap();
    assert_eq!(fixture.values("orders"), ["plain"]);

    end(&fixture, &aborted, false);
    end(&fixture, &committed, true);
    fixture.advance(1);
    assert_eq!(fixture.values("orders"), ["plain", "committed", "kept", "overtook"]);
    let states = [
        (2, "aborted"),
        (1, "cancelled by offset 5"),
        (6, "replaced by offset 8"),
        (4, "fired to orders-0 at offset 1"),
    ];
    for (offset, state) in states {
        let listed =
            fixture.run(&format!("schedule list timers --partition 0 --offset {offset}")).unwrap();
        assert!(listed.trim_end().ends_with(state), "{listed}");
    }
}

#[test]
fn a_missing_target_blocks_only_its_own_records_and_shows_in_health() {
    let fixture = Fixture::with_timers();
    fixture.create("flaky", &[]);
    let flaky = |delay_ms, value| Message::after(delay_ms, value).with("x-deliver-topic", "flaky");
    fixture.send("timers", &[flaky(30, "third"), flaky(10, "first"), Message::after(20, "other")]);
    let delete = DeleteTopicsRequest::default().with_topic_names(vec![topic_name("flaky")]);
    assert_eq!(fixture.connect().call(5, &delete).unwrap().responses[0].error_code, 0);
    fixture.advance(MINUTE_MS);
    assert_eq!(fixture.values("orders"), ["other"]);
    let health = fixture.http("/readyz");
    assert!(
        health.contains(" 200 ")
            && health.contains("'flaky' of timers-0")
            && health.contains("does not exist"),
        "{health}"
    );
    assert_eq!(fixture.metric("highwater_schedule_blocked_targets"), 1.0);

    fixture.create("flaky", &[]);
    fixture.send(
        "timers",
        &[Message::new("second")
            .with("x-deliver-at", START_MS + 20)
            .with("x-deliver-topic", "flaky")],
    );
    fixture.advance(2_000);
    assert_eq!(fixture.values("flaky"), ["first", "second", "third"]);
    assert!(!fixture.http("/readyz").contains("flaky"));
    assert_eq!(fixture.metric("highwater_schedule_blocked_targets"), 0.0);
}

/// Returns the error code.
pub(super) fn delete_records(fixture: &Fixture, topic: &str, before: i64) -> i16 {
    delete_records_within(fixture, topic, before, 60_000)
}

pub(super) fn delete_records_within(
    fixture: &Fixture,
    topic: &str,
    before: i64,
    timeout_ms: i32,
) -> i16 {
    let partition = DeleteRecordsPartition::default().with_offset(before);
    let topic =
        DeleteRecordsTopic::default().with_name(topic_name(topic)).with_partitions(vec![partition]);
    let request =
        DeleteRecordsRequest::default().with_topics(vec![topic]).with_timeout_ms(timeout_ms);
    fixture.connect().call(2, &request).unwrap().topics[0].partitions[0].error_code
}

#[test]
fn neither_retention_nor_delete_records_takes_a_pending_record() {
    let fixture = Fixture::with_timers();
    for (key, value) in
        [("retention.ms", "1000"), ("retention.bytes", "0"), ("internal.segment.bytes", "200")]
    {
        assert_eq!(fixture.configure("timers", key, value), 0);
    }
    let delete_before = |offset| delete_records(&fixture, "timers", offset);
    let padded = |delay_ms, value| Message::after(delay_ms, value).with("padding", "x".repeat(60));
    fixture.send("timers", &[padded(1, "soon")]);
    let late = fixture.send("timers", &[padded(HOUR_MS, "late")]);
    fixture.advance(MINUTE_MS);
    fixture.broker.restart().unwrap();
    fixture.advance(MINUTE_MS);
    assert_eq!(fixture.offsets("timers")[0], late);
    assert_eq!([late, late + 1, -1].map(delete_before), [0, POLICY_VIOLATION, POLICY_VIOLATION]);

    fixture.advance(HOUR_MS);
    assert_eq!(fixture.values("orders"), ["soon", "late"]);
    assert_eq!(delete_before(-1), 0);
    fixture.broker.restart().unwrap();
    assert_eq!(fixture.values("orders"), ["soon", "late"]);
}

#[test]
fn the_mode_can_be_switched_on_and_off() {
    let fixture = Fixture::start();
    fixture.create("orders", &[]);
    fixture.create("timers", &[("highwater.delivery.target.topic", "orders")]);
    fixture.send("timers", &[Message::new("from before, without headers")]);
    assert_eq!(fixture.configure("timers", SCHEDULE.0, "schedule"), 0);
    fixture.send("timers", &[Message::after(1, "a"), Message::after(100, "b")]);
    fixture.advance(1);
    assert_eq!(fixture.configure("timers", SCHEDULE.0, "immediate"), 0);
    wait_until(|| fixture.metric("highwater_schedules_pending") == 0.0);
    fixture.advance(100);
    assert_eq!(fixture.values("orders"), ["a"]);
    assert_eq!(fixture.configure("timers", SCHEDULE.0, "schedule"), 0);
    fixture.advance(0);
    assert_eq!(fixture.values("orders"), ["a", "b"]);
}

#[test]
fn the_commands_list_and_cancel_pending_records() {
    let fixture = Fixture::with_timers();
    let named = |delay_ms, id| Message::after(delay_ms, "v").with("x-schedule-id", id);
    fixture.send(
        "timers",
        &[named(2_000, "b"), named(1_000, "a\n"), Message::after(3_000, "unnamed")],
    );
    let listed = fixture.run("schedule list timers").unwrap();
    let rows: Vec<_> =
        listed.lines().skip(1).map(|line| line.split_whitespace().collect::<Vec<_>>()).collect();
    assert_eq!(rows.iter().map(|row| row[2]).collect::<Vec<_>>(), ["1", "0", "2"], "{listed}");
    assert_eq!(rows[1], ["2027-01-15T08:00:02.000Z", "0", "0", "b", "orders", "pending"]);

    assert!(
        fixture
            .run("schedule cancel timers --id b")
            .unwrap()
            .starts_with("cancelled timers-0 offset 0")
    );
    fixture.run("schedule cancel timers --partition 0 --offset 2").unwrap();
    assert!(
        fixture
            .run("schedule cancel timers --id b")
            .unwrap_err()
            .contains("no such record is pending")
    );
    assert!(fixture.run("schedule list orders").unwrap_err().contains("not a schedule topic"));
    fixture.advance(3_000);
    assert_eq!(fixture.values("orders"), ["v"]);
    let all: serde_json::Value =
        serde_json::from_str(&fixture.run("schedule list timers --all --output json").unwrap())
            .unwrap();
    assert_eq!(
        all[0]["firedTo"],
        serde_json::json!({"topic": "orders", "partition": 0, "offset": 0})
    );
    assert_eq!([&all[1]["state"], &all[2]["state"]], ["cancelled"; 2]);
    assert_eq!(
        fixture.run("schedule list timers").unwrap().lines().skip(1).collect::<Vec<_>>(),
        NOTHING
    );
}

#[test]
fn a_backlog_that_outlasts_the_pause_of_its_target_blocks_no_other_record() {
    let fixture = Fixture::with_timers();
    fixture.create("gone", &[]);
    let lost = |_| Message::after(10, "lost").with("x-deliver-topic", "gone");
    let backlog: Vec<_> = (0..2_000).map(lost).collect();
    for _ in 0..12 {
        fixture.send("timers", &backlog);
    }
    fixture.send("timers", &[Message::after(20, "behind")]);
    fixture.run("topic delete gone").unwrap();
    fixture.clock.advance_ms(10);
    // Wakes the scheduler.
    fixture.send("timers", &[Message::after(20, "behind")]);
    let deadline = std::time::Instant::now() + super::TIMEOUT;
    while fixture.values("orders").is_empty() {
        assert!(std::time::Instant::now() < deadline, "the records behind the backlog starve");
        fixture.clock.advance_ms(MINUTE_MS);
    }
}

#[test]
fn records_without_a_key_keep_their_order_while_a_partition_fails() {
    let fixture = Fixture::with_timers();
    assert_eq!(fixture.try_create("wide", 2, &[]).0, 0);
    let obstacle = fixture.directory.path().join("wide-0");
    std::fs::write(&obstacle, "").unwrap();
    let values: Vec<_> = (0..12).map(|number| format!("{number:02}")).collect();
    for value in &values {
        fixture.send("timers", &[Message::after(10, value).with("x-deliver-topic", "wide")]);
        // Less than the pause of a blocked target.
        fixture.advance(20);
    }
    std::fs::remove_file(&obstacle).unwrap();
    fixture.advance(MINUTE_MS);
    let mut fired = Vec::new();
    for partition in 0..2 {
        let read = super::values(fixture.connect().read_all("wide", partition).unwrap());
        assert!(read.is_sorted(), "{read:?}");
        fired.extend(read);
    }
    fired.sort();
    assert_eq!(fired, values);
}

#[test]
fn a_record_that_its_target_no_longer_accepts_blocks_no_other_record() {
    let fixture = Fixture::with_timers();
    assert_eq!(fixture.try_create("wide", 4, &[]).0, 0);
    let to_wide = |value| Message::after(10, value).with("x-deliver-topic", "wide");
    let with_key = |message| Message { key: Some(b"k".to_vec()), ..message };
    let misplaced = with_key(to_wide("misplaced").with("x-deliver-partition", 3));
    fixture.send("timers", &[misplaced, to_wide("keyless"), with_key(to_wide("ordinary"))]);
    fixture.run("topic delete wide").unwrap();
    fixture.create("wide", &[("cleanup.policy", "compact")]);
    fixture.advance(MINUTE_MS);
    assert_eq!(fixture.values("wide"), ["ordinary"]);
    let health = fixture.http("/readyz");
    for text in [
        "partition 3 of the target 'wide' of timers-0: its due records stay pending, the first at offset 0",
        "the first at offset 1: they have no key, and the topic is compacted",
    ] {
        assert!(health.contains(text), "{health}");
    }

    assert_eq!(fixture.configure("wide", "cleanup.policy", "delete"), 0);
    fixture.advance(MINUTE_MS);
    assert_eq!(fixture.values("wide"), ["ordinary", "keyless"]);
}

/// They are read again only to find the expired ones, so an expiry shows when that has happened.
#[test]
fn a_backlog_for_a_missing_partition_is_read_again_only_after_its_pause_or_a_remedy() {
    const RECORDS: usize = 2_000;
    let fixture = Fixture::with_timers();
    assert_eq!(fixture.try_create("wide", 2, &[]).0, 0);
    let misplaced = || {
        let message = Message { key: Some(b"k".to_vec()), ..Message::after(10, "v") };
        message.with("x-deliver-topic", "wide").with("x-deliver-partition", 1)
    };
    fixture.send("timers", &vec![misplaced(); RECORDS]);
    fixture.send("timers", &[misplaced().with("x-expires-at", START_MS + 500)]);
    fixture.run("topic delete wide").unwrap();
    fixture.create("wide", &[]);
    fixture.advance(10);
    let pending = || fixture.metric("highwater_schedules_pending") as usize;

    fixture.create("unrelated", &[]);
    fixture.advance(10_000);
    assert_eq!(pending(), RECORDS + 1);
    fixture.advance(12_000);
    assert_eq!(pending(), RECORDS);

    fixture.run("topic add-partitions wide --total 2").unwrap();
    fixture.advance(2_000);
    assert_eq!(pending(), 0);
}
