//! Groups of the new consumer protocol (KIP-848; Kafka's `ConsumerGroup`), and classic members in them.
//!
//! The coordinator decides who has what. Each change of members, subscriptions or topics begins an epoch of the group; a
//! target assignment is made for it; each member is taken towards its part of the target, heartbeat by heartbeat, such that
//! no partition has two owners.
//!
//! What is here only forwards; `heartbeat` is where to begin reading.

pub(super) mod admission;
mod assignor;
mod commit;
mod current_assignment;
mod describe;
mod epoch;
pub(super) mod error;
pub(super) mod fencing;
mod group_config;
pub(super) mod heartbeat;
pub(super) mod metadata_hash;
mod metadata_updates;
pub(super) mod reconciliation;
mod replay;
pub(super) mod static_members;
pub(super) mod subscription;
pub(super) mod target_assignment;
#[cfg(test)]
mod tests;
pub(super) mod timers;
pub(super) mod tombstones;
mod validate;

pub(super) use commit::{check_commit, check_commit_in_transaction, check_fetch};
pub(super) use describe::describe;
use kafka_protocol::ResponseError;
pub(super) use metadata_updates::image_changed;
pub(super) use replay::apply;
pub(super) use subscription::may_match_patterns;

use self::group_config::Limits;
use super::GroupId;
use super::group_state::consumer::group::ConsumerSessions;
use super::group_state::{GroupTurn, Groups, consumer_group};

/// The shard was just read from its log: makes the soft state of every group of this kind and sets its timers.
pub(super) fn loaded(shard: &mut Groups, turn: &mut GroupTurn<'_>) {
    metadata_updates::see(shard, turn);
    timers::loaded(shard, turn);
}

/// Deletes the group, which has no offsets any more. `NON_EMPTY_GROUP` while it has members.
pub(super) fn delete(
    shard: &mut Groups,
    turn: &mut GroupTurn<'_>,
    group: &GroupId,
) -> Result<(), ResponseError> {
    let known =
        consumer_group(turn.hard(), group.as_str()).ok_or(ResponseError::GroupIdNotFound)?;
    if !known.is_empty() {
        return Err(ResponseError::NonEmptyGroup);
    }
    tombstones::write(turn, group);
    shard.consumer.remove(group);
    Ok(())
}

fn sessions<'a>(shard: &'a mut Groups, group: &GroupId) -> &'a mut ConsumerSessions {
    if !shard.consumer.contains_key(group) {
        shard.consumer.insert(group.clone(), ConsumerSessions::default());
    }
    shard.consumer.get_mut(group).expect("inserted above")
}

fn limits_of(shard: &Groups, turn: &GroupTurn<'_>, group: &GroupId) -> Limits {
    Limits::of(&shard.settings, turn.image, group.as_str())
}
