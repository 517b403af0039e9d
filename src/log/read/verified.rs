//! Verifies the batches that a read takes from a file: their checksums, offsets and leader epochs.
//!
//! Most clients trust what they receive, so no damaged batch may be sent. The verified positions
//! are remembered, and a second read of them only passes the file to the socket. They are forgotten
//! when the bytes have to come from the disk or the object store again.
//!
//! A verified range ends only where the base offset of the next batch is confirmed, or with a
//! sealed segment. A scan that continues there can therefore trust that offset.
//!
//! `highwater check` also has all indexes verified, with [`LogView::verify_indexes`].

use std::io;
use std::ops::Range;
use std::sync::Arc;
use std::sync::atomic::Ordering;

use highwater_env::{Cached, File};
use highwater_types::Offset;

use super::view::LogView;
use crate::segment::Access;
use crate::segment::checked_scan::{CheckedScan, CorruptBatch};
use crate::segment::scan::{HeaderScan, LocatedBatch};
use crate::slice::{Part, Slice};

/// The most bytes that are verified on a thread that must not block.
const CACHED_BYTES_MAX: u64 = 1 << 20;
/// A read of at least this size is taken for that of a consumer that is catching up.
const CATCH_UP_BYTES_MIN: usize = 256 << 10;
/// How many of its next reads are verified ahead, once half of them are used up.
const READS_AHEAD: u64 = 4;

/// The verification of what a consumer will read next, so that it overlaps with sending.
#[derive(Debug)]
pub struct ReadAhead {
    view: Arc<LogView>,
    number: usize,
    file: Arc<dyn File>,
    read: Range<u64>,
}

impl ReadAhead {
    /// Failures are left to the read that needs these bytes. Blocks.
    pub fn run(self) {
        let Self { view, number, file, read } = &self;
        let step = read.end - read.start;
        for reads in 1..=READS_AHEAD {
            let end = (read.end + reads * step).min(view.segment_len(*number));
            // The kernel reads ahead what is still on the disk.
            let is_cached =
                file.cached(end - step, step as usize).is_ok_and(|cached| cached != Cached::Part);
            if !is_cached
                || view.valid_end(*number, file, read.start..end, Access::Blocking).is_err()
            {
                return;
            }
        }
    }
}

impl Drop for ReadAhead {
    fn drop(&mut self) {
        self.view.segments[self.number].checks().is_reading_ahead.store(false, Ordering::Release);
    }
}

impl LogView {
    /// Returns the work that should follow a `read` from `from`, unless it is done or under way.
    /// Does not block.
    pub fn read_ahead(self: &Arc<Self>, from: Offset, read: &Slice) -> Option<ReadAhead> {
        let [Part::File { file, position, len: len @ CATCH_UP_BYTES_MIN.. }] = &read.parts[..]
        else {
            return None;
        };
        let number = self.segments.number_of(from);
        let segment = &self.segments[number];
        // After a gap, the read has come from a later segment.
        if !segment.open_log(Access::Cached).is_ok_and(|log| Arc::ptr_eq(&log, file)) {
            return None;
        }
        let read = *position..position + *len as u64;
        let wanted = read.end + READS_AHEAD / 2 * *len as u64;
        let checks = segment.checks();
        if wanted >= self.segment_len(number)
            || checks.verified.covers(&(read.start..wanted))
            || checks.is_reading_ahead.swap(true, Ordering::AcqRel)
        {
            return None;
        }
        Some(ReadAhead { view: Arc::clone(self), number, file: Arc::clone(file), read })
    }

    /// Returns the end of `bytes` in the `log` of segment `number`, or the position of the first
    /// corrupt batch in them. Fails if that is the first batch, which must have been located. An
    /// incomplete last batch is not verified, because readers discard it.
    pub(super) fn valid_end(
        &self,
        number: usize,
        log: &Arc<dyn File>,
        bytes: Range<u64>,
        access: Access,
    ) -> io::Result<u64> {
        let segment = &self.segments[number];
        let mut valid_end = segment.verified_end(&bytes)?;
        if valid_end >= bytes.end {
            return Ok(bytes.end);
        }
        if access == Access::Cached && bytes.end - valid_end > CACHED_BYTES_MAX {
            return Err(io::ErrorKind::WouldBlock.into());
        }
        let len = self.segment_len(number);
        let mut scan = HeaderScan::with_access(access, Arc::clone(log), valid_end, len);
        scan.read_ahead_to(bytes.end);
        let mut scan = self.verifying_scan(number, scan)?;
        let mut last = None;
        let end = loop {
            if valid_end >= bytes.end || scan.inner().is_next_beyond(bytes.end)? {
                break bytes.end;
            }
            match scan.next()? {
                Some(Ok(batch)) => valid_end = last.insert(batch).end(),
                Some(Err(corrupt)) if valid_end == bytes.start => {
                    return Err(self.report_corrupt(number, corrupt, access));
                }
                // The reader gets the error when it continues there.
                Some(Err(_)) | None => break valid_end,
            }
        };
        if let Some(last) = last {
            segment.mark_verified(bytes.start..self.confirmed_end(number, scan.inner(), &last)?)?;
        }
        Ok(end)
    }

    /// Returns the end of a verified range whose `last` batch is intact.
    fn confirmed_end(
        &self,
        number: usize,
        scan: &mut HeaderScan,
        last: &LocatedBatch,
    ) -> io::Result<u64> {
        scan.rewind(last.end());
        let is_confirmed = match scan.peek()? {
            Some(next) => next.base_offset == last.last_offset.plus(1),
            None => number < self.segments.sealed.len(),
        };
        Ok(if is_confirmed { last.end() } else { last.position })
    }

    /// As [`LogView::checked_scan`], and also verifies the batches.
    pub(super) fn verifying_scan(
        &self,
        number: usize,
        scan: HeaderScan,
    ) -> io::Result<CheckedScan> {
        Ok(self.checked_scan(number, scan)?.verifying(Arc::clone(&self.leader_epoch_cache)))
    }

    /// Reports a corrupt batch in segment `number`, and returns the error for its reader.
    pub(super) fn report_corrupt(
        &self,
        number: usize,
        corrupt: CorruptBatch,
        access: Access,
    ) -> io::Error {
        if access == Access::Cached {
            return io::ErrorKind::WouldBlock.into();
        }
        self.segments[number].files.report_corruption(&corrupt.to_string());
        corrupt.into()
    }

    /// Fails if records are lost from `from` up to the end of segment `number`, which has none of
    /// these offsets.
    pub(super) fn check_gap(&self, number: usize, from: Offset, access: Access) -> io::Result<()> {
        let end = self.segment_end_offset(number);
        if end <= self.gaps_below || from >= end {
            return Ok(());
        }
        if access == Access::Cached {
            return Err(io::ErrorKind::WouldBlock.into());
        }
        let segment = &self.segments[number];
        let is_lost = match segment.checks().has_lost_end.get() {
            Some(is_lost) => *is_lost,
            // `repair` cannot cover offsets in the object store.
            None => segment.files.remote().is_none() && !self.has_gaps_in_segments(number)?,
        };
        segment.checks().has_lost_end.get_or_init(|| is_lost);
        if is_lost {
            let missing = CorruptBatch::missing(self.segment_len(number), from);
            return Err(self.report_corrupt(number, missing, access));
        }
        segment.report_gap_once(from);
        Ok(())
    }

    /// True if the local segments up to `last` skip offsets between their batches. They were then
    /// compacted under an earlier cleanup policy, of which Kafka keeps no record. Blocks.
    fn has_gaps_in_segments(&self, last: usize) -> io::Result<bool> {
        for number in (self.segments.remote_count..=last).rev() {
            let segment = &self.segments[number];
            let mut next = segment.base_offset;
            let mut scan = segment.scan_once(next, self.segment_len(number))?;
            scan.skip_large_batches();
            let mut scan = self.checked_scan(number, scan)?;
            while let Some(Ok(batch)) = scan.next()? {
                if batch.header.is_some() && batch.base_offset > next.max(self.gaps_below) {
                    return Ok(true);
                }
                next = batch.last_offset.plus(1);
            }
        }
        Ok(false)
    }

    /// Compares all local indexes with the batches, and describes each file that is damaged or
    /// was rebuilt when the log was opened. Reads every batch header; blocks.
    pub fn verify_indexes(&self) -> io::Result<Vec<String>> {
        let mut findings = Vec::new();
        for (number, segment) in self.segments.iter_local() {
            if self.segment_len(number) > 0 {
                segment.verify_indexes(self.segment_len(number))?;
                self.verify_transaction_index(number)?;
                segment.files.close();
            }
            let found = segment.files.findings().into_iter();
            findings.extend(found.map(|(file, problem)| format!("{file}: {problem}")));
        }
        Ok(findings)
    }
}
