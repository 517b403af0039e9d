//! Checks a topology against the existing topics (Kafka's `InternalTopicManager`).
//!
//! `structure` rejects what no set of topics could satisfy, and `partition_counts` derives the
//! counts of the internal topics. The result is either the tasks to assign, or the reason why the
//! group is not ready.

mod partition_counts;
mod structure;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use highwater_metadata::Image;

use self::partition_counts::PartitionCounts;
use super::messages::{InternalTopic, Status, StatusCode, Topology};
use crate::groups::consumer::metadata_hash;
pub use structure::InvalidTopology;
pub(super) use structure::check_changelogs;

/// The most partitions that a topology may consume, which also bounds its tasks.
const INPUT_PARTITIONS_MAX: usize = 100_000;

/// The number of topics that a status names.
const TOPICS_SHOWN: usize = 3;

/// A topology together with the topics of one metadata image.
#[derive(Debug, Default, PartialEq, Eq)]
pub(super) struct ConfiguredTopology {
    pub(super) metadata_hash: i64,
    /// Why the group is not ready.
    pub(super) problem: Option<Status>,
    /// Empty unless the group is ready.
    pub(super) subtopologies: BTreeMap<Arc<str>, ConfiguredSubtopology>,
    /// The internal topics to create, with their partition counts.
    pub(super) missing_topics: Arc<[InternalTopic]>,
    pub(super) input_partitions: usize,
}

#[derive(Debug, PartialEq, Eq)]
pub(super) struct ConfiguredSubtopology {
    pub(super) tasks: i32,
    /// True if it has changelogs, and so can have standby tasks.
    pub(super) is_stateful: bool,
    /// The topics that it consumes, with their partition counts.
    pub(super) inputs: BTreeMap<String, i32>,
}

/// The hash of those topics of `topology` that exist. Topics that it only writes do not count.
pub(super) fn hash(topology: &Topology, image: &Image) -> i64 {
    let names = topology.subtopologies.iter().flat_map(|subtopology| {
        subtopology
            .inputs()
            .chain(subtopology.changelog_topics.iter().map(|topic| topic.name.as_str()))
    });
    let names: BTreeSet<_> = names.collect();
    metadata_hash::of_group(image, names.into_iter().filter_map(|name| image.topic(name)))
}

pub(super) fn configure(
    topology: &Topology,
    image: &Image,
) -> Result<ConfiguredTopology, InvalidTopology> {
    structure::check(topology)?;
    let mut counts = PartitionCounts::of_repartition_topics(topology, image)?;
    let configured = check_sources(topology, image)
        .and_then(|()| counts.complete())
        .and_then(|()| with_counts(topology, image, &counts));
    let configured = configured.unwrap_or_else(|problem| ConfiguredTopology {
        problem: Some(problem),
        ..ConfiguredTopology::default()
    });
    Ok(ConfiguredTopology { metadata_hash: hash(topology, image), ..configured })
}

fn check_sources(topology: &Topology, image: &Image) -> Result<(), Status> {
    let sources = topology.subtopologies.iter().flat_map(|subtopology| &subtopology.source_topics);
    let missing: BTreeSet<_> = sources.filter(|name| image.topic(name).is_none()).collect();
    if missing.is_empty() {
        return Ok(());
    }
    let detail = format!("Source topics {} are missing.", summarize(missing.into_iter()));
    Err(Status::new(StatusCode::MissingSourceTopics, detail))
}

fn with_counts(
    topology: &Topology,
    image: &Image,
    counts: &PartitionCounts<'_>,
) -> Result<ConfiguredTopology, Status> {
    let inputs = topology.subtopologies.iter().flat_map(|subtopology| subtopology.inputs());
    let input_partitions: usize =
        inputs.map(|topic| counts.of(topic).unsigned_abs() as usize).sum();
    if input_partitions > INPUT_PARTITIONS_MAX {
        return Err(incorrectly_partitioned(format!(
            "The topology consumes {input_partitions} partitions, more than the limit of \
             {INPUT_PARTITIONS_MAX}."
        )));
    }
    let missing = missing_topics(topology, image, counts)?;
    if !missing.is_empty() {
        let names = summarize(missing.iter().map(|topic| &topic.name));
        let detail = format!("Internal topics are missing: {names}");
        return Ok(ConfiguredTopology {
            problem: Some(Status::new(StatusCode::MissingInternalTopics, detail)),
            missing_topics: missing.into(),
            ..ConfiguredTopology::default()
        });
    }
    let subtopologies = topology.subtopologies.iter().map(|subtopology| {
        let inputs = subtopology.inputs().map(|name| (name.to_owned(), counts.of(name))).collect();
        let tasks = counts.tasks(subtopology);
        let is_stateful = !subtopology.changelog_topics.is_empty();
        (Arc::from(subtopology.id.as_str()), ConfiguredSubtopology { tasks, is_stateful, inputs })
    });
    let subtopologies = subtopologies.collect();
    Ok(ConfiguredTopology { subtopologies, input_partitions, ..ConfiguredTopology::default() })
}

/// Fails if an existing internal topic has the wrong number of partitions.
fn missing_topics(
    topology: &Topology,
    image: &Image,
    counts: &PartitionCounts<'_>,
) -> Result<Vec<InternalTopic>, Status> {
    let all = topology.subtopologies.iter().flat_map(|subtopology| subtopology.internal_topics());
    let all: BTreeMap<_, _> = all.map(|topic| (topic.name.as_str(), topic)).collect();
    let mut missing = Vec::new();
    for (name, topic) in all {
        let expected = counts.expected(topic);
        let found = counts.of(name);
        if image.topic(name).is_none() {
            missing.push(InternalTopic { partitions: expected, ..topic.clone() });
        } else if found != expected {
            return Err(incorrectly_partitioned(format!(
                "Existing topic {name} has different number of partitions: expected {expected}, \
                 found {found}"
            )));
        }
    }
    Ok(missing)
}

fn incorrectly_partitioned(detail: String) -> Status {
    Status::new(StatusCode::IncorrectlyPartitionedTopics, detail)
}

fn summarize<'a>(topics: impl ExactSizeIterator<Item = &'a String>) -> String {
    let others = topics.len().saturating_sub(TOPICS_SHOWN);
    let shown = topics.take(TOPICS_SHOWN).map(String::as_str).collect::<Vec<_>>().join(", ");
    if others == 0 { shown } else { format!("{shown} and {others} additional topics") }
}

/// True if the two differ at most in the order of their subtopologies.
pub(super) fn is_same(a: &Topology, b: &Topology) -> bool {
    let [a_parts, b_parts] = [a, b].map(|topology| {
        let mut parts: Vec<_> = topology.subtopologies.iter().collect();
        parts.sort_by_key(|subtopology| &subtopology.id);
        parts
    });
    a.epoch == b.epoch && a_parts == b_parts
}
