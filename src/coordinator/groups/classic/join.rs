//! JoinGroup v0 to v9 (Kafka's `classicGroupJoin`; KIP-394 required member id, KIP-800 reason). A
//! restarted static member keeps its assignment under a new member id (KIP-345, KIP-814).

use std::sync::Arc;

use bytes::Bytes;
use highwater_types::error_code::ErrorCode;
use kafka_protocol::messages::JoinGroupRequest;

use super::context::GroupContext;
use super::group::State;
use super::member::{Awaiting, Member, Protocols};
use super::responses::{self, GenerationResponses};
use crate::groups::commands::text;
use crate::groups::{Call, ClassicTimer, Client, GroupReply};
use crate::machine::Token;
use crate::{InstanceId, MemberId};

/// From this version on, a new dynamic member first receives a member id and then joins with it
/// (KIP-394).
pub(crate) const MEMBER_ID_REQUIRED_SINCE: i16 = 4;

/// From this version on, a leader can be instructed to skip the assignment (KIP-814).
const SKIP_ASSIGNMENT_SINCE: i16 = 9;

/// The longest that a new member stays in the join phase. This bounds the members left behind by
/// clients that lose their connection and retry as a new member each time.
const NEW_MEMBER_JOIN_TIMEOUT_MS: i32 = 5 * 60 * 1_000;

/// A JoinGroup request, copied out of its frame.
pub(super) struct JoinRequest {
    pub(super) token: Token,
    pub(super) version: i16,
    pub(super) client: Client,
    /// Empty if the member has no id yet.
    pub(super) member_id: MemberId,
    pub(super) instance: Option<InstanceId>,
    pub(super) protocol_type: Arc<str>,
    pub(super) protocols: Protocols,
    pub(super) rebalance_timeout_ms: i32,
    pub(super) session_timeout_ms: i32,
    pub(super) reason: String,
}

impl JoinRequest {
    pub(super) fn from_call(call: &Call<JoinGroupRequest>, token: Token) -> Self {
        let request = &call.request;
        Self {
            token,
            version: call.version,
            client: call.client.clone(),
            member_id: MemberId::new(&request.member_id),
            instance: request.group_instance_id.as_deref().map(InstanceId::new),
            protocol_type: Arc::from(request.protocol_type.as_str()),
            protocols: Protocols::from_request(&request.protocols),
            rebalance_timeout_ms: rebalance_timeout_ms(call),
            session_timeout_ms: request.session_timeout_ms,
            reason: request.reason.as_deref().unwrap_or("not provided").to_owned(),
        }
    }

    pub(super) fn is_unknown(&self) -> bool {
        self.member_id.as_str().is_empty()
    }

    fn to_member(&self) -> Member {
        Member {
            instance: self.instance.clone(),
            client: self.client.clone(),
            rebalance_timeout_ms: self.rebalance_timeout_ms,
            session_timeout_ms: self.session_timeout_ms,
            protocols: self.protocols.clone(),
            assignment: Bytes::new(),
            is_new: true,
            awaiting: Awaiting::Join(self.token),
        }
    }
}

/// Version 0 has no separate rebalance timeout.
pub(crate) fn rebalance_timeout_ms(call: &Call<JoinGroupRequest>) -> i32 {
    match call.version {
        0 => call.request.session_timeout_ms,
        _ => call.request.rebalance_timeout_ms,
    }
}

impl GroupContext<'_, '_> {
    pub(super) fn join(&mut self, join: JoinRequest) {
        if !self.accepts_member(&join.member_id) {
            // This also evicts an existing member if the group exceeds `group.max.size`.
            self.remove(&join.member_id);
            self.reject(&join, "", ErrorCode::GroupMaxSizeReached);
            self.try_complete_join();
        } else if !self.group.supports(&join.protocol_type, &join.protocols) {
            self.reject(&join, join.member_id.as_str(), ErrorCode::InconsistentGroupProtocol);
        } else if join.is_unknown() {
            self.join_unknown(join);
        } else if self.group.pending.get(join.member_id.as_str()).is_some() {
            self.join_pending(join);
        } else {
            self.join_known(join);
        }
    }

    /// Joins a member without an id: a new member or a restarted static member.
    fn join_unknown(&mut self, join: JoinRequest) {
        let instance = join.instance.as_ref().map(InstanceId::as_str);
        let id = self.new_member_id(instance.unwrap_or(&join.client.id));
        match instance.and_then(|instance| self.group.static_member(instance).cloned()) {
            Some(old) => self.replace_static_member(join, &old, &id),
            None if join.instance.is_some() => self.add_member(join, id),
            None if join.version < MEMBER_ID_REQUIRED_SINCE => self.add_member(join, id),
            None => {
                self.reject(&join, id.as_str(), ErrorCode::MemberIdRequired);
                self.set_timer(ClassicTimer::Pending(id.clone()), join.session_timeout_ms);
                if let Some(oldest) = self.group.add_pending(id) {
                    self.cancel_timer(ClassicTimer::Pending(oldest));
                }
            }
        }
    }

    /// Joins a pending member with the id that it received.
    fn join_pending(&mut self, join: JoinRequest) {
        if join.instance.is_some() {
            // Static members are never pending, so no valid client sends this. Kafka returns the
            // same error.
            return self.reject(&join, "", ErrorCode::UnknownServerError);
        }
        let id = join.member_id.clone();
        self.add_member(join, id);
    }

    /// Joins a member that claims to be in the group already.
    fn join_known(&mut self, join: JoinRequest) {
        let id = join.member_id.clone();
        let instance = join.instance.as_ref().map(InstanceId::as_str);
        if let Err(error) = self.group.validate_member(id.as_str(), instance) {
            return self.reject(&join, id.as_str(), error);
        }
        let is_leader = self.group.is_leader(id.as_str());
        let member = self.group.member(id.as_str());
        let is_unchanged = member.is_some_and(|member| member.protocols == join.protocols);
        match self.group.state {
            // The member may have missed the response for this generation.
            State::CompletingRebalance if is_unchanged => {
                self.resend_join_response(join.token, &id)
            }
            // A leader rejoins to trigger a new assignment, for example after partitions were
            // added.
            State::Stable if is_unchanged && !is_leader => {
                self.resend_join_response(join.token, &id)
            }
            State::PreparingRebalance | State::CompletingRebalance | State::Stable => {
                self.update_member(&id, &join);
                self.rebalance(&join.reason);
            }
            State::Empty => self.reject(&join, id.as_str(), ErrorCode::UnknownMemberId),
        }
    }

    fn add_member(&mut self, join: JoinRequest, id: MemberId) {
        if let Some(wait) = &mut self.group.initial_delay {
            wait.has_new_member = true;
        }
        self.cancel_timer(ClassicTimer::Pending(id.clone()));
        self.group.add(id.clone(), &join.protocol_type, join.to_member());
        self.set_timer(ClassicTimer::Session(id), NEW_MEMBER_JOIN_TIMEOUT_MS);
        self.rebalance(&join.reason);
    }

    /// Updates a member from its request and marks it as awaiting the JoinGroup response.
    fn update_member(&mut self, id: &MemberId, join: &JoinRequest) {
        self.group.set_protocols(id, join.protocols.clone());
        if let Some(member) = self.group.member_mut(id.as_str()) {
            member.rebalance_timeout_ms = join.rebalance_timeout_ms;
            member.session_timeout_ms = join.session_timeout_ms;
        }
        // Fail an earlier request of the same member, whose connection is probably closed.
        let before = self.group.set_awaiting(id, Awaiting::Join(join.token));
        self.respond_with_error(id, before, ErrorCode::RebalanceInProgress);
    }

    fn resend_join_response(&mut self, token: Token, id: &MemberId) {
        let mut response = GenerationResponses::of(self.group).join_response(id);
        if self.group.is_leader(id.as_str()) {
            response.members = responses::subscriptions(self.group);
        }
        self.turn.respond(token, GroupReply::Join(response));
    }

    /// During a rebalance only members that have rejoined count, so an oversized group sheds the
    /// members that rejoin last.
    fn accepts_member(&self, id: &MemberId) -> bool {
        let size_max = self.settings.group_max_size;
        let member = self.group.member(id.as_str());
        match self.group.state {
            State::Empty => true,
            State::PreparingRebalance => {
                member.is_some_and(Member::is_awaiting_join)
                    || self.group.num_awaiting_join() < size_max
            }
            State::CompletingRebalance | State::Stable => {
                member.is_some() || self.group.members().len() < size_max
            }
        }
    }

    fn new_member_id(&self, prefix: &str) -> MemberId {
        let id = uuid::Uuid::from_bytes(self.turn.new_id().to_bytes());
        MemberId::new(&format!("{prefix}-{}", id.hyphenated()))
    }

    fn reject(&mut self, join: &JoinRequest, member_id: &str, error: ErrorCode) {
        self.turn.respond(join.token, responses::join_error(member_id, error));
    }

    /// Handles a known instance id that joins without a member id. The previous member id is
    /// fenced.
    fn replace_static_member(&mut self, request: JoinRequest, old: &MemberId, new: &MemberId) {
        let old_leader = self.group.leader.clone();
        self.fail_awaited(old, ErrorCode::FencedInstanceId);
        self.cancel_timer(ClassicTimer::Session(old.clone()));
        self.group.replace_member_id(old, new);
        self.update_member(new, &request);
        self.renew_session(new);
        match self.group.state {
            State::Stable if self.group.select_protocol() == self.group.protocol => {
                self.keep_generation(&request, new, old_leader);
            }
            State::Stable => self.rebalance(&request.reason),
            // The leader may have received the old id, and an assignment for that id would be lost.
            State::CompletingRebalance => self.prepare_rebalance(&request.reason),
            State::PreparingRebalance | State::Empty => self.try_complete_join(),
        }
    }

    /// Admits the new member id to the current generation without a rebalance.
    fn keep_generation(
        &mut self,
        request: &JoinRequest,
        id: &MemberId,
        old_leader: Option<MemberId>,
    ) {
        self.write_record();
        self.group.set_awaiting(id, Awaiting::No);
        let mut response = GenerationResponses::of(self.group).join_response(id);
        if request.version >= SKIP_ASSIGNMENT_SINCE {
            if self.group.is_leader(id.as_str()) {
                response.skip_assignment = true;
                response.members = responses::subscriptions(self.group);
            }
        } else {
            // A restarted leader must not compute an assignment, so report its old id as the
            // leader.
            response.leader = old_leader.map(|leader| text(leader.as_str())).unwrap_or_default();
        }
        self.turn.respond(request.token, GroupReply::Join(response));
    }
}
