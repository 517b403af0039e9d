//! SyncGroup v0 to v5 (Kafka's `classicGroupSync`): the leader submits the assignment, and each
//! member fetches its part.

use std::collections::HashMap;

use bytes::Bytes;
use kafka_protocol::messages::SyncGroupRequest;

use super::context::GroupStep;
use super::responses::{self, Generation};
use crate::coordinator::MemberId;
use crate::coordinator::group_state::ClassicTimer;
use crate::coordinator::group_state::classic::group::State;
use crate::coordinator::group_state::classic::member::Waiting;
use crate::coordinator::machine::Token;
use crate::types::error_code::ErrorCode;

impl GroupStep<'_, '_> {
    /// Handles SyncGroup for an existing group.
    pub(super) fn sync(&mut self, request: &SyncGroupRequest, token: Token) {
        let id = match self.check_sync(request) {
            Ok(id) => id,
            Err(error) => return self.turn.answer(token, responses::sync_refused(error)),
        };
        match self.group.state {
            State::CompletingRebalance => {
                let before = self.group.set_waiting(&id, Waiting::Sync(token));
                self.refuse(&id, before, ErrorCode::RebalanceInProgress);
                self.note_synced(&id);
                if self.group.is_leader(id.as_str()) {
                    self.assign(request);
                }
            }
            State::Stable => {
                self.note_synced(&id);
                let member = self.group.member(id.as_str());
                let assignment = member.map(|member| member.assignment.clone());
                let generation = Generation::of(self.group);
                self.turn.answer(token, generation.synced(assignment.unwrap_or_default()));
            }
            State::PreparingRebalance | State::Empty => {
                let error = ErrorCode::RebalanceInProgress;
                self.turn.answer(token, responses::sync_refused(error));
            }
        }
    }

    /// Removes the members that did not send SyncGroup in time, and starts a rebalance.
    pub(super) fn sync_expired(&mut self) {
        let is_open = matches!(self.group.state, State::CompletingRebalance | State::Stable);
        if !is_open || self.group.unsynced.is_empty() {
            return;
        }
        for id in std::mem::take(&mut self.group.unsynced) {
            self.remove(&id);
        }
        self.prepare_rebalance("members did not send SyncGroup in time");
    }

    fn check_sync(&self, request: &SyncGroupRequest) -> Result<MemberId, ErrorCode> {
        let instance = request.group_instance_id.as_deref();
        let id = self.group.check_member(&request.member_id, instance)?;
        if request.generation_id != self.group.generation {
            return Err(ErrorCode::IllegalGeneration);
        }
        let differs = |said: Option<&str>, is: Option<&str>| matches!((said, is), (Some(said), Some(is)) if said != is);
        let group = &self.group;
        if differs(request.protocol_type.as_deref(), group.protocol_type.as_deref())
            || differs(request.protocol_name.as_deref(), group.protocol.as_deref())
        {
            return Err(ErrorCode::InconsistentGroupProtocol);
        }
        Ok(id)
    }

    fn note_synced(&mut self, id: &MemberId) {
        self.group.unsynced.remove(id);
        if self.group.unsynced.is_empty() {
            self.cancel_timer(ClassicTimer::Sync);
        }
    }

    /// Stores the leader's assignment and writes the group's record. The SyncGroup responses are
    /// sent once the record is durable.
    fn assign(&mut self, request: &SyncGroupRequest) {
        let parts = request.assignments.iter();
        let parts: HashMap<&str, &Bytes> =
            parts.map(|part| (part.member_id.as_str(), &part.assignment)).collect();
        if self.is_too_large(&parts) {
            // Kafka returns the same error when its log rejects the record.
            self.end_all_waits(ErrorCode::UnknownServerError);
            return self.prepare_rebalance("assignment is too large to store");
        }
        for id in self.group.member_ids() {
            let part = parts.get(id.as_str()).map(|part| Bytes::copy_from_slice(part));
            self.group.set_assignment(&id, part.unwrap_or_default());
        }
        // Write before the transition, so that the record has the time at which the join phase
        // completed, as in Kafka.
        self.write();
        self.enter(State::Stable);
        self.metrics.group_classic_rebalances.increment();
        self.hand_out();
    }

    /// True if the group's record would exceed the size limit. Logs a warning in that case.
    fn is_too_large(&self, parts: &HashMap<&str, &Bytes>) -> bool {
        let sizes = self.group.members().map(|(id, member)| {
            let assignment = parts.get(id.as_str()).map_or(0, |part| part.len());
            let names = id.as_str().len() + member.client.id.len();
            names + self.group.subscription_of(member).len() + assignment
        });
        let bytes = sizes.sum();
        let exceeded = self.turn.exceeded_limit(bytes, |limits| limits.record_bytes_max);
        if let Some(limit) = exceeded {
            tracing::warn!(group = ?self.group.id, bytes, limit, "rejecting group assignment that exceeds the record size limit; the group will rebalance; raise highwater.memory.bytes");
        }
        exceeded.is_some()
    }

    fn hand_out(&mut self) {
        let generation = Generation::of(self.group);
        for (id, waiting) in self.group.take_waiting(Waiting::is_for_sync) {
            let Waiting::Sync(token) = waiting else { continue };
            let member = self.group.member(id.as_str());
            let assignment = member.map(|member| member.assignment.clone()).unwrap_or_default();
            self.turn.answer(token, generation.synced(assignment));
            self.touch(&id);
        }
    }
}
