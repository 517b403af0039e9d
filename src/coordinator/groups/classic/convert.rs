//! Removes and creates classic groups on behalf of `migration`.

use std::sync::Arc;

use highwater_types::error_code::ErrorCode;

use super::context::GroupContext;
use super::group::{CONSUMER_PROTOCOL_TYPE, ClassicGroup, State};
use super::member::Member;
use crate::groups::{GroupTurn, Groups};
use crate::{GroupId, MemberId};

/// Fails the pending JoinGroup and SyncGroup requests, as Kafka does before it finds that it cannot
/// convert a member.
pub(crate) fn interrupt_rebalance(shard: &mut Groups, turn: &mut GroupTurn<'_>, group: &GroupId) {
    if let Some(mut context) = super::find(shard, turn, group.as_str()) {
        context.fail_all_awaited(ErrorCode::RebalanceInProgress);
    }
}

/// Removes a classic group so that a consumer group can replace it. Pending JoinGroup and SyncGroup
/// requests fail with `REBALANCE_IN_PROGRESS`, timers are cancelled and the tombstone is written.
/// Returns the group with its members intact, or `None` if it does not exist.
pub(crate) fn remove_for_upgrade(
    shard: &mut Groups,
    turn: &mut GroupTurn<'_>,
    group: &GroupId,
) -> Option<ClassicGroup> {
    let mut context = super::find(shard, turn, group.as_str())?;
    context.fail_all_awaited(ErrorCode::RebalanceInProgress);
    context.cancel_all_timers();
    context.write_tombstone();
    shard.classic.remove(group)
}

/// Creates a classic group in place of a consumer group whose tombstones have been written. The
/// group is `Stable` in `generation`, members keep their assignments, their sessions start, and the
/// group's record is written.
pub(crate) fn create_from_downgrade(
    shard: &mut Groups,
    turn: &mut GroupTurn<'_>,
    id: &GroupId,
    generation: i32,
    members: impl IntoIterator<Item = (MemberId, Member)>,
) {
    let mut group = ClassicGroup::new(id.clone(), turn.now.wall, &shard.footprint);
    group.generation = generation;
    let protocol_type: Arc<str> = CONSUMER_PROTOCOL_TYPE.into();
    group.protocol_type = Some(Arc::clone(&protocol_type));
    for (id, member) in members {
        group.add(id, &protocol_type, member);
    }
    group.protocol = group.select_protocol();
    group.topics = group.subscribed_topics();
    let is_empty = group.members().len() == 0;
    group.transition_to(if is_empty { State::Empty } else { State::Stable }, turn.now.wall);
    shard.classic.insert(id.clone(), group);
    let Some(mut context) = super::find(shard, turn, id.as_str()) else { return };
    context.write_record();
    for id in context.group.member_ids() {
        context.renew_session(&id);
    }
}

/// Triggers a rebalance, for example after a downgrade in which a member left.
pub(crate) fn rebalance(
    shard: &mut Groups,
    turn: &mut GroupTurn<'_>,
    group: &GroupId,
    reason: &str,
) {
    if let Some(mut context) = super::find(shard, turn, group.as_str()) {
        context.rebalance(reason);
    }
}

impl GroupContext<'_, '_> {
    pub(super) fn write_tombstone(&mut self) {
        let group = self.group.id.clone();
        self.turn.write(crate::groups::GroupRecord::ClassicGroup { group, value: None });
    }
}
