//! AlterReplicaLogDirs: validates a request and starts the move (Kafka's
//! `ReplicaManager.alterReplicaLogDirs`).

use std::path::Path;
use std::sync::Arc;

use highwater_broker_partitions::background::moves::Move;
use highwater_broker_partitions::log_dir::LogDir;
use highwater_broker_partitions::registry::{Lookup, OpenPartitionError};
use highwater_log::moving::{CopyError, FutureLog};
use highwater_storage::{NAME_LENGTH_MAX, future_name};
use highwater_types::{TopicName, TopicPartition};

use super::Admin;

/// Why a partition move was not started.
#[derive(Debug, thiserror::Error)]
pub enum MoveRequestError {
    /// The name of the `-future` directory would exceed the file system's limit.
    #[error("the topic name is too long")]
    NameTooLong,
    /// The directory is not in `log.dirs`.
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
    /// Returns the AlterReplicaLogDirs error for a topic whose name is invalid.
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
        let partition = match lookup {
            Lookup::Open(partition) => partition,
            Lookup::Closed(closed) => closed.ensure_open()?,
            Lookup::Unknown => return Err(MoveRequestError::UnknownPartition),
        };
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
