//! The hard state of the streams groups in one shard: the result of replaying their records.
//!
//! Compaction reorders the records of a group, so any of them may come first and creates the group.

use std::collections::HashMap;

use super::group::StreamsGroup;
use super::records::{StreamsEntry, StreamsGroupRecord};
use crate::GroupId;
use crate::groups::name_bytes;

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

    /// The estimated memory of all groups.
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
