//! The partition's side of a sync: requesting it, waiting for it, handing the work to a sync
//! thread, and completing or retrying it.
//!
//! The partition manifest lists a segment once it is durable. It is unlisted durably before it is
//! replaced or truncated. Retention needs neither, because the log start offset shows what it has
//! deleted. Each change is made under the partition's lock, so that an older list never overwrites
//! a newer one.

use std::future::poll_fn;
use std::io;
use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::task::{Poll, Waker};

use highwater_env::{is_path_error, is_resource_exhausted};
use highwater_log::SyncWork;
use highwater_observe::error;
use highwater_types::{DirectoryId, Offset};
use parking_lot::{Mutex, MutexGuard};

use super::{Appender, Partition, PartitionEvent};
use crate::log_dir::LogDir;

/// After this many retries of one sync (about half a second), producers stop waiting for it and new
/// appends are rejected. The sync itself is retried until it succeeds.
const RETRIES_UNTIL_STALLED: u32 = 50;

/// Selects the sync thread of a partition. Offset commits of many groups dirty dozens of files at
/// once, and producers must not wait for all of them.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum SyncLane {
    Clients,
    Coordinators,
}

#[derive(Debug)]
pub struct TakenSync {
    pub work: SyncWork,
    /// The log directory that held the partition when the work was taken.
    pub directory: Arc<LogDir>,
    /// The directory of a new log, which must be synced too.
    pub(crate) new_log: Option<PathBuf>,
    pub(super) appended_bytes: u64,
}

impl Partition {
    /// Requests a sync. Does nothing if one has been requested and not yet started.
    pub fn queue_sync(self: &Arc<Self>) {
        if !self.queued.swap(true, Ordering::AcqRel) {
            self.emit(PartitionEvent::SyncRequested);
        }
    }

    /// Requests a sync, after which retention runs again to delete more segments. Requires the
    /// partition's lock.
    pub fn retain_after_sync(self: &Arc<Self>, appender: &mut Appender) {
        appender.retention_waits = true;
        self.queue_sync();
    }

    /// Keeps `waiter` pending until everything below `end_offset` is synced or the partition fails.
    pub fn add_sync_waiter(&self, end_offset: Offset, waiter: &Arc<SyncWaiter>) {
        if self.synced_offset() >= end_offset {
            return;
        }
        let mut waiters = self.sync_waiters.lock();
        // The sync thread stores the new offset before it takes this lock, so if the offset is
        // still too low here, the sync thread will find the waiter.
        if self.synced_offset() < end_offset && !self.is_offline() && !self.is_retired() {
            waiter.add();
            waiters.push((end_offset, Arc::clone(waiter)));
        }
    }

    /// Syncs everything below `end_offset`, in any durability mode. Returns false if the partition
    /// has failed or is retired before that. Cancel safe.
    pub async fn sync_to(self: &Arc<Self>, end_offset: Offset) -> bool {
        if self.synced_offset() < end_offset {
            let waiter = SyncWaiter::new();
            self.add_sync_waiter(end_offset, &waiter);
            self.queue_sync();
            waiter.completed().await;
        }
        self.synced_offset() >= end_offset
    }

    /// Keeps `waiter` pending until everything appended so far is below the high watermark, and
    /// requests the necessary sync.
    pub fn add_visibility_waiter(self: &Arc<Self>, waiter: &Arc<SyncWaiter>) {
        let end_offset = self.view.read().log_end;
        if self.high_watermark() < end_offset {
            self.queue_sync();
            self.add_sync_waiter(end_offset, waiter);
        }
    }

    /// Excludes other syncs of these logs' files. Linux reports a write error to only one of the
    /// fsyncs on a descriptor, so a concurrent one could succeed without the data. Sorts
    /// `partitions` into the lock order.
    pub(crate) fn lock_syncs<'a>(partitions: &mut Vec<&'a Arc<Self>>) -> Vec<MutexGuard<'a, ()>> {
        partitions.sort_unstable_by_key(|partition| Arc::as_ptr(partition));
        partitions.dedup_by_key(|partition| Arc::as_ptr(partition));
        partitions.iter().map(|partition| partition.sync_lock.lock()).collect()
    }

    /// Takes the pending sync work, or returns `None` if there is none. Called by the sync thread
    /// of `directory_id`; if the partition has moved, it is queued in its new directory instead.
    pub fn take_sync(self: &Arc<Self>, directory_id: DirectoryId) -> Option<TakenSync> {
        // Clear the flag before locking: a later append queues the partition again, and an earlier
        // one is covered by this work.
        self.queued.store(false, Ordering::Release);
        let appender = self.appender.lock();
        if self.directory().id() != directory_id {
            drop(appender);
            self.queue_sync();
            return None;
        }
        let mut appender = self.reopen_for_sync(appender)?;
        let end_offset = appender.log.view().log_end;
        appender.journal.log_sync_taken(end_offset);
        self.take_log_sync(appender)
    }

    /// As [`Partition::take_sync`], for a checkpoint of the journal in `directory`.
    pub(crate) fn take_for_checkpoint(self: &Arc<Self>, directory: &LogDir) -> Option<TakenSync> {
        let appender = self.appender.lock();
        // A move has synced everything.
        if self.directory().id() != directory.id() {
            return None;
        }
        let mut appender = self.reopen_for_sync(appender)?;
        if appender.log.has_unsynced_besides_appends() {
            // Later appends depend on this work, so the sync thread must wait for it.
            appender.journal.require_log_sync();
        }
        self.take_log_sync(appender)
    }

    fn reopen_for_sync<'a>(
        &self,
        mut appender: MutexGuard<'a, Appender>,
    ) -> Option<MutexGuard<'a, Appender>> {
        let Err(error) = appender.log.reopen_for_sync() else { return Some(appender) };
        let relies_on_journal = appender.relies_on_journal();
        drop(appender);
        if is_resource_exhausted(&error) {
            self.count_sync_retry();
        } else if relies_on_journal {
            // Otherwise a checkpoint would retire the only durable copy of its batches.
            self.fail_directory("reopening the active segment of", &error);
        } else {
            self.fail("reopening the active segment", &error);
        }
        None
    }

    fn take_log_sync(&self, mut appender: MutexGuard<'_, Appender>) -> Option<TakenSync> {
        let directory = self.directory.load_full();
        let is_new = appender.journal.is_new_log;
        // All else is synced already, as when the sync of the directory was deferred.
        let only_directory = is_new.then(|| SyncWork {
            files: Vec::new(),
            directories: Vec::new(),
            end: appender.log.view().log_end,
            sealed_to: appender.log.active_base_offset(),
        });
        let work = appender.log.take_sync_work().or(only_directory);
        let new_log = is_new.then(|| self.path());
        let appended_bytes = appender.appended_bytes;
        appender.sync_taken_bytes = appended_bytes;
        // After a failed fsync there is no work either, but nothing has become durable.
        if work.is_none() && self.is_offline() {
            drop(appender);
            self.release_waiters();
        } else if work.is_none() {
            self.sync_retries.store(0, Ordering::Relaxed);
            let end_offset = appender.log.recovery_point();
            let visible = self.visible_at(&mut appender, end_offset);
            drop(appender);
            self.advance_synced_offset(end_offset, visible, appended_bytes);
        }
        work.map(|work| TakenSync { work, directory, new_log, appended_bytes })
    }

    /// Completes a sync: advances the offsets, and releases the responses and fetches that waited
    /// for it.
    pub fn synced(self: &Arc<Self>, taken: &TakenSync) {
        let end_offset = taken.work.end;
        let mut appender = self.appender.lock();
        self.sync_retries.store(0, Ordering::Relaxed);
        let seals_segments = appender.log.seals_segments(&taken.work);
        appender.log.mark_synced(&taken.work);
        if seals_segments {
            self.list_segments(&appender);
        }
        let visible = self.visible_at(&mut appender, end_offset);
        if std::mem::take(&mut appender.retention_waits) {
            self.emit(PartitionEvent::RetentionUnblocked);
        }
        drop(appender);
        if seals_segments {
            // The records are durable even if this takes the directory offline.
            let _ = self.directory().sync_manifest();
        }
        self.advance_synced_offset(end_offset, visible, taken.appended_bytes);
        if seals_segments {
            self.request_tiering();
        }
    }

    /// Handles a sync whose files succeeded but whose directory fsync failed for lack of file
    /// descriptors or disk space. No pages were dropped, so the directories are added to the next
    /// sync.
    pub(crate) fn defer_sync(&self, taken: &TakenSync) {
        let mut appender = self.appender.lock();
        // If the partition has moved, the move synced everything and the old paths are gone.
        if Arc::ptr_eq(&self.directory(), &taken.directory) {
            appender.log.defer_directory_syncs(taken.work.directories.iter().cloned());
        }
        drop(appender);
        self.count_sync_retry();
    }

    /// Returns how often the current sync has been deferred, or 0 if no retry is needed.
    pub(crate) fn sync_retries(&self) -> u32 {
        let retries = self.sync_retries.load(Ordering::Relaxed);
        if retries == 0 || self.check_open().is_err() { 0 } else { retries }
    }

    /// Returns true while a sync keeps being deferred.
    pub(super) fn sync_is_stalled(&self) -> bool {
        self.sync_retries.load(Ordering::Relaxed) >= RETRIES_UNTIL_STALLED
    }

    pub(super) fn release_sync_waiters(&self, is_released: impl Fn(Offset) -> bool) {
        let mut waiters = self.sync_waiters.lock();
        waiters.retain(|(end_offset, waiter)| {
            let release = is_released(*end_offset);
            if release {
                waiter.release();
            }
            !release
        });
    }

    fn count_sync_retry(&self) {
        let retries = self.sync_retries.load(Ordering::Relaxed).saturating_add(1);
        self.sync_retries.store(retries, Ordering::Relaxed);
        if retries == RETRIES_UNTIL_STALLED {
            error!(partition = %self.name(), "cannot sync the log: disk full or out of file descriptors; rejecting appends until a retry succeeds");
        }
        // A coordinator keeps waiting: after an error it would reload its log and act on records
        // that are not durable.
        if self.sync_is_stalled() && self.sync_lane == SyncLane::Clients {
            self.release_sync_waiters(|_| true);
        }
    }
}

/// Counts the partitions whose appends a response waits for (Kafka's `DelayedProduce`).
///
/// The response future owns the waiter. Each partition holds a reference until the appended offset
/// is synced or the partition fails, and the last release wakes the future. The waiter carries no
/// results: the future reads the outcome from each partition afterwards.
#[derive(Debug, Default)]
pub struct SyncWaiter {
    pending: AtomicUsize,
    waker: Mutex<Option<Waker>>,
}

impl SyncWaiter {
    pub fn new() -> Arc<Self> {
        Arc::default()
    }

    /// Adds a pending partition. Must be called before the partition stores the waiter.
    pub fn add(&self) {
        self.pending.fetch_add(1, Ordering::AcqRel);
    }

    /// Releases one pending partition, and wakes the task if it was the last.
    pub fn release(&self) {
        if self.pending.fetch_sub(1, Ordering::AcqRel) == 1
            && let Some(waker) = self.waker.lock().take()
        {
            waker.wake();
        }
    }

    pub fn is_complete(&self) -> bool {
        self.pending.load(Ordering::Acquire) == 0
    }

    /// Completes once no partition is pending. Cancel safe; only one task may wait at a time.
    pub async fn completed(&self) {
        poll_fn(|context| {
            if self.is_complete() {
                return Poll::Ready(());
            }
            *self.waker.lock() = Some(context.waker().clone());
            // Check again: a release between the first check and the registration woke no task.
            if self.is_complete() { Poll::Ready(()) } else { Poll::Pending }
        })
        .await;
    }
}

impl Partition {
    /// Lists the durable segments. Until the next call succeeds, a failure only leaves the loss of
    /// the newest ones undetected. Does not sync.
    pub fn list_segments(&self, appender: &Appender) {
        if let Err(error) = self.write_segment_list(appender)
            && !is_resource_exhausted(&error)
            && !is_path_error(&error)
        {
            self.directory().fail(&format!("writing the partition manifest failed: {error}"));
        }
    }

    /// Must precede any change of the segments that begin below `end`. Blocks.
    pub(crate) fn unlist_segments_below(&self, end: Offset) -> io::Result<()> {
        let mut appender = self.lock();
        appender.log.unlist_segments_below(end);
        self.write_segment_list(&appender)?;
        drop(appender);
        self.directory().sync_manifest()
    }

    /// Lists all segments again, once their replacements are in place.
    pub(crate) fn relist_segments(&self) {
        let mut appender = self.lock();
        appender.log.relist_segments();
        self.list_segments(&appender);
    }

    fn write_segment_list(&self, appender: &Appender) -> io::Result<()> {
        let segments = appender.log.durable_segments();
        self.directory().manifest().list_segments(self.topic.id, &self.name(), &segments)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn the_waiter_completes_when_the_last_partition_is_synced() {
        let waiter = SyncWaiter::new();
        waiter.add();
        waiter.add();
        let response = highwater_env::spawn({
            let waiter = Arc::clone(&waiter);
            async move { waiter.completed().await }
        });
        waiter.release();
        assert!(!waiter.is_complete());
        waiter.release();
        response.await.unwrap();
    }

    #[tokio::test]
    async fn a_waiter_without_partitions_completes_immediately() {
        SyncWaiter::new().completed().await;
    }
}
