//! Reads what was appended to a log between the two passes (its tail), and finds where the snapshot
//! of the log ends.

use std::collections::BTreeMap;
use std::io;
use std::ops::{Range, RangeInclusive};
use std::path::Path;

use highwater_env::File;
use highwater_log::schedule::firing_log::may_be_fired;
use highwater_records::batch::{BatchHeader, HEADER_LEN};
use highwater_records::reader::{RecordReader, STORED_BYTES_MAX};
use highwater_records::record::Record;
use highwater_records::scan::{Framing, frame};
use highwater_types::{Offset, ProducerEpoch, ProducerId, Timestamp};

use super::first_pass::FirstPass;
use super::{AttemptError, LogKinds, PinnedLog, PinnedSegment, Role, is_share_state};

/// The start position of a batch.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Position {
    /// Index into the segments of the log.
    pub segment: usize,
    pub byte: u64,
}

/// A transaction with batches in the tail and no marker before the snapshot time.
#[derive(Clone, Copy, Debug)]
pub(super) struct OpenTransaction {
    pub first: Position,
    pub epoch: ProducerEpoch,
    /// The timestamp of the producer's previous marker, if the scan passed it.
    pub previous_marker: Option<Timestamp>,
}

#[derive(Debug)]
pub(super) struct Tail {
    /// The first batch with a broker timestamp after the snapshot time.
    pub first_late: Option<Position>,
    pub open: BTreeMap<ProducerId, OpenTransaction>,
    /// The tail started at some instant in this interval.
    pub start_time: RangeInclusive<Timestamp>,
    /// An incomplete last batch that was still being written.
    partial: Option<Position>,
    /// Whether compaction may have removed records in favour of records in the tail.
    is_cleaned: bool,
    takes_dead_letters: bool,
    markers: BTreeMap<ProducerId, Timestamp>,
}

impl Tail {
    /// `window` extends from the snapshot time to the end of the second pass.
    pub fn read(
        log: &PinnedLog,
        first_pass: &FirstPass,
        window: &RangeInclusive<Timestamp>,
        kinds: &LogKinds,
    ) -> Result<Self, AttemptError> {
        let is_compacted = kinds.compacted.contains(&log.name);
        let measured = first_pass.get(&log.name);
        let measured_start = measured.and_then(|log| log.segments.first()).map(|(base, _)| *base);
        let start = log.segments.first().map(|segment| segment.base_offset);
        if is_share_state(&log.name) && start > measured_start.or(Some(Offset::ZERO)) {
            // The records that replace the deleted ones may be later than the snapshot time.
            return Err(AttemptError::retry(&log.name, "the log was pruned during the attempt"));
        }
        let mut tail = Self {
            first_late: None,
            open: BTreeMap::new(),
            start_time: measured
                .map_or(first_pass.start_time..=first_pass.start_time, |log| log.measured.clone()),
            partial: None,
            is_cleaned: measured.is_some_and(|s| s.has_changed_sealed_segments(log, is_compacted)),
            takes_dead_letters: kinds.dead_letters.contains(&log.name),
            markers: BTreeMap::new(),
        };
        let end = measured.and_then(|log| log.segments.last().copied());
        let (base, bytes) = end.unwrap_or((Offset::ZERO, 0));
        let late = tail.scan(log, base, bytes, window);
        match late.map_err(AttemptError::at(Path::new(&log.name)))? {
            Some(timestamp) if timestamp > *window.end() => Err(AttemptError::retry(
                &log.name,
                "the broker's clock is ahead of the local clock; run the backup on the broker's \
                 host",
            )),
            _ => Ok(tail),
        }
    }

    /// Scans from the end measured by the first pass to the first batch with a broker timestamp
    /// after the start of `window`, and returns that timestamp.
    fn scan(
        &mut self,
        log: &PinnedLog,
        base: Offset,
        bytes: u64,
        window: &RangeInclusive<Timestamp>,
    ) -> io::Result<Option<Timestamp>> {
        let at = *window.start();
        let first =
            log.segments.partition_point(|segment| segment.base_offset <= base).saturating_sub(1);
        let mut next_offset = None;
        for (index, segment) in log.segments.iter().enumerate().skip(first) {
            let is_last = index + 1 == log.segments.len();
            // The bytes before this position already existed in the first pass.
            let old_bytes = if segment.base_offset == base { bytes } else { 0 };
            let mut byte = 0;
            if is_last && old_bytes > 0 && is_batch_boundary(segment, old_bytes)? {
                byte = old_bytes;
            } else {
                self.is_cleaned |= next_offset.is_some_and(|next| next != segment.base_offset);
                self.is_cleaned |= index == first && segment.base_offset < base;
                next_offset = Some(segment.base_offset);
            }
            while let Some((size, header)) = batch_at(segment, byte)? {
                let position = Position { segment: index, byte };
                byte += size;
                let Some(header) = header else { continue };
                // Appends leave no offset gaps; only compaction does.
                self.is_cleaned |= next_offset.is_some_and(|next| next != header.base_offset)
                    || i64::from(header.records_count) <= i64::from(header.last_offset_delta);
                next_offset = Some(header.last_offset().plus(1));
                let is_new = byte > old_bytes || self.is_cleaned && !is_last;
                // A fired batch without its intent would be fired again after a restore.
                let has_broker_timestamp = log.role != Role::Records
                    || header.is_control()
                    || may_be_fired(&header)
                    || is_new
                        && self.takes_dead_letters
                        && is_late_dead_letter(segment, position.byte..byte, &header, window)?;
                if is_new && has_broker_timestamp && header.max_timestamp > at {
                    self.first_late = Some(position);
                    return Ok(Some(header.max_timestamp));
                }
                self.track(&header, position, is_new && !has_broker_timestamp);
            }
            if is_last && byte < segment.bytes && is_being_written(segment, byte, old_bytes)? {
                self.partial = Some(Position { segment: index, byte });
            }
        }
        Ok(None)
    }

    fn track(&mut self, header: &BatchHeader, first: Position, is_new_data: bool) {
        let id = header.producer_id;
        if header.is_control() {
            self.open.remove(&id);
            self.markers.insert(id, header.max_timestamp);
        } else if header.is_transactional() && is_new_data {
            let previous_marker = self.markers.get(&id).copied();
            self.open.entry(id).or_insert(OpenTransaction {
                first,
                epoch: header.producer_epoch,
                previous_marker,
            });
        }
    }

    /// Ends the snapshot of the log before the first late batch, or before `unknown` if that is
    /// earlier.
    pub fn truncate_log(
        self,
        log: &mut PinnedLog,
        unknown: Option<Position>,
    ) -> Result<(), AttemptError> {
        let ends = [self.first_late, unknown, self.partial];
        let end = ends.into_iter().flatten().min();
        // The cleaner reads every segment except the active one.
        let is_in_active = end.is_none_or(|end| end.segment + 1 == log.segments.len());
        if self.is_cleaned && !(is_in_active && log.ends_with_active) {
            return Err(AttemptError::retry(
                &log.name,
                "the log was compacted past the snapshot time",
            ));
        }
        let Some(end) = end else { return Ok(()) };
        log.segments.truncate(end.segment + 1);
        log.segments[end.segment].bytes = end.byte;
        Ok(())
    }
}

/// The size and header of the complete batch at `byte`. Messages with magic 0 or 1 have no header.
fn batch_at(segment: &PinnedSegment, byte: u64) -> io::Result<Option<(u64, Option<BatchHeader>)>> {
    let mut prefix = [0; HEADER_LEN];
    let read = segment.file.read_at(&mut prefix, byte)?;
    let (Framing::Whole(size) | Framing::Partial(size)) = frame(&prefix[..read]) else {
        return Ok(None);
    };
    let header = BatchHeader::parse(&prefix[..read]).filter(|header| header.magic == 2);
    Ok((byte + size as u64 <= segment.bytes).then_some((size as u64, header)))
}

/// Whether the batch at `bytes` has dead letters from after the snapshot time, at which their
/// records were still to be delivered. A time beyond `window` is a client's.
fn is_late_dead_letter(
    segment: &PinnedSegment,
    bytes: Range<u64>,
    header: &BatchHeader,
    window: &RangeInclusive<Timestamp>,
) -> io::Result<bool> {
    let time = header.max_timestamp;
    if header.has_producer_id() || time == *window.start() || !window.contains(&time) {
        return Ok(false);
    }
    let mut batch = vec![0; (bytes.end - bytes.start) as usize];
    segment.file.read_at(&mut batch, bytes.start)?;
    let records = RecordReader::new(header, &batch[HEADER_LEN..], STORED_BYTES_MAX);
    let is_letter =
        |record: Record<'_>| record.headers.iter().any(|(key, _)| key == b"__dlq.errors.group");
    Ok(records
        .is_ok_and(|mut records| records.next().is_some_and(|first| first.is_ok_and(is_letter))))
}

/// Whether a batch starts at `byte`. A length measured during a write can point into the middle of
/// a batch, but arbitrary bytes do not parse as batches with consecutive offsets up to the end of
/// the file.
fn is_batch_boundary(segment: &PinnedSegment, mut byte: u64) -> io::Result<bool> {
    let mut next = None;
    while let Some((size, Some(header))) = batch_at(segment, byte)? {
        let offset = header.base_offset;
        if offset < segment.base_offset || next.is_some_and(|next| next != offset) {
            return Ok(false);
        }
        byte += size;
        next = Some(header.last_offset().plus(1));
    }
    Ok(byte == segment.bytes)
}

/// Whether the incomplete batch at `byte` is an append in progress and not earlier corruption.
fn is_being_written(segment: &PinnedSegment, byte: u64, old_bytes: u64) -> io::Result<bool> {
    let mut prefix = [0; HEADER_LEN];
    let read = segment.file.read_at(&mut prefix, byte)?;
    Ok(byte >= old_bytes && matches!(frame(&prefix[..read]), Framing::Partial(_)))
}
