//! Deletes offsets: for OffsetDelete, for DeleteGroups and for deleted topics. Groups are deleted
//! here because their offsets go first, and because offset expiration deletes groups too.
//!
//! A turn blocks all other commands of its shard, so it deletes at most [`RECORDS_PER_TURN`]
//! offsets and sets a timer for the next turn. In the meantime OffsetFetch hides the offsets of a
//! deleted topic. A group is deleted after its offsets, and only then is the response sent. If a
//! member joins in between, the group survives without the offsets deleted so far.

use std::collections::{BTreeSet, HashMap, VecDeque};
use std::sync::Arc;

use highwater_metadata::Image;
use highwater_types::error_code::ErrorCode;
use highwater_types::{PartitionIndex, TopicId, TopicName};
use kafka_protocol::messages::delete_groups_response::DeletableGroupResult;
use kafka_protocol::messages::offset_delete_request::OffsetDeleteRequestTopic;
use kafka_protocol::messages::offset_delete_response::{
    OffsetDeleteResponsePartition, OffsetDeleteResponseTopic,
};
use kafka_protocol::messages::{OffsetDeleteRequest, OffsetDeleteResponse};

use crate::GroupId;
use crate::groups::commands::{code_of, text};
use crate::groups::{
    GroupKind, GroupRecord, GroupReply, GroupShard, GroupTimer, GroupTurn, GroupsHard, classic,
    consumer, streams, with_group,
};
use crate::machine::Token;

/// Deletions in progress. This is soft state: a reload detects deleted topics again, and the client
/// retries DeleteGroups.
#[derive(Debug, Default)]
pub struct Deletions {
    topics: BTreeSet<(TopicName, TopicId)>,
    groups: VecDeque<(GroupId, Token)>,
    /// For offsets whose records have no topic id: the id that the topic had when the shard was
    /// loaded.
    assumed_ids: HashMap<TopicName, TopicId>,
    /// The deleted topics at the last check. A mirror's topic can be deleted twice with one id.
    removed_topics: Option<Arc<VecDeque<TopicId>>>,
}

impl Deletions {
    /// True on the first call, and whenever a topic was deleted since the previous call.
    fn needs_topic_check(&mut self, image: &Image) -> bool {
        let checked = self.removed_topics.replace(Arc::clone(&image.removed_topics));
        checked.is_none_or(|checked| !Arc::ptr_eq(&checked, &image.removed_topics))
    }

    /// True if an offset with the recorded id `id` belongs to the topic whose id is `current`.
    fn is_of_topic(&mut self, topic: &TopicName, id: TopicId, current: TopicId) -> bool {
        let id = if id.is_zero() {
            *self.assumed_ids.entry(topic.clone()).or_insert(current)
        } else {
            id
        };
        id == current
    }

    /// True for a deleted topic whose offsets are still being deleted.
    pub(super) fn is_deleted(&self, topic: &TopicName, id: TopicId) -> bool {
        !self.topics.is_empty() && self.topics.contains(&(topic.clone(), id))
    }
}

/// Handles OffsetDelete. Deleting an offset that does not exist is not an error.
pub(crate) fn delete(
    shard: &GroupShard,
    turn: &mut GroupTurn<'_>,
    request: &OffsetDeleteRequest,
) -> GroupReply {
    let group = GroupId::new(&request.group_id);
    let response = match check(shard, turn.hard(), &group) {
        Ok(kind) => {
            let topics = request.topics.iter().map(|topic| {
                let outcome = delete_topic(shard, turn, kind, &group, topic);
                topic_response(topic, outcome)
            });
            OffsetDeleteResponse::default().with_topics(topics.collect())
        }
        Err(error) => OffsetDeleteResponse::default().with_error_code(error.number()),
    };
    GroupReply::DeleteOffsets(response)
}

fn check(shard: &GroupShard, hard: &GroupsHard, group: &GroupId) -> Result<GroupKind, ErrorCode> {
    let kind = GroupKind::of(shard, hard, group.as_str()).ok_or(ErrorCode::GroupIdNotFound)?;
    match kind {
        GroupKind::Classic => classic::check_delete_offsets(shard, group).map(|()| kind),
        GroupKind::Consumer | GroupKind::Streams | GroupKind::Simple => Ok(kind),
    }
}

fn delete_topic(
    shard: &GroupShard,
    turn: &mut GroupTurn<'_>,
    kind: GroupKind,
    group: &GroupId,
    requested: &OffsetDeleteRequestTopic,
) -> Result<(), ErrorCode> {
    // An invalid topic name cannot have offsets.
    let Ok(topic) = TopicName::new(&requested.name) else { return Ok(()) };
    if kind.is_subscribed(shard, turn.hard(), group, &topic) {
        return Err(ErrorCode::GroupSubscribedToTopic);
    }
    for partition in &requested.partitions {
        let partition = PartitionIndex::new(partition.partition_index);
        if turn.hard().offsets.contains(group.as_str(), topic.as_str(), partition) {
            turn.write(tombstone(group, &topic, partition));
            shard.metrics.group_offset_deletions.increment();
        }
    }
    Ok(())
}

fn topic_response(
    requested: &OffsetDeleteRequestTopic,
    outcome: Result<(), ErrorCode>,
) -> OffsetDeleteResponseTopic {
    let partitions = requested.partitions.iter().map(|partition| {
        OffsetDeleteResponsePartition::default()
            .with_partition_index(partition.partition_index)
            .with_error_code(code_of(outcome))
    });
    OffsetDeleteResponseTopic::default()
        .with_name(requested.name.clone())
        .with_partitions(partitions.collect())
}

/// The partitions with committed offsets, and then those with pending transactional ones.
fn partitions_of<'a>(
    hard: &'a GroupsHard,
    group: &'a GroupId,
) -> impl Iterator<Item = (TopicName, PartitionIndex)> {
    let committed = hard.offsets.of_group(group.as_str()).map(|at| (at.topic, at.partition));
    let pending = hard.offsets.pending().of_group(group.as_str());
    committed.chain(pending).map(|(topic, partition)| (topic.clone(), partition))
}

fn delete_offsets(
    shard: &GroupShard,
    turn: &mut GroupTurn<'_>,
    group: &GroupId,
    partitions: impl IntoIterator<Item = (TopicName, PartitionIndex)>,
) {
    for (topic, partition) in partitions {
        turn.write(tombstone(group, &topic, partition));
        shard.metrics.group_offset_deletions.increment();
    }
}

/// Deletes the offsets of deleted topics, even if a topic was recreated under the same name.
///
/// Looks up every topic that has offsets in this shard, but only after a topic deletion.
pub(super) fn drop_deleted_topics(shard: &mut GroupShard, turn: &mut GroupTurn<'_>) {
    if shard.deletions.needs_topic_check(turn.image) {
        let offsets = &turn.hard().offsets;
        let committed = offsets.topics().map(|(topic, id)| (topic, *id));
        let pending = offsets.pending().all().map(|(_, topic, id, _)| (topic, id));
        for (topic, id) in committed.chain(pending) {
            let current = turn.image.topic(topic.as_str()).map(|known| known.id);
            if !current.is_some_and(|current| shard.deletions.is_of_topic(topic, id, current)) {
                shard.deletions.topics.insert((topic.clone(), id));
            }
        }
    }
    delete_topics(shard, turn);
}

pub(super) fn tombstone(
    group: &GroupId,
    topic: &TopicName,
    partition: PartitionIndex,
) -> GroupRecord {
    GroupRecord::OffsetCommit { group: group.clone(), topic: topic.clone(), partition, value: None }
}

/// Deletes an empty group and its offsets. Responds once all of them are deleted.
pub(crate) fn delete_group(
    shard: &mut GroupShard,
    turn: &mut GroupTurn<'_>,
    group: &GroupId,
    token: Token,
) {
    let deleted = match GroupKind::of(shard, turn.hard(), group.as_str()) {
        Some(kind) => {
            let is_empty = kind.members(shard, turn.hard(), group) == 0;
            if is_empty && partitions_of(turn.hard(), group).nth(RECORDS_PER_TURN).is_some() {
                let first: Vec<_> =
                    partitions_of(turn.hard(), group).take(RECORDS_PER_TURN).collect();
                delete_offsets(shard, turn, group, first);
                shard.deletions.groups.push_back((group.clone(), token));
                return turn.set_timer(GroupTimer::Deletions, TURN_GAP_MS);
            }
            delete_group_metadata(shard, turn, kind, group)
        }
        None => Err(ErrorCode::GroupIdNotFound),
    };
    if deleted.is_ok() {
        let rest: BTreeSet<_> = partitions_of(turn.hard(), group).collect();
        delete_offsets(shard, turn, group, rest);
    }
    let result = DeletableGroupResult::default()
        .with_group_id(text(group.as_str()).into())
        .with_error_code(code_of(deleted));
    turn.respond(token, GroupReply::DeleteGroup(result));
}

/// Deletes a group but not its offsets. Fails with `NON_EMPTY_GROUP` if it has members.
pub(super) fn delete_group_metadata(
    shard: &mut GroupShard,
    turn: &mut GroupTurn<'_>,
    kind: GroupKind,
    group: &GroupId,
) -> Result<(), ErrorCode> {
    match kind {
        GroupKind::Classic => classic::delete(shard, turn, group),
        GroupKind::Consumer => consumer::delete(shard, turn, group),
        GroupKind::Streams if kind.members(shard, turn.hard(), group) > 0 => {
            Err(ErrorCode::NonEmptyGroup)
        }
        GroupKind::Streams => {
            streams::delete(turn, group);
            Ok(())
        }
        GroupKind::Simple => Ok(()),
    }
}

/// The most offsets that one turn deletes.
pub(super) const RECORDS_PER_TURN: usize = 1_000;

/// The delay between two turns, which lets queued commands run.
pub(super) const TURN_GAP_MS: i64 = 1;

/// Deletes a partition's offset of a deleted topic before an offset of the recreated topic is
/// written. Otherwise the later tombstone would delete the new offset.
pub(super) fn before_commit(
    shard: &GroupShard,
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

pub(crate) fn resume_deletions(shard: &mut GroupShard, turn: &mut GroupTurn<'_>) {
    delete_topics(shard, turn);
    if let Some((group, token)) = shard.deletions.groups.pop_front() {
        with_group(shard, turn, group.as_str(), |shard, turn| {
            delete_group(shard, turn, &group, token);
        });
    }
    if !shard.deletions.groups.is_empty() {
        turn.set_timer(GroupTimer::Deletions, TURN_GAP_MS);
    }
}

fn delete_topics(shard: &mut GroupShard, turn: &mut GroupTurn<'_>) {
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
