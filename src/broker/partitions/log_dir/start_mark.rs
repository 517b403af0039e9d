//! Keeps the [`log_start_mark`] of a log directory true: it is set only while every segment that
//! was unlinked from the start of a log lies below the checkpointed log start offset.

use std::collections::BTreeSet;
use std::sync::Arc;

use highwater_env::FileSystem;
use highwater_observe::warn;
use highwater_storage::{LastShutdown, LogDirectory, OffsetCheckpoint, log_start_mark};
use highwater_types::{Offset, TopicPartition};

use super::{DirectoryFailures, LogDir};

#[derive(Debug, Default)]
pub(super) struct StartMark {
    /// The previous run has crashed with the mark set.
    was_set: bool,
    /// An attempt to open these logs may have removed their `.deleted` files.
    failed_to_open: BTreeSet<TopicPartition>,
    /// The log start offsets on disk.
    checkpointed: OffsetCheckpoint,
    /// The start of every log is known: it is open, or was closed with its checkpoint entry.
    is_settled: bool,
    /// Some log starts above its checkpoint entry, and no file may show why.
    is_behind: bool,
    is_set: bool,
    is_closed: bool,
}

/// Returns true if the previous run has crashed with the mark set, and removes the mark. The new
/// broker epoch invalidates it too, so the removal need not succeed. Blocks.
pub(super) fn take(
    files: &dyn FileSystem,
    directory: &LogDirectory,
    context: &DirectoryFailures,
) -> bool {
    if directory.last_shutdown() != LastShutdown::Unclean {
        return false;
    }
    let epoch = context.metadata.previous_broker_epoch();
    let was_set = log_start_mark::is_current(files, directory.path(), epoch);
    let _ = log_start_mark::remove(files, directory.path());
    was_set
}

impl StartMark {
    pub(super) fn new(was_set: bool, checkpointed: OffsetCheckpoint) -> Self {
        Self { was_set, checkpointed, ..Self::default() }
    }

    fn covers(&self, partition: &TopicPartition, log_start_offset: Offset) -> bool {
        log_start_offset <= self.checkpointed.get(partition).copied().unwrap_or(Offset::ZERO)
    }
}

impl LogDir {
    /// True if the crash of the previous run cannot explain a late start of this unopened log.
    pub(super) fn has_recorded_deletions(&self, partition: &TopicPartition) -> bool {
        let mark = self.start_mark.lock();
        mark.was_set && !mark.failed_to_open.contains(partition)
    }

    pub(crate) fn note_failed_open(&self, partition: &TopicPartition) {
        self.start_mark.lock().failed_to_open.insert(partition.clone());
    }

    /// Allows the mark, once no log awaits recovery. Blocks.
    pub fn settle_log_starts(self: &Arc<Self>) {
        let mut mark = self.start_mark.lock();
        mark.is_settled = true;
        if mark.is_behind {
            drop(mark);
            self.mark_changed();
        } else {
            self.set_start_mark(&mut mark);
        }
    }

    pub(crate) fn has_settled_log_starts(&self) -> bool {
        self.start_mark.lock().is_settled
    }

    /// Notes that only the checkpoint will show why a log starts at `log_start_offset`. Returns
    /// true if the mark is set and the checkpoint is lower, so that one of them must change first.
    pub(crate) fn require_log_start(
        &self,
        partition: &TopicPartition,
        log_start_offset: Offset,
    ) -> bool {
        let mut mark = self.start_mark.lock();
        if mark.covers(partition, log_start_offset) {
            return false;
        }
        mark.is_behind = true;
        mark.is_set
    }

    pub(super) fn log_starts_written(&self, offsets: &OffsetCheckpoint) {
        self.start_mark.lock().checkpointed.clone_from(offsets);
    }

    /// Sets the mark again after a checkpoint that has the start of every log. Requires the lock of
    /// the checkpoints. Blocks.
    pub(crate) fn log_starts_caught_up(&self) {
        let mut mark = self.start_mark.lock();
        mark.is_behind = false;
        self.set_start_mark(&mut mark);
    }

    /// Removes the mark durably, until the next checkpoint. Requires the lock of the checkpoints.
    /// Blocks.
    pub(crate) fn withdraw_start_mark(&self) {
        let removed = log_start_mark::remove(self.env.files.as_ref(), &self.path);
        match removed.and_then(|()| self.sync_dir()) {
            Ok(()) => self.start_mark.lock().is_set = false,
            Err(error) => {
                warn!(directory = %self.path.display(), %error, "failed to remove highwater-log-start-mark; after a crash, segments that retention has deleted may be reported as lost");
            }
        }
    }

    fn set_start_mark(&self, mark: &mut StartMark) {
        if !mark.is_set && !mark.is_closed && !self.is_offline() {
            mark.is_set = true;
            // Without the file, the next run only cannot tell a loss from retention.
            let epoch = self.failures.metadata.broker_epoch();
            let _ = log_start_mark::set(self.env.files.as_ref(), &self.path, epoch);
        }
    }

    /// Keeps the mark from being set, since a closed directory writes no checkpoint.
    pub(super) fn freeze_start_mark(&self) {
        self.start_mark.lock().is_closed = true;
    }

    /// Removes the mark at a clean shutdown, whose marker replaces it. Blocks.
    pub(super) fn remove_start_mark(&self) {
        if self.start_mark.lock().is_set {
            // A mark that remains is still true.
            let _ = log_start_mark::remove(self.env.files.as_ref(), &self.path);
        }
    }
}
