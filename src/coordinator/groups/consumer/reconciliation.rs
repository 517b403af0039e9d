//! Computes and writes a member's next current assignment (Kafka's `CurrentAssignmentBuilder`).
//!
//! A member first revokes the partitions that are not in its target, and stays in its epoch until
//! it confirms the revocation. Only then does it move to the target epoch and receive the
//! partitions that no other member owns. So a partition never has two owners.
//!
//! ```text
//! Stable ── new target ─┬─ must revoke ──> UnrevokedPartitions ── revoked ─┐
//!    ^                  └─────────────────────────────┬────────────────────┘
//!    └────── all released ── UnreleasedPartitions <───┴─ some are owned by others
//! ```

use highwater_metadata::Image;
use highwater_types::{TopicId, TopicName};

use super::group::ConsumerGroup;
use super::member::{CurrentAssignment, Member, MemberState};
use super::partitions::{
    AssignedPartition, AssignedPartitions, PartitionOwners, TopicIdPartition, contains, topics,
};
use super::records::write_current;
use super::subscription::SubscriptionChange;
use crate::groups::{ConsumerTimer, GroupTurn};
use crate::{GroupId, MemberId};

/// Advances the member as far as possible, and returns true if its assigned partitions changed.
/// `reported` is called only if the member needs reconciliation.
pub(crate) fn reconcile(
    turn: &mut GroupTurn<'_>,
    group: &GroupId,
    id: &MemberId,
    reported: impl FnOnce() -> Option<Vec<TopicIdPartition>>,
    subscribed: SubscriptionChange,
) -> bool {
    let Some(state) = turn.consumer_group(group) else { return false };
    let Some(member) = state.member(id.as_str()) else { return false };
    let subscription_changed = subscribed == SubscriptionChange::Changed;
    if member.current.is_reconciled_to(state.target.epoch) && !subscription_changed {
        return false;
    }
    let context = ReconcileContext {
        subscribed: subscribed_ids(turn.image, state, member),
        target_epoch: state.target.epoch,
        target: state.target_of(id.as_str()),
        owners: state.owners(),
        owned: reported(),
        subscription_changed,
    };
    let next = next_assignment(member, &context);
    if next == member.current {
        return false;
    }
    let assignment_changed = next.assigned != member.current.assigned;
    let rebalance_timeout_ms =
        (!member.is_classic()).then_some(member.subscription.rebalance_timeout_ms);
    write_current(turn, group, id, Some(&next));
    // Classic members have their own timers.
    if let Some(timeout_ms) = rebalance_timeout_ms {
        let timer = ConsumerTimer::Rebalance.of(group, id);
        if next.state == MemberState::UnrevokedPartitions {
            turn.set_timer(timer, timeout_ms.into());
        } else {
            turn.cancel_timer(&timer);
        }
    }
    assignment_changed
}

fn subscribed_ids(image: &Image, group: &ConsumerGroup, member: &Member) -> Vec<TopicId> {
    let id = |name: &TopicName| image.topic(name.as_str()).map(|topic| topic.id);
    let mut ids: Vec<_> = group.subscription(member).filter_map(id).collect();
    ids.sort_unstable();
    ids
}

#[derive(Debug)]
pub(super) struct ReconcileContext<'a> {
    /// The member's subscribed topics that exist, sorted by id.
    pub(super) subscribed: Vec<TopicId>,
    pub(super) target_epoch: i32,
    pub(super) target: &'a [TopicIdPartition],
    pub(super) owners: &'a PartitionOwners,
    /// The partitions that the member reports as owned, if the request includes them.
    pub(super) owned: Option<Vec<TopicIdPartition>>,
    /// True if the subscription just changed. Unsubscribed topics are then revoked even without a
    /// new target assignment.
    pub(super) subscription_changed: bool,
}

/// The member's next current assignment, which is unchanged if the member cannot advance.
pub(super) fn next_assignment(
    member: &Member,
    context: &ReconcileContext<'_>,
) -> CurrentAssignment {
    let current = &member.current;
    match current.state {
        MemberState::Stable if current.epoch != context.target_epoch => {
            move_towards_target(current, context)
        }
        MemberState::Stable if context.subscription_changed => {
            revoke_unsubscribed(current, context)
        }
        MemberState::Stable => current.clone(),
        MemberState::UnrevokedPartitions if context.owns_any(&current.pending_revocation) => {
            if context.subscription_changed {
                revoke_unsubscribed(current, context)
            } else {
                current.clone()
            }
        }
        MemberState::UnrevokedPartitions | MemberState::UnreleasedPartitions => {
            move_towards_target(current, context)
        }
        MemberState::Unknown => move_towards_target(
            &CurrentAssignment { epoch: context.target_epoch, ..current.clone() },
            context,
        ),
    }
}

impl ReconcileContext<'_> {
    fn is_subscribed(&self, topic: TopicId) -> bool {
        self.subscribed.binary_search(&topic).is_ok()
    }

    fn is_in_target(&self, at: TopicIdPartition) -> bool {
        self.is_subscribed(at.topic) && self.target.binary_search(&at).is_ok()
    }

    /// True if the member still owns any of these partitions. A member that reports nothing is
    /// assumed to own them.
    fn owns_any(&self, partitions: &[AssignedPartition]) -> bool {
        match &self.owned {
            None => true,
            Some(owned) => owned.iter().any(|at| contains(partitions, *at)),
        }
    }
}

/// Moves towards the target assignment: revokes partitions first, and assigns free ones after that.
fn move_towards_target(
    current: &CurrentAssignment,
    context: &ReconcileContext<'_>,
) -> CurrentAssignment {
    let (kept, revoked): (AssignedPartitions, AssignedPartitions) =
        current.assigned.iter().partition(|held| context.is_in_target(held.id));
    let mut next = current.clone();
    if !revoked.is_empty() && context.owns_any(&revoked) {
        next.state = MemberState::UnrevokedPartitions;
        next.advance_epoch(current.epoch);
        next.assigned = kept;
        next.pending_revocation = revoked;
        return next;
    }
    let (assigned, all_free) = add_free_partitions(kept, current, context);
    next.state = if all_free { MemberState::Stable } else { MemberState::UnreleasedPartitions };
    next.advance_epoch(context.target_epoch);
    next.assigned = assigned;
    next.pending_revocation = AssignedPartitions::new();
    next
}

/// Adds the free partitions of the target to `assigned`. Also returns whether all of them were
/// free.
fn add_free_partitions(
    mut assigned: AssignedPartitions,
    current: &CurrentAssignment,
    context: &ReconcileContext<'_>,
) -> (AssignedPartitions, bool) {
    let kept = assigned.len();
    let missing = |at: &&TopicIdPartition| {
        context.is_subscribed(at.topic) && !contains(&assigned[..kept], **at)
    };
    let (free, held): (Vec<&TopicIdPartition>, Vec<&TopicIdPartition>) =
        context.target.iter().filter(missing).partition(|at| {
            // A partition pending revocation by this member can be returned to it.
            !context.owners.is_owned(**at) || contains(&current.pending_revocation, **at)
        });
    let since_epoch = context.target_epoch;
    assigned.extend(
        free.into_iter().map(|at| AssignedPartition { id: *at, assignment_epoch: since_epoch }),
    );
    assigned.sort_unstable();
    (assigned, held.is_empty())
}

/// Revokes the partitions of unsubscribed topics without changing the epoch.
fn revoke_unsubscribed(
    current: &CurrentAssignment,
    context: &ReconcileContext<'_>,
) -> CurrentAssignment {
    if topics(&current.assigned).all(|topic| context.is_subscribed(topic)) {
        return current.clone();
    }
    let (kept, mut revoked): (AssignedPartitions, AssignedPartitions) =
        current.assigned.iter().partition(|held| context.is_subscribed(held.id.topic));
    revoked.extend_from_slice(&current.pending_revocation);
    revoked.sort_unstable();
    let mut next = current.clone();
    next.advance_epoch(current.epoch);
    next.assigned = kept;
    if context.owns_any(&revoked) {
        next.state = MemberState::UnrevokedPartitions;
        next.pending_revocation = revoked;
    }
    next
}
