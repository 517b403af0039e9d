//! The hard state of the streams groups in one shard: each group with its members, and the indexes
//! that its records maintain.
//!
//! Compaction reorders the records of a group, so any of them may come first and creates the group.

use std::collections::{BTreeMap, HashMap};
use std::sync::Arc;

use highwater_types::wire::Wire;

use super::records::{
    StreamsAssignmentValue, StreamsEntry, StreamsEpochValue, StreamsGroupRecord,
    StreamsMemberValue, Topology,
};
use super::tasks::{Role, Task, Tasks};
use crate::groups::consumer::records::TargetAssignmentValue;
use crate::groups::name_bytes;
use crate::{GroupId, MemberId};

#[derive(Debug, Default)]
pub struct StreamsGroupsHard {
    groups: HashMap<GroupId, Box<StreamsGroup>>,
    bytes: usize,
}

impl StreamsGroupsHard {
    pub(crate) fn get(&self, id: &str) -> Option<&StreamsGroup> {
        self.groups.get(id).map(|group| &**group)
    }

    pub(crate) fn contains(&self, id: &str) -> bool {
        self.groups.contains_key(id)
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.groups.is_empty()
    }

    pub(crate) fn iter(&self) -> impl Iterator<Item = (&GroupId, &StreamsGroup)> {
        self.groups.iter().map(|(id, group)| (id, &**group))
    }

    pub(crate) fn ids(&self) -> impl Iterator<Item = &GroupId> {
        self.groups.keys()
    }

    pub(crate) fn bytes(&self) -> usize {
        self.bytes
    }

    pub(crate) fn apply(&mut self, StreamsGroupRecord { group: id, entry }: &StreamsGroupRecord) {
        use StreamsEntry as E;
        let bytes_of = |group: &StreamsGroup| name_bytes(id) + group.bytes();
        self.bytes -= self.get(id.as_str()).map_or(0, bytes_of);
        match entry {
            E::Epoch(None) => drop(self.groups.remove(id)),
            E::Member(_, None)
            | E::TargetEpoch(None)
            | E::Target(_, None)
            | E::Current(_, None)
            | E::Topology(None)
                if !self.groups.contains_key(id) => {}
            _ => self.groups.entry(id.clone()).or_default().apply(entry),
        }
        self.bytes += self.get(id.as_str()).map_or(0, bytes_of);
    }
}

/// A group without its members and topology, with the first nodes of its maps.
const GROUP_BYTES: usize = 4 * 1024;

/// A member's map entries, its timers and the first nodes of its task sets.
const MEMBER_BYTES: usize = 2 * 1024;

/// A member's entry in the map of targets, and the first node of its task set.
const TARGET_BYTES: usize = 640;

/// A task's entry in the index of holders.
const HOLDER_BYTES: usize = 192;

/// The state of a group, as ListGroups names it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum GroupState {
    Empty,
    /// Topics are missing or have the wrong partition counts.
    NotReady,
    /// The target assignment is older than the group epoch.
    Assigning,
    /// Some member does not have its target yet.
    Reconciling,
    Stable,
}

impl GroupState {
    pub(crate) fn name(self) -> &'static str {
        match self {
            Self::Empty => "Empty",
            Self::NotReady => "NotReady",
            Self::Assigning => "Assigning",
            Self::Reconciling => "Reconciling",
            Self::Stable => "Stable",
        }
    }
}

/// The discriminants are those in Kafka's records.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) enum MemberState {
    #[default]
    Stable = 1,
    /// Must confirm that it has given up tasks.
    Unrevoked = 2,
    /// Waits for other members to give up tasks.
    Unreleased = 3,
    /// Written by a newer Kafka.
    Unknown = 127,
}

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Assignment {
    pub(crate) epoch: i32,
    pub(crate) previous_epoch: i32,
    pub(crate) state: MemberState,
    pub(crate) assigned: Tasks,
    pub(crate) pending_revocation: Tasks,
}

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Member {
    pub(crate) metadata: StreamsMemberValue,
    pub(crate) current: Assignment,
}

#[derive(Debug, Default, PartialEq, Eq)]
pub(crate) struct StreamsGroup {
    pub(crate) metadata: StreamsEpochValue,
    pub(crate) target_epoch: TargetAssignmentValue,
    pub(crate) topology: Option<Arc<Topology>>,
    pub(crate) members: BTreeMap<MemberId, Member>,
    pub(crate) targets: BTreeMap<MemberId, Tasks>,
    /// The subtopology that consumes each topic.
    consumers: HashMap<String, Arc<str>>,
    static_members: HashMap<String, MemberId>,
    /// The members that have each task assigned or pending revocation, sorted.
    holders: HashMap<Task, Vec<(MemberId, Role)>>,
    /// The number of stable members in each epoch.
    stable_members: BTreeMap<i32, usize>,
    topology_bytes: usize,
    member_bytes: usize,
}

impl StreamsGroup {
    pub(crate) fn state(&self) -> GroupState {
        let target_epoch = self.target_epoch.assignment_epoch;
        let topology_epoch = self.topology.as_ref().map(|topology| topology.epoch);
        if self.members.is_empty() {
            GroupState::Empty
        } else if topology_epoch != Some(self.metadata.validated_topology_epoch) {
            GroupState::NotReady
        } else if self.metadata.epoch > target_epoch {
            GroupState::Assigning
        } else if self.stable_members.get(&target_epoch) != Some(&self.members.len()) {
            GroupState::Reconciling
        } else {
            GroupState::Stable
        }
    }

    pub(crate) fn target_of(&self, member: &MemberId) -> &Tasks {
        self.targets.get(member).unwrap_or(Tasks::NONE)
    }

    pub(crate) fn static_member(&self, instance: &str) -> Option<(&MemberId, &Member)> {
        self.members.get_key_value(self.static_members.get(instance)?)
    }

    pub(crate) fn holders(&self, task: &Task) -> &[(MemberId, Role)] {
        self.holders.get(task).map_or(&[], Vec::as_slice)
    }

    /// The task that consumes a partition.
    pub(crate) fn task_of(&self, topic: &str, partition: i32) -> Option<Task> {
        Some(Task { subtopology: Arc::clone(self.consumers.get(topic)?), partition })
    }

    pub(crate) fn subscribed_topics(&self) -> impl Iterator<Item = &str> {
        self.consumers.keys().map(String::as_str).filter(|topic| self.is_subscribed(topic))
    }

    pub(crate) fn is_subscribed(&self, topic: &str) -> bool {
        !self.members.is_empty() && self.consumers.contains_key(topic)
    }

    pub(crate) fn bytes(&self) -> usize {
        let configs = self.metadata.assignment_configs.heap_bytes();
        GROUP_BYTES + configs + self.topology_bytes + self.member_bytes
    }

    pub(super) fn apply(&mut self, entry: &StreamsEntry) {
        use StreamsEntry as E;
        match entry {
            E::Epoch(value) => self.metadata = value.clone().unwrap_or_default(),
            E::TargetEpoch(value) => self.target_epoch = value.clone().unwrap_or_default(),
            E::Topology(value) => self.set_topology(value.as_ref()),
            E::Target(id, value) => {
                let tasks =
                    value.as_ref().map(|value| [&value.active, &value.standby, &value.warmup]);
                self.set_target(id, tasks.map(|lists| Tasks::from_lists(lists.map(Vec::as_slice))));
            }
            E::Member(id, None) => drop(self.take_member(id)),
            E::Member(id, Some(metadata)) => {
                let current = self.take_member(id).unwrap_or_default().current;
                self.put_member(id, Member { metadata: metadata.clone(), current });
            }
            E::Current(id, None) if !self.members.contains_key(id) => {}
            E::Current(id, value) => {
                let metadata = self.take_member(id).unwrap_or_default().metadata;
                let current = value.as_ref().map(Assignment::from_value).unwrap_or_default();
                self.put_member(id, Member { metadata, current });
            }
        }
    }

    fn set_topology(&mut self, topology: Option<&Topology>) {
        self.consumers.clear();
        for subtopology in topology.iter().flat_map(|topology| &topology.subtopologies) {
            let id = Arc::<str>::from(subtopology.id.as_str());
            self.consumers
                .extend(subtopology.inputs().map(|topic| (topic.to_owned(), Arc::clone(&id))));
        }
        // The index of consumers is less than twice as large as the topology.
        self.topology_bytes = 3 * topology.map_or(0, Wire::heap_bytes);
        self.topology = topology.cloned().map(Arc::new);
    }

    fn set_target(&mut self, id: &MemberId, tasks: Option<Tasks>) {
        let bytes = |tasks: &Tasks| TARGET_BYTES + id.as_str().len() + tasks.bytes(0);
        self.member_bytes += tasks.as_ref().map_or(0, bytes);
        let old = match tasks {
            Some(tasks) => self.targets.insert(id.clone(), tasks),
            None => self.targets.remove(id),
        };
        self.member_bytes -= old.as_ref().map_or(0, bytes);
    }

    fn put_member(&mut self, id: &MemberId, member: Member) {
        self.member_bytes += member.bytes(id);
        if let Some(instance) = &member.metadata.instance_id {
            self.static_members.insert(instance.clone(), id.clone());
        }
        if member.current.state == MemberState::Stable {
            *self.stable_members.entry(member.current.epoch).or_default() += 1;
        }
        for (role, task) in member.current.held() {
            let holders = self.holders.entry(task.clone()).or_default();
            holders.push((id.clone(), role));
            holders.sort_unstable();
        }
        self.members.insert(id.clone(), member);
    }

    fn take_member(&mut self, id: &MemberId) -> Option<Member> {
        let member = self.members.remove(id)?;
        self.member_bytes -= member.bytes(id);
        if let Some(instance) = &member.metadata.instance_id
            && self.static_members.get(instance) == Some(id)
        {
            self.static_members.remove(instance);
        }
        if member.current.state == MemberState::Stable {
            let count = self.stable_members.remove(&member.current.epoch).unwrap_or(0);
            self.stable_members.extend((count > 1).then(|| (member.current.epoch, count - 1)));
        }
        for (_, task) in member.current.held() {
            let Some(holders) = self.holders.get_mut(task) else { continue };
            holders.retain(|(holder, _)| holder != id);
            if holders.is_empty() {
                self.holders.remove(task);
            }
        }
        if self.members.is_empty() {
            self.holders.shrink_to_fit();
            self.static_members.shrink_to_fit();
        }
        Some(member)
    }
}

impl Member {
    fn bytes(&self, id: &MemberId) -> usize {
        let Assignment { assigned, pending_revocation, .. } = &self.current;
        let tasks = assigned.bytes(HOLDER_BYTES) + pending_revocation.bytes(HOLDER_BYTES);
        MEMBER_BYTES + 2 * (id.as_str().len() + self.metadata.heap_bytes()) + tasks
    }
}

impl Assignment {
    /// The tasks that the member may still be running.
    pub(crate) fn held(&self) -> impl Iterator<Item = (Role, &Task)> {
        self.assigned.without_epochs().chain(self.pending_revocation.without_epochs())
    }

    fn from_value(value: &StreamsAssignmentValue) -> Self {
        use MemberState::{Stable, Unknown, Unreleased, Unrevoked};
        let tasks = |lists: [&[_]; 3]| Tasks::from_assigned(lists, value.member_epoch);
        let state =
            [Stable, Unrevoked, Unreleased].into_iter().find(|state| *state as i8 == value.state);
        Self {
            epoch: value.member_epoch,
            previous_epoch: value.previous_member_epoch,
            state: state.unwrap_or(Unknown),
            assigned: tasks([&value.active, &value.standby, &value.warmup]),
            pending_revocation: tasks([
                &value.active_pending_revocation,
                &value.standby_pending_revocation,
                &value.warmup_pending_revocation,
            ]),
        }
    }

    pub(crate) fn to_value(&self) -> StreamsAssignmentValue {
        let [active, standby, warmup] = self.assigned.to_assigned();
        let [active_pending_revocation, standby_pending_revocation, warmup_pending_revocation] =
            self.pending_revocation.to_assigned();
        StreamsAssignmentValue {
            member_epoch: self.epoch,
            previous_member_epoch: self.previous_epoch,
            state: self.state as i8,
            active,
            standby,
            warmup,
            active_pending_revocation,
            standby_pending_revocation,
            warmup_pending_revocation,
        }
    }
}
