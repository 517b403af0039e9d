//! `highwater restore --at`. It either restores what was acknowledged at the restore point, without
//! the records that were deleted since, or fails and names something that is really missing.

use std::collections::BTreeSet;

use super::backup;
use crate::ledger::{Ledger, Partition, Sent, TransactionNumber};
use crate::trace;
use crate::world::World;

pub fn mark(world: &mut World) -> Option<()> {
    is_settled(world).then_some(())?;
    world.restore_point = Some((world.node.now_ms(), world.ledger.clone()));
    // Whatever follows must have a later timestamp.
    world.advance_clock(1);
    Some(())
}

pub fn restore(world: &mut World) -> Option<()> {
    is_settled(world).then_some(())?;
    let (at_ms, mut ledger) = world.restore_point.take()?;
    let deleted = deleted_topics(&ledger, &world.ledger);
    let at = jiff::Timestamp::from_millisecond(at_ms).unwrap().to_string();
    match backup::copy_disk(world, &["--at", &at])? {
        Ok(disk) => {
            assert!(deleted.is_empty(), "the restore succeeds without the topics {deleted:?}");
            trace::cover("restores to a point in time");
            carry_over(&mut ledger, &world.ledger);
            ledger.deliveries.carry_over(&world.ledger.deliveries, world.node.now_ms());
            backup::replace_disk(world, disk, ledger);
        }
        Err(error) => check_refusal(world, &error, &deleted),
    }
    Some(())
}

fn is_settled(world: &World) -> bool {
    !world.may_fail() && world.ledger.in_doubt.is_empty()
}

fn deleted_topics(then: &Ledger, now: &Ledger) -> Vec<&'static str> {
    let still_exists = |name, id| now.topics.get(name).is_some_and(|topic| topic.id == id);
    let deleted = then.topics.iter().filter(|(name, topic)| !still_exists(*name, topic.id));
    deleted.map(|(name, _)| *name).collect()
}

fn check_refusal(world: &World, error: &str, deleted: &[&str]) {
    if error.contains("the archive covers") {
        let files = world.node.disk.all_files();
        let first_segment = "__cluster_metadata-0/00000000000000000000.log";
        assert!(!files.iter().any(|file| file.ends_with(first_segment)), "{error}");
        return trace::cover("restore points before the metadata log");
    }
    let missing = Vec::from_iter(error.lines().filter_map(|line| line.strip_prefix("  ")));
    assert!(!missing.is_empty(), "the restore fails: {error}");
    let now_ms = world.node.now_ms();
    for line in missing {
        let is_deleted = |name: &&str| line.starts_with(&format!("topic {name} was deleted"));
        if deleted.iter().any(is_deleted) {
            trace::cover("restore points before the deletion of a topic");
        } else if line.contains("compaction may have") && may_be_compacted(world, line) {
            trace::cover("restore points before a compaction");
        } else if line.contains("were pending") && world.ledger.deliveries.may_have_fired(now_ms) {
            trace::cover("restore points before the deletion of a fired record");
        } else {
            panic!("the restore fails, but this is not missing: {line}");
        }
    }
}

/// `line` starts with the name of a partition. All internal topics count as compacted.
fn may_be_compacted(world: &World, line: &str) -> bool {
    let topic = line.split('-').next().and_then(|name| world.ledger.topics.get(name));
    let sent = topic.into_iter().flat_map(|topic| &topic.partitions).flat_map(|log| &log.sent);
    line.starts_with('_') || sent.into_iter().any(|(_, sent)| sent.may_be_compacted)
}

/// Adds to the ledger of the restore point what the restore does not undo.
fn carry_over(then: &mut Ledger, now: &Ledger) {
    let undecided = then.transactions.begin();
    for (name, topic) in &mut then.topics {
        for (partition, later) in topic.partitions.iter_mut().zip(&now.topics[name].partitions) {
            carry_over_removals(partition, later);
            carry_over_records(partition, later, undecided);
        }
    }
}

fn carry_over_removals(then: &mut Partition, now: &Partition) {
    // A power cut may have taken these since.
    then.forget_unsynced();
    then.start_min = now.start_min;
    then.deleted_below = now.deleted_below;
    // The log starts at its later log start offset, even if that is beyond its end.
    then.end_max = now.end_max;
    for (id, sent) in &mut then.sent {
        sent.may_expire = now.sent[id].may_expire;
        sent.may_be_compacted = now.sent[id].may_be_compacted;
    }
}

/// A restore keeps later records that a committed offset covers, and the model commits arbitrary
/// offsets. It also keeps those that precede a retried batch with an older timestamp.
fn carry_over_records(then: &mut Partition, now: &Partition, undecided: TransactionNumber) {
    let has_commits = then.commits.iter().any(|commits| !commits.is_empty());
    if !has_commits && then.last_batches.values().all(|batch| batch.is_acknowledged) {
        return;
    }
    then.appended_bytes_max = now.appended_bytes_max;
    // A transaction that had this partition at the restore point can still end either way.
    let open: BTreeSet<_> = then.sent.values().filter_map(|sent| sent.transaction).collect();
    for (id, sent) in &now.sent {
        let transaction = sent.transaction.map(|number| *open.get(&number).unwrap_or(&undecided));
        then.sent.entry(*id).or_insert(Sent { offset: None, transaction, ..*sent });
    }
}
