//! The hard state of a shard: the result of replaying its records.
//!
//! Share groups never expire, so most share-partitions have nothing in flight. A state without
//! batches is therefore kept packed.

use std::borrow::Cow;
use std::collections::BTreeMap;

use highwater_types::{LeaderEpoch, Offset, Timestamp};

use super::records::{ShareRecord, Snapshot, Update};
use super::types::{self, DeliveryState, SharePartitionKey, ShareState, StateBatch};
use crate::packed::{PackedMap, Packer, Unpacker};
use crate::topic_counts::TopicCounts;

/// A state with batches, without those and its group id. The nodes of a B-tree are at least half
/// full.
const UNPACKED_BYTES: usize = 2 * size_of::<(SharePartitionKey, Stored)>();

/// A typical packed state, without its group id.
const PACKED_BYTES: usize = 64;

/// The allocations of an annotation, without the text of its reason.
const ANNOTATION_BYTES: usize = 96;

/// The states of the share-partitions in one `__share_group_state` partition.
#[derive(Debug, Default)]
pub struct StoredStates {
    with_batches: BTreeMap<SharePartitionKey, Stored>,
    /// The other states, by the text of their key.
    idle: PackedMap,
    count: usize,
    /// The number of records applied since the shard was loaded, including the replayed ones.
    records: u64,
    /// The memory of `with_batches`.
    bytes: usize,
    pub(super) topics: TopicCounts,
}

#[derive(Clone, Debug, Default)]
struct Stored {
    /// The last snapshot with all later updates merged in.
    current: Snapshot,
    updates: u32,
    /// The memory of the batches' annotations.
    annotation_bytes: usize,
}

impl StoredStates {
    pub fn get(&self, key: &SharePartitionKey) -> Option<Cow<'_, Snapshot>> {
        self.stored(key).map(|stored| match stored {
            Cow::Borrowed(stored) => Cow::Borrowed(&stored.current),
            Cow::Owned(stored) => Cow::Owned(stored.current),
        })
    }

    /// Sorted, so that the same state always produces the same records.
    pub fn keys(&self) -> Vec<SharePartitionKey> {
        let parse = |text| SharePartitionKey::parse(text).expect("the text of a key was packed");
        let mut keys: Vec<_> = self.idle.iter().map(|(text, _)| parse(text)).collect();
        keys.extend(self.with_batches.keys().cloned());
        keys.sort_unstable();
        keys
    }

    /// The share-partitions with records that their logs must keep: those whose dead letters may
    /// not have been written, and those that a worker has delayed.
    pub fn with_held_records(&self) -> impl Iterator<Item = &SharePartitionKey> {
        self.with_batches.iter().filter_map(|(key, stored)| {
            stored.current.state.batches.iter().any(is_held).then_some(key)
        })
    }

    pub(super) fn updates_since_snapshot(&self, key: &SharePartitionKey) -> u32 {
        self.stored(key).map_or(0, |stored| stored.updates)
    }

    /// True if the offsets of the state are known to be from its leader epoch or earlier. A reset
    /// keeps the previous epoch, and Kafka's later snapshots of it look like any without batches.
    pub(super) fn has_own_leader_epoch(&self, key: &SharePartitionKey) -> bool {
        self.with_batches.contains_key(key) || self.updates_since_snapshot(key) > 0
    }

    pub(super) fn count(&self) -> usize {
        self.count
    }

    pub(super) fn records(&self) -> u64 {
        self.records
    }

    pub(super) fn footprint_bytes(&self) -> usize {
        self.bytes + self.idle.footprint_bytes() + self.topics.bytes()
    }

    /// The memory of a state without batches.
    pub(crate) fn entry_bytes(group: &str) -> usize {
        PACKED_BYTES + group.len() + group.len() / 8
    }

    pub fn apply(&mut self, record: &ShareRecord) {
        self.records += 1;
        let key = record.key();
        let before = self.take(key);
        let existed = before.is_some();
        let after = match record {
            ShareRecord::Snapshot(_, snapshot) => Some(Stored::of(snapshot)),
            // The snapshot is missing if the log was pruned. A later one then replaces this state.
            ShareRecord::Update(_, update) => Some(before.unwrap_or_default().merged(update)),
            ShareRecord::Tombstone(_) => None,
        };
        if after.is_some() && !existed {
            self.count += 1;
            self.topics.add(key.topic_id);
        } else if after.is_none() && existed {
            self.count -= 1;
            self.topics.remove(key.topic_id);
        }
        if let Some(after) = after {
            self.put(key, after);
        }
    }

    /// The lost records may have had the start offset of a state that has none. The reset rule
    /// could then skip its backlog, so it starts at the beginning.
    pub(super) fn apply_loss(&mut self) {
        for key in self.keys() {
            let mut stored = self.take(&key).expect("the key has a state");
            let state = &mut stored.current.state;
            if state.start_offset.is_none() {
                state.start_offset = Some(Offset::ZERO);
                state.delivery_complete_count = Some(0);
            }
            self.put(&key, stored);
        }
    }

    fn stored(&self, key: &SharePartitionKey) -> Option<Cow<'_, Stored>> {
        let unpack = || self.idle.get(&key.to_string()).map(Stored::unpack).map(Cow::Owned);
        self.with_batches.get(key).map(Cow::Borrowed).or_else(unpack)
    }

    fn take(&mut self, key: &SharePartitionKey) -> Option<Stored> {
        let Some(stored) = self.with_batches.remove(key) else {
            return self.idle.remove(&key.to_string()).as_deref().map(Stored::unpack);
        };
        self.bytes -= stored.bytes() + key.group.len();
        Some(stored)
    }

    fn put(&mut self, key: &SharePartitionKey, stored: Stored) {
        if stored.current.state.batches.is_empty() {
            self.idle.insert(&key.to_string(), stored.pack().as_bytes());
        } else {
            self.bytes += stored.bytes() + key.group.len();
            self.with_batches.insert(key.clone(), stored);
        }
    }
}

impl Stored {
    fn of(snapshot: &Snapshot) -> Self {
        let current = Snapshot { state: snapshot.state.summary(), ..*snapshot };
        let mut stored = Self { current, ..Self::default() };
        stored.merge_batches(&snapshot.state.batches);
        stored
    }

    fn merged(mut self, update: &Update) -> Self {
        self.updates = self.updates.saturating_add(1);
        let state = &mut self.current.state;
        if update.leader_epoch != LeaderEpoch::NONE {
            state.leader_epoch = update.leader_epoch;
        }
        state.start_offset = update.start_offset.or(state.start_offset);
        state.delivery_complete_count = update.delivery_complete_count;
        self.merge_batches(&update.batches);
        self
    }

    fn merge_batches(&mut self, new: &[StateBatch]) {
        let state = &mut self.current.state;
        new.iter().for_each(|batch| types::merge(&mut state.batches, batch));
        if let Some(start) = state.start_offset {
            types::trim(&mut state.batches, start);
        }
        if self.annotation_bytes > 0 || new.iter().any(|batch| batch.annotation.is_some()) {
            self.annotation_bytes = state.batches.iter().map(annotation_bytes).sum();
        }
    }

    fn bytes(&self) -> usize {
        let batch_bytes = self.current.state.batches.capacity() * size_of::<StateBatch>();
        UNPACKED_BYTES + batch_bytes + self.annotation_bytes
    }

    /// Omits the batches.
    fn pack(&self) -> Packer {
        let Snapshot { snapshot_epoch, created, written, state } = &self.current;
        let mut packer = Packer::default();
        packer.int(*snapshot_epoch);
        packer.int(created.get());
        packer.int(written.get());
        packer.int(state.state_epoch);
        packer.int(state.leader_epoch.get());
        packer.int(state.start_offset.unwrap_or(Offset::NONE).get());
        packer.int(state.delivery_complete_count.unwrap_or(-1));
        packer.int(self.updates);
        packer
    }

    fn unpack(packed: &[u8]) -> Self {
        let mut fields = Unpacker::new(packed);
        let current = Snapshot {
            snapshot_epoch: fields.int(),
            created: Timestamp::new(fields.int()),
            written: Timestamp::new(fields.int()),
            state: ShareState {
                state_epoch: fields.int(),
                leader_epoch: LeaderEpoch::new(fields.int()),
                start_offset: Some(Offset::new(fields.int())).filter(|at| *at >= Offset::ZERO),
                delivery_complete_count: Some(fields.int()).filter(|count| *count >= 0),
                batches: Vec::new(),
            },
        };
        Self { current, updates: fields.int(), annotation_bytes: 0 }
    }
}

fn is_held(batch: &StateBatch) -> bool {
    match batch.state {
        DeliveryState::Archiving => true,
        DeliveryState::Available => batch.annotation.is_some(),
        DeliveryState::Acknowledged | DeliveryState::Archived => false,
    }
}

fn annotation_bytes(batch: &StateBatch) -> usize {
    batch
        .annotation
        .as_deref()
        .map_or(0, |annotation| ANNOTATION_BYTES + annotation.reason.as_deref().map_or(0, str::len))
}
