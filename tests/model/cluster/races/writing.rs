//! Races between log objects, summaries and deletions.

use super::stage::Stage;
use crate::cluster::calls::{Call, Object};
use crate::cluster::traps::Catch;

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
