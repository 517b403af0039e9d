//! The consumer group protocol (KIP-848; Kafka's `ConsumerGroup`).
//!
//! The coordinator computes the assignment. Every change of members, subscriptions or topics bumps
//! the group epoch, and a target assignment is computed for that epoch. Each heartbeat reconciles
//! one member towards its target, so that a partition never has two owners.
//!
//! Start reading at `heartbeat`. Requests of classic members in a consumer group are handled in
//! `migration`.

pub(super) mod admission;
mod assignor;
mod describe;
pub(crate) mod epoch;
pub(super) mod fencing;
pub(crate) mod footprint;
pub(crate) mod group;
pub(super) mod heartbeat;
pub(crate) mod member;
pub(super) mod metadata_hash;
pub(crate) mod partitions;
pub(super) mod reconciliation;
pub(crate) mod records;
pub(super) mod subscription;
pub(super) mod target_assignment;
#[cfg(test)]
mod tests;
pub(super) mod timers;

use highwater_types::error_code::ErrorCode;

use self::group::ConsumerSoftState;
use super::{GroupShard, GroupTurn};
use crate::GroupId;
pub(super) use describe::describe;
pub(super) use epoch::image_changed;
pub(super) use records::apply;
pub(super) use subscription::{has_outdated_patterns, match_new_topics, may_match_patterns};

/// Records the current topics and starts the timers of every consumer group after a load.
pub(super) fn loaded(shard: &mut GroupShard, turn: &mut GroupTurn<'_>) {
    epoch::record_topics(shard, turn);
    timers::loaded(shard, turn);
}

/// Deletes the group but not its offsets. Fails with `NON_EMPTY_GROUP` if it has members.
pub(super) fn delete(
    shard: &mut GroupShard,
    turn: &mut GroupTurn<'_>,
    group: &GroupId,
) -> Result<(), ErrorCode> {
    let state = turn.consumer_group(group).ok_or(ErrorCode::GroupIdNotFound)?;
    if !state.is_empty() {
        return Err(ErrorCode::NonEmptyGroup);
    }
    records::delete_group(shard, turn, group);
    Ok(())
}

fn soft_state<'a>(shard: &'a mut GroupShard, group: &GroupId) -> &'a mut ConsumerSoftState {
    shard.consumer.entry(group.clone()).or_default()
}
