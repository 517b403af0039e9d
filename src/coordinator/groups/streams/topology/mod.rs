//! Checks a topology against the existing topics (Kafka's `InternalTopicManager`).
//!
//! `check` rejects what no set of topics could satisfy, and `partition_counts` derives the
//! counts of the internal topics. The result is either the tasks to assign, or the reason why the
//! group is not ready.

mod partition_counts;

use std::collections::{BTreeMap, BTreeSet, HashSet};
use std::sync::Arc;

use highwater_metadata::Image;

use self::partition_counts::PartitionCounts;
use super::messages::{InternalTopic, Status, StatusCode};
use super::records::{Subtopology, Topology};
use crate::groups::consumer::metadata_hash;

/// The most partitions that a topology may consume, which also bounds its tasks.
const INPUT_PARTITIONS_MAX: usize = 100_000;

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
    check(topology)?;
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

/// These limits bound the work of deriving partition counts, and the size of a task id.
const SUBTOPOLOGIES_MAX: usize = 1_000;
const TOPIC_NAMES_MAX: usize = 20_000;
const ID_BYTES_MAX: usize = 255;

/// STREAMS_INVALID_TOPOLOGY. Where Kafka has a message, it is Kafka's.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum InvalidTopology {
    #[error("Use of Kafka internal topics {0} in a Kafka Streams topology is prohibited.")]
    ProhibitedTopics(String),
    #[error("Topic names {0} are not valid topic names.")]
    InvalidNames(String),
    #[error("Changelog topic {0} must have an undefined partition count, but it is set to {1}.")]
    ChangelogPartitions(String, i32),
    #[error("Repartition topic {0} has the negative partition count {1}.")]
    NegativePartitions(String, i32),
    #[error("No source topics found for subtopology {0}")]
    NoSource(String),
    #[error("The topology lists {0} {1} twice.")]
    Duplicate(&'static str, String),
    #[error("A copartition group of subtopology {0} refers to a topic that it does not list.")]
    CopartitionIndex(String),
    #[error(
        "Failed to compute number of partitions for all repartition topics, because a repartition source topic is never used as a sink topic."
    )]
    NeverWritten,
    #[error(
        "Failed to compute number of partitions for all repartition topics. There may be loops in the topology that cannot be resolved."
    )]
    Loop,
    #[error("The topology exceeds the limit of {0} {1}.")]
    TooLarge(usize, &'static str),
}

/// Kafka makes this check for every join, and the others only for the topology of the group.
pub(super) fn check_changelogs(topology: &Topology) -> Result<(), InvalidTopology> {
    let mut changelogs =
        topology.subtopologies.iter().flat_map(|subtopology| &subtopology.changelog_topics);
    match changelogs.find(|topic| topic.partitions != 0) {
        Some(changelog) => {
            Err(InvalidTopology::ChangelogPartitions(changelog.name.clone(), changelog.partitions))
        }
        None => Ok(()),
    }
}

fn check(topology: &Topology) -> Result<(), InvalidTopology> {
    let ids = || topology.subtopologies.iter().map(|subtopology| &subtopology.id);
    at_most(topology.subtopologies.len(), SUBTOPOLOGIES_MAX, "subtopologies")?;
    at_most(topology.topics().count(), TOPIC_NAMES_MAX, "topic names")?;
    at_most(ids().map(String::len).max().unwrap_or(0), ID_BYTES_MAX, "bytes per subtopology id")?;
    unique("subtopology", ids())?;
    topology.subtopologies.iter().try_for_each(check_subtopology)
}

fn check_subtopology(subtopology: &Subtopology) -> Result<(), InvalidTopology> {
    let Subtopology { id, source_topics, repartition_source_topics, .. } = subtopology;
    if subtopology.inputs().next().is_none() {
        return Err(InvalidTopology::NoSource(id.clone()));
    }
    unique("topic", subtopology.internal_topics().map(|topic| &topic.name))?;
    for topic in subtopology.internal_topics() {
        unique("topic config", topic.configs.iter().map(|config| &config.key))?;
        if topic.partitions < 0 {
            return Err(InvalidTopology::NegativePartitions(topic.name.clone(), topic.partitions));
        }
    }
    let are_listed = subtopology.copartition_groups.iter().all(|group| {
        are_below(&group.source_topics, source_topics.len())
            && are_below(&group.repartition_source_topics, repartition_source_topics.len())
    });
    if are_listed { Ok(()) } else { Err(InvalidTopology::CopartitionIndex(id.clone())) }
}

fn are_below(indexes: &[i16], len: usize) -> bool {
    indexes.iter().all(|index| usize::try_from(*index).is_ok_and(|index| index < len))
}

fn at_most(count: usize, max: usize, what: &'static str) -> Result<(), InvalidTopology> {
    if count <= max { Ok(()) } else { Err(InvalidTopology::TooLarge(max, what)) }
}

fn unique<'a>(
    what: &'static str,
    mut names: impl Iterator<Item = &'a String>,
) -> Result<(), InvalidTopology> {
    let mut seen = HashSet::new();
    match names.find(|name| !seen.insert(*name)) {
        Some(name) => Err(InvalidTopology::Duplicate(what, name.clone())),
        None => Ok(()),
    }
}
