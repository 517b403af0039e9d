//! The context in which requests and timers operate on one classic group.

use highwater_observe::Metrics;
use highwater_types::error_code::ErrorCode;

use super::group::{ClassicGroup, State};
use super::member::Awaiting;
use super::{persist, responses};
use crate::MemberId;
use crate::groups::{ClassicTimer, GroupSettings, GroupTimer, GroupTurn};

/// A classic group together with the current turn, the settings and the metrics.
pub(super) struct GroupContext<'s, 't> {
    pub(super) group: &'s mut ClassicGroup,
    pub(super) turn: &'s mut GroupTurn<'t>,
    pub(super) settings: &'s GroupSettings,
    pub(super) metrics: &'s Metrics,
}

impl GroupContext<'_, '_> {
    /// Writes the record of the group's current state.
    pub(super) fn write_record(&mut self) {
        let record = persist::record(self.group);
        self.turn.write(record);
    }

    pub(super) fn transition_to(&mut self, state: State) {
        self.group.transition_to(state, self.turn.now.wall);
    }

    /// Restarts the member's session timeout.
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

    /// Fails all awaited JoinGroup and SyncGroup requests.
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
