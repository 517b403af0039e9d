//! The partition's side of a cluster's write-ahead log, which takes the place of its syncs.

use std::io;
use std::sync::Arc;
use std::sync::atomic::Ordering;

use highwater_log::LogView;
use highwater_storage::remote::wal::{LogId, Section};
use highwater_types::Offset;

use super::state::Event;
use super::{Partition, TakenSync};

/// How much of a log has been handed to the write-ahead log. Guarded by the partition's lock.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct LoggedRange {
    log_start: Offset,
    log_end: Offset,
}

impl LoggedRange {
    pub(super) fn of(view: &LogView) -> Self {
        Self { log_start: view.log_start, log_end: view.log_end }
    }
}

/// The changes of a log since they were last taken.
#[derive(Debug)]
pub struct UnloggedChanges {
    log: LogId,
    before: LoggedRange,
    view: Arc<LogView>,
    /// For [`Partition::synced`], once the changes are confirmed.
    pub sync: TakenSync,
}

impl Partition {
    pub fn log_id(&self) -> LogId {
        (self.topic.id, self.index())
    }

    /// Refuses all further changes of the log; see [`Partition::is_released`].
    pub fn begin_release(&self) {
        // Taking the lock ensures that any append in progress has finished.
        let _appender = self.appender.lock();
        self.state.apply(Event::Release);
    }

    /// As [`Partition::take_sync`], for the write-ahead log. The caller must write the changes, or
    /// end the incarnation.
    pub fn take_unlogged(&self) -> UnloggedChanges {
        // Clear the flag before locking, as in `take_sync`.
        self.queued.store(false, Ordering::Release);
        let mut appender = self.appender.lock();
        let work = appender.log.skip_sync();
        let view = Arc::clone(appender.log.view());
        appender.sync_taken_bytes = appender.appended_bytes;
        let directory = self.directory.load_full();
        let appended_bytes = appender.appended_bytes;
        UnloggedChanges {
            log: self.log_id(),
            before: std::mem::replace(&mut appender.logged, LoggedRange::of(&view)),
            view,
            sync: TakenSync { work, directory, new_log: None, appended_bytes },
        }
    }
}

impl UnloggedChanges {
    /// Calls `visit` with the sections to write, if there are any. Blocks.
    pub fn read(&self, visit: &mut dyn FnMut(&Section<'_>) -> io::Result<()>) -> io::Result<()> {
        if self.before == LoggedRange::of(&self.view) {
            return Ok(());
        }
        self.view.export_batches(self.log, self.before.log_end, visit)
    }
}
