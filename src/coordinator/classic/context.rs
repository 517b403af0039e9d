//! The context in which requests and timers operate on one classic group.

use super::{persist, responses};
use crate::coordinator::MemberId;
use crate::coordinator::group_state::classic::group::{ClassicGroup, State};
use crate::coordinator::group_state::classic::member::Waiting;
use crate::coordinator::group_state::{ClassicTimer, GroupSettings, GroupTimer, GroupTurn};
use crate::observe::Metrics;
use crate::types::error_code::ErrorCode;

/// A classic group together with the current turn, the settings and the metrics.
pub(super) struct GroupStep<'s, 't> {
    pub(super) group: &'s mut ClassicGroup,
    pub(super) turn: &'s mut GroupTurn<'t>,
    pub(super) settings: &'s GroupSettings,
    pub(super) metrics: &'s Metrics,
}

impl GroupStep<'_, '_> {
    /// Writes the record of the group's current state.
    pub(super) fn write(&mut self) {
        let record = persist::record(self.group);
        self.turn.write(record);
    }

    pub(super) fn enter(&mut self, state: State) {
        self.group.enter(state, self.turn.now.wall);
    }

    /// Restarts the member's session timeout.
    pub(super) fn touch(&mut self, id: &MemberId) {
        let Some(member) = self.group.member(id.as_str()) else { return };
        let delay_ms = member.session_timeout_ms;
        self.set_timer(ClassicTimer::Session(id.clone()), delay_ms);
    }

    /// Removes a member or pending member. Its awaited request fails with `UNKNOWN_MEMBER_ID`.
    pub(super) fn remove(&mut self, id: &MemberId) {
        self.end_wait(id, ErrorCode::UnknownMemberId);
        self.group.remove(id);
        self.cancel_timer(ClassicTimer::Session(id.clone()));
        self.cancel_timer(ClassicTimer::Pending(id.clone()));
    }

    /// Fails the JoinGroup or SyncGroup request that a member awaits, if any.
    pub(super) fn end_wait(&mut self, id: &MemberId, error: ErrorCode) {
        let waiting = self.group.set_waiting(id, Waiting::No);
        self.refuse(id, waiting, error);
    }

    /// Fails all awaited JoinGroup and SyncGroup requests.
    pub(super) fn end_all_waits(&mut self, error: ErrorCode) {
        for (id, waiting) in self.group.take_waiting(Waiting::is_for_anything) {
            self.refuse(&id, waiting, error);
        }
    }

    pub(super) fn refuse(&mut self, id: &MemberId, waiting: Waiting, error: ErrorCode) {
        match waiting {
            Waiting::Join(token) => {
                let named = if error == ErrorCode::UnknownMemberId { "" } else { id.as_str() };
                self.turn.answer(token, responses::join_refused(named, error));
            }
            Waiting::Sync(token) => self.turn.answer(token, responses::sync_refused(error)),
            Waiting::No => {}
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
