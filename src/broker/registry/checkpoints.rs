//! What the checkpoints of a log directory hold: values of the open partitions over those found at the start, so that a
//! partition that was not touched in this life keeps its entry. Entries of deleted topics are purged
//! shortly after the deletion, and in any case before a successor of the same name gets a log.

use std::io;
use std::sync::Arc;

use super::PartitionRegistry;
use crate::broker::log_dir::{CHECKPOINTS, DataDirectory};
use crate::broker::partition::Partition;
use crate::log::LogStartCheckpoint;
use crate::storage::{Checkpoint, OffsetCheckpoint};
use crate::types::{Offset, TopicPartition};

impl PartitionRegistry {
    /// Writes a checkpoint of `directory` as it should be now. Blocks.
    pub fn write_checkpoint(
        self: &Arc<Self>,
        directory: &Arc<DataDirectory>,
        kind: Checkpoint,
    ) -> io::Result<()> {
        let _one_at_a_time = directory.lock_checkpoints();
        self.write_locked(directory, kind)
    }

    /// Writes the log start offsets now. If their checkpoint was lost, that needs every log of the
    /// directory to be open. Blocks.
    pub(in crate::broker) fn persist_log_starts(
        self: &Arc<Self>,
        directory: &Arc<DataDirectory>,
    ) -> io::Result<()> {
        if self.lacks_log_starts(directory) {
            // A log that cannot be opened reports that itself.
            self.unopened(directory).iter().for_each(|closed| drop(closed.open()));
        }
        self.write_checkpoint(directory, Checkpoint::LogStart)
    }

    /// Rewrites all checkpoints of `directory` if they may hold stale entries. Blocks.
    pub(in crate::broker) fn purge_checkpoints(
        self: &Arc<Self>,
        directory: &Arc<DataDirectory>,
    ) -> io::Result<()> {
        let _one_at_a_time = directory.lock_checkpoints();
        // Taken first: a topic that is deleted during the rewrite may still be in its result.
        let stale = directory.stale_entries().on_disk();
        if stale.is_empty() || directory.is_offline() {
            return Ok(());
        }
        CHECKPOINTS.into_iter().try_for_each(|kind| self.write_locked(directory, kind))?;
        if directory.stale_entries().purged(&stale) {
            directory.plan_purge();
        }
        Ok(())
    }

    /// Purges the entries of a predecessor before the log of `name` is created in `place`. Other log
    /// directories may fail: their entries cannot apply before a move, which rewrites them. Blocks.
    pub(in crate::broker) fn purge_predecessor(
        self: &Arc<Self>,
        name: &TopicPartition,
        place: &Arc<DataDirectory>,
    ) -> io::Result<()> {
        for directory in self.directories() {
            if directory.stale_entries().is_on_disk(name)
                && let Err(error) = self.purge_checkpoints(directory)
                && Arc::ptr_eq(directory, place)
            {
                return Err(error);
            }
        }
        Ok(())
    }

    fn write_locked(
        self: &Arc<Self>,
        directory: &Arc<DataDirectory>,
        kind: Checkpoint,
    ) -> io::Result<()> {
        if kind == Checkpoint::LogStart && self.lacks_log_starts(directory) {
            return Ok(());
        }
        directory.write_checkpoint(kind, &self.collect_checkpoint(directory, kind))
    }

    /// Lets the recovery of each log of `directory` begin where it ends now. Blocks.
    pub(in crate::broker) fn take_interim_snapshots(&self, directory: &Arc<DataDirectory>) {
        for partition in self.open_in(directory) {
            let mut appender = partition.lock();
            if !partition.is_retired() && appender.log.wants_interim_snapshot() {
                partition.unprepare();
                appender.log.take_interim_snapshot();
            }
        }
    }

    /// Of a lost checkpoint nothing is known but of the logs that were opened since. One without the others would tell the next
    /// start that nothing was deleted from them.
    fn lacks_log_starts(self: &Arc<Self>, directory: &Arc<DataDirectory>) -> bool {
        directory.log_start_checkpoint() == LogStartCheckpoint::Lost
            && self.unopened(directory).iter().any(|closed| !closed.is_missing())
    }

    /// The content that a checkpoint of `directory` should have now.
    fn collect_checkpoint(
        &self,
        directory: &Arc<DataDirectory>,
        kind: Checkpoint,
    ) -> OffsetCheckpoint {
        let at_start = directory.checkpoint_at_start(kind);
        let found = self.found_in(directory);
        let mut offsets: OffsetCheckpoint = at_start
            .iter()
            .filter(|(name, _)| found.contains(*name) && !directory.stale_entries().is_hidden(name))
            .map(|(name, offset)| (name.clone(), *offset))
            .collect();
        offsets.extend(directory.incoming(kind));
        for partition in self.open_in(directory) {
            match value(&partition, kind) {
                Some(offset) => offsets.insert(partition.name(), offset),
                None => offsets.remove(&partition.name()),
            };
        }
        offsets
    }
}

/// The value of an open partition; `None` where the file has no entry for it.
fn value(partition: &Partition, kind: Checkpoint) -> Option<Offset> {
    match kind {
        Checkpoint::RecoveryPoint => Some(partition.lock().log.recovery_point()),
        Checkpoint::HighWatermark => Some(partition.high_watermark()),
        Checkpoint::LogStart => {
            Some(partition.ends().view.log_start).filter(|start| *start > Offset::ZERO)
        }
        Checkpoint::Cleaner => partition.cleaning().cleaned_to(),
    }
}
