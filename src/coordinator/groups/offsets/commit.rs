//! OffsetCommit, and the checks before any record of a commit is built: its size, and whether it
//! grows the state by a new partition or by much longer metadata.
//!
//! Kafka rejects a commit whose batch exceeds `max.message.bytes`. Here such a commit is split into
//! several batches, unless it is large because every record repeats a long group id.

use highwater_types::error_code::ErrorCode;
use highwater_types::{LeaderEpoch, Offset, PartitionIndex, Timestamp, TopicName, Uuid};
use kafka_protocol::messages::offset_commit_request::{
    OffsetCommitRequestPartition, OffsetCommitRequestTopic,
};
use kafka_protocol::messages::offset_commit_response::{
    OffsetCommitResponsePartition, OffsetCommitResponseTopic,
};
use kafka_protocol::messages::{OffsetCommitRequest, OffsetCommitResponse};

use super::committed::CommittedOffsets;
use super::records::OffsetCommitValue;
use super::{delete, member_epochs};
use crate::GroupId;
use crate::groups::commands::{code_of, text};
use crate::groups::{
    Call, Client, GroupKind, GroupRecord, GroupReply, GroupShard, GroupTurn, classic,
};
use crate::machine::RECORD_OVERHEAD_BYTES;

/// The `retention_time_ms` that selects the broker's default.
const DEFAULT_RETENTION: i64 = -1;

/// Handles OffsetCommit from a group member or from a consumer with manual assignment.
pub(crate) fn commit(
    shard: &mut GroupShard,
    turn: &mut GroupTurn<'_>,
    call: &Call<OffsetCommitRequest>,
) -> GroupReply {
    let offsets = offsets_of(&call.request);
    let allowed =
        check(shard, turn, call).and_then(|()| admit(turn, &call.request.group_id, offsets));
    let group = GroupId::new(&call.request.group_id);
    let is_repeated = allowed.is_ok() && changes_nothing(shard, turn, &call.request);
    let topics = call.request.topics.iter().map(|topic| match allowed {
        Ok(()) if is_repeated => {
            shard.metrics.group_offset_commits.add(topic.partitions.len() as u64);
            topic_response(topic, |_| Ok(()))
        }
        Ok(()) => commit_topic(shard, turn, &group, call.request.retention_time_ms, topic),
        Err(error) => topic_response(topic, |_| Err(error)),
    });
    GroupReply::CommitOffsets(OffsetCommitResponse::default().with_topics(topics.collect()))
}

/// The response that fails every partition of `request`.
pub(crate) fn commit_error(request: &OffsetCommitRequest, error: ErrorCode) -> GroupReply {
    let topics = request.topics.iter().map(|topic| topic_response(topic, |_| Err(error)));
    GroupReply::CommitOffsets(OffsetCommitResponse::default().with_topics(topics.collect()))
}

fn check(
    shard: &mut GroupShard,
    turn: &mut GroupTurn<'_>,
    call: &Call<OffsetCommitRequest>,
) -> Result<(), ErrorCode> {
    match GroupKind::of(shard, turn.hard(), &call.request.group_id) {
        Some(GroupKind::Consumer | GroupKind::Streams) => member_epochs::check_commit(turn, call),
        // The group has no members, so only a commit without a generation is valid.
        Some(GroupKind::Simple) if call.request.generation_id_or_member_epoch >= 0 => {
            Err(ErrorCode::UnknownMemberId)
        }
        Some(GroupKind::Simple) => Ok(()),
        Some(GroupKind::Classic) | None => classic::check_commit(shard, turn, call),
    }
}

/// True if the group has no members.
pub(super) fn accepts_outside_commit(
    shard: &mut GroupShard,
    turn: &mut GroupTurn<'_>,
    group: &GroupId,
) -> bool {
    let request = OffsetCommitRequest::default().with_group_id(text(group.as_str()).into());
    let client = Client { id: "".into(), host: "".into() };
    check(shard, turn, &Call::new(0, client, request)).is_ok()
}

/// True if a recent commit has stored every offset of `request`. The response still waits until
/// that commit is durable.
fn changes_nothing(
    shard: &GroupShard,
    turn: &GroupTurn<'_>,
    request: &OffsetCommitRequest,
) -> bool {
    let group = request.group_id.as_str();
    shard.expiry.commit_refresh_ms > 0
        && request.retention_time_ms == DEFAULT_RETENTION
        && request
            .topics
            .iter()
            .all(|topic| topic.partitions.iter().all(|at| is_stored(shard, turn, group, topic, at)))
}

fn is_stored(
    shard: &GroupShard,
    turn: &GroupTurn<'_>,
    group: &str,
    topic: &OffsetCommitRequestTopic,
    partition: &OffsetCommitRequestPartition,
) -> bool {
    let offsets = &turn.hard().offsets;
    let index = PartitionIndex::new(partition.partition_index);
    let Some(stored) = offsets.get(group, &topic.name, index) else { return false };
    let requested_id = Uuid::from_bytes(topic.topic_id.into_bytes());
    let age_ms = turn.now.wall.get().saturating_sub(stored.commit_timestamp.get());
    (0..shard.expiry.commit_refresh_ms).contains(&age_ms)
            && turn.image.topic(&topic.name).is_some_and(|known| known.id == stored.topic_id)
            && (requested_id.is_zero() || requested_id == stored.topic_id)
            && stored.offset.get() == partition.committed_offset
            && stored.leader_epoch.get() == partition.committed_leader_epoch
            && stored.metadata == partition.committed_metadata.as_deref().unwrap_or("")
            && stored.expire_timestamp.is_none()
            // A commit supersedes the offset of an open transaction.
            && !offsets.pending().is_unstable(group, &topic.name, index)
}

fn commit_topic(
    shard: &GroupShard,
    turn: &mut GroupTurn<'_>,
    group: &GroupId,
    retention_ms: i64,
    requested: &OffsetCommitRequestTopic,
) -> OffsetCommitResponseTopic {
    let known = turn.image.topic(&requested.name);
    let topic =
        known.map(|known| known.name.clone()).or_else(|| TopicName::new(&requested.name).ok());
    let now = turn.now.wall;
    let expire_timestamp = (retention_ms != DEFAULT_RETENTION)
        .then(|| Timestamp::new(now.get().saturating_add(retention_ms)));
    let topic_id = known.map_or(Uuid::ZERO, |known| known.id);
    let requested_id = Uuid::from_bytes(requested.topic_id.into_bytes());
    // The topic was deleted, and possibly recreated, while the request was queued.
    let topic = if requested_id.is_zero() || requested_id == topic_id { topic } else { None };
    topic_response(requested, |partition| {
        let topic = topic.clone().ok_or(ErrorCode::UnknownTopicOrPartition)?;
        let metadata = partition.committed_metadata.as_deref().unwrap_or("");
        if exceeds_length(metadata, shard.settings.offset_metadata_max_bytes) {
            return Err(ErrorCode::OffsetMetadataTooLarge);
        }
        let index = PartitionIndex::new(partition.partition_index);
        delete::before_commit(shard, turn, group, &topic, index);
        turn.write(GroupRecord::OffsetCommit {
            group: group.clone(),
            topic,
            partition: index,
            value: Some(OffsetCommitValue {
                offset: Offset::new(partition.committed_offset),
                leader_epoch: LeaderEpoch::new(partition.committed_leader_epoch),
                metadata: metadata.to_owned(),
                commit_timestamp: now,
                expire_timestamp,
                topic_id,
            }),
        });
        shard.metrics.group_offset_commits.increment();
        Ok(())
    })
}

/// Compares the length in UTF-16 code units, as Kafka does. That never exceeds the byte length.
pub(super) fn exceeds_length(text: &str, max: usize) -> bool {
    text.len() > max && text.encode_utf16().count() > max
}

fn topic_response(
    requested: &OffsetCommitRequestTopic,
    mut outcome: impl FnMut(&OffsetCommitRequestPartition) -> Result<(), ErrorCode>,
) -> OffsetCommitResponseTopic {
    let partitions = requested.partitions.iter().map(|partition| {
        OffsetCommitResponsePartition::default()
            .with_partition_index(partition.partition_index)
            .with_error_code(code_of(outcome(partition)))
    });
    OffsetCommitResponseTopic::default()
        .with_name(requested.name.clone())
        .with_topic_id(requested.topic_id)
        .with_partitions(partitions.collect())
}

/// What the checks need to know about an offset of a commit.
#[derive(Clone, Copy)]
pub(super) struct RequestedOffset<'a> {
    pub(super) topic: &'a str,
    pub(super) partition: i32,
    pub(super) metadata: &'a str,
}

pub(super) fn offsets_of(
    request: &OffsetCommitRequest,
) -> impl Iterator<Item = RequestedOffset<'_>> + Clone {
    request.topics.iter().flat_map(|topic| {
        topic.partitions.iter().map(|at| RequestedOffset {
            topic: &topic.name,
            partition: at.partition_index,
            metadata: at.committed_metadata.as_deref().unwrap_or(""),
        })
    })
}

/// Non-empty metadata may vary up to this length without counting as growth.
const SHORT_METADATA_BYTES: usize = 256;

pub(crate) fn commit_grows(known: &CommittedOffsets, request: &OffsetCommitRequest) -> bool {
    offsets_of(request).any(|at| offset_grows(known, &request.group_id, at))
}

/// The positions of a redrive never expire, and any client can name such a group. They must leave
/// room for the groups that do.
fn admit_lasting<'a>(
    turn: &GroupTurn<'_>,
    group: &str,
    offsets: impl Iterator<Item = RequestedOffset<'a>>,
) -> Result<(), ErrorCode> {
    if !group.starts_with(crate::REDRIVE_GROUP_PREFIX) {
        return Ok(());
    }
    let known = &turn.hard().offsets;
    let growing = offsets.filter(|at| offset_grows(known, group, *at));
    let bytes: usize = growing.map(|at| CommittedOffsets::offset_bytes_max(at.metadata)).sum();
    if bytes == 0 || turn.admit_lasting(group.len() + bytes) {
        Ok(())
    } else {
        Err(ErrorCode::CoordinatorNotAvailable)
    }
}

pub(super) fn offset_grows(known: &CommittedOffsets, group: &str, at: RequestedOffset<'_>) -> bool {
    let known = known.get(group, at.topic, PartitionIndex::new(at.partition));
    known.is_none_or(|known| match known.metadata.len() {
        0 => !at.metadata.is_empty(),
        len => at.metadata.len() > len.max(SHORT_METADATA_BYTES),
    })
}

/// A commit for a longer group id must fit into one batch.
const SPLIT_GROUP_ID_BYTES_MAX: usize = 255;

/// The fixed-size fields in the key and value of an offset record.
const FIXED_BYTES: usize = 52;

/// Checks the commit against the batch size and the memory for lasting state.
pub(super) fn admit<'a>(
    turn: &GroupTurn<'_>,
    group: &str,
    offsets: impl Iterator<Item = RequestedOffset<'a>> + Clone,
) -> Result<(), ErrorCode> {
    check_size(turn, group, offsets.clone())?;
    admit_lasting(turn, group, offsets)
}

fn check_size<'a>(
    turn: &GroupTurn<'_>,
    group: &str,
    offsets: impl Iterator<Item = RequestedOffset<'a>>,
) -> Result<(), ErrorCode> {
    if group.len() <= SPLIT_GROUP_ID_BYTES_MAX {
        return Ok(());
    }
    let sizes = offsets.map(|at| at.topic.len() + at.metadata.len());
    let bytes = sizes.map(|own| RECORD_OVERHEAD_BYTES + FIXED_BYTES + group.len() + own).sum();
    match turn.exceeded_limit(bytes, |limits| limits.message_bytes_max) {
        Some(_) => Err(ErrorCode::InvalidCommitOffsetSize),
        None => Ok(()),
    }
}
