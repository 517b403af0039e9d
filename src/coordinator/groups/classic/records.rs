//! The record of a classic group (type 2): its layout, and how it is written, replayed and loaded.
//! Version 4 is version 3 in the flexible encoding.
//!
//! As in Kafka, the record is written when the group is created, when a generation completes, when
//! the last member leaves and when a static member is replaced. A restart therefore returns to the
//! last completed generation; members of a newer one get an error on their next request and rejoin.

use std::sync::Arc;

use bytes::Bytes;
use highwater_types::Timestamp;
use highwater_types::wire::{StructReader, wire_structs};

use super::context::GroupContext;
use super::group::{ClassicGroup, State};
use super::member::{Member, Protocols};
use crate::groups::{Client, GroupRecord, GroupShard, GroupTurn, GroupsHard, HardGroup};
use crate::record_codec::RecordValue;
use crate::{Footprint, GroupId, InstanceId, MemberId};

wire_structs! {
    /// A classic group as of its last completed rebalance (Kafka's `GroupMetadataValue`).
    struct ClassicGroupValue {
        protocol_type: String,
        generation: i32,
        protocol: Option<String>,
        leader: Option<MemberId>,
        /// The time of the last state transition.
        current_state_timestamp: Timestamp [2..] = Timestamp::NONE,
        members: Vec<ClassicGroupMember>,
    }

    struct ClassicGroupMember {
        member_id: MemberId,
        group_instance_id: Option<InstanceId> [3..],
        client_id: String,
        client_host: String,
        /// Equals the session timeout if the record has none.
        rebalance_timeout_ms: i32 [1..] = -1,
        session_timeout_ms: i32,
        /// The metadata for the selected protocol. Never a slice of a request frame.
        subscription: Bytes,
        /// The assignment as the leader sent it. Never a slice of a request frame.
        assignment: Bytes,
    }
}

impl RecordValue for ClassicGroupValue {
    const NEWEST: i16 = 4;
    const FIRST_FLEXIBLE: i16 = 4;

    fn version(&self) -> i16 {
        3
    }

    fn finish_reading(&mut self, _: i16, _: &mut StructReader<'_>) {
        for member in &mut self.members {
            if member.rebalance_timeout_ms == -1 {
                member.rebalance_timeout_ms = member.session_timeout_ms;
            }
        }
    }
}

pub(super) fn record(group: &ClassicGroup) -> GroupRecord {
    let value = ClassicGroupValue {
        protocol_type: group.protocol_type.as_deref().unwrap_or("").to_owned(),
        generation: group.generation,
        protocol: group.protocol.as_deref().map(str::to_owned),
        leader: group.leader.clone(),
        current_state_timestamp: group.state_timestamp,
        members: group.members().map(|(id, member)| member_value(group, id, member)).collect(),
    };
    GroupRecord::ClassicGroup { group: group.id.clone(), value: Some(value) }
}

fn member_value(group: &ClassicGroup, id: &MemberId, member: &Member) -> ClassicGroupMember {
    ClassicGroupMember {
        member_id: id.clone(),
        group_instance_id: member.instance.clone(),
        client_id: member.client.id.as_ref().to_owned(),
        client_host: member.client.host.as_ref().to_owned(),
        rebalance_timeout_ms: member.rebalance_timeout_ms,
        session_timeout_ms: member.session_timeout_ms,
        subscription: group.subscription_of(member),
        assignment: member.assignment.clone(),
    }
}

pub(crate) fn apply(hard: &mut GroupsHard, group: &GroupId, value: Option<&ClassicGroupValue>) {
    match value {
        Some(value) => hard.put(group, HardGroup::Classic(value.clone())),
        None if matches!(hard.groups.get(group), Some(HardGroup::Classic(_))) => {
            hard.remove(group);
        }
        // The tombstone must not delete a consumer group that has replaced the classic one.
        None => {}
    }
}

/// Rebuilds the soft state of every classic group after a load, and starts each member's session.
pub(crate) fn loaded(shard: &mut GroupShard, turn: &mut GroupTurn<'_>) {
    shard.classic.clear();
    for (id, group) in &turn.hard().groups {
        if let HardGroup::Classic(value) = group {
            shard.classic.insert(id.clone(), restore_group(id, value, &shard.footprint));
        }
    }
    let GroupShard { classic, settings, metrics, .. } = shard;
    for group in classic.values_mut() {
        let mut context = GroupContext { group, turn, settings, metrics };
        for id in context.group.member_ids() {
            context.renew_session(&id);
        }
        if context.group.members().len() > settings.group_max_size {
            context.prepare_rebalance("group exceeds group.max.size");
        }
    }
}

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
            group.add(member.member_id.clone(), &protocol_type, restore_member(member, &protocol));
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
    let rebalance_timeout_ms = match value.rebalance_timeout_ms {
        -1 => value.session_timeout_ms,
        own => own,
    };
    Member {
        instance: value.group_instance_id.clone(),
        rebalance_timeout_ms,
        session_timeout_ms: value.session_timeout_ms,
        assignment: value.assignment.clone(),
        ..Member::new(client, protocols)
    }
}
