//! DescribeGroups for classic groups.

use kafka_protocol::messages::describe_groups_response::{DescribedGroup, DescribedGroupMember};
use kafka_protocol::protocol::StrBytes;

use super::group::{ClassicGroup, State};
use super::member::Member;
use super::responses::{self, text};
use crate::groups::Groups;
use crate::{GroupId, MemberId};

/// Describes a classic group. Subscriptions and the protocol are included only while it is
/// `Stable`.
pub(crate) fn describe(shard: &Groups, id: &GroupId) -> DescribedGroup {
    let named = DescribedGroup::default().with_group_id(text(id.as_str()).into());
    let Some(group) = shard.classic.get(id) else {
        return named.with_group_state(StrBytes::from_static_str("Dead"));
    };
    let is_stable = group.state == State::Stable;
    let protocol = group.protocol.as_deref().filter(|_| is_stable);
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
        .with_member_id(responses::member(id))
        .with_group_instance_id(member.instance.as_ref().map(|instance| text(instance.as_str())))
        .with_client_id(text(&member.client.id))
        .with_client_host(text(&member.client.host))
        .with_member_assignment(member.assignment.clone());
    match group.state {
        State::Stable => description.with_member_metadata(group.subscription_of(member)),
        State::Empty | State::PreparingRebalance | State::CompletingRebalance => description,
    }
}
