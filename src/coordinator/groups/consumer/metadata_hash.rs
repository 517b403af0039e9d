//! The hash of a group's subscribed topics (Kafka's `Utils.computeTopicHash` and
//! `computeGroupHash`), and the racks that go into it. A partition counts for the rack of its
//! preferred leader, so that the restart of a broker moves no consumer.
//!
//! It is stored with the group epoch. A different hash means that topic metadata changed and the
//! group needs a new target assignment. It is XXH3-64 with seed 0 over these little-endian fields:
//!
//! ```text
//! topic: 0 u8 | most, least significant bits of the id i64 i64
//!        | name utf-16, its length i32 | partitions i32
//!        | per partition: index i32, per rack in order: length i32, rack utf-16, its length i32
//! group: the hash of each existing topic, sorted by name; 0 if there is none
//! ```

use std::collections::BTreeSet;
use std::sync::Arc;

use highwater_metadata::{Image, PartitionState, Topic};
use twox_hash::XxHash3_64;

use super::assignor::{Rack, Racks};
use super::group::ConsumerGroup;

/// The hash of a group that subscribes to these existing topics.
pub(crate) fn of_group<'a>(image: &Image, topics: impl Iterator<Item = &'a Arc<Topic>>) -> i64 {
    let mut topics: Vec<_> = topics.collect();
    if topics.is_empty() {
        return 0;
    }
    topics.sort_unstable_by(|a, b| a.name.cmp(&b.name));
    let hashes = topics.iter().flat_map(|topic| of_topic(image, topic).to_le_bytes());
    hash(&hashes.collect::<Vec<u8>>())
}

/// The hash of the racks of the preferred leaders, which Kafka's hash does not tell from those of
/// the other replicas. It does not depend on the order of the topics.
pub(super) fn of_leaders<'a>(
    locality: &Locality<'_>,
    topics: impl Iterator<Item = &'a Arc<Topic>>,
) -> i64 {
    topics.map(|topic| of_topic_leaders(locality, topic)).fold(0, i64::wrapping_add)
}

fn of_topic_leaders(locality: &Locality<'_>, topic: &Topic) -> i64 {
    let mut bytes = topic.id.to_bytes().to_vec();
    locality
        .of_partitions(topic)
        .for_each(|rack| put_count(&mut bytes, rack.unwrap_or(usize::MAX)));
    hash(&bytes)
}

fn of_topic(image: &Image, topic: &Topic) -> i64 {
    let mut bytes = vec![0];
    let id = u128::from_be_bytes(topic.id.to_bytes());
    bytes.extend_from_slice(&((id >> 64) as u64).to_le_bytes());
    bytes.extend_from_slice(&(id as u64).to_le_bytes());
    put_text(&mut bytes, topic.name.as_str());
    put_count(&mut bytes, topic.partitions.len());
    for (index, partition) in topic.partitions.iter().enumerate() {
        put_count(&mut bytes, index);
        for rack in racks(image, partition) {
            put_count(&mut bytes, rack.encode_utf16().count());
            put_text(&mut bytes, rack);
        }
    }
    hash(&bytes)
}

/// The sorted racks of a partition's replicas. Brokers without a rack are skipped.
fn racks<'a>(image: &'a Image, partition: &'a PartitionState) -> Vec<&'a str> {
    let rack = |id| image.broker(id).and_then(|broker| broker.rack.as_deref());
    let mut racks: Vec<_> = partition.replicas.iter().filter_map(|id| rack(*id)).collect();
    racks.sort_unstable();
    racks
}

fn put_text(bytes: &mut Vec<u8>, text: &str) {
    bytes.extend(text.encode_utf16().flat_map(u16::to_le_bytes));
    put_count(bytes, text.encode_utf16().count());
}

fn put_count(bytes: &mut Vec<u8>, count: usize) {
    let count = i32::try_from(count).unwrap_or(i32::MAX);
    bytes.extend_from_slice(&count.to_le_bytes());
}

fn hash(bytes: &[u8]) -> i64 {
    XxHash3_64::oneshot(bytes).cast_signed()
}

/// The racks of the brokers, sorted.
#[derive(Debug)]
pub(super) struct Locality<'a> {
    image: &'a Image,
    racks: Vec<&'a str>,
}

impl<'a> Locality<'a> {
    /// Returns `None` unless there are several racks, and a member is in one of them.
    pub(super) fn of(image: &'a Image, group: &ConsumerGroup) -> Option<Self> {
        let racks =
            BTreeSet::from_iter(image.brokers.values().flat_map(|broker| broker.rack.as_deref()));
        let locality = Self { image, racks: racks.into_iter().collect() };
        let applies =
            locality.racks.len() > 1 && locality.of_members(group).any(|rack| rack.is_some());
        applies.then_some(locality)
    }

    pub(super) fn racks<'t>(
        &self,
        group: &ConsumerGroup,
        topics: impl Iterator<Item = &'t Topic>,
    ) -> Racks {
        Racks {
            of_members: self.of_members(group).collect(),
            of_partitions: topics.map(|topic| self.of_partitions(topic).collect()).collect(),
        }
    }

    pub(super) fn of_partitions(&self, topic: &Topic) -> impl Iterator<Item = Rack> {
        topic
            .partitions
            .iter()
            .map(|state| self.number(self.image.broker(*state.replicas.first()?)?.rack.as_deref()))
    }

    fn of_members(&self, group: &ConsumerGroup) -> impl Iterator<Item = Rack> {
        group.members().map(|(_, member)| self.number(member.subscription.rack_id.as_deref()))
    }

    fn number(&self, rack: Option<&str>) -> Rack {
        self.racks.binary_search(&rack?).ok()
    }
}
