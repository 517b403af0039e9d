//! One segment of a log: its files and how to find a batch in them.

pub(super) mod access;
pub(super) mod active;
pub(super) mod append_only_vec;
pub(super) mod batch_reader;
pub(super) mod checked_scan;
pub(super) mod findings;
pub(super) mod header_scan;
pub(super) mod index;
pub(super) mod index_check;
pub(super) mod index_rebuild;
pub(in crate::log) mod txn_index;

use std::io;
use std::ops::Index;
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, OnceLock};

use parking_lot::{Mutex, MutexGuard};

use self::access::Access;
use self::findings::Findings;
use self::header_scan::{BatchStart, StartScan};
use self::index::{EntryCounts, SegmentIndex};
use self::index_check::{IndexChecks, Preexisting};
use self::txn_index::state::SegmentAborts;
use super::format::time_index::TimeEntry;
use super::read::txn_index_rebuild::Stretch;
use crate::env::{File, FileSystem, OpenMode};
use crate::types::{Offset, Timestamp};

/// The kinds of files that make up a segment.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum FileKind {
    /// The batches.
    Log,
    /// Offset to position.
    OffsetIndex,
    /// Time to offset.
    TimeIndex,
    /// Aborted transactions.
    TransactionIndex,
    /// Producer state up to the base offset.
    Snapshot,
}

impl FileKind {
    /// What a segment consists of, the `.log` first.
    pub(super) const OF_A_SEGMENT: [Self; 4] =
        [Self::Log, Self::OffsetIndex, Self::TimeIndex, Self::TransactionIndex];
    /// All kinds.
    pub(super) const ALL: [Self; 5] =
        [Self::Log, Self::OffsetIndex, Self::TimeIndex, Self::TransactionIndex, Self::Snapshot];

    /// What the file's name ends with.
    pub(super) fn extension(self) -> &'static str {
        match self {
            Self::Log => "log",
            Self::OffsetIndex => "index",
            Self::TimeIndex => "timeindex",
            Self::TransactionIndex => "txnindex",
            Self::Snapshot => "snapshot",
        }
    }
}

/// Name of a segment file: twenty digits and the kind.
pub(super) fn file_name(base: Offset, kind: FileKind) -> String {
    // Padding by `{:020}`, a zero at a time, was a twentieth of the time that it takes to open a log.
    const ZEROS: &str = "00000000000000000000";
    let digits = base.get().to_string();
    [&ZEROS[digits.len()..], &digits, ".", kind.extension()].concat()
}

/// What the names of a segment's files end with behind the kind.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) enum Suffix {
    /// Nothing: the files are part of the log.
    #[default]
    None,
    /// Being written by the cleaner.
    Cleaned,
    /// Complete; takes the place of others.
    Swap,
    /// Waits for its removal.
    Deleted,
}

impl Suffix {
    /// As it stands in names.
    pub(super) const fn text(self) -> &'static str {
        match self {
            Self::None => "",
            Self::Cleaned => ".cleaned",
            Self::Swap => ".swap",
            Self::Deleted => ".deleted",
        }
    }
}

/// The files of one segment, opened when they are first needed.
#[derive(Debug)]
pub(super) struct SegmentFiles {
    files: Arc<dyn FileSystem>,
    base: Offset,
    /// Which of the segments that the cleaner wrote in this life; 0 for others. Several may follow each other at one base, and
    /// readers of an older one must not find the files of a newer one when both are deleted.
    cleaned: u64,
    opened: Mutex<Opened>,
    pub(super) findings: Findings,
}

/// How many segments the cleaner has written.
static CLEANED: AtomicU64 = AtomicU64::new(0);

/// What the lock of a segment's files guards: where they lie, and which of them are open.
#[derive(Debug)]
pub(super) struct Opened {
    /// Another one after a move.
    directory: Arc<Path>,
    /// What the files are called now.
    suffix: Suffix,
    log: Option<Arc<dyn File>>,
    offset_index: Option<Arc<dyn File>>,
    time_index: Option<Arc<dyn File>>,
}

impl SegmentFiles {
    pub(super) fn new(files: Arc<dyn FileSystem>, directory: Arc<Path>, base: Offset) -> Self {
        let opened = Mutex::new(Opened::closed(directory, Suffix::None));
        Self { files, base, cleaned: 0, opened, findings: Findings::default() }
    }

    /// Files yet to be written, which take the place of others once they are complete.
    pub(super) fn cleaned(files: Arc<dyn FileSystem>, directory: Arc<Path>, base: Offset) -> Self {
        let opened = Mutex::new(Opened::closed(directory, Suffix::Cleaned));
        let cleaned = CLEANED.fetch_add(1, Ordering::Relaxed) + 1;
        Self { files, base, cleaned, opened, findings: Findings::default() }
    }

    /// Where a file of the segment lies now.
    pub(super) fn path(&self, kind: FileKind) -> PathBuf {
        let opened = self.opened.lock();
        self.path_with(kind, &opened, opened.suffix)
    }

    /// Keeps everyone from opening the files.
    pub(super) fn hold(&self) -> MutexGuard<'_, Opened> {
        self.opened.lock()
    }

    fn path_with(&self, kind: FileKind, opened: &Opened, suffix: Suffix) -> PathBuf {
        let (name, suffix_text) = (file_name(self.base, kind), suffix.text());
        opened.directory.join(match suffix {
            Suffix::Deleted if self.cleaned > 0 => format!("{name}.{}{suffix_text}", self.cleaned),
            _ => name + suffix_text,
        })
    }

    /// The open file; handles stay valid when the file is renamed or removed. Opens it if it is not: blocks then.
    pub(super) fn open(&self, kind: FileKind) -> io::Result<Arc<dyn File>> {
        let mut opened = self.opened.lock();
        if let Some(Some(file)) = opened.slot(kind) {
            return Ok(Arc::clone(file));
        }
        let path = self.path_with(kind, &opened, opened.suffix);
        let Some(slot) = opened.slot(kind) else {
            return self.files.open(&path, OpenMode::ReadOnly);
        };
        Ok(Arc::clone(slot.insert(self.files.open(&path, OpenMode::Existing)?)))
    }

    /// As [`SegmentFiles::open`]; for [`Access::Cached`] only what is open already.
    fn open_for(&self, access: Access, kind: FileKind) -> io::Result<Arc<dyn File>> {
        if access == Access::Blocking {
            return self.open(kind);
        }
        // Held by somebody who opens or renames a file: not to be waited for.
        let mut opened = self.opened.try_lock().ok_or(io::ErrorKind::WouldBlock)?;
        let file = opened.slot(kind).and_then(|slot| slot.clone());
        file.ok_or_else(|| io::ErrorKind::WouldBlock.into())
    }

    /// True if nothing is open, as far as can be told without waiting.
    pub(super) fn are_closed(&self) -> bool {
        self.opened.try_lock().is_some_and(|opened| opened.log.is_none())
    }

    /// A file for one look: it is not kept open.
    pub(super) fn open_once(&self, kind: FileKind) -> io::Result<Arc<dyn File>> {
        // Under the lock, so that it is not renamed meanwhile.
        let opened = self.opened.lock();
        self.files.open(&self.path_with(kind, &opened, opened.suffix), OpenMode::ReadOnly)
    }

    /// A file of the segment for writing, created if there is none.
    pub(super) fn open_or_create(&self, kind: FileKind) -> io::Result<Arc<dyn File>> {
        self.files.open(&self.path(kind), OpenMode::CreateOrKeep)
    }

    /// Creates a file of the segment, or empties it.
    pub(super) fn create(&self, kind: FileKind) -> io::Result<Arc<dyn File>> {
        let file = self.files.open(&self.path(kind), OpenMode::CreateOrTruncate)?;
        if let Some(slot) = self.opened.lock().slot(kind) {
            *slot = Some(Arc::clone(&file));
        }
        Ok(file)
    }

    /// Lets go of the open files; readers that hold one keep it.
    pub(super) fn close(&self) {
        let mut opened = self.opened.lock();
        opened.close();
    }

    /// Renames the files of these kinds that exist; their new names. The `.log` goes first, as in Kafka: a crash between two
    /// renames then leaves no index without its log.
    pub(super) fn rename(&self, kinds: &[FileKind], to: Suffix) -> io::Result<Vec<PathBuf>> {
        let mut renamed = Vec::new();
        // Held over the renames, so that a reader opens a file by the name that it has.
        let mut opened = self.opened.lock();
        for kind in kinds {
            let (from, to) =
                (self.path_with(*kind, &opened, opened.suffix), self.path_with(*kind, &opened, to));
            match self.files.rename(&from, &to) {
                Ok(()) => renamed.push(to),
                Err(e) if e.kind() == io::ErrorKind::NotFound => {}
                Err(e) => return Err(e),
            }
        }
        opened.suffix = to;
        Ok(renamed)
    }

    /// Removes the files that exist, whatever they are called now. The producer snapshot stays.
    pub(super) fn remove(&self) -> io::Result<()> {
        self.close();
        for kind in FileKind::OF_A_SEGMENT {
            self.files.remove_if_there(&self.path(kind))?;
        }
        Ok(())
    }
}

impl Opened {
    fn closed(directory: Arc<Path>, suffix: Suffix) -> Self {
        Self { directory, suffix, log: None, offset_index: None, time_index: None }
    }

    fn close(&mut self) {
        (self.log, self.offset_index, self.time_index) = (None, None, None);
    }

    /// The files lie elsewhere now.
    pub(super) fn move_to(&mut self, directory: &Arc<Path>) {
        self.close();
        self.directory = Arc::clone(directory);
    }

    fn slot(&mut self, kind: FileKind) -> Option<&mut Option<Arc<dyn File>>> {
        match kind {
            FileKind::Log => Some(&mut self.log),
            FileKind::OffsetIndex => Some(&mut self.offset_index),
            FileKind::TimeIndex => Some(&mut self.time_index),
            FileKind::TransactionIndex | FileKind::Snapshot => None,
        }
    }
}

/// A segment as readers see it. Immutable but for what the appender adds to the index of the active one.
#[derive(Debug)]
pub(super) struct Segment {
    /// At or below its first offset.
    pub(super) base: Offset,
    /// Bytes of the `.log` if it is sealed; the view says where the active one ends.
    pub(super) sealed_len: u64,
    pub(super) files: SegmentFilesRef,
    pub(super) index: Arc<SegmentIndex>,
    /// Of a sealed segment, once somebody asked.
    largest: OnceLock<LargestTimestamp>,
    pub(super) aborts: Arc<SegmentAborts>,
    pub(super) checks: Arc<IndexChecks>,
    /// Offsets where readers have met no transactional batch.
    pub(super) without_transactions: Stretch<Offset>,
    /// It was said that records are missing.
    told_of_gap: AtomicBool,
}

/// Shared between the active segment and what becomes of it when it is sealed.
pub(super) type SegmentFilesRef = Arc<SegmentFiles>;

/// Largest timestamp in a segment and the last offset of the batch that first reached it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct LargestTimestamp {
    /// −1 if no record has one.
    pub(super) timestamp: Timestamp,
    pub(super) offset: Offset,
}

impl LargestTimestamp {
    /// As the last entry of the time index of the segment at `base` says.
    pub(super) fn by_entry(last: Option<TimeEntry>, base: Offset) -> Self {
        last.map_or(Self::none(base), |TimeEntry { timestamp, offset }| Self { timestamp, offset })
    }

    /// Of no records at all.
    pub(super) const fn none(base: Offset) -> Self {
        Self { timestamp: Timestamp::NONE, offset: base }
    }
}

impl Segment {
    pub(super) fn new(
        base: Offset,
        files: SegmentFilesRef,
        index: Arc<SegmentIndex>,
        sealed_len: u64,
    ) -> Self {
        Self {
            base,
            sealed_len,
            files,
            index,
            largest: OnceLock::new(),
            aborts: Arc::default(),
            checks: Arc::default(),
            without_transactions: Stretch::empty_at(Offset::NONE),
            told_of_gap: AtomicBool::new(false),
        }
    }

    /// A sealed segment whose largest timestamp is known.
    pub(super) fn sealed(
        base: Offset,
        files: SegmentFilesRef,
        index: Arc<SegmentIndex>,
        sealed_len: u64,
        largest: LargestTimestamp,
    ) -> Self {
        Self { largest: OnceLock::from(largest), ..Self::new(base, files, index, sealed_len) }
    }

    /// The same files with so many entries of their indexes, and nothing known of aborted transactions.
    pub(super) fn with_entries(&self, counts: EntryCounts) -> Self {
        let index = Arc::new(SegmentIndex::new(self.base, counts));
        Self::new(self.base, Arc::clone(&self.files), index, self.sealed_len)
    }

    /// Its first `len` bytes, which end at offset `end`, and their indexes are taken from disk
    /// without a scan. Readers verify what they rely on.
    pub(super) fn set_preexisting(&self, len: u64, end: Offset, has_transaction_index: bool) {
        self.set_unscanned(len);
        if len > 0 {
            let time_entries = self.index.counts().times;
            self.checks.preexisting.get_or_init(|| Preexisting { len, end, time_entries });
        }
        if has_transaction_index {
            self.set_unverified(end);
            let last_marker = self.aborts.state().blocks.last_marker();
            if last_marker >= Some(end) {
                self.distrust_transaction_index("the index names a marker outside the segment");
            }
        } else if end > self.base {
            self.set_unindexed(end);
        }
    }

    /// Nobody has looked at the batch headers in its first `len` bytes since the log was opened.
    pub(super) fn set_unscanned(&self, len: u64) {
        self.checks.unscanned_len.get_or_init(|| len);
    }

    /// Shares what is known of the files of `other`, which this segment succeeds.
    pub(super) fn inheriting(self, other: &Self) -> Self {
        Self { aborts: Arc::clone(&other.aborts), checks: Arc::clone(&other.checks), ..self }
    }

    /// Somebody reads at `from`, in this segment, and finds the next batch in a later one: nothing but compaction leaves a log like
    /// that. Said once.
    pub(super) fn tell_of_gap(&self, from: Offset) {
        if !self.told_of_gap.swap(true, Ordering::Relaxed) {
            self.files.report_gap(from);
        }
    }

    /// The segment's `.log`.
    pub(super) fn open_log(&self, access: Access) -> io::Result<Arc<dyn File>> {
        self.files.open_for(access, FileKind::Log)
    }

    /// The first batch below `end` whose last offset is at or above `offset`.
    pub(super) fn find(
        &self,
        offset: Offset,
        end: u64,
        access: Access,
    ) -> io::Result<Option<BatchStart>> {
        first_reaching(&mut self.scan_from(offset, end, access)?, offset)
    }

    /// The starts of batches up to `end`, from the last index entry at or below `offset` on.
    pub(super) fn scan_from(
        &self,
        offset: Offset,
        end: u64,
        access: Access,
    ) -> io::Result<StartScan> {
        let open_index = || self.files.open_for(access, FileKind::OffsetIndex);
        self.scan_by_index(self.open_log(access)?, (offset, end), access, open_index)
    }

    /// As [`Segment::scan_from`], for one look: through a descriptor that goes with the scan. From the base on the index is not
    /// asked. Blocks.
    pub(super) fn scan_once(&self, offset: Offset, end: u64) -> io::Result<StartScan> {
        let log = self.files.open_once(FileKind::Log)?;
        if offset <= self.base {
            return Ok(StartScan::new(log, 0, end));
        }
        let open_index = || self.files.open_once(FileKind::OffsetIndex);
        self.scan_by_index(log, (offset, end), Access::Blocking, open_index)
    }

    /// Largest timestamp of a sealed segment, from its closing time index entry; see also
    /// [`Segment::verified_largest`]. Blocks the first time.
    pub(super) fn largest_timestamp(&self) -> io::Result<LargestTimestamp> {
        if let Some(known) = self.largest.get() {
            return Ok(*known);
        }
        let largest = self.indexed_largest(self.index.counts().times, self.sealed_len)?;
        Ok(*self.largest.get_or_init(|| largest))
    }
}

/// The next batch whose last offset is at or above `offset`.
pub(super) fn first_reaching(
    scan: &mut StartScan,
    offset: Offset,
) -> io::Result<Option<BatchStart>> {
    while let Some(start) = scan.next()? {
        if start.last_offset >= offset {
            return Ok(Some(start));
        }
    }
    Ok(None)
}

/// The segments of a log in order: sealed ones, then the one that is appended to.
#[derive(Debug)]
pub(super) struct SegmentList {
    pub(super) sealed: Vec<Arc<Segment>>,
    pub(super) active: Arc<Segment>,
    /// Bytes of all sealed segments.
    pub(super) sealed_bytes: u64,
}

impl SegmentList {
    pub(super) fn new(sealed: Vec<Arc<Segment>>, active: Arc<Segment>) -> Self {
        let sealed_bytes = sealed.iter().map(|segment| segment.sealed_len).sum();
        Self { sealed, active, sealed_bytes }
    }

    /// Number of the segment with the largest base at or below `offset`; the active one has the number `sealed.len()`.
    pub(super) fn number_of(&self, offset: Offset) -> usize {
        if offset >= self.active.base {
            return self.sealed.len();
        }
        self.sealed.partition_point(|segment| segment.base <= offset).saturating_sub(1)
    }

    /// The segments that hold `offset` and all behind it, with their numbers.
    pub(super) fn holding(&self, offset: Offset) -> impl Iterator<Item = (usize, &Segment)> {
        (self.number_of(offset)..=self.sealed.len()).map(|number| (number, &self[number]))
    }

    /// Segment number `number`.
    pub(super) fn get(&self, number: usize) -> Option<&Arc<Segment>> {
        match number.cmp(&self.sealed.len()) {
            std::cmp::Ordering::Less => self.sealed.get(number),
            std::cmp::Ordering::Equal => Some(&self.active),
            std::cmp::Ordering::Greater => None,
        }
    }
}

impl Index<usize> for SegmentList {
    type Output = Segment;

    fn index(&self, number: usize) -> &Segment {
        self.get(number).expect("the number of a segment of this list")
    }
}
