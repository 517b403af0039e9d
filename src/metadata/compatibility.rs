//! Detects cluster metadata that this release does not support, and describes each cause with its
//! remedy.
//!
//! These are pure functions of the image. Startup rejects such a directory before changing
//! anything, and `highwater check` prints the reasons.

use std::collections::BTreeSet;
use std::sync::Arc;

use highwater_config::is_tiered;
use highwater_types::{BrokerId, DirectoryId};

use super::image::{ConfigResource, Image, PartitionState, Topic};
use super::records::{OLDEST_LEVEL, newest_level_of};

/// The maximum number of topics or partitions listed in one message; the rest are counted.
const NAMED_MAX: usize = 3;

/// The identity of this node according to its log directories.
#[derive(Clone, Debug)]
pub struct NodeIdentity {
    pub node_id: BrokerId,
    /// The id of the metadata directory; `None` if it is missing or has yet to be generated.
    pub metadata_directory: Option<DirectoryId>,
    /// The id of each log directory, in configured order.
    pub log_directories: Vec<Option<DirectoryId>>,
}

/// Returns every reason why this node cannot run on `image`. `has_store` is true if the node has
/// used an object store.
pub fn unsupported_reasons(
    image: &Image,
    node_identity: &NodeIdentity,
    has_store: bool,
) -> Vec<String> {
    let found = [
        other_voters(image, node_identity),
        other_directory(image, node_identity),
        kraft_version(image),
        old_level(image),
        unknown_features(image),
        tiered_by_kafka(image, node_identity, has_store),
        foreign_partitions(image, node_identity),
        missing_directories(image, node_identity),
    ];
    found.into_iter().flatten().collect()
}

/// A node that is not the only voter cannot know what is committed.
fn other_voters(image: &Image, node_identity: &NodeIdentity) -> Option<String> {
    let quorum = &image.quorum;
    let voters: Vec<_> = match quorum.kraft_version {
        0 => quorum.electors.clone(),
        _ => quorum.voters.iter().map(|voter| voter.id).collect(),
    };
    voters.iter().any(|id| *id != node_identity.node_id).then(|| {
        format!(
            "the metadata belongs to a quorum of the controllers {}: this node ({}) must be the only one. Shrink the quorum to it with kafka-metadata-quorum.sh remove-controller, stop Kafka and start again",
            join(&voters),
            node_identity.node_id
        )
    })
}

fn other_directory(image: &Image, node_identity: &NodeIdentity) -> Option<String> {
    let voter = image.quorum.voters.first()?;
    let ours = node_identity.metadata_directory?;
    (voter.id == node_identity.node_id && voter.directory_id != ours).then(|| {
        format!(
            "the metadata belongs to the directory {}, but meta.properties has directory.id={ours}: set directory.id to the former",
            voter.directory_id
        )
    })
}

fn kraft_version(image: &Image) -> Option<String> {
    let version = image.quorum.kraft_version;
    (!(0..=1).contains(&version)).then(|| {
        format!("kraft.version is at level {version}, and this release supports 0 and 1: keep using the Kafka version that raised it")
    })
}

fn old_level(image: &Image) -> Option<String> {
    let level = image.metadata_version();
    // Level 0 means that the log is about to be formatted.
    (level != 0 && level < OLDEST_LEVEL).then(|| {
        format!("metadata.version is at level {level}, older than Kafka 3.3: upgrade the cluster with Kafka 3.9 first")
    })
}

fn unknown_features(image: &Image) -> Option<String> {
    let unknown = image
        .features
        .iter()
        .filter(|(name, level)| newest_level_of(name).is_none_or(|newest| **level > newest));
    let named: Vec<String> = unknown
        .map(|(name, level)| match newest_level_of(name) {
            Some(newest) => format!("{name} at level {level} (known up to {newest})"),
            None => format!("{name} at level {level} (not known)"),
        })
        .collect();
    (!named.is_empty()).then(|| {
        format!(
            "features of a newer Kafka than 4.4 are finalized: {}. Lower them with kafka-features.sh downgrade while running that Kafka version, or keep using it",
            named.join(", ")
        )
    })
}

/// Some records of topics that Kafka has tiered are in remote storage that Highwater cannot read.
fn tiered_by_kafka(image: &Image, node_identity: &NodeIdentity, has_store: bool) -> Option<String> {
    // Highwater never registers with such topics. A Kafka that was started by mistake on
    // Highwater's tiered topics registers too, but creates no topic for remote log metadata.
    let ran_last =
        image.broker(node_identity.node_id).is_some_and(|broker| broker.is_by_highwater());
    if ran_last || (has_store && image.topic("__remote_log_metadata").is_none()) {
        return None;
    }
    let tiered: BTreeSet<&str> = image.tiered_topics().map(|topic| topic.name.as_str()).collect();
    (!tiered.is_empty()).then(|| {
        format!(
            "tiered storage is on for {}: older records are in Kafka's remote storage, which Highwater cannot read. In Kafka, disable it and discard those records with kafka-configs.sh --alter --add-config remote.storage.enable=false,remote.log.delete.on.disable=true, or delete the topics",
            abbreviate(&tiered)
        )
    })
}

impl Image {
    /// The topics with `remote.storage.enable=true`.
    pub fn tiered_topics(&self) -> impl Iterator<Item = &Topic> {
        self.topics
            .values()
            .map(Arc::as_ref)
            .filter(|topic| is_tiered(&self.overrides(&ConfigResource::Topic(topic.name.clone()))))
    }
}

/// Finds partitions that have replicas only on other brokers.
fn foreign_partitions(image: &Image, node_identity: &NodeIdentity) -> Option<String> {
    let foreign: BTreeSet<String> = image
        .sorted_partitions()
        .filter(|(_, _, state)| !state.replicas.contains(&node_identity.node_id))
        .map(|(topic, index, _)| format!("{}-{index}", topic.name))
        .collect();
    (!foreign.is_empty()).then(|| {
        format!(
            "this node ({}) has no replica of {}: move them here with kafka-reassign-partitions.sh first",
            node_identity.node_id,
            abbreviate(&foreign)
        )
    })
}

/// Finds registered log directories that are no longer configured, whose data would silently
/// disappear.
fn missing_directories(image: &Image, node_identity: &NodeIdentity) -> Option<String> {
    let registered = &image.broker(node_identity.node_id)?.log_dirs;
    if registered.len() <= node_identity.log_directories.len() {
        // A replaced or failed directory only takes its own partitions offline.
        return None;
    }
    let missing = |id: &&DirectoryId| !node_identity.log_directories.contains(&Some(**id));
    let ids: Vec<DirectoryId> = registered.iter().filter(missing).copied().collect();
    let affected: BTreeSet<String> = image
        .sorted_partitions()
        .filter(|(_, _, state)| is_stored_in(state, node_identity.node_id, &ids))
        .map(|(topic, index, _)| format!("{}-{index}", topic.name))
        .collect();
    (!affected.is_empty()).then(|| {
        format!(
            "log directories of this node are missing ({}); they store {}: list all of them in log.dirs. Replace a permanently lost directory with an empty one; its partitions stay offline until `highwater repair --recreate` runs with its id in highwater.lost.directory.ids",
            join(&ids),
            abbreviate(&affected)
        )
    })
}

fn is_stored_in(state: &PartitionState, node: BrokerId, ids: &[DirectoryId]) -> bool {
    let replica = state.replicas.iter().position(|id| *id == node);
    let directory = replica.and_then(|replica| state.directories.get(replica));
    directory.is_some_and(|directory| ids.contains(directory))
}

fn join<T: ToString>(items: &[T]) -> String {
    let texts: Vec<String> = items.iter().map(ToString::to_string).collect();
    texts.join(", ")
}

/// Lists the first names and counts the rest.
fn abbreviate<T: AsRef<str>>(names: &BTreeSet<T>) -> String {
    let first: Vec<&str> = names.iter().take(NAMED_MAX).map(AsRef::as_ref).collect();
    match names.len().checked_sub(NAMED_MAX) {
        Some(more) if more > 0 => format!("{} and {more} more", first.join(", ")),
        _ => first.join(", "),
    }
}
