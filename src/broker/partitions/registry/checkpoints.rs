//! Collects and writes the offset checkpoints of a log directory.
//!
//! The values of open partitions override the entries read at startup, so a partition that was
//! never opened keeps its entry. Entries of a deleted topic are purged shortly after the deletion,
//! and always before a new topic of the same name gets a log.

use std::io;
use std::sync::Arc;
use std::sync::atomic::Ordering;

use highwater_log::LogStartCheckpoint;
use highwater_storage::journal::CheckpointScope;
use highwater_storage::{Checkpoint, OffsetCheckpoint};
use highwater_types::{Offset, TopicPartition};

use super::{ClosedPartition, PartitionRegistry};
use crate::log_dir::{CHECKPOINTS, LogDir};
use crate::partition::Partition;
use crate::sync::{checkpoint_journal, complete_new_logs};

impl PartitionRegistry {
    /// Writes one checkpoint of `directory` with the current values. Blocks.
    pub fn write_checkpoint(
        self: &Arc<Self>,
        directory: &Arc<LogDir>,
        kind: Checkpoint,
    ) -> io::Result<()> {
        let _checkpointing = directory.lock_checkpoints();
        self.write_locked(directory, kind)
    }

    /// Syncs the segments of journaled batches in `directory`, and retires those batches from the
    /// journal. Blocks.
    pub(crate) fn checkpoint_journal(
        &self,
        directory: &Arc<LogDir>,
        scope: CheckpointScope,
    ) -> io::Result<()> {
        checkpoint_journal(directory, scope, || self.open_in(directory).collect())
    }

    /// Writes the log start offset checkpoint now. If it was lost, every log of the directory must
    /// be opened first. Blocks.
    pub fn persist_log_start_offsets(self: &Arc<Self>, directory: &Arc<LogDir>) -> io::Result<()> {
        self.learn_log_start_offsets(directory);
        self.write_checkpoint(directory, Checkpoint::LogStart)
    }

    /// Opens every log of `directory` if its log start offset checkpoint cannot be written
    /// otherwise. Blocks.
    pub(super) fn learn_log_start_offsets(self: &Arc<Self>, directory: &Arc<LogDir>) {
        if self.lacks_log_start_offsets(directory) {
            // `open` reports its own failures.
            self.unopened(directory).iter().for_each(|closed| drop(closed.ensure_open()));
        }
    }

    /// Lets `directory` vouch for its log start offsets, once no log awaits recovery. Blocks.
    pub fn settle_log_starts(&self, directory: &Arc<LogDir>) {
        // A log that a cluster imports from the object store starts without a checkpoint entry.
        if !self.deployment.disk_is_cache() {
            directory.settle_log_starts();
        }
    }

    /// Must precede the removal of the last files that show why a log starts where it does. Writes
    /// the log start offset checkpoint unless it has that offset, so one write serves all logs of a
    /// retention pass. If that fails, as on a full disk, the files may be removed too. Blocks.
    pub(crate) fn record_deletions(self: &Arc<Self>, partition: &Partition) {
        let directory = partition.directory();
        let name = partition.name();
        let log_start_offset = partition.offsets().view.log_start;
        let _checkpointing = directory.lock_checkpoints();
        let must_record = || directory.require_log_start(&name, log_start_offset);
        if must_record() && !directory.is_offline() {
            // The periodic checkpoint tries again, and reports the failure.
            let _ = self.write_locked(&directory, Checkpoint::LogStart);
        }
        if must_record() {
            directory.withdraw_start_mark();
        }
    }

    /// Rewrites all checkpoints of `directory` if they may hold stale entries. Blocks.
    pub(crate) fn purge_checkpoints(self: &Arc<Self>, directory: &Arc<LogDir>) -> io::Result<()> {
        let _checkpointing = directory.lock_checkpoints();
        // Take the list first: a topic that is deleted during the rewrite may still appear in the
        // new files.
        let stale = directory.stale.on_disk();
        if stale.is_empty() || directory.is_offline() {
            return Ok(());
        }
        CHECKPOINTS.into_iter().try_for_each(|kind| self.write_locked(directory, kind))?;
        if directory.stale.purged(&stale) {
            directory.schedule_purge();
        }
        Ok(())
    }

    /// Purges the entries of an earlier topic of the same name before the log of `name` is created
    /// in `directory`. Failures in other log directories are ignored: their entries can only apply
    /// after a move, which rewrites them. Blocks.
    pub(crate) fn purge_predecessor(
        self: &Arc<Self>,
        name: &TopicPartition,
        directory: &Arc<LogDir>,
    ) -> io::Result<()> {
        for other in self.directories() {
            if other.stale.is_on_disk(name)
                && let Err(error) = self.purge_checkpoints(other)
                && Arc::ptr_eq(other, directory)
            {
                return Err(error);
            }
        }
        Ok(())
    }

    fn write_locked(self: &Arc<Self>, directory: &Arc<LogDir>, kind: Checkpoint) -> io::Result<()> {
        if kind == Checkpoint::LogStart && self.lacks_log_start_offsets(directory) {
            return Ok(());
        }
        // Check first: a log that recovery opens meanwhile may be missing from the values.
        let has_every_start = kind == Checkpoint::LogStart && directory.has_settled_log_starts();
        let offsets = self.collect_checkpoint(directory, kind);
        self.identify_entries(directory, &offsets)?;
        directory.write_checkpoint(kind, &offsets)?;
        if has_every_start {
            directory.log_starts_caught_up();
        }
        Ok(())
    }

    /// Lists the new logs that have an entry above 0. Without the manifest's topic id, such an
    /// entry could pass for the lost log of a later topic with the same name.
    fn identify_entries(
        &self,
        directory: &Arc<LogDir>,
        offsets: &OffsetCheckpoint,
    ) -> io::Result<()> {
        let has_entry = |log: &Partition| offsets.get(&log.name()) > Some(&Offset::ZERO);
        let open = self.open_in(directory);
        let logs: Vec<_> = open.filter(|log| log.is_new_log() && has_entry(log)).collect();
        complete_new_logs(directory, &Vec::from_iter(logs.iter().map(Arc::as_ref)))
    }

    /// Takes producer state snapshots, so that recovery of each log in `directory` can start at its
    /// current log end offset. Blocks.
    pub(crate) fn take_interim_snapshots(&self, directory: &Arc<LogDir>) {
        for partition in self.open_in(directory) {
            let mut appender = partition.lock();
            if !partition.is_retired() && appender.log.wants_interim_snapshot() {
                partition.unprepare();
                appender.log.take_interim_snapshot();
            }
        }
    }

    /// Returns true if the log start offset checkpoint was lost and some logs are still unopened. A
    /// checkpoint without their entries would wrongly tell the next run that no records were
    /// deleted from them. A log that is being truncated has the entries of a future log.
    fn lacks_log_start_offsets(self: &Arc<Self>, directory: &Arc<LogDir>) -> bool {
        let is_unknown = |closed: &ClosedPartition| {
            !closed.is_missing() && !closed.slot.is_withheld.load(Ordering::Acquire)
        };
        directory.log_start_checkpoint() == LogStartCheckpoint::Lost
            && self.unopened(directory).iter().any(is_unknown)
    }

    fn collect_checkpoint(&self, directory: &Arc<LogDir>, kind: Checkpoint) -> OffsetCheckpoint {
        let at_startup = directory.checkpoint_at_startup(kind);
        let found = self.found_in(directory);
        let mut offsets: OffsetCheckpoint = at_startup
            .iter()
            .filter(|(name, _)| found.contains(*name) && !directory.stale.is_hidden(name))
            .map(|(name, offset)| (name.clone(), *offset))
            .collect();
        offsets.extend(directory.future_log_entries(kind));
        for partition in self.open_in(directory) {
            match checkpoint_value(&partition, kind) {
                Some(offset) => offsets.insert(partition.name(), offset),
                None => offsets.remove(&partition.name()),
            };
        }
        offsets
    }
}

/// Returns the checkpoint entry of an open partition, or `None` if it needs none.
fn checkpoint_value(partition: &Partition, kind: Checkpoint) -> Option<Offset> {
    match kind {
        Checkpoint::RecoveryPoint => Some(partition.lock().log.recovery_point()),
        // An entry is not worth the syncs of listing the log.
        Checkpoint::HighWatermark => (!partition.is_new_log()).then(|| partition.high_watermark()),
        Checkpoint::LogStart => {
            Some(partition.offsets().view.log_start).filter(|start| *start > Offset::ZERO)
        }
        Checkpoint::Cleaner => partition.cleaning().cleaned_to(),
    }
}
