//! Delay topics.

use std::time::Duration;

use highwater::testing::TestBroker;
use kafka_protocol::messages::FetchRequest;

use super::{
    Fixture, HOUR_MS, INVALID_CONFIG, MINUTE_MS, NOTHING, START_MS, TIMEOUT, values, wait_until,
};
use crate::support::scheduling::{Message, decode, fetch_at};

const DELAY: &str = "highwater.delivery.delay.ms";

fn with_delay(delay: &str) -> Fixture {
    let fixture = Fixture::start();
    fixture.create("retry", &[(DELAY, delay)]);
    fixture
}

#[test]
fn each_record_appears_one_delay_after_its_append_whatever_its_timestamp() {
    let fixture = with_delay("1m");
    fixture.send("retry", &[Message { timestamp: 1, ..Message::new("old") }]);
    fixture.advance(10_000);
    fixture.send("retry", &[Message { timestamp: START_MS + HOUR_MS, ..Message::new("future") }]);
    assert_eq!(fixture.offsets("retry"), [0, 2], "ListOffsets ignores the delay");

    fixture.advance(49_999);
    assert_eq!(fixture.values("retry"), NOTHING);
    let committed = fetch_at("retry", 0, 0, Duration::ZERO).with_isolation_level(1);
    assert_eq!(fixture.connect().fetch(&committed).unwrap().0, []);
    fixture.advance(1);
    assert_eq!(fixture.values("retry"), ["old"]);
    assert_eq!(values(fixture.connect().fetch(&committed).unwrap().0), ["old"]);
    fixture.advance(10_000);
    assert_eq!(fixture.values("retry"), ["old", "future"]);
}

#[test]
fn a_long_poll_wakes_when_a_record_comes_due() {
    for session_epoch in [-1, 0] {
        let fixture = with_delay("1h");
        fixture.send("retry", &[Message::new("a")]);
        let mut consumer = fixture.connect();
        // The wait is longer than the connection's timeout.
        let request = fetch_at("retry", 0, 0, 10 * TIMEOUT).with_session_epoch(session_epoch);
        consumer.send(12, &request).unwrap();
        wait_until(|| fixture.metric("highwater_fetches_waiting") > 0.0);
        fixture.advance(HOUR_MS);
        let response = consumer.receive::<FetchRequest>(12).unwrap();
        let records = response.responses[0].partitions[0].records.clone().unwrap();
        assert_eq!(values(decode(&records).0), ["a"]);
    }
}

#[test]
fn a_restart_neither_shortens_nor_restarts_the_delay() {
    for end in [TestBroker::stop, TestBroker::crash] {
        let fixture = with_delay("1m");
        for value in ["a", "b", "c"] {
            fixture.send("retry", &[Message::new(value)]);
            fixture.advance(25_000);
        }
        end(&fixture.broker).unwrap();
        fixture.broker.restart().unwrap();
        assert_eq!(fixture.values("retry"), ["a"]);
        fixture.advance(9_999);
        assert_eq!(fixture.values("retry"), ["a"]);
        // Append times are restored to within a thousandth of the delay.
        fixture.advance(61);
        assert_eq!(fixture.values("retry"), ["a", "b"]);
        fixture.advance(24_940);
        assert_eq!(fixture.values("retry"), ["a", "b", "c"]);
    }
}

#[test]
fn a_change_of_the_delay_applies_to_hidden_records_only() {
    let fixture = Fixture::start();
    fixture.create("retry", &[]);
    fixture.send("retry", &[Message::new("before")]);
    assert_eq!(fixture.configure("retry", DELAY, "1m"), 0);
    fixture.send("retry", &[Message::new("visible")]);
    fixture.advance(MINUTE_MS);
    fixture.send("retry", &[Message::new("hidden")]);

    assert_eq!(fixture.configure("retry", DELAY, "1h"), 0);
    fixture.advance(MINUTE_MS);
    assert_eq!(fixture.values("retry"), ["before", "visible"]);
    assert_eq!(fixture.configure("retry", DELAY, "0"), 0);
    assert_eq!(fixture.values("retry"), ["before", "visible", "hidden"]);
}

#[test]
fn retention_counts_from_visibility() {
    let fixture = Fixture::start();
    fixture.create("by-time", &[(DELAY, "1h"), ("retention.ms", "60000")]);
    fixture.create("by-size", &[(DELAY, "1h"), ("retention.bytes", "0")]);
    fixture.send("by-time", &[Message::new("a")]);
    fixture.send("by-size", &[Message::new("a")]);
    fixture.advance(HOUR_MS - 1);
    assert_eq!(fixture.offsets("by-size"), [0, 1]);
    fixture.advance(MINUTE_MS);
    assert_eq!(fixture.values("by-time"), ["a"]);
    fixture.advance(2);
    assert_eq!([fixture.offsets("by-time"), fixture.offsets("by-size")], [[1, 1]; 2]);
}

#[test]
fn steps_of_the_wall_clock_are_counted_and_change_nothing() {
    for (step_ms, steps) in [(HOUR_MS, [1.0, 0.0]), (-HOUR_MS, [0.0, 1.0])] {
        let fixture = with_delay("1m");
        fixture.send("retry", &[Message::new("before")]);
        fixture.clock.step_wall_ms(step_ms);
        fixture.advance(1_000);
        fixture.send("retry", &[Message::new("after")]);
        assert_eq!(fixture.values("retry"), NOTHING);
        fixture.advance(59_000);
        assert_eq!(fixture.values("retry"), ["before"]);
        fixture.advance(1_000);
        assert_eq!(fixture.values("retry"), ["before", "after"]);
        wait_until(|| fixture.steps() == steps);
    }
}

#[test]
fn a_clock_that_is_behind_after_a_restart_hides_records_for_one_delay_at_most() {
    let fixture = with_delay("1m");
    fixture.send("retry", &[Message::new("a")]);
    fixture.broker.stop().unwrap();
    fixture.clock.step_wall_ms(-HOUR_MS);
    fixture.broker.restart().unwrap();
    assert_eq!(fixture.values("retry"), NOTHING);
    fixture.advance(MINUTE_MS);
    assert_eq!(fixture.values("retry"), ["a"]);
}

#[test]
fn contradicting_configs_are_rejected_with_the_reason() {
    let fixture = Fixture::start();
    let schedule = ("highwater.delivery.mode", "schedule");
    for (configs, reason) in [
        ([(DELAY, "1s"), ("message.timestamp.type", "CreateTime")], "use LogAppendTime"),
        ([(DELAY, "1s"), schedule], "cannot also be a delay topic"),
        ([("cleanup.policy", "compact,delete"), schedule], "cannot be compacted"),
        ([("highwater.delivery.target.topic", "a b"), schedule], "Not a valid topic name"),
    ] {
        let (code, message) = fixture.try_create("t", 1, &configs);
        assert_eq!(code, INVALID_CONFIG);
        assert!(message.contains(reason), "{message}");
    }
}

#[test]
fn records_that_a_lower_delay_releases_get_their_whole_retention_time() {
    for (delay, is_restarted) in [("1", false), ("0", true)] {
        let fixture = Fixture::start();
        fixture.create("retry", &[(DELAY, "1d"), ("retention.ms", "3600000")]);
        fixture.send("retry", &[Message::new("a")]);
        fixture.advance(2 * HOUR_MS);
        assert_eq!(fixture.configure("retry", DELAY, delay), 0);
        if is_restarted {
            fixture.broker.crash().unwrap();
            fixture.broker.restart().unwrap();
        }
        fixture.advance(HOUR_MS - MINUTE_MS);
        assert_eq!(fixture.values("retry"), ["a"]);
        fixture.advance(20 * MINUTE_MS);
        assert_eq!(fixture.offsets("retry"), [1, 1]);
    }
}

#[test]
fn internal_topics_refuse_delivery_configs() {
    let fixture = Fixture::start();
    for config in [(DELAY, "1s"), ("highwater.delivery.mode", "schedule")] {
        assert_eq!(fixture.try_create("__consumer_offsets", 1, &[config]).0, INVALID_CONFIG);
    }
    fixture.create("__consumer_offsets", &[]);
    assert_eq!(fixture.configure("__consumer_offsets", DELAY, "1s"), INVALID_CONFIG);
}
