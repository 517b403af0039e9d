//! The thread that deletes unused objects, so that no takeover waits for a deletion.
//!
//! Everything is deleted only after a delay, so that a command can finish reading from an earlier
//! summary, and not while an export needs it. What an incarnation leaves is deleted by the next
//! leaders and by the controller, which deletes the closed write-ahead logs that no partition
//! needs.

use std::collections::{BTreeSet, VecDeque};
use std::io;
use std::sync::Arc;
use std::sync::mpsc::{Receiver, RecvTimeoutError};
use std::time::Duration;

use highwater_broker_partitions::dynamic_config::DynamicConfig;
use highwater_broker_partitions::registry::PartitionRegistry;
use highwater_env::{Clock, Mistake};
use highwater_metadata::etcd::{Incarnation, Kept};
use highwater_metadata::records::MetadataRecord;
use highwater_metadata::{Image, MetadataStore};
use highwater_observe::{LogInterval, warn};
use highwater_storage::remote::wal::{self, SummaryId, WalId};
use highwater_storage::remote::{RemoteStorage, Store, WalStore};

use super::{CHECK_INTERVAL, Worker};
use crate::wal::{StopOnDrop, Wal};

/// The most segments whose names are kept during an export.
const POSTPONED_MAX: usize = 100_000;

/// A broker that has been fenced may still insert an object after its log has been deleted.
const ROW_SWEEP_INTERVAL: Duration = Duration::from_secs(3_600);

/// What the summary thread reports. Times are on the broker's monotonic clock.
#[derive(Debug)]
pub(super) enum Unused {
    Replaced(Replaced),
    /// Partitions have changed, so a write-ahead log may no longer be needed.
    Wals {
        since: Duration,
    },
}

/// What one summary has replaced.
#[derive(Debug)]
pub(super) struct Replaced {
    pub(super) summary: SummaryId,
    /// The first object of the write-ahead log that the summary needs.
    pub(super) next_object: u64,
    /// The segments that only earlier summaries refer to.
    pub(super) segments: Vec<String>,
    pub(super) committed_at: Duration,
}

/// Its methods block.
pub(super) struct Cleanup {
    clock: Arc<dyn Clock>,
    wal: Arc<Wal>,
    storage: Arc<RemoteStorage>,
    registry: Arc<PartitionRegistry>,
    metadata: Arc<MetadataStore>,
    dynamic_config: Arc<DynamicConfig>,
    /// Oldest first.
    replaced: VecDeque<Replaced>,
    /// The write-ahead log before this summary has been deleted.
    deleted_before: Option<SummaryId>,
    /// The objects below this number may still be in the WAL store.
    rows_end: Option<u64>,
    /// When the WAL store is next searched for the objects of logs that have ended.
    next_row_sweep: Duration,
    /// The first change of partitions since the last sweep.
    unswept_since: Option<Duration>,
}

impl Cleanup {
    pub(super) fn new(worker: &Worker, dynamic_config: Arc<DynamicConfig>) -> Self {
        Self {
            clock: Arc::clone(&worker.env.clock),
            wal: Arc::clone(&worker.wal),
            storage: Arc::clone(&worker.storage),
            registry: Arc::clone(&worker.registry),
            metadata: Arc::clone(&worker.metadata),
            dynamic_config,
            replaced: VecDeque::new(),
            deleted_before: None,
            rows_end: None,
            next_row_sweep: Duration::ZERO,
            unswept_since: None,
        }
    }

    /// Runs until the summary thread has ended.
    pub(super) fn run(mut self, reports: &Receiver<Unused>) {
        let _stop = StopOnDrop(Arc::clone(&self.wal));
        let warnings = LogInterval::<60>::new();
        loop {
            let receive = |step| match reports.recv_timeout(step) {
                Err(RecvTimeoutError::Timeout) => None,
                received => Some(received),
            };
            let received = self.wal.incarnation.clock().block_for(CHECK_INTERVAL, receive);
            let Ok(first) = received.transpose() else { return };
            for unused in first.into_iter().chain(reports.try_iter()) {
                match unused {
                    Unused::Replaced(replaced) => self.replaced.push_back(replaced),
                    Unused::Wals { since } => _ = self.unswept_since.get_or_insert(since),
                }
            }
            if let Err(error) = self.delete_due()
                && !self.wal.incarnation.ended().is_requested()
                && warnings.is_due(self.clock.monotonic().as_secs())
            {
                warn!(%error, "failed to delete unused objects; retrying");
            }
        }
    }

    fn delete_due(&mut self) -> io::Result<()> {
        let delay_ms = self.dynamic_config.get().topic_defaults.file_delete_delay_ms;
        let delay = Duration::from_millis(delay_ms.unsigned_abs());
        let now = self.clock.monotonic();
        let is_due = |since: Duration| now.saturating_sub(since) >= delay;
        let due = self.replaced.partition_point(|replaced| is_due(replaced.committed_at));
        let mut result = self.delete_replaced(due);
        if self.registry.is_controller() && self.unswept_since.is_some_and(is_due) {
            let store = &self.storage.store;
            let swept = delete_unused_wals(store, &self.wal.incarnation, &self.metadata);
            self.unswept_since.take_if(|_| matches!(swept, Ok(Sweep::Done)));
            self.next_row_sweep = Duration::ZERO;
            result = result.and(swept.map(drop));
        }
        result.and(self.metadata.delete_old_entries()).and(self.delete_rows(now))
    }

    /// Waits until the WAL store is in use, so that its outage delays no other deletion.
    fn delete_rows(&mut self, now: Duration) -> io::Result<()> {
        let store = &self.storage.store;
        let Some(wal_store) = store.wal_store() else { return Ok(()) };
        if !self.wal.attachment.is_attached() {
            return Ok(());
        }
        if let Some(end) = self.rows_end {
            wal_store.delete_below(store, self.wal.incarnation.wal(), end)?;
            self.rows_end = None;
        }
        if self.registry.is_controller() && now >= self.next_row_sweep {
            delete_unused_rows(store, wal_store, &self.wal.incarnation)?;
            self.next_row_sweep = now + ROW_SWEEP_INTERVAL;
        }
        Ok(())
    }

    /// Deletes what the oldest `count` summaries have replaced. A failed call can be repeated.
    fn delete_replaced(&mut self, count: usize) -> io::Result<()> {
        let Some(newest) = self.replaced.range(..count).next_back() else { return Ok(()) };
        let kept = self.wal.incarnation.kept_for_export().map_err(io::Error::other)?;
        // Summaries go before segments, so that every summary in the store is complete.
        if kept != Kept::Everything && self.deleted_before < Some(newest.summary) {
            wal::delete_replaced(&self.storage.store, newest.summary, newest.next_object)?;
            self.deleted_before = Some(newest.summary);
            self.rows_end = Some(newest.next_object);
        }
        if kept != Kept::Nothing {
            self.postpone(count);
            return Ok(());
        }
        for _ in 0..count {
            self.storage.delete_now(&self.replaced[0].segments)?;
            self.replaced.pop_front();
        }
        Ok(())
    }

    /// Joins the oldest `count` entries. Segments beyond the limit are left to the daily sweeps.
    fn postpone(&mut self, count: usize) {
        let joined = self.replaced.drain(..count).reduce(|mut earlier, mut later| {
            later.segments.truncate(POSTPONED_MAX.saturating_sub(earlier.segments.len()));
            earlier.segments.append(&mut later.segments);
            Replaced { segments: earlier.segments, ..later }
        });
        joined.into_iter().for_each(|joined| self.replaced.push_front(joined));
    }
}

#[derive(Clone, Copy, Debug)]
pub(super) enum Sweep {
    Done,
    /// An export is reading the logs.
    Postponed,
}

/// The order of the reads makes this safe. A log has its key before its first object, and is closed
/// before it becomes the source WAL of its broker's partitions. Blocks.
pub(super) fn delete_unused_wals(
    store: &Store,
    incarnation: &Incarnation,
    metadata: &MetadataStore,
) -> io::Result<Sweep> {
    if is_exporting(incarnation)? {
        return Ok(Sweep::Postponed);
    }
    let stored = wal::list(store)?;
    let view = incarnation.view().map_err(io::Error::other)?;
    metadata.catch_up().map_err(io::Error::other)?;
    let mut unused: BTreeSet<WalId> = stored.into_iter().chain(view.wals.keys().copied()).collect();
    unused.retain(|id| !view.wal(*id).is_open);
    remove_needed(&mut unused, &metadata.image());
    // Such a folder stays listed, and must not cause an entry in every sweep.
    for id in unused.clone().into_iter().filter(|id| !view.wals.contains_key(id)) {
        if !wal::has_objects(store, id)? {
            store.remove_unfinished(&id.to_string())?;
            unused.remove(&id);
        }
    }
    if unused.is_empty() {
        return Ok(Sweep::Done);
    }
    // A registration that is still in flight can no longer be committed after this entry.
    if !Mistake::SweepWalsWithoutEntry.is_planted() {
        metadata.append(vec![MetadataRecord::NoOp]).map_err(io::Error::other)?;
    }
    if !Mistake::SweepWalsWithOldImage.is_planted() {
        remove_needed(&mut unused, &metadata.image());
    }
    // An export that has begun meanwhile may be from before the last adoption.
    if is_exporting(incarnation)? {
        return Ok(Sweep::Postponed);
    }
    for id in unused {
        // The key goes first, which tells a broker that is still reading the log to start over.
        if let Some(key) = view.wals.get(&id) {
            incarnation.forget_wal(id, key).map_err(io::Error::other)?;
        }
        wal::delete(store, id)?;
    }
    Ok(Sweep::Done)
}

fn is_exporting(incarnation: &Incarnation) -> io::Result<bool> {
    incarnation.kept_for_export().map(|kept| kept == Kept::Everything).map_err(io::Error::other)
}

/// A log has its key before its first object, and its summary in the bucket until it is deleted.
/// Blocks.
pub(super) fn delete_unused_rows(
    store: &Store,
    wal_store: &WalStore,
    incarnation: &Incarnation,
) -> io::Result<()> {
    let stored = wal_store.wals(store)?;
    let view = incarnation.view().map_err(io::Error::other)?;
    for id in stored.into_iter().filter(|id| !view.wals.contains_key(id)) {
        if !wal::has_objects(store, id)? {
            wal_store.delete_below(store, id, u64::MAX)?;
        }
    }
    Ok(())
}

fn remove_needed(wals: &mut BTreeSet<WalId>, image: &Image) {
    for broker in image.brokers.values().filter(|broker| !broker.fenced) {
        wals.remove(&broker.wal());
    }
    for partition in image.topics.values().flat_map(|topic| &topic.partitions) {
        if let Some(source_wal) = partition.source_wal()
            && !Mistake::SweepSourceWals.is_planted()
        {
            wals.remove(&source_wal);
        }
    }
}
