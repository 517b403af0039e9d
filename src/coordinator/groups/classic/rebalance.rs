//! The join phase of a rebalance: from `PreparingRebalance` to `CompletingRebalance`.

use highwater_observe::debug;
use highwater_types::error_code::ErrorCode;

use super::context::GroupContext;
use super::group::{InitialDelay, State};
use super::member::Awaiting;
use super::responses::{self, GenerationResponses};
use crate::groups::{ClassicTimer, GroupReply};

impl GroupContext<'_, '_> {
    /// Starts a rebalance, or tries to complete the join phase of the one in progress.
    pub(super) fn rebalance(&mut self, reason: &str) {
        match self.group.state {
            State::PreparingRebalance => self.try_complete_join(),
            State::Empty | State::CompletingRebalance | State::Stable => {
                self.prepare_rebalance(reason);
            }
        }
    }

    /// Moves to `PreparingRebalance`. Members learn from their next heartbeat that they must
    /// rejoin.
    pub(super) fn prepare_rebalance(&mut self, reason: &str) {
        let group = &self.group.id;
        let generation = self.group.generation;
        debug!(%group, generation, reason, "preparing to rebalance group");
        if self.group.state == State::CompletingRebalance {
            self.reset_assignments();
        }
        self.group.pending_sync_members.clear();
        self.cancel_timer(ClassicTimer::Sync);
        let is_first = self.group.state == State::Empty;
        self.transition_to(State::PreparingRebalance);
        if is_first {
            self.start_initial_delay();
        } else if self.group.has_all_members_joined() {
            self.complete_join();
        } else {
            self.set_timer(ClassicTimer::Join, self.group.rebalance_timeout_ms());
        }
    }

    /// Completes the join phase if all members have joined and the initial rebalance delay is not
    /// running.
    pub(super) fn try_complete_join(&mut self) {
        let is_open = self.group.state == State::PreparingRebalance;
        if is_open && self.group.initial_delay.is_none() && self.group.has_all_members_joined() {
            self.complete_join();
        }
    }

    /// Handles the expiration of the rebalance timeout or the initial rebalance delay.
    pub(super) fn join_expired(&mut self) {
        if self.group.state != State::PreparingRebalance {
            return;
        }
        match self.group.initial_delay {
            Some(wait) if wait.has_new_member && wait.remaining_ms > 0 => {
                let delay_ms =
                    self.settings.group_initial_rebalance_delay_ms.min(wait.remaining_ms);
                let remaining_ms = (wait.remaining_ms - wait.delay_ms).max(0);
                self.group.initial_delay =
                    Some(InitialDelay { delay_ms, remaining_ms, has_new_member: false });
                self.set_timer(ClassicTimer::Join, delay_ms);
            }
            Some(_) | None => self.complete_join(),
        }
    }

    /// Starts a new generation. Dynamic members that have not rejoined are removed; static members
    /// are kept.
    pub(super) fn complete_join(&mut self) {
        self.cancel_timer(ClassicTimer::Join);
        self.group.initial_delay = None;
        self.remove_unjoined_members();
        let has_leader = self.group.elect_joined_leader().is_some();
        if !has_leader && self.group.members().len() > 0 {
            // Only static members remain and none has rejoined. Wait until one does or their
            // sessions expire.
            self.set_timer(ClassicTimer::Join, self.group.rebalance_timeout_ms());
            return;
        }
        self.group.next_generation(self.turn.now.wall);
        let group = &self.group.id;
        let generation = self.group.generation;
        let members = self.group.members().len();
        debug!(%group, generation, members, "join phase completed; starting new generation");
        match self.group.state {
            State::Empty => self.write_record(),
            State::PreparingRebalance | State::CompletingRebalance | State::Stable => {
                self.send_join_responses();
            }
        }
    }

    /// Delays the first rebalance of an empty group, so that members that start together cause one
    /// rebalance instead of one each.
    fn start_initial_delay(&mut self) {
        let delay_ms = self.settings.group_initial_rebalance_delay_ms;
        if delay_ms <= 0 {
            return self.complete_join();
        }
        let remaining_ms = self.group.rebalance_timeout_ms().saturating_sub(delay_ms).max(0);
        self.group.initial_delay =
            Some(InitialDelay { delay_ms, remaining_ms, has_new_member: false });
        self.set_timer(ClassicTimer::Join, delay_ms);
    }

    fn remove_unjoined_members(&mut self) {
        if self.group.num_awaiting_join() == self.group.members().len() {
            return;
        }
        let members = self.group.members();
        let absent =
            members.filter(|(_, member)| !member.is_awaiting_join() && !member.is_static());
        let absent: Vec<_> = absent.map(|(id, _)| id.clone()).collect();
        absent.iter().for_each(|id| self.remove(id));
    }

    /// Sends the JoinGroup responses of the new generation and starts the SyncGroup timeout.
    fn send_join_responses(&mut self) {
        let generation = GenerationResponses::of(self.group);
        for id in self.group.member_ids() {
            if let Awaiting::Join(token) = self.group.set_awaiting(&id, Awaiting::No) {
                let mut response = generation.join_response(&id);
                if self.group.is_leader(id.as_str()) {
                    response.members = responses::subscriptions(self.group);
                }
                self.turn.respond(token, GroupReply::Join(response));
            }
            if let Some(member) = self.group.member_mut(id.as_str()) {
                member.is_new = false;
            }
            self.renew_session(&id);
            self.group.pending_sync_members.insert(id);
        }
        self.set_timer(ClassicTimer::Sync, self.group.rebalance_timeout_ms());
    }

    /// Discards the assignments of an abandoned generation and fails pending SyncGroup requests, so
    /// that their members rejoin.
    fn reset_assignments(&mut self) {
        self.group.clear_assignments();
        for (id, waiting) in self.group.take_awaiting(Awaiting::is_sync) {
            self.respond_with_error(&id, waiting, ErrorCode::RebalanceInProgress);
            self.renew_session(&id);
        }
    }
}
