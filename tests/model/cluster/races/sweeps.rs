//! Races in which a listing has an object that has just begun to be needed.

use super::stage::Stage;
use crate::client::admin;
use crate::cluster::calls::{Call, Folder, Object};
use crate::cluster::traps::Catch;
use crate::cluster::writers::{self, COMPACTED, PLAIN};

/// A broker writes a summary for its deletions within this time.
const DELETION_MS: i64 = 12_000;

/// The registration of a broker arrives after its death, and after its log has been deleted.
pub fn late_registration(stage: &mut Stage<'_>) -> Option<()> {
    let registration = stage.restart_up_to(stage.first, Call::SwapHead, Catch::FirstRequest)?;
    stage.crash(stage.first);
    stage.expect_no_unused_wal();
    stage.open(registration);
    stage.pass(300);
    Some(())
}

/// The same registration arrives just before the sweep's own entry.
pub fn registration_during_a_sweep(stage: &mut Stage<'_>) -> Option<()> {
    let controller = stage.controller;
    let registration = stage.restart_up_to(stage.first, Call::SwapHead, Catch::FirstRequest)?;
    stage.pass(200);
    let listing = stage.trap_next(controller, Call::List(Folder::Wals));
    stage.crash(stage.first);
    stage.until_caught(listing)?;
    stage.pass(200);
    let own_lock = stage.trap_all(controller, Call::TakeLock);
    // The others would fence the broker as soon as it is registered.
    let others = Vec::from_iter(stage.brokers().processes.keys().copied());
    for node in others.into_iter().filter(|node| *node != controller) {
        stage.trap_all(node, Call::TakeLock);
    }
    stage.open(listing);
    stage.until_caught(own_lock)?;
    stage.open(registration);
    // The first entry is the sweep's, and the second would fence the broker.
    let entries = [(); 2].map(|()| stage.trap_next(controller, Call::Put(Object::MetadataEntry)));
    stage.open(own_lock);
    stage.until_caught(entries[0])?;
    stage.open(entries[0]);
    stage.pass(500);
    Some(())
}

/// The controller sweeps while another broker still has to read a dead broker's log.
pub fn sweep_during_an_adoption(stage: &mut Stage<'_>) -> Option<()> {
    stage.gather(stage.first)?;
    let read = stage.trap_all(stage.second, Call::Read(Object::Summary));
    let upload = stage.trap_all(stage.first, Call::Put(Object::Adopted));
    stage.assign(PLAIN, stage.second)?;
    stage.until_caught(upload)?;
    let listing = stage.trap_next(stage.controller, Call::List(Folder::Wals));
    stage.crash(stage.first);
    stage.until_caught(read)?;
    stage.until_caught(listing)?;
    stage.pass(300);
    stage.open(listing);
    stage.pass(500);
    stage.audit();
    stage.open(read);
    stage.until_written(1)
}

/// A listing of a partition's segments returns after the next leader has uploaded some.
pub fn sweep_of_a_released_log(stage: &mut Stage<'_>) -> Option<()> {
    stage.gather(stage.controller)?;
    stage.until_written(10)?;
    // A release would wait for the uploads of new records, and they for the listing.
    stage.pause_writers(true);
    let listing = stage.trap_next(stage.first, Call::List(Folder::Segments));
    stage.move_to(PLAIN, stage.first)?;
    stage.until_caught(listing)?;
    stage.move_to(PLAIN, stage.second)?;
    stage.pause_writers(false);
    stage.until_written(20)?;
    stage.open(listing);
    stage.pause_writers(true);
    stage.skip(2 * DELETION_MS);
    Some(())
}

/// A listing has a segment that the cleaner has uploaded, and has not yet put into the manifest.
pub fn sweep_during_compaction(stage: &mut Stage<'_>) -> Option<()> {
    let next = stage.process(stage.first);
    stage.gather(stage.controller)?;
    stage.until_written(20)?;
    // The first leader leaves its newest segments to the cleaner of the next one.
    stage.trap_all(stage.controller, Call::Read(Object::Segment));
    stage.until_written(20)?;
    stage.pause_writers(true);
    let listing = stage.trap(Some(next), Call::List(Folder::Segments), Catch::FirstRequest);
    let upload = stage.trap_next_response(stage.first, Call::Put(Object::Segment));
    stage.move_to(COMPACTED, stage.first)?;
    stage.until_caught(listing)?;
    stage.until_caught(upload)?;
    stage.open(listing);
    stage.pass(300);
    stage.open(upload);
    stage.skip(2 * DELETION_MS);
    Some(())
}

/// A listing has a topic that is newer than the metadata of its broker.
pub fn sweep_of_an_unknown_topic(stage: &mut Stage<'_>) -> Option<()> {
    let behind = stage.first;
    let listing = stage.restart_up_to(behind, Call::List(Folder::Topics), Catch::FirstRequest)?;
    writers::PARTITIONS.into_iter().try_for_each(|at| stage.move_to(at, stage.controller))?;
    writers::remove(stage.world);
    let entries = stage.trap_all(behind, Call::Read(Object::MetadataEntry));
    let seed = stage.world.next_id() as u64;
    writers::start(stage.world, seed);
    stage.until(|stage| stage.promises().values().any(|promised| promised.end > 40))?;
    stage.open(listing);
    stage.pass(300);
    stage.open(entries);
    stage.skip(DELETION_MS);
    Some(())
}

/// Two successive leaders merge the same segments, and the second dies before its next summary.
pub fn merges_of_two_leaders(stage: &mut Stage<'_>) -> Option<()> {
    let set_segment_bytes = |stage: &mut Stage<'_>, bytes: &str| {
        let configs = admin::configs(&[("internal.segment.bytes", bytes)]);
        stage.retry(|node| admin::alter_configs(node, PLAIN.topic, &configs))
    };
    stage.gather(stage.controller)?;
    (0..8).try_for_each(|_| stage.until_written(20))?;
    stage.pause_writers(true);
    set_segment_bytes(stage, "1000000")?;
    let merge = stage.trap_next_response(stage.first, Call::Put(Object::Segment));
    stage.move_to(PLAIN, stage.first)?;
    stage.until_caught(merge)?;
    let second_merge = stage.trap_next_response(stage.second, Call::Put(Object::Segment));
    stage.move_to(PLAIN, stage.second)?;
    stage.until_caught(second_merge)?;
    stage.open(merge);
    stage.open(second_merge);
    stage.pass(300);
    stage.crash(stage.second);
    stage.skip(3 * DELETION_MS);
    set_segment_bytes(stage, "600")
}
