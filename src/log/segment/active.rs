//! The appender's state for the active segment: its length, preallocated space, roll conditions and
//! unwritten index entries.

use std::io;
use std::sync::Arc;

use highwater_config::TopicSettings;
use highwater_env::{ByteBudget, BytePermit, DiskSpace, File};
use highwater_records::format::aborted_index::AbortedEntry;
use highwater_records::format::offset_index::{self, OffsetEntry};
use highwater_records::format::time_index::{self, TimeEntry};
use highwater_types::{Offset, Timestamp};

use super::index::{EntryCounts, SegmentIndex};
use super::scan::{HeaderScan, LocatedBatch};
use super::txn_index::TxnIndexWriter;
use super::{FileKind, LargestTimestamp, Segment};

/// The first preallocation, made once a segment has grown to this size.
const PREALLOCATE_BYTES_MIN: u64 = 64 << 10;
const PREALLOCATE_BYTES_MAX: u64 = 32 << 20;
/// Space is freed in whole segments, so one is rolled when it has taken the volume's size divided
/// by this, and at least `VOLUME_SHARE_BYTES_MIN`.
const VOLUME_DIVISOR: u64 = 32;
const VOLUME_SHARE_BYTES_MIN: u64 = 1 << 20;
/// Index entries are written once this many are pending: every 4 MiB of log with the default
/// interval.
const UNSAVED_ENTRIES_MAX: usize = 1024;
/// Written index entries are dropped from memory at this count (96 KiB). Those of a whole 1 GiB
/// segment would take 6 MiB per partition.
const ENTRIES_IN_MEMORY_MAX: usize = 3 * UNSAVED_ENTRIES_MAX;
/// Fewer entries than this count as a part of the partition's own memory.
const UNCOUNTED_ENTRIES: usize = 16;
/// The memory of an entry in both indexes. Their capacity doubles.
const ENTRY_BYTES: usize = 24;

#[derive(Debug)]
pub(crate) struct ActiveSegment {
    pub(crate) segment: Arc<Segment>,
    /// The length of the complete batches in the `.log`, and so the position of the next append.
    pub(crate) position: u64,
    pub(crate) largest: LargestTimestamp,
    /// Opened at the first append, so that an idle partition holds no descriptor.
    log: Option<Arc<dyn File>>,
    /// The `.log` exists on disk.
    created: bool,
    preallocated_to: u64,
    preallocate_step: u64,
    /// The size at which it has its share of the volume, once that has been measured.
    volume_share_bytes: u64,
    bytes_since_entry: u64,
    /// Timestamp of the newest time index entry, −1 for none.
    last_time_entry: Timestamp,
    /// Max timestamp of the first batch, once known; time-based rolling is measured from it.
    first_timestamp: Option<Timestamp>,
    started_at: Timestamp,
    jitter_ms: i64,
    saved: EntryCounts,
    /// Batches were appended since the index files were last completed.
    dirty: bool,
    /// A roll has begun and failed; see [`ActiveSegment::begin_roll`].
    is_rolling: bool,
    pub(crate) txn_index: TxnIndexWriter,
    index_memory: Option<BytePermit>,
}

#[derive(Debug)]
pub(crate) struct ActiveState {
    pub(crate) position: u64,
    pub(crate) largest: LargestTimestamp,
    /// Timestamp of the newest time index entry, −1 for none.
    pub(crate) last_time_entry: Timestamp,
    /// Entries that the index files hold.
    pub(crate) saved: EntryCounts,
    /// The `.log` exists on disk.
    pub(crate) created: bool,
    /// When the segment was created or opened.
    pub(crate) started_at: Timestamp,
}

impl ActiveState {
    /// The state of a segment without batches or files.
    pub(crate) fn empty(base_offset: Offset, started_at: Timestamp) -> Self {
        Self {
            position: 0,
            largest: LargestTimestamp::none(base_offset),
            last_time_entry: Timestamp::NONE,
            saved: EntryCounts::default(),
            created: false,
            started_at,
        }
    }
}

/// An index of the active segment, partly on disk and partly in memory.
#[derive(Debug)]
pub(crate) struct IndexTail {
    pub(crate) kind: FileKind,
    /// The valid length of the file.
    pub(crate) on_disk: u64,
    /// The encoded entries that follow it.
    pub(crate) entries: Vec<u8>,
}

/// The fields of a batch that rolling and indexing need.
#[derive(Clone, Copy, Debug)]
pub(crate) struct IncomingBatch {
    pub(crate) size: u64,
    pub(crate) last_offset: Offset,
    pub(crate) max_timestamp: Timestamp,
}

impl From<&LocatedBatch> for IncomingBatch {
    fn from(batch: &LocatedBatch) -> Self {
        let LocatedBatch { size, last_offset, max_timestamp, .. } = *batch;
        Self { size, last_offset, max_timestamp }
    }
}

impl ActiveSegment {
    /// `random` determines the roll jitter (`segment.jitter.ms`).
    pub(crate) fn new(
        segment: Arc<Segment>,
        state: ActiveState,
        settings: &TopicSettings,
        random: u64,
    ) -> Self {
        Self {
            segment,
            position: state.position,
            largest: state.largest,
            log: None,
            created: state.created,
            preallocated_to: state.position,
            preallocate_step: PREALLOCATE_BYTES_MIN,
            volume_share_bytes: u64::MAX,
            bytes_since_entry: 0,
            last_time_entry: state.last_time_entry,
            first_timestamp: None,
            started_at: state.started_at,
            jitter_ms: jitter(settings, random),
            saved: state.saved,
            dirty: false,
            is_rolling: false,
            txn_index: TxnIndexWriter::default(),
            index_memory: None,
        }
    }

    /// True if the `.log` must be created before the next append.
    pub(crate) fn lacks_log_file(&self) -> bool {
        !self.created
    }

    /// Records that the empty `.log` was created together with the partition directory.
    pub(crate) fn mark_created(&mut self) {
        self.created = true;
    }

    /// True if the files are incomplete; see [`ActiveSegment::finish`].
    pub(crate) fn is_dirty(&self) -> bool {
        self.dirty || self.is_rolling
    }

    /// Requires the roll to complete before the next append. A failed roll may leave the next
    /// segment's file behind, and this segment must not grow past that file's base offset.
    pub(crate) fn begin_roll(&mut self) {
        self.is_rolling = true;
    }

    /// Returns the `.log`, opening or creating it if necessary.
    pub(crate) fn log(&mut self) -> io::Result<&Arc<dyn File>> {
        if self.log.is_none() {
            let files = &self.segment.files;
            self.txn_index.reopen_if_unsynced(files)?;
            let file =
                if self.created { files.open(FileKind::Log) } else { files.create(FileKind::Log) };
            self.log = Some(file?);
            self.created = true;
        }
        Ok(self.log.as_ref().expect("just opened"))
    }

    pub(crate) fn log_if_open(&self) -> Option<Arc<dyn File>> {
        self.log.clone()
    }

    /// True if the segment must be rolled before this batch (Kafka's `LogSegment.shouldRoll`). May
    /// read the first batch.
    pub(crate) fn should_roll(
        &mut self,
        incoming: &IncomingBatch,
        settings: &TopicSettings,
        now: Timestamp,
    ) -> io::Result<bool> {
        if self.position == 0 {
            return Ok(false);
        }
        let segment_bytes = u64::try_from(settings.segment_bytes).unwrap_or(0);
        let is_full = self.position + incoming.size > segment_bytes || !self.can_index(incoming);
        if is_full || self.is_rolling || self.position >= self.volume_share_bytes {
            return Ok(true);
        }
        Ok(self.index_is_full(settings)
            || self.is_too_old(incoming.max_timestamp, settings, now)?)
    }

    /// True if the batch's position and relative offset fit the 31 bits of an index entry.
    pub(crate) fn can_index(&self, incoming: &IncomingBatch) -> bool {
        let relative_offset =
            incoming.last_offset.get().saturating_sub(self.segment.base_offset.get());
        self.position + incoming.size <= i32::MAX as u64 && relative_offset <= i64::from(i32::MAX)
    }

    fn is_too_old(
        &mut self,
        incoming: Timestamp,
        settings: &TopicSettings,
        now: Timestamp,
    ) -> io::Result<bool> {
        let first = self.first_timestamp()?;
        let age_ms = if first.get() >= 0 {
            incoming.get().saturating_sub(first.get())
        } else {
            now.get().saturating_sub(self.started_at.get())
        };
        Ok(age_ms > segment_ms(settings) - self.jitter_ms)
    }

    fn index_is_full(&self, settings: &TopicSettings) -> bool {
        let bytes = usize::try_from(settings.segment_index_bytes).unwrap_or(0);
        let counts = self.segment.index.counts();
        // One slot of the time index is reserved for the final entry.
        counts.offsets >= bytes / offset_index::ENTRY_LEN
            || counts.times + 1 >= bytes / time_index::ENTRY_LEN
    }

    fn first_timestamp(&mut self) -> io::Result<Timestamp> {
        if let Some(known) = self.first_timestamp {
            return Ok(known);
        }
        let first =
            HeaderScan::new(self.segment.files.open(FileKind::Log)?, 0, self.position).next()?;
        let timestamp = first.map_or(Timestamp::NONE, |start| start.max_timestamp);
        Ok(*self.first_timestamp.insert(timestamp))
    }

    /// Preallocates space ahead of the next `size` bytes, in steps that grow with the segment.
    /// Writes into preallocated space are 1.4 times (64 KiB) to 20 times (1 MiB) cheaper. Best
    /// effort: a full disk is detected by the write itself.
    pub(crate) fn preallocate(&mut self, size: u64, settings: &TopicSettings) {
        let end = self.position + size;
        if end <= self.preallocated_to || end < PREALLOCATE_BYTES_MIN {
            return;
        }
        let segment_bytes = u64::try_from(settings.segment_bytes).unwrap_or(0);
        let to = (end + self.preallocate_step).min(segment_bytes.max(end));
        self.preallocate_step = (self.preallocate_step * 2).min(PREALLOCATE_BYTES_MAX);
        if let Some(log) = &self.log {
            let from = self.preallocated_to.max(self.position);
            // A failure is not retried before the next step.
            if let Ok(space) = self.segment.files.space() {
                self.volume_share_bytes =
                    VOLUME_SHARE_BYTES_MIN.max(space.total_bytes / VOLUME_DIVISOR);
                // Many logs may do this at once, so it stops well above the floor.
                let low_bytes = space.low_bytes(DiskSpace::DEFAULT_FLOOR_BYTES);
                if space.usable_bytes >= to - from + low_bytes {
                    let _ = log.reserve(from, to - from);
                }
            }
            self.preallocated_to = to;
        }
    }

    /// Releases preallocated space by truncating the file after the last complete batch.
    pub(crate) fn release_preallocated(&mut self) -> io::Result<()> {
        if let Some(log) = &self.log
            && self.preallocated_to > self.position
        {
            log.set_len(self.position)?;
            self.preallocated_to = self.position;
        }
        Ok(())
    }

    /// Releases space that a previous run preallocated, which the file's length does not show.
    pub(crate) fn release_previous_preallocation(&self) -> io::Result<()> {
        if self.position < PREALLOCATE_BYTES_MIN {
            return Ok(());
        }
        self.segment.files.open(FileKind::Log)?.set_len(self.position)
    }

    /// Truncates whatever a failed write left after the last complete batch.
    pub(crate) fn truncate_failed_write(&mut self) -> io::Result<()> {
        self.preallocated_to = self.position;
        self.preallocate_step = PREALLOCATE_BYTES_MIN;
        self.txn_index.truncate_uncommitted()?;
        match &self.log {
            Some(log) => log.set_len(self.position),
            None => Ok(()),
        }
    }

    /// Accounts for an appended batch: adds index entries at the same points as Kafka, and advances
    /// the position.
    pub(crate) fn record_append(&mut self, batch: &IncomingBatch, settings: &TopicSettings) {
        if batch.max_timestamp > self.largest.timestamp {
            self.largest =
                LargestTimestamp { timestamp: batch.max_timestamp, offset: batch.last_offset };
        }
        if self.position == 0 {
            self.first_timestamp = Some(batch.max_timestamp);
        }
        let interval = u64::try_from(settings.index_interval_bytes).unwrap_or(0);
        if self.bytes_since_entry > interval {
            let position = u32::try_from(self.position).expect("a segment is shorter than 2^31");
            self.segment.index.push_offset(OffsetEntry { offset: batch.last_offset, position });
            self.push_time_entry();
            self.bytes_since_entry = 0;
        }
        self.dirty = true;
        self.bytes_since_entry += batch.size;
        self.position += batch.size;
    }

    /// Adds a time index entry if the largest timestamp has grown. A sealed segment needs this
    /// final entry to record its largest timestamp.
    fn push_time_entry(&mut self) {
        let LargestTimestamp { timestamp, offset } = self.largest;
        if timestamp > self.last_time_entry {
            self.segment.index.push_time(TimeEntry { timestamp, offset });
            self.last_time_entry = timestamp;
        }
    }

    pub(crate) fn has_many_unsaved_entries(&self) -> bool {
        self.segment.index.counts().offsets - self.saved.offsets >= UNSAVED_ENTRIES_MAX
    }

    /// Writes the pending index entries, and returns both index files.
    pub(crate) fn save_index(&mut self) -> io::Result<[Arc<dyn File>; 2]> {
        let offsets = self.write_index_tail(&self.offset_index_tail())?;
        self.saved.offsets = self.segment.index.counts().offsets;
        Ok([offsets, self.save_times()?])
    }

    fn save_times(&mut self) -> io::Result<Arc<dyn File>> {
        let times = self.write_index_tail(&self.time_index_tail())?;
        self.saved.times = self.segment.index.counts().times;
        Ok(times)
    }

    fn write_index_tail(&self, tail: &IndexTail) -> io::Result<Arc<dyn File>> {
        let files = &self.segment.files;
        let file = if tail.on_disk > 0 { files.open(tail.kind) } else { files.create(tail.kind) }?;
        file.write_all_at(&tail.entries, tail.on_disk)?;
        Ok(file)
    }

    /// Completes only the time index, before [`ActiveSegment::finish`]. Returns the file to sync.
    pub(crate) fn finish_times(&mut self) -> io::Result<Arc<dyn File>> {
        self.push_time_entry();
        self.save_times()
    }

    /// Charges the index entries in memory to `budget`. Returns false if they do not fit.
    #[inline]
    pub(crate) fn charge_index(&mut self, budget: &Arc<ByteBudget>) -> bool {
        let entries = self.segment.index.len_in_memory();
        if entries < UNCOUNTED_ENTRIES {
            return true;
        }
        let permit = self.index_memory.get_or_insert_with(|| budget.empty_permit());
        permit.try_grow(entries.next_power_of_two() * ENTRY_BYTES)
    }

    pub(crate) fn has_many_entries_in_memory(&self) -> bool {
        self.segment.index.len_in_memory() >= ENTRIES_IN_MEMORY_MAX
    }

    /// If all index entries are written, switches to a [`Segment`] that reads them from the files.
    /// Returns true if it did; the caller must then publish the new segment.
    pub(crate) fn evict_saved_entries(&mut self) -> bool {
        let old = &self.segment;
        if old.index.counts() != self.saved {
            return false;
        }
        self.segment = Arc::new(old.with_entries(self.saved).with_verification_of(old));
        self.index_memory = None;
        true
    }

    pub(crate) fn index_tails(&self) -> [IndexTail; 2] {
        [self.offset_index_tail(), self.time_index_tail()]
    }

    fn offset_index_tail(&self) -> IndexTail {
        let on_disk = (self.saved.offsets * offset_index::ENTRY_LEN) as u64;
        let entries = self.segment.index.encode_offsets_from(self.saved.offsets);
        IndexTail { kind: FileKind::OffsetIndex, on_disk, entries }
    }

    fn time_index_tail(&self) -> IndexTail {
        let on_disk = (self.saved.times * time_index::ENTRY_LEN) as u64;
        let entries = self.segment.index.encode_times_from(self.saved.times);
        IndexTail { kind: FileKind::TimeIndex, on_disk, entries }
    }

    /// Resets the state after a move to a future log, whose files have all index entries and no
    /// preallocated space.
    pub(crate) fn reset_after_move(&mut self) {
        self.log = None;
        self.txn_index = TxnIndexWriter::default();
        self.preallocated_to = self.position;
        self.preallocate_step = PREALLOCATE_BYTES_MIN;
        self.saved = self.segment.index.counts();
    }

    /// Writes the next transaction index entry, which is then either committed or truncated.
    pub(crate) fn write_aborted(&mut self, entry: &AbortedEntry) -> io::Result<()> {
        self.txn_index.write(&self.segment.files, entry)
    }

    /// Commits that entry, once its marker is in the log.
    pub(crate) fn commit_aborted(&mut self, entry: &AbortedEntry) {
        self.txn_index.commit();
        self.segment.add_aborted(entry);
    }

    /// Releases preallocated space and closes the files until they are needed again.
    pub(crate) fn release_files(&mut self) -> io::Result<()> {
        self.release_preallocated()?;
        self.log = None;
        self.txn_index.close();
        self.segment.files.close();
        Ok(())
    }

    /// Closes files that were opened temporarily while the segment is idle.
    pub(crate) fn close_if_idle(&self) {
        if self.log.is_none() {
            self.segment.files.close();
        }
    }

    /// Completes the files for a roll or shutdown. Returns the files to sync, except the
    /// transaction index, whose writer keeps track of that.
    pub(crate) fn finish(&mut self) -> io::Result<Vec<Arc<dyn File>>> {
        self.push_time_entry();
        self.release_preallocated()?;
        let indexes = self.save_index()?;
        let mut files = self.finish_log()?;
        files.extend(indexes);
        self.dirty = false;
        Ok(files)
    }

    /// The part of [`ActiveSegment::finish`] that needs no disk space. Returns the files to sync.
    pub(crate) fn finish_log(&mut self) -> io::Result<Vec<Arc<dyn File>>> {
        self.release_preallocated()?;
        Ok(vec![Arc::clone(self.log()?)])
    }

    /// Records that the index files were deleted. All entries must be in memory; they are rewritten
    /// later.
    pub(crate) fn mark_indexes_deleted(&mut self) {
        self.segment.files.close();
        self.log = None;
        self.saved = EntryCounts::default();
        self.dirty = true;
    }

    /// Returns the sealed form of the segment. Its index entries stay in memory unless
    /// [`ActiveSegment::finish`] has written them.
    pub(crate) fn sealed(&self) -> Segment {
        self.sealed_with(match self.dirty {
            true => Arc::clone(&self.segment.index),
            false => Arc::new(SegmentIndex::new(self.segment.base_offset, self.saved)),
        })
    }

    /// As [`ActiveSegment::sealed`], after the time index was deleted.
    pub(crate) fn sealed_without_time_index(&self) -> Segment {
        let counts = EntryCounts { times: 0, ..self.saved };
        self.sealed_with(Arc::new(SegmentIndex::new(self.segment.base_offset, counts)))
    }

    fn sealed_with(&self, index: Arc<SegmentIndex>) -> Segment {
        let files = Arc::clone(&self.segment.files);
        Segment::sealed(self.segment.base_offset, files, index, self.position, self.largest)
            .with_verification_of(&self.segment)
    }
}

/// Age at which a segment is rolled.
pub(crate) fn segment_ms(settings: &TopicSettings) -> i64 {
    if settings.cleanup_policy.compact {
        settings.segment_ms.min(settings.max_compaction_lag_ms)
    } else {
        settings.segment_ms
    }
}

/// Spreads time-based rolls, so that partitions created together do not roll together.
fn jitter(settings: &TopicSettings, random: u64) -> i64 {
    let range = settings.segment_jitter_ms.min(segment_ms(settings));
    if range <= 0 { 0 } else { (random % range.cast_unsigned()).cast_signed() }
}
