//! Moves one member towards its target (Kafka's `CurrentAssignmentBuilder` for streams groups).
//!
//! A member first revokes what is not in its target, and only then advances to the target's epoch
//! and gets new tasks. A task is withheld while another member runs it as active, or while another
//! member of the same process has it in any role, because they would share a state directory.
//! A task that only changes its role on the member is never revoked entirely, so that the member
//! keeps its state open.

use super::group::{Assignment, Member, MemberState, StreamsGroup};
use super::tasks::{Role, Task, Tasks};
use crate::MemberId;

/// Returns the member's next assignment if it differs from the current one. `owned` is what the
/// member reports to have, if it does.
pub(super) fn next_assignment(
    group: &StreamsGroup,
    id: &MemberId,
    owned: Option<&Tasks>,
) -> Option<Assignment> {
    let member = group.members.get(id)?;
    let current = &member.current;
    let target_epoch = group.target_epoch.assignment_epoch;
    let revocation_epoch = match current.state {
        MemberState::Stable if current.epoch == target_epoch => return None,
        MemberState::Unrevoked if may_own_any(owned, &current.pending_revocation) => return None,
        MemberState::Stable | MemberState::Unreleased => current.epoch,
        MemberState::Unrevoked => current.epoch.saturating_add(1),
        MemberState::Unknown => target_epoch,
    };
    let Difference { kept: mut assigned, to_revoke, to_add, is_withheld } =
        Difference::of(group, id, member);
    let previous_epoch = current.epoch;
    let next = if !to_revoke.is_empty() && may_own_any(owned, &to_revoke) {
        Assignment {
            epoch: revocation_epoch,
            previous_epoch,
            state: MemberState::Unrevoked,
            assigned,
            pending_revocation: to_revoke,
        }
    } else {
        for (role, task) in to_add {
            Role::ALL.into_iter().for_each(|other| assigned.remove(other, task));
            assigned.insert(role, task.clone(), target_epoch);
        }
        let state = if is_withheld { MemberState::Unreleased } else { MemberState::Stable };
        Assignment { epoch: target_epoch, previous_epoch, state, assigned, ..Assignment::default() }
    };
    (next != *current).then_some(next)
}

fn may_own_any(owned: Option<&Tasks>, tasks: &Tasks) -> bool {
    owned.is_none_or(|owned| tasks.iter().any(|(role, task, _)| owned.contains(role, task)))
}

#[derive(Default)]
struct Difference<'a> {
    /// What the member has while it revokes.
    kept: Tasks,
    to_revoke: Tasks,
    /// What it gets once it has revoked.
    to_add: Vec<(Role, &'a Task)>,
    /// True if part of the target is not available yet.
    is_withheld: bool,
}

impl<'a> Difference<'a> {
    fn of(group: &'a StreamsGroup, id: &MemberId, member: &Member) -> Self {
        let assigned = &member.current.assigned;
        let target = group.target_of(id);
        let mut difference = Self::default();
        for (role, task, epoch) in assigned.iter() {
            // A replica stays until it is promoted.
            if target.contains(role, task) || target.contains(Role::Active, task) {
                difference.kept.insert(role, task.clone(), epoch);
            } else {
                difference.to_revoke.insert(role, task.clone(), epoch);
            }
        }
        for (role, task, _) in
            target.iter().filter(|(role, task, _)| !assigned.contains(*role, task))
        {
            let old_role = Role::ALL.into_iter().find(|old| assigned.contains(*old, task));
            if is_withheld(group, id, member, role, task) {
                difference.is_withheld = true;
            } else if let Some(old_role) = old_role
                && role != Role::Active
            {
                difference.kept.insert(role, task.clone(), 0);
                if old_role != Role::Active {
                    difference.to_revoke.remove(old_role, task);
                }
            } else {
                difference.to_add.push((role, task));
            }
        }
        difference
    }
}

fn is_withheld(
    group: &StreamsGroup,
    id: &MemberId,
    member: &Member,
    role: Role,
    task: &Task,
) -> bool {
    group.holders(task).iter().filter(|(holder, _)| holder != id).any(|(holder, held_as)| {
        role == Role::Active && *held_as == Role::Active
            || group.members[holder].metadata.process_id == member.metadata.process_id
    })
}
