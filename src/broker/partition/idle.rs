//! An idle log holds neither descriptors nor the memory of its newest bytes. Housekeeping releases
//! them after a while, `open_logs` at once when descriptors are scarce.

use std::io;
use std::sync::Arc;
use std::sync::atomic::Ordering;

use parking_lot::MutexGuard;

use super::{Appender, Partition, PartitionEvent};
use crate::broker::log_dir::open_logs::{DescriptorHolder, READER_DESCRIPTORS};

use crate::env::is_out_of_descriptors;

impl Partition {
    /// A reader has been at the files: what it has opened is closed at the next look.
    pub fn files_were_read(&self) {
        self.was_read.store(true, Ordering::Release);
        self.directory().mark_awake();
        self.count_read_descriptors();
    }

    /// Counts the files that a read may have opened, and closes other logs if need be.
    pub(in crate::broker) fn count_read_descriptors(&self) {
        self.hold_descriptors(READER_DESCRIPTORS);
        self.directory().open_logs().trim();
    }

    /// Before an append that may open files: waits briefly if descriptors are scarce. Blocks.
    pub(in crate::broker) fn wait_for_descriptors(&self) {
        self.directory().open_logs().wait_for_budget();
    }

    /// Has idle logs closed in the background if `error` says that no descriptor is left.
    pub(in crate::broker) fn free_descriptors_after(&self, error: &io::Error) {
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

    /// Gives back what an idle log holds: the memory of its newest bytes, its descriptors. True if it rests now; else something
    /// was appended since the last call, or is not synced yet. Costs a few system calls.
    pub fn rest_if_idle(&self) -> bool {
        if self.was_read.swap(false, Ordering::AcqRel) {
            self.view.load_full().close_files();
        }
        let appender = self.appender.lock();
        if appender.rests {
            return true;
        }
        let Some(mut appender) = self.verify_active_segment(appender) else { return true };
        appender.take_idle() && self.close_files(&mut appender)
    }

    /// Fails the partition if its active segment was removed or truncated. Under the lock, so that
    /// no move changes the path meanwhile.
    fn verify_active_segment<'a>(
        &self,
        appender: MutexGuard<'a, Appender>,
    ) -> Option<MutexGuard<'a, Appender>> {
        if let Ok(false) = appender.log.is_there() {
            drop(appender);
            self.fail("checking the active segment", &io::ErrorKind::NotFound.into());
            return None;
        }
        Some(appender)
    }

    fn close_files(&self, appender: &mut Appender) -> bool {
        appender.rests = appender.log.rest();
        self.publish(appender);
        // The next append opens files again: not on an async thread.
        self.unprepare();
        if appender.rests {
            self.release_descriptors();
        }
        appender.rests
    }
}

impl DescriptorHolder for Partition {
    fn close_files_or_request_sync(self: Arc<Self>) {
        let Some(appender) = self.appender.try_lock() else { return };
        if self.check_open().is_err() {
            appender.log.view().close_files();
            return self.release_descriptors();
        }
        if !appender.log.may_close_files() {
            appender.log.view().close_files();
            drop(appender);
            return self.queue_sync();
        }
        if let Some(mut appender) = self.verify_active_segment(appender) {
            self.close_files(&mut appender);
        }
    }
}

impl Appender {
    /// True if nothing was appended since the log was put to rest.
    pub fn rests(&self) -> bool {
        self.rests
    }

    /// True if nothing was appended since the last call.
    fn take_idle(&mut self) -> bool {
        std::mem::replace(&mut self.seen_bytes, self.appended_bytes) == self.appended_bytes
    }
}
