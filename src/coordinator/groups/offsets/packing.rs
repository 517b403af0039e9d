//! The packed representation of a small group's offsets, and the topic table that it refers to.
//!
//! Per topic: its slot in the table and the number of offsets. Per offset: partition, offset,
//! leader epoch, commit timestamp relative to the previous one, metadata, and optional expire
//! timestamp.

use std::collections::HashMap;

use highwater_types::{LeaderEpoch, Offset, PartitionIndex, Timestamp, TopicId, TopicName};

use super::committed::CommittedOffset;
use crate::packed::{Packer, Unpacker};

/// The overhead of a topic in the table, excluding its name.
const TOPIC_BYTES: usize = 160;

/// A topic as offset records identify it. A recreated topic has a different key.
pub(crate) type TopicKey = (TopicName, TopicId);

/// The reference-counted topics for which the groups of a shard have offsets.
#[derive(Debug, Default)]
pub(crate) struct TopicTable {
    uses: HashMap<TopicKey, TopicRefs>,
    slots: Vec<Option<TopicKey>>,
    free_slots: Vec<usize>,
    bytes: usize,
}

#[derive(Debug)]
struct TopicRefs {
    groups: usize,
    slot: usize,
}

impl TopicTable {
    /// Adds a group's reference to a topic. Returns the shared topic name.
    pub(crate) fn acquire(&mut self, topic: &TopicName, id: TopicId) -> TopicName {
        let entry = self.uses.entry((topic.clone(), id));
        let shared = entry.key().0.clone();
        let uses = entry.or_insert_with(|| {
            let slot = self.free_slots.pop().unwrap_or_else(|| {
                self.slots.push(None);
                self.slots.len() - 1
            });
            self.slots[slot] = Some((shared.clone(), id));
            self.bytes += TOPIC_BYTES + shared.as_str().len();
            TopicRefs { groups: 0, slot }
        });
        uses.groups += 1;
        shared
    }

    pub(crate) fn release(&mut self, key: &TopicKey) {
        let uses = self.uses.get_mut(key).expect("every topic of a group is counted");
        uses.groups -= 1;
        if uses.groups == 0 {
            self.slots[uses.slot] = None;
            self.free_slots.push(uses.slot);
            self.bytes -= TOPIC_BYTES + key.0.as_str().len();
            self.uses.remove(key);
        }
    }

    pub(crate) fn keys(&self) -> impl Iterator<Item = &TopicKey> {
        self.uses.keys()
    }

    pub(crate) fn footprint_bytes(&self) -> usize {
        self.bytes
    }

    /// Packs offsets that are grouped by topic.
    pub(crate) fn pack(&self, offsets: &[CommittedOffset<'_>]) -> Packer {
        let mut packer = Packer::default();
        let mut previous_ms = 0_i64;
        for of_topic in offsets.chunk_by(|a, b| (a.topic, a.topic_id) == (b.topic, b.topic_id)) {
            packer.count(self.uses[&(of_topic[0].topic.clone(), of_topic[0].topic_id)].slot);
            packer.count(of_topic.len());
            for offset in of_topic {
                packer.int(offset.partition.get());
                packer.int(offset.offset.get());
                packer.int(offset.leader_epoch.get());
                packer.int(offset.commit_timestamp.get().wrapping_sub(previous_ms));
                previous_ms = offset.commit_timestamp.get();
                packer.bytes(offset.metadata.as_bytes());
                packer.count(usize::from(offset.expire_timestamp.is_some()));
                offset.expire_timestamp.into_iter().for_each(|expires| packer.int(expires.get()));
            }
        }
        packer
    }

    /// The inverse of [`Self::pack`].
    pub(crate) fn unpack<'a>(
        &'a self,
        packed: &'a [u8],
    ) -> impl Iterator<Item = CommittedOffset<'a>> {
        let mut fields = Unpacker::new(packed);
        let mut slot = 0;
        let mut left_of_topic = 0;
        let mut commit_ms = 0_i64;
        std::iter::from_fn(move || {
            if fields.is_empty() {
                return None;
            }
            if left_of_topic == 0 {
                slot = fields.count();
                left_of_topic = fields.count();
            }
            left_of_topic -= 1;
            let (topic, id) = self.slots[slot].as_ref().expect("a packed group holds its topics");
            Some(CommittedOffset {
                topic,
                topic_id: *id,
                partition: PartitionIndex::new(fields.int()),
                offset: Offset::new(fields.int()),
                leader_epoch: LeaderEpoch::new(fields.int()),
                commit_timestamp: {
                    commit_ms = commit_ms.wrapping_add(fields.int());
                    Timestamp::new(commit_ms)
                },
                metadata: fields.text(),
                expire_timestamp: (fields.count() == 1).then(|| Timestamp::new(fields.int())),
            })
        })
    }
}
