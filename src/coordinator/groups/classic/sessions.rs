//! How a member stays in its group or leaves it: Heartbeat v0 to v4 (Kafka's
//! `classicGroupHeartbeat`), session expiration, and LeaveGroup v0 to v5 (`classicGroupLeave`),
//! which can remove several members from v3 on.

use highwater_types::error_code::ErrorCode;
use kafka_protocol::messages::leave_group_request::MemberIdentity;
use kafka_protocol::messages::leave_group_response::MemberResponse;
use kafka_protocol::messages::{HeartbeatRequest, LeaveGroupRequest, LeaveGroupResponse};

use super::context::GroupContext;
use super::group::State;
use crate::MemberId;
use crate::groups::commands::{code_of, text};
use crate::groups::{Call, GroupReply};

/// The first version with a list of members in the request and response.
const MEMBERS_SINCE: i16 = 3;

/// The members that the request removes. Versions before v3 name exactly one.
pub(crate) fn leaving_members(call: &Call<LeaveGroupRequest>) -> Vec<MemberIdentity> {
    if call.version >= MEMBERS_SINCE {
        return call.request.members.clone();
    }
    vec![MemberIdentity::default().with_member_id(call.request.member_id.clone())]
}

pub(crate) fn leave_response(
    version: i16,
    members: &[MemberIdentity],
    mut outcome: impl FnMut(&MemberIdentity) -> Result<(), ErrorCode>,
) -> GroupReply {
    let described = members.iter().map(|member| {
        MemberResponse::default()
            .with_member_id(text(&member.member_id))
            .with_group_instance_id(member.group_instance_id.as_deref().map(text))
            .with_error_code(code_of(outcome(member)))
    });
    let described: Vec<_> = described.collect();
    let response = LeaveGroupResponse::default();
    GroupReply::Leave(if version >= MEMBERS_SINCE {
        response.with_members(described)
    } else {
        response.with_error_code(described.first().map_or(0, |member| member.error_code))
    })
}

impl GroupContext<'_, '_> {
    /// Handles LeaveGroup for an existing group. It triggers one rebalance, however many members
    /// leave.
    pub(super) fn leave(&mut self, version: i16, members: &[MemberIdentity]) -> GroupReply {
        let mut any_left = false;
        let response = leave_response(version, members, |member| {
            let outcome = self.leave_one(member);
            any_left |= outcome.is_ok();
            outcome
        });
        if any_left {
            match self.group.state {
                State::CompletingRebalance | State::Stable => {
                    self.prepare_rebalance("members left the group");
                }
                State::PreparingRebalance => self.try_complete_join(),
                State::Empty => {}
            }
        }
        response
    }

    fn leave_one(&mut self, member: &MemberIdentity) -> Result<(), ErrorCode> {
        let instance = member.group_instance_id.as_deref();
        if member.member_id.is_empty() {
            // An admin client removes a static member by its instance id alone.
            let known = instance.and_then(|instance| self.group.static_member(instance)).cloned();
            self.remove(&known.ok_or(ErrorCode::UnknownMemberId)?);
            return Ok(());
        }
        let pending = self.group.pending.get(&member.member_id).cloned();
        let id = match pending {
            Some(id) => id,
            None => self.group.validate_member(&member.member_id, instance)?,
        };
        self.remove(&id);
        Ok(())
    }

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
