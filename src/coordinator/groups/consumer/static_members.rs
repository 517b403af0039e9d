//! Static members (KIP-345) can leave temporarily and rejoin with their assignment under a new
//! member id.

use super::member::{CurrentAssignment, STATIC_LEAVE_EPOCH};
use super::partitions::{self, AssignedPartitions};
use super::records::TargetMemberValue;
use super::{fencing, timers};
use crate::groups::{GroupRecord, GroupTurn, consumer_group};
use crate::{GroupId, MemberId};

/// Keeps the member's assignment until its session expires. Its pending revocations count as
/// complete.
pub(super) fn leave_temporarily(turn: &mut GroupTurn<'_>, group: &GroupId, id: &MemberId) {
    let state =
        consumer_group(turn.hard(), group.as_str()).and_then(|group| group.member(id.as_str()));
    let Some(member) = state else { return };
    let mut current = member.current.clone();
    current.epoch = STATIC_LEAVE_EPOCH;
    current.pending_revocation = AssignedPartitions::new();
    // Reset the assignment epochs, so that no commit of the rejoining member is stale.
    current.assigned.iter_mut().for_each(|held| held.assignment_epoch = 0);
    write_current(turn, group, id, &current);
    timers::stop_rebalance(turn, group, id);
}

/// Replaces the member `old` with the joining member `new`, which inherits its subscription, target
/// assignment and partitions.
pub(crate) fn replace(turn: &mut GroupTurn<'_>, group: &GroupId, old: &MemberId, new: &MemberId) {
    let Some(state) = consumer_group(turn.hard(), group.as_str()) else { return };
    let Some(member) = state.member(old.as_str()).cloned() else { return };
    let topic_partitions = partitions::target_to_record(state.target_of(old.as_str()));
    fencing::write_member_tombstones(turn, group, old);
    timers::stop(turn, group, old);
    turn.write(GroupRecord::ConsumerMember {
        group: group.clone(),
        member: new.clone(),
        value: Some(member.subscription),
    });
    turn.write(GroupRecord::TargetMember {
        group: group.clone(),
        member: new.clone(),
        value: Some(TargetMemberValue { topic_partitions }),
    });
    write_current(
        turn,
        group,
        new,
        &CurrentAssignment { epoch: 0, previous_epoch: 0, ..member.current },
    );
}

fn write_current(
    turn: &mut GroupTurn<'_>,
    group: &GroupId,
    id: &MemberId,
    current: &CurrentAssignment,
) {
    turn.write(GroupRecord::CurrentAssignment {
        group: group.clone(),
        member: id.clone(),
        value: Some(current.to_record()),
    });
}
