//! A set of partitions whose size does not depend on the number of partitions of a topic.

use std::collections::BTreeSet;

use highwater_types::TopicId;

use super::TopicIdPartition;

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
