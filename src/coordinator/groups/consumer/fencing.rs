//! Removes members that left the group or timed out. A static member (KIP-345) can leave
//! temporarily, and rejoin with its assignment under a new member id.

use super::epoch::{self, Bump};
use super::member::{CurrentAssignment, STATIC_LEAVE_EPOCH};
use super::partitions::AssignedPartitions;
use super::records::{TargetAssignmentValue, write_current, write_member, write_target};
use super::timers;
use crate::groups::{ConsumerTimer, GroupRecord, GroupShard, GroupTurn};
use crate::{GroupId, MemberId};

/// Removes members and bumps the group epoch. Callers use `migration::remove_members`, which first
/// checks whether the group must be downgraded instead.
pub(crate) fn remove(
    shard: &mut GroupShard,
    turn: &mut GroupTurn<'_>,
    group: &GroupId,
    members: &[MemberId],
) {
    let patterns = patterns(turn, group, members);
    for member in members {
        delete_member(turn, group, member);
    }
    delete_unused_patterns(turn, group, patterns);
    epoch::refresh(shard, turn, group, Bump::Always);
    finish_assignment_if_empty(turn, group);
}

/// Writes the tombstones of a member, in the order that replay requires, and stops its timers.
fn delete_member(turn: &mut GroupTurn<'_>, group: &GroupId, member: &MemberId) {
    write_current(turn, group, member, None);
    write_target(turn, group, member, None);
    write_member(turn, group, member, None);
    timers::stop(turn, group, member);
}

fn patterns(turn: &GroupTurn<'_>, group: &GroupId, members: &[MemberId]) -> Vec<String> {
    let Some(group) = turn.consumer_group(group) else { return Vec::new() };
    let members = members.iter().filter_map(|id| group.member(id.as_str()));
    let mut patterns: Vec<_> =
        members.filter_map(|member| member.pattern().map(str::to_owned)).collect();
    patterns.sort_unstable();
    patterns.dedup();
    patterns
}

/// Writes tombstones for those of `patterns` that no member subscribes to any more.
pub(super) fn delete_unused_patterns(
    turn: &mut GroupTurn<'_>,
    group: &GroupId,
    patterns: Vec<String>,
) {
    for expression in patterns {
        let Some(state) = turn.consumer_group(group) else { return };
        if state.pattern_subscribers(&expression) == 0 {
            let group = group.clone();
            turn.write(GroupRecord::RegularExpression { group, expression, value: None });
        }
    }
}

/// Completes the target assignment of an empty group, so that the next member does not wait for the
/// assignment interval.
fn finish_assignment_if_empty(turn: &mut GroupTurn<'_>, group: &GroupId) {
    let Some(state) = turn.consumer_group(group) else { return };
    if state.is_empty() {
        let value = TargetAssignmentValue::untimed(state.epoch);
        turn.write(GroupRecord::TargetAssignment { group: group.clone(), value: Some(value) });
    }
}

/// Keeps the member's assignment until its session expires. Its pending revocations count as
/// complete.
pub(super) fn leave_temporarily(turn: &mut GroupTurn<'_>, group: &GroupId, id: &MemberId) {
    let Some(member) = turn.consumer_member(group, id) else { return };
    let mut current = member.current.clone();
    current.epoch = STATIC_LEAVE_EPOCH;
    current.pending_revocation = AssignedPartitions::new();
    // Reset the assignment epochs, so that no commit of the rejoining member is stale.
    current.assigned.iter_mut().for_each(|held| held.assignment_epoch = 0);
    write_current(turn, group, id, Some(&current));
    turn.cancel_timer(&ConsumerTimer::Rebalance.of(group, id));
}

/// Replaces the member `old` with the joining member `new`, which inherits its subscription, target
/// assignment and partitions.
pub(crate) fn replace(turn: &mut GroupTurn<'_>, group: &GroupId, old: &MemberId, new: &MemberId) {
    let Some(state) = turn.consumer_group(group) else { return };
    let Some(member) = state.member(old.as_str()).cloned() else { return };
    let target = state.target_of(old.as_str()).to_vec();
    let current = CurrentAssignment { epoch: 0, previous_epoch: 0, ..member.current };
    delete_member(turn, group, old);
    write_member(turn, group, new, Some(member.subscription));
    write_target(turn, group, new, Some(&target));
    write_current(turn, group, new, Some(&current));
}
