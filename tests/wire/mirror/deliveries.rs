//! Schedule topics and delay topics.

use std::time::Duration;

use highwater::testing::{ErrorCode, Fault};

use super::node::{Node, wait_for};
use crate::support::scheduling::Message;

const HOUR: Duration = Duration::from_secs(3_600);

/// The topic `timers` has a record for each of the next two hours, and the target `t`.
fn scheduling() -> (Node, Node) {
    let source = Node::with_topic();
    source.run(
        "topic create timers --set highwater.delivery.mode=schedule \
         --set highwater.delivery.target.topic=t",
    );
    let records = [Message::after(3_600_000, "first"), Message::after(7_200_000, "second")];
    source.try_produce("timers", &records).unwrap();
    let mirror = source.mirror();
    mirror.await_copy_of(&source);
    (source, mirror)
}

/// Both records must have fired, each once. A later one shows that no other is still to fire.
fn assert_each_fires_once(node: &Node) {
    node.advance_clock(3 * HOUR);
    node.try_produce("timers", &[Message::after(0, "last")]).unwrap();
    let fired = wait_for(|| node.values("t"), |values| values.iter().any(|value| value == "last"));
    assert_eq!(fired, ["first", "second", "last"]);
}

#[test]
fn a_read_only_schedule_topic_does_not_fire_and_is_promoted_with_its_target() {
    let (source, mirror) = scheduling();
    mirror.advance_clock(3 * HOUR);
    source.advance_clock(HOUR);
    wait_for(|| source.values("t"), |values| values.len() == 1);
    mirror.await_copy_of(&source);
    mirror.run("mirror stop --topics timers");
    assert_eq!(mirror.row("t")["state"], "STOPPED");
    assert_each_fires_once(&mirror);
}

#[test]
fn a_record_fires_once_whichever_of_its_two_topics_a_failover_finds_behind() {
    for (behind, ahead) in [("timers", "t"), ("t", "timers")] {
        let (source, mirror) = scheduling();
        let end = mirror.row(ahead)["destinationOffset"].as_i64().unwrap();
        let failure = Fault::error(ErrorCode::KafkaStorageError).api("Fetch").topic(behind);
        source.inject(failure.client_id("highwater-mirror").always()).unwrap();
        mirror.await_error(behind, "MIRRORING", "");
        source.advance_clock(HOUR);
        // The copy, or the intent without its outcome.
        mirror.await_end(ahead, end + 1);
        if ahead == "timers" {
            mirror.await_error(ahead, "MIRRORING", "waiting for its target t-0");
        }
        source.crash().unwrap();
        mirror.run("mirror stop --force");
        assert_each_fires_once(&mirror);
    }
}

#[test]
fn a_standby_has_the_records_that_a_delay_topic_still_hides() {
    let source = Node::start(&[]);
    source.run("topic create t --set highwater.delivery.delay.ms=3600000");
    source.produce("t", &["hidden"]);
    let mirror = source.mirror();
    mirror.await_end("t", 1);
    mirror.run("mirror stop");
    assert_eq!(mirror.connect().read_all("t", 0).unwrap(), []);
    mirror.advance_clock(HOUR);
    wait_for(|| mirror.values("t"), |values| *values == ["hidden"]);
}

#[test]
fn a_schedule_topic_is_not_started_without_its_target_nor_the_target_without_it() {
    let source = Node::with_topic();
    source.run(
        "topic create timers --set highwater.delivery.mode=schedule \
         --set highwater.delivery.target.topic=t",
    );
    let mirror = source.mirror();
    mirror.run("mirror stop");
    mirror.assert_refuses("mirror start --topics t", &["add timers to --topics"]);
    mirror.assert_refuses("mirror start --topics timers", &["add t to --topics"]);
    assert!(mirror.run("mirror start --topics t,timers").contains("2 topics"));
}
