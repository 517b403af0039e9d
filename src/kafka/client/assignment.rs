//! The subscriptions and assignments of a classic consumer group (Kafka's `ConsumerProtocol`,
//! version 0), and the strategies that its leader runs. These give the results of Kafka's
//! `RangeAssignor` and `RoundRobinAssignor` for dynamic members without racks.
//!
//! Both formats have an `i16` version, an array of topics, and then user data. A topic has a name,
//! and in an assignment an array of `i32` partitions. The bytes come from other members and are not
//! trusted.

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use highwater_types::PartitionIndex;
use highwater_types::wire::{Malformed, Reader, StructWriter};

use super::PartitionKey;

/// The size of the smallest topic entry: an empty name and no partitions.
const TOPIC_LEN_MIN: usize = 6;
const PARTITION_LEN: usize = 4;

pub type Subscriptions = BTreeMap<String, BTreeSet<String>>;

pub type PartitionCounts = BTreeMap<String, usize>;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Assignor {
    Range,
    RoundRobin,
}

impl Assignor {
    /// In order of preference. The Java client and librdkafka both offer `range` by default.
    pub const ALL: [Self; 2] = [Self::Range, Self::RoundRobin];

    pub fn name(self) -> &'static str {
        match self {
            Self::Range => "range",
            Self::RoundRobin => "roundrobin",
        }
    }

    /// The sorted partitions of every member.
    pub fn assign<'a>(
        self,
        members: &'a Subscriptions,
        counts: &PartitionCounts,
    ) -> BTreeMap<&'a String, Vec<PartitionKey>> {
        let mut assigned: BTreeMap<_, _> = members.keys().map(|id| (id, Vec::new())).collect();
        let mut previous: Option<&String> = None;
        for (topic, &count) in counts {
            let subscribers = members.iter().filter(|(_, topics)| topics.contains(topic));
            let subscribers: Vec<&String> = subscribers.map(|(id, _)| id).collect();
            if subscribers.is_empty() {
                continue;
            }
            for partition in 0..count {
                let position = match self {
                    Self::Range => range_owner(partition, count, subscribers.len()),
                    Self::RoundRobin => {
                        subscribers.partition_point(|id| Some(*id) <= previous) % subscribers.len()
                    }
                };
                previous = Some(subscribers[position]);
                let key = (topic.clone(), PartitionIndex::new(partition as i32));
                assigned.entry(subscribers[position]).or_default().push(key);
            }
        }
        assigned
    }
}

/// Each member gets consecutive partitions; the first `count % members` get one more than the rest.
fn range_owner(partition: usize, count: usize, members: usize) -> usize {
    let share = count / members;
    let larger = count % members;
    match partition.checked_sub(larger * (share + 1)) {
        None => partition / (share + 1),
        Some(rest) => larger + rest / share,
    }
}

/// The assigned partitions, sorted. Empty input is the empty assignment of a member that has not
/// been assigned anything yet.
pub fn assigned_partitions(bytes: &[u8]) -> Result<Vec<PartitionKey>, Malformed> {
    let mut partitions = Vec::new();
    if bytes.is_empty() {
        return Ok(partitions);
    }
    let mut reader = Reader::new(bytes, false);
    // Newer versions only append fields, so the version can be ignored.
    reader.int16()?;
    for _ in 0..reader.elements(TOPIC_LEN_MIN)? {
        let topic = reader.text()?;
        for _ in 0..reader.elements(PARTITION_LEN)? {
            partitions.push((topic.to_owned(), PartitionIndex::new(reader.int32()?)));
        }
    }
    partitions.sort();
    Ok(partitions)
}

/// The topics of another member's subscription. Newer versions only append fields.
pub fn subscribed_topics(bytes: &[u8]) -> Result<BTreeSet<String>, Malformed> {
    const NAME_LEN_MIN: usize = 2;
    let mut reader = Reader::new(bytes, false);
    reader.int16()?;
    (0..reader.elements(NAME_LEN_MIN)?).map(|_| reader.text().map(str::to_owned)).collect()
}

pub fn encode_subscription(topics: &[String]) -> Bytes {
    encode(|writer| writer.array_of(topics, |writer, topic| writer.string(topic)))
}

pub(super) fn encode_assignment(partitions: &[PartitionKey]) -> Bytes {
    let topics: Vec<_> = partitions.chunk_by(|a, b| a.0 == b.0).collect();
    encode(|writer| {
        writer.array_of(&topics, |writer, of_topic| {
            writer.string(&of_topic[0].0);
            writer.array_of(of_topic, |writer, (_, index)| writer.i32(index.get()));
        });
    })
}

/// Writes the version, the topics and empty user data.
fn encode(topics: impl FnOnce(&mut StructWriter)) -> Bytes {
    let mut writer = StructWriter::inflexible();
    writer.i16(0);
    topics(&mut writer);
    writer.bytes(&[]);
    writer.into_bytes().into()
}
