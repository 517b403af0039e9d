//! The persisted state of a consumer group member (Kafka's `ConsumerGroupMember`).

use highwater_types::TopicName;

use super::partitions::{self, AssignedPartitions, TopicIdPartition};
use super::records::{ConsumerMemberValue, CurrentAssignmentValue};
use crate::{InstanceId, MemberId};

pub(crate) const JOIN_EPOCH: i32 = 0;
/// The member epoch of a leave request, and of a member that is about to be removed.
pub(crate) const LEAVE_EPOCH: i32 = -1;
/// The member epoch with which a static member leaves temporarily, and which it keeps until it
/// rejoins.
pub(crate) const STATIC_LEAVE_EPOCH: i32 = -2;

/// The reconciliation state of a member. The discriminants are those of Kafka's `MemberState`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum MemberState {
    /// The member owns its full target assignment for its epoch.
    Stable = 0,
    /// The member must revoke partitions before it can move to the next epoch.
    UnrevokedPartitions = 1,
    /// The member waits for other members to release partitions.
    UnreleasedPartitions = 2,
    /// A state written by a newer Kafka version. The member must rejoin.
    Unknown = 127,
}

/// The current assignment of a member (record type 8).
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct CurrentAssignment {
    pub(crate) epoch: i32,
    /// A request with this epoch may be a retry after a lost response.
    pub(crate) previous_epoch: i32,
    pub(crate) state: MemberState,
    pub(crate) assigned: AssignedPartitions,
    pub(crate) pending_revocation: AssignedPartitions,
}

impl Default for CurrentAssignment {
    /// The state of a new member.
    fn default() -> Self {
        Self {
            epoch: JOIN_EPOCH,
            previous_epoch: -1,
            state: MemberState::Stable,
            assigned: AssignedPartitions::new(),
            pending_revocation: AssignedPartitions::new(),
        }
    }
}

impl CurrentAssignment {
    /// The state of a member that is about to be removed and owns no partitions.
    pub(crate) fn leaving() -> Self {
        Self { epoch: LEAVE_EPOCH, previous_epoch: LEAVE_EPOCH, ..Self::default() }
    }

    pub(crate) fn from_record(value: &CurrentAssignmentValue) -> Self {
        use MemberState::{Stable, Unknown, UnreleasedPartitions, UnrevokedPartitions};
        let epoch = value.member_epoch;
        let mut known = [Stable, UnrevokedPartitions, UnreleasedPartitions].into_iter();
        Self {
            epoch,
            previous_epoch: value.previous_member_epoch,
            state: known.find(|state| *state as i8 == value.state).unwrap_or(Unknown),
            assigned: partitions::assigned_from_record(&value.assigned_partitions, epoch),
            pending_revocation: partitions::assigned_from_record(
                &value.partitions_pending_revocation,
                epoch,
            ),
        }
    }

    pub(crate) fn to_record(&self) -> CurrentAssignmentValue {
        CurrentAssignmentValue {
            member_epoch: self.epoch,
            previous_member_epoch: self.previous_epoch,
            state: self.state as i8,
            assigned_partitions: partitions::assigned_to_record(&self.assigned),
            partitions_pending_revocation: partitions::assigned_to_record(&self.pending_revocation),
        }
    }

    /// True if the member has fully reconciled to the target assignment of `target_epoch`.
    pub(crate) fn is_reconciled_to(&self, target_epoch: i32) -> bool {
        self.state == MemberState::Stable && self.epoch == target_epoch
    }

    /// The epoch in which the partition was assigned to the member, even if it is pending
    /// revocation.
    pub(crate) fn assignment_epoch(&self, at: TopicIdPartition) -> Option<i32> {
        let held = partitions::find(&self.assigned, at);
        held.or_else(|| partitions::find(&self.pending_revocation, at))
            .map(|held| held.assignment_epoch)
    }

    /// Moves to `epoch`. As in Kafka, the previous epoch is updated even if the two are equal.
    pub(crate) fn advance_epoch(&mut self, epoch: i32) {
        self.previous_epoch = self.epoch;
        self.epoch = epoch;
    }
}

#[derive(Clone, Debug)]
pub struct Member {
    pub(crate) subscription: ConsumerMemberValue,
    pub(crate) current: CurrentAssignment,
}

impl Member {
    pub(crate) fn new() -> Self {
        Self { subscription: empty_subscription(), current: CurrentAssignment::default() }
    }

    pub(crate) fn instance(&self) -> Option<&InstanceId> {
        self.subscription.instance_id.as_ref()
    }

    /// The subscribed regular expression, unless it is empty.
    pub(crate) fn pattern(&self) -> Option<&str> {
        pattern(&self.subscription)
    }

    pub(crate) fn is_classic(&self) -> bool {
        self.subscription.classic.is_some()
    }

    /// True for a static member that has left temporarily and may be replaced.
    pub(crate) fn has_left_temporarily(&self) -> bool {
        self.current.epoch == STATIC_LEAVE_EPOCH
    }

    /// The topics subscribed to by name.
    pub(crate) fn topics(&self) -> &[TopicName] {
        &self.subscription.subscribed_topic_names
    }
}

/// The regular expression of a subscription, unless it is empty.
pub fn pattern(subscription: &ConsumerMemberValue) -> Option<&str> {
    subscription.subscribed_topic_regex.as_deref().filter(|pattern| !pattern.is_empty())
}

/// The metadata of a member before its first request.
pub(crate) fn empty_subscription() -> ConsumerMemberValue {
    ConsumerMemberValue {
        subscribed_topic_regex: Some(String::new()),
        rebalance_timeout_ms: -1,
        classic: None,
        ..ConsumerMemberValue::default()
    }
}

pub(crate) type MemberWithId<'a> = (&'a MemberId, &'a Member);
