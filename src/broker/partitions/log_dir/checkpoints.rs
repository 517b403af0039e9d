//! The offset checkpoints of a log directory: the entries read at startup, the entries of future
//! logs, and writing the files. The registry collects the current values.
//!
//! Kafka's checkpoints are keyed by topic name, so the entries of a deleted topic would apply to a
//! later topic of the same name. They are hidden in memory immediately, and removed from disk
//! before the new topic gets a directory (see `registry::checkpoints`).

use std::collections::HashSet;
use std::io;
use std::sync::Arc;

use highwater_env::{is_path_error, is_resource_exhausted};
use highwater_log::{Evidence, LogStartCheckpoint, StartMode};
use highwater_observe::{error, warn};
use highwater_storage::{Checkpoint, LogDirectory, OffsetCheckpoint, OpenDirectoryError};
use highwater_types::{Offset, TopicId, TopicPartition};
use parking_lot::{Mutex, MutexGuard};

use super::{DirectoryEvent, LogDir};

/// All checkpoints of a log directory, in write order. The recovery point comes last, so that syncs
/// in progress have time to reach the interim snapshots. The cleaner and the mover also write
/// checkpoints.
pub const CHECKPOINTS: [Checkpoint; 4] = [
    Checkpoint::LogStart,
    Checkpoint::HighWatermark,
    Checkpoint::Cleaner,
    Checkpoint::RecoveryPoint,
];

/// The checkpoint entries of a future log in its target directory.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct FutureLogOffsets {
    pub recovery_point: Offset,
    pub log_start: Offset,
    pub high_watermark: Offset,
    pub cleaned_to: Option<Offset>,
}

impl FutureLogOffsets {
    /// Returns the entry for one checkpoint, or `None` if the file has none for this log.
    pub fn value(&self, kind: Checkpoint) -> Option<Offset> {
        match kind {
            Checkpoint::RecoveryPoint => Some(self.recovery_point),
            Checkpoint::LogStart => Some(self.log_start).filter(|start| *start > Offset::ZERO),
            Checkpoint::HighWatermark => Some(self.high_watermark),
            Checkpoint::Cleaner => self.cleaned_to,
        }
    }
}

impl LogDir {
    pub fn start_mode(&self, partition: &TopicPartition) -> StartMode {
        if self.needs_recovery() {
            let recovery_point =
                self.checkpoint_entry(Checkpoint::RecoveryPoint, partition).unwrap_or(Offset::ZERO);
            StartMode::Unclean { recovery_point }
        } else {
            StartMode::Clean
        }
    }

    /// Returns the evidence that distinguishes corruption in the log of `partition` from a torn
    /// write.
    pub(crate) fn evidence(&self, topic: TopicId, partition: &TopicPartition) -> Evidence {
        let synced_to =
            self.checkpoint_entry(Checkpoint::RecoveryPoint, partition).unwrap_or(Offset::ZERO);
        let broker_epoch = self.failures.metadata.broker_epoch();
        Evidence {
            synced_offset: synced_to,
            cache_survived: self.cache_survived,
            deletions_recorded: self.has_recorded_deletions(partition),
            segments: self.manifest.segments_of(topic, partition, broker_epoch),
        }
    }

    /// Makes the manifest list the segments of logs from now on. Blocks.
    pub(crate) fn begin_segment_lists(&self) {
        let metadata = &self.failures.metadata;
        let begun =
            self.manifest.begin_run(metadata.previous_broker_epoch(), metadata.broker_epoch());
        if let Err(error) = begun
            && !is_resource_exhausted(&error)
            && !is_path_error(&error)
        {
            self.fail(&format!("writing the partition manifest failed: {error}"));
        }
    }

    /// Drops the list of a log that is in another log directory now, and may come back changed.
    pub(crate) fn unlist_moved_log(&self, topic: TopicId, partition: &TopicPartition) {
        if !self.is_offline()
            && let Err(error) = self.manifest.list_segments(topic, partition, &[])
        {
            warn!(directory = %self.path.display(), %partition, %error, "cannot remove a moved log from the partition manifest; retrying when the log is next opened");
        }
    }

    /// A failure takes the directory offline. Blocks.
    pub(crate) fn sync_manifest(&self) -> io::Result<()> {
        let synced = self.manifest.sync();
        synced.inspect_err(|error| {
            self.fail(&format!("syncing the partition manifest failed: {error}"))
        })
    }

    /// Returns whether the log start offset checkpoint was read at startup or was lost.
    pub fn log_start_checkpoint(&self) -> LogStartCheckpoint {
        self.log_start_checkpoint
    }

    /// Returns a checkpoint as read at startup, including entries of deleted topics.
    pub fn checkpoint_at_startup(&self, kind: Checkpoint) -> &OffsetCheckpoint {
        match kind {
            Checkpoint::RecoveryPoint => &self.recovery_points,
            Checkpoint::LogStart => &self.log_start_offsets,
            Checkpoint::HighWatermark => &self.high_watermarks,
            Checkpoint::Cleaner => &self.cleaner_offsets,
        }
    }

    /// Returns a partition's checkpoint entry as read at startup, unless it belongs to a deleted
    /// topic.
    pub(crate) fn checkpoint_entry(
        &self,
        kind: Checkpoint,
        partition: &TopicPartition,
    ) -> Option<Offset> {
        let entry = self.checkpoint_at_startup(kind).get(partition).copied()?;
        (!self.stale.is_hidden(partition)).then_some(entry)
    }

    pub(crate) fn highest_checkpointed_offset(&self, partition: &TopicPartition) -> Offset {
        let entries = CHECKPOINTS.iter().filter_map(|kind| self.checkpoint_entry(*kind, partition));
        entries.max().unwrap_or(Offset::ZERO)
    }

    /// Returns true if the partition is known to have had a log here under this topic id.
    pub fn had_log(&self, partition: &TopicPartition, topic: TopicId) -> bool {
        match self.manifest.topic_of(partition) {
            Some(recorded) => recorded == topic,
            None => self.highest_checkpointed_offset(partition) > Offset::ZERO,
        }
    }

    /// Like [`Self::had_log`], but also requires a recovery point above 0 at startup.
    pub(crate) fn had_synced_records(&self, partition: &TopicPartition, topic: TopicId) -> bool {
        self.checkpoint_entry(Checkpoint::RecoveryPoint, partition) > Some(Offset::ZERO)
            && self.had_log(partition, topic)
    }

    /// Invalidates the checkpoint entries under this name, and schedules their removal from disk.
    pub fn discard_entries(self: &Arc<Self>, partition: &TopicPartition) {
        if CHECKPOINTS.iter().any(|kind| self.checkpoint_at_startup(*kind).contains_key(partition))
        {
            self.stale.hide(partition);
        }
        if self.stale.add(partition) {
            self.schedule_purge();
        }
    }

    pub(crate) fn schedule_purge(self: &Arc<Self>) {
        self.listener.on_event(self, DirectoryEvent::HasStaleEntries);
    }

    /// Records in the manifest which topic these checkpoint entries belong to, before the partition
    /// directories are renamed. Otherwise a crash could leave entries that look like the lost log
    /// of a new topic with the same name. Blocks.
    pub(crate) fn record_deleted(&self, topic: TopicId, partitions: &[TopicPartition]) {
        let recorded = self.open_logs().retry(|| self.manifest.record(topic, partitions));
        if let Err(error) = recorded.and_then(|()| self.manifest.sync()) {
            warn!(directory = %self.path.display(), %error, "cannot record a deleted topic in the partition manifest; the deletion continues");
        }
    }

    pub fn add_future_log(&self, partition: &TopicPartition, offsets: FutureLogOffsets) {
        self.future_logs.lock().insert(partition.clone(), offsets);
    }

    /// Removes a future log from subsequent checkpoints, because it has become current or was
    /// abandoned.
    pub fn remove_future_log(&self, partition: &TopicPartition) {
        self.future_logs.lock().remove(partition);
    }

    pub fn future_log_entries(&self, kind: Checkpoint) -> Vec<(TopicPartition, Offset)> {
        let future_logs = self.future_logs.lock();
        let values =
            future_logs.iter().map(|(name, offsets)| Some((name.clone(), offsets.value(kind)?)));
        values.flatten().collect()
    }

    /// Returns the lock to hold while a checkpoint's values are collected and written.
    pub fn lock_checkpoints(&self) -> MutexGuard<'_, ()> {
        self.checkpointing.lock()
    }

    /// Writes a checkpoint durably, unless the directory is offline or closed. Blocks.
    pub fn write_checkpoint(&self, kind: Checkpoint, offsets: &OffsetCheckpoint) -> io::Result<()> {
        let files = self.files.lock();
        let Some(directory) = files.as_ref() else { return Ok(()) };
        let written = self.open_logs().retry(|| {
            if kind == Checkpoint::LogStart {
                self.write_log_start_copy(offsets)?;
            }
            directory.write_checkpoint(kind, offsets)
        });
        if written.is_ok() && kind == Checkpoint::LogStart {
            self.log_starts_written(offsets);
        }
        if let Err(error) = &written {
            // A full disk is not a failure of the directory: the old checkpoint remains valid, and
            // only makes recovery take longer.
            if !is_resource_exhausted(error) {
                self.fail(&format!("writing {} failed: {error}", kind.file_name()));
            }
        }
        written
    }
}

/// Reads a checkpoint, or returns `None` if it is lost. A corrupt checkpoint counts as lost, as in
/// Kafka: logs are then recovered and cleaned from the beginning, and logs with deleted records
/// supply their own log start offset.
pub(super) fn read_checkpoint(
    directory: &LogDirectory,
    kind: Checkpoint,
) -> Result<Option<OffsetCheckpoint>, OpenDirectoryError> {
    if !directory.has_checkpoint(kind)? {
        return Ok(None);
    }
    match directory.read_checkpoint(kind) {
        Err(error @ OpenDirectoryError::Damaged { .. }) => {
            error!(%error, "checkpoint file is corrupt; treating it as missing");
            // Kafka refuses to start with a corrupt checkpoint, but starts without one.
            if let Err(error) = directory.remove_checkpoint(kind) {
                warn!(checkpoint = kind.file_name(), %error, "failed to delete the corrupt checkpoint file; Kafka would fail to start with it");
            }
            Ok(None)
        }
        read => read.map(Some),
    }
}

/// The checkpoint entries that belong to no current log. The lock is never held during I/O.
#[derive(Debug, Default)]
pub(crate) struct StaleEntries(Mutex<State>);

#[derive(Debug, Default)]
struct State {
    /// Partitions whose entries, as read at startup, no longer apply.
    hidden: HashSet<TopicPartition>,
    /// Partitions that the checkpoint files may still list.
    on_disk: HashSet<TopicPartition>,
}

impl StaleEntries {
    /// Marks the entries of a partition as stale. Returns true if no other entries were awaiting
    /// removal.
    pub fn add(&self, partition: &TopicPartition) -> bool {
        let on_disk = &mut self.0.lock().on_disk;
        on_disk.insert(partition.clone()) && on_disk.len() == 1
    }

    pub(crate) fn hide(&self, partition: &TopicPartition) {
        self.0.lock().hidden.insert(partition.clone());
    }

    pub(crate) fn is_hidden(&self, partition: &TopicPartition) -> bool {
        self.0.lock().hidden.contains(partition)
    }

    pub(crate) fn is_on_disk(&self, partition: &TopicPartition) -> bool {
        self.0.lock().on_disk.contains(partition)
    }

    pub(crate) fn on_disk(&self) -> Vec<TopicPartition> {
        self.0.lock().on_disk.iter().cloned().collect()
    }

    /// Records that all four checkpoints were rewritten without `partitions`. Returns true if other
    /// entries still await removal.
    pub(crate) fn purged(&self, partitions: &[TopicPartition]) -> bool {
        let on_disk = &mut self.0.lock().on_disk;
        for partition in partitions {
            on_disk.remove(partition);
        }
        !on_disk.is_empty()
    }
}
