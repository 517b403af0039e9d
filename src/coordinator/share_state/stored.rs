//! The hard state of a shard: the result of replaying its records.

use std::cmp::Ordering;
use std::collections::BTreeMap;

use highwater_types::LeaderEpoch;

use super::batches;
use super::records::{ShareRecord, Snapshot, Update};
use super::types::{DeliveryState, SharePartitionKey, StateBatch};
use crate::topic_counts::TopicCounts;

/// The allocations of an annotation, without the text of its reason.
const ANNOTATION_BYTES: usize = 96;

/// The states of the share-partitions in one `__share_group_state` partition.
#[derive(Debug, Default)]
pub struct StoredStates {
    states: BTreeMap<SharePartitionKey, Stored>,
    /// The number of records applied since the shard was loaded, including the replayed ones.
    records: u64,
    bytes: usize,
    pub(super) topics: TopicCounts,
}

#[derive(Debug, Default)]
struct Stored {
    /// The last snapshot with all later updates merged in.
    current: Snapshot,
    updates: u32,
    /// The memory of the batches' annotations.
    annotation_bytes: usize,
}

impl StoredStates {
    pub fn get(&self, key: &SharePartitionKey) -> Option<&Snapshot> {
        self.states.get(key).map(|stored| &stored.current)
    }

    pub fn keys(&self) -> impl ExactSizeIterator<Item = &SharePartitionKey> {
        self.states.keys()
    }

    /// The share-partitions with records whose dead letters may not have been written.
    pub fn with_unwritten_dead_letters(&self) -> impl Iterator<Item = &SharePartitionKey> {
        let is_archiving = |batch: &StateBatch| batch.state == DeliveryState::Archiving;
        self.states.iter().filter_map(move |(key, stored)| {
            stored.current.state.batches.iter().any(is_archiving).then_some(key)
        })
    }

    pub(super) fn updates_since_snapshot(&self, key: &SharePartitionKey) -> u32 {
        self.states.get(key).map_or(0, |stored| stored.updates)
    }

    /// True if the offsets of the state are known to be from its leader epoch or earlier. A reset
    /// keeps the previous epoch, and Kafka's later snapshots of it look like any without batches.
    pub(super) fn has_own_leader_epoch(&self, key: &SharePartitionKey) -> bool {
        let stored = self.states.get(key);
        stored.is_some_and(|stored| stored.updates > 0 || !stored.current.state.batches.is_empty())
    }

    pub(super) fn records(&self) -> u64 {
        self.records
    }

    pub(super) fn footprint_bytes(&self) -> usize {
        self.bytes + self.topics.bytes()
    }

    /// The memory of a state without batches.
    pub(crate) fn entry_bytes(group: &str) -> usize {
        // The nodes of a B-tree are at least half full.
        2 * size_of::<(SharePartitionKey, Stored)>() + group.len()
    }

    pub fn apply(&mut self, record: &ShareRecord) {
        self.records += 1;
        self.bytes -= self.footprint_of(record.key());
        let count_before = self.states.len();
        match record {
            ShareRecord::Snapshot(key, snapshot) => {
                let current = Snapshot { state: snapshot.state.summary(), ..*snapshot };
                let mut stored = Stored { current, ..Stored::default() };
                stored.merge_batches(&snapshot.state.batches);
                self.states.insert(key.clone(), stored);
            }
            // The snapshot is missing if the log was pruned. A later one then replaces this state.
            ShareRecord::Update(key, update) => {
                self.states.entry(key.clone()).or_default().merge(update);
            }
            ShareRecord::Tombstone(key) => drop(self.states.remove(key)),
        }
        self.bytes += self.footprint_of(record.key());
        match self.states.len().cmp(&count_before) {
            Ordering::Greater => self.topics.add(record.key().topic_id),
            Ordering::Less => self.topics.remove(record.key().topic_id),
            Ordering::Equal => {}
        }
    }

    fn footprint_of(&self, key: &SharePartitionKey) -> usize {
        self.states.get(key).map_or(0, |stored| {
            Self::entry_bytes(&key.group)
                + stored.current.state.batches.capacity() * size_of::<StateBatch>()
                + stored.annotation_bytes
        })
    }
}

impl Stored {
    fn merge(&mut self, update: &Update) {
        self.updates = self.updates.saturating_add(1);
        let state = &mut self.current.state;
        if update.leader_epoch != LeaderEpoch::NONE {
            state.leader_epoch = update.leader_epoch;
        }
        state.start_offset = update.start_offset.or(state.start_offset);
        state.delivery_complete_count = update.delivery_complete_count;
        self.merge_batches(&update.batches);
    }

    fn merge_batches(&mut self, new: &[StateBatch]) {
        let state = &mut self.current.state;
        new.iter().for_each(|batch| batches::merge(&mut state.batches, batch));
        if let Some(start) = state.start_offset {
            batches::trim(&mut state.batches, start);
        }
        if self.annotation_bytes > 0 || new.iter().any(|batch| batch.annotation.is_some()) {
            self.annotation_bytes = state.batches.iter().map(annotation_bytes).sum();
        }
    }
}

fn annotation_bytes(batch: &StateBatch) -> usize {
    batch
        .annotation
        .as_deref()
        .map_or(0, |annotation| ANNOTATION_BYTES + annotation.reason.as_deref().map_or(0, str::len))
}
