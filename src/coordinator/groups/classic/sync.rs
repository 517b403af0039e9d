//! SyncGroup v0 to v5 (Kafka's `classicGroupSync`): the leader submits the assignment, and each
//! member fetches its part.

use std::collections::HashMap;

use bytes::Bytes;
use highwater_observe::warn;
use highwater_types::error_code::ErrorCode;
use kafka_protocol::messages::SyncGroupRequest;

use super::context::GroupContext;
use super::group::State;
use super::member::Awaiting;
use super::responses::{self, GenerationResponses};
use crate::MemberId;
use crate::groups::ClassicTimer;
use crate::machine::Token;

impl GroupContext<'_, '_> {
    /// Handles SyncGroup for an existing group.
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
                let error = ErrorCode::RebalanceInProgress;
                self.turn.respond(token, responses::sync_error(error));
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
