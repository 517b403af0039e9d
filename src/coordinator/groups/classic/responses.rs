//! Builds responses, also that of DescribeGroups, in their newest version. The front end drops the
//! fields that an older version lacks.

use bytes::Bytes;
use highwater_types::error_code::ErrorCode;
use kafka_protocol::messages::describe_groups_response::{DescribedGroup, DescribedGroupMember};
use kafka_protocol::messages::join_group_response::JoinGroupResponseMember;
use kafka_protocol::messages::{HeartbeatResponse, JoinGroupResponse, SyncGroupResponse};
use kafka_protocol::protocol::StrBytes;

use super::group::{ClassicGroup, State};
use super::member::Member;
use crate::groups::commands::{code_of, text};
use crate::groups::{GroupReply, GroupShard};
use crate::{GroupId, MemberId};

/// The fields shared by all JoinGroup and SyncGroup responses of one generation. Built once and
/// cloned for each member without copying the strings.
pub(super) struct GenerationResponses {
    number: i32,
    protocol_type: Option<StrBytes>,
    protocol: Option<StrBytes>,
    leader: StrBytes,
}

impl GenerationResponses {
    pub(super) fn of(group: &ClassicGroup) -> Self {
        Self {
            number: group.generation,
            protocol_type: group.protocol_type.as_deref().map(text),
            protocol: group.protocol.as_deref().map(text),
            leader: group.leader.as_ref().map(|leader| text(leader.as_str())).unwrap_or_default(),
        }
    }

    /// The JoinGroup response for a follower. The caller adds `members` for the leader.
    pub(super) fn join_response(&self, id: &MemberId) -> JoinGroupResponse {
        JoinGroupResponse::default()
            .with_generation_id(self.number)
            .with_protocol_type(self.protocol_type.clone())
            .with_protocol_name(self.protocol.clone())
            .with_leader(self.leader.clone())
            .with_member_id(text(id.as_str()))
    }

    pub(super) fn sync_response(&self, assignment: Bytes) -> GroupReply {
        let response = SyncGroupResponse::default()
            .with_protocol_type(self.protocol_type.clone())
            .with_protocol_name(self.protocol.clone())
            .with_assignment(assignment);
        GroupReply::Sync(response)
    }
}

/// All members with their subscriptions, which only the leader receives.
pub(super) fn subscriptions(group: &ClassicGroup) -> Vec<JoinGroupResponseMember> {
    let described = group.members().map(|(id, state)| {
        let instance = state.instance.as_ref();
        JoinGroupResponseMember::default()
            .with_member_id(text(id.as_str()))
            .with_group_instance_id(instance.map(|instance| text(instance.as_str())))
            .with_metadata(group.subscription_of(state))
    });
    described.collect()
}

/// A JoinGroup error response. `member_id` is empty if the member must rejoin as a new member.
pub(crate) fn join_error(member_id: &str, error: ErrorCode) -> GroupReply {
    let response = JoinGroupResponse::default()
        .with_error_code(error.number())
        .with_protocol_name(None)
        .with_member_id(text(member_id));
    GroupReply::Join(response)
}

pub(crate) fn sync_error(error: ErrorCode) -> GroupReply {
    GroupReply::Sync(SyncGroupResponse::default().with_error_code(error.number()))
}

pub(crate) fn heartbeat(outcome: Result<(), ErrorCode>) -> GroupReply {
    GroupReply::Heartbeat(HeartbeatResponse::default().with_error_code(code_of(outcome)))
}

/// Describes a classic group. Subscriptions and the protocol are included only while it is
/// `Stable`.
pub(crate) fn describe(shard: &GroupShard, id: &GroupId) -> DescribedGroup {
    let named = DescribedGroup::default().with_group_id(text(id.as_str()).into());
    let Some(group) = shard.classic.get(id) else {
        return named.with_group_state(StrBytes::from_static_str("Dead"));
    };
    let protocol = if group.state == State::Stable { group.protocol.as_deref() } else { None };
    named
        .with_group_state(StrBytes::from_static_str(group.state.name()))
        .with_protocol_type(text(group.protocol_type.as_deref().unwrap_or("")))
        .with_protocol_data(text(protocol.unwrap_or("")))
        .with_members(
            group.members().map(|(id, member)| describe_member(group, id, member)).collect(),
        )
}

fn describe_member(group: &ClassicGroup, id: &MemberId, member: &Member) -> DescribedGroupMember {
    let description = DescribedGroupMember::default()
        .with_member_id(text(id.as_str()))
        .with_group_instance_id(member.instance.as_ref().map(|instance| text(instance.as_str())))
        .with_client_id(text(&member.client.id))
        .with_client_host(text(&member.client.host))
        .with_member_assignment(member.assignment.clone());
    match group.state {
        State::Stable => description.with_member_metadata(group.subscription_of(member)),
        State::Empty | State::PreparingRebalance | State::CompletingRebalance => description,
    }
}
