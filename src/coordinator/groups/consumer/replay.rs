//! Applies records of types 3 to 8 and 16 to the hard state (Kafka's
//! `GroupMetadataManager.replay`), and writes the tombstones that delete a consumer group.
//!
//! Replay assumes no more order than a compacted log preserves: a member's assignment may precede
//! its subscription, and a tombstone may refer to a key that was never seen.

use highwater_types::Timestamp;

use super::group::{ConsumerGroup, TargetAssignment};
use super::member::CurrentAssignment;
use super::partitions;
use crate::groups::{GroupRecord, GroupTurn, GroupsHard, HardGroup, consumer_group};
use crate::{GroupId, MemberId};

/// Applies a consumer group record. Other record types are ignored.
pub(crate) fn apply(hard: &mut GroupsHard, record: &GroupRecord) {
    let Some((group, is_tombstone)) = group_of(record) else { return };
    hard.unpack(group);
    if let GroupRecord::ConsumerGroup { value: None, .. } = record {
        if matches!(hard.groups.get(group), Some(HardGroup::Consumer(_))) {
            hard.remove(group);
        }
        return;
    }
    if !is_tombstone {
        ensure_consumer_group(hard, group);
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

/// Creates the consumer group on its first record, replacing a classic group with the same id.
fn ensure_consumer_group(hard: &mut GroupsHard, group: &GroupId) {
    if !matches!(hard.groups.get(group), Some(HardGroup::Consumer(_))) {
        hard.put(group, HardGroup::Consumer(Box::new(ConsumerGroup::new())));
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
            let (epoch, timestamp) = value.as_ref().map_or((-1, Timestamp::new(0)), |value| {
                (value.assignment_epoch, value.assignment_timestamp)
            });
            let members = std::mem::take(&mut group.target.members);
            group.target = TargetAssignment { epoch, timestamp, members };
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
pub(crate) fn write(turn: &mut GroupTurn<'_>, id: &GroupId) {
    let Some(group) = consumer_group(turn.hard(), id.as_str()) else { return };
    let members: Vec<MemberId> = group.members().map(|(id, _)| id.clone()).collect();
    let patterns: Vec<String> = group.resolved_patterns.keys().cloned().collect();
    for member in &members {
        let member = member.clone();
        turn.write(GroupRecord::CurrentAssignment { group: id.clone(), member, value: None });
    }
    for member in &members {
        let member = member.clone();
        turn.write(GroupRecord::TargetMember { group: id.clone(), member, value: None });
    }
    turn.write(GroupRecord::TargetAssignment { group: id.clone(), value: None });
    for member in members {
        turn.write(GroupRecord::ConsumerMember { group: id.clone(), member, value: None });
    }
    for expression in patterns {
        turn.write(GroupRecord::RegularExpression { group: id.clone(), expression, value: None });
    }
    turn.write(GroupRecord::ConsumerGroupPartitions { group: id.clone(), is_tombstone: true });
    turn.write(GroupRecord::ConsumerGroup { group: id.clone(), value: None });
}
