//! Tracks which log directory holds which partition.
//!
//! The metadata assigns each partition to a directory, but the location found on disk at startup
//! takes precedence and the metadata is updated to match. A partition whose directory has failed or
//! is absent is offline, because its records may come back, until an operator gives that directory
//! up (see `lost_directories`).

use std::collections::HashMap;
use std::sync::Arc;

use dashmap::DashMap;
use highwater_types::{DirectoryId, PartitionIndex, TopicName, TopicPartition};

use super::OpenPartitionError;
use crate::log_dir::{FailedDirectory, LogDir};

/// The log directories and the partitions that they hold.
#[derive(Debug)]
pub struct Placement {
    directories: Vec<Arc<LogDir>>,
    failed: Vec<FailedDirectory>,
    /// No operation needs a consistent view of several partitions. Guards never leave this type.
    found: DashMap<TopicPartition, Arc<LogDir>>,
}

impl Placement {
    /// `found` maps partitions to the directory that holds them. `failed` lists the directories
    /// that could not be read.
    pub fn new(
        directories: Vec<Arc<LogDir>>,
        failed: Vec<FailedDirectory>,
        found: HashMap<TopicPartition, Arc<LogDir>>,
    ) -> Self {
        Self { directories, failed, found: found.into_iter().collect() }
    }

    /// Returns the directories that were usable at startup.
    pub fn directories(&self) -> &[Arc<LogDir>] {
        &self.directories
    }

    /// Returns the directories that were unusable at startup.
    pub fn failed(&self) -> &[FailedDirectory] {
        &self.failed
    }

    pub fn offline_count(&self) -> usize {
        let offline = self.directories.iter().filter(|directory| directory.is_offline());
        self.failed.len() + offline.count()
    }

    pub fn found(&self, topic: &TopicName, partition: PartitionIndex) -> Option<Arc<LogDir>> {
        let name = TopicPartition { topic: topic.clone(), partition };
        self.found.get(&name).map(|entry| Arc::clone(entry.value()))
    }

    /// Returns true if a partition assigned to this directory can be served. `None` means that it
    /// has no assignment yet.
    pub fn is_available(&self, assigned: Option<DirectoryId>) -> bool {
        let Some(id) = assigned else { return true };
        self.directories.iter().any(|directory| directory.id() == id && !directory.is_offline())
    }

    /// Chooses the directory for a new log: the assigned one, or else the one with the fewest
    /// partitions (Kafka's `LogManager.nextLogDirs`).
    pub(crate) fn place_new_log(
        &self,
        assigned: Option<DirectoryId>,
    ) -> Result<Arc<LogDir>, OpenPartitionError> {
        let Some(id) = assigned else {
            let least_loaded = self.loads().min_by_key(|(_, held)| *held);
            let (directory, _) = least_loaded.ok_or(OpenPartitionError::Offline)?;
            return Ok(Arc::clone(directory));
        };
        let directory = self.directories.iter().find(|directory| directory.id() == id);
        let directory = directory.ok_or(OpenPartitionError::NoSuchDirectory(id))?;
        if directory.is_offline() {
            return Err(OpenPartitionError::Offline);
        }
        Ok(Arc::clone(directory))
    }

    /// Returns the online directories, each with the number of its partitions.
    pub(super) fn loads(&self) -> impl Iterator<Item = (&Arc<LogDir>, usize)> {
        let online = self.directories.iter().filter(|directory| !directory.is_offline());
        online.map(move |directory| {
            let held = self.found.iter().filter(|entry| Arc::ptr_eq(entry.value(), directory));
            (directory, held.count())
        })
    }

    pub fn moved(&self, partition: &TopicPartition, to: &Arc<LogDir>) {
        self.found.insert(partition.clone(), Arc::clone(to));
    }

    /// Records that a partition's directory was removed or renamed, so a later partition of the
    /// same name starts empty.
    pub fn forget(&self, partition: &TopicPartition) {
        self.found.remove(partition);
    }

    pub(super) fn stored_names(&self) -> Vec<TopicPartition> {
        self.found.iter().map(|entry| entry.key().clone()).collect()
    }

    pub fn stored_partitions(&self) -> Vec<(TopicPartition, Arc<LogDir>)> {
        self.found.iter().map(|entry| (entry.key().clone(), Arc::clone(entry.value()))).collect()
    }
}
