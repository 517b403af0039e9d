//! The hard state of share groups, and an estimate of its memory.
//!
//! Each record type has a field of its own. Compaction leaves the records of a group in any order,
//! so none of them depends on another.

use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::sync::Arc;

use highwater_metadata::{Image, Topic};
use highwater_types::TopicName;

use super::records::{ShareEpochValue, ShareGroupEntry, ShareGroupRecord, ShareMemberValue};
use super::state_partitions::StatePartitions;
use crate::groups::GroupSummary;
use crate::groups::consumer::partitions::{self, Target, TopicIdPartition};
use crate::groups::consumer::records::TargetAssignmentValue;
use crate::topic_counts::TopicCounts;
use crate::{GroupId, MemberId};

/// The type and protocol type of share groups in ListGroups.
const SHARE: &str = "share";

/// A group without members or partitions, with its map entry and its allocations.
const GROUP_BYTES: usize = size_of::<ShareGroup>() + 128;
/// The first node of each map of members.
const MEMBER_MAPS_BYTES: usize = 2_700;
/// An entry in one of the three maps of members, with its share of the session timer.
const ENTRY_BYTES: usize = 260;
/// One subscribed topic of a member, excluding its name.
pub(super) const TOPIC_BYTES: usize = size_of::<TopicName>() + 24;

/// The share groups of one shard: the result of replaying its records.
#[derive(Debug, Default)]
pub struct ShareGroupsHard {
    groups: HashMap<GroupId, Box<ShareGroup>>,
    bytes: usize,
    has_records: bool,
    pub(super) topics: TopicCounts,
}

#[derive(Debug, Default, PartialEq, Eq)]
pub(super) struct ShareGroup {
    pub(super) metadata: ShareEpochValue,
    pub(super) target_epoch: TargetAssignmentValue,
    pub(super) members: BTreeMap<MemberId, ShareMemberValue>,
    pub(super) targets: BTreeMap<MemberId, Target>,
    pub(super) current: BTreeMap<MemberId, CurrentAssignment>,
    pub(super) partitions: StatePartitions,
    /// The memory of `members`, `targets` and `current`.
    member_bytes: usize,
}

/// What a member was last told.
#[derive(Debug, PartialEq, Eq)]
pub(super) struct CurrentAssignment {
    pub(super) epoch: i32,
    pub(super) previous_epoch: i32,
    pub(super) assigned: Target,
}

static NOT_JOINED: CurrentAssignment =
    CurrentAssignment { epoch: 0, previous_epoch: -1, assigned: Vec::new() };

impl ShareGroupsHard {
    /// True if the log has a record of a share group, even of one that has been deleted since.
    pub fn has_records(&self) -> bool {
        self.has_records
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.groups.is_empty()
    }

    pub(crate) fn contains(&self, id: &str) -> bool {
        self.groups.contains_key(id)
    }

    /// Iterates over all groups, in no particular order.
    pub fn summaries(&self) -> impl Iterator<Item = GroupSummary<'_>> {
        self.groups.iter().map(|(id, group)| GroupSummary {
            id: id.as_str(),
            group_type: SHARE,
            state: group.state(),
            protocol_type: SHARE,
            members: group.members.len(),
        })
    }

    /// The partitions of a group that have share state, in ascending order.
    pub fn initialized_partitions<'a>(
        &'a self,
        id: &str,
    ) -> impl Iterator<Item = TopicIdPartition> + use<'a> {
        self.get(id).into_iter().flat_map(|group| group.partitions.initialized.iter())
    }

    /// The members of a group, with their client ids.
    pub(crate) fn clients(&self, id: &str) -> impl Iterator<Item = (&MemberId, &str)> {
        let members = self.get(id).into_iter().flat_map(|group| &group.members);
        members.map(|(id, member)| (id, member.client_id.as_str()))
    }

    pub(super) fn get(&self, id: &str) -> Option<&ShareGroup> {
        self.groups.get(id).map(Box::as_ref)
    }

    /// Sorted, so that the same state always produces the same records.
    pub(super) fn ids_where(&self, select: impl Fn(&ShareGroup) -> bool) -> Vec<GroupId> {
        let selected = self.groups.iter().filter(|(_, group)| select(group));
        let mut ids: Vec<_> = selected.map(|(id, _)| id.clone()).collect();
        ids.sort_unstable();
        ids
    }

    pub(super) fn bytes(&self) -> usize {
        self.bytes + self.topics.bytes()
    }

    pub(crate) fn apply(&mut self, record: &ShareGroupRecord) {
        use ShareGroupEntry as E;
        let ShareGroupRecord { group: id, entry } = record;
        let is_tombstone = matches!(
            entry,
            E::Member(_, None)
                | E::Epoch(None)
                | E::TargetEpoch(None)
                | E::Target(_, None)
                | E::Current(_, None)
                | E::StatePartitions(None)
        );
        if !is_tombstone && !self.groups.contains_key(id) {
            self.groups.insert(id.clone(), Box::default());
            self.bytes += GROUP_BYTES + id.as_str().len();
            self.has_records = true;
        }
        let Some(group) = self.groups.get_mut(id) else { return };
        self.bytes -= group.bytes();
        let changes_topics = matches!(entry, E::Epoch(None) | E::StatePartitions(_));
        if changes_topics {
            group.partitions.topics().into_iter().for_each(|topic| self.topics.remove(topic));
        }
        if matches!(entry, E::Epoch(None)) {
            self.bytes -= id.as_str().len();
            self.groups.remove(id);
        } else {
            group.apply(entry);
            self.bytes += group.bytes();
            if changes_topics {
                group.partitions.topics().into_iter().for_each(|topic| self.topics.add(topic));
            }
        }
    }
}

impl ShareGroup {
    pub(super) fn state(&self) -> &'static str {
        if self.members.is_empty() { "Empty" } else { "Stable" }
    }

    /// True if the target assignment is older than the group epoch.
    pub(super) fn needs_assignment(&self) -> bool {
        self.target_epoch.assignment_epoch < self.metadata.epoch
    }

    /// True if a newly loaded shard has timers to start or changes of share state to finish.
    pub(super) fn needs_resuming(&self) -> bool {
        !self.members.is_empty() || self.partitions.has_unfinished_changes()
    }

    pub(super) fn current_of(&self, member: &MemberId) -> &CurrentAssignment {
        self.current.get(member).unwrap_or(&NOT_JOINED)
    }

    pub(super) fn target_of(&self, member: &MemberId) -> &[TopicIdPartition] {
        self.targets.get(member).map_or(&[], Vec::as_slice)
    }

    /// The existing topics that any member subscribes to, in the order of their names.
    pub(super) fn subscribed_topics<'a>(&self, image: &'a Image) -> Vec<&'a Arc<Topic>> {
        let mut names = BTreeSet::new();
        self.members.values().for_each(|member| names.extend(&member.subscribed_topic_names));
        names.into_iter().filter_map(|name| image.topic(name.as_str())).collect()
    }

    pub(super) fn bytes(&self) -> usize {
        let map_bytes = if self.member_bytes > 0 { MEMBER_MAPS_BYTES } else { 0 };
        GROUP_BYTES + map_bytes + self.member_bytes + self.partitions.bytes()
    }

    fn apply(&mut self, entry: &ShareGroupEntry) {
        let total = &mut self.member_bytes;
        match entry {
            ShareGroupEntry::Member(id, value) => {
                put(&mut self.members, id, value.clone(), total, subscription_bytes);
            }
            ShareGroupEntry::Epoch(value) => self.metadata = value.unwrap_or_default(),
            ShareGroupEntry::TargetEpoch(value) => {
                self.target_epoch = value.clone().unwrap_or_default();
            }
            ShareGroupEntry::Target(id, value) => {
                let topics = value.as_ref().map(|value| value.topic_partitions.as_slice());
                let target = topics.map(partitions::target_from_record);
                put(&mut self.targets, id, target, total, |target| size_of_val(target.as_slice()));
            }
            ShareGroupEntry::Current(id, value) => {
                let current = value.as_ref().map(|value| CurrentAssignment {
                    epoch: value.member_epoch,
                    previous_epoch: value.previous_member_epoch,
                    assigned: partitions::target_from_record(&value.assigned),
                });
                let bytes = |current: &CurrentAssignment| size_of_val(current.assigned.as_slice());
                put(&mut self.current, id, current, total, bytes);
            }
            ShareGroupEntry::StatePartitions(value) => {
                self.partitions = value.as_ref().map(StatePartitions::of).unwrap_or_default();
            }
        }
    }
}

/// Inserts, replaces or removes an entry of a member, and updates `total_bytes`.
fn put<V>(
    map: &mut BTreeMap<MemberId, V>,
    id: &MemberId,
    value: Option<V>,
    total_bytes: &mut usize,
    value_bytes: impl Fn(&V) -> usize,
) {
    let bytes = |value: &V| ENTRY_BYTES + id.as_str().len() + value_bytes(value);
    *total_bytes += value.as_ref().map_or(0, bytes);
    let old = match value {
        Some(value) => map.insert(id.clone(), value),
        None => map.remove(id),
    };
    *total_bytes -= old.as_ref().map_or(0, bytes);
    if map.is_empty() {
        // An emptied map keeps its first node.
        *map = BTreeMap::new();
    }
}

pub(super) fn subscription_bytes(member: &ShareMemberValue) -> usize {
    let topics = member.subscribed_topic_names.iter();
    member.client_id.len()
        + member.client_host.len()
        + member.rack_id.as_ref().map_or(0, String::len)
        + topics.map(|name| TOPIC_BYTES + name.as_str().len()).sum::<usize>()
}
