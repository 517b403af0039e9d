//! Sets of partitions for target and current assignments.
//!
//! Both are sorted vectors, which are compact, fast to compare, and in the order that records and
//! responses need.

use std::collections::HashMap;

use highwater_metadata::{Image, Topic};
use highwater_types::{PartitionIndex, TopicId};
use kafka_protocol::messages::consumer_group_heartbeat_request::TopicPartitions as ReportedTopic;

use super::records::{AssignedTopic, TargetTopic};

/// A partition identified by topic id (Kafka's `TopicIdPartition`). 20 bytes.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct TopicIdPartition {
    pub topic: TopicId,
    pub partition: PartitionIndex,
}

/// A partition in a member's current assignment. 24 bytes.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct AssignedPartition {
    pub(crate) id: TopicIdPartition,
    /// The member epoch in which it was assigned. Commits with an older epoch are rejected
    /// (KIP-1251).
    pub(crate) assignment_epoch: i32,
}

/// A member's target assignment: sorted, without duplicates.
pub type Target = Vec<TopicIdPartition>;

/// A member's assigned partitions: sorted, without duplicates.
pub(crate) type AssignedPartitions = Vec<AssignedPartition>;

impl TopicIdPartition {
    pub(crate) fn new(topic: TopicId, partition: i32) -> Self {
        Self { topic, partition: PartitionIndex::new(partition) }
    }
}

pub(crate) fn contains(assigned: &[AssignedPartition], at: TopicIdPartition) -> bool {
    find(assigned, at).is_some()
}

pub(crate) fn find(
    assigned: &[AssignedPartition],
    at: TopicIdPartition,
) -> Option<&AssignedPartition> {
    let index = assigned.binary_search_by(|entry| entry.id.cmp(&at)).ok()?;
    assigned.get(index)
}

/// The distinct topics of an assignment.
pub(crate) fn topics(assigned: &[AssignedPartition]) -> impl Iterator<Item = TopicId> + '_ {
    assigned.chunk_by(|a, b| a.id.topic == b.id.topic).map(|chunk| chunk[0].id.topic)
}

/// The partition indexes in each topic. Omits deleted topics, whose names are unknown.
pub(crate) fn by_existing_topic<'a>(
    image: &'a Image,
    partitions: &'a [TopicIdPartition],
) -> impl Iterator<Item = (&'a Topic, Vec<i32>)> {
    partitions.chunk_by(|a, b| a.topic == b.topic).filter_map(|chunk| {
        let topic = image.topic_by_id(chunk[0].topic)?;
        Some((&**topic, chunk.iter().map(|at| at.partition.get()).collect()))
    })
}

pub(crate) fn target_from_record(topics: &[TargetTopic]) -> Target {
    let mut target = Target::new();
    for TargetTopic { topic_id: topic, partitions } in topics {
        target.extend(
            partitions.iter().map(|&partition| TopicIdPartition { topic: *topic, partition }),
        );
    }
    target.sort_unstable();
    target.dedup();
    target
}

pub(crate) fn target_to_record(target: &[TopicIdPartition]) -> Vec<TargetTopic> {
    let topic = |chunk: &[TopicIdPartition]| TargetTopic {
        topic_id: chunk[0].topic,
        partitions: chunk.iter().map(|at| at.partition).collect(),
    };
    target.chunk_by(|a, b| a.topic == b.topic).map(topic).collect()
}

/// Partitions without an assignment epoch in the record get the member's `epoch`.
pub(crate) fn assigned_from_record(topics: &[AssignedTopic], epoch: i32) -> AssignedPartitions {
    let mut assigned = AssignedPartitions::new();
    for topic in topics {
        let has_epochs = topic.assignment_epochs.len() == topic.partitions.len();
        for (index, partition) in topic.partitions.iter().enumerate() {
            let at = TopicIdPartition { topic: topic.topic_id, partition: *partition };
            let assignment_epoch =
                if has_epochs { topic.assignment_epochs[index] } else { epoch.max(0) };
            assigned.push(AssignedPartition { id: at, assignment_epoch });
        }
    }
    assigned.sort_unstable();
    assigned.dedup_by(|a, b| a.id == b.id);
    assigned
}

pub(crate) fn assigned_to_record(assigned: &[AssignedPartition]) -> Vec<AssignedTopic> {
    let topic = |chunk: &[AssignedPartition]| AssignedTopic {
        topic_id: chunk[0].id.topic,
        partitions: chunk.iter().map(|entry| entry.id.partition).collect(),
        assignment_epochs: chunk.iter().map(|entry| entry.assignment_epoch).collect(),
    };
    assigned.chunk_by(|a, b| a.id.topic == b.id.topic).map(topic).collect()
}

/// The partitions that a heartbeat reports as owned. The request size bounds their number.
pub(crate) fn owned_partitions(
    topics: &[ReportedTopic],
) -> impl Iterator<Item = TopicIdPartition> + '_ {
    topics.iter().flat_map(|topic| {
        let id = TopicId::from_bytes(topic.topic_id.into_bytes());
        topic.partitions.iter().map(move |partition| TopicIdPartition::new(id, *partition))
    })
}

/// Counts the members that own each partition, including partitions pending revocation.
///
/// A count exceeds one only during replay, when compaction has removed intermediate records.
#[derive(Debug, Default)]
pub(crate) struct PartitionOwners(HashMap<TopicIdPartition, u32>);

impl PartitionOwners {
    pub(crate) fn is_owned(&self, at: TopicIdPartition) -> bool {
        self.0.contains_key(&at)
    }

    pub(crate) fn add(&mut self, assigned: &[AssignedPartition]) {
        for entry in assigned {
            *self.0.entry(entry.id).or_default() += 1;
        }
    }

    pub(crate) fn remove(&mut self, assigned: &[AssignedPartition]) {
        for entry in assigned {
            if let Some(count) = self.0.get_mut(&entry.id) {
                *count -= 1;
                if *count == 0 {
                    self.0.remove(&entry.id);
                }
            }
        }
    }
}
