//! Derives the partition counts of repartition and changelog topics.
//!
//! The counts must be exactly Kafka's. Otherwise the topics that one broker has created would be
//! incorrectly partitioned for the other after a migration.

use std::collections::{BTreeMap, BTreeSet, HashMap};

use highwater_metadata::Image;

use super::{InvalidTopology, incorrectly_partitioned};
use crate::groups::streams::messages::Status;
use crate::groups::streams::records::{CopartitionGroup, InternalTopic, Subtopology, Topology};
use crate::java;

pub(super) struct PartitionCounts<'a> {
    image: &'a Image,
    subtopologies: Vec<&'a Subtopology>,
    /// The count that each internal topic should have.
    derived: HashMap<&'a str, i32>,
}

struct RepartitionTopics<'a> {
    /// Whether the application has fixed each topic's partition count.
    is_fixed: HashMap<&'a str, bool>,
    /// The distinct counts of the fixed topics.
    fixed_counts: BTreeSet<i32>,
}

impl<'a> PartitionCounts<'a> {
    /// A repartition topic without a fixed count takes the largest known count among the inputs of
    /// a subtopology that writes it. The topology must have passed `topology::check`.
    pub(super) fn of_repartition_topics(
        topology: &'a Topology,
        image: &'a Image,
    ) -> Result<Self, InvalidTopology> {
        let subtopologies = in_kafka_order(&topology.subtopologies);
        let consumed = || {
            topology
                .subtopologies
                .iter()
                .flat_map(|subtopology| &subtopology.repartition_source_topics)
        };
        let fixed = consumed().filter(|topic| topic.partitions != 0);
        let derived = fixed.map(|topic| (topic.name.as_str(), topic.partitions)).collect();
        let mut unresolved = subtopologies.clone();
        let mut counts = Self { image, subtopologies, derived };
        while !unresolved.is_empty() {
            let before = unresolved.len();
            unresolved.retain(|&subtopology| !counts.derive_sinks(subtopology));
            if unresolved.len() == before {
                return Err(InvalidTopology::Loop);
            }
        }
        if consumed().any(|topic| !counts.derived.contains_key(topic.name.as_str())) {
            return Err(InvalidTopology::NeverWritten);
        }
        Ok(counts)
    }

    /// Returns false if a sink has no count yet and neither has any input.
    fn derive_sinks(&mut self, subtopology: &'a Subtopology) -> bool {
        let sources = subtopology.source_topics.iter().map(|name| self.of(name));
        let consumed = subtopology.repartition_source_topics.iter();
        let known = consumed.filter_map(|topic| self.derived.get(topic.name.as_str()).copied());
        let mut sinks = subtopology.repartition_sink_topics.iter().map(String::as_str);
        let Some(largest) = sources.chain(known).max() else {
            return sinks.all(|sink| self.derived.contains_key(sink));
        };
        for sink in sinks {
            self.derived.entry(sink).or_insert(largest);
        }
        true
    }

    /// Applies the copartition groups, then derives the changelogs. All source topics must exist.
    pub(super) fn complete(&mut self) -> Result<(), Status> {
        let subtopologies = self.subtopologies.clone();
        let mut topics = RepartitionTopics { is_fixed: HashMap::new(), fixed_counts: [].into() };
        for topic in
            subtopologies.iter().flat_map(|subtopology| &subtopology.repartition_source_topics)
        {
            *topics.is_fixed.entry(&topic.name).or_default() |= topic.partitions != 0;
            topics.fixed_counts.extend((topic.partitions != 0).then(|| self.of(&topic.name)));
        }
        for &subtopology in &subtopologies {
            for group in &subtopology.copartition_groups {
                self.copartition(members_of(subtopology, group), &topics)?;
            }
        }
        for subtopology in subtopologies {
            let tasks = self.tasks(subtopology);
            let changelogs = subtopology.changelog_topics.iter();
            self.derived.extend(changelogs.map(|topic| (topic.name.as_str(), tasks)));
        }
        Ok(())
    }

    /// The source topics of a group impose their count. Without any, the fixed repartition topics
    /// do, even those outside the group; without those, the largest count applies.
    fn copartition(
        &mut self,
        group: impl Iterator<Item = &'a str>,
        topics: &RepartitionTopics<'_>,
    ) -> Result<(), Status> {
        let (repartition, sources): (BTreeMap<_, _>, BTreeMap<_, _>) = group
            .map(|name| (name, self.of(name)))
            .partition(|(name, _)| topics.is_fixed.contains_key(name));
        let count = if let Some(&count) = sources.values().next() {
            sources.values().all(|partitions| *partitions == count).then_some(count).ok_or(&sources)
        } else if topics.fixed_counts.len() > 1 && !repartition.is_empty() {
            Err(&repartition)
        } else {
            Ok(*topics.fixed_counts.first().or(repartition.values().max()).unwrap_or(&0))
        };
        let count = count.map_err(unequal_counts)?;
        for (name, own) in repartition {
            if topics.is_fixed[name] && own != count {
                return Err(incorrectly_partitioned(format!(
                    "Number of partitions [{own}] of repartition topic [{name}] doesn't match \
                     number of partitions [{count}] of the source topic."
                )));
            }
            self.derived.insert(name, count);
        }
        Ok(())
    }

    /// The count that a topic has, or else the one it will be created with. A missing source topic
    /// counts as 0.
    pub(super) fn of(&self, topic: &str) -> i32 {
        match self.image.topic(topic) {
            Some(topic) => i32::try_from(topic.partitions.len()).unwrap_or(i32::MAX),
            None => self.derived.get(topic).copied().unwrap_or(0),
        }
    }

    /// The count that an internal topic must have.
    pub(super) fn expected(&self, topic: &InternalTopic) -> i32 {
        match topic.partitions {
            0 => self.derived.get(topic.name.as_str()).copied().unwrap_or(0),
            fixed => fixed,
        }
    }

    pub(super) fn tasks(&self, subtopology: &Subtopology) -> i32 {
        subtopology.inputs().map(|topic| self.of(topic)).max().unwrap_or(0)
    }
}

fn members_of<'a>(
    subtopology: &'a Subtopology,
    group: &'a CopartitionGroup,
) -> impl Iterator<Item = &'a str> {
    let index = |index: &i16| usize::from(index.unsigned_abs());
    let sources = group.source_topics.iter().map(index).map(|at| &subtopology.source_topics[at]);
    let repartition = group.repartition_source_topics.iter().map(index);
    let repartition = repartition.map(|at| &subtopology.repartition_source_topics[at].name);
    sources.chain(repartition).map(String::as_str)
}

fn unequal_counts(counts: &BTreeMap<&str, i32>) -> Status {
    let counts: Vec<_> = counts.iter().map(|(name, count)| format!("{name}={count}")).collect();
    incorrectly_partitioned(format!(
        "Following topics do not have the same number of partitions: [{{{}}}]",
        counts.join(", ")
    ))
}

/// The order in which Kafka visits subtopologies, on which the counts can depend: that of a Java
/// `HashMap` by id. It is the numeric order only up to ten subtopologies.
fn in_kafka_order(subtopologies: &[Subtopology]) -> Vec<&Subtopology> {
    let mut ordered: Vec<_> = subtopologies.iter().collect();
    ordered.sort_by_cached_key(|subtopology| {
        java::bucket_of(&subtopology.id, subtopologies.len(), java::DEFAULT_BUCKETS)
    });
    ordered
}
