//! Deletions of more offsets than one turn writes: of topics that are gone, and of groups.
//!
//! A turn is one batch in the log and holds up every other command of the shard, so it deletes [`RECORDS_PER_TURN`] offsets
//! at most and a timer brings the next one. Until then offsets of a topic that is gone are hidden from OffsetFetch.
//! A group is deleted behind its offsets, and answered then; a member that joins in
//! between keeps it, without the offsets that are gone by then.

use std::collections::BTreeSet;

use super::delete::tombstone;
use super::delete_group;
use crate::coordinator::GroupId;
use crate::coordinator::group_state::offsets::cleanup::Deletions;
use crate::coordinator::group_state::{GroupTimer, GroupTurn, Groups, with_group};
use crate::coordinator::machine::Token;
use crate::types::{PartitionIndex, TopicId, TopicName};

/// Offsets that one turn deletes.
pub(super) const RECORDS_PER_TURN: usize = 1_000;

/// Between two turns, so that commands come in between.
const TURN_GAP_MS: i64 = 1;

/// Deletes what a partition still has of a deleted topic, before an offset of its successor is
/// written. A later tombstone would take the new offset with it.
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

/// How far a deletion has come.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Progress {
    /// What is left fits into a turn.
    Last,
    /// More than that.
    More,
}

/// Topics of these names and ids are gone: deletes their offsets, in this turn and as many more as it takes.
pub(super) fn add_topics(
    shard: &mut Groups,
    turn: &mut GroupTurn<'_>,
    gone: impl IntoIterator<Item = (TopicName, TopicId)>,
) {
    shard.deletions.topics.extend(gone);
    delete_topics(shard, turn);
}

/// A group whose offsets are more than fit into one turn is deleted in the turns that follow; its caller waits.
pub(super) fn add_group(
    shard: &mut Groups,
    turn: &mut GroupTurn<'_>,
    group: &GroupId,
    token: Token,
) {
    shard.deletions.groups.push_back((group.clone(), token));
    turn.set_timer(GroupTimer::Deletions, TURN_GAP_MS);
}

/// The next turn.
pub(in crate::coordinator) fn go_on(shard: &mut Groups, turn: &mut GroupTurn<'_>) {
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
    let doomed = of_deleted_topics(&shard.deletions, turn);
    for (group, topic, partition) in &doomed {
        turn.write(tombstone(group, topic, *partition));
    }
    shard.metrics.group_offset_deletions.add(doomed.len() as u64);
    if doomed.len() == RECORDS_PER_TURN {
        // There may be more.
        turn.set_timer(GroupTimer::Deletions, TURN_GAP_MS);
    } else {
        shard.deletions.topics.clear();
    }
}

/// Offsets of topics that are gone, those of open transactions too; as many as one turn deletes.
fn of_deleted_topics(
    deletions: &Deletions,
    turn: &GroupTurn<'_>,
) -> BTreeSet<(GroupId, TopicName, PartitionIndex)> {
    let offsets = &turn.hard().offsets;
    let is_deleted = |topic: &TopicName, id| deletions.is_deleted(topic, id);
    let pending = offsets.pending().all().filter(|(_, topic, id, _)| is_deleted(topic, *id));
    let pending = pending.map(|(group, topic, _, at)| (group.clone(), topic, at));
    let mut doomed = BTreeSet::new();
    for (group, topic, partition) in offsets.of_topics(&is_deleted).chain(pending) {
        if doomed.len() == RECORDS_PER_TURN {
            break;
        }
        doomed.insert((group, topic.clone(), partition));
    }
    doomed
}

/// Deletes offsets of a group, as many as fit into a turn, if there are more.
pub(super) fn delete_some(shard: &Groups, turn: &mut GroupTurn<'_>, group: &GroupId) -> Progress {
    let offsets = &turn.hard().offsets;
    let pending = offsets.pending().of_group(group.as_str());
    let committed = offsets.of_group(group.as_str()).take(RECORDS_PER_TURN + 1);
    if committed.count() + pending.take(RECORDS_PER_TURN + 1).count() <= RECORDS_PER_TURN {
        return Progress::Last;
    }
    let committed = offsets.of_group(group.as_str()).map(|at| (at.topic.clone(), at.partition));
    let pending = offsets.pending().of_group(group.as_str());
    let pending = pending.map(|(topic, partition)| (topic.clone(), partition));
    let doomed: Vec<_> = committed.chain(pending).take(RECORDS_PER_TURN).collect();
    shard.metrics.group_offset_deletions.add(doomed.len() as u64);
    for (topic, partition) in doomed {
        turn.write(tombstone(group, &topic, partition));
    }
    Progress::More
}
