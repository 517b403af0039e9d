//! Reconciles a member and writes its new current assignment.

use super::current_assignment::{self, Surroundings};
use super::subscription::Subscribed;
use super::timers;
use crate::coordinator::group_state::consumer::group::ConsumerGroup;
use crate::coordinator::group_state::consumer::member::{Current, Member, MemberState};
use crate::coordinator::group_state::consumer::partitions::TopicIdPartition;
use crate::coordinator::group_state::{GroupTurn, consumer_group};
use crate::coordinator::records::GroupRecord;
use crate::coordinator::{GroupId, MemberId};
use crate::metadata::Image;
use crate::types::{TopicId, TopicName};

/// Advances the member as far as possible, and returns true if its assigned partitions changed.
/// `reported` is called only if the member needs reconciliation.
pub(in crate::coordinator) fn advance(
    turn: &mut GroupTurn<'_>,
    group: &GroupId,
    id: &MemberId,
    reported: impl FnOnce() -> Option<Vec<TopicIdPartition>>,
    subscribed: Subscribed,
) -> bool {
    let Some(known) = consumer_group(turn.hard(), group.as_str()) else { return false };
    let Some(member) = known.member(id.as_str()) else { return false };
    let subscription_changed = subscribed == Subscribed::Anew;
    if member.current.is_reconciled_to(known.target.epoch) && !subscription_changed {
        return false;
    }
    let around = Surroundings {
        subscribed: subscribed_ids(turn.image, known, member),
        target_epoch: known.target.epoch,
        target: known.target_of(id.as_str()),
        owners: known.owners(),
        reported: reported(),
        subscription_changed,
    };
    let next = current_assignment::step(member, &around);
    if next == member.current {
        return false;
    }
    let moved = next.assigned != member.current.assigned;
    let rebalance_timeout_ms =
        (!member.is_classic()).then_some(member.subscription.rebalance_timeout_ms);
    write(turn, group, id, &next);
    if let Some(timeout_ms) = rebalance_timeout_ms {
        watch_revocation(turn, group, id, &next, timeout_ms);
    }
    moved
}

fn subscribed_ids(image: &Image, group: &ConsumerGroup, member: &Member) -> Vec<TopicId> {
    let id = |name: &TopicName| image.topic(name.as_str()).map(|topic| topic.id);
    let mut ids: Vec<_> = group.subscription(member).filter_map(id).collect();
    ids.sort_unstable();
    ids
}

fn write(turn: &mut GroupTurn<'_>, group: &GroupId, member: &MemberId, next: &Current) {
    turn.write(GroupRecord::CurrentAssignment {
        group: group.clone(),
        member: member.clone(),
        value: Some(next.to_record()),
    });
}

/// Runs the rebalance timeout while the member has partitions to revoke. Classic members have their
/// own timers.
fn watch_revocation(
    turn: &mut GroupTurn<'_>,
    group: &GroupId,
    member: &MemberId,
    next: &Current,
    timeout_ms: i32,
) {
    if next.state == MemberState::UnrevokedPartitions {
        timers::start_rebalance(turn, group, member, timeout_ms);
    } else {
        timers::stop_rebalance(turn, group, member);
    }
}
