//! Appends batches: prepares a new leader epoch, rolls the segment and writes the batch.
//!
//! Everything that can fail precedes the first state change, so an error leaves the log unchanged.

use std::io;
use std::sync::Arc;

use highwater_env::{File, FileSystem, OpenMode, is_resource_exhausted};
use highwater_records::batch::BatchHeader;
use highwater_records::format::aborted_index::AbortedEntry;
use highwater_records::format::{leader_epochs, partition_metadata};
use highwater_records::marker::read_marker;
use highwater_types::{LeaderEpoch, Offset, Timestamp};

use super::log::Log;
use crate::error::AppendError;
use crate::leader_epochs::LeaderEpochCache;
use crate::loss::{SKIPPED_OFFSETS, empty_batch};
use crate::producer_state::checks::AppendCheck;
use crate::segment::active::{ActiveSegment, ActiveState, IncomingBatch};
use crate::segment::index::{EntryCounts, SegmentIndex};
use crate::segment::{FileKind, Segment, SegmentFiles, SegmentList};
use crate::validation::{Origin, ValidatedBatch};

/// Name of the file that ties a partition's directory to its topic.
pub const PARTITION_METADATA: &str = "partition.metadata";
pub(crate) const LEADER_EPOCH_CHECKPOINT: &str = "leader-epoch-checkpoint";

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Appended {
    /// The offset of the first record; for a duplicate, that of the original.
    pub base_offset: Offset,
    /// The exclusive end offset of the batch, which an `acks=all` response waits for.
    pub end_offset: Offset,
    /// −1 for CreateTime topics. For a duplicate it is the original's max timestamp, as in Kafka.
    pub log_append_time: Timestamp,
    /// The current log start offset.
    pub log_start: Offset,
    /// The batch is a retry by an idempotent producer; nothing was written.
    pub duplicate: bool,
}

impl Log {
    /// True if an append in `epoch` needs no preparation: [`Log::prepare`] would write nothing.
    pub fn is_prepared(&self, epoch: LeaderEpoch) -> bool {
        self.has_metadata && !self.directory_is_new && !self.leader_epoch_cache.is_newer(epoch)
    }

    /// Writes and syncs what must be durable before the first append to a log (its directory and
    /// `partition.metadata`) and before the first append in a leader epoch
    /// (`leader-epoch-checkpoint`). Blocks. [`Log::append`] calls it if the caller has not.
    pub fn prepare(&mut self, epoch: LeaderEpoch) -> Result<(), AppendError> {
        if self.is_prepared(epoch) {
            return Ok(());
        }
        let mut epochs = Arc::clone(&self.leader_epoch_cache);
        if epochs.is_newer(epoch) {
            epochs = Arc::new(epochs.with_epoch(epoch, self.log_end_offset));
        }
        self.write_preparation(epochs).map_err(|error| self.classify_error(error))
    }

    pub(super) fn write_preparation(&mut self, epochs: Arc<LeaderEpochCache>) -> io::Result<()> {
        let mut contents = Vec::new();
        if !self.has_metadata {
            contents.push((PARTITION_METADATA, partition_metadata::encode(self.topic_id)));
        }
        if epochs != self.checkpointed_epochs && !self.is_cache {
            contents.push((LEADER_EPOCH_CHECKPOINT, leader_epochs::encode(epochs.entries())));
        }
        // Sync the parent directory first: after a restart, a non-empty leader epoch checkpoint is
        // taken as proof of that sync.
        self.sync_new_directory()?;
        if !contents.is_empty() {
            self.write_files_atomically(&contents)?;
        }
        self.has_metadata = true;
        self.checkpointed_epochs = Arc::clone(&epochs);
        self.leader_epoch_cache = epochs;
        self.publish();
        Ok(())
    }

    /// Syncs the parent of a newly created partition directory.
    pub(crate) fn sync_new_directory(&mut self) -> io::Result<()> {
        if self.directory_is_new
            && let Some(parent) = self.directory.parent()
        {
            self.env.files.sync_dir(parent)?;
        }
        self.directory_is_new = false;
        Ok(())
    }

    pub(crate) fn save_leader_epochs(&mut self) -> io::Result<()> {
        let bytes = leader_epochs::encode(self.leader_epoch_cache.entries());
        self.write_files_atomically(&[(LEADER_EPOCH_CHECKPOINT, bytes)])?;
        self.checkpointed_epochs = Arc::clone(&self.leader_epoch_cache);
        Ok(())
    }

    /// Replaces small files, each atomically, with a single directory sync for all of them.
    pub(crate) fn write_files_atomically(&self, contents: &[(&str, Vec<u8>)]) -> io::Result<()> {
        let files: &dyn FileSystem = self.env.files.as_ref();
        let temporary = |name: &str| self.directory.join(format!("{name}.tmp"));
        for (name, bytes) in contents {
            let file = files.open(&temporary(name), OpenMode::CreateOrTruncate)?;
            file.write_all_at(bytes, 0)?;
            file.sync()?;
        }
        for (name, _) in contents {
            files.rename(&temporary(name), &self.directory.join(name))?;
        }
        files.sync_dir(&self.directory)
    }

    /// Appends one batch: checks the producer state, rolls if necessary, assigns offsets, writes to
    /// the page cache, updates the indexes and publishes a new view. Does not sync.
    pub fn append(
        &mut self,
        batch: &ValidatedBatch<'_>,
        epoch: LeaderEpoch,
        now: Timestamp,
    ) -> Result<Appended, AppendError> {
        self.check_not_failed().map_err(AppendError::Io)?;
        if batch.header.has_producer_id()
            && let AppendCheck::Duplicate(original) =
                self.producer_state.check(batch, self.log_end_offset)?
        {
            return Ok(Appended {
                base_offset: original.base_offset(),
                end_offset: original.last_offset.plus(1),
                log_append_time: original.timestamp,
                log_start: self.log_start_offset,
                duplicate: true,
            });
        }
        self.producer_state.admit_batch(batch, now)?;
        let header = self.final_header(batch, epoch);
        let incoming = IncomingBatch {
            size: batch.bytes.len() as u64,
            last_offset: header.last_offset(),
            max_timestamp: header.max_timestamp,
        };
        self.prepare(epoch)?;
        self.maybe_roll(&incoming, now).map_err(|error| self.classify_error(error))?;
        if let Some(aborted) = self.abort_entry_for(&batch.bytes, &header) {
            self.index_aborted(&aborted, now)?;
        }
        self.write(batch, &header, now).map_err(|error| self.roll_back_write(error))?;
        self.tail.publish(batch.bytes.len());
        self.apply_to_producers(&batch.bytes, &header);
        self.apply_to_segment(&incoming);
        self.publish();
        Ok(Appended {
            base_offset: header.base_offset,
            end_offset: header.last_offset().plus(1),
            log_append_time: batch.log_append_time.unwrap_or(Timestamp::NONE),
            log_start: self.log_start_offset,
            duplicate: false,
        })
    }

    /// Covers the offsets that a longer version of this log may have assigned with a repair's empty
    /// batch. Does not sync.
    pub fn skip_lost_offsets(
        &mut self,
        epoch: LeaderEpoch,
        now: Timestamp,
    ) -> Result<(), AppendError> {
        let lost = self.log_end_offset..self.log_end_offset.plus(SKIPPED_OFFSETS);
        let bytes = empty_batch(lost, epoch).map_err(AppendError::Io)?;
        let header = BatchHeader::parse(&bytes).expect("a batch that was just built has a header");
        let origin = Origin::Coordinator;
        let batch = ValidatedBatch { header, bytes: bytes.into(), log_append_time: None, origin };
        self.append(&batch, epoch, now).map(drop)
    }

    /// The position in the active segment of `batch`, which was the last append.
    pub fn position_of_last(&self, batch: &ValidatedBatch<'_>) -> u32 {
        let position = self.active.position - batch.bytes.len() as u64;
        u32::try_from(position).expect("a segment is shorter than 2^31")
    }

    /// The header as it will be stored, except for a recomputed checksum.
    fn final_header(&self, batch: &ValidatedBatch<'_>, epoch: LeaderEpoch) -> BatchHeader {
        BatchHeader {
            base_offset: self.log_end_offset,
            partition_leader_epoch: epoch,
            max_timestamp: batch.log_append_time.unwrap_or(batch.header.max_timestamp),
            ..batch.header
        }
    }

    pub(super) fn maybe_roll(
        &mut self,
        incoming: &IncomingBatch,
        now: Timestamp,
    ) -> io::Result<()> {
        self.write_missing_base_snapshot()?;
        if self.active.should_roll(incoming, &self.settings, now)? {
            self.roll(now)?;
        }
        Ok(())
    }

    /// Seals the active segment and starts a new one at the log end offset.
    pub(crate) fn roll(&mut self, now: Timestamp) -> io::Result<()> {
        self.ensure_txn_index_file()?;
        let finished = self.active.finish()?;
        self.active.begin_roll();
        self.take_producer_snapshot()?;
        let next = self.create_next_segment(now)?;
        self.switch_segment(self.active.sealed(), next, finished);
        Ok(())
    }

    /// Creates an empty segment at the log end offset.
    pub(crate) fn create_next_segment(&self, now: Timestamp) -> io::Result<ActiveSegment> {
        let files = Arc::clone(&self.env.files);
        let files = SegmentFiles::new(files, Arc::clone(&self.directory), self.log_end_offset);
        files.inherit_health(&self.active.segment.files);
        let index = SegmentIndex::new(self.log_end_offset, EntryCounts::default());
        let next = Arc::new(Segment::new(self.log_end_offset, Arc::new(files), Arc::new(index), 0));
        let state = ActiveState::empty(self.log_end_offset, now);
        let random = self.env.random.next_u64();
        let mut active = ActiveSegment::new(next, state, &self.settings, random);
        active.log()?;
        // The index only shows that the segment has existed, so the roll does not depend on it.
        let _ = active.segment.files.open_or_create(FileKind::OffsetIndex);
        Ok(active)
    }

    /// Makes `next` the active segment. `finished` are the unsynced files of the previous one.
    pub(crate) fn switch_segment(
        &mut self,
        sealed: Segment,
        next: ActiveSegment,
        finished: Vec<Arc<dyn File>>,
    ) {
        let mut all_sealed = self.segments.sealed.clone();
        all_sealed.push(Arc::new(sealed));
        self.unsynced.files.extend(self.active.txn_index.take_unsynced().map(|index| index.file));
        // `finished` keeps the files open until they are synced.
        self.active.segment.files.close();
        self.segments = Arc::new(SegmentList::new(all_sealed, Arc::clone(&next.segment)));
        self.active = next;
        self.interim_snapshots.covered_bytes = 0;
        self.tail.clear();
        self.unsynced.files.extend(finished);
        self.unsynced.directories.push(self.directory.to_path_buf());
        self.publish();
    }

    /// Copies the batch once, into the tail cache, sets its offset and epoch there, and writes it
    /// from there. Without a tail cache, the records are written directly from the request buffer.
    fn write(
        &mut self,
        batch: &ValidatedBatch<'_>,
        header: &BatchHeader,
        now: Timestamp,
    ) -> io::Result<()> {
        let position = self.active.position;
        let len = batch.bytes.len();
        let log = self.open_for_append(len)?;
        if let Some(buffer) = self.tail.reserve(len, position, header.base_offset, now) {
            batch.write_to(buffer, header.base_offset, header.partition_leader_epoch);
            return log.write_all_at(buffer, position);
        }
        let (head, records) = batch.stored(header.base_offset, header.partition_leader_epoch);
        log.write_both_at(&head, records, position)
    }

    /// Returns the active `.log`, with space preallocated for the next `len` bytes.
    pub(super) fn open_for_append(&mut self, len: usize) -> io::Result<Arc<dyn File>> {
        if self.active.lacks_log_file() {
            self.unsynced.directories.push(self.directory.to_path_buf());
        }
        let log = Arc::clone(self.active.log()?);
        self.active.preallocate(len as u64, &self.settings);
        Ok(log)
    }

    /// Updates the producer state after a batch has been written.
    #[inline]
    pub(super) fn apply_to_producers(&mut self, batch: &[u8], header: &BatchHeader) {
        if header.has_producer_id()
            && let Some(completed) = self.producer_state.apply(header, read_marker(header, batch))
        {
            self.unreplicated_txns.push(completed.entry.first_offset, completed.entry.last_offset);
            if let Some(aborted) = completed.aborted() {
                self.active.commit_aborted(&aborted);
            }
        }
    }

    /// Updates the indexes and the log end offset after a batch has been written.
    #[inline]
    pub(super) fn apply_to_segment(&mut self, incoming: &IncomingBatch) {
        self.active.record_append(incoming, &self.settings);
        self.unsynced.active = true;
        self.log_end_offset = incoming.last_offset.plus(1);
        let is_short = !self.active.charge_index(self.tail.pool().index_budget());
        if is_short || self.active.has_many_unsaved_entries() {
            // After a failure the entries are written again when the segment is sealed, which
            // reports the error.
            let _ = self.active.save_index();
            let is_due = is_short || self.active.has_many_entries_in_memory();
            if is_due && self.active.evict_saved_entries() {
                let sealed = self.segments.sealed.clone();
                let active = &self.active.segment;
                self.segments = Arc::new(SegmentList::new(sealed, Arc::clone(active)));
            }
        }
    }

    /// Returns the transaction index entry that this batch requires, if it is an abort marker.
    pub(super) fn abort_entry_for(
        &self,
        batch: &[u8],
        header: &BatchHeader,
    ) -> Option<AbortedEntry> {
        if !header.is_control() {
            return None;
        }
        self.producer_state.completed_by(header, read_marker(header, batch)?)?.aborted()
    }

    pub(super) fn index_aborted(
        &mut self,
        aborted: &AbortedEntry,
        now: Timestamp,
    ) -> Result<(), AppendError> {
        // An index that started with this entry would permanently hide the loss of earlier entries.
        if self.active.segment.is_txn_index_unusable() {
            self.roll(now).map_err(|error| self.classify_error(error))?;
        }
        self.active.write_aborted(aborted).map_err(|error| self.roll_back_write(error))
    }

    pub(super) fn roll_back_write(&mut self, error: io::Error) -> AppendError {
        match self.active.truncate_failed_write() {
            Ok(()) => self.classify_error(error),
            Err(truncate_error) => self.fail(truncate_error),
        }
    }

    /// Running out of disk space or file descriptors is retriable; any other error fails the log.
    pub(super) fn classify_error(&mut self, error: io::Error) -> AppendError {
        if is_resource_exhausted(&error) { AppendError::NoRoom(error) } else { self.fail(error) }
    }
}
