//! Releases the file descriptors and tail cache of an idle log. Housekeeping does this after a
//! delay, and `open_logs` does it immediately when descriptors are scarce.

use std::io;
use std::sync::Arc;
use std::sync::atomic::Ordering;

use highwater_env::is_out_of_descriptors;
use parking_lot::MutexGuard;

use super::{Appender, Partition, PartitionEvent};
use crate::log_dir::open_logs::{DescriptorHolder, READER_DESCRIPTORS, WRITER_DESCRIPTORS};

impl Partition {
    /// Records that a read may have opened files. The next idle check closes them.
    pub fn files_were_read(&self) {
        self.was_read.store(true, Ordering::Release);
        self.directory().mark_active();
        self.count_read_descriptors();
    }

    /// Accounts for the files that a read may have opened, and closes other logs if necessary.
    pub fn count_read_descriptors(&self) {
        self.hold_descriptors(READER_DESCRIPTORS);
        self.directory().open_logs().trim();
    }

    /// Accounts for the active segment, which an append or a roll has opened.
    pub(super) fn count_writer_descriptors(&self, appender: &mut Appender) {
        if std::mem::take(&mut appender.is_idle) {
            self.hold_descriptors(WRITER_DESCRIPTORS);
        }
    }

    /// Waits briefly if file descriptors are scarce. Called before an append that may open files.
    /// Blocks.
    pub fn wait_for_descriptors(&self) {
        self.directory().open_logs().wait_for_budget();
    }

    /// Makes the next sync one of the log's own files, after which they can be closed.
    pub(crate) fn begin_closing_sync(&self) {
        let mut appender = self.appender.lock();
        appender.awaits_closing_sync = false;
        appender.journal.require_log_sync();
    }

    /// Requests that idle logs be closed if `error` means that the process is out of file
    /// descriptors.
    pub fn free_descriptors_after(&self, error: &io::Error) {
        if is_out_of_descriptors(error) {
            self.emit(PartitionEvent::OutOfDescriptors);
        }
    }

    pub(super) fn hold_descriptors(&self, descriptors: usize) {
        if !self.is_retired() {
            self.emit(PartitionEvent::Active { descriptors });
        }
    }

    pub(super) fn release_descriptors(&self) {
        self.emit(PartitionEvent::Idle);
    }

    /// Releases the tail cache and file descriptors if the log is idle, at the cost of a few system
    /// calls. Returns false if the log was appended to since the last call or has unsynced data.
    pub fn release_if_idle(&self) -> bool {
        if self.was_read.swap(false, Ordering::AcqRel) {
            self.view().close_files();
        }
        let appender = self.appender.lock();
        if appender.is_idle {
            return true;
        }
        let Some(mut appender) = self.verify_active_segment(appender) else { return true };
        appender.take_idle() && self.close_files(&mut appender)
    }

    /// Fails the partition if its active segment was removed or truncated. The lock is held so that
    /// a move cannot change the path during the check.
    fn verify_active_segment<'a>(
        &self,
        appender: MutexGuard<'a, Appender>,
    ) -> Option<MutexGuard<'a, Appender>> {
        if let Ok(false) = appender.log.is_active_file_intact() {
            drop(appender);
            self.fail("checking the active segment", &io::ErrorKind::NotFound.into());
            return None;
        }
        Some(appender)
    }

    fn close_files(&self, appender: &mut Appender) -> bool {
        appender.is_idle = appender.log.release_idle();
        self.publish(appender);
        // The next append reopens files, which must not happen on an async thread.
        self.unprepare();
        if appender.is_idle {
            self.release_descriptors();
        }
        appender.is_idle
    }
}

impl DescriptorHolder for Partition {
    fn close_files_or_request_sync(self: Arc<Self>) {
        let Some(mut appender) = self.appender.try_lock() else { return };
        if self.check_open().is_err() {
            appender.log.view().close_files();
            return self.release_descriptors();
        }
        if !appender.log.may_close_files() {
            appender.log.view().close_files();
            let is_requested = std::mem::replace(&mut appender.awaits_closing_sync, true);
            drop(appender);
            if !is_requested {
                self.emit(PartitionEvent::ClosingSyncRequested);
            }
            return;
        }
        if let Some(mut appender) = self.verify_active_segment(appender) {
            self.close_files(&mut appender);
        }
    }
}

impl Appender {
    /// Returns true if the log has had no append since it was opened or last released its files.
    pub fn is_idle(&self) -> bool {
        self.is_idle
    }

    /// Returns true if the next idle check would close the log, were it not for batches that are
    /// synced only in the journal.
    pub(crate) fn is_held_open_by_journal(&self) -> bool {
        self.idle_check_bytes == self.appended_bytes && self.relies_on_journal()
    }

    /// Returns true if nothing was appended since the last call.
    fn take_idle(&mut self) -> bool {
        std::mem::replace(&mut self.idle_check_bytes, self.appended_bytes) == self.appended_bytes
    }
}
