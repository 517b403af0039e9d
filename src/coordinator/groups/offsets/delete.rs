//! Deletes offsets: for OffsetDelete, for deleted groups and for deleted topics.

use std::collections::BTreeSet;

use highwater_types::error_code::ErrorCode;
use highwater_types::{PartitionIndex, TopicName};
use kafka_protocol::messages::offset_delete_request::OffsetDeleteRequestTopic;
use kafka_protocol::messages::offset_delete_response::{
    OffsetDeleteResponsePartition, OffsetDeleteResponseTopic,
};
use kafka_protocol::messages::{OffsetDeleteRequest, OffsetDeleteResponse};

use super::bulk_delete;
use crate::GroupId;
use crate::groups::{GroupKind, GroupRecord, GroupReply, GroupTurn, Groups, GroupsHard, classic};
use crate::machine::Token;

/// Handles OffsetDelete. Deleting an offset that does not exist is not an error.
pub(crate) fn delete(
    shard: &Groups,
    turn: &mut GroupTurn<'_>,
    request: &OffsetDeleteRequest,
    token: Token,
) {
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
    turn.respond(token, GroupReply::DeleteOffsets(response));
}

fn check(shard: &Groups, hard: &GroupsHard, group: &GroupId) -> Result<GroupKind, ErrorCode> {
    let kind = GroupKind::of(shard, hard, group.as_str()).ok_or(ErrorCode::GroupIdNotFound)?;
    match kind {
        GroupKind::Classic => classic::check_delete_offsets(shard, group).map(|()| kind),
        GroupKind::Consumer | GroupKind::Streams | GroupKind::Simple => Ok(kind),
    }
}

fn delete_topic(
    shard: &Groups,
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
        let offsets = &turn.hard().offsets;
        let is_known = offsets.get(group.as_str(), topic.as_str(), partition).is_some()
            || offsets.pending().is_unstable(group.as_str(), topic.as_str(), partition);
        if is_known {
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
    let code = outcome.err().map_or(0, |error| error.number());
    let partitions = requested.partitions.iter().map(|partition| {
        OffsetDeleteResponsePartition::default()
            .with_partition_index(partition.partition_index)
            .with_error_code(code)
    });
    OffsetDeleteResponseTopic::default()
        .with_name(requested.name.clone())
        .with_partitions(partitions.collect())
}

/// Deletes all offsets of a group, including pending transactional ones.
pub(super) fn delete_all(shard: &Groups, turn: &mut GroupTurn<'_>, group: &GroupId) {
    let offsets = &turn.hard().offsets;
    let committed = offsets.of_group(group.as_str()).map(|at| (at.topic.clone(), at.partition));
    let pending = offsets.pending().of_group(group.as_str());
    let pending = pending.map(|(topic, partition)| (topic.clone(), partition));
    let to_delete: BTreeSet<_> = committed.chain(pending).collect();
    shard.metrics.group_offset_deletions.add(to_delete.len() as u64);
    for (topic, partition) in to_delete {
        turn.write(tombstone(group, &topic, partition));
    }
}

/// Deletes the offsets of deleted topics, even if a topic was recreated under the same name.
///
/// Looks up every topic that has offsets in this shard, but only after a topic deletion.
pub(super) fn drop_deleted_topics(shard: &mut Groups, turn: &mut GroupTurn<'_>) {
    let offsets = &turn.hard().offsets;
    let image = turn.image;
    if !shard.deletions.needs_topic_check(image) {
        return bulk_delete::start_topic_deletion(shard, turn, []);
    }
    let committed = offsets.topics().map(|(topic, id)| (topic, *id));
    let pending = offsets.pending().all().map(|(_, topic, id, _)| (topic, id));
    let mut deleted = Vec::new();
    for (topic, id) in committed.chain(pending) {
        let current = image.topic(topic.as_str()).map(|known| known.id);
        if current
            .is_none_or(|current| current != shard.deletions.resolve_topic_id(topic, id, current))
        {
            deleted.push((topic.clone(), id));
        }
    }
    bulk_delete::start_topic_deletion(shard, turn, deleted);
}

/// The tombstone of a committed offset.
pub(super) fn tombstone(
    group: &GroupId,
    topic: &TopicName,
    partition: PartitionIndex,
) -> GroupRecord {
    GroupRecord::OffsetCommit { group: group.clone(), topic: topic.clone(), partition, value: None }
}
