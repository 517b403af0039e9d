//! Whether a partition accepts appends, and why not.
//!
//! | from | event | to |
//! |---|---|---|
//! | `Serving` | a release begins | `Releasing` |
//! | `Serving`, `Releasing` | its files fail | `Broken` |
//! | `Serving` | it is retired | `Retired` |
//! | `Releasing` | it is retired | `Released` |
//! | `Broken` | it is retired | `RetiredBroken` |
//!
//! Any other event changes nothing, so no partition serves again.

use std::error::Error;
use std::io;
use std::sync::atomic::{AtomicU8, Ordering};

use highwater_env::{is_out_of_descriptors, is_path_error};
use highwater_log::{AppendError, is_corrupt_batch};
use highwater_observe::error;
use highwater_storage::remote::is_store_error;
use parking_lot::MutexGuard;

use super::{Appender, Partition, PartitionAppendError};

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum State {
    Serving,
    /// Another broker of the cluster is to lead it, once the appends so far are durable.
    Releasing,
    Released,
    /// Its files are unwritable, although its log directory is still online.
    Broken,
    /// Its topic was deleted, or the broker has closed it.
    Retired,
    RetiredBroken,
}

#[derive(Clone, Copy, Debug)]
pub(super) enum Event {
    Release,
    Fail,
    Retire,
}

#[derive(Debug, Default)]
pub(super) struct AtomicState(AtomicU8);

impl State {
    fn after(self, event: Event) -> Option<Self> {
        match (self, event) {
            (Self::Serving, Event::Release) => Some(Self::Releasing),
            (Self::Serving | Self::Releasing, Event::Fail) => Some(Self::Broken),
            (Self::Serving, Event::Retire) => Some(Self::Retired),
            (Self::Releasing, Event::Retire) => Some(Self::Released),
            (Self::Broken, Event::Retire) => Some(Self::RetiredBroken),
            _ => None,
        }
    }

    fn of(number: u8) -> Self {
        match number {
            0 => Self::Serving,
            1 => Self::Releasing,
            2 => Self::Released,
            3 => Self::Broken,
            4 => Self::Retired,
            _ => Self::RetiredBroken,
        }
    }
}

impl AtomicState {
    pub(super) fn get(&self) -> State {
        State::of(self.0.load(Ordering::Acquire))
    }

    /// Returns false if the event changes nothing.
    pub(super) fn apply(&self, event: Event) -> bool {
        let next = |number| State::of(number).after(event).map(|state| state as u8);
        self.0.try_update(Ordering::AcqRel, Ordering::Acquire, next).is_ok()
    }
}

/// The remedy that `/readyz` suggests for a log that cannot be read.
pub const DAMAGE_REMEDY: &str = "if the log is damaged, stop the broker and run `highwater repair --data-dir DIR`, or in a cluster see `highwater cluster check --read-segments`";

impl Partition {
    /// Releases all sync waiters and delayed fetches, because the partition is offline or gone.
    pub fn release_waiters(&self) {
        self.release_sync_waiters(|_| true);
        self.purgatory().wake_all();
    }

    /// Rejects further appends and releases all waiters. Called on topic deletion and on shutdown.
    pub fn retire(&self) {
        // Taking the lock ensures that any append in progress has finished.
        let appender = self.appender.lock();
        self.state.apply(Event::Retire);
        drop(appender);
        self.release_descriptors();
        self.release_waiters();
    }

    pub fn report_failed_read(&self, error: &io::Error) {
        // The log reports a corrupt batch itself, and the block cache a failed download, rather
        // than at every retry of a consumer.
        if !is_corrupt_batch(error) && !is_store_error(error) {
            error!(partition = %self.name(), %error, "failed to read the log; responding with KAFKA_STORAGE_ERROR");
        }
        if error.kind() == io::ErrorKind::NotFound && !is_store_error(error) {
            let text = "a read failed because one of its files has been removed";
            self.directory().health().note(self.name(), text);
        }
    }

    pub(super) fn check_open(&self) -> Result<(), PartitionAppendError> {
        match self.state.get() {
            State::Serving if !self.directory().is_offline() => Ok(()),
            State::Serving | State::Broken => Err(PartitionAppendError::Offline),
            State::Releasing | State::Released => Err(PartitionAppendError::NotLeader(self.name())),
            State::Retired | State::RetiredBroken => Err(PartitionAppendError::Retired),
        }
    }

    pub(super) fn append_failed(
        &self,
        appender: MutexGuard<'_, Appender>,
        error: AppendError,
    ) -> PartitionAppendError {
        drop(appender);
        match &error {
            AppendError::Io(source) => self.fail("writing", source),
            // Producer state is at its memory limit, which has its own warning and metric.
            AppendError::NoRoom(source) if source.kind() == io::ErrorKind::OutOfMemory => {}
            AppendError::NoRoom(source) => {
                self.directory().append_rejected(&self.name(), source);
                self.free_descriptors_after(source);
            }
            _ => {}
        }
        error.into()
    }

    /// Handles an I/O error during the operation `what`. A path error takes only this partition
    /// offline; any other error takes the whole log directory offline. Errors after topic deletion
    /// are ignored, because deletion renames files that may still be in use.
    pub fn fail(&self, what: &str, source: &io::Error) {
        if is_out_of_descriptors(source) {
            // No file was opened, so no data was lost. The caller's operation is retried.
            return self.free_descriptors_after(source);
        }
        if !is_path_error(source) {
            return self.fail_directory(what, source);
        }
        if !self.state.apply(Event::Fail) {
            return;
        }
        error!(partition = %self.name(), %source, "{what} failed; rejecting appends to the partition until the broker restarts");
        let mut appender = self.appender.lock();
        appender.log.mark_failed(source);
        // Topic deletion takes this lock before it clears the health report, so no stale report
        // remains.
        if !self.is_retired() {
            let reason = format!("{what} failed: {source}; appends are refused until a restart");
            self.directory().health().set_offline(self.name(), reason);
        }
        drop(appender);
        self.release_waiters();
    }

    /// Takes the log directory offline because the operation `what` failed. Does nothing if the
    /// topic was deleted, because deletion renames files that may still be in use.
    pub fn fail_directory(&self, what: &str, source: &dyn Error) {
        if self.is_retired() {
            return;
        }
        self.directory().fail(&format!("{what} {} failed: {source}", self.name()));
        self.release_waiters();
    }
}
