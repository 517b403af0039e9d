//! Looks up offsets by timestamp, for ListOffsets (Kafka's `UnifiedLog.fetchOffsetByTimestamp`).

use std::io;

use highwater_config::TimestampType;
use highwater_env::File;
use highwater_records::batch::BatchHeader;
use highwater_records::scan::StoredBatch;
use highwater_records::stored_records::first_record;
use highwater_types::{Offset, Timestamp};

use super::view::{LogView, OffsetAtTime, TimeQuery};
use crate::segment::scan::LocatedBatch;
use crate::segment::{Access, LargestTimestamp, Segment};

impl LogView {
    /// Finds the record for `query`; a result at or beyond `end` is discarded. Blocks.
    pub fn offset_at(&self, query: TimeQuery, end: Offset) -> io::Result<Option<OffsetAtTime>> {
        let found = match query {
            TimeQuery::At(time) => self.first_at_or_after(time)?,
            TimeQuery::Max => self.max_timestamp_record()?,
        };
        Ok(found.filter(|hit| hit.offset < end))
    }

    fn first_at_or_after(&self, time: Timestamp) -> io::Result<Option<OffsetAtTime>> {
        for (number, _) in self.segments.iter_from(self.log_start) {
            let largest = self.largest_timestamp_of(number)?.timestamp;
            if largest >= time
                && largest > Timestamp::NONE
                && let Some(hit) = self.search_segment(number, time)?
            {
                return Ok(Some(hit));
            }
        }
        Ok(None)
    }

    /// Narrows the search through the time index, the offset index, the batch headers and finally
    /// the records.
    fn search_segment(&self, number: usize, time: Timestamp) -> io::Result<Option<OffsetAtTime>> {
        let segment = &self.segments[number];
        let len = self.segment_len(number);
        let from = segment.time_floor(time, len)?.max(self.log_start);
        let mut scan =
            self.checked_scan(number, segment.scan_from(from, len, Access::Blocking)?)?;
        while let Some(start) = scan.next()? {
            let start =
                start.map_err(|corrupt| self.report_corrupt(number, corrupt, Access::Blocking))?;
            if start.last_offset < self.log_start {
                continue;
            }
            // A damaged timestamp must not hide the batch.
            self.verify_batch(number, &start)?;
            if start.max_timestamp < time {
                continue;
            }
            let is_hit = |offset, timestamp| timestamp >= time && offset >= self.log_start;
            if let Some(hit) = find_record(segment, &start, is_hit)? {
                return Ok(Some(hit));
            }
        }
        Ok(None)
    }

    /// Finds the first record with the largest timestamp in the log. As in Kafka, that may be −1.
    fn max_timestamp_record(&self) -> io::Result<Option<OffsetAtTime>> {
        let mut best: Option<(usize, LargestTimestamp)> = None;
        for number in 0..=self.segments.sealed.len() {
            let largest = self.largest_timestamp_of(number)?;
            if best.is_none_or(|(_, best)| largest.timestamp > best.timestamp) {
                best = Some((number, largest));
            }
        }
        // An empty segment may have no file yet.
        let Some((number, largest)) = best.filter(|(number, _)| self.segment_len(*number) > 0)
        else {
            return Ok(None);
        };
        let Some(start) = self.locate(number, largest.offset, Access::Blocking)? else {
            return Ok(None);
        };
        let start = start?;
        self.verify_batch(number, &start)?;
        find_record(&self.segments[number], &start, |_, timestamp| timestamp == largest.timestamp)
    }

    fn verify_batch(&self, number: usize, batch: &LocatedBatch) -> io::Result<()> {
        let log = self.segments[number].open_log(Access::Blocking)?;
        self.valid_end(number, &log, batch.position..batch.end(), Access::Blocking).map(drop)
    }

    fn largest_timestamp_of(&self, number: usize) -> io::Result<LargestTimestamp> {
        let segment = &self.segments[number];
        let is_active = number == self.segments.sealed.len();
        let indexed = if is_active { self.active_largest } else { segment.largest_timestamp()? };
        segment.verified_largest(indexed)
    }
}

/// Finds the first record of a batch that satisfies `is_hit`.
fn find_record(
    segment: &Segment,
    start: &LocatedBatch,
    is_hit: impl Fn(Offset, Timestamp) -> bool,
) -> io::Result<Option<OffsetAtTime>> {
    let batch = start.read_batch(segment.open_log(Access::Blocking)?.as_ref())?;
    // Messages of magic 0 have no timestamp field.
    if StoredBatch::first(&batch).is_some_and(|stored| stored.magic() == 0) {
        return Ok(None);
    }
    let hit = first_record(&batch, is_hit)?;
    Ok(hit.map(|(offset, timestamp)| OffsetAtTime {
        offset,
        timestamp,
        leader_epoch: start.leader_epoch,
    }))
}

/// Maximum batches without a usable record (transaction markers, batches emptied by compaction) to
/// skip before giving up.
const BATCHES_MAX: usize = 64;

/// The largest batch that is read in full; for a larger one the base timestamp is used.
const BATCH_BYTES_MAX: u64 = 1 << 20;

impl LogView {
    /// Returns the timestamp of the first record at or after `offset`, or `None` if there is no
    /// such record or it has no timestamp. Usually costs an index lookup and one batch header, and
    /// leaves no file open. For a remote segment it is the segment's largest timestamp, which needs
    /// no download. Blocks.
    pub fn time_of(&self, offset: Offset) -> io::Result<Option<Timestamp>> {
        let from = offset.max(self.log_start);
        if from >= self.log_end {
            return Ok(None);
        }
        let mut batches = 0;
        for (number, segment) in self.segments.iter_from(from) {
            let end = self.segment_len(number);
            if let Some(remote) = segment.files.remote()
                && end > 0
            {
                let largest = remote.entry.largest_timestamp;
                return Ok((largest > Timestamp::NONE).then_some(largest));
            }
            if end == 0 {
                // The active segment may have no file before its first batch.
                continue;
            }
            let mut scan = segment.scan_once(from, end)?;
            while let Some(start) = scan.next()? {
                if start.last_offset < from {
                    continue;
                }
                let time = timestamp_in_batch(scan.file().as_ref(), &start, from)?;
                batches += 1;
                if time.is_some() || batches == BATCHES_MAX {
                    return Ok(time.filter(|time| *time > Timestamp::NONE));
                }
            }
        }
        Ok(None)
    }
}

/// Timestamp of the first record of a batch at or after `from`; `None` if it has no such record.
fn timestamp_in_batch(
    log: &dyn File,
    start: &LocatedBatch,
    from: Offset,
) -> io::Result<Option<Timestamp>> {
    if let Some(header) = &start.header {
        if header.is_control() {
            return Ok(None);
        }
        if let Some(time) = timestamp_from_header(header, start.base_offset >= from) {
            return Ok(Some(time));
        }
        if start.size > BATCH_BYTES_MAX {
            return Ok(Some(header.base_timestamp));
        }
    }
    let hit = first_record(&start.read_batch(log)?, |offset, _| offset >= from)?;
    Ok(hit.map(|(_, timestamp)| timestamp))
}

/// Returns the timestamp if the header alone determines it: always with LogAppendTime, otherwise
/// only for the first record, and only if compaction has changed neither it nor the base timestamp.
fn timestamp_from_header(header: &BatchHeader, is_first_record_wanted: bool) -> Option<Timestamp> {
    if header.timestamp_type() == TimestampType::LogAppendTime {
        return Some(header.max_timestamp);
    }
    let whole = header.records_count.checked_sub(1) == Some(header.last_offset_delta);
    let is_first = is_first_record_wanted && whole && header.delete_horizon().is_none();
    is_first.then_some(header.base_timestamp)
}
