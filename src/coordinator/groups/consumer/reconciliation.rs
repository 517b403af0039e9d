//! Reconciles a member and writes its new current assignment.

use highwater_metadata::Image;
use highwater_types::{TopicId, TopicName};

use super::current_assignment::{self, ReconcileContext};
use super::group::ConsumerGroup;
use super::member::{CurrentAssignment, Member, MemberState};
use super::partitions::TopicIdPartition;
use super::subscription::SubscriptionChange;
use super::timers;
use crate::groups::{GroupRecord, GroupTurn, consumer_group};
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
    let Some(state) = consumer_group(turn.hard(), group.as_str()) else { return false };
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
    let next = current_assignment::next_assignment(member, &context);
    if next == member.current {
        return false;
    }
    let assignment_changed = next.assigned != member.current.assigned;
    let rebalance_timeout_ms =
        (!member.is_classic()).then_some(member.subscription.rebalance_timeout_ms);
    write(turn, group, id, &next);
    if let Some(timeout_ms) = rebalance_timeout_ms {
        update_rebalance_timer(turn, group, id, &next, timeout_ms);
    }
    assignment_changed
}

fn subscribed_ids(image: &Image, group: &ConsumerGroup, member: &Member) -> Vec<TopicId> {
    let id = |name: &TopicName| image.topic(name.as_str()).map(|topic| topic.id);
    let mut ids: Vec<_> = group.subscription(member).filter_map(id).collect();
    ids.sort_unstable();
    ids
}

fn write(turn: &mut GroupTurn<'_>, group: &GroupId, member: &MemberId, next: &CurrentAssignment) {
    turn.write(GroupRecord::CurrentAssignment {
        group: group.clone(),
        member: member.clone(),
        value: Some(next.to_record()),
    });
}

/// Runs the rebalance timeout while the member has partitions to revoke. Classic members have their
/// own timers.
fn update_rebalance_timer(
    turn: &mut GroupTurn<'_>,
    group: &GroupId,
    member: &MemberId,
    next: &CurrentAssignment,
    timeout_ms: i32,
) {
    if next.state == MemberState::UnrevokedPartitions {
        timers::start_rebalance(turn, group, member, timeout_ms);
    } else {
        timers::stop_rebalance(turn, group, member);
    }
}
