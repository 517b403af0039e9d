//! Rebuilds the offset and time index from the batches of a segment. The result serves reads in
//! place of corrupt files, and is used to rewrite them. Also verifies every entry for
//! `highwater check`.

use std::io;
use std::sync::atomic::Ordering;

use highwater_records::format::offset_index::{OffsetEntry, OffsetIndex};
use highwater_records::format::time_index::{TimeEntry, TimeIndex};
use highwater_types::{Offset, Timestamp};

use super::checked_scan::{CheckedScan, Gaps};
use super::{Access, FileKind, LargestTimestamp, Segment};

/// Both indexes of a segment, built from its batch headers.
#[derive(Debug)]
pub(crate) struct ScannedIndex {
    pub(crate) offsets: Vec<OffsetEntry>,
    pub(crate) times: Vec<TimeEntry>,
    pub(crate) largest: LargestTimestamp,
    /// The bytes of log that the index covers.
    pub(crate) len: u64,
    /// No batch was corrupt.
    pub(crate) is_complete: bool,
}

impl ScannedIndex {
    /// Scans `len` bytes, adding entries as Kafka does with `index.interval.bytes`. Blocks.
    pub(crate) fn of(segment: &Segment, len: u64, interval_bytes: u64) -> io::Result<Self> {
        let mut index = Self::new(segment.base_offset, len);
        let mut scan = segment.scan_all(len)?;
        while let Some(batch) = scan.next()? {
            if let Ok(batch) = batch
                && let Ok(position) = i32::try_from(batch.position)
            {
                let position = position.cast_unsigned();
                index.add(position, batch.last_offset, batch.max_timestamp, interval_bytes);
            } else {
                index.is_complete = false;
            }
        }
        index.push_time();
        Ok(index)
    }

    pub(crate) fn new(base_offset: Offset, len: u64) -> Self {
        let largest = LargestTimestamp::none(base_offset);
        Self { offsets: Vec::new(), times: Vec::new(), largest, len, is_complete: true }
    }

    /// Adds the batch at `position`. [`Self::push_time`] must follow the last one.
    pub(crate) fn add(
        &mut self,
        position: u32,
        last_offset: Offset,
        timestamp: Timestamp,
        interval_bytes: u64,
    ) {
        if timestamp > self.largest.timestamp {
            self.largest = LargestTimestamp { timestamp, offset: last_offset };
        }
        let last_position = self.offsets.last().map_or(0, |entry| entry.position);
        if u64::from(position - last_position) > interval_bytes {
            self.offsets.push(OffsetEntry { offset: last_offset, position });
            self.push_time();
        }
    }

    pub(crate) fn push_time(&mut self) {
        let LargestTimestamp { timestamp, offset } = self.largest;
        if timestamp > self.times.last().map_or(Timestamp::NONE, |last| last.timestamp) {
            self.times.push(TimeEntry { timestamp, offset });
        }
    }

    /// The position of a batch at or before the one that holds `offset`.
    pub(crate) fn position_floor(&self, offset: Offset) -> u64 {
        let after = self.offsets.partition_point(|entry| entry.offset <= offset);
        self.offsets[..after].last().map_or(0, |entry| u64::from(entry.position))
    }

    /// The offset of the first entry at or after `position`.
    pub(crate) fn offset_ceiling(&self, position: u64) -> Option<Offset> {
        let at = self.offsets.partition_point(|entry| u64::from(entry.position) < position);
        self.offsets.get(at).map(|entry| entry.offset)
    }

    /// The offset of the last entry at or before `time`.
    pub(crate) fn time_floor(&self, time: Timestamp) -> Option<Offset> {
        let after = self.times.partition_point(|entry| entry.timestamp <= time);
        self.times[..after].last().map(|entry| entry.offset)
    }
}

impl Segment {
    /// A checked scan of the first `len` bytes, through a descriptor of its own.
    fn scan_all(&self, len: u64) -> io::Result<CheckedScan> {
        let indexable_end = Offset::new(self.base_offset.get().saturating_add(1 << 31));
        let end = match self.preexisting() {
            Some(found) if found.len == len => found.end_offset.min(indexable_end),
            _ => indexable_end,
        };
        let scan = self.scan_once(self.base_offset, len)?;
        CheckedScan::new(scan, self.base_offset..end, Gaps::Expected)
    }

    /// Compares every entry of both preexisting indexes with the batches, and reports mismatches.
    /// Blocks.
    pub(crate) fn verify_indexes(&self, len: u64) -> io::Result<()> {
        // The index files of a segment that has grown since it was opened may lag.
        let is_unchanged = self.preexisting().is_some_and(|found| found.len == len);
        if !is_unchanged || self.has_damaged_index() {
            return Ok(());
        }
        if let Some(kind) = self.first_wrong_index(len)? {
            self.fall_back_to_scan(kind, len, Access::Blocking)?;
        }
        Ok(())
    }

    fn first_wrong_index(&self, len: u64) -> io::Result<Option<FileKind>> {
        let read = |kind| self.files.open_once(kind)?.read_all();
        let offsets = read(FileKind::OffsetIndex)?;
        let times = read(FileKind::TimeIndex)?;
        let mut offsets = OffsetIndex::new(&offsets, self.base_offset).iter().peekable();
        let mut times = TimeIndex::new(&times, self.base_offset).iter().peekable();
        let mut largest = Timestamp::NONE;
        let mut indexed_largest = Timestamp::NONE;
        let mut is_at_batch = false;
        let mut scan = self.scan_all(len)?;
        while let Some(batch) = scan.next()? {
            let Ok(batch) = batch else { return Ok(None) };
            is_at_batch |=
                offsets.peek().is_some_and(|next| u64::from(next.position) == batch.position);
            if is_at_batch && offsets.next_if(|next| next.offset == batch.last_offset).is_some() {
                is_at_batch = false;
            }
            if let Some(entry) = times.next_if(|next| next.offset <= batch.last_offset) {
                if entry.timestamp != batch.max_timestamp || entry.timestamp < largest {
                    return Ok(Some(FileKind::TimeIndex));
                }
                indexed_largest = entry.timestamp;
            }
            largest = largest.max(batch.max_timestamp);
        }
        if times.peek().is_some() || indexed_largest != largest {
            return Ok(Some(FileKind::TimeIndex));
        }
        Ok(offsets.peek().map(|_| FileKind::OffsetIndex))
    }

    /// True if readers have found an index damaged and the files have not been rewritten yet.
    pub(crate) fn has_unsaved_indexes(&self) -> bool {
        self.existing_checks().is_some_and(|checks| checks.is_unsaved.load(Ordering::Acquire))
    }
}
