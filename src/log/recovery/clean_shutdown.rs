//! The check after a clean shutdown, which covers only the end of the last segment.
//!
//! Kafka trusts that segment. Given a torn or zeroed tail, an index entry beyond the end or a lost
//! time index, it then refuses to start, hides records, appends after garbage or returns wrong
//! offsets for timestamps. Here the last index entries must match the batches after them; otherwise
//! the whole segment is scanned. Checksums are verified later, when the batches are read.

use std::io;
use std::ops::Range;

use highwater_records::format::time_index::TimeEntry;
use highwater_types::{Offset, Timestamp};

use super::discover::DiscoveredSegment;
use crate::segment::index::{read_offset_entry, read_time_entry};
use crate::segment::{Access, FileKind, LargestTimestamp, Segment};

/// The end of a cleanly closed segment.
#[derive(Clone, Copy, Debug)]
pub(crate) struct TailCheck {
    /// The position after the last complete batch.
    pub(crate) len: u64,
    pub(crate) log_end_offset: Offset,
    pub(crate) largest: LargestTimestamp,
    /// −1 for none.
    pub(crate) last_time_entry: Timestamp,
}

/// Checks the end of a segment with O(1) reads. The inner error is the reason why it must be
/// rebuilt.
pub(crate) fn check_tail(found: &DiscoveredSegment) -> io::Result<Result<TailCheck, &'static str>> {
    let segment = &found.segment;
    if found.len == 0 {
        return Ok(Ok(TailCheck {
            len: 0,
            log_end_offset: segment.base_offset,
            largest: LargestTimestamp::none(segment.base_offset),
            last_time_entry: Timestamp::NONE,
        }));
    }
    if !is_last_offset_entry_valid(segment, found.len)? || segment.has_damaged_index() {
        segment.files.report_index(FileKind::OffsetIndex, "its last entry points at no batch");
        return Ok(Err("the last entry of the offset index points at no batch"));
    }
    let last_times = last_time_entries(segment)?;
    let mut largest = LargestTimestamp::from_entry(last_times.last().copied(), segment.base_offset);
    let last_time_entry = largest.timestamp;
    let mut scan = segment.scan_from(Offset::new(i64::MAX), found.len, Access::Blocking)?;
    let mut end = scan.position();
    let mut log_end_offset = segment.base_offset;
    while let Some(start) = scan.next()? {
        if start.base_offset < log_end_offset || start.last_offset < start.base_offset {
            break;
        }
        if !fits_segment(segment, start.last_offset) {
            // Only a full scan can tell whether the data is valid.
            return Ok(Err("an offset is too far from the segment's base offset"));
        }
        if start.max_timestamp > largest.timestamp {
            largest =
                LargestTimestamp { timestamp: start.max_timestamp, offset: start.last_offset };
        }
        end = start.end();
        log_end_offset = start.last_offset.plus(1);
    }
    if log_end_offset == segment.base_offset {
        return Ok(Err("there is no valid batch at the last indexed position"));
    }
    if !is_time_index_valid(&last_times, segment.base_offset..log_end_offset, largest.timestamp)
        || !segment.ends_with_largest(largest.timestamp, end)?
    {
        segment
            .files
            .report_index(FileKind::TimeIndex, "its last entry does not match the segment");
        return Ok(Err("the time index does not match the segment"));
    }
    Ok(Ok(TailCheck { len: end, log_end_offset, largest, last_time_entry }))
}

/// The last entry must be above the previous one and have the last offset of the batch that it
/// points at.
fn is_last_offset_entry_valid(segment: &Segment, len: u64) -> io::Result<bool> {
    let count = segment.index.counts().offsets;
    let Some(last) = count.checked_sub(1) else { return Ok(true) };
    let file = segment.files.open(FileKind::OffsetIndex)?;
    let entry = read_offset_entry(file.as_ref(), Access::Blocking, segment.base_offset, last)?;
    if entry.position == 0 || u64::from(entry.position) >= len {
        return Ok(false);
    }
    if let Some(before) = last.checked_sub(1) {
        let before =
            read_offset_entry(file.as_ref(), Access::Blocking, segment.base_offset, before)?;
        if before.offset >= entry.offset || before.position >= entry.position {
            return Ok(false);
        }
    }
    let batch = segment.scan_from(Offset::new(i64::MAX), len, Access::Blocking)?.next()?;
    Ok(batch.is_some_and(|batch| batch.last_offset == entry.offset))
}

fn last_time_entries(segment: &Segment) -> io::Result<Vec<TimeEntry>> {
    let count = segment.index.counts().times;
    if count == 0 {
        return Ok(Vec::new());
    }
    let file = segment.files.open_once(FileKind::TimeIndex)?;
    let read = |at| read_time_entry(file.as_ref(), segment.base_offset, at);
    (count.saturating_sub(2)..count).map(read).collect()
}

/// A closed segment with timestamps has a final entry, whose offset is within the segment.
fn is_time_index_valid(last: &[TimeEntry], offsets: Range<Offset>, largest: Timestamp) -> bool {
    let is_increasing = last.is_sorted_by(|a, b| a.timestamp < b.timestamp && a.offset <= b.offset);
    last.last().map_or(largest == Timestamp::NONE, |entry| {
        is_increasing && offsets.contains(&entry.offset)
    })
}

fn fits_segment(segment: &Segment, last_offset: Offset) -> bool {
    last_offset.get().saturating_sub(segment.base_offset.get()) <= i64::from(i32::MAX)
}
