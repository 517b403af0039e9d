//! Heartbeat v0 to v4 (Kafka's `classicGroupHeartbeat`), and session expiration.

use highwater_types::error_code::ErrorCode;
use kafka_protocol::messages::HeartbeatRequest;

use super::context::GroupContext;
use super::group::State;
use crate::MemberId;

impl GroupContext<'_, '_> {
    /// Renews the member's session. Fails with `REBALANCE_IN_PROGRESS` if the member must rejoin.
    pub(super) fn heartbeat(&mut self, request: &HeartbeatRequest) -> Result<(), ErrorCode> {
        let instance = request.group_instance_id.as_deref();
        let id = self.group.validate_member(&request.member_id, instance)?;
        if request.generation_id != self.group.generation {
            return Err(ErrorCode::IllegalGeneration);
        }
        self.renew_session(&id);
        match self.group.state {
            State::PreparingRebalance => Err(ErrorCode::RebalanceInProgress),
            State::CompletingRebalance | State::Stable => Ok(()),
            State::Empty => Err(ErrorCode::UnknownMemberId),
        }
    }

    /// Removes a member whose session timeout has expired.
    pub(super) fn session_expired(&mut self, id: &MemberId) {
        let Some(member) = self.group.member(id.as_str()) else { return };
        if member.is_exempt_from_heartbeat() {
            // Its session restarts when the awaited response is sent.
            return;
        }
        self.remove(id);
        self.after_removal("member session timed out");
    }

    /// Removes a pending member that did not join within its session timeout.
    pub(super) fn pending_expired(&mut self, id: &MemberId) {
        self.group.remove_pending(id);
        if self.group.state == State::PreparingRebalance && self.group.has_all_members_joined() {
            self.complete_join();
        }
    }

    fn after_removal(&mut self, reason: &str) {
        match self.group.state {
            State::CompletingRebalance | State::Stable => self.prepare_rebalance(reason),
            State::PreparingRebalance if self.group.has_all_members_joined() => {
                self.complete_join()
            }
            State::PreparingRebalance | State::Empty => {}
        }
    }
}
