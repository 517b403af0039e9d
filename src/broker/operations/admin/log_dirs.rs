//! DescribeLogDirs and AlterReplicaLogDirs: the use of the log directories, and the start of moves
//! between them (Kafka's `ReplicaManager.alterReplicaLogDirs`).

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use highwater_broker_partitions::background::moves::Move;
use highwater_broker_partitions::log_dir::LogDir;
use highwater_broker_partitions::registry::{Lookup, OpenPartitionError, size_on_disk};
use highwater_env::DiskSpace;
use highwater_log::moving::{CopyError, FutureLog};
use highwater_storage::{NAME_LENGTH_MAX, future_name};
use highwater_types::{DirectoryId, TopicName, TopicPartition};

use super::Admin;

#[derive(Debug, thiserror::Error)]
pub enum MoveRequestError {
    /// The name of the `-future` directory would exceed the file system's limit.
    #[error("the topic name is too long")]
    NameTooLong,
    #[error("the log directory is not in log.dirs")]
    NoSuchDirectory,
    /// The partition does not exist. If it is created before the broker restarts, it is placed in
    /// the requested directory.
    #[error("there is no such partition yet")]
    UnknownPartition,
    /// A log directory is offline. Any offline directory prevents a move, because it may already
    /// hold a future log of the partition.
    #[error("a log directory is offline")]
    Offline,
    /// The log could not be opened, or the copy could not be started.
    #[error("{0}")]
    Failed(String),
}

impl Admin {
    pub fn invalid_topic_move_error(&self, topic: &str, directory: &str) -> MoveRequestError {
        if topic.len() > TopicName::LENGTH_MAX {
            return MoveRequestError::NameTooLong;
        }
        self.directory_by_path(directory).err().unwrap_or(MoveRequestError::UnknownPartition)
    }

    /// Starts moving a partition to the log directory with this absolute path, cancelling any other
    /// move of it. Does nothing if it is already there. Returns once the move has started. Blocks.
    pub fn move_partition(
        &self,
        name: &TopicPartition,
        directory: &str,
    ) -> Result<(), MoveRequestError> {
        if self.partitions.deployment.disk_is_cache() {
            let reason = "the log directory of a cluster's broker is only a cache";
            return Err(MoveRequestError::Failed(reason.to_owned()));
        }
        let future = future_name(name, self.env.random.uuid());
        if future.len() > NAME_LENGTH_MAX {
            return Err(MoveRequestError::NameTooLong);
        }
        let to = self.directory_by_path(directory)?;
        let image = self.metadata.image();
        let topic = image.topic(name.topic.as_str());
        let known = topic.map(|topic| (topic, self.partitions.find(topic, name.partition)));
        let Some((topic, lookup @ (Lookup::Open(_) | Lookup::Closed(_)))) = known else {
            // Record the preference for a later creation, but still reject the request.
            self.metadata.prefer_directory(name, to.id());
            return Err(MoveRequestError::UnknownPartition);
        };
        // Serialize requests, so that two cannot start two moves of one partition.
        let _serialized = self.moves.lock_requests();
        if self.moves.of(name).is_some_and(|other| Arc::ptr_eq(other.to(), &to)) {
            return Ok(());
        }
        self.moves.cancel(name);
        let partition = lookup.ensure_open()?;
        if partition.directory().is_offline() {
            return Err(MoveRequestError::Offline);
        }
        if Arc::ptr_eq(&partition.directory(), &to) {
            return Ok(());
        }
        if self.partitions.placement().offline_count() > 0 {
            return Err(MoveRequestError::Offline);
        }
        let future = to.path().join(future);
        // The `-future` directory makes the move durable: once acknowledged, it resumes after a
        // restart.
        if let Err(error) = FutureLog::begin(&self.env.files, &future, topic.id) {
            if let CopyError::Target(source) = &error {
                to.fail(&format!("copying {name} failed: {source}"));
            }
            return Err(MoveRequestError::Failed(error.to_string()));
        }
        let job = Move::new(name.clone(), topic.id, to, future);
        self.moves.begin(Arc::clone(&job)).map_err(|error| {
            self.moves.cancel(name);
            self.moves.delete_future_log(&job);
            MoveRequestError::Failed(error.to_string())
        })
    }

    fn directory_by_path(&self, directory: &str) -> Result<Arc<LogDir>, MoveRequestError> {
        let has_path = |path: &Path| {
            std::path::absolute(path).is_ok_and(|absolute| absolute == Path::new(directory))
        };
        let placement = self.partitions.placement();
        if placement.failed().iter().any(|failed| has_path(&failed.path)) {
            return Err(MoveRequestError::Offline);
        }
        let found = placement.directories().iter().find(|found| has_path(found.path()));
        let found = found.ok_or(MoveRequestError::NoSuchDirectory)?;
        if found.is_offline() {
            return Err(MoveRequestError::Offline);
        }
        Ok(Arc::clone(found))
    }

    /// Returns the disk usage of every log directory. Blocks.
    pub fn directory_usage(&self) -> Vec<DirectoryUsage> {
        self.partitions.directories().iter().map(|directory| self.usage_of(directory)).collect()
    }

    fn usage_of(&self, directory: &Arc<LogDir>) -> DirectoryUsage {
        let open = self.partitions.open_partitions().into_iter();
        let open = open.filter(|partition| Arc::ptr_eq(&partition.directory(), directory));
        let mut sizes: BTreeMap<_, _> =
            open.map(|log| (log.name(), log.offsets().view.size_bytes())).collect();
        for name in self.partitions.found_in(directory) {
            sizes.entry(name).or_insert_with_key(|name| {
                let path = directory.path().join(name.to_string());
                // A directory that cannot be listed is reported as empty rather than omitted.
                size_on_disk(self.env.files.as_ref(), &path).unwrap_or(0)
            });
        }
        let current = sizes.into_iter().map(|(name, bytes)| PartitionUsage::current(name, bytes));
        DirectoryUsage {
            // Absolute, as in Kafka: tools compare it with absolute paths, and have a different
            // working directory.
            path: std::path::absolute(directory.path())
                .unwrap_or_else(|_| directory.path().to_owned()),
            id: directory.id(),
            offline: directory.is_offline(),
            space: self.env.files.space(directory.path()).ok(),
            partitions: current.chain(self.future_logs_in(directory)).collect(),
        }
    }

    fn future_logs_in(&self, directory: &Arc<LogDir>) -> Vec<PartitionUsage> {
        let incoming_moves =
            self.moves.all().into_iter().filter(|job| Arc::ptr_eq(job.to(), directory));
        let usage = incoming_moves.map(|job| {
            let name = job.name().clone();
            let lookup = self.partitions.find_by_name(name.topic.as_str(), name.partition);
            let copy_lag = lookup.as_open().map(|partition| {
                (partition.offsets().view.log_end.get() - job.copied_to().get()).max(0)
            });
            PartitionUsage { name, bytes: job.copied_bytes(), copy_lag, is_future: true }
        });
        usage.collect()
    }
}

impl From<OpenPartitionError> for MoveRequestError {
    fn from(error: OpenPartitionError) -> Self {
        match error {
            OpenPartitionError::Removed => Self::UnknownPartition,
            OpenPartitionError::Offline | OpenPartitionError::NoSuchDirectory(_) => Self::Offline,
            OpenPartitionError::Stopped
            | OpenPartitionError::NotLeader(_)
            | OpenPartitionError::FailedBefore(_)
            | OpenPartitionError::Log(_) => Self::Failed(error.to_string()),
        }
    }
}

#[derive(Clone, Debug)]
pub struct DirectoryUsage {
    /// The absolute path.
    pub path: PathBuf,
    pub id: DirectoryId,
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
    pub is_future: bool,
}

impl PartitionUsage {
    pub fn current(name: TopicPartition, bytes: u64) -> Self {
        Self { name, bytes, copy_lag: Some(0), is_future: false }
    }
}
