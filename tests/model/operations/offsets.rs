//! Offset commits of consumers that assign partitions themselves.

use crate::client::{TopicPartition, coordinators};
use crate::ledger::{Commit, GROUPS, TransactionNumber};
use crate::trace;
use crate::world::World;

pub fn commit(world: &mut World, group: usize, at: TopicPartition) -> Option<()> {
    let offset = send(world, group, at, None);
    world.request(("OffsetCommit", at), |world| {
        coordinators::commit_offset(&mut world.node, GROUPS[group], at, offset)
    })?;
    acknowledge(world, group, at);
    Some(())
}

/// Enters a commit in the ledger and returns its offset.
pub fn send(
    world: &mut World,
    group: usize,
    at: TopicPartition,
    transaction: Option<TransactionNumber>,
) -> i64 {
    let offset = world.next_id();
    trace::detail(format_args!("{} commits {offset} for {at:?}", GROUPS[group]));
    let commit = Commit { offset, transaction, is_acknowledged: false, lowered_min: None };
    world.ledger.partition(at).commits[group].push(commit);
    offset
}

pub fn acknowledge(world: &mut World, group: usize, at: TopicPartition) {
    world.ledger.partition(at).commits[group].last_mut().unwrap().is_acknowledged = true;
}
