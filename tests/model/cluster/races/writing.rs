//! Races between log objects, summaries and deletions.

use super::stage::Stage;
use crate::client::admin;
use crate::cluster::brokers::WAL_STORE_URL;
use crate::cluster::calls::{Call, Object};
use crate::cluster::process::Ending;
use crate::cluster::traps::Catch;
use crate::cluster::writers::PARTITIONS;
use crate::support::simulated_disk::SimulatedDisk;

/// Objects are confirmed, and compaction replaces segments, while a summary is being stored.
pub fn slow_summaries(stage: &mut Stage<'_>) -> Option<()> {
    stage.gather(stage.first)?;
    for _ in 0..3 {
        stage.until_written(8)?;
        let summary = stage.trap_next(stage.first, Call::Put(Object::Summary));
        stage.until_caught(summary)?;
        stage.pass(500);
        stage.open(summary);
    }
    stage.until_written(1)
}

/// Two log objects are in flight, and only one of them is stored.
pub fn overtaken_object(stage: &mut Stage<'_>) -> Option<()> {
    stage.gather(stage.first)?;
    for stored in [0, 1] {
        // A summary would store the records of both.
        let summaries = stage.trap_all(stage.first, Call::Put(Object::Summary));
        let objects = [(); 2].map(|()| stage.trap_next(stage.first, Call::Put(Object::OfWal)));
        stage.until_caught(objects[1])?;
        stage.open(objects[stored]);
        stage.pass(700);
        stage.consume()?;
        stage.audit();
        stage.open(objects[1 - stored]);
        stage.open(summaries);
        stage.until_written(1)?;
    }
    Some(())
}

/// A broker that does not know that it is fenced stores a summary, which replaces segments that its
/// successor has adopted.
pub fn summary_of_a_fenced_broker(stage: &mut Stage<'_>) -> Option<()> {
    let fenced = stage.first;
    stage.gather(fenced)?;
    stage.until_written(20)?;
    let summary = stage.trap_next(fenced, Call::Put(Object::Summary));
    stage.until_caught(summary)?;
    // It reads all keys after a watch, which stops here too.
    stage.trap_all(fenced, Call::Confirm);
    stage.trap_all(fenced, Call::ReadAllKeys);
    // The successor's compaction would replace the same segments.
    stage.trap(None, Call::Put(Object::Segment), Catch::AllRequests);
    stage.outside.etcd.expire_lease_of(fenced);
    stage.until_written(1)?;
    stage.open(summary);
    stage.pass(500);
    Some(())
}

/// The bucket takes over from a stalled WAL store, and the summary that attaches it again is slow.
pub fn stalled_wal_store(stage: &mut Stage<'_>) -> Option<()> {
    with_wal_store(stage, stall_wal_store)
}

/// The broker that should adopt the partitions of a failed one does not reach the WAL store.
pub fn adopter_without_the_wal_store(stage: &mut Stage<'_>) -> Option<()> {
    with_wal_store(stage, |stage| {
        let [leader, adopter] = [stage.first, stage.second];
        for at in PARTITIONS {
            stage.retry(|node| admin::reassign(node, at, &[leader, adopter]))?;
        }
        stage.settle();
        let rows = stage.trap_next(leader, Call::Put(Object::Row));
        stage.until_caught(rows)?;
        stage.open(rows);
        stage.until_written(5)?;
        let reads = stage.trap_all(adopter, Call::Read(Object::Row));
        stage.crash(leader);
        stage.until_caught(reads)?;
        stage.skip(30_000);
        assert!(stage.until_written(2).is_some(), "partitions wait for one broker's WAL store");
        stage.brokers().start(leader, SimulatedDisk::new());
        Some(())
    })
}

fn with_wal_store(stage: &mut Stage<'_>, script: fn(&mut Stage<'_>) -> Option<()>) -> Option<()> {
    restart_with_wal_store(stage, WAL_STORE_URL);
    let result = script(stage);
    stage.pause_writers(false);
    stage.settle();
    restart_with_wal_store(stage, "");
    result
}

fn stall_wal_store(stage: &mut Stage<'_>) -> Option<()> {
    let leader = stage.first;
    stage.gather(leader)?;
    let rows = stage.trap_all(leader, Call::Put(Object::Row));
    stage.until_caught(rows)?;
    stage.until_written(20)?;
    stage.pause_writers(true);
    stage.pass(1_000);
    let summary = stage.trap_next(leader, Call::Put(Object::Summary));
    stage.open(rows);
    stage.until_caught(summary)?;
    stage.pause_writers(false);
    stage.pass(300);
    stage.audit();
    stage.open(summary);
    stage.until_written(10)?;
    stage.crash(leader);
    stage.brokers().start(leader, SimulatedDisk::new());
    stage.until_written(1)
}

fn restart_with_wal_store(stage: &mut Stage<'_>, url: &str) {
    stage.brokers().set_flag("highwater.wal.store", url);
    for node in 1..=stage.brokers().count {
        stage.brokers().end(node, Ending::Stop);
        stage.brokers().start(node, SimulatedDisk::new());
        stage.settle();
    }
}
