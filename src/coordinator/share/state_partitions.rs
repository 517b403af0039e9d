//! The partitions of a group that have share state, or whose state is being created or deleted.
//!
//! An intended change is recorded before it is made, so that it can be finished after a crash.

use std::collections::BTreeSet;

use highwater_metadata::{Image, Topic};
use highwater_types::{Offset, TopicId};

use super::partition_runs::PartitionRuns;
use super::{ShareTurn, write};
use crate::GroupId;
use crate::group_state::consumer::partitions::TopicIdPartition;
use crate::records::{NamedPartitions, ShareGroupEntry, StatePartitionsValue};

/// An element of a set, in a node that is half full.
const ELEMENT_BYTES: usize = 2 * size_of::<TopicIdPartition>() + 4;

/// What Kafka records as the name of a topic that no longer exists.
const UNKNOWN_TOPIC: &str = "<UNKNOWN>";

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct StatePartitions {
    /// While its offset is being reset, a partition is also in `initialized`.
    pub(super) initializing: BTreeSet<TopicIdPartition>,
    pub(super) initialized: PartitionRuns,
    pub(super) deleting: BTreeSet<TopicId>,
}

impl StatePartitions {
    pub(super) fn of(value: &StatePartitionsValue) -> Self {
        let flatten = |topics: &[NamedPartitions]| {
            let mut all = BTreeSet::new();
            for NamedPartitions { topic_id: topic, partitions, .. } in topics {
                let identify = |&partition| TopicIdPartition { topic: *topic, partition };
                all.extend(partitions.iter().map(identify));
            }
            all
        };
        let mut initialized = PartitionRuns::default();
        initialized.extend(flatten(&value.initialized));
        Self {
            initializing: flatten(&value.initializing),
            initialized,
            deleting: value.deleting.iter().map(|(id, _)| *id).collect(),
        }
    }

    pub(super) fn has_unfinished_changes(&self) -> bool {
        !self.initializing.is_empty() || !self.deleting.is_empty()
    }

    /// The start offset of new state. As in Kafka, a further partition of a topic that the group
    /// knows starts at 0, so that no record is skipped. `None` applies `share.auto.offset.reset`.
    pub(super) fn first_start_offset(&self, at: TopicIdPartition) -> Option<Offset> {
        let is_topic_known = self.initialized.of_topic(at.topic).next().is_some();
        (is_topic_known && !self.initialized.contains(&at)).then_some(Offset::ZERO)
    }

    /// Every topic that has, or may have, share state.
    pub(super) fn topics(&self) -> BTreeSet<TopicId> {
        let mut topics = self.deleting.clone();
        topics.extend(self.initializing.iter().map(|at| at.topic));
        topics.extend(self.initialized.topics());
        topics
    }

    pub(super) fn retain_topics(&mut self, keep: impl Fn(TopicId) -> bool) {
        self.initializing.retain(|at| keep(at.topic));
        self.initialized.retain_topics(&keep);
        self.deleting.retain(|topic| keep(*topic));
    }

    pub(super) fn bytes(&self) -> usize {
        (self.initializing.len() + self.deleting.len()) * ELEMENT_BYTES + self.initialized.bytes()
    }

    fn to_value(&self, image: &Image) -> StatePartitionsValue {
        let name = |id| {
            image.topic_by_id(id).map_or(UNKNOWN_TOPIC, |topic| topic.name.as_str()).to_owned()
        };
        let by_topic = |partitions: Vec<TopicIdPartition>| {
            let topics = partitions.chunk_by(|a, b| a.topic == b.topic);
            let topics = topics.map(|chunk| NamedPartitions {
                topic_id: chunk[0].topic,
                topic_name: name(chunk[0].topic),
                partitions: chunk.iter().map(|at| at.partition).collect(),
            });
            topics.collect()
        };
        StatePartitionsValue {
            initializing: by_topic(self.initializing.iter().copied().collect()),
            initialized: by_topic(self.initialized.iter().collect()),
            deleting: self.deleting.iter().map(|id| (*id, name(*id))).collect(),
        }
    }
}

/// All partitions of a topic.
pub(super) fn partitions_of(topic: &Topic) -> impl Iterator<Item = TopicIdPartition> {
    (0..).zip(&topic.partitions).map(|(index, _)| TopicIdPartition::new(topic.id, index))
}

/// Writes a record if `change` alters the partitions of an existing group.
pub(super) fn update(
    turn: &mut ShareTurn<'_>,
    id: &GroupId,
    change: impl FnOnce(&mut StatePartitions),
) {
    let Some(group) = turn.hard().get(id.as_str()) else { return };
    let mut partitions = group.partitions.clone();
    change(&mut partitions);
    if partitions != group.partitions {
        let value = partitions.to_value(turn.image);
        write(turn, id, ShareGroupEntry::StatePartitions(Some(value)));
    }
}

/// Removes deleted topics from every group. The share coordinator drops their state by itself.
pub(super) fn forget_deleted_topics(turn: &mut ShareTurn<'_>) {
    let image = turn.image;
    if !turn.hard().topics.has_deleted(image) {
        return;
    }
    let exists = |topic| image.topic_by_id(topic).is_some();
    for id in turn.hard().ids_where(|group| !group.partitions.topics().into_iter().all(exists)) {
        update(turn, &id, |partitions| partitions.retain_topics(exists));
    }
}
