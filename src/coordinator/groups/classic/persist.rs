//! Writes, replays and loads the record of a classic group.
//!
//! As in Kafka, the record is written when the group is created, when a generation completes, when
//! the last member leaves and when a static member is replaced. A restart therefore returns to the
//! last completed generation; members of a newer one get an error on their next request and rejoin.

use std::sync::Arc;

use super::context::GroupContext;
use super::group::ClassicGroup;
use super::member::Member;
use super::records::{ClassicGroupMember, ClassicGroupValue};
use super::restore::restore_group;
use crate::groups::{ClassicTimer, GroupRecord, GroupTurn, Groups, GroupsHard, HardGroup};
use crate::{GroupId, MemberId};

/// Builds the record of the group's current state.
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

/// Applies a record of type 2 to the hard state.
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
pub(crate) fn loaded(shard: &mut Groups, turn: &mut GroupTurn<'_>) {
    shard.classic.clear();
    for (id, group) in &turn.hard().groups {
        if let HardGroup::Classic(value) = group {
            shard.classic.insert(id.clone(), restore_group(id, value, &shard.footprint));
        }
    }
    let settings = Arc::clone(&shard.settings);
    let metrics = Arc::clone(&shard.metrics);
    for group in shard.classic.values_mut() {
        let mut context = GroupContext { group, turn, settings: &settings, metrics: &metrics };
        for id in context.group.member_ids() {
            context.renew_session(&id);
        }
        if context.group.members().len() > settings.group_max_size {
            context.prepare_rebalance("group exceeds group.max.size");
        }
    }
}

impl GroupContext<'_, '_> {
    pub(super) fn cancel_all_timers(&mut self) {
        self.cancel_timer(ClassicTimer::Join);
        self.cancel_timer(ClassicTimer::Sync);
        for id in self.group.member_ids() {
            self.cancel_timer(ClassicTimer::Session(id));
        }
        let pending: Vec<_> = self.group.pending.iter().cloned().collect();
        for id in pending {
            self.cancel_timer(ClassicTimer::Pending(id));
        }
    }
}
