//! The records of a consumer group (types 3 to 8 and 16): their layouts, their replay (Kafka's
//! `GroupMetadataManager.replay`), and the tombstones that delete a group. All values have version
//! 0, which is flexible; later Kafka releases added tagged fields.
//!
//! Kafka's schemas for types 5 and 8 declare `null` as the default of a tagged field, but its
//! generated code treats the empty value as the default. So the empty value is omitted and null is
//! written explicitly.
//!
//! Replay assumes no more order than a compacted log preserves: a member's assignment may precede
//! its subscription, and a tombstone may refer to a key that was never seen.

use bytes::Bytes;
use highwater_types::wire::{Encoding, StructReader, StructWriter, Wire, WireError, wire_structs};
use highwater_types::{PartitionIndex, Timestamp, TopicId, TopicName};

use super::group::ConsumerGroup;
use super::member::CurrentAssignment;
use super::partitions::{self, TopicIdPartition};
use crate::groups::{GroupRecord, GroupShard, GroupTurn, GroupsHard, HardGroup};
use crate::record_codec::{RecordValue, ValidNames};
use crate::{GroupId, InstanceId, MemberId};

wire_structs! {
    /// Type 3.
    struct ConsumerGroupValue {
        epoch: i32,
    } tagged {
        /// The hash of the subscribed topics; 0 in records of Kafka before 4.1.
        0 => metadata_hash: i64,
    }

    /// Type 5.
    struct ConsumerMemberValue {
        instance_id: Option<InstanceId>,
        rack_id: Option<String>,
        client_id: String,
        client_host: String,
        subscribed_topic_names: Vec<TopicName> as ValidNames,
        subscribed_topic_regex: Option<String>,
        rebalance_timeout_ms: i32,
        server_assignor: Option<String>,
    } tagged {
        /// Present for a member of the classic protocol.
        0 => classic: Option<ClassicMemberMetadata> as TaggedNullable = Some(Default::default()),
    }

    struct ClassicMemberMetadata {
        session_timeout_ms: i32,
        /// Name and subscription of each protocol, in the member's order of preference.
        supported_protocols: Vec<(String, Bytes)>,
    }

    /// Type 6.
    struct TargetAssignmentValue {
        /// Starts where the group epoch does.
        assignment_epoch: i32 = 1,
    } tagged {
        /// When the assignment was computed; 0 if unknown, as in records of Kafka before 4.3.
        0 => assignment_timestamp: Timestamp,
    }

    /// Type 7.
    struct TargetMemberValue {
        topic_partitions: Vec<TargetTopic>,
    }

    struct TargetTopic {
        topic_id: TopicId,
        /// In ascending order.
        partitions: Vec<PartitionIndex>,
    }

    /// Type 8.
    struct CurrentAssignmentValue {
        member_epoch: i32,
        previous_member_epoch: i32,
        /// Kafka's `MemberState`: 0 stable, 1 unrevoked partitions, 2 unreleased partitions, 127
        /// unknown.
        state: i8,
        assigned_partitions: Vec<AssignedTopic>,
        partitions_pending_revocation: Vec<AssignedTopic>,
    }

    struct AssignedTopic {
        topic_id: TopicId,
        /// In ascending order.
        partitions: Vec<PartitionIndex>,
    } tagged {
        /// The epoch at which each partition was assigned. Empty in records of Kafka before 4.4.
        0 => assignment_epochs: Vec<i32> as EmptyIfNull,
    }

    /// Type 16.
    struct RegularExpressionValue {
        topics: Vec<TopicName> as ValidNames,
        /// The metadata offset at which the expression was resolved.
        version: i64,
        timestamp: Timestamp,
    }
}

impl RecordValue for ConsumerGroupValue {}
impl RecordValue for ConsumerMemberValue {}
impl RecordValue for TargetAssignmentValue {}
impl RecordValue for TargetMemberValue {}
impl RecordValue for CurrentAssignmentValue {}
impl RecordValue for RegularExpressionValue {}

impl TargetAssignmentValue {
    /// Without a timestamp, the assignment interval does not delay the next assignment.
    pub(crate) fn untimed(assignment_epoch: i32) -> Self {
        Self { assignment_epoch, assignment_timestamp: Timestamp::new(0) }
    }

    /// The rest of the assignment interval, unless it has passed. After the clock was set back, the
    /// assignment is in the future and delays nothing.
    pub(crate) fn interval_left_ms(&self, now: Timestamp, interval_ms: i32) -> Option<i32> {
        let age_ms =
            i32::try_from(now.get().saturating_sub(self.assignment_timestamp.get())).ok()?;
        (0..interval_ms).contains(&age_ms).then(|| interval_ms - age_ms)
    }
}

impl TargetMemberValue {
    pub(crate) fn of(target: &[TopicIdPartition]) -> Self {
        Self { topic_partitions: partitions::target_to_record(target) }
    }
}

/// In a tagged field, a nullable struct is preceded by a varint that is 0 for null.
struct TaggedNullable;

impl<T: Wire> Encoding<Option<T>> for TaggedNullable {
    fn read(r: &mut StructReader<'_>, version: i16) -> Result<Option<T>, WireError> {
        match r.unsigned_varint()? {
            0 => Ok(None),
            _ => T::read(r, version).map(Some),
        }
    }

    fn write(value: &Option<T>, w: &mut StructWriter, version: i16) {
        w.unsigned_varint(value.is_some().into());
        if let Some(value) = value {
            value.write(w, version);
        }
    }
}

struct EmptyIfNull;

impl<T: Wire> Encoding<Vec<T>> for EmptyIfNull {
    fn read(r: &mut StructReader<'_>, version: i16) -> Result<Vec<T>, WireError> {
        Ok(Option::<Vec<T>>::read(r, version)?.unwrap_or_default())
    }

    fn write(value: &Vec<T>, w: &mut StructWriter, version: i16) {
        value.write(w, version);
    }
}

/// Applies a consumer group record. Other record types are ignored.
pub(crate) fn apply(hard: &mut GroupsHard, record: &GroupRecord) {
    let Some((group, is_tombstone)) = group_of(record) else { return };
    hard.unpack(group);
    if let GroupRecord::ConsumerGroup { value: None, .. } = record {
        if hard.consumer_group(group.as_str()).is_some() {
            hard.remove(group);
        }
        return;
    }
    if !is_tombstone && hard.consumer_group(group.as_str()).is_none() {
        // The first record creates the group, and replaces a classic group with the same id.
        hard.put(group, HardGroup::Consumer(Box::new(ConsumerGroup::new())));
    }
    hard.update_consumer_group(group, |group| apply_to_group(group, record));
}

fn group_of(record: &GroupRecord) -> Option<(&GroupId, bool)> {
    match record {
        GroupRecord::OffsetCommit { .. }
        | GroupRecord::ClassicGroup { .. }
        | GroupRecord::Share(_)
        | GroupRecord::Streams(_) => None,
        GroupRecord::ConsumerGroup { group, value } => Some((group, value.is_none())),
        GroupRecord::ConsumerGroupPartitions { group, is_tombstone } => {
            Some((group, *is_tombstone))
        }
        GroupRecord::ConsumerMember { group, value, .. } => Some((group, value.is_none())),
        GroupRecord::TargetAssignment { group, value } => Some((group, value.is_none())),
        GroupRecord::TargetMember { group, value, .. } => Some((group, value.is_none())),
        GroupRecord::CurrentAssignment { group, value, .. } => Some((group, value.is_none())),
        GroupRecord::RegularExpression { group, value, .. } => Some((group, value.is_none())),
    }
}

fn apply_to_group(group: &mut ConsumerGroup, record: &GroupRecord) {
    match record {
        GroupRecord::OffsetCommit { .. }
        | GroupRecord::ClassicGroup { .. }
        | GroupRecord::Share(_)
        | GroupRecord::Streams(_) => {}
        GroupRecord::ConsumerGroup { value, .. } => {
            if let Some(value) = value {
                group.epoch = value.epoch;
                group.metadata_hash = value.metadata_hash;
            }
        }
        GroupRecord::ConsumerGroupPartitions { is_tombstone, .. } => {
            group.has_partitions_record = !is_tombstone;
        }
        GroupRecord::ConsumerMember { member, value, .. } => match value {
            Some(value) => group.set_subscription(member, value.clone()),
            None => group.remove_member(member),
        },
        GroupRecord::TargetAssignment { value, .. } => {
            let value = value.clone().unwrap_or(TargetAssignmentValue::untimed(-1));
            group.target.epoch = value.assignment_epoch;
            group.target.timestamp = value.assignment_timestamp;
        }
        GroupRecord::TargetMember { member, value, .. } => {
            let topics = value.as_ref().map(|value| &value.topic_partitions);
            group.set_target(member, topics.map(|topics| partitions::target_from_record(topics)));
        }
        GroupRecord::CurrentAssignment { member, value, .. } => match value {
            Some(value) => group.set_current(member, CurrentAssignment::from_record(value)),
            None if group.member(member.as_str()).is_some() => {
                group.set_current(member, CurrentAssignment::leaving());
            }
            None => {}
        },
        GroupRecord::RegularExpression { expression, value, .. } => {
            group.set_resolved(expression, value.clone());
        }
    }
}

/// Writes a tombstone for every record of the group, in Kafka's order.
pub(crate) fn delete_group(shard: &mut GroupShard, turn: &mut GroupTurn<'_>, id: &GroupId) {
    shard.consumer.remove(id);
    let Some(group) = turn.consumer_group(id) else { return };
    let members: Vec<MemberId> = group.members().map(|(id, _)| id.clone()).collect();
    let patterns: Vec<String> = group.resolved_patterns.keys().cloned().collect();
    members.iter().for_each(|member| write_current(turn, id, member, None));
    members.iter().for_each(|member| write_target(turn, id, member, None));
    turn.write(GroupRecord::TargetAssignment { group: id.clone(), value: None });
    members.iter().for_each(|member| write_member(turn, id, member, None));
    for expression in patterns {
        turn.write(GroupRecord::RegularExpression { group: id.clone(), expression, value: None });
    }
    turn.write(GroupRecord::ConsumerGroupPartitions { group: id.clone(), is_tombstone: true });
    turn.write(GroupRecord::ConsumerGroup { group: id.clone(), value: None });
}

pub(crate) fn write_member(
    turn: &mut GroupTurn<'_>,
    group: &GroupId,
    id: &MemberId,
    value: Option<ConsumerMemberValue>,
) {
    turn.write(GroupRecord::ConsumerMember { group: group.clone(), member: id.clone(), value });
}

pub(crate) fn write_target(
    turn: &mut GroupTurn<'_>,
    group: &GroupId,
    id: &MemberId,
    target: Option<&[TopicIdPartition]>,
) {
    let value = target.map(TargetMemberValue::of);
    turn.write(GroupRecord::TargetMember { group: group.clone(), member: id.clone(), value });
}

pub(crate) fn write_current(
    turn: &mut GroupTurn<'_>,
    group: &GroupId,
    id: &MemberId,
    current: Option<&CurrentAssignment>,
) {
    let value = current.map(CurrentAssignment::to_record);
    turn.write(GroupRecord::CurrentAssignment { group: group.clone(), member: id.clone(), value });
}
