//! JoinGroup v0 to v9 (Kafka's `classicGroupJoin`; KIP-345 static membership, KIP-394 required
//! member id, KIP-800 reason).

use std::sync::Arc;

use bytes::Bytes;
use kafka_protocol::messages::JoinGroupRequest;

use super::context::GroupStep;
use super::responses::{self, Generation};
use crate::coordinator::group_state::classic::group::State;
use crate::coordinator::group_state::classic::member::{Member, Protocols, Waiting};
use crate::coordinator::group_state::{Call, ClassicTimer, Client, GroupReply};
use crate::coordinator::machine::Token;
use crate::coordinator::{InstanceId, MemberId};
use crate::types::error_code::ErrorCode;

/// From this version on, a new dynamic member first receives a member id and then joins with it
/// (KIP-394).
const KNOWN_ID_SINCE: i16 = 4;

/// The longest that a new member stays in the join phase. This bounds the members left behind by
/// clients that lose their connection and retry as a new member each time.
const NEW_MEMBER_JOIN_TIMEOUT_MS: i32 = 5 * 60 * 1_000;

/// A JoinGroup request, copied out of its frame.
pub(super) struct Joining {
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

impl Joining {
    pub(super) fn copied(call: &Call<JoinGroupRequest>, token: Token) -> Self {
        let request = &call.request;
        let session_timeout_ms = request.session_timeout_ms;
        Self {
            token,
            version: call.version,
            client: call.client.clone(),
            member_id: MemberId::new(&request.member_id),
            instance: request.group_instance_id.as_deref().map(InstanceId::new),
            protocol_type: Arc::from(request.protocol_type.as_str()),
            protocols: Protocols::copied(&request.protocols),
            // Version 0 has no separate rebalance timeout.
            rebalance_timeout_ms: match call.version {
                0 => session_timeout_ms,
                _ => request.rebalance_timeout_ms,
            },
            session_timeout_ms,
            reason: request.reason.as_deref().unwrap_or("not provided").to_owned(),
        }
    }

    pub(super) fn is_unknown(&self) -> bool {
        self.member_id.as_str().is_empty()
    }

    fn member(&self) -> Member {
        Member {
            instance: self.instance.clone(),
            client: self.client.clone(),
            rebalance_timeout_ms: self.rebalance_timeout_ms,
            session_timeout_ms: self.session_timeout_ms,
            protocols: self.protocols.clone(),
            assignment: Bytes::new(),
            is_new: true,
            waiting: Waiting::Join(self.token),
        }
    }
}

impl GroupStep<'_, '_> {
    /// Handles JoinGroup for an existing group.
    pub(super) fn join(&mut self, joining: Joining) {
        let refused = if joining.is_unknown() { "" } else { joining.member_id.as_str() };
        if !self.has_room_for(&joining.member_id) {
            // This also evicts an existing member if the group exceeds `group.max.size`.
            self.remove(&joining.member_id);
            let error = ErrorCode::GroupMaxSizeReached;
            self.turn.answer(joining.token, responses::join_refused("", error));
            self.complete_join_if_all_have();
        } else if !self.group.supports(&joining.protocol_type, &joining.protocols) {
            let error = ErrorCode::InconsistentGroupProtocol;
            self.turn.answer(joining.token, responses::join_refused(refused, error));
        } else if joining.is_unknown() {
            self.join_unknown(joining);
        } else if self.group.pending.get(joining.member_id.as_str()).is_some() {
            self.join_pending(joining);
        } else {
            self.join_known(joining);
        }
    }

    /// Joins a member without an id: a new member or a restarted static member.
    fn join_unknown(&mut self, joining: Joining) {
        let prefix = joining.instance.as_ref().map_or(&*joining.client.id, InstanceId::as_str);
        let id = self.new_member_id(prefix);
        let known = joining
            .instance
            .as_ref()
            .and_then(|instance| self.group.static_member(instance.as_str()).cloned());
        match known {
            Some(old) => self.replace_static_member(joining, &old, &id),
            None if joining.instance.is_some() => self.add_member(joining, id),
            None if joining.version < KNOWN_ID_SINCE => self.add_member(joining, id),
            None => {
                let error = ErrorCode::MemberIdRequired;
                self.turn.answer(joining.token, responses::join_refused(id.as_str(), error));
                self.set_timer(ClassicTimer::Pending(id.clone()), joining.session_timeout_ms);
                if let Some(oldest) = self.group.add_pending(id) {
                    self.cancel_timer(ClassicTimer::Pending(oldest));
                }
            }
        }
    }

    /// Joins a pending member with the id that it received.
    fn join_pending(&mut self, joining: Joining) {
        if joining.instance.is_some() {
            // Static members are never pending, so no valid client sends this. Kafka returns the
            // same error.
            let error = ErrorCode::UnknownServerError;
            self.turn.answer(joining.token, responses::join_refused("", error));
            return;
        }
        let id = joining.member_id.clone();
        self.add_member(joining, id);
    }

    /// Joins a member that claims to be in the group already.
    fn join_known(&mut self, joining: Joining) {
        let id = joining.member_id.clone();
        let instance = joining.instance.as_ref().map(InstanceId::as_str);
        if let Err(error) = self.group.check_member(id.as_str(), instance) {
            self.turn.answer(joining.token, responses::join_refused(id.as_str(), error));
            return;
        }
        let is_leader = self.group.is_leader(id.as_str());
        let member = self.group.member(id.as_str());
        let is_unchanged = member.is_some_and(|member| member.protocols == joining.protocols);
        match self.group.state {
            // The member may have missed the response for this generation.
            State::CompletingRebalance if is_unchanged => self.repeat_answer(joining.token, &id),
            // A leader rejoins to trigger a new assignment, for example after partitions were
            // added.
            State::Stable if is_unchanged && !is_leader => self.repeat_answer(joining.token, &id),
            State::PreparingRebalance | State::CompletingRebalance | State::Stable => {
                self.update_member(&id, &joining);
                self.rebalance(&joining.reason);
            }
            State::Empty => {
                let error = ErrorCode::UnknownMemberId;
                self.turn.answer(joining.token, responses::join_refused(id.as_str(), error));
            }
        }
    }

    /// Adds a new member and starts a rebalance.
    fn add_member(&mut self, joining: Joining, id: MemberId) {
        if let Some(wait) = &mut self.group.first_wait {
            wait.has_new_member = true;
        }
        self.cancel_timer(ClassicTimer::Pending(id.clone()));
        self.group.add(id.clone(), &joining.protocol_type, joining.member());
        self.set_timer(ClassicTimer::Session(id), NEW_MEMBER_JOIN_TIMEOUT_MS);
        self.rebalance(&joining.reason);
    }

    /// Updates a member from its request and marks it as awaiting the JoinGroup response.
    pub(super) fn update_member(&mut self, id: &MemberId, joining: &Joining) {
        self.group.set_protocols(id, joining.protocols.clone());
        if let Some(member) = self.group.member_mut(id.as_str()) {
            member.rebalance_timeout_ms = joining.rebalance_timeout_ms;
            member.session_timeout_ms = joining.session_timeout_ms;
        }
        // Fail an earlier request of the same member, whose connection is probably closed.
        let before = self.group.set_waiting(id, Waiting::Join(joining.token));
        self.refuse(id, before, ErrorCode::RebalanceInProgress);
    }

    fn repeat_answer(&mut self, token: Token, id: &MemberId) {
        let mut answer = Generation::of(self.group).joined(id);
        if self.group.is_leader(id.as_str()) {
            answer.members = responses::subscriptions(self.group);
        }
        self.turn.answer(token, GroupReply::Join(answer));
    }

    /// During a rebalance only members that have rejoined count, so an oversized group sheds the
    /// members that rejoin last.
    fn has_room_for(&self, id: &MemberId) -> bool {
        let size_max = self.settings.group_max_size;
        let member = self.group.member(id.as_str());
        match self.group.state {
            State::Empty => true,
            State::PreparingRebalance => {
                member.is_some_and(Member::is_joining) || self.group.joining_count() < size_max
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
}
