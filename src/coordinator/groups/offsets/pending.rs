//! The pending offsets of open transactions.
//!
//! A partition can have one pending offset per producer, kept in log order. The commit that is
//! latest in the log wins, whether it is transactional or not and whenever its transaction ends. A
//! superseded offset is kept until its transaction ends, because it still makes the partition
//! unstable, and is then discarded.

use std::collections::HashMap;

use highwater_types::{PartitionIndex, ProducerId, TopicId, TopicName};

use super::records::OffsetCommitValue;
use crate::GroupId;
use crate::machine::TransactionResult;

/// The offsets that open transactions would commit.
#[derive(Debug, Default)]
pub(crate) struct PendingOffsets {
    groups: HashMap<GroupId, Topics>,
    /// The partitions for which each open transaction has offsets, including those since deleted by
    /// a tombstone.
    open: HashMap<ProducerId, Vec<(GroupId, TopicName, PartitionIndex)>>,
    bytes: usize,
}

/// The size of a pending offset and its map entries, excluding metadata.
const OFFSET_BYTES: usize = 400;

type Topics = HashMap<TopicName, HashMap<PartitionIndex, Vec<PendingOffset>>>;

#[derive(Debug)]
struct PendingOffset {
    producer: ProducerId,
    value: OffsetCommitValue,
    superseded: bool,
}

/// An offset that became committed with its transaction.
type CommittedEntry = (GroupId, TopicName, PartitionIndex, OffsetCommitValue);

impl PendingOffsets {
    /// Adds an offset of an open transaction, replacing the producer's previous one for the
    /// partition.
    pub(crate) fn add(
        &mut self,
        producer: ProducerId,
        group: &GroupId,
        topic: &TopicName,
        partition: PartitionIndex,
        value: &OffsetCommitValue,
    ) {
        // Each replayed record has its own copy of the group id; keep only one.
        let entry = self.groups.entry(group.clone());
        let group = entry.key().clone();
        let topics = entry.or_insert_with(|| {
            self.bytes += group.as_str().len();
            Topics::default()
        });
        let partitions = topics.entry(topic.clone()).or_default();
        let offsets = partitions.entry(partition).or_default();
        let known = offsets.iter().position(|offset| offset.producer == producer);
        if let Some(at) = known {
            self.bytes -= offsets.remove(at).bytes();
        } else {
            let key = (group, topic.clone(), partition);
            self.open.entry(producer).or_default().push(key);
        }
        let offset = PendingOffset { producer, value: value.clone(), superseded: false };
        self.bytes += offset.bytes();
        offsets.push(offset);
    }

    /// Marks the pending offsets of a partition as superseded by a newer commit.
    pub(crate) fn supersede(
        &mut self,
        group: &GroupId,
        topic: &TopicName,
        partition: PartitionIndex,
    ) {
        let offsets = self.groups.get_mut(group).and_then(|topics| topics.get_mut(topic));
        let offsets = offsets.and_then(|partitions| partitions.get_mut(&partition));
        offsets.into_iter().flatten().for_each(|offset| offset.superseded = true);
    }

    pub(crate) fn remove(&mut self, group: &GroupId, topic: &TopicName, partition: PartitionIndex) {
        self.retain(group, topic, partition, |_| false);
    }

    /// Ends a transaction. Returns the offsets that are now committed.
    pub(crate) fn complete_transaction(
        &mut self,
        producer: ProducerId,
        outcome: TransactionResult,
    ) -> Vec<CommittedEntry> {
        let keys = self.open.remove(&producer).unwrap_or_default();
        let mut committed = Vec::new();
        for (group, topic, partition) in keys {
            if let Some(own) = self.take(producer, &group, &topic, partition, outcome)
                && outcome == TransactionResult::Commit
            {
                committed.push((group, topic, partition, own));
            }
        }
        committed
    }

    pub(crate) fn footprint_bytes(&self) -> usize {
        self.bytes
    }

    /// True if the partition has a pending offset.
    pub(crate) fn is_unstable(&self, group: &str, topic: &str, partition: PartitionIndex) -> bool {
        self.groups
            .get(group)
            .and_then(|topics| topics.get(topic))
            .is_some_and(|partitions| partitions.contains_key(&partition))
    }

    pub(crate) fn topic_ids(
        &self,
        group: &str,
        topic: &str,
        partition: PartitionIndex,
    ) -> impl Iterator<Item = TopicId> {
        let offsets = self.groups.get(group).and_then(|topics| topics.get(topic)?.get(&partition));
        offsets.into_iter().flatten().map(|offset| offset.value.topic_id)
    }

    pub(crate) fn groups(&self) -> impl Iterator<Item = &GroupId> {
        self.groups.keys()
    }

    pub(crate) fn has_group(&self, group: &str) -> bool {
        self.groups.contains_key(group)
    }

    /// The partitions for which a group has pending offsets.
    pub(crate) fn of_group(
        &self,
        group: &str,
    ) -> impl Iterator<Item = (&TopicName, PartitionIndex)> {
        let topics = self.groups.get(group).into_iter().flatten();
        topics.flat_map(|(topic, partitions)| partitions.keys().map(move |at| (topic, *at)))
    }

    /// Every pending offset, with the topic id from its record.
    pub(crate) fn all(
        &self,
    ) -> impl Iterator<Item = (&GroupId, &TopicName, TopicId, PartitionIndex)> {
        self.groups.iter().flat_map(|(group, topics)| {
            topics.iter().flat_map(move |(topic, partitions)| {
                partitions.iter().flat_map(move |(partition, offsets)| {
                    offsets.iter().map(move |at| (group, topic, at.value.topic_id, *partition))
                })
            })
        })
    }

    /// The topics in which `producer` has offsets, with repetitions.
    pub(crate) fn topics_of(&self, producer: ProducerId) -> impl Iterator<Item = &TopicName> {
        let topics = self.groups.values().flatten();
        topics.filter_map(move |(topic, partitions)| {
            partitions.values().flatten().any(|at| at.producer == producer).then_some(topic)
        })
    }

    /// The offsets that would take effect, those of a partition in log order.
    pub(crate) fn effective(&self) -> Vec<(ProducerId, CommittedEntry)> {
        let mut all = Vec::new();
        for (group, topics) in &self.groups {
            for (topic, partitions) in topics {
                for (partition, offsets) in partitions {
                    all.extend(offsets.iter().filter(|offset| !offset.superseded).map(|offset| {
                        let value = offset.value.clone();
                        (offset.producer, (group.clone(), topic.clone(), *partition, value))
                    }));
                }
            }
        }
        all.sort_by(|(_, a), (_, b)| (&a.0, &a.1, a.2).cmp(&(&b.0, &b.1, b.2)));
        all
    }

    /// Removes a producer's offset for a partition, and returns it unless it was superseded. A
    /// commit supersedes all older pending offsets.
    fn take(
        &mut self,
        producer: ProducerId,
        group: &GroupId,
        topic: &TopicName,
        partition: PartitionIndex,
        outcome: TransactionResult,
    ) -> Option<OffsetCommitValue> {
        let offsets = self.groups.get_mut(group)?.get_mut(topic)?.get_mut(&partition)?;
        let at = offsets.iter().position(|offset| offset.producer == producer)?;
        let own = offsets.remove(at);
        self.bytes -= own.bytes();
        if outcome == TransactionResult::Commit {
            offsets[..at].iter_mut().for_each(|older| older.superseded = true);
        }
        self.retain(group, topic, partition, |_| true);
        (!own.superseded).then_some(own.value)
    }

    /// Retains the offsets of a partition that `keep` selects, and removes empty map entries.
    fn retain(
        &mut self,
        group: &GroupId,
        topic: &TopicName,
        partition: PartitionIndex,
        mut keep: impl FnMut(&PendingOffset) -> bool,
    ) {
        let Some(topics) = self.groups.get_mut(group) else { return };
        let Some(partitions) = topics.get_mut(topic) else { return };
        let Some(offsets) = partitions.get_mut(&partition) else { return };
        offsets.retain(|offset| {
            let stays = keep(offset);
            self.bytes -= if stays { 0 } else { offset.bytes() };
            stays
        });
        if offsets.is_empty() {
            partitions.remove(&partition);
        }
        if partitions.is_empty() {
            topics.remove(topic);
        }
        if topics.is_empty() {
            self.bytes -= group.as_str().len();
            self.groups.remove(group);
        }
    }
}

impl PendingOffset {
    fn bytes(&self) -> usize {
        OFFSET_BYTES + self.value.metadata.len()
    }
}
