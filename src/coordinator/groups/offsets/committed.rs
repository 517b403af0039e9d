//! The committed offsets of a shard: the result of replaying its records of types 0 and 1.
//!
//! A group with at most [`PACKED_OFFSETS_MAX`] offsets is stored packed (see `packing`), in about
//! 15 bytes plus its id and 8 to 12 bytes per offset. It is read in place; a write unpacks it until
//! another group is written. In a larger group an offset takes 37 bytes, and 80 more if it has
//! metadata. Offsets are kept sorted, so responses have a deterministic order.

use std::collections::{HashMap, VecDeque};

use highwater_types::{
    LeaderEpoch, Offset, PartitionIndex, ProducerId, Timestamp, TopicId, TopicName,
};

use super::packing::{TopicKey, TopicTable};
use super::pending::PendingOffsets;
use super::records::OffsetCommitValue;
use crate::GroupId;
use crate::groups::GroupRecord;
use crate::machine::TransactionResult;
use crate::packed::{PackedMap, ScanCursor};

/// The committed offsets of a shard by group, topic and partition, and the pending offsets of open
/// transactions.
#[derive(Debug, Default)]
pub struct CommittedOffsets {
    /// Large groups, and the most recently written group.
    unpacked: HashMap<GroupId, GroupOffsets>,
    unpacked_bytes: usize,
    last_written: Option<GroupId>,
    packed: PackedMap,
    topics: TopicTable,
    pending: PendingOffsets,
}

/// A committed offset with its partition. Fields are named as in Kafka's `OffsetCommitValue`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct CommittedOffset<'a> {
    pub topic: &'a TopicName,
    /// Zero if the record has no topic id.
    pub topic_id: TopicId,
    pub partition: PartitionIndex,
    pub offset: Offset,
    pub leader_epoch: LeaderEpoch,
    pub metadata: &'a str,
    pub commit_timestamp: Timestamp,
    pub expire_timestamp: Option<Timestamp>,
}

/// A packed group is searched linearly and copied on every write, so it must be small.
const PACKED_OFFSETS_MAX: usize = 128;

/// The largest unpacked size of a group that is packed, including metadata.
pub(crate) const PACKED_GROUP_BYTES_MAX: usize = 24 * 1024;

/// The overhead of a group with offsets, excluding its id.
const GROUP_BYTES: usize = 90;
/// The overhead of one topic in a group.
const TOPIC_BYTES: usize = 80;
/// The size of an offset, and the extra size of its rare fields, excluding metadata.
const OFFSET_BYTES: usize = size_of::<PartitionOffset>() + 5;
const RARE_BYTES: usize = size_of::<RareFields>() + 16;

/// The offsets of a group, sorted by topic name and id. A partition is stored under only one topic
/// id at a time.
#[derive(Debug, Default)]
struct GroupOffsets {
    topics: Vec<TopicOffsets>,
    bytes: usize,
}

#[derive(Debug)]
struct TopicOffsets {
    topic: TopicName,
    id: TopicId,
    /// Sorted by partition. A deque, because large groups are deleted from the front.
    partitions: VecDeque<PartitionOffset>,
}

#[derive(Debug)]
struct PartitionOffset {
    partition: PartitionIndex,
    leader_epoch: LeaderEpoch,
    offset: Offset,
    commit_timestamp: Timestamp,
    rare: Option<Box<RareFields>>,
}

// There can be millions of these.
const _: () = assert!(size_of::<PartitionOffset>() == 32);

#[derive(Debug)]
struct RareFields {
    metadata: Box<str>,
    expire_timestamp: Option<Timestamp>,
}

impl CommittedOffsets {
    /// Applies an offset commit record, or its tombstone if `value` is `None`.
    pub(crate) fn apply(
        &mut self,
        group: &GroupId,
        topic: &TopicName,
        partition: PartitionIndex,
        value: Option<&OffsetCommitValue>,
    ) {
        match value {
            Some(value) => {
                self.pending.supersede(group, topic, partition);
                self.put(group, topic, partition, value);
            }
            None => {
                self.pending.remove(group, topic, partition);
                self.remove(group, topic, partition);
            }
        }
    }

    /// Applies a record of an open transaction.
    pub(crate) fn apply_pending(&mut self, producer: ProducerId, record: &GroupRecord) {
        // Only offset commits are written transactionally.
        let GroupRecord::OffsetCommit { group, topic, partition, value } = record else { return };
        match value {
            Some(value) => self.pending.add(producer, group, topic, *partition, value),
            None => self.apply(group, topic, *partition, None),
        }
    }

    /// Applies a transaction marker: commits or discards the producer's pending offsets.
    pub(crate) fn apply_ended(&mut self, producer: ProducerId, outcome: TransactionResult) {
        for (group, topic, partition, value) in self.pending.complete_transaction(producer, outcome)
        {
            self.put(&group, &topic, partition, &value);
        }
    }

    /// The memory of an offset that is the first of its topic.
    pub(crate) fn offset_bytes_max(metadata: &str) -> usize {
        TOPIC_BYTES + OFFSET_BYTES + RARE_BYTES + metadata.len()
    }

    /// The last committed offset of a partition, ignoring open transactions.
    pub fn get(
        &self,
        group: &str,
        topic: &str,
        partition: PartitionIndex,
    ) -> Option<CommittedOffset<'_>> {
        match self.unpacked.get(group) {
            Some(offsets) => offsets.get(topic, partition),
            None => self
                .topics
                .unpack(self.packed.get(group)?)
                .find(|at| at.partition == partition && at.topic.as_str() == topic),
        }
    }

    /// True if the partition has a committed or a pending offset.
    pub(crate) fn contains(&self, group: &str, topic: &str, partition: PartitionIndex) -> bool {
        self.get(group, topic, partition).is_some()
            || self.pending.is_unstable(group, topic, partition)
    }

    /// The offsets of a group, sorted by topic and partition.
    pub fn of_group(&self, group: &str) -> impl Iterator<Item = CommittedOffset<'_>> {
        let unpacked = self.unpacked.get(group).into_iter().flat_map(GroupOffsets::iter);
        unpacked.chain(self.topics.unpack(self.packed.get(group).unwrap_or_default()))
    }

    /// The groups with committed or pending offsets, without duplicates.
    pub(crate) fn group_names(&self) -> impl Iterator<Item = &str> {
        let packed = self.packed.iter().map(|(group, _)| group);
        self.unpacked_groups().map(GroupId::as_str).chain(packed)
    }

    /// The groups with offsets that [`Self::scan_packed`] does not visit, without duplicates.
    pub(crate) fn unpacked_groups(&self) -> impl Iterator<Item = &GroupId> {
        let only_pending = self.pending.groups().filter(|id| !self.has_committed(id.as_str()));
        self.unpacked.keys().chain(only_pending)
    }

    pub(crate) fn scan_packed(
        &self,
        cursor: &mut ScanCursor,
        groups_max: usize,
    ) -> impl Iterator<Item = &str> {
        self.packed.scan(cursor, groups_max).into_iter().map(|(group, _)| group)
    }

    /// True if the group has committed or pending offsets.
    pub fn has_group(&self, group: &str) -> bool {
        self.has_committed(group) || self.pending.has_group(group)
    }

    fn has_committed(&self, group: &str) -> bool {
        self.unpacked.contains_key(group) || self.packed.contains(group)
    }

    pub(crate) fn footprint_bytes(&self) -> usize {
        let committed = self.unpacked_bytes + self.packed.footprint_bytes();
        committed + self.topics.footprint_bytes() + self.pending.footprint_bytes()
    }

    pub(crate) fn pending(&self) -> &PendingOffsets {
        &self.pending
    }

    /// Every topic with committed offsets, with the topic id from its records.
    pub(crate) fn topics(&self) -> impl Iterator<Item = &TopicKey> {
        self.topics.keys()
    }

    /// The groups and partitions with committed offsets of the topics that `is_wanted` selects, in
    /// one pass over all groups.
    pub(crate) fn of_topics<'a>(
        &'a self,
        is_wanted: &'a impl Fn(&TopicName, TopicId) -> bool,
    ) -> impl Iterator<Item = (GroupId, &'a TopicName, PartitionIndex)> {
        let unpacked = self.unpacked.iter().flat_map(move |(group, offsets)| {
            let topics =
                offsets.topics.iter().filter(move |topic| is_wanted(&topic.topic, topic.id));
            topics.flat_map(move |topic| {
                topic.partitions.iter().map(move |at| (group.clone(), &topic.topic, at.partition))
            })
        });
        let packed = self.packed.iter().flat_map(move |(group, packed)| {
            let mut shared: Option<GroupId> = None;
            let offsets =
                self.topics.unpack(packed).filter(move |at| is_wanted(at.topic, at.topic_id));
            offsets.map(move |at| {
                (shared.get_or_insert_with(|| group.into()).clone(), at.topic, at.partition)
            })
        });
        unpacked.chain(packed)
    }

    fn put(
        &mut self,
        group: &GroupId,
        topic: &TopicName,
        partition: PartitionIndex,
        value: &OffsetCommitValue,
    ) {
        let id = value.topic_id;
        let committed = CommittedOffset {
            topic,
            topic_id: id,
            partition,
            offset: value.offset,
            leader_epoch: value.leader_epoch,
            metadata: &value.metadata,
            commit_timestamp: value.commit_timestamp,
            expire_timestamp: value.expire_timestamp,
        };
        self.update(group, |offsets, topics| {
            offsets.remove_except(topic, partition, Some(id), topics);
            offsets.put(&committed, || topics.acquire(topic, id));
        });
    }

    fn remove(&mut self, group: &GroupId, topic: &TopicName, partition: PartitionIndex) {
        if self.has_committed(group.as_str()) {
            self.update(group, |offsets, topics| {
                offsets.remove_except(topic, partition, None, topics)
            });
        }
    }

    /// Modifies the offsets of a group. The group's entry exists only while it has offsets.
    fn update(&mut self, group: &GroupId, change: impl FnOnce(&mut GroupOffsets, &mut TopicTable)) {
        if self.last_written.as_ref() != Some(group) {
            self.pack_last_written();
            self.unpack(group);
            self.last_written = Some(group.clone());
        }
        let offsets = self.unpacked.get_mut(group).expect("the last written group is unpacked");
        self.unpacked_bytes -= offsets.bytes;
        change(offsets, &mut self.topics);
        self.unpacked_bytes += offsets.bytes;
        if offsets.topics.is_empty() {
            self.unpacked.remove(group);
            self.unpacked_bytes -= GROUP_BYTES + group.as_str().len();
            self.last_written = None;
        }
    }

    pub(crate) fn pack_last_written(&mut self) {
        let Some(group) = self.last_written.take() else { return };
        let offsets = &self.unpacked[&group];
        if offsets.bytes > PACKED_GROUP_BYTES_MAX
            || offsets.iter().nth(PACKED_OFFSETS_MAX).is_some()
        {
            return;
        }
        let packed = self.topics.pack(&offsets.iter().collect::<Vec<_>>());
        self.packed.insert(group.as_str(), packed.as_bytes());
        self.unpacked_bytes -= GROUP_BYTES + group.as_str().len() + offsets.bytes;
        self.unpacked.remove(&group);
    }

    fn unpack(&mut self, group: &GroupId) {
        if self.unpacked.contains_key(group) {
            return;
        }
        let packed = self.packed.remove(group.as_str()).unwrap_or_default();
        let mut offsets = GroupOffsets::default();
        for committed in self.topics.unpack(&packed) {
            offsets.put(&committed, || committed.topic.clone());
        }
        self.unpacked_bytes += GROUP_BYTES + group.as_str().len() + offsets.bytes;
        self.unpacked.insert(group.clone(), offsets);
    }
}

impl CommittedOffset<'_> {
    /// The record that commits this offset for `group`.
    pub(super) fn to_record(self, group: GroupId) -> GroupRecord {
        let value = Some(OffsetCommitValue {
            offset: self.offset,
            leader_epoch: self.leader_epoch,
            metadata: self.metadata.to_owned(),
            commit_timestamp: self.commit_timestamp,
            expire_timestamp: self.expire_timestamp,
            topic_id: self.topic_id,
        });
        let topic = self.topic.clone();
        GroupRecord::OffsetCommit { group, topic, partition: self.partition, value }
    }
}

impl GroupOffsets {
    fn iter(&self) -> impl Iterator<Item = CommittedOffset<'_>> {
        self.topics
            .iter()
            .flat_map(|topic| topic.partitions.iter().map(|at| at.to_committed(topic)))
    }

    fn find(&self, topic: &TopicName, id: TopicId) -> Result<usize, usize> {
        self.topics.binary_search_by(|entry| (&entry.topic, entry.id).cmp(&(topic, id)))
    }

    fn get(&self, topic: &str, partition: PartitionIndex) -> Option<CommittedOffset<'_>> {
        let from = self.topics.partition_point(|entry| entry.topic.as_str() < topic);
        let named = self.topics[from..].iter().take_while(|entry| entry.topic.as_str() == topic);
        named.into_iter().find_map(|entry| {
            let at = entry.find(partition).ok()?;
            Some(entry.partitions[at].to_committed(entry))
        })
    }

    /// `new_topic` is called for the first offset of a topic and returns the shared name to store.
    fn put(&mut self, committed: &CommittedOffset<'_>, new_topic: impl FnOnce() -> TopicName) {
        let id = committed.topic_id;
        let at = self.find(committed.topic, id).unwrap_or_else(|at| {
            self.bytes += TOPIC_BYTES;
            // Grow by exactly one at first: most groups have one topic with few partitions.
            self.topics.reserve_exact(usize::from(self.topics.is_empty()));
            let topic = TopicOffsets { topic: new_topic(), id, partitions: VecDeque::new() };
            self.topics.insert(at, topic);
            at
        });
        let offset = PartitionOffset::new(committed);
        self.bytes += offset.bytes();
        let old = self.topics[at].put(offset);
        self.bytes -= old.map_or(0, |old| old.bytes());
    }

    /// Removes the offset of a partition under every topic id except `kept`.
    fn remove_except(
        &mut self,
        topic: &TopicName,
        partition: PartitionIndex,
        kept: Option<TopicId>,
        uses: &mut TopicTable,
    ) {
        let mut at = self.topics.partition_point(|entry| entry.topic < *topic);
        while let Some(entry) = self.topics.get_mut(at).filter(|entry| entry.topic == *topic) {
            let removed = if kept == Some(entry.id) { None } else { entry.remove(partition) };
            self.bytes -= removed.as_ref().map_or(0, PartitionOffset::bytes);
            if removed.is_some() && entry.partitions.is_empty() {
                let TopicOffsets { topic, id, .. } = self.topics.remove(at);
                self.bytes -= TOPIC_BYTES;
                uses.release(&(topic, id));
            } else {
                at += 1;
            }
        }
    }
}

impl TopicOffsets {
    fn find(&self, partition: PartitionIndex) -> Result<usize, usize> {
        self.partitions.binary_search_by_key(&partition, |entry| entry.partition)
    }

    /// Returns the replaced offset.
    fn put(&mut self, offset: PartitionOffset) -> Option<PartitionOffset> {
        match self.find(offset.partition) {
            Ok(at) => Some(std::mem::replace(&mut self.partitions[at], offset)),
            Err(at) => {
                self.partitions.reserve_exact(usize::from(self.partitions.is_empty()));
                self.partitions.insert(at, offset);
                None
            }
        }
    }

    fn remove(&mut self, partition: PartitionIndex) -> Option<PartitionOffset> {
        self.find(partition).ok().and_then(|at| self.partitions.remove(at))
    }
}

impl PartitionOffset {
    fn new(value: &CommittedOffset<'_>) -> Self {
        let CommittedOffset { partition, leader_epoch, offset, commit_timestamp, .. } = *value;
        let CommittedOffset { metadata, expire_timestamp, .. } = *value;
        let has_rare = !metadata.is_empty() || expire_timestamp.is_some();
        let rare =
            has_rare.then(|| Box::new(RareFields { metadata: metadata.into(), expire_timestamp }));
        Self { partition, leader_epoch, offset, commit_timestamp, rare }
    }

    fn bytes(&self) -> usize {
        OFFSET_BYTES + self.rare.as_ref().map_or(0, |rare| RARE_BYTES + rare.metadata.len())
    }

    fn to_committed<'a>(&'a self, topic: &'a TopicOffsets) -> CommittedOffset<'a> {
        let rare = self.rare.as_deref();
        CommittedOffset {
            topic: &topic.topic,
            topic_id: topic.id,
            partition: self.partition,
            offset: self.offset,
            leader_epoch: self.leader_epoch,
            metadata: rare.map_or("", |rare| &rare.metadata),
            commit_timestamp: self.commit_timestamp,
            expire_timestamp: rare.and_then(|rare| rare.expire_timestamp),
        }
    }
}
