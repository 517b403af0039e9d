//! One partition's log as its appender holds it.
//!
//! A [`Log`] has one owner at a time, who holds it under the partition's lock; readers hold a [`LogView`]. What a method does
//! lies in the file named after it: opening in `open`, appending and rolling in `append`, deleting in `retention`.

use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use super::interim_snapshot::Interim;
use super::retention::WaitingFiles;
use super::unsynced::{Unsynced, sync_or_drop_cache};
use crate::config::TopicSettings;
use crate::env::{Env, File, FileSystem};
use crate::log::error::AppendError;
use crate::log::leader_epochs::Epochs;
use crate::log::producer_state::Producers;
use crate::log::producer_state::memory::{Eviction, IdleCensus};
use crate::log::producer_state::snapshots::{self, Batches};
use crate::log::producer_state::unreplicated::Unseen;
use crate::log::producer_state::verification::StaleEpoch;
use crate::log::read::view::{LogView, index_gap_bytes_max};
use crate::log::segment::active::ActiveSegment;
use crate::log::segment::{FileKind, SegmentFiles, SegmentList};
use crate::log::tail::TailWriter;
use crate::log::validation::verification_guard::JoinGuard;
use crate::observe::Health;
use crate::types::{
    Offset, ProducerEpoch, ProducerId, ProducerIdAndEpoch, Timestamp, TopicId, TransactionVersion,
};

/// One partition's log; the appender owns it.
#[derive(Debug)]
pub struct Log {
    pub(in crate::log) env: Env,
    pub(in crate::log) directory: Arc<Path>,
    pub(in crate::log) topic_id: TopicId,
    pub(in crate::log) settings: Arc<TopicSettings>,
    pub(in crate::log) segments: Arc<SegmentList>,
    pub(in crate::log) active: ActiveSegment,
    pub(in crate::log) tail: TailWriter,
    pub(in crate::log) log_start: Offset,
    pub(in crate::log) log_end: Offset,
    pub(in crate::log) epochs: Arc<Epochs>,
    /// As in `leader-epoch-checkpoint`.
    pub(in crate::log) saved_epochs: Arc<Epochs>,
    pub(in crate::log) producers: Producers,
    pub(in crate::log) unseen: Unseen,
    pub(in crate::log) recovery_point: Offset,
    /// Segments that end at or below it are sealed, and all that sealing wrote is on disk: the producer state behind them too.
    pub(in crate::log) settled: Offset,
    pub(in crate::log) unsynced: Unsynced,
    /// `partition.metadata` is on disk.
    pub(in crate::log) has_metadata: bool,
    /// The directory was created and its name may not be on disk yet.
    pub(in crate::log) directory_is_new: bool,
    /// A producer snapshot at this offset is on disk.
    pub(in crate::log) snapshot_at: Option<Offset>,
    pub(in crate::log) interim: Interim,
    /// Files that end with `.deleted` and wait for their removal.
    pub(in crate::log) waiting: Vec<WaitingFiles>,
    /// Set when a write failed for good; nothing is appended any more.
    pub(in crate::log) failure: Option<Failure>,
    pub(in crate::log) view: Arc<LogView>,
    pub(in crate::log) first_damaged: Option<Offset>,
}

/// Why nothing is appended any more.
#[derive(Clone, Debug)]
pub(in crate::log) struct Failure {
    kind: io::ErrorKind,
    text: String,
}

impl Failure {
    pub(in crate::log) fn of(error: &io::Error) -> Self {
        Self { kind: error.kind(), text: error.to_string() }
    }

    pub(in crate::log) fn to_error(&self) -> io::Error {
        io::Error::new(self.kind, self.text.clone())
    }
}

/// Files written since the last sync, and the end of the log at that moment.
#[derive(Debug)]
pub struct SyncWork {
    /// To be synced, in order; each is a file or (for new names) nothing but its directory.
    pub files: Vec<Arc<dyn File>>,
    /// Directories with new names, to be synced after the files.
    pub directories: Vec<PathBuf>,
    /// Everything below it is durable once all of the above is synced.
    pub end: Offset,
    /// Segments below it are sealed, and what sealed them is among all that.
    pub sealed_to: Offset,
}

/// What DescribeProducers tells of a producer.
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

impl Log {
    /// The newest view.
    pub fn view(&self) -> &Arc<LogView> {
        &self.view
    }

    /// The base offset of the first damaged batch that recovery has met and kept.
    pub(crate) fn first_damaged(&self) -> Option<Offset> {
        self.first_damaged
    }

    /// Base of the segment that is appended to; it changes when a segment is sealed.
    pub fn active_base(&self) -> Offset {
        self.segments.active.base
    }

    /// Takes what must be synced to make everything up to the log end durable; `None` if nothing was written since the
    /// last call. Does not block.
    pub fn take_sync_work(&mut self) -> Option<SyncWork> {
        // One that rests must be opened again. If it cannot be, nothing may count as synced.
        let log =
            if self.unsynced.active { Some(Arc::clone(self.active.log().ok()?)) } else { None };
        let Unsynced { mut files, mut directories, .. } = std::mem::take(&mut self.unsynced);
        if let Some(aborted) = self.active.aborted.take_unsynced() {
            files.push(aborted.file);
            directories.extend(aborted.is_new.then(|| self.directory.to_path_buf()));
        }
        files.extend(log);
        directories.dedup();
        if files.is_empty() && directories.is_empty() {
            return None;
        }
        Some(SyncWork { files, directories, end: self.log_end, sealed_to: self.active_base() })
    }

    /// Remembers that all of `work` is durable, and with it everything below its end (the recovery point).
    pub fn synced(&mut self, work: &SyncWork) {
        self.recovery_point = self.recovery_point.max(work.end.min(self.log_end));
        self.settled = self.settled.max(work.sealed_to);
    }

    /// Syncs all that was written, on this thread. Blocks; a failure is final.
    pub fn sync(&mut self) -> io::Result<()> {
        if self.unsynced.active {
            // A resting log that cannot be opened again gives no work, and is not synced for that.
            self.active.log()?;
        }
        let Some(work) = self.take_sync_work() else { return Ok(()) };
        work.files.iter().for_each(|file| file.begin_sync());
        work.files.iter().try_for_each(|file| sync_or_drop_cache(file.as_ref()))?;
        work.directories.iter().try_for_each(|path| self.env.files.sync_dir(path))?;
        self.synced(&work);
        Ok(())
    }

    /// First offset not known to be durable.
    pub fn recovery_point(&self) -> Offset {
        self.recovery_point
    }

    /// Puts other settings in force.
    pub fn set_settings(&mut self, settings: Arc<TopicSettings>) {
        self.settings = settings;
    }

    /// DeleteRecords: raises the log start (no further than the log end). True if it moved. The segments below go at the next
    /// [`Log::apply_retention`].
    pub fn raise_log_start(&mut self, to: Offset) -> bool {
        let to = to.min(self.log_end);
        if to <= self.log_start {
            return false;
        }
        self.log_start = to;
        self.epochs = Arc::new(self.epochs.cut(to, Offset::new(i64::MAX)));
        self.publish();
        true
    }

    /// A producer wants to write here in a transaction, beginning with this sequence number: what its first batch must show
    /// once the coordinator has agreed; `None` if its transaction is open here (Kafka's `maybeStartTransactionVerification`).
    pub fn begin_join(
        &mut self,
        producer: ProducerIdAndEpoch,
        sequence: i32,
        version: TransactionVersion,
        now: Timestamp,
    ) -> Result<Option<JoinGuard>, StaleEpoch> {
        self.producers.begin_join(producer, sequence, version, now)
    }

    /// The coordinator does not let the producer in that was given this guard.
    pub fn give_up_join(&mut self, producer: ProducerId, guard: JoinGuard) {
        self.producers.give_up_join(producer, guard);
    }

    /// First offset that read_committed consumers do not see while they see everything up to `high_watermark`: of the oldest
    /// transaction that is open or whose marker is not visible yet. It never goes back, and is never below the log start, even
    /// if the transaction began there. `None` if there is no such transaction.
    pub fn first_unstable(&mut self, high_watermark: Offset) -> Option<Offset> {
        let unseen = self.unseen.first(high_watermark);
        let first = self.producers.first_unstable().into_iter().chain(unseen).min();
        first.map(|first| self.within_log(first))
    }

    /// A transaction may have begun below the log start, and a damaged batch may claim any offset.
    fn within_log(&self, offset: Offset) -> Offset {
        offset.max(self.log_start).min(self.log_end)
    }

    /// When the producer of the oldest open transaction has last written; `None` without one.
    pub fn oldest_open_written(&self) -> Option<Timestamp> {
        self.producers.oldest_open_written()
    }

    /// Forgets producers that have been idle for `idle_ms`.
    pub fn expire_producers(&mut self, now: Timestamp, idle_ms: i64) {
        self.producers.expire(now, idle_ms);
    }

    /// Adds this log's producers to a census. Linear in the number of producers.
    pub(crate) fn count_idle_producers(&self, census: &mut IdleCensus) {
        census.count(&self.producers);
    }

    /// Evicts the producers of this log that `eviction` has selected.
    pub(crate) fn evict_producers(&mut self, eviction: &mut Eviction) {
        self.producers.evict_selected(eviction);
    }

    /// Reports to `health` the damage that recovery has found, and any that readers find later.
    pub(crate) fn report_to(&self, health: &Arc<Health>) {
        for (_, segment) in self.segments.holding(Offset::NONE) {
            segment.files.report_to(health);
        }
    }

    /// The disk that it lies on.
    pub fn file_system(&self) -> Arc<dyn FileSystem> {
        Arc::clone(&self.env.files)
    }

    /// All producers that are remembered, in the order of their ids.
    pub fn active_producers(&self) -> Vec<ActiveProducer> {
        let producers = self.producers.sorted();
        producers
            .map(|(id, producer)| ActiveProducer {
                id,
                epoch: producer.epoch,
                last_sequence: producer.recent.last().map_or(-1, |batch| batch.last_sequence),
                last_timestamp: producer.last_timestamp,
                coordinator_epoch: producer.coordinator_epoch,
                transaction_start: producer.transaction_start,
            })
            .collect()
    }

    /// Drops the cached tail; reads go to the files until new batches are cached.
    pub(crate) fn drop_tail(&mut self) {
        self.tail.clear();
        self.publish();
    }

    /// For a log that nobody writes to: gives the memory of the tail back and, once everything is durable, closes its files.
    /// Reads then come from files, which are opened again. True if nothing is held any more. Costs a few system calls.
    pub fn rest(&mut self) -> bool {
        self.tail.give_back();
        self.view.close_files();
        // Before that a sync must see the descriptor that was written through; nobody waits for one where the system is left to
        // write when it likes.
        let is_settled = self.may_close_files();
        if is_settled && let Err(error) = self.active.rest() {
            tracing::warn!(directory = %self.directory.display(), %error, "reserved room is kept");
        }
        self.publish();
        is_settled
    }

    /// Closing index entry, producer snapshot at the end, everything synced, no file left open. Blocks. Reads go on, and so may
    /// appends.
    pub fn close(&mut self) -> io::Result<()> {
        if let Some(failure) = &self.failure {
            return Err(failure.to_error());
        }
        self.save_searched_indexes();
        if self.active.is_dirty() {
            self.spare_search()?;
            let finished = self.active.finish()?;
            self.unsynced.files.extend(finished);
            self.unsynced.directories.push(self.directory.to_path_buf());
        }
        self.snapshot_producers()?;
        self.remove_interim_but(0)?;
        if self.epochs != self.saved_epochs {
            self.save_epochs()?;
        }
        self.sync()?;
        self.recovery_point = self.log_end;
        self.settled = self.active_base();
        self.view.close_files();
        self.active.rest()
    }

    /// Writes the producer state at the end of the log beside it, unless it is there or the log is empty.
    pub(in crate::log) fn snapshot_producers(&mut self) -> io::Result<()> {
        let at = self.log_end;
        // This one is to stay.
        self.interim.offsets.retain(|interim| *interim != at);
        if self.snapshot_at == Some(at) || at == Offset::ZERO {
            return Ok(());
        }
        let file = self.write_snapshot(Batches::Newest)?;
        self.unsynced.files.push(file);
        self.unsynced.directories.push(self.directory.to_path_buf());
        self.snapshot_at = Some(at);
        Ok(())
    }

    /// Writes the snapshot at the end of the log. The file, not synced.
    pub(in crate::log) fn write_snapshot(&self, batches: Batches) -> io::Result<Arc<dyn File>> {
        let files = SegmentFiles::new(
            Arc::clone(&self.env.files),
            Arc::clone(&self.directory),
            self.log_end,
        );
        let file = files.create(FileKind::Snapshot)?;
        snapshots::write(file.as_ref(), &self.producers, batches)?;
        Ok(file)
    }

    /// Shows readers the state as it is now. One allocation; everything else in a view is shared.
    pub(in crate::log) fn publish(&mut self) {
        assert!(self.log_start <= self.log_end, "the log start offset is above the log end offset");
        assert!(
            self.recovery_point <= self.log_end,
            "the recovery point is above the log end offset"
        );
        assert!(
            self.active_base() <= self.log_end,
            "the active segment begins above the log end offset"
        );
        self.view = Arc::new(LogView {
            log_start: self.log_start,
            log_end: self.log_end,
            first_open: self.producers.first_unstable().map(|first| self.within_log(first)),
            segments: Arc::clone(&self.segments),
            active_end: self.active.position,
            active_largest: self.active.largest,
            tail: Arc::clone(self.tail.tail()),
            may_have_gaps: self.settings.cleanup_policy.compact,
            index_gap_bytes_max: index_gap_bytes_max(&self.settings),
            epochs: Arc::clone(&self.epochs),
        });
    }

    /// Is the file that is appended to still there, as long as it was written? Somebody may have removed or cut it. Costs a system
    /// call.
    pub fn is_there(&self) -> io::Result<bool> {
        if self.active.is_unborn() {
            return Ok(true);
        }
        let stat = self.env.files.stat(&self.segments.active.files.path(FileKind::Log))?;
        Ok(stat.is_some_and(|stat| stat.len_bytes >= self.active.position))
    }

    /// Nothing is appended any more: its files cannot be used.
    pub fn end(&mut self, error: &io::Error) {
        self.failure.get_or_insert(Failure::of(error));
    }

    /// Nothing is appended any more: the disk lies about what it holds.
    pub(in crate::log) fn fail(&mut self, error: io::Error) -> AppendError {
        self.failure.get_or_insert(Failure::of(&error));
        AppendError::Io(error)
    }
}
