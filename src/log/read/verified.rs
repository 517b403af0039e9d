//! Verifies the batches that a read takes from a file: their checksums, offsets and leader epochs.
//!
//! Most clients trust what they receive, so no damaged batch may be sent. The verified positions
//! are remembered, and a second read of them only passes the file to the socket. They are forgotten
//! when the bytes have to come from the disk or the object store again.

use std::io;
use std::ops::Range;
use std::sync::Arc;

use highwater_types::Offset;

use super::view::LogView;
use crate::segment::access::Access;
use crate::segment::checked_scan::{CheckedScan, CorruptBatch};
use crate::segment::header_scan::HeaderScan;

/// The most bytes that are verified on a thread that must not block.
const CACHED_BYTES_MAX: u64 = 1 << 20;

impl LogView {
    /// Returns the end of `bytes`, or the position of the first corrupt batch in them. Fails if
    /// that is the first batch, which must have been located. An incomplete last batch is not
    /// verified, because readers discard it.
    pub(super) fn valid_end(
        &self,
        number: usize,
        bytes: Range<u64>,
        access: Access,
    ) -> io::Result<u64> {
        let segment = &self.segments[number];
        let verified_end = segment.verified_end(&bytes)?;
        if verified_end >= bytes.end {
            return Ok(bytes.end);
        }
        if access == Access::Cached && bytes.end - verified_end > CACHED_BYTES_MAX {
            return Err(io::ErrorKind::WouldBlock.into());
        }
        let log = segment.open_log(access)?;
        let mut headers =
            HeaderScan::with_access(access, log, verified_end, self.segment_len(number));
        if verified_end > bytes.start && headers.is_next_beyond(bytes.end)? {
            return Ok(bytes.end);
        }
        // The base offset of a batch is checked against its predecessor.
        headers.rewind(bytes.start);
        headers.read_ahead_to(bytes.end);
        let mut scan = self.verifying_scan(number, headers, verified_end)?;
        let mut valid_end = bytes.start;
        let end = loop {
            if valid_end >= bytes.end || scan.inner().is_next_beyond(bytes.end)? {
                break bytes.end;
            }
            match scan.next()? {
                Some(Ok(batch)) => valid_end = batch.end(),
                Some(Err(corrupt)) if valid_end == bytes.start => {
                    return Err(self.report_corrupt(number, corrupt, access));
                }
                // The reader gets the error when it continues there.
                Some(Err(_)) | None => break valid_end,
            }
        };
        segment.mark_verified(bytes.start..valid_end)?;
        Ok(end)
    }

    /// As [`LogView::checked_scan`], and also verifies the batches from position `from` on.
    pub(super) fn verifying_scan(
        &self,
        number: usize,
        scan: HeaderScan,
        from: u64,
    ) -> io::Result<CheckedScan> {
        let epochs = Arc::clone(&self.leader_epoch_cache);
        Ok(self.checked_scan(number, scan)?.verifying(from, epochs))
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
}
