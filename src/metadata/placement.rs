//! Chooses the log directory of a new partition: the preferred one if set, otherwise the one with
//! the fewest partitions (Kafka's `LogManager.preferredLogDirs` and `nextLogDirs`).
//!
//! In Kafka the broker chooses and informs the controller with `AssignReplicasToDirs`. Here both
//! are one process, so the partition record names the directory from the start, and the log is
//! created there on first use.

use std::collections::HashMap;

use highwater_observe::warn;
use highwater_types::{BrokerId, DirectoryId, PartitionIndex, TopicName, TopicPartition, Uuid};

use super::image::{Image, Topic};

/// Kafka's `DirectoryId.UNASSIGNED`: the replica's broker has not chosen a directory yet.
pub const UNASSIGNED: DirectoryId =
    Uuid::from_bytes([0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 1]);

/// The maximum number of pending preferences; further ones are ignored. Kafka has no limit.
const PREFERENCES_MAX: usize = 10_000;

/// The log directories in which new partitions may be placed.
#[derive(Clone, Debug)]
pub struct LogDirectories {
    usable: Vec<DirectoryId>,
    /// The preferred directories of partitions that do not exist yet. Not persisted, as in Kafka.
    preferences: HashMap<TopicPartition, DirectoryId>,
    node: BrokerId,
    /// The number of this node's partitions in each directory.
    partitions: HashMap<DirectoryId, usize>,
}

impl LogDirectories {
    /// Takes the partition counts of `node` from the image. There are no preferences yet.
    pub fn new(usable: Vec<DirectoryId>, node: BrokerId, image: &Image) -> Self {
        let mut all =
            Self { usable, preferences: HashMap::new(), node, partitions: HashMap::new() };
        image.topics.values().for_each(|topic| all.replace(None, Some(topic)));
        all
    }

    /// Updates the counts for the change of one topic id.
    pub fn replace(&mut self, before: Option<&Topic>, after: Option<&Topic>) {
        for (topic, change) in [(after, 1), (before, -1)] {
            let states = topic.into_iter().flat_map(|topic| &topic.partitions);
            for directory in states.filter_map(|state| state.directory_of(self.node)) {
                let count = self.partitions.entry(directory).or_default();
                *count = count.saturating_add_signed(change);
            }
        }
    }

    pub fn remove(&mut self, directory: DirectoryId) {
        self.usable.retain(|known| *known != directory);
    }

    /// Records the preferred directory of a partition that may be created later.
    pub fn prefer(&mut self, partition: &TopicPartition, directory: DirectoryId) {
        if self.preferences.len() < PREFERENCES_MAX || self.preferences.contains_key(partition) {
            self.preferences.insert(partition.clone(), directory);
        } else {
            warn!(%partition, limit = PREFERENCES_MAX, "too many pending log directory preferences; ignoring this one");
        }
    }

    /// Drops the preferences of partitions that now exist.
    pub fn prune_preferences(&mut self, image: &Image) {
        let exists = |name: &TopicPartition| {
            image.topic(name.topic.as_str()).is_some_and(|t| t.partition(name.partition).is_some())
        };
        self.preferences.retain(|name, _| !exists(name));
    }
}

/// Places the partitions of one group commit.
#[derive(Debug)]
pub struct DirectoryPlacer {
    directories: Vec<DirectoryId>,
    preferences: HashMap<TopicPartition, DirectoryId>,
    counts: Vec<usize>,
}

impl DirectoryPlacer {
    pub fn new(directories: LogDirectories) -> Self {
        let LogDirectories { usable: directories, preferences, partitions, .. } = directories;
        let counts =
            directories.iter().map(|id| partitions.get(id).copied().unwrap_or(0)).collect();
        Self { directories, preferences, counts }
    }

    /// Chooses the directory for a new partition. Ties go to the first directory.
    pub fn choose(&mut self, topic: Option<&TopicName>, partition: PartitionIndex) -> DirectoryId {
        if let [only] = self.directories[..] {
            return only;
        }
        if let Some(at) = self.preferred_index(topic, partition) {
            self.counts[at] += 1;
            return self.directories[at];
        }
        let fewest = self.counts.iter_mut().zip(&self.directories).min_by_key(|(count, _)| **count);
        // With no directory online, the broker is about to shut down.
        let Some((count, directory)) = fewest else { return UNASSIGNED };
        *count += 1;
        *directory
    }

    fn preferred_index(
        &self,
        topic: Option<&TopicName>,
        partition: PartitionIndex,
    ) -> Option<usize> {
        if self.preferences.is_empty() {
            return None;
        }
        let preferred =
            self.preferences.get(&TopicPartition { topic: topic?.clone(), partition })?;
        self.directories.iter().position(|known| known == preferred)
    }
}
