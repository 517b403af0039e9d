//! The partitions of a group that have share state, or whose state is being created or deleted.
//!
//! An intended change is recorded before it is made, so that it can be finished after a crash.

use std::collections::{BTreeMap, BTreeSet};

use highwater_metadata::{Image, Topic};
use highwater_types::{Offset, TopicId, TopicName};

use super::group::TOPIC_BYTES;
use super::records::{NamedPartitions, ShareGroupEntry, StatePartitionsValue};
use super::{ShareGroups, write};
use crate::GroupId;
use crate::groups::GroupTurn;
use crate::groups::consumer::partitions::TopicIdPartition;

/// An element of a set, in a node that is half full.
const ELEMENT_BYTES: usize = 2 * size_of::<TopicIdPartition>() + 4;

/// What Kafka records as the name of a topic that no longer exists.
const UNKNOWN_TOPIC: &str = "<UNKNOWN>";

/// Beyond this size of the awaited topics, the oldest are forgotten.
const AWAITED_BYTES_MAX: usize = 64 << 10;

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct StatePartitions {
    /// While its offset is being reset, a partition is also in `initialized`.
    pub(super) initializing: BTreeSet<TopicIdPartition>,
    pub(super) initialized: PartitionRuns,
    pub(super) deleting: BTreeSet<TopicId>,
    /// The topics that did not exist when a member subscribed, or were deleted while the group had
    /// state in them. All records of a topic with such a name are newer than the group's interest.
    awaited: Vec<TopicName>,
    /// Of the topics with state, since the metadata forgets the name of a deleted topic.
    names: BTreeMap<TopicId, TopicName>,
}

impl StatePartitions {
    pub(super) fn of(value: &StatePartitionsValue) -> Self {
        let mut initialized = PartitionRuns::default();
        initialized.extend(flatten(&value.initialized));
        Self {
            initializing: flatten(&value.initializing),
            initialized,
            deleting: value.deleting.iter().map(|(id, _)| *id).collect(),
            awaited: value.awaited.clone(),
            names: value
                .initialized
                .iter()
                .chain(&value.initializing)
                .filter_map(name_of)
                .collect(),
        }
    }

    pub(super) fn has_unfinished_changes(&self) -> bool {
        !self.initializing.is_empty() || !self.deleting.is_empty()
    }

    /// The start offset of new state. `None` applies `share.auto.offset.reset`.
    ///
    /// A partition starts at 0 if that could skip records which came after the group's interest: in
    /// an awaited topic, in a further partition of a known topic (as in Kafka), and in a known
    /// partition whose state has been lost.
    pub(super) fn first_start_offset(&self, image: &Image, topic: TopicId) -> Option<Offset> {
        let is_known = self.initialized.of_topic(topic).next().is_some();
        let is_awaited =
            image.topic_by_id(topic).is_some_and(|topic| self.awaited.contains(&topic.name));
        (is_known || is_awaited).then_some(Offset::ZERO)
    }

    fn await_topics(&mut self, mut names: BTreeSet<TopicName>) {
        for name in &self.awaited {
            names.remove(name);
        }
        self.awaited.extend(names);
        let mut bytes: usize = self.awaited.iter().map(name_bytes).sum();
        self.awaited.retain(|name| {
            let fits = bytes <= AWAITED_BYTES_MAX;
            bytes -= name_bytes(name);
            fits
        });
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
        let elements = self.initializing.len() + self.deleting.len() + self.names.len();
        let names: usize = self.awaited.iter().chain(self.names.values()).map(name_bytes).sum();
        elements * ELEMENT_BYTES + names + self.initialized.bytes()
    }

    fn to_value(&self, image: &Image) -> StatePartitionsValue {
        StatePartitionsValue {
            initializing: by_topic(image, self.initializing.iter().copied().collect()),
            initialized: by_topic(image, self.initialized.iter().collect()),
            deleting: self.deleting.iter().map(|id| (*id, topic_name(image, *id))).collect(),
            awaited: self.awaited.clone(),
        }
    }
}

fn topic_name(image: &Image, id: TopicId) -> String {
    image.topic_by_id(id).map_or(UNKNOWN_TOPIC, |topic| topic.name.as_str()).to_owned()
}

fn by_topic(image: &Image, partitions: Vec<TopicIdPartition>) -> Vec<NamedPartitions> {
    let topics = partitions.chunk_by(|a, b| a.topic == b.topic);
    let topics = topics.map(|chunk| NamedPartitions {
        topic_id: chunk[0].topic,
        topic_name: topic_name(image, chunk[0].topic),
        partitions: chunk.iter().map(|at| at.partition).collect(),
    });
    topics.collect()
}

fn flatten(topics: &[NamedPartitions]) -> BTreeSet<TopicIdPartition> {
    let mut all = BTreeSet::new();
    for NamedPartitions { topic_id: topic, partitions, .. } in topics {
        all.extend(
            partitions.iter().map(|&partition| TopicIdPartition { topic: *topic, partition }),
        );
    }
    all
}

fn name_of(topic: &NamedPartitions) -> Option<(TopicId, TopicName)> {
    Some((topic.topic_id, TopicName::new(&topic.topic_name).ok()?))
}

fn name_bytes(name: &TopicName) -> usize {
    TOPIC_BYTES + name.as_str().len()
}

pub(super) fn partitions_of(topic: &Topic) -> impl Iterator<Item = TopicIdPartition> {
    (0..).zip(&topic.partitions).map(|(index, _)| TopicIdPartition::new(topic.id, index))
}

/// Writes a record if `change` alters the partitions of an existing group.
pub(super) fn update(
    turn: &mut GroupTurn<'_>,
    id: &GroupId,
    change: impl FnOnce(&mut StatePartitions),
) {
    let Some(group) = turn.share_group(id) else { return };
    let mut partitions = group.partitions.clone();
    change(&mut partitions);
    let StatePartitions { awaited, initialized, .. } = &mut partitions;
    awaited.retain(|name| {
        let topic = turn.image.topic(name.as_str());
        topic.is_none_or(|topic| initialized.of_topic(topic.id).next().is_none())
    });
    if partitions != group.partitions {
        let value = partitions.to_value(turn.image);
        write(turn, id, ShareGroupEntry::StatePartitions(Some(value)));
    }
}

/// Records the subscribed topics that do not exist yet.
pub(super) fn await_missing_topics(turn: &mut GroupTurn<'_>, id: &GroupId) {
    let Some(group) = turn.share_group(id) else { return };
    let subscribed = group.members.values().flat_map(|member| &member.subscribed_topic_names);
    let missing = subscribed.filter(|name| turn.image.topic(name.as_str()).is_none());
    let missing: BTreeSet<_> = missing.cloned().collect();
    if !missing.is_empty() {
        update(turn, id, |partitions| partitions.await_topics(missing));
    }
}

/// Removes deleted topics from every group. The share coordinator drops their state by itself.
pub(super) fn forget_deleted_topics(shard: &ShareGroups, turn: &mut GroupTurn<'_>) {
    let image = turn.image;
    if !turn.hard().share.topics.has_deleted(image) {
        return;
    }
    let exists = |topic| image.topic_by_id(topic).is_some();
    for id in
        turn.hard().share.ids_where(|group| !group.partitions.topics().into_iter().all(exists))
    {
        let settings = shard.settings.resolve(image, id.as_str());
        update(turn, &id, |partitions| {
            if settings.new_topics_start_at_zero {
                let deleted = partitions.names.iter().filter(|(topic, _)| !exists(**topic));
                let deleted = deleted.map(|(_, name)| name.clone()).collect();
                partitions.await_topics(deleted);
            }
            partitions.retain_topics(exists);
        });
    }
}

/// Runs of consecutive partitions: sorted, and neither overlapping nor adjacent.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct PartitionRuns(Box<[Run]>);

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct Run {
    topic: TopicId,
    first: i32,
    /// Inclusive.
    last: i32,
}

impl PartitionRuns {
    pub(super) fn contains(&self, at: &TopicIdPartition) -> bool {
        let runs = self.runs_of(at.topic);
        let index = runs.partition_point(|run| run.last < at.partition.get());
        runs.get(index).is_some_and(|run| run.first <= at.partition.get())
    }

    /// In ascending order.
    pub(super) fn iter(&self) -> impl Iterator<Item = TopicIdPartition> {
        self.0.iter().copied().flat_map(Run::partitions)
    }

    pub(super) fn of_topic(&self, topic: TopicId) -> impl Iterator<Item = TopicIdPartition> {
        self.runs_of(topic).iter().copied().flat_map(Run::partitions)
    }

    /// May repeat a topic.
    pub(super) fn topics(&self) -> impl Iterator<Item = TopicId> {
        self.0.iter().map(|run| run.topic)
    }

    pub(super) fn count(&self) -> usize {
        self.0.iter().map(|run| run.last.abs_diff(run.first) as usize + 1).sum()
    }

    pub(super) fn bytes(&self) -> usize {
        size_of_val(&*self.0)
    }

    /// Takes time for every partition of the set.
    pub(super) fn extend(&mut self, partitions: impl IntoIterator<Item = TopicIdPartition>) {
        let all: BTreeSet<_> = self.iter().chain(partitions).collect();
        let mut runs: Vec<Run> = Vec::new();
        for TopicIdPartition { topic, partition } in all {
            let index = partition.get();
            match runs.last_mut() {
                Some(run) if run.topic == topic && run.last + 1 == index => run.last = index,
                _ => runs.push(Run { topic, first: index, last: index }),
            }
        }
        self.0 = runs.into();
    }

    pub(super) fn retain_topics(&mut self, keep: impl Fn(TopicId) -> bool) {
        self.0 = self.0.iter().copied().filter(|run| keep(run.topic)).collect();
    }

    fn runs_of(&self, topic: TopicId) -> &[Run] {
        let start = self.0.partition_point(|run| run.topic < topic);
        let end = self.0.partition_point(|run| run.topic <= topic);
        &self.0[start..end]
    }
}

impl Run {
    fn partitions(self) -> impl Iterator<Item = TopicIdPartition> {
        (self.first..=self.last).map(move |index| TopicIdPartition::new(self.topic, index))
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    fn partition(topic: u8, index: i32) -> TopicIdPartition {
        TopicIdPartition::new(TopicId::from_bytes([topic; 16]), index)
    }

    #[test]
    fn all_partitions_of_a_topic_are_one_run() {
        let mut runs = PartitionRuns::default();
        runs.extend((5_000..9_000).map(|index| partition(1, index)));
        runs.extend((0..5_000).map(|index| partition(1, index)));
        assert_eq!(runs.bytes(), size_of::<Run>());
    }

    proptest! {
        #[test]
        fn runs_agree_with_a_plain_set(added in prop::collection::vec((0..3_u8, 0..8), 0..20)) {
            let mut runs = PartitionRuns::default();
            let mut set = BTreeSet::new();
            for (topic, index) in added {
                runs.extend([partition(topic, index)]);
                set.insert(partition(topic, index));
            }
            prop_assert!(runs.iter().eq(set.iter().copied()));
            for at in (0..3).flat_map(|topic| (0..8).map(move |index| partition(topic, index))) {
                prop_assert_eq!(runs.contains(&at), set.contains(&at));
            }
        }
    }
}
