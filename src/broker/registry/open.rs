//! Opening a partition's log on first use.

use std::sync::Arc;

use super::ClosedPartition;
use crate::broker::data_directory::DataDirectory;
use crate::broker::found_partitions::{put_away_after_crash, set_stray};
use crate::broker::partition::Partition;
use crate::broker::recovery_progress::LogRecovery;
use crate::log::{Log, LogStartCheckpoint, OpenError, OpenLog, StartMode};
use crate::metadata::DirectoryAssignment;
use crate::storage::Checkpoint;
use crate::types::{DirectoryId, Offset, TopicPartition};

/// Why a partition cannot be used.
#[derive(Debug, thiserror::Error)]
pub enum OpenPartitionError {
    /// The topic was deleted meanwhile.
    #[error("the topic was deleted")]
    Removed,
    /// Its log directory, or every one for a new partition, is offline.
    #[error("the log directory is offline")]
    Offline,
    /// The metadata puts it into a log directory that this node does not have.
    #[error(
        "it belongs in the log directory with directory.id={0}, which is not among log.dirs or could not be used: bring it back, or delete the topic"
    )]
    NoSuchDirectory(DirectoryId),
    /// The broker stops, and its directories may be somebody else's already.
    #[error("the broker stops")]
    Stopped,
    /// Its files cannot be used.
    #[error(transparent)]
    Log(#[from] OpenError),
}

impl ClosedPartition {
    /// Opens the log, recovering it if its directory was not stopped cleanly. Blocks; a second caller waits for the first.
    pub fn open(&self) -> Result<Arc<Partition>, OpenPartitionError> {
        let _in_use = self.registry.enter().ok_or(OpenPartitionError::Stopped)?;
        let mut state = self.slot.lock();
        if state.removed {
            return Err(OpenPartitionError::Removed);
        }
        if let Some(partition) = self.slot.partition() {
            return Ok(partition);
        }
        let opened = match state.directory.take() {
            Some(found) => self.open_found(found),
            None => self.open_new(),
        };
        // The place is kept when opening failed: the files are still there, and the next try may find them in order.
        let (place, result) = opened?;
        state.directory = Some(place);
        if let Err(error @ OpenPartitionError::Log(_)) = &result
            && !std::mem::replace(&mut state.told_of_failure, true)
        {
            tracing::error!(partition = %self.name(), %error, "the log cannot be opened: the partition is not served");
        }
        let partition = result?;
        self.slot.set_partition(Some(Arc::clone(&partition)));
        // Not earlier: the checkpoints that the cleaner writes are of the partitions that are found open.
        partition.consider_cleaning();
        Ok(partition)
    }

    /// Name and number.
    pub fn name(&self) -> TopicPartition {
        TopicPartition { topic: self.topic.name.clone(), partition: self.slot.index }
    }

    /// Where consumers of the log end, as the clean stop before this life wrote it down; `None` if the log must be recovered
    /// before that is known. Opens nothing.
    pub fn end_at_stop(&self) -> Option<Offset> {
        let Some(place) = self.registry.placement.found(&self.topic.name, self.slot.index) else {
            // Nobody has ever written to it.
            return self.is_in_reach().then_some(Offset::ZERO);
        };
        if place.needs_recovery() || place.is_offline() {
            return None;
        }
        place.checkpoint_at_start(Checkpoint::HighWatermark).get(&self.name()).copied()
    }

    /// The partition had a directory when the broker started.
    fn open_found(&self, place: Arc<DataDirectory>) -> Result<Opened, OpenPartitionError> {
        let name = self.name();
        let starts = place.checkpoint_at_start(Checkpoint::LogStart);
        let log_start = starts.get(&name).copied().unwrap_or(Offset::ZERO);
        let found = Found {
            start: place.start_mode(&name),
            log_start,
            log_start_checkpoint: place.log_start_checkpoint(),
            cleaned_to: place.checkpoint_at_start(Checkpoint::Cleaner).get(&name).copied(),
        };
        let result = self.open_in(&place, found);
        if let Err(OpenPartitionError::Log(OpenError::OtherTopic { .. })) = result {
            // Left by a topic of this name whose deletion was cut short.
            self.registry.placement.forget(&name);
            let (env, path, image) = (place.env(), place.path(), self.registry.metadata.image());
            match place.needs_recovery() {
                true => put_away_after_crash(env, path, &name, &image, &self.registry.agenda),
                false => set_stray(env, path, &name),
            };
            return self.open_new();
        }
        Ok((place, result))
    }

    fn open_new(&self) -> Result<Opened, OpenPartitionError> {
        let place = self.place_of_new()?;
        let new = Found {
            start: StartMode::Clean,
            log_start: Offset::ZERO,
            log_start_checkpoint: LogStartCheckpoint::Read,
            cleaned_to: None,
        };
        let result = self.open_in(&place, new);
        Ok((place, result))
    }

    /// Where the metadata puts the log; it is told where nobody has decided that yet.
    fn place_of_new(&self) -> Result<Arc<DataDirectory>, OpenPartitionError> {
        let image = self.registry.metadata.image();
        let topic = image.topic_by_id(self.topic.id).ok_or(OpenPartitionError::Removed)?;
        let state = topic.partition(self.slot.index).ok_or(OpenPartitionError::Removed)?;
        let assigned = state.directory_of(self.registry.settings.node_id);
        let place = self.registry.placement.of_new(assigned)?;
        if assigned.is_none() {
            self.registry.placement.moved(&self.name(), &place);
            let (topic, partition) = (self.topic.id, self.slot.index);
            let assignment = DirectoryAssignment { topic, partition, directory: place.id() };
            // Nothing is lost without it: the next start finds the log and tells then.
            if let Err(error) = self.registry.metadata.assign_directories(vec![assignment]) {
                tracing::warn!(partition = %self.name(), %error, "the metadata does not know the log directory");
            }
        }
        Ok(place)
    }

    fn open_in(
        &self,
        directory: &Arc<DataDirectory>,
        found: Found,
    ) -> Result<Arc<Partition>, OpenPartitionError> {
        if directory.is_offline() {
            return Err(OpenPartitionError::Offline);
        }
        let path = directory.path().join(self.name().to_string());
        let env = directory.env();
        let progress = LogRecovery::new(directory.metrics(), env.clock.as_ref(), &path);
        let args = OpenLog {
            env: env.clone(),
            directory: path.clone(),
            topic_id: self.topic.id,
            leader_epoch: Some(self.leader_epoch),
            settings: Arc::clone(&self.topic.policy().settings),
            tail_pool: Arc::clone(&self.registry.tail_pool),
            producer_id_expiration_ms: self.registry.in_force.get().producer_id_expiration_ms,
            start: found.start,
            log_start: found.log_start,
            log_start_checkpoint: found.log_start_checkpoint,
            cleaned_to: found.cleaned_to.unwrap_or(Offset::ZERO),
        };
        // What recovery kept may be in the page cache alone, and consumers are about to see it.
        let opened = Log::open_watched(args, &progress).and_then(|mut log| match log.sync() {
            Ok(()) => Ok(log),
            Err(source) => Err(OpenError::Sync { directory: path.clone(), source }),
        });
        if let Err(error @ OpenError::Sync { .. }) = &opened {
            directory.fail(&error.to_string());
        }
        let log = opened?;
        self.look_for_lost_end(directory, log.view().log_end);
        let topic = Arc::clone(&self.topic);
        let directory = Arc::clone(directory);
        let (slot, epoch) = (Arc::clone(&self.slot), self.leader_epoch);
        Ok(Partition::new(topic, slot, directory, epoch, log, found.cleaned_to))
    }

    /// Everything below the recovery point was on disk when that was written: it does not get lost in a crash.
    fn look_for_lost_end(&self, directory: &DataDirectory, end: Offset) {
        let points = directory.checkpoint_at_start(Checkpoint::RecoveryPoint);
        if let Some(synced) = points.get(&self.name()).filter(|synced| **synced > end) {
            tracing::error!(partition = %self.name(), %end, %synced, "records are lost: the log ends before what was synced");
        }
    }
}

/// What is known of a log before it is opened.
struct Found {
    start: StartMode,
    log_start: Offset,
    log_start_checkpoint: LogStartCheckpoint,
    cleaned_to: Option<Offset>,
}

/// Where a partition lies, and the partition if its files are in order.
type Opened = (Arc<DataDirectory>, Result<Arc<Partition>, OpenPartitionError>);
