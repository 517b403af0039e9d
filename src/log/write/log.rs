//! The mutable state of one partition's log (Kafka's `UnifiedLog`).
//!
//! A [`Log`] has one owner at a time, which holds the partition's lock; readers use a [`LogView`].
//! This file has the state, syncing and closing. The sibling modules add appending and retention,
//! and `recovery::open` adds opening.

use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use highwater_config::TopicSettings;
use highwater_env::{Env, File, FileSystem, OpenMode};
use highwater_observe::{Health, warn};
use highwater_storage::ListedSegment;
use highwater_types::{
    Offset, ProducerEpoch, ProducerId, ProducerIdAndEpoch, Timestamp, TopicId, TransactionVersion,
};

use super::directory_sync::{Unsynced, sync_or_drop_cache};
use super::interim_snapshot::InterimSnapshots;
use super::remote::RemotePart;
use super::retention::{AppendBound, PendingDeletion};
use crate::error::AppendError;
use crate::leader_epochs::LeaderEpochCache;
use crate::producer_state::memory::{Eviction, IdleCensus};
use crate::producer_state::snapshots::{self, SnapshotBatches};
use crate::producer_state::unreplicated::UnreplicatedTxns;
use crate::producer_state::verification::StaleEpoch;
use crate::producer_state::{ProducerState, ProducerStateEntry};
use crate::read::view::{LogView, gaps_below, index_gap_bytes_max};
use crate::segment::active::ActiveSegment;
use crate::segment::{FileKind, SegmentList, file_name};
use crate::tail::TailWriter;
use crate::validation::VerificationGuard;

/// One partition's log, owned by its appender.
#[derive(Debug)]
pub struct Log {
    pub(crate) env: Env,
    pub(crate) directory: Arc<Path>,
    pub(crate) topic_id: TopicId,
    pub(crate) settings: Arc<TopicSettings>,
    /// An earlier cleanup policy may have left gaps below this offset.
    pub(crate) formerly_compacted_to: Offset,
    pub(crate) segments: Arc<SegmentList>,
    pub(crate) active: ActiveSegment,
    pub(crate) tail: TailWriter,
    pub(crate) log_start_offset: Offset,
    pub(crate) log_end_offset: Offset,
    pub(crate) leader_epoch_cache: Arc<LeaderEpochCache>,
    /// The content of `leader-epoch-checkpoint`.
    pub(crate) checkpointed_epochs: Arc<LeaderEpochCache>,
    /// That file also has epochs that start at or beyond the offset at which the log was opened.
    pub(crate) has_stale_epochs: bool,
    pub(crate) producer_state: ProducerState,
    pub(crate) unreplicated_txns: UnreplicatedTxns,
    pub(crate) recovery_point: Offset,
    /// Segments that end at or below this offset are sealed and fully synced, including their
    /// producer snapshots.
    pub(crate) sealed_synced_offset: Offset,
    pub(crate) unsynced: Unsynced,
    /// `partition.metadata` is on disk, or is not needed.
    pub(crate) has_metadata: bool,
    /// The directory is never opened again, so it needs no leader epoch checkpoint.
    pub(crate) is_cache: bool,
    /// The directory is new, and its parent may not have been synced.
    pub(crate) directory_is_new: bool,
    /// A producer snapshot at this offset is on disk.
    pub(crate) snapshot_offset: Option<Offset>,
    /// What the snapshots at the boundaries of segments hold.
    pub(crate) snapshot_batches: SnapshotBatches,
    /// The disk was too full for the producer snapshot at the active segment's base offset.
    pub(crate) lacks_base_snapshot: bool,
    pub(crate) interim_snapshots: InterimSnapshots,
    /// As of the last retention pass.
    pub(crate) append_bound: AppendBound,
    /// `.deleted` files that await deletion.
    pub(crate) pending_deletions: Vec<PendingDeletion>,
    /// Set after a fatal write error; all further appends fail.
    pub(crate) failure: Option<Failure>,
    pub(crate) view: Arc<LogView>,
    pub(crate) first_damaged_offset: Option<Offset>,
    /// The segments that begin below this offset may be replaced, so the manifest must not list
    /// them.
    pub(crate) unlisted_below: Offset,
    /// Set if the log has a tier manifest.
    pub(crate) remote: Option<Box<RemotePart>>,
}

#[derive(Debug)]
pub(crate) struct Failure {
    kind: io::ErrorKind,
    message: String,
}

/// The files written since the last sync, and the log end offset at that moment.
#[derive(Debug)]
pub struct SyncWork {
    /// Files to sync, in order.
    pub files: Vec<Arc<dyn File>>,
    /// Directories to sync after the files.
    pub directories: Vec<PathBuf>,
    /// All offsets below this one are durable once the files and directories are synced.
    pub end: Offset,
    /// Segments below this offset are sealed, and their remaining files are included.
    pub sealed_to: Offset,
}

/// The state of a producer, for DescribeProducers.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[expect(missing_docs, reason = "fields are named as in Kafka's DescribeProducers")]
pub struct ActiveProducer {
    pub id: ProducerId,
    pub epoch: ProducerEpoch,
    /// −1 if only a marker of this epoch was seen.
    pub last_sequence: i32,
    pub last_timestamp: Timestamp,
    /// −1 before the first marker.
    pub coordinator_epoch: i32,
    pub transaction_start: Option<Offset>,
}

impl ActiveProducer {
    fn of(id: ProducerId, producer: &ProducerStateEntry) -> Self {
        Self {
            id,
            epoch: producer.epoch,
            last_sequence: producer.recent_batches.last().map_or(-1, |batch| batch.last_sequence),
            last_timestamp: producer.last_timestamp,
            coordinator_epoch: producer.coordinator_epoch,
            transaction_start: producer.transaction_first_offset,
        }
    }
}

impl Log {
    /// The newest view.
    pub fn view(&self) -> &Arc<LogView> {
        &self.view
    }

    /// The base offset of the first damaged batch that recovery found and kept.
    pub fn first_damaged_offset(&self) -> Option<Offset> {
        self.first_damaged_offset
    }

    /// The local segments that no crash can remove or shorten, for the partition manifest. A log
    /// that has never rolled has none, because its entry there implies its first segment.
    pub fn durable_segments(&self) -> Vec<ListedSegment> {
        if self.sealed_synced_offset == Offset::ZERO {
            return Vec::new();
        }
        let durable = self.unlisted_below..=self.sealed_synced_offset;
        let active = (!self.active.lacks_log_file()).then_some(&self.segments.active);
        let segments = self.segments.local().iter().chain(active);
        let segments = segments.filter(|segment| durable.contains(&segment.base_offset));
        let listed = segments.map(|segment| ListedSegment {
            base_offset: segment.base_offset,
            len_bytes: if segment.base_offset < *durable.end() { segment.sealed_len } else { 0 },
        });
        listed.collect()
    }

    /// Leaves the segments that begin below `end` out of [`Log::durable_segments`], until
    /// [`Log::relist_segments`].
    pub fn unlist_segments_below(&mut self, end: Offset) {
        self.unlisted_below = self.unlisted_below.max(end);
    }

    /// Declares that recovery would find the current segments.
    pub fn relist_segments(&mut self) {
        self.unlisted_below = Offset::ZERO;
    }

    pub fn active_base_offset(&self) -> Offset {
        self.segments.active.base_offset
    }

    /// Takes what must be synced to make the log durable up to its end offset; `None` if nothing
    /// was written since the last call. Does not block.
    pub fn take_sync_work(&mut self) -> Option<SyncWork> {
        // An idle log has closed its files; reopen the active segment. If that fails, nothing may
        // count as synced.
        let log =
            if self.unsynced.active { Some(Arc::clone(self.active.log().ok()?)) } else { None };
        let Unsynced { mut files, mut directories, .. } = std::mem::take(&mut self.unsynced);
        if let Some(aborted) = self.active.txn_index.take_unsynced() {
            files.push(aborted.file);
            directories.extend(aborted.is_new.then(|| self.directory.to_path_buf()));
        }
        files.extend(log);
        directories.dedup();
        if files.is_empty() && directories.is_empty() {
            return None;
        }
        let sealed_to = self.active_base_offset();
        Some(SyncWork { files, directories, end: self.log_end_offset, sealed_to })
    }

    /// The `.log` of the active segment, if it is open.
    pub fn active_file(&self) -> Option<Arc<dyn File>> {
        self.active.log_if_open()
    }

    /// True if a sync has more to do than the appends to the active segment.
    pub fn has_unsynced_besides_appends(&self) -> bool {
        !self.unsynced.files.is_empty()
            || !self.unsynced.directories.is_empty()
            || self.active.txn_index.is_unsynced()
    }

    /// True if `work` completes the sync of a sealed segment.
    pub fn seals_segments(&self, work: &SyncWork) -> bool {
        work.sealed_to > self.sealed_synced_offset
    }

    /// Records that `work` has been synced, and advances the recovery point to its end.
    pub fn mark_synced(&mut self, work: &SyncWork) {
        self.recovery_point = self.recovery_point.max(work.end.min(self.log_end_offset));
        self.sealed_synced_offset = self.sealed_synced_offset.max(work.sealed_to);
    }

    /// Syncs everything on the calling thread. Blocks; a failure is fatal.
    pub fn sync(&mut self) -> io::Result<()> {
        // Reopen here to report a failure: `take_sync_work` would return `None`, which looks like
        // success.
        self.reopen_for_sync()?;
        let Some(work) = self.take_sync_work() else { return Ok(()) };
        work.files.iter().for_each(|file| file.begin_sync());
        work.files.iter().try_for_each(|file| sync_or_drop_cache(file.as_ref()))?;
        work.directories.iter().try_for_each(|path| self.env.files.sync_dir(path))?;
        self.mark_synced(&work);
        Ok(())
    }

    /// The first offset that is not known to be durable.
    pub fn recovery_point(&self) -> Offset {
        self.recovery_point
    }

    pub fn set_settings(&mut self, settings: Arc<TopicSettings>) {
        if self.settings.cleanup_policy.compact {
            self.formerly_compacted_to = self.log_end_offset;
        }
        self.settings = settings;
    }

    /// Raises the log start offset, at most to the log end offset, for DeleteRecords. Returns true
    /// if it changed. The next [`Log::apply_retention`] deletes the segments below it.
    pub fn raise_log_start_offset(&mut self, to: Offset) -> bool {
        let to = to.min(self.log_end_offset);
        if to <= self.log_start_offset {
            return false;
        }
        self.log_start_offset = to;
        self.leader_epoch_cache =
            Arc::new(self.leader_epoch_cache.truncated(to, Offset::new(i64::MAX)));
        self.publish();
        true
    }

    /// Starts transaction verification for a producer whose first batch has this sequence number
    /// (Kafka's `maybeStartTransactionVerification`). Returns the guard that the append must
    /// present once the coordinator has confirmed, or `None` if the transaction is already open
    /// here.
    pub fn start_verification(
        &mut self,
        producer: ProducerIdAndEpoch,
        sequence: i32,
        version: TransactionVersion,
        now: Timestamp,
    ) -> Result<Option<VerificationGuard>, StaleEpoch> {
        self.producer_state.start_verification(producer, sequence, version, now)
    }

    /// Cancels the verification with this guard after the coordinator has rejected it.
    pub fn cancel_verification(&mut self, producer: ProducerId, guard: VerificationGuard) {
        self.producer_state.verifications.cancel(producer, guard);
    }

    /// The first offset of the oldest transaction that is open or whose marker is not below
    /// `high_watermark`; `None` if there is none. This bounds the last stable offset. It never
    /// decreases, and is never below the log start offset.
    pub fn first_unstable_offset(&mut self, high_watermark: Offset) -> Option<Offset> {
        let unreplicated_txns = self.unreplicated_txns.first_unstable_offset(high_watermark);
        let first =
            self.producer_state.first_unstable_offset().into_iter().chain(unreplicated_txns).min();
        first.map(|first| self.clamp_to_log(first))
    }

    /// A transaction may have begun below the log start offset, and a corrupt batch may claim any
    /// offset.
    fn clamp_to_log(&self, offset: Offset) -> Offset {
        offset.max(self.log_start_offset).min(self.log_end_offset)
    }

    pub fn oldest_transaction_last_write(&self) -> Option<Timestamp> {
        self.producer_state.oldest_transaction_last_write()
    }

    /// Drops the state of producers that have been idle for `idle_ms`.
    pub fn expire_producers(&mut self, now: Timestamp, idle_ms: i64) {
        self.producer_state.expire(now, idle_ms);
    }

    /// Adds this log's producers to a census. Linear in the number of producers.
    pub fn count_idle_producers(&self, census: &mut IdleCensus) {
        census.count(&self.producer_state);
    }

    pub fn evict_producers(&mut self, eviction: &mut Eviction) {
        self.producer_state.evict_selected(eviction);
    }

    /// Reports to `health` the damage that recovery has found, and any that readers find later.
    pub fn report_to(&self, health: &Arc<Health>) {
        for (_, segment) in self.segments.iter_from(Offset::NONE) {
            segment.files.report_to(health);
        }
    }

    pub fn file_system(&self) -> Arc<dyn FileSystem> {
        Arc::clone(&self.env.files)
    }

    /// All producers with state in this log, in id order.
    pub fn active_producers(&self) -> Vec<ActiveProducer> {
        let producers = self.producer_state.sorted();
        producers.map(|(id, producer)| ActiveProducer::of(id, &producer)).collect()
    }

    /// False if a batch of this producer is accepted with any sequence number.
    pub fn has_producer(&self, id: ProducerId) -> bool {
        self.producer_state.get(id).is_some()
    }

    /// The state of a producer that has an open transaction.
    pub fn producer_in_transaction(&self, id: ProducerId) -> Option<ActiveProducer> {
        let producer = ActiveProducer::of(id, &self.producer_state.get_or_unknown(id));
        producer.transaction_start.map(|_| producer)
    }

    /// Drops the cached tail; reads go to the files until new batches are cached.
    pub fn drop_tail(&mut self) {
        self.tail.clear();
        self.publish();
    }

    /// Releases the resources of an idle log: its tail cache and, once everything is durable, its
    /// files. Reads reopen the files on demand. Returns true if everything was released. Costs a
    /// few system calls.
    pub fn release_idle(&mut self) -> bool {
        self.tail.release_memory();
        self.view.close_files();
        // A pending fsync must use the descriptor that was written through, so that it sees write
        // errors. With `os` durability no fsync is pending.
        let can_close = self.may_close_files();
        if can_close && let Err(error) = self.active.release_files() {
            warn!(directory = %self.directory.display(), %error, "failed to release the active segment's preallocated disk space; no records are affected");
        }
        self.publish();
        can_close
    }

    /// Writes the final index entries and a producer snapshot, syncs everything and closes all
    /// files. Blocks. The log remains usable for reads and appends.
    pub fn close(&mut self) -> io::Result<()> {
        self.check_not_failed()?;
        self.save_rebuilt_indexes();
        if self.active.is_dirty() {
            self.ensure_txn_index_file()?;
            let finished = self.active.finish()?;
            self.unsynced.files.extend(finished);
            self.unsynced.directories.push(self.directory.to_path_buf());
        }
        self.take_producer_snapshot()?;
        self.prune_interim_snapshots(0)?;
        if self.leader_epoch_cache != self.checkpointed_epochs && !self.is_cache {
            self.save_leader_epochs()?;
        }
        self.sync()?;
        self.recovery_point = self.log_end_offset;
        self.sealed_synced_offset = self.active_base_offset();
        self.view.close_files();
        self.active.release_files()
    }

    /// Writes a producer snapshot at the log end offset, unless one exists or the log is empty.
    pub(crate) fn take_producer_snapshot(&mut self) -> io::Result<()> {
        let at = self.log_end_offset;
        // This snapshot is permanent, even if it replaces an interim one.
        self.interim_snapshots.offsets.retain(|interim| *interim != at);
        if self.snapshot_offset == Some(at) || at == Offset::ZERO {
            return Ok(());
        }
        let file = self.write_snapshot(self.snapshot_batches)?;
        self.unsynced.files.push(file);
        self.unsynced.directories.push(self.directory.to_path_buf());
        self.snapshot_offset = Some(at);
        Ok(())
    }

    /// Writes a snapshot at the log end offset, and returns the unsynced file.
    pub(crate) fn write_snapshot(&self, batches: SnapshotBatches) -> io::Result<Arc<dyn File>> {
        let path = self.snapshot_path(self.log_end_offset);
        let file = self.env.files.open(&path, OpenMode::CreateOrTruncate)?;
        snapshots::write(file.as_ref(), &self.producer_state, batches)?;
        Ok(file)
    }

    pub(crate) fn snapshot_path(&self, at: Offset) -> PathBuf {
        self.directory.join(file_name(at, FileKind::Snapshot))
    }

    /// Publishes the current state to readers. Costs one allocation; the rest of a view is shared.
    pub(crate) fn publish(&mut self) {
        assert!(
            self.log_start_offset <= self.log_end_offset,
            "the log start offset is above the log end offset"
        );
        assert!(
            self.recovery_point <= self.log_end_offset,
            "the recovery point is above the log end offset"
        );
        assert!(
            self.active_base_offset() <= self.log_end_offset,
            "the active segment begins above the log end offset"
        );
        let first_open = self.producer_state.first_unstable_offset();
        self.view = Arc::new(LogView {
            log_start: self.log_start_offset,
            log_end: self.log_end_offset,
            first_open: first_open.map(|first| self.clamp_to_log(first)),
            segments: Arc::clone(&self.segments),
            active_len: self.active.position,
            active_largest: self.active.largest,
            tail: Arc::clone(self.tail.tail()),
            gaps_below: gaps_below(&self.settings, self.formerly_compacted_to),
            tiered_end: self.tiered_end(),
            index_gap_bytes_max: index_gap_bytes_max(&self.settings),
            leader_epoch_cache: Arc::clone(&self.leader_epoch_cache),
        });
    }

    /// True if the active segment's file still exists with all its bytes, and so was not deleted or
    /// truncated externally. Costs a system call.
    pub fn is_active_file_intact(&self) -> io::Result<bool> {
        if self.active.lacks_log_file() {
            return Ok(true);
        }
        let stat = self.env.files.stat(&self.segments.active.files.path(FileKind::Log))?;
        Ok(stat.is_some_and(|stat| stat.len_bytes >= self.active.position))
    }

    /// Fails the log because its files are unusable. All further appends return `error`.
    pub fn mark_failed(&mut self, error: &io::Error) {
        self.failure.get_or_insert(Failure { kind: error.kind(), message: error.to_string() });
    }

    /// Returns the error with which the log has failed, if it has.
    pub(crate) fn check_not_failed(&self) -> io::Result<()> {
        let Some(Failure { kind, message }) = &self.failure else { return Ok(()) };
        Err(io::Error::new(*kind, message.clone()))
    }

    pub(crate) fn fail(&mut self, error: io::Error) -> AppendError {
        self.mark_failed(&error);
        AppendError::Io(error)
    }
}
