//! Deletes the offsets of deleted topics and groups incrementally, over several turns.
//!
//! A turn blocks all other commands of its shard, so it deletes at most [`RECORDS_PER_TURN`]
//! offsets and sets a timer for the next turn. In the meantime OffsetFetch hides the offsets of a
//! deleted topic. A group is deleted after its offsets, and only then is the response sent. If a
//! member joins in between, the group survives without the offsets deleted so far.

use std::collections::BTreeSet;

use highwater_types::{PartitionIndex, TopicId, TopicName};

use super::cleanup::Deletions;
use super::delete::tombstone;
use super::delete_group;
use crate::GroupId;
use crate::groups::{GroupTimer, GroupTurn, Groups, with_group};
use crate::machine::Token;

/// The most offsets that one turn deletes.
pub(super) const RECORDS_PER_TURN: usize = 1_000;

/// The delay between two turns, which lets queued commands run.
const TURN_GAP_MS: i64 = 1;

/// Deletes a partition's offset of a deleted topic before an offset of the recreated topic is
/// written. Otherwise the later tombstone would delete the new offset.
pub(super) fn before_commit(
    shard: &Groups,
    turn: &mut GroupTurn<'_>,
    group: &GroupId,
    topic: &TopicName,
    partition: PartitionIndex,
) {
    if shard.deletions.topics.is_empty() {
        return;
    }
    let offsets = &turn.hard().offsets;
    let committed = offsets.get(group.as_str(), topic.as_str(), partition).map(|at| at.topic_id);
    let pending = offsets.pending().topic_ids(group.as_str(), topic.as_str(), partition);
    if pending.chain(committed).any(|id| shard.deletions.is_deleted(topic, id)) {
        turn.write(tombstone(group, topic, partition));
        shard.metrics.group_offset_deletions.increment();
    }
}

/// Whether a deletion needs further turns.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Progress {
    /// The remaining offsets fit into one turn.
    Last,
    /// More turns are needed.
    More,
}

/// Starts deleting the offsets of these deleted topics, in this turn and as many more as needed.
pub(super) fn start_topic_deletion(
    shard: &mut Groups,
    turn: &mut GroupTurn<'_>,
    deleted: impl IntoIterator<Item = (TopicName, TopicId)>,
) {
    shard.deletions.topics.extend(deleted);
    delete_topics(shard, turn);
}

/// Queues the deletion of a group that has too many offsets for one turn. The response to `token`
/// is deferred.
pub(super) fn defer_group_deletion(
    shard: &mut Groups,
    turn: &mut GroupTurn<'_>,
    group: &GroupId,
    token: Token,
) {
    shard.deletions.groups.push_back((group.clone(), token));
    turn.set_timer(GroupTimer::Deletions, TURN_GAP_MS);
}

/// Runs the next turn of the deletions in progress.
pub(crate) fn resume_deletions(shard: &mut Groups, turn: &mut GroupTurn<'_>) {
    delete_topics(shard, turn);
    if let Some((group, token)) = shard.deletions.groups.pop_front() {
        with_group(shard, turn, group.as_str(), |shard, turn| {
            delete_group::delete_group(shard, turn, &group, token);
        });
    }
    if !shard.deletions.groups.is_empty() {
        turn.set_timer(GroupTimer::Deletions, TURN_GAP_MS);
    }
}

fn delete_topics(shard: &mut Groups, turn: &mut GroupTurn<'_>) {
    if shard.deletions.topics.is_empty() {
        return;
    }
    let to_delete = of_deleted_topics(&shard.deletions, turn);
    for (group, topic, partition) in &to_delete {
        turn.write(tombstone(group, topic, *partition));
    }
    shard.metrics.group_offset_deletions.add(to_delete.len() as u64);
    if to_delete.len() == RECORDS_PER_TURN {
        // There may be more.
        turn.set_timer(GroupTimer::Deletions, TURN_GAP_MS);
    } else {
        shard.deletions.topics.clear();
    }
}

/// Up to [`RECORDS_PER_TURN`] committed or pending offsets of deleted topics.
fn of_deleted_topics(
    deletions: &Deletions,
    turn: &GroupTurn<'_>,
) -> BTreeSet<(GroupId, TopicName, PartitionIndex)> {
    let offsets = &turn.hard().offsets;
    let is_deleted = |topic: &TopicName, id| deletions.is_deleted(topic, id);
    let pending = offsets.pending().all().filter(|(_, topic, id, _)| is_deleted(topic, *id));
    let pending = pending.map(|(group, topic, _, at)| (group.clone(), topic, at));
    let mut to_delete = BTreeSet::new();
    for (group, topic, partition) in offsets.of_topics(&is_deleted).chain(pending) {
        if to_delete.len() == RECORDS_PER_TURN {
            break;
        }
        to_delete.insert((group, topic.clone(), partition));
    }
    to_delete
}

/// If the group has more than [`RECORDS_PER_TURN`] offsets, deletes that many. Otherwise deletes
/// nothing.
pub(super) fn delete_next_chunk(
    shard: &Groups,
    turn: &mut GroupTurn<'_>,
    group: &GroupId,
) -> Progress {
    let offsets = &turn.hard().offsets;
    let pending = offsets.pending().of_group(group.as_str());
    let committed = offsets.of_group(group.as_str()).take(RECORDS_PER_TURN + 1);
    if committed.count() + pending.take(RECORDS_PER_TURN + 1).count() <= RECORDS_PER_TURN {
        return Progress::Last;
    }
    let committed = offsets.of_group(group.as_str()).map(|at| (at.topic.clone(), at.partition));
    let pending = offsets.pending().of_group(group.as_str());
    let pending = pending.map(|(topic, partition)| (topic.clone(), partition));
    let to_delete: Vec<_> = committed.chain(pending).take(RECORDS_PER_TURN).collect();
    shard.metrics.group_offset_deletions.add(to_delete.len() as u64);
    for (topic, partition) in to_delete {
        turn.write(tombstone(group, &topic, partition));
    }
    Progress::More
}
