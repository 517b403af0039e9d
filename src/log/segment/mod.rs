//! One segment of a log (Kafka's `LogSegment`): its files, its indexes and lookups in them.
//!
//! - `files`: file names, open descriptors and renames. `findings`: reports of corrupt files.
//! - `remote`: the files of a segment in the object store.
//! - `active`: the appender's state for the active segment.
//! - `index`, `index_file`: the offset and time indexes, on disk and in memory.
//! - `index_check`, `index_rebuild`: lazy verification and rebuild of those indexes.
//! - `txn_index`: the transaction index.
//! - `scan`, `checked_scan`: scans of the `.log` file.

pub(super) mod active;
pub(super) mod checked_scan;
mod files;
pub(super) mod findings;
pub(super) mod index;
pub(super) mod index_check;
mod index_file;
pub(super) mod index_rebuild;
pub(super) mod remote;
pub(super) mod scan;
pub(super) mod txn_index;

use std::io;
use std::ops::{Index, Range};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, OnceLock};

use highwater_env::File;
use highwater_records::format::tier_manifest::{ObjectPart, RemoteSegment};
use highwater_records::format::time_index::TimeEntry;
use highwater_records::format::{offset_index, time_index};
use highwater_types::{Offset, Timestamp};

use self::checked_scan::CheckedRanges;
pub(super) use self::files::{Access, FileKind, SegmentFiles, Suffix, base_offset_of, file_name};
use self::index::{EntryCounts, SegmentIndex};
use self::index_check::{IndexChecks, Preexisting};
use self::index_file::IndexFile;
use self::scan::{HeaderScan, LocatedBatch};
use self::txn_index::TxnIndex;

/// A segment as readers see it. Immutable, except that the appender adds to the active segment's
/// index.
#[derive(Debug)]
pub(super) struct Segment {
    /// At or below the offset of its first record.
    pub(super) base_offset: Offset,
    /// The length of a sealed segment's `.log`; the view has that of the active segment.
    pub(super) sealed_len: u64,
    /// Shared between an active segment and its sealed form.
    pub(super) files: Arc<SegmentFiles>,
    pub(super) index: Arc<SegmentIndex>,
    /// The largest timestamp of a sealed segment, loaded on first use.
    largest: OnceLock<LargestTimestamp>,
    /// Allocated on first use, which most remote segments never have.
    verification: OnceLock<Arc<Verification>>,
    /// Offsets in which readers have found no transactional batch.
    pub(super) without_transactions: CheckedRanges<Offset>,
    /// Missing records have been reported.
    is_gap_reported: AtomicBool,
}

/// What is known of a segment's batches and indexes. A segment without it has the default.
#[derive(Debug, Default)]
struct Verification {
    txn_index: TxnIndex,
    checks: IndexChecks,
}

/// Largest timestamp in a segment and the last offset of the batch that first reached it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct LargestTimestamp {
    /// −1 if no record has one.
    pub(super) timestamp: Timestamp,
    pub(super) offset: Offset,
}

impl LargestTimestamp {
    /// From the last time index entry of the segment at `base_offset`.
    pub(super) fn from_entry(last: Option<TimeEntry>, base_offset: Offset) -> Self {
        let Some(TimeEntry { timestamp, offset }) = last else { return Self::none(base_offset) };
        Self { timestamp, offset }
    }

    /// For a segment without timestamps.
    pub(super) const fn none(base_offset: Offset) -> Self {
        Self { timestamp: Timestamp::NONE, offset: base_offset }
    }
}

impl Segment {
    pub(super) fn new(
        base_offset: Offset,
        files: Arc<SegmentFiles>,
        index: Arc<SegmentIndex>,
        sealed_len: u64,
    ) -> Self {
        Self {
            base_offset,
            sealed_len,
            files,
            index,
            largest: OnceLock::new(),
            verification: OnceLock::new(),
            without_transactions: CheckedRanges::default(),
            is_gap_reported: AtomicBool::new(false),
        }
    }

    /// A sealed segment whose largest timestamp is known.
    pub(super) fn sealed(
        base_offset: Offset,
        files: Arc<SegmentFiles>,
        index: Arc<SegmentIndex>,
        sealed_len: u64,
        largest: LargestTimestamp,
    ) -> Self {
        files.mark_sealed();
        let segment = Self::new(base_offset, files, index, sealed_len);
        Self { largest: largest.into(), ..segment }
    }

    /// A segment in the object store. Its indexes were built from verified batches.
    pub(super) fn remote(files: SegmentFiles) -> Self {
        let entry = *files.remote().expect("the files are remote").entry;
        let segment = Self::described_by(&entry, files);
        if entry.last_abort_marker != Offset::NONE {
            segment.txn_index().may_have_marker_at(entry.last_abort_marker);
        }
        segment
    }

    /// A sealed segment whose `files` have the contents of the object of `entry`.
    pub(super) fn described_by(entry: &RemoteSegment, files: SegmentFiles) -> Self {
        let counts = EntryCounts {
            offsets: entry.len(ObjectPart::OffsetIndex) as usize / offset_index::ENTRY_LEN,
            times: entry.len(ObjectPart::TimeIndex) as usize / time_index::ENTRY_LEN,
        };
        let index = Arc::new(SegmentIndex::new(entry.base_offset, counts));
        let largest = LargestTimestamp {
            timestamp: entry.largest_timestamp,
            offset: entry.offset_of_largest,
        };
        Self::sealed(entry.base_offset, Arc::new(files), index, entry.len(ObjectPart::Log), largest)
    }

    /// Returns a segment with the same files, these index entry counts and no transaction index
    /// state.
    pub(super) fn with_entries(&self, counts: EntryCounts) -> Self {
        let index = Arc::new(SegmentIndex::new(self.base_offset, counts));
        Self::new(self.base_offset, Arc::clone(&self.files), index, self.sealed_len)
    }

    /// Marks the first `len` bytes, which end at offset `end`, and their indexes as loaded without
    /// a scan. Readers verify what they use.
    pub(super) fn set_preexisting(&self, len: u64, end: Offset, has_transaction_index: bool) {
        if len > 0 {
            let time_entries = self.index.counts().times;
            let preexisting = Preexisting { len, end_offset: end, time_entries };
            self.checks().preexisting.get_or_init(|| preexisting);
        }
        if has_transaction_index {
            self.set_txn_index_unverified(end);
            let last_marker = self.txn_index().state().blocks.last_marker();
            if last_marker >= Some(end) {
                self.distrust_transaction_index("the index names a marker outside the segment");
            }
        } else if end > self.base_offset {
            self.set_txn_index_missing(end);
        }
    }

    /// Returns the batch boundary up to which `bytes` are verified. It may lie beyond them.
    pub(super) fn verified_end(&self, bytes: &Range<u64>) -> io::Result<u64> {
        Ok(match self.files.remote() {
            Some(remote) => remote.object()?.verified_end(bytes),
            None => self.checks().verified.end_from(bytes.start),
        })
    }

    /// Records that `bytes` are whole, intact batches.
    pub(super) fn mark_verified(&self, bytes: Range<u64>) -> io::Result<()> {
        match self.files.remote() {
            _ if bytes.is_empty() => {}
            Some(remote) => remote.object()?.mark_verified(&bytes),
            None => self.checks().verified.add(bytes),
        }
        Ok(())
    }

    /// Shares the verification state of `other`, which this segment replaces.
    pub(super) fn with_verification_of(self, other: &Self) -> Self {
        Self { verification: Arc::clone(other.verification()).into(), ..self }
    }

    pub(super) fn txn_index(&self) -> &TxnIndex {
        &self.verification().txn_index
    }

    pub(super) fn checks(&self) -> &IndexChecks {
        &self.verification().checks
    }

    /// As [`Segment::checks`], but does not allocate; `None` stands for the default.
    fn existing_checks(&self) -> Option<&IndexChecks> {
        self.verification.get().map(|verification| &verification.checks)
    }

    fn verification(&self) -> &Arc<Verification> {
        self.verification.get_or_init(Arc::default)
    }

    /// Reports, once, that a read at `from` found its next batch in a later segment. Only
    /// compaction can cause that legitimately.
    pub(super) fn report_gap_once(&self, from: Offset) {
        if !self.is_gap_reported.swap(true, Ordering::Relaxed) {
            self.files.report_gap(from);
        }
    }

    pub(super) fn open_log(&self, access: Access) -> io::Result<Arc<dyn File>> {
        self.files.open_for(access, FileKind::Log)
    }

    fn open_offset_index(&self, access: Access) -> io::Result<IndexFile> {
        let file = self.files.open_for(access, FileKind::OffsetIndex)?;
        Ok(self.files.with_map(FileKind::OffsetIndex, file, access))
    }

    /// Time lookups are rare, so the descriptor is not kept open.
    fn open_time_index(&self) -> io::Result<IndexFile> {
        let file = self.files.open_once(FileKind::TimeIndex)?;
        Ok(self.files.with_map(FileKind::TimeIndex, file, Access::Blocking))
    }

    /// Finds the first batch before position `end` whose last offset is at or above `offset`.
    pub(super) fn find(
        &self,
        offset: Offset,
        end: u64,
        access: Access,
    ) -> io::Result<Option<LocatedBatch>> {
        advance_to(&mut self.scan_from(offset, end, access)?, offset)
    }

    /// Starts a header scan up to position `end`, at the last index entry at or below `offset`.
    pub(super) fn scan_from(
        &self,
        offset: Offset,
        end: u64,
        access: Access,
    ) -> io::Result<HeaderScan> {
        let open_index = || self.open_offset_index(access);
        self.scan_by_index(self.open_log(access)?, offset, end, access, open_index)
    }

    /// As [`Segment::scan_from`], but with descriptors that are closed with the scan. A scan from
    /// the base offset does not use the index. Blocks.
    pub(super) fn scan_once(&self, offset: Offset, end: u64) -> io::Result<HeaderScan> {
        let log = self.files.open_once(FileKind::Log)?;
        if offset <= self.base_offset {
            return Ok(HeaderScan::new(log, 0, end));
        }
        let open_index = || {
            let file = self.files.open_once(FileKind::OffsetIndex)?;
            Ok(IndexFile::unmapped(file, Access::Blocking))
        };
        self.scan_by_index(log, offset, end, Access::Blocking, open_index)
    }

    /// The largest timestamp of a sealed segment, from its final time index entry; see also
    /// [`Segment::verified_largest`]. The first call blocks.
    pub(super) fn largest_timestamp(&self) -> io::Result<LargestTimestamp> {
        if let Some(known) = self.largest.get() {
            return Ok(*known);
        }
        let largest = self.indexed_largest(self.index.counts().times, self.sealed_len)?;
        Ok(*self.largest.get_or_init(|| largest))
    }
}

/// Advances to the first batch whose last offset is at or above `offset`.
pub(super) fn advance_to(
    scan: &mut HeaderScan,
    offset: Offset,
) -> io::Result<Option<LocatedBatch>> {
    while let Some(batch) = scan.next()? {
        if batch.last_offset >= offset {
            return Ok(Some(batch));
        }
    }
    Ok(None)
}

/// The segments of a log in order: the sealed ones, of which the first may be remote, then the
/// active one.
#[derive(Debug)]
pub(super) struct SegmentList {
    pub(super) sealed: Vec<Arc<Segment>>,
    pub(super) active: Arc<Segment>,
    /// Bytes of the local sealed segments.
    pub(super) sealed_bytes: u64,
    /// The number of segments that are only in the object store, and their bytes.
    pub(super) remote_count: usize,
    pub(super) remote_bytes: u64,
}

impl SegmentList {
    pub(super) fn new(sealed: Vec<Arc<Segment>>, active: Arc<Segment>) -> Self {
        let remote_count = sealed.partition_point(|segment| segment.files.remote().is_some());
        let (remote, local) = sealed.split_at(remote_count);
        let remote_bytes = remote.iter().map(|segment| segment.sealed_len).sum();
        let sealed_bytes = local.iter().map(|segment| segment.sealed_len).sum();
        Self { sealed, active, sealed_bytes, remote_count, remote_bytes }
    }

    /// The sealed segments that have local files.
    pub(super) fn local(&self) -> &[Arc<Segment>] {
        &self.sealed[self.remote_count..]
    }

    pub(super) fn first_local(&self) -> &Segment {
        &self[self.remote_count]
    }

    /// Iterates over the segments that have local files, with their numbers.
    pub(super) fn iter_local(&self) -> impl Iterator<Item = (usize, &Segment)> {
        self.iter_from(self.first_local().base_offset)
    }

    /// The number of the segment with the largest base offset at or below `offset`. The active
    /// segment has the number `sealed.len()`.
    pub(super) fn number_of(&self, offset: Offset) -> usize {
        if offset >= self.active.base_offset {
            return self.sealed.len();
        }
        self.sealed.partition_point(|segment| segment.base_offset <= offset).saturating_sub(1)
    }

    /// Iterates over the segment that contains `offset` and all later ones, with their numbers.
    pub(super) fn iter_from(&self, offset: Offset) -> impl Iterator<Item = (usize, &Segment)> {
        (self.number_of(offset)..=self.sealed.len()).map(|number| (number, &self[number]))
    }

    pub(super) fn get(&self, number: usize) -> Option<&Arc<Segment>> {
        if number == self.sealed.len() { Some(&self.active) } else { self.sealed.get(number) }
    }
}

impl Index<usize> for SegmentList {
    type Output = Segment;

    fn index(&self, number: usize) -> &Segment {
        self.get(number).expect("the segment number is within the list")
    }
}
