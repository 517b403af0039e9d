//! Rebuilds the soft state of a classic group from its record.

use std::sync::Arc;

use highwater_types::Timestamp;

use super::group::{ClassicGroup, State};
use super::member::{Member, Protocols};
use super::records::{ClassicGroupMember, ClassicGroupValue};
use crate::groups::Client;
use crate::{Footprint, GroupId, MemberId};

/// Rebuilds a group from its record: `Stable` if it has members, else `Empty`. Each member supports
/// only the group's selected protocol.
pub(crate) fn restore_group(
    id: &GroupId,
    value: &ClassicGroupValue,
    footprint: &Footprint,
) -> ClassicGroup {
    let mut group = ClassicGroup::new(id.clone(), Timestamp::new(-1), footprint);
    let protocol_type: Arc<str> = value.protocol_type.as_str().into();
    let is_typed = !protocol_type.is_empty();
    group.generation = value.generation;
    group.protocol_type = is_typed.then(|| Arc::clone(&protocol_type));
    group.protocol = value.protocol.as_deref().map(Arc::from);
    let is_known =
        |leader: &&MemberId| value.members.iter().any(|member| member.member_id == **leader);
    group.leader = value.leader.as_ref().filter(is_known).cloned();
    let protocol = group.protocol.clone().unwrap_or_else(|| Arc::from(""));
    for member in &value.members {
        if !group.has_member(member.member_id.as_str()) {
            let restore_group = restore_member(member, &protocol);
            group.add(member.member_id.clone(), &protocol_type, restore_group);
        }
    }
    let is_empty = value.members.is_empty();
    let state = if is_empty { State::Empty } else { State::Stable };
    group.transition_to(state, value.current_state_timestamp);
    group.topics = group.subscribed_topics();
    group
}

fn restore_member(value: &ClassicGroupMember, protocol: &Arc<str>) -> Member {
    let client =
        Client { id: value.client_id.as_str().into(), host: value.client_host.as_str().into() };
    let protocols = Protocols::new([(Arc::clone(protocol), value.subscription.clone())]);
    // Records written by Kafka before 0.10.1 have no separate rebalance timeout.
    let has_own_timeout = value.rebalance_timeout_ms != -1;
    Member {
        instance: value.group_instance_id.clone(),
        rebalance_timeout_ms: match has_own_timeout {
            true => value.rebalance_timeout_ms,
            false => value.session_timeout_ms,
        },
        session_timeout_ms: value.session_timeout_ms,
        assignment: value.assignment.clone(),
        ..Member::new(client, protocols)
    }
}
