//! Outages of one kind of request, which must affect only what depends on it.

use highwater_records::builder::BatchTemplate;

use super::stage::Stage;
use crate::client::data::{self, Isolation, LATEST};
use crate::client::{TopicPartition, admin, messages};
use crate::cluster::calls::{Call, Object};
use crate::cluster::gates::{LEASE_MS, Pace, Refusal, Scope, Service, Trouble};
use crate::cluster::traps::Catch;
use crate::cluster::writers::PLAIN;
use crate::support::scheduling::Message;

const HOUR_MS: i64 = 3_600_000;
/// How long the uploads may delay a round of a hand-over. The slow clock would take long for that.
const ROUND_DELAY_MS: i64 = 1_000;

/// A broker that knows of a change of the metadata and cannot read it stops acknowledging.
pub fn unreadable_metadata(stage: &mut Stage<'_>) -> Option<()> {
    stage.gather(stage.first)?;
    let entries = stage.trap_all(stage.first, Call::Read(Object::MetadataEntry));
    admin::create_topic(&mut stage.world.node, "unseen", 1, &admin::configs(&[])).ok()?;
    stage.until_caught(entries)?;
    let has_stopped = stage.until(|stage| {
        let before = stage.promises();
        stage.pass(1_500);
        stage.promises() == before
    });
    assert!(has_stopped.is_some(), "a broker acknowledges records under outdated metadata");
    Some(())
}

/// A failover takes less time than the timeout of a deletion.
pub fn unanswered_deletions(stage: &mut Stage<'_>) -> Option<()> {
    stage.gather(stage.first)?;
    let deletions = stage.trap(None, Call::Delete, Catch::AllRequests);
    stage.until_caught(deletions)?;
    stage.outside.gates.set_pace(Pace::Slow);
    stage.crash(stage.first);
    assert!(stage.until_written(2).is_some(), "a failover waits for a deletion");
    Some(())
}

/// A failover waits only briefly for a broker that keeps the lock of the metadata.
pub fn failover_behind_the_lock(stage: &mut Stage<'_>) -> Option<()> {
    stage.gather(stage.first)?;
    stage.outside.etcd.put("lock", "\"of a broker that cannot reach the store\"");
    stage.crash(stage.first);
    stage.skip(3 * LEASE_MS);
    assert!(stage.until_written(2).is_some(), "a failover waits for the holder of the lock");
    Some(())
}

/// A failover does not wait for a write-ahead log that the store does not serve.
pub fn failover_behind_a_stalled_log(stage: &mut Stage<'_>) -> Option<()> {
    stage.gather(stage.second)?;
    let read = stage.trap_next(stage.first, Call::Read(Object::OfWal));
    stage.crash(stage.controller);
    stage.until_caught(read)?;
    stage.skip(3_000);
    stage.outside.gates.set_pace(Pace::Slow);
    stage.crash(stage.second);
    assert!(stage.until_written(2).is_some(), "a failover waits for another one's reads");
    Some(())
}

/// A move waits only briefly for the uploads of its adopter.
pub fn move_behind_uploads(stage: &mut Stage<'_>) -> Option<()> {
    stage.gather(stage.second)?;
    stage.move_to(PLAIN, stage.first)?;
    let uploads = stage.trap_all(stage.second, Call::Put(Object::Segment));
    stage.until_caught(uploads)?;
    stage.assign(PLAIN, stage.second)?;
    stage.pass(ROUND_DELAY_MS);
    stage.outside.gates.set_pace(Pace::Slow);
    assert!(stage.until_led_by(PLAIN, stage.second).is_some(), "an adoption waits for uploads");
    Some(())
}

/// The same for a move that needs a summary, when nothing wakes the adopter again.
pub fn return_behind_uploads(stage: &mut Stage<'_>) -> Option<()> {
    let adopter = stage.second;
    stage.gather(adopter)?;
    // It sees both moves at once, and so its write-ahead log still has the partition.
    let summary = stage.trap_next(adopter, Call::Put(Object::Summary));
    stage.until_caught(summary)?;
    let uploads = stage.trap_all(adopter, Call::Put(Object::Segment));
    // These are too many to be carried in the next summary.
    stage.until_written(5)?;
    stage.until_caught(uploads)?;
    stage.move_to(PLAIN, stage.first)?;
    stage.assign(PLAIN, adopter)?;
    stage.pass(300);
    stage.open(summary);
    stage.pass(ROUND_DELAY_MS);
    stage.outside.gates.set_pace(Pace::Slow);
    assert!(stage.until_led_by(PLAIN, adopter).is_some(), "a round waits for uploads");
    Some(())
}

/// A failover whose source WAL was unreadable at first does not wait for the adopter's uploads.
pub fn retried_failover_behind_uploads(stage: &mut Stage<'_>) -> Option<()> {
    let [leader, adopter] = [stage.first, stage.second];
    let at = TopicPartition { topic: "untiered", index: 0 };
    admin::create_topic(&mut stage.world.node, at.topic, 1, &admin::configs(&[])).ok()?;
    stage.assign(at, adopter)?;
    stage.gather(stage.controller)?;
    stage.retry(|node| admin::reassign(node, PLAIN, &[leader, adopter]))?;
    stage.settle();
    let uploads = stage.trap_all(adopter, Call::Put(Object::Segment));
    let read = stage.trap_next(adopter, Call::Read(Object::Summary));
    let scope = Scope { sender: Some(stage.process(adopter)), service: Some(Service::Store) };
    let trouble = Trouble::RefuseReads(Object::Summary, Refusal::Forbidden);
    // It ends before the second attempt, which follows after a second.
    stage.outside.gates.trouble(scope, trouble, 900);
    stage.crash(leader);
    stage.until_caught(read)?;
    stage.open(read);
    // It makes a summary due, and is too large to be carried in that.
    let batch = [Message::new("x".repeat(5_000))];
    stage.retry(|node| messages::produce(node, at, &batch, BatchTemplate::default()))?;
    stage.until_caught(uploads)?;
    stage.pass(1_000);
    stage.outside.gates.set_pace(Pace::Slow);
    assert!(stage.until_led_by(PLAIN, adopter).is_some(), "a failover waits for uploads");
    Some(())
}

/// A broker whose credentials have worked keeps trying to join.
pub fn expired_credentials(stage: &mut Stage<'_>) -> Option<()> {
    let sender = Some(stage.process(stage.first));
    let scope = Scope { sender, service: Some(Service::Store) };
    stage.outside.gates.trouble(scope, Trouble::Refuse(Refusal::Forbidden), 20_000);
    stage.outside.etcd.expire_lease_of(stage.first);
    stage.skip(20_000);
    Some(())
}

/// An adoption does not wait for a segment that cannot be read, and its due record is served soon
/// after it can be.
pub fn unreadable_delay_topic(stage: &mut Stage<'_>) -> Option<()> {
    let at = TopicPartition { topic: "overdue", index: 0 };
    let configs = admin::configs(&[("highwater.delivery.delay.ms", &HOUR_MS.to_string())]);
    admin::create_topic(&mut stage.world.node, at.topic, 1, &configs).unwrap();
    stage.assign(at, stage.first)?;
    stage.settle();
    // It makes a summary due, and is too large to be carried in that.
    let timestamp = stage.world.node.now_ms();
    let batch = [Message { timestamp, ..Message::new("x".repeat(5_000)) }];
    for _ in 0..2 {
        messages::produce(&mut stage.world.node, at, &batch, BatchTemplate::default()).ok()?;
        stage.until_tiered(at)?;
        stage.world.advance_clock(HOUR_MS * 2 / 3);
    }
    let scope = Scope { sender: None, service: Some(Service::Store) };
    let trouble = Trouble::RefuseReads(Object::Segment, Refusal::Throttled);
    stage.outside.gates.trouble(scope, trouble, HOUR_MS);
    stage.move_to(at, stage.second)?;
    let moved_ms = stage.outside.gates.now_ms();
    let isolation = Isolation::ReadUncommitted;
    stage.retry(|node| data::list_offset(node, at, LATEST, isolation))?;
    assert!(stage.outside.gates.now_ms() < moved_ms + 8_000, "the adoption has waited");
    stage.skip(15_000);
    stage.settle();
    let is_served = stage.until(|stage| {
        stage.world.advance_clock(100);
        let read = messages::read(&mut stage.world.node, at, 0, isolation);
        read.is_ok_and(|messages| messages.len() == 1)
    });
    assert!(is_served.is_some(), "a due record stays hidden");
    Some(())
}
