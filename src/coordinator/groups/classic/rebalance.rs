//! The two phases of a rebalance. The join phase leads from `PreparingRebalance` to
//! `CompletingRebalance`. Then, with SyncGroup v0 to v5 (Kafka's `classicGroupSync`), the leader
//! submits the assignment and each member fetches its part.

use std::collections::HashMap;

use bytes::Bytes;
use highwater_observe::{debug, warn};
use highwater_types::error_code::ErrorCode;
use kafka_protocol::messages::SyncGroupRequest;

use super::context::GroupContext;
use super::group::{InitialDelay, State};
use super::member::Awaiting;
use super::responses::{self, GenerationResponses};
use crate::MemberId;
use crate::groups::{ClassicTimer, GroupReply};
use crate::machine::Token;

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
                self.delay_join(delay_ms, remaining_ms);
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
        self.delay_join(delay_ms, remaining_ms);
    }

    fn delay_join(&mut self, delay_ms: i32, remaining_ms: i32) {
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

    pub(super) fn sync(&mut self, request: &SyncGroupRequest, token: Token) {
        let id = match self.validate_sync(request) {
            Ok(id) => id,
            Err(error) => return self.turn.respond(token, responses::sync_error(error)),
        };
        match self.group.state {
            State::CompletingRebalance => {
                let before = self.group.set_awaiting(&id, Awaiting::Sync(token));
                self.respond_with_error(&id, before, ErrorCode::RebalanceInProgress);
                self.mark_synced(&id);
                if self.group.is_leader(id.as_str()) {
                    self.assign(request);
                }
            }
            State::Stable => {
                self.mark_synced(&id);
                let member = self.group.member(id.as_str());
                let assignment = member.map(|member| member.assignment.clone());
                let generation = GenerationResponses::of(self.group);
                self.turn.respond(token, generation.sync_response(assignment.unwrap_or_default()));
            }
            State::PreparingRebalance | State::Empty => {
                self.turn.respond(token, responses::sync_error(ErrorCode::RebalanceInProgress));
            }
        }
    }

    /// Removes the members that did not send SyncGroup in time, and starts a rebalance.
    pub(super) fn sync_expired(&mut self) {
        let is_open = matches!(self.group.state, State::CompletingRebalance | State::Stable);
        if !is_open || self.group.pending_sync_members.is_empty() {
            return;
        }
        for id in std::mem::take(&mut self.group.pending_sync_members) {
            self.remove(&id);
        }
        self.prepare_rebalance("members did not send SyncGroup in time");
    }

    fn validate_sync(&self, request: &SyncGroupRequest) -> Result<MemberId, ErrorCode> {
        let instance = request.group_instance_id.as_deref();
        let id = self.group.validate_member(&request.member_id, instance)?;
        if request.generation_id != self.group.generation {
            return Err(ErrorCode::IllegalGeneration);
        }
        let group = &self.group;
        if differs(request.protocol_type.as_deref(), group.protocol_type.as_deref())
            || differs(request.protocol_name.as_deref(), group.protocol.as_deref())
        {
            return Err(ErrorCode::InconsistentGroupProtocol);
        }
        Ok(id)
    }

    fn mark_synced(&mut self, id: &MemberId) {
        self.group.pending_sync_members.remove(id);
        if self.group.pending_sync_members.is_empty() {
            self.cancel_timer(ClassicTimer::Sync);
        }
    }

    /// Stores the leader's assignment and writes the group's record. The SyncGroup responses are
    /// sent once the record is durable.
    fn assign(&mut self, request: &SyncGroupRequest) {
        let assignments = request.assignments.iter();
        let assignments: HashMap<&str, &Bytes> =
            assignments.map(|entry| (entry.member_id.as_str(), &entry.assignment)).collect();
        if self.is_too_large(&assignments) {
            // Kafka returns the same error when its log rejects the record.
            self.fail_all_awaited(ErrorCode::UnknownServerError);
            return self.prepare_rebalance("assignment is too large to store");
        }
        for id in self.group.member_ids() {
            let entry = assignments.get(id.as_str()).map(|entry| Bytes::copy_from_slice(entry));
            self.group.set_assignment(&id, entry.unwrap_or_default());
        }
        // Write before the transition, so that the record has the time at which the join phase
        // completed, as in Kafka.
        self.write_record();
        self.transition_to(State::Stable);
        self.metrics.group_classic_rebalances.increment();
        self.propagate_assignment();
    }

    /// True if the group's record would exceed the size limit. Logs a warning in that case.
    fn is_too_large(&self, assignments: &HashMap<&str, &Bytes>) -> bool {
        let sizes = self.group.members().map(|(id, member)| {
            let assignment = assignments.get(id.as_str()).map_or(0, |entry| entry.len());
            let names = id.as_str().len() + member.client.id.len();
            names + self.group.subscription_of(member).len() + assignment
        });
        let bytes = sizes.sum();
        let exceeded = self.turn.exceeded_limit(bytes, |limits| limits.record_bytes_max);
        if let Some(limit) = exceeded {
            warn!(group = ?self.group.id, bytes, limit, "rejecting group assignment that exceeds the record size limit; the group will rebalance; raise highwater.memory.bytes");
        }
        exceeded.is_some()
    }

    fn propagate_assignment(&mut self) {
        let generation = GenerationResponses::of(self.group);
        for (id, waiting) in self.group.take_awaiting(Awaiting::is_sync) {
            let Awaiting::Sync(token) = waiting else { continue };
            let member = self.group.member(id.as_str());
            let assignment = member.map(|member| member.assignment.clone()).unwrap_or_default();
            self.turn.respond(token, generation.sync_response(assignment));
            self.renew_session(&id);
        }
    }
}

fn differs(requested: Option<&str>, actual: Option<&str>) -> bool {
    matches!((requested, actual), (Some(requested), Some(actual)) if requested != actual)
}
