//! Streams groups (KIP-1071; Kafka's `StreamsGroup`).
//!
//! The protocol is that of consumer groups with tasks in place of partitions. The first member
//! sends the application's topology, from which the coordinator derives the internal topics and the
//! tasks. Every change of members, topics or assignment settings bumps the group epoch, a target
//! assignment is computed for that epoch, and each heartbeat reconciles one member towards it.
//!
//! Start reading at `heartbeat`. Missing internal topics are returned with the response, and
//! created by the caller's session.

mod activity;
mod admission;
mod assignor;
mod describe;
pub(crate) mod group;
mod heartbeat;
mod membership;
pub mod messages;
mod reconciliation;
pub(crate) mod records;
pub(crate) mod tasks;
#[cfg(test)]
mod tests;
mod topology;

use std::collections::HashMap;
use std::fmt::Debug;
use std::sync::Arc;

use highwater_config::streams::StreamsSettings;
use highwater_metadata::Image;
use highwater_observe::{Counter, info};
use highwater_types::wire::Wire;

use self::activity::Activity;
use self::group::{GroupState, MemberState, StreamsGroup, StreamsGroupsHard};
use self::messages::{DescribedGroup, HeartbeatRequest, HeartbeatResponse, InternalTopic};
use self::records::{StreamsEntry, StreamsGroupRecord};
use super::commands::GROWTH_BYTES_MAX;
use super::consumer::member::{JOIN_EPOCH, STATIC_LEAVE_EPOCH};
use super::{Call, GroupRecord, GroupReply, GroupTimer, GroupTurn};
use crate::request::commands;
use crate::{Footprint, GroupId, MemberId};
pub(crate) use admission::HeartbeatError;
pub use heartbeat::EARLY_HEARTBEAT_MS;
pub use topology::InvalidTopology;

/// A command runs on the blocking pool if it, or its group, is this large. A routine heartbeat of
/// a large group does not.
const SLOW_BYTES: usize = 1 << 20;

/// The same for a group that consumes this many partitions.
const SLOW_PARTITIONS: usize = 2_000;

pub trait StreamsSettingsSource: Debug + Send + Sync {
    fn resolve(&self, image: &Image, group: &str) -> StreamsSettings;
}

/// The soft state of the streams groups in one shard.
#[derive(Debug)]
pub struct StreamsGroups {
    pub(super) settings: Arc<dyn StreamsSettingsSource>,
    /// Counts the bumps of group epochs.
    rebalances: Arc<Counter>,
    /// The groups that have members.
    active: HashMap<GroupId, Activity>,
    /// The memory of `active`.
    footprint: Footprint,
}

commands! {
    #[derive(Clone, Debug)]
    enum StreamsCommand -> StreamsReply {
        Heartbeat(Box<Call<HeartbeatRequest>>) -> HeartbeatReply,
        Describe(GroupId) -> DescribedGroup,
    }
}

#[derive(Debug)]
pub struct HeartbeatReply {
    pub response: HeartbeatResponse,
    /// The internal topics that the group waits for.
    pub missing_topics: Arc<[InternalTopic]>,
}

impl From<HeartbeatResponse> for HeartbeatReply {
    fn from(response: HeartbeatResponse) -> Self {
        Self { response, missing_topics: Arc::default() }
    }
}

impl StreamsCommand {
    pub fn group_id(&self) -> &str {
        match self {
            Self::Heartbeat(call) => &call.request.group_id,
            Self::Describe(id) => id.as_str(),
        }
    }

    pub(super) fn is_join(&self) -> bool {
        matches!(self, Self::Heartbeat(call) if call.request.member_epoch == JOIN_EPOCH)
    }

    /// The response if the id belongs to another type of group.
    pub(super) fn reply_for_other_type(&self) -> GroupReply {
        let other_type = HeartbeatError::OtherType(self.group_id().into());
        let reply = match self {
            Self::Heartbeat(call) => {
                let error = admission::validate(&call.request).err().unwrap_or(other_type);
                StreamsReply::Heartbeat(error.response().into())
            }
            Self::Describe(_) => StreamsReply::Describe(describe::failed(&other_type)),
        };
        GroupReply::Streams(Box::new(reply))
    }
}

impl StreamsGroups {
    pub fn new(settings: Arc<dyn StreamsSettingsSource>, rebalances: Arc<Counter>) -> Self {
        Self { settings, rebalances, active: HashMap::new(), footprint: Footprint::default() }
    }

    /// True if `command` is a heartbeat that would succeed. It must not be a leave.
    pub(super) fn would_accept(&self, turn: &GroupTurn<'_>, command: &StreamsCommand) -> bool {
        let StreamsCommand::Heartbeat(call) = command else { return false };
        admission::validate(&call.request).is_ok()
            && heartbeat::check(self, turn, &command.group_id().into(), &call.request).is_ok()
    }

    fn heartbeat(
        &mut self,
        turn: &mut GroupTurn<'_>,
        call: &Call<HeartbeatRequest>,
    ) -> Result<HeartbeatReply, HeartbeatError> {
        admission::validate(&call.request)?;
        let id = GroupId::new(&call.request.group_id);
        if call.request.member_epoch < JOIN_EPOCH {
            return membership::leave(self, turn, &id, &call.request).map(HeartbeatReply::from);
        }
        let checked = heartbeat::check(self, turn, &id, &call.request)?;
        Ok(heartbeat::apply(self, turn, &id, call, checked))
    }

    /// Gives every member of a loaded group a full session timeout.
    fn resume(&mut self, turn: &mut GroupTurn<'_>, id: &GroupId) {
        let Some(group) = turn.streams_group(id).filter(|group| !group.members.is_empty()) else {
            return;
        };
        let session_ms = self.settings.resolve(turn.image, id.as_str()).session_timeout_ms;
        let mut activity = Activity::new(&self.footprint);
        let mut timers = Vec::new();
        for (member, state) in &group.members {
            timers.push((GroupTimer::StreamsSession(id.clone(), member.clone()), session_ms));
            if state.current.state == MemberState::Unrevoked
                && state.current.epoch != STATIC_LEAVE_EPOCH
            {
                let timer = GroupTimer::StreamsRebalance(id.clone(), member.clone());
                timers.push((timer, state.metadata.rebalance_timeout_ms));
            }
            if state.metadata.user_endpoint.is_some() {
                // The epoch is not stored. Counting from 0 again would repeat epochs that members
                // remember, and they would keep outdated endpoints.
                activity.endpoints.epoch = turn.now.wall.get() as i32 & i32::MAX;
            }
        }
        self.active.insert(id.clone(), activity);
        timers.into_iter().for_each(|(timer, delay_ms)| turn.set_timer(timer, delay_ms.into()));
    }

    pub(super) fn decide(
        &mut self,
        turn: &mut GroupTurn<'_>,
        command: StreamsCommand,
    ) -> StreamsReply {
        match command {
            StreamsCommand::Heartbeat(call) => StreamsReply::Heartbeat(
                self.heartbeat(turn, &call).unwrap_or_else(|error| error.response().into()),
            ),
            StreamsCommand::Describe(id) => {
                StreamsReply::Describe(describe::describe(self, turn, &id))
            }
        }
    }

    /// Removes a member after the named timeout.
    pub(super) fn expire(
        &mut self,
        turn: &mut GroupTurn<'_>,
        group: &GroupId,
        member: &MemberId,
        timeout: &str,
    ) {
        info!(?group, ?member, "removing streams group member after its {timeout} timeout");
        membership::remove(self, turn, group, member);
    }

    pub(super) fn loaded(&mut self, turn: &mut GroupTurn<'_>) {
        for id in Vec::from_iter(turn.hard().streams.ids().cloned()) {
            self.resume(turn, &id);
        }
    }

    pub(super) fn image_changed(&mut self) {
        self.active.values_mut().for_each(|activity| activity.is_current = false);
    }

    pub(super) fn state_bytes(&self, hard: &StreamsGroupsHard) -> usize {
        hard.bytes() + self.footprint.bytes()
    }

    pub(super) fn is_slow(&self, hard: &StreamsGroupsHard, command: &StreamsCommand) -> bool {
        let group = hard.get(command.group_id());
        let is_large = group.is_some_and(|group| group.bytes() >= SLOW_BYTES);
        let StreamsCommand::Heartbeat(call) = command else { return is_large };
        let activity = self.active.get(command.group_id()).filter(|activity| activity.is_current);
        // Until the topology is configured, the number of its partitions is unknown.
        let Some((activity, resolved)) =
            activity.and_then(|activity| Some((activity, activity.resolved.as_ref()?)))
        else {
            return group.is_some() || command.is_join();
        };
        let request = &call.request;
        let is_routine = !membership::describes_member(request)
            && activity.endpoints.is_known_to(request)
            && group.map(StreamsGroup::state) == Some(GroupState::Stable);
        request.heap_bytes() >= SLOW_BYTES
            || !is_routine && (is_large || resolved.topology.input_partitions >= SLOW_PARTITIONS)
    }
}

/// True for a new member, or for a known one whose metadata is much larger than before.
pub(super) fn grows(hard: &StreamsGroupsHard, command: &StreamsCommand) -> bool {
    let StreamsCommand::Heartbeat(call) = command else { return false };
    let request = &call.request;
    let group = hard.get(command.group_id());
    let known = group.and_then(|group| {
        let member = group.members.get(request.member_id.as_str());
        member.or_else(|| Some(group.static_member(request.instance_id.as_ref()?)?.1))
    });
    let Some(known) = known else { return command.is_join() };
    let bytes = request.client_tags.heap_bytes()
        + request.user_endpoint.heap_bytes()
        + request.process_id.heap_bytes()
        + request.rack_id.heap_bytes();
    bytes > known.metadata.heap_bytes() + GROWTH_BYTES_MAX
}

/// Deletes a group that has no members, but not its offsets.
pub(super) fn delete(turn: &mut GroupTurn<'_>, id: &GroupId) {
    let group = turn.streams_group(id);
    assert!(group.is_none_or(|group| group.members.is_empty()), "{id:?} still has members");
    write(turn, id, StreamsEntry::TargetEpoch(None));
    write(turn, id, StreamsEntry::Epoch(None));
    write(turn, id, StreamsEntry::Topology(None));
}

fn write(turn: &mut GroupTurn<'_>, group: &GroupId, entry: StreamsEntry) {
    turn.write(GroupRecord::Streams(StreamsGroupRecord { group: group.clone(), entry }));
}

impl GroupTurn<'_> {
    fn streams_group(&self, id: &GroupId) -> Option<&StreamsGroup> {
        self.hard().streams.get(id.as_str())
    }
}
