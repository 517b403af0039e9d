//! The committed offsets that a mirror copies from its source.
//!
//! A copied offset has the topic's `changed_at` as its commit timestamp. One from before the
//! mirroring has `inherited_at`, and is replaced but not deleted. Any other offset has been
//! committed by a local client since, and is never replaced. No clock is compared for that.

use std::collections::{HashMap, HashSet};
use std::sync::Arc;

use highwater_config::mirror::MirrorState;
use highwater_metadata::Image;
use highwater_types::error_code::ErrorCode;
use highwater_types::{LeaderEpoch, Offset, PartitionIndex, ProducerId, Timestamp, TopicName};

use super::commit::{self, RequestedOffset};
use super::committed::CommittedOffset;
use super::delete::{self, tombstone};
use super::records::OffsetCommitValue;
use crate::GroupId;
use crate::groups::{GroupKind, GroupRecord, GroupShard, GroupTurn, with_group};

#[derive(Clone, Debug)]
pub enum MirrorCommand {
    /// Makes `offsets` the copied offsets of the group in `topics`, except in those that a member
    /// subscribes to. After its other offsets are copied, the group gets NON_EMPTY_GROUP if one of
    /// those would have changed, or if a local commit is behind the source's.
    Copy { group: GroupId, topics: Arc<HashSet<TopicName>>, offsets: Vec<CopiedOffset> },
    /// Gives all offsets of these topics a commit timestamp, and lowers those that are beyond the
    /// end of their log.
    Restamp { timestamp: Timestamp, ends: Arc<HashMap<TopicName, Vec<Offset>>> },
    /// Gets UNSTABLE_OFFSET_COMMIT if the open transaction of `producer` has offsets in `topics`.
    CheckPending { producer: ProducerId, topics: Arc<HashSet<TopicName>> },
    /// Gets GROUP_SUBSCRIBED_TO_TOPIC if a member of the group subscribes to one of `topics`.
    CheckSubscribed { group: GroupId, topics: Arc<HashSet<TopicName>> },
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct CopiedOffset {
    pub topic: TopicName,
    pub partition: PartitionIndex,
    pub offset: Offset,
    pub leader_epoch: LeaderEpoch,
    pub metadata: String,
}

pub(crate) fn run(
    shard: &mut GroupShard,
    turn: &mut GroupTurn<'_>,
    command: &MirrorCommand,
) -> Result<(), ErrorCode> {
    match command {
        MirrorCommand::Copy { group, topics, offsets } => {
            with_group(shard, turn, group.as_str(), |shard, turn| {
                copy(shard, turn, group, topics, offsets)
            })
        }
        MirrorCommand::Restamp { timestamp, ends } => {
            restamp(turn, *timestamp, ends);
            Ok(())
        }
        MirrorCommand::CheckPending { producer, topics } => {
            let is_pending =
                turn.hard().offsets.pending().topics_of(*producer).any(|at| topics.contains(at));
            if is_pending { Err(ErrorCode::UnstableOffsetCommit) } else { Ok(()) }
        }
        MirrorCommand::CheckSubscribed { group, topics } => {
            let is_subscribed =
                GroupKind::of(shard, turn.hard(), group.as_str()).is_some_and(|kind| {
                    topics.iter().any(|topic| kind.is_subscribed(shard, turn.hard(), group, topic))
                });
            if is_subscribed { Err(ErrorCode::GroupSubscribedToTopic) } else { Ok(()) }
        }
    }
}

/// True if no offset of `topic` may expire: while it is mirrored, and for `retention_ms` after it.
pub(super) fn keeps_offsets(
    image: &Image,
    topic: &TopicName,
    now: Timestamp,
    retention_ms: i64,
) -> bool {
    image.mirror_state(topic).is_some_and(|topic| {
        topic.state.is_read_only()
            || now.get().saturating_sub(topic.changed_at.get()) < retention_ms
    })
}

fn copy(
    shard: &mut GroupShard,
    turn: &mut GroupTurn<'_>,
    group: &GroupId,
    topics: &HashSet<TopicName>,
    offsets: &[CopiedOffset],
) -> Result<(), ErrorCode> {
    let has_members = !commit::accepts_outside_commit(shard, turn, group);
    let kind = GroupKind::of(shard, turn.hard(), group.as_str());
    let state_of = |topic: &TopicName| {
        let state = turn.image.mirror_state(topic)?;
        (topics.contains(topic) && state.state == MirrorState::Mirroring).then_some(state)
    };
    let stored = &turn.hard().offsets;
    let mut changes = Vec::new();
    let mut is_incomplete = false;
    for of_topic in offsets.chunk_by(|a, b| a.topic == b.topic) {
        let Some(state) = state_of(&of_topic[0].topic) else { continue };
        let is_in_use = has_members
            && kind.is_some_and(|kind| {
                kind.is_subscribed(shard, turn.hard(), group, &of_topic[0].topic)
            });
        for copied in of_topic {
            let present = stored.get(group.as_str(), copied.topic.as_str(), copied.partition);
            let stamp = present.as_ref().map(|present| present.commit_timestamp);
            let is_equal = present.as_ref().is_some_and(|present| copied.is_stored_as(present));
            let is_copied = is_equal && stamp == Some(state.changed_at);
            if is_copied || stamp.is_some_and(|stamp| !state.may_replace(stamp)) {
                is_incomplete |= present.is_some_and(|present| present.offset < copied.offset);
            } else if is_in_use {
                is_incomplete |= !is_equal;
            } else {
                changes.push((copied, state.changed_at));
            }
        }
    }
    let has_moved = has_members || has_moved(shard, turn, group);
    let kept: HashSet<_> = offsets.iter().map(|copied| (&copied.topic, copied.partition)).collect();
    let is_gone = |present: &CommittedOffset<'_>| {
        !has_moved
            && !kept.contains(&(present.topic, present.partition))
            && state_of(present.topic)
                .is_some_and(|topic| topic.changed_at == present.commit_timestamp)
    };
    let gone = stored.of_group(group.as_str()).filter(is_gone);
    let tombstones: Vec<_> =
        gone.map(|stored| tombstone(group, stored.topic, stored.partition)).collect();
    let sizes = changes.iter().map(|(copied, _)| RequestedOffset {
        topic: copied.topic.as_str(),
        partition: copied.partition.get(),
        metadata: &copied.metadata,
    });
    commit::admit(turn, group.as_str(), sizes)?;
    tombstones.into_iter().for_each(|record| turn.write(record));
    for (copied, stamp) in changes {
        write(shard, turn, group, copied, stamp);
    }
    if is_incomplete { Err(ErrorCode::NonEmptyGroup) } else { Ok(()) }
}

/// A group that has had members or commits here still needs the copied offsets of idle partitions.
fn has_moved(shard: &GroupShard, turn: &GroupTurn<'_>, group: &GroupId) -> bool {
    let kind = GroupKind::of(shard, turn.hard(), group.as_str());
    kind.is_some_and(|kind| kind != GroupKind::Simple)
        || turn.hard().offsets.of_group(group.as_str()).any(|present| is_local(turn.image, present))
}

fn is_local(image: &Image, present: CommittedOffset<'_>) -> bool {
    let mirrored = image.mirror_state(present.topic);
    mirrored.is_some_and(|topic| !topic.may_replace(present.commit_timestamp))
}

fn write(
    shard: &GroupShard,
    turn: &mut GroupTurn<'_>,
    group: &GroupId,
    copied: &CopiedOffset,
    commit_timestamp: Timestamp,
) {
    let CopiedOffset { topic, partition, offset, leader_epoch, metadata } = copied.clone();
    let Some(topic_id) = turn.image.topic(topic.as_str()).map(|known| known.id) else { return };
    delete::before_commit(shard, turn, group, &topic, partition);
    let value = Some(OffsetCommitValue {
        offset,
        leader_epoch,
        metadata,
        commit_timestamp,
        expire_timestamp: None,
        topic_id,
    });
    turn.write(GroupRecord::OffsetCommit { group: group.clone(), topic, partition, value });
}

/// Visits every offset of the shard.
fn restamp(turn: &mut GroupTurn<'_>, timestamp: Timestamp, ends: &HashMap<TopicName, Vec<Offset>>) {
    let offsets = &turn.hard().offsets;
    let mut groups: Vec<_> = offsets.group_names().collect();
    groups.sort_unstable();
    let of_group = |group| {
        offsets
            .of_group(group)
            .filter_map(move |committed| restamped(ends, timestamp, group, committed))
    };
    let records: Vec<_> = groups.into_iter().flat_map(of_group).collect();
    records.into_iter().for_each(|record| turn.write(record));
}

fn restamped(
    ends: &HashMap<TopicName, Vec<Offset>>,
    timestamp: Timestamp,
    group: &str,
    committed: CommittedOffset<'_>,
) -> Option<GroupRecord> {
    let index = usize::try_from(committed.partition.get()).ok()?;
    let end = *ends.get(committed.topic)?.get(index)?;
    let is_lowered = end < committed.offset;
    let restamped = CommittedOffset {
        offset: committed.offset.min(end),
        leader_epoch: if is_lowered { LeaderEpoch::NONE } else { committed.leader_epoch },
        commit_timestamp: timestamp,
        expire_timestamp: None,
        ..committed
    };
    Some(restamped.to_record(group.into()))
}

impl CopiedOffset {
    fn is_stored_as(&self, stored: &CommittedOffset<'_>) -> bool {
        (self.offset, self.leader_epoch, self.metadata.as_str())
            == (stored.offset, stored.leader_epoch, stored.metadata)
    }
}
