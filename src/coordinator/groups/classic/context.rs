//! The context in which requests and timers operate on one classic group, and the removal and
//! creation of groups on behalf of `migration`.

use std::sync::Arc;

use highwater_observe::Metrics;
use highwater_types::error_code::ErrorCode;

use super::consumer_protocol::PROTOCOL_TYPE;
use super::group::{ClassicGroup, State};
use super::member::{Awaiting, Member};
use super::{records, responses};
use crate::groups::{ClassicTimer, GroupRecord, GroupSettings, GroupShard, GroupTimer, GroupTurn};
use crate::{GroupId, MemberId};

pub(super) struct GroupContext<'s, 't> {
    pub(super) group: &'s mut ClassicGroup,
    pub(super) turn: &'s mut GroupTurn<'t>,
    pub(super) settings: &'s GroupSettings,
    pub(super) metrics: &'s Metrics,
}

impl GroupContext<'_, '_> {
    pub(super) fn write_record(&mut self) {
        self.turn.write(records::record(self.group));
    }

    /// Cancels all timers and writes the tombstone. The caller removes the soft state.
    pub(super) fn delete(&mut self) {
        self.cancel_timer(ClassicTimer::Join);
        self.cancel_timer(ClassicTimer::Sync);
        for id in self.group.member_ids() {
            self.cancel_timer(ClassicTimer::Session(id));
        }
        for id in Vec::from_iter(self.group.pending.iter().cloned()) {
            self.cancel_timer(ClassicTimer::Pending(id));
        }
        self.turn.write(GroupRecord::ClassicGroup { group: self.group.id.clone(), value: None });
    }

    pub(super) fn transition_to(&mut self, state: State) {
        self.group.transition_to(state, self.turn.now.wall);
    }

    pub(super) fn renew_session(&mut self, id: &MemberId) {
        let Some(member) = self.group.member(id.as_str()) else { return };
        let delay_ms = member.session_timeout_ms;
        self.set_timer(ClassicTimer::Session(id.clone()), delay_ms);
    }

    /// Removes a member or pending member. Its awaited request fails with `UNKNOWN_MEMBER_ID`.
    pub(super) fn remove(&mut self, id: &MemberId) {
        self.fail_awaited(id, ErrorCode::UnknownMemberId);
        self.group.remove(id);
        self.cancel_timer(ClassicTimer::Session(id.clone()));
        self.cancel_timer(ClassicTimer::Pending(id.clone()));
    }

    /// Fails the JoinGroup or SyncGroup request that a member awaits, if any.
    pub(super) fn fail_awaited(&mut self, id: &MemberId, error: ErrorCode) {
        let awaiting = self.group.set_awaiting(id, Awaiting::No);
        self.respond_with_error(id, awaiting, error);
    }

    pub(super) fn fail_all_awaited(&mut self, error: ErrorCode) {
        for (id, awaiting) in self.group.take_awaiting(Awaiting::is_any) {
            self.respond_with_error(&id, awaiting, error);
        }
    }

    pub(super) fn respond_with_error(
        &mut self,
        id: &MemberId,
        awaiting: Awaiting,
        error: ErrorCode,
    ) {
        match awaiting {
            Awaiting::Join(token) => {
                let named = if error == ErrorCode::UnknownMemberId { "" } else { id.as_str() };
                self.turn.respond(token, responses::join_error(named, error));
            }
            Awaiting::Sync(token) => self.turn.respond(token, responses::sync_error(error)),
            Awaiting::No => {}
        }
    }

    pub(super) fn set_timer(&mut self, timer: ClassicTimer, delay_ms: i32) {
        let timer = GroupTimer::Classic(self.group.id.clone(), timer);
        self.turn.set_timer(timer, i64::from(delay_ms));
    }

    pub(super) fn cancel_timer(&mut self, timer: ClassicTimer) {
        self.turn.cancel_timer(&GroupTimer::Classic(self.group.id.clone(), timer));
    }
}

/// Fails the pending JoinGroup and SyncGroup requests, as Kafka does before it finds that it cannot
/// convert a member.
pub(crate) fn interrupt_rebalance(
    shard: &mut GroupShard,
    turn: &mut GroupTurn<'_>,
    group: &GroupId,
) {
    if let Some(mut context) = super::find(shard, turn, group.as_str()) {
        context.fail_all_awaited(ErrorCode::RebalanceInProgress);
    }
}

/// Removes a classic group so that a consumer group can replace it. Pending JoinGroup and SyncGroup
/// requests fail with `REBALANCE_IN_PROGRESS`, timers are cancelled and the tombstone is written.
/// Returns the group with its members intact, or `None` if it does not exist.
pub(crate) fn remove_for_upgrade(
    shard: &mut GroupShard,
    turn: &mut GroupTurn<'_>,
    group: &GroupId,
) -> Option<ClassicGroup> {
    let mut context = super::find(shard, turn, group.as_str())?;
    context.fail_all_awaited(ErrorCode::RebalanceInProgress);
    context.delete();
    shard.classic.remove(group)
}

/// Creates a classic group in place of a consumer group whose tombstones have been written. The
/// group is `Stable` in `generation`, members keep their assignments, their sessions start, and the
/// group's record is written.
pub(crate) fn create_from_downgrade(
    shard: &mut GroupShard,
    turn: &mut GroupTurn<'_>,
    id: &GroupId,
    generation: i32,
    members: impl IntoIterator<Item = (MemberId, Member)>,
) {
    let mut group = ClassicGroup::new(id.clone(), turn.now.wall, &shard.footprint);
    group.generation = generation;
    let protocol_type: Arc<str> = PROTOCOL_TYPE.into();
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
    shard: &mut GroupShard,
    turn: &mut GroupTurn<'_>,
    group: &GroupId,
    reason: &str,
) {
    if let Some(mut context) = super::find(shard, turn, group.as_str()) {
        context.rebalance(reason);
    }
}
