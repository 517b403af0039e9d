//! Offset and time index entries are hints: each is confirmed against the batch that it points at
//! before it is used.
//!
//! A reader that finds a wrong entry scans the segment's batch headers (`index_rebuild`). A coarse
//! in-memory index then serves the segment while the log is open, and the appender rewrites the
//! files (`write::index_rewrite`). If the scan finds that the log itself is corrupt, the files are
//! kept.

use std::io;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, OnceLock};

use highwater_env::File;
use highwater_records::format::offset_index::OffsetEntry;
use highwater_records::format::time_index::TimeEntry;
use highwater_types::{Offset, Timestamp};
use parking_lot::Mutex;

use super::checked_scan::CheckedRanges;
use super::findings::is_damage;
use super::index::read_time_entry;
use super::index_file::IndexFile;
use super::index_rebuild::ScannedIndex;
use super::scan::HeaderScan;
use super::{Access, FileKind, LargestTimestamp, Segment, advance_to};

/// Maximum entries of each kind in the index that replaces corrupt files: 32 KiB of memory.
const COARSE_ENTRIES_MAX: u64 = 1024;
/// Minimum bytes of log between two of those entries.
const COARSE_INTERVAL_BYTES_MIN: u64 = 4096;
/// An active segment is scanned again once it has grown by a sixteenth, and by at least this.
const RESCAN_BYTES_MIN: u64 = 1 << 20;

/// What has been verified of a segment's batches and of its offset and time index.
#[derive(Debug, Default)]
pub(crate) struct IndexChecks {
    pub(crate) preexisting: OnceLock<Preexisting>,
    /// The positions of the batches that a reader has verified in the local file.
    pub(crate) verified: CheckedRanges<u64>,
    /// A task is verifying the batches that a consumer will read next.
    pub(crate) is_reading_ahead: AtomicBool,
    /// Whether the offsets between the last batch and the next segment are lost, once a reader has
    /// asked for them.
    pub(crate) has_lost_end: OnceLock<bool>,
    /// The largest timestamp of the preexisting part, verified against its batches.
    verified_largest: OnceLock<LargestTimestamp>,
    /// Locked during the scan, so that concurrent readers share one scan.
    scanned: Mutex<Option<Arc<ScannedIndex>>>,
    /// The files must no longer be used: they are wrong, or have been replaced.
    is_damaged: AtomicBool,
    /// The appender has yet to rewrite the files.
    pub(crate) is_unsaved: AtomicBool,
}

/// The part of a segment that was on disk when the log was opened, and was not scanned then.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Preexisting {
    pub(crate) len: u64,
    /// An exclusive upper bound for its offsets.
    pub(crate) end_offset: Offset,
    pub(crate) time_entries: usize,
}

impl Segment {
    /// True once the offset or time index was found not to match the log.
    pub(crate) fn has_damaged_index(&self) -> bool {
        self.existing_checks().is_some_and(|checks| checks.is_damaged.load(Ordering::Acquire))
    }

    pub(super) fn preexisting(&self) -> Option<&Preexisting> {
        self.existing_checks()?.preexisting.get()
    }

    /// Starts a scan of `log` up to `len`, at or before the batch that contains `offset`.
    pub(super) fn scan_by_index(
        &self,
        log: Arc<dyn File>,
        offset: Offset,
        len: u64,
        access: Access,
        open_index: impl FnOnce() -> io::Result<IndexFile>,
    ) -> io::Result<HeaderScan> {
        let hint = match self.has_damaged_index() {
            true => self.index.offset_floor_in_memory(offset).map(Some),
            false => unless_damaged(self.index.offset_floor(offset, len, open_index))?,
        };
        if let Some(hint) = hint {
            let position = hint.map_or(0, |entry| u64::from(entry.position));
            let mut scan = HeaderScan::with_access(access, Arc::clone(&log), position, len);
            if hint.map_or(Ok(true), |entry| confirms(&mut scan, entry))? {
                return Ok(scan);
            }
        }
        let scanned = self.fall_back_to_scan(FileKind::OffsetIndex, len, access)?;
        Ok(HeaderScan::with_access(access, log, scanned.position_floor(offset), len))
    }

    /// Returns an upper bound for the offsets of the batches before `position`, or `None` if no
    /// entry gives one. Blocks.
    pub(crate) fn offset_above(&self, position: u64, len: u64) -> io::Result<Option<Offset>> {
        if !self.has_damaged_index() {
            let open_index = || self.open_offset_index(Access::Blocking);
            match unless_damaged(self.index.offset_ceiling(position, open_index))? {
                Some(None) => return Ok(None),
                Some(Some(entry)) if self.confirms_ceiling(entry, position, len)? => {
                    return Ok(Some(entry.offset));
                }
                Some(Some(_)) | None => {}
            }
        }
        let scanned = self.fall_back_to_scan(FileKind::OffsetIndex, len, Access::Blocking)?;
        Ok(scanned.offset_ceiling(position))
    }

    fn confirms_ceiling(&self, entry: OffsetEntry, at_least: u64, len: u64) -> io::Result<bool> {
        let position = u64::from(entry.position);
        let log = self.open_log(Access::Blocking)?;
        // The appender adds entries in memory for batches that an older view does not have.
        if position >= len {
            return Ok(self.index.offset_floor_in_memory(entry.offset) == Some(entry));
        }
        Ok(position >= at_least && confirms(&mut HeaderScan::new(log, position, len), entry)?)
    }

    /// Returns an offset before whose batch all records are older than `time`. Blocks.
    pub(crate) fn time_floor(&self, time: Timestamp, len: u64) -> io::Result<Offset> {
        // Equal timestamps can make one wrong entry look right, so the search starts at the entry
        // before it.
        if !self.has_damaged_index()
            && let Some(floors) =
                unless_damaged(self.index.time_floors(time, || self.open_time_index()))?
            && floors.is_sorted_by(|a, b| a.timestamp < b.timestamp && a.offset <= b.offset)
            && self.confirms_times(&floors, len)?
        {
            return Ok(if let [before, _] = floors[..] { before.offset } else { self.base_offset });
        }
        let scanned = self.fall_back_to_scan(FileKind::TimeIndex, len, Access::Blocking)?;
        Ok(scanned.time_floor(time).unwrap_or(self.base_offset))
    }

    fn confirms_times(&self, entries: &[TimeEntry], len: u64) -> io::Result<bool> {
        for entry in entries {
            let batch = self.find(entry.offset, len, Access::Blocking)?;
            let is_beyond_view = batch.is_none() && self.index.has_time_in_memory(*entry);
            if !is_beyond_view && batch.is_none_or(|batch| batch.max_timestamp != entry.timestamp) {
                return Ok(false);
            }
        }
        Ok(true)
    }

    /// Returns the largest timestamp in `len` bytes of log, according to the last of `entries` time
    /// index entries. Takes O(1) reads unless that entry is wrong. The result is too low if the
    /// index has lost whole entries. Blocks.
    pub(crate) fn indexed_largest(&self, entries: usize, len: u64) -> io::Result<LargestTimestamp> {
        match self.confirm_last_time(entries, len)? {
            Some((largest, _)) => Ok(largest),
            None => self.scanned_largest(len),
        }
    }

    /// True if the last time entry is correct and has the timestamp `largest`, as after a clean
    /// shutdown. Blocks.
    pub(crate) fn ends_with_largest(&self, largest: Timestamp, len: u64) -> io::Result<bool> {
        let last = self.confirm_last_time(self.index.counts().times, len)?;
        Ok(last.is_some_and(|(last, _)| last.timestamp == largest) && !self.has_damaged_index())
    }

    /// Returns `assumed`, or a larger timestamp that the time index has lost. The first call reads
    /// the headers after the last entry, which are few if timestamps increase. Blocks.
    pub(crate) fn verified_largest(
        &self,
        assumed: LargestTimestamp,
    ) -> io::Result<LargestTimestamp> {
        let Some(preexisting) = self.preexisting() else { return Ok(assumed) };
        let verified = match self.checks().verified_largest.get() {
            Some(known) => *known,
            None => {
                let verified = self.verify_largest(preexisting)?;
                *self.checks().verified_largest.get_or_init(|| verified)
            }
        };
        Ok(if verified.timestamp >= assumed.timestamp { verified } else { assumed })
    }

    fn verify_largest(&self, found: &Preexisting) -> io::Result<LargestTimestamp> {
        let Some((largest, mut rest)) = self.confirm_last_time(found.time_entries, found.len)?
        else {
            return self.scanned_largest(found.len);
        };
        while let Some(batch) = rest.next()? {
            if batch.max_timestamp > largest.timestamp {
                return self.scanned_largest(found.len);
            }
        }
        Ok(largest)
    }

    /// The last time entry and a scan of the batches after it; `None` if the entry is wrong.
    fn confirm_last_time(
        &self,
        entries: usize,
        len: u64,
    ) -> io::Result<Option<(LargestTimestamp, HeaderScan)>> {
        let Some(last) = self.last_time_entry(entries)? else { return Ok(None) };
        let largest = LargestTimestamp::from_entry(last, self.base_offset);
        let mut scan = self.scan_once(largest.offset, len)?;
        let is_confirmed = match advance_to(&mut scan, largest.offset)? {
            Some(batch) => batch.max_timestamp.max(Timestamp::NONE) == largest.timestamp,
            None => len == 0 && last.is_none(),
        };
        Ok(is_confirmed.then_some((largest, scan)))
    }

    /// The outer `None` means that the file is unusable; the inner one, that it is empty.
    fn last_time_entry(&self, entries: usize) -> io::Result<Option<Option<TimeEntry>>> {
        if self.has_damaged_index() {
            return Ok(None);
        }
        let read = |at| {
            let file = self.files.open_once(FileKind::TimeIndex)?;
            read_time_entry(file.as_ref(), self.base_offset, at)
        };
        unless_damaged(entries.checked_sub(1).map(read).transpose())
    }

    fn scanned_largest(&self, len: u64) -> io::Result<LargestTimestamp> {
        let scanned = self.fall_back_to_scan(FileKind::TimeIndex, len, Access::Blocking)?;
        if scanned.is_complete {
            return Ok(scanned.largest);
        }
        // Retention must not treat the batches that the scan did not reach as old.
        let entries = self.preexisting().map_or(0, |found| found.time_entries);
        let last = self.last_time_entry(entries)?.flatten();
        let indexed = LargestTimestamp::from_entry(last, self.base_offset);
        Ok(if indexed.timestamp > scanned.largest.timestamp { indexed } else { scanned.largest })
    }

    /// Handles an entry of the `kind` index that does not match the log, and returns the index to
    /// use instead.
    pub(crate) fn fall_back_to_scan(
        &self,
        kind: FileKind,
        len: u64,
        access: Access,
    ) -> io::Result<Arc<ScannedIndex>> {
        let mut scanned = match access {
            Access::Blocking => self.checks().scanned.lock(),
            Access::Cached => self.checks().scanned.try_lock().ok_or(io::ErrorKind::WouldBlock)?,
        };
        let is_recent =
            |known: &&Arc<ScannedIndex>| len <= known.len + (known.len / 16).max(RESCAN_BYTES_MIN);
        if let Some(known) = scanned.as_ref().filter(is_recent) {
            return Ok(Arc::clone(known));
        }
        if access == Access::Cached {
            return Err(io::ErrorKind::WouldBlock.into());
        }
        let interval = (len / COARSE_ENTRIES_MAX).max(COARSE_INTERVAL_BYTES_MIN);
        let index = Arc::new(ScannedIndex::of(self, len, interval)?);
        if index.is_complete && !self.checks().is_damaged.swap(true, Ordering::AcqRel) {
            self.checks().is_unsaved.store(true, Ordering::Release);
            self.files.report_index(kind, "the index does not match the segment's batches");
        }
        Ok(Arc::clone(scanned.insert(index)))
    }
}

/// True if `scan`, which is at the position of `entry`, reaches a batch that ends at the entry's
/// offset. When Kafka appends several batches together, it may index the first one's position with
/// the last one's offset.
fn confirms(scan: &mut HeaderScan, entry: OffsetEntry) -> io::Result<bool> {
    let position = scan.position();
    let mut next_offset = Offset::NONE;
    while let Some(batch) = scan.next()?.filter(|batch| batch.base_offset >= next_offset) {
        if batch.last_offset >= entry.offset {
            scan.rewind(position);
            return Ok(batch.last_offset == entry.offset);
        }
        next_offset = batch.last_offset.plus(1);
    }
    Ok(false)
}

/// Maps an error caused by a corrupt or missing index to `None`.
fn unless_damaged<T>(read: io::Result<T>) -> io::Result<Option<T>> {
    match read {
        Err(error) if is_damage(&error) => Ok(None),
        read => read.map(Some),
    }
}
