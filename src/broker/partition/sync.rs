//! A partition's side of a sync: handing out the work, and what follows when it is done or has to
//! be retried. Called by the sync threads.

use std::sync::Arc;
use std::sync::atomic::Ordering;

use super::{Appender, Partition, PartitionEvent, SyncWait};
use crate::broker::log_dir::DataDirectory;
use crate::env::is_no_room;
use crate::log::SyncWork;
use crate::types::{DirectoryId, Offset};

/// Retries of one sync, about half a second, after which producers no longer wait for it and new
/// appends are refused. The sync itself is retried until it succeeds.
const RETRIES_UNTIL_STALLED: u32 = 50;

/// Whose appends a sync is for. Commits of many groups dirty dozens of files at once; producers must not wait for all of them.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum SyncLane {
    /// Topics of clients.
    Clients,
    /// Internal topics.
    Coordinators,
}

/// Sync work that the directory's sync thread has taken from a partition.
#[derive(Debug)]
pub struct TakenSync {
    /// What to sync.
    pub work: SyncWork,
    /// Whose disk it is for.
    pub directory: Arc<DataDirectory>,
    appended_bytes: u64,
}

impl Partition {
    /// Requests a sync. Does nothing if one has been requested and not yet started.
    pub fn queue_sync(self: &Arc<Self>) {
        if !self.queued.swap(true, Ordering::AcqRel) {
            self.emit(PartitionEvent::SyncRequested);
        }
    }

    /// Retention has more to delete once everything is synced: it comes back then. Called with the lock held.
    pub fn retain_after_sync(self: &Arc<Self>, appender: &mut Appender) {
        appender.retention_waits = true;
        self.queue_sync();
    }

    /// Holds `wait` up until everything below `end` is synced or the directory is offline.
    pub fn hold_until_synced(&self, end: Offset, wait: &Arc<SyncWait>) {
        if self.synced_end() >= end {
            return;
        }
        let mut waits = self.sync_waits.lock();
        // The sync thread stores the new end, then takes this lock: an end that is not there yet will find the wait.
        if self.synced_end() < end && !self.is_offline() && !self.is_retired() {
            wait.add();
            waits.push((end, Arc::clone(wait)));
        }
    }

    /// Holds `wait` up until consumers see everything that was appended so far; the sync it needs is queued.
    pub fn hold_until_visible(self: &Arc<Self>, wait: &Arc<SyncWait>) {
        let end = self.view.load().log_end;
        if self.high_watermark() < end {
            self.queue_sync();
            self.hold_until_synced(end, wait);
        }
    }

    pub(in crate::broker) fn sync_lane(&self) -> SyncLane {
        self.sync_lane
    }

    /// Takes what must be synced; `None` if the disk has everything. For the sync thread of the
    /// directory `of`; a partition that has left it is listed with the other one.
    pub fn take_sync(self: &Arc<Self>, of: DirectoryId) -> Option<TakenSync> {
        // Before the lock: an append after this store lists the partition again, one before it is
        // covered by this work.
        self.queued.store(false, Ordering::Release);
        let mut appender = self.appender.lock();
        let directory = self.directory.load_full();
        if directory.id() != of {
            drop(appender);
            self.queue_sync();
            return None;
        }
        if let Err(error) = appender.log.reopen_for_sync() {
            drop(appender);
            if is_no_room(&error) {
                self.count_sync_retry();
            } else {
                self.fail("reopening the active segment", &error);
            }
            return None;
        }
        let work = appender.log.take_sync_work();
        let appended_bytes = appender.appended_bytes;
        appender.sync_taken_bytes = appended_bytes;
        if work.is_none() {
            self.sync_retries.store(0, Ordering::Relaxed);
            let end = appender.log.recovery_point();
            let visible = self.visible_at(&mut appender, end);
            drop(appender);
            self.raise_synced_end(end, visible, appended_bytes);
        }
        work.map(|work| TakenSync { work, directory, appended_bytes })
    }

    /// Everything of `taken` is on disk: raises the ends, lets replies and fetches go.
    pub fn synced(self: &Arc<Self>, taken: &TakenSync) {
        let end = taken.work.end;
        let mut appender = self.appender.lock();
        self.sync_retries.store(0, Ordering::Relaxed);
        appender.log.synced(&taken.work);
        let visible = self.visible_at(&mut appender, end);
        if std::mem::take(&mut appender.retention_waits) {
            self.emit(PartitionEvent::RetentionUnblocked);
        }
        drop(appender);
        self.raise_synced_end(end, visible, taken.appended_bytes);
    }

    /// The files of `taken` are synced, but a directory could not be, for lack of a descriptor or
    /// of disk space. No page was dropped, so the directories become part of the next sync.
    pub(in crate::broker) fn defer_sync(&self, taken: &TakenSync) {
        let mut appender = self.appender.lock();
        // A move has synced everything, and those paths are gone.
        if Arc::ptr_eq(&self.directory(), &taken.directory) {
            appender.log.defer_directory_syncs(taken.work.directories.iter().cloned());
        }
        drop(appender);
        self.count_sync_retry();
    }

    /// How often the current sync was deferred; 0 if none has to be retried.
    pub(in crate::broker) fn sync_retries(&self) -> u32 {
        let retries = self.sync_retries.load(Ordering::Relaxed);
        if retries == 0 || self.check_open().is_err() { 0 } else { retries }
    }

    /// True while a sync keeps being deferred.
    pub(super) fn sync_is_stalled(&self) -> bool {
        self.sync_retries.load(Ordering::Relaxed) >= RETRIES_UNTIL_STALLED
    }

    pub(super) fn settle_waits(&self, settled: impl Fn(Offset) -> bool) {
        let mut waits = self.sync_waits.lock();
        waits.retain(|(end, wait)| {
            let settle = settled(*end);
            if settle {
                wait.settle();
            }
            !settle
        });
    }

    fn count_sync_retry(&self) {
        let retries = self.sync_retries.load(Ordering::Relaxed).saturating_add(1);
        self.sync_retries.store(retries, Ordering::Relaxed);
        if retries == RETRIES_UNTIL_STALLED {
            tracing::error!(partition = %self.name(), "cannot sync for lack of descriptors or disk space; appends are refused until a retry succeeds");
        }
        // A coordinator keeps waiting: after an error it would reload its log, and act on records
        // that are not durable.
        if self.sync_is_stalled() && self.sync_lane == SyncLane::Clients {
            self.settle_waits(|_| true);
        }
    }
}
