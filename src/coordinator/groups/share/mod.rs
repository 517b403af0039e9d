//! Membership and administration of share groups (KIP-932; Kafka's `ShareGroup`).
//!
//! As in a consumer group, every change of members, subscriptions or topics bumps the group epoch,
//! and a target assignment is computed for that epoch. A partition can have several members, so
//! nothing is revoked: a member takes its target with its next heartbeat.
//!
//! A partition is assigned only once it has share state, which another coordinator stores.
//! `operations` creates, resets and deletes that state through effects.
//!
//! Start reading at `heartbeat`.

mod assignment;
mod commands;
mod describe;
mod group;
mod heartbeat;
mod operations;
pub(crate) mod records;
mod state_partitions;
#[cfg(test)]
mod tests;

use std::collections::{HashMap, VecDeque};
use std::sync::Arc;

use highwater_observe::info;
use highwater_types::TopicId;

use self::commands::Administration;
use self::group::ShareGroup;
use self::operations::OperationQueue;
use self::records::{ShareGroupEntry, ShareGroupRecord};
pub use super::consumer::partitions::TopicIdPartition;
use super::{GroupRecord, GroupReply, GroupTurn, GroupsHard};
use crate::machine::Token;
use crate::{Footprint, GroupId, MemberId};
pub use commands::{
    MembershipSettings, ShareGroupCommand, ShareGroupError, ShareGroupReply, ShareSettingsSource,
    StateChange, StateChanges, requests,
};
pub(crate) use group::ShareGroupsHard;

/// A command for a group of this size runs on the blocking pool, except for a routine heartbeat.
const SLOW_GROUP_BYTES: usize = 1 << 20;

/// The same for a group with state in this many partitions.
const SLOW_PARTITIONS: usize = 20_000;

/// The same for a subscription to this many topics.
const SLOW_TOPICS: usize = 1_000;

/// The soft state of one group, with its map entry.
const ACTIVITY_BYTES: usize = 2 * size_of::<(GroupId, Activity)>();

/// The soft state of the share groups in one shard.
#[derive(Debug)]
pub struct ShareGroups {
    pub(super) settings: Arc<dyn ShareSettingsSource>,
    /// The groups that have members or unfinished operations.
    active: HashMap<GroupId, Activity>,
    /// The memory of the requests that wait in the groups' queues.
    queued: Footprint,
    /// The removed topics in the last metadata image.
    removed_topics: Arc<VecDeque<TopicId>>,
}

#[derive(Debug, Default)]
struct Activity {
    /// Cached until the metadata changes.
    settings: Option<MembershipSettings>,
    /// False if topics or share state have changed since the last heartbeat.
    is_refreshed: bool,
    operations: OperationQueue,
}

impl ShareGroups {
    pub fn new(settings: Arc<dyn ShareSettingsSource>) -> Self {
        Self {
            settings,
            active: HashMap::default(),
            queued: Footprint::default(),
            removed_topics: Arc::default(),
        }
    }

    fn activity(&mut self, group: &GroupId) -> &mut Activity {
        self.active.entry(group.clone()).or_default()
    }

    fn settings_of(&mut self, turn: &GroupTurn<'_>, group: &GroupId) -> MembershipSettings {
        let cached = &mut self.active.entry(group.clone()).or_default().settings;
        *cached.get_or_insert_with(|| self.settings.resolve(turn.image, group.as_str()))
    }

    /// Drops the soft state of a group that has neither members nor unfinished operations.
    fn release_if_idle(&mut self, hard: &GroupsHard, id: &GroupId) {
        let has_members =
            hard.share.get(id.as_str()).is_some_and(|group| !group.members.is_empty());
        if !has_members && self.active.get(id).is_some_and(|activity| activity.operations.is_idle())
        {
            self.active.remove(id);
        }
    }

    pub(super) fn decide(
        &mut self,
        turn: &mut GroupTurn<'_>,
        command: ShareGroupCommand,
        token: Token,
    ) {
        let id = GroupId::new(command.group_id());
        match command {
            ShareGroupCommand::Heartbeat(call) => {
                let response = heartbeat::handle(self, turn, &id, &call);
                turn.respond(token, GroupReply::Share(ShareGroupReply::Heartbeat(response)));
            }
            ShareGroupCommand::Describe(_) => {
                let described = describe::describe(turn, &id);
                turn.respond(token, GroupReply::Share(ShareGroupReply::Describe(described)));
            }
            ShareGroupCommand::ListPartitions(_) => {
                let partitions = turn.hard().share.initialized_partitions(id.as_str()).collect();
                turn.respond(token, GroupReply::Share(ShareGroupReply::ListPartitions(partitions)));
            }
            ShareGroupCommand::ResetOffsets { offsets, .. } => {
                operations::enqueue(self, turn, &id, Administration::ResetOffsets(offsets), token);
            }
            ShareGroupCommand::DeleteOffsets { topics, .. } => {
                operations::enqueue(self, turn, &id, Administration::DeleteOffsets(topics), token);
            }
            ShareGroupCommand::StateChanged { operation, result, .. } => {
                operations::complete(self, turn, &id, operation, result);
                turn.respond(token, GroupReply::Share(ShareGroupReply::StateChanged));
            }
        }
        self.release_if_idle(turn.hard(), &id);
    }

    /// Responds when the share state of the group is deleted.
    pub(super) fn delete_group(&mut self, turn: &mut GroupTurn<'_>, id: &GroupId, token: Token) {
        operations::enqueue(self, turn, id, Administration::DeleteGroup, token);
        self.release_if_idle(turn.hard(), id);
    }

    pub(super) fn expire(&mut self, turn: &mut GroupTurn<'_>, id: &GroupId, member: &MemberId) {
        info!(group = ?id, ?member, "removing share group member after its session timeout");
        heartbeat::remove_member(turn, id, member);
        self.release_if_idle(turn.hard(), id);
    }

    pub(super) fn retry(&mut self, turn: &mut GroupTurn<'_>, id: &GroupId) {
        operations::advance(self, turn, id);
        self.release_if_idle(turn.hard(), id);
    }

    pub(super) fn loaded(&mut self, turn: &mut GroupTurn<'_>) {
        self.removed_topics = Arc::clone(&turn.image.removed_topics);
        state_partitions::forget_deleted_topics(self, turn);
        for id in turn.hard().share.ids_where(|group| group.needs_resuming()) {
            let members = turn.share_group(&id).map(|group| group.members.keys().cloned());
            let members: Vec<_> = members.into_iter().flatten().collect();
            for member in members {
                heartbeat::renew_session(self, turn, &id, member);
            }
            operations::advance(self, turn, &id);
            self.release_if_idle(turn.hard(), &id);
        }
    }

    pub(super) fn image_changed(&mut self, turn: &mut GroupTurn<'_>) {
        for activity in self.active.values_mut() {
            activity.settings = None;
            activity.is_refreshed = false;
        }
        if !Arc::ptr_eq(&self.removed_topics, &turn.image.removed_topics) {
            self.removed_topics = Arc::clone(&turn.image.removed_topics);
            state_partitions::forget_deleted_topics(self, turn);
        }
    }

    pub(super) fn state_bytes(&self, hard: &ShareGroupsHard) -> usize {
        hard.bytes() + self.active.len() * ACTIVITY_BYTES + self.queued.bytes()
    }

    pub(super) fn is_slow(&self, hard: &ShareGroupsHard, command: &ShareGroupCommand) -> bool {
        let id = command.group_id();
        let group = hard.get(id);
        let is_large = group.is_some_and(|group| {
            group.bytes() >= SLOW_GROUP_BYTES
                || group.partitions.initialized.count() >= SLOW_PARTITIONS
        });
        let ShareGroupCommand::Heartbeat(call) = command else { return is_large };
        let topics = call.request.subscribed_topic_names.as_ref().map(Vec::len);
        let is_routine = topics.is_none()
            && group.is_some_and(|group| !group.needs_assignment())
            && self.active.get(id).is_some_and(|activity| activity.is_refreshed);
        topics >= Some(SLOW_TOPICS) || is_large && !is_routine
    }
}

pub(super) fn grows(hard: &ShareGroupsHard, command: &ShareGroupCommand) -> bool {
    let group = hard.get(command.group_id());
    match command {
        ShareGroupCommand::Heartbeat(call) => heartbeat::grows(group, &call.request),
        ShareGroupCommand::ResetOffsets { offsets, .. } => group.is_none_or(|group| {
            offsets.iter().any(|(at, _)| !group.partitions.initialized.contains(at))
        }),
        ShareGroupCommand::DeleteOffsets { .. }
        | ShareGroupCommand::Describe(_)
        | ShareGroupCommand::ListPartitions(_)
        | ShareGroupCommand::StateChanged { .. } => false,
    }
}

fn write(turn: &mut GroupTurn<'_>, group: &GroupId, entry: ShareGroupEntry) {
    turn.write(GroupRecord::Share(ShareGroupRecord { group: group.clone(), entry }));
}

impl GroupTurn<'_> {
    fn share_group(&self, id: &GroupId) -> Option<&ShareGroup> {
        self.hard().share.get(id.as_str())
    }
}
