//! Computes a member's next current assignment (Kafka's `CurrentAssignmentBuilder`).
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

use crate::coordinator::group_state::consumer::member::{Current, Member, MemberState};
use crate::coordinator::group_state::consumer::partitions::{
    Held, Holding, Owners, TopicIdPartition, holds, topics,
};
use crate::types::TopicId;

/// The inputs of a reconciliation step other than the member.
#[derive(Debug)]
pub(super) struct Surroundings<'a> {
    /// The member's subscribed topics that exist, sorted by id.
    pub(super) subscribed: Vec<TopicId>,
    pub(super) target_epoch: i32,
    pub(super) target: &'a [TopicIdPartition],
    pub(super) owners: &'a Owners,
    /// The partitions that the member reports as owned, if the request includes them.
    pub(super) reported: Option<Vec<TopicIdPartition>>,
    /// True if the subscription just changed. Unsubscribed topics are then revoked even without a
    /// new target assignment.
    pub(super) subscription_changed: bool,
}

/// The member's next current assignment, which is unchanged if the member cannot advance.
pub(super) fn step(member: &Member, around: &Surroundings<'_>) -> Current {
    let current = &member.current;
    match current.state {
        MemberState::Stable if current.epoch != around.target_epoch => approach(current, around),
        MemberState::Stable if around.subscription_changed => shrink(current, around),
        MemberState::Stable => current.clone(),
        MemberState::UnrevokedPartitions if around.owns_any(&current.pending_revocation) => {
            if around.subscription_changed {
                shrink(current, around)
            } else {
                current.clone()
            }
        }
        MemberState::UnrevokedPartitions | MemberState::UnreleasedPartitions => {
            approach(current, around)
        }
        MemberState::Unknown => {
            approach(&Current { epoch: around.target_epoch, ..current.clone() }, around)
        }
    }
}

impl Surroundings<'_> {
    fn is_subscribed(&self, topic: TopicId) -> bool {
        self.subscribed.binary_search(&topic).is_ok()
    }

    fn is_wanted(&self, at: TopicIdPartition) -> bool {
        self.is_subscribed(at.topic) && self.target.binary_search(&at).is_ok()
    }

    /// True if the member still owns any of these partitions. A member that reports nothing is
    /// assumed to own them.
    fn owns_any(&self, holding: &[Held]) -> bool {
        match &self.reported {
            None => true,
            Some(reported) => reported.iter().any(|at| holds(holding, *at)),
        }
    }
}

/// Moves towards the target assignment: revokes partitions first, and assigns free ones after that.
fn approach(current: &Current, around: &Surroundings<'_>) -> Current {
    let (kept, revoked): (Holding, Holding) =
        current.assigned.iter().partition(|held| around.is_wanted(held.at));
    let mut next = current.clone();
    if !revoked.is_empty() && around.owns_any(&revoked) {
        next.state = MemberState::UnrevokedPartitions;
        next.enter(current.epoch);
        next.assigned = kept;
        next.pending_revocation = revoked;
        return next;
    }
    let (assigned, all_free) = with_what_is_free(kept, current, around);
    next.state = if all_free { MemberState::Stable } else { MemberState::UnreleasedPartitions };
    next.enter(around.target_epoch);
    next.assigned = assigned;
    next.pending_revocation = Holding::new();
    next
}

/// Adds the free partitions of the target to `assigned`. Also returns whether all of them were
/// free.
fn with_what_is_free(
    mut assigned: Holding,
    current: &Current,
    around: &Surroundings<'_>,
) -> (Holding, bool) {
    let kept = assigned.len();
    let missing =
        |at: &&TopicIdPartition| around.is_subscribed(at.topic) && !holds(&assigned[..kept], **at);
    let (free, held): (Vec<&TopicIdPartition>, Vec<&TopicIdPartition>) =
        around.target.iter().filter(missing).partition(|at| {
            // A partition pending revocation by this member can be returned to it.
            !around.owners.is_held(**at) || holds(&current.pending_revocation, **at)
        });
    let since_epoch = around.target_epoch;
    assigned.extend(free.into_iter().map(|at| Held { at: *at, since_epoch }));
    assigned.sort_unstable();
    (assigned, held.is_empty())
}

/// Revokes the partitions of unsubscribed topics without changing the epoch.
fn shrink(current: &Current, around: &Surroundings<'_>) -> Current {
    if topics(&current.assigned).all(|topic| around.is_subscribed(topic)) {
        return current.clone();
    }
    let (kept, mut revoked): (Holding, Holding) =
        current.assigned.iter().partition(|held| around.is_subscribed(held.at.topic));
    revoked.extend_from_slice(&current.pending_revocation);
    revoked.sort_unstable();
    let mut next = current.clone();
    next.enter(current.epoch);
    next.assigned = kept;
    if around.owns_any(&revoked) {
        next.state = MemberState::UnrevokedPartitions;
        next.pending_revocation = revoked;
    }
    next
}
