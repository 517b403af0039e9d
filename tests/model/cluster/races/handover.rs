//! Races in the hand-over, the adoption and the fencing.

use highwater_records::builder::BatchTemplate;
use highwater_types::{ProducerEpoch, ProducerId};

use super::stage::Stage;
use crate::client::data::Isolation;
use crate::client::{TopicPartition, admin, messages};
use crate::cluster::calls::{Call, Object};
use crate::cluster::gates::Pace;
use crate::cluster::process::Ending;
use crate::cluster::traps::Catch;
use crate::cluster::writers::PLAIN;
use crate::support::scheduling::Message;
use crate::support::simulated_disk::SimulatedDisk;

/// A partition goes back and forth, and its producer continues while each leader uploads it.
pub fn slow_release(stage: &mut Stage<'_>) -> Option<()> {
    stage.gather(stage.controller)?;
    let mut brokers = [stage.first, stage.second];
    stage.move_to(PLAIN, brokers[0])?;
    for _ in 0..3 {
        stage.until_written(3)?;
        let upload = stage.trap_next(brokers[0], Call::Put(Object::Adopted));
        stage.assign(PLAIN, brokers[1])?;
        stage.until_caught(upload)?;
        stage.pass(300);
        stage.open(upload);
        brokers.reverse();
    }
    stage.until_written(3)
}

/// One broker has read a log for its adoption when another adopts and extends it.
pub fn two_adopters(stage: &mut Stage<'_>) -> Option<()> {
    let slow = stage.first;
    stage.gather(stage.controller)?;
    let read = stage.trap_next(slow, Call::Read(Object::Adopted));
    stage.assign(PLAIN, slow)?;
    stage.until_caught(read)?;
    stage.move_to(PLAIN, stage.second)?;
    stage.until_written(3)?;
    stage.open(read);
    stage.pass(300);
    stage.move_to(PLAIN, slow)?;
    stage.until_written(3)
}

/// An adopter commits after the leader has written summaries, and has taken the partition back.
pub fn late_adopter(stage: &mut Stage<'_>) -> Option<()> {
    stage.gather(stage.controller)?;
    let commit = stage.trap_all(stage.first, Call::TakeLock);
    stage.assign(PLAIN, stage.first)?;
    stage.until_caught(commit)?;
    stage.pass(500);
    stage.skip(4_500);
    assert!(stage.until_written(3).is_some(), "a partition waits for its adopter");
    stage.open(commit);
    stage.move_to(PLAIN, stage.first)?;
    stage.until_written(1)
}

/// The log object that refers to the adopted logs is slow.
pub fn slow_reference(stage: &mut Stage<'_>) -> Option<()> {
    stage.gather(stage.controller)?;
    // Its summary for the partitions that it has given up makes the next adoption an ordinary one.
    stage.skip(12_000);
    let reference = stage.trap_all(stage.first, Call::Put(Object::OfWal));
    stage.assign(PLAIN, stage.first)?;
    stage.until_caught(reference)?;
    stage.pass(300);
    stage.open(reference);
    stage.until_written(1)
}

/// A partition returns to a broker whose write-ahead log still has it, and has been tiered since.
pub fn return_before_a_summary(stage: &mut Stage<'_>) -> Option<()> {
    stage.gather(stage.controller)?;
    for next in [stage.first, stage.second].repeat(3) {
        stage.move_to(PLAIN, next)?;
        stage.until_written(20)?;
    }
    Some(())
}

/// A broker dies while a stopping one hands its partitions over.
pub fn crash_during_a_planned_stop(stage: &mut Stage<'_>) -> Option<()> {
    stage.gather(stage.first)?;
    let upload = stage.trap_next(stage.first, Call::Put(Object::Adopted));
    let stopping = stage.first;
    stage.brokers().end(stopping, Ending::Stop);
    stage.until_caught(upload)?;
    stage.crash(stage.second);
    stage.open(upload);
    stage.until_written(3)
}

/// A broker is started again before any other has fenced its previous incarnation.
pub fn restart_before_fencing(stage: &mut Stage<'_>) -> Option<()> {
    let node = stage.first;
    stage.gather(node)?;
    for other in 1..=stage.brokers().count {
        stage.brokers().end(other, Ending::Kill);
        stage.outside.etcd.expire_lease_of(other);
    }
    stage.brokers().start(node, SimulatedDisk::new());
    stage.settle();
    stage.until_written(1)
}

/// A batch with an old timestamp is sent again after it has been tiered and its leader has changed.
pub fn retry_of_a_backfill(stage: &mut Stage<'_>) -> Option<()> {
    let at = TopicPartition { topic: "backfill", index: 0 };
    let configs = admin::configs(&[("retention.ms", "-1")]);
    admin::create_topic(&mut stage.world.node, at.topic, 1, &configs).ok()?;
    let produce = |stage: &mut Stage<'_>| {
        let template = BatchTemplate {
            producer_id: ProducerId::new(1 << 41),
            producer_epoch: ProducerEpoch::new(0),
            base_sequence: 0,
            ..BatchTemplate::default()
        };
        // It makes a summary due, and is too large to be carried in that.
        let batch = [Message { timestamp: 1, ..Message::new("x".repeat(5_000)) }];
        messages::produce(&mut stage.world.node, at, &batch, template).ok()
    };
    stage.assign(at, stage.first)?;
    stage.settle();
    let offset = produce(stage)?;
    let produced_ms = stage.world.node.now_ms();
    stage.until_tiered(at)?;
    stage.assign(at, stage.second)?;
    stage.settle();
    // As in Kafka, the periodic check would expire the producer.
    (stage.world.node.now_ms() == produced_ms).then_some(())?;
    assert_eq!(produce(stage)?, offset, "the offset of a retry");
    Some(())
}

/// A partition is released repeatedly while its cleaner waits for its oldest segment, which has a
/// record that a later tombstone deletes.
pub fn release_during_compaction(stage: &mut Stage<'_>) -> Option<()> {
    let at = TopicPartition { topic: "tombstones", index: 0 };
    let configs = admin::configs(&[
        ("cleanup.policy", "compact"),
        ("delete.retention.ms", "0"),
        ("internal.segment.bytes", "400"),
    ]);
    admin::create_topic(&mut stage.world.node, at.topic, 1, &configs).ok()?;
    stage.assign(at, stage.first)?;
    stage.gather(stage.controller)?;
    stage.pause_writers(true);
    fill_segment(stage, at, "deleted", Some("v"))?;
    fill_segment(stage, at, "a", Some("v"))?;
    stage.pass(500);
    let reads = stage.trap(None, Call::Read(Object::Segment), Catch::FirstRequest);
    fill_segment(stage, at, "deleted", None)?;
    fill_segment(stage, at, "b", Some("v"))?;
    stage.until_caught(reads)?;
    // The trapped round may not reach the tombstone. The next marks it, and the third removes it.
    for next in [stage.second, stage.controller, stage.first] {
        stage.pass(500);
        stage.world.advance_clock(1_000);
        stage.outside.gates.set_pace(Pace::Slow);
        assert!(stage.move_to(at, next).is_some(), "a release waits for the cleaner");
        stage.outside.gates.set_pace(Pace::Real);
    }
    stage.settle();

    let values = |stage: &mut Stage<'_>| {
        let read = stage.retry(|node| messages::read(node, at, 0, Isolation::ReadUncommitted))?;
        let deleted = read.into_iter().filter(|message| message.key == Some("deleted".into()));
        Some(Vec::from_iter(deleted.map(|message| message.value)))
    };
    stage.until(|stage| {
        stage.world.advance_clock(1_000);
        fill_segment(stage, at, "c", Some("v"));
        stage.pass(200);
        values(stage).is_some_and(|values| !values.contains(&None))
    })?;
    assert_eq!(values(stage)?, [], "the values of a key whose tombstone is gone");
    Some(())
}

fn fill_segment(
    stage: &mut Stage<'_>,
    at: TopicPartition,
    key: &str,
    value: Option<&str>,
) -> Option<i64> {
    let message = Message {
        timestamp: stage.world.node.now_ms(),
        key: Some(key.into()),
        value: value.map(str::to_owned),
        ..Message::default()
    };
    let batch = [message.with("padding", "x".repeat(250))];
    stage.retry(|node| messages::produce(node, at, &batch, BatchTemplate::default()))
}
