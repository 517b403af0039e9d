//! DescribeLogDirs: the disk usage of log directories and their partitions.

use std::path::PathBuf;
use std::sync::Arc;

use highwater_broker_partitions::log_dir::LogDir;
use highwater_broker_partitions::registry::{Lookup, size_on_disk};
use highwater_env::DiskSpace;
use highwater_types::{DirectoryId, TopicPartition};

use super::Admin;

/// One log directory and its partitions.
#[derive(Clone, Debug)]
pub struct DirectoryUsage {
    /// The absolute path.
    pub path: PathBuf,
    /// The `directory.id`.
    pub id: DirectoryId,
    /// The directory has failed.
    pub offline: bool,
    /// The space on its volume, if the OS reports it.
    pub space: Option<DiskSpace>,
    /// Its partitions ordered by name, followed by its future logs.
    pub partitions: Vec<PartitionUsage>,
}

/// One current or future log in a log directory.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PartitionUsage {
    pub name: TopicPartition,
    /// The total size of its segments.
    pub bytes: u64,
    /// How many offsets a future log lags the current log by: 0 for a current log, `None` if
    /// unknown.
    pub copy_lag: Option<i64>,
    /// True for a future log.
    pub is_future: bool,
}

impl Admin {
    /// Returns the disk usage of every log directory. Blocks.
    pub fn directory_usage(&self) -> Vec<DirectoryUsage> {
        self.partitions.directories().iter().map(|directory| self.usage_of(directory)).collect()
    }

    fn usage_of(&self, directory: &Arc<LogDir>) -> DirectoryUsage {
        let mut sizes: std::collections::BTreeMap<TopicPartition, u64> = self
            .partitions
            .open_partitions()
            .into_iter()
            .filter(|partition| Arc::ptr_eq(&partition.directory(), directory))
            .map(|partition| (partition.name(), partition.offsets().view.size_bytes()))
            .collect();
        for name in self.partitions.found_in(directory) {
            sizes.entry(name).or_insert_with_key(|name| {
                let path = directory.path().join(name.to_string());
                // A directory that cannot be listed is reported as empty rather than omitted.
                size_on_disk(self.env.files.as_ref(), &path).unwrap_or(0)
            });
        }
        DirectoryUsage {
            // Absolute, as in Kafka: tools compare it with absolute paths, and have a different
            // working directory.
            path: std::path::absolute(directory.path())
                .unwrap_or_else(|_| directory.path().to_owned()),
            id: directory.id(),
            offline: directory.is_offline(),
            space: self.env.files.space(directory.path()).ok(),
            partitions: sizes
                .into_iter()
                .map(current_log_usage)
                .chain(self.future_logs_in(directory))
                .collect(),
        }
    }

    fn future_logs_in(&self, directory: &Arc<LogDir>) -> Vec<PartitionUsage> {
        let incoming_moves =
            self.moves.all().into_iter().filter(|job| Arc::ptr_eq(job.to(), directory));
        let usage = incoming_moves.map(|job| {
            let name = job.name().clone();
            let log_end_offset =
                match self.partitions.find_by_name(name.topic.as_str(), name.partition) {
                    Lookup::Open(partition) => Some(partition.offsets().view.log_end),
                    Lookup::Closed(_) | Lookup::Unknown => None,
                };
            let copy_lag = log_end_offset
                .map(|log_end_offset| (log_end_offset.get() - job.copied_to().get()).max(0));
            PartitionUsage { name, bytes: job.copied_bytes(), copy_lag, is_future: true }
        });
        usage.collect()
    }
}

fn current_log_usage((name, bytes): (TopicPartition, u64)) -> PartitionUsage {
    PartitionUsage { name, bytes, copy_lag: Some(0), is_future: false }
}
