//! The checks of a topology that do not depend on any topic.

use std::collections::HashSet;

use crate::groups::streams::records::{Subtopology, Topology};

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
pub(in crate::groups::streams) fn check_changelogs(
    topology: &Topology,
) -> Result<(), InvalidTopology> {
    let mut changelogs =
        topology.subtopologies.iter().flat_map(|subtopology| &subtopology.changelog_topics);
    match changelogs.find(|topic| topic.partitions != 0) {
        Some(changelog) => {
            Err(InvalidTopology::ChangelogPartitions(changelog.name.clone(), changelog.partitions))
        }
        None => Ok(()),
    }
}

pub(super) fn check(topology: &Topology) -> Result<(), InvalidTopology> {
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
    let are_below = |indexes: &[i16], len| {
        indexes.iter().all(|index| usize::try_from(*index).is_ok_and(|index| index < len))
    };
    let are_listed = subtopology.copartition_groups.iter().all(|group| {
        are_below(&group.source_topics, source_topics.len())
            && are_below(&group.repartition_source_topics, repartition_source_topics.len())
    });
    if are_listed { Ok(()) } else { Err(InvalidTopology::CopartitionIndex(id.clone())) }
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
