//! A scan of batch headers that detects corruption in the fields that no checksum covers: base
//! offset, length and magic.
//!
//! A batch is accepted if it is consistent with its neighbours. Only otherwise is its checksum
//! computed, to determine whether it or its successor is corrupt. A *verifying* scan computes every
//! checksum, and compares the leader epochs with their cache. In a compacted log, a base offset
//! that has moved within a gap cannot be detected.

use std::io;
use std::ops::Range;
use std::sync::Arc;

use highwater_types::Offset;
use parking_lot::Mutex;

use super::Access;
use super::scan::{HeaderScan, LocatedBatch};
use crate::leader_epochs::LeaderEpochCache;

/// The largest batch whose checksum is computed on a thread that must not block.
const CACHED_BATCH_BYTES_MAX: u64 = 1 << 20;

/// A stored batch that cannot be served.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("corrupt batch at position {position}, where offset {expected} is expected: {cause}")]
pub(crate) struct CorruptBatch {
    pub(crate) position: u64,
    /// The offset after the last valid batch.
    pub(crate) expected: Offset,
    cause: &'static str,
}

impl CorruptBatch {
    /// For the lost batches that followed the last one of a segment.
    pub(crate) fn missing(position: u64, expected: Offset) -> Self {
        Self { position, expected, cause: "the batches up to the next segment are missing" }
    }
}

impl From<CorruptBatch> for io::Error {
    fn from(corrupt: CorruptBatch) -> Self {
        Self::new(io::ErrorKind::InvalidData, corrupt)
    }
}

/// True if a read failed on a corrupt batch, which has already been logged.
pub fn is_corrupt_batch(error: &io::Error) -> bool {
    error.get_ref().is_some_and(|cause| cause.is::<CorruptBatch>())
}

/// Whether offsets may be missing between two batches.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Gaps {
    /// The log is compacted, or its cleanup policy is unknown.
    Expected,
    /// Only an earlier cleanup policy could explain a gap.
    Unusual,
}

/// The batches of a segment in order. Continues after a corrupt one if its end is known.
#[derive(Debug)]
pub(crate) struct CheckedScan {
    scan: HeaderScan,
    /// The offsets that the remaining batches may have.
    remaining: Range<Offset>,
    gaps: Gaps,
    is_at_end: bool,
    /// The leader epochs that the batches of a verifying scan must have.
    epochs: Option<Arc<LeaderEpochCache>>,
}

impl CheckedScan {
    /// `scan` must be at the start of a segment that holds `offsets`, or at a confirmed index
    /// entry.
    pub(crate) fn new(
        mut scan: HeaderScan,
        mut offsets: Range<Offset>,
        gaps: Gaps,
    ) -> io::Result<Self> {
        if scan.position() > 0
            && let Some(first) = scan.peek()?
        {
            offsets.start = offsets.start.max(first.base_offset);
        }
        Ok(Self { scan, remaining: offsets, gaps, is_at_end: false, epochs: None })
    }

    pub(crate) fn verifying(self, epochs: Arc<LeaderEpochCache>) -> Self {
        Self { epochs: Some(epochs), ..self }
    }

    pub(crate) fn inner(&mut self) -> &mut HeaderScan {
        &mut self.scan
    }

    /// Returns the next batch or its corruption; `None` at the end.
    pub(crate) fn next(&mut self) -> io::Result<Option<Result<LocatedBatch, CorruptBatch>>> {
        // Bytes after the last offset of a segment, such as preallocated zeros, hide nothing.
        if self.is_at_end || self.remaining.is_empty() || self.scan.is_at_end() {
            return Ok(None);
        }
        let position = self.scan.position();
        let expected = self.remaining.start;
        let corrupt = |cause| Ok(Some(Err(CorruptBatch { position, expected, cause })));
        let Some(batch) = self.scan.next()? else {
            self.is_at_end = true;
            return corrupt("its length or magic is invalid");
        };
        // The records precede the next header in the buffer, so they are verified first.
        let is_verifying = self.epochs.is_some();
        let is_damaged = is_verifying && !self.has_valid_checksum(&batch)?;
        let following = self.scan.peek()?;
        if is_damaged || !self.is_consistent(&batch, following.as_ref()) {
            if is_damaged || (!is_verifying && !self.has_valid_checksum(&batch)?) {
                self.is_at_end = following.is_none_or(|next| !self.is_within(&next));
                return corrupt("its length or its content is damaged");
            }
            let overlaps = following.is_some_and(|next| next.base_offset <= batch.last_offset);
            if !self.is_within(&batch) || (overlaps && batch.base_offset != expected) {
                return corrupt("its base offset is out of order");
            }
        }
        self.remaining.start = batch.last_offset.plus(1);
        if let Some(epochs) = &self.epochs
            && epochs.corrected(batch.leader_epoch, batch.last_offset) != batch.leader_epoch
        {
            return corrupt("its leader epoch differs from leader-epoch-checkpoint");
        }
        Ok(Some(Ok(batch)))
    }

    /// Finds the first batch whose last offset is at or above `offset`, or a corrupt batch that may
    /// contain it.
    pub(crate) fn find(
        &mut self,
        offset: Offset,
    ) -> io::Result<Option<Result<LocatedBatch, CorruptBatch>>> {
        let mut corrupt = None;
        let mut passed = None;
        while let Some(next) = self.next()? {
            match next {
                Ok(batch) if batch.last_offset < offset => {
                    corrupt = None;
                    passed = Some(batch);
                }
                Ok(batch) if batch.base_offset <= offset => return Ok(Some(Ok(batch))),
                Ok(batch) if corrupt.is_none() => {
                    return Ok(Some(self.check_before_gap(passed)?.map_or(Ok(batch), Err)));
                }
                Ok(_) => break,
                Err(found) => corrupt = corrupt.or(Some(found)),
            }
        }
        match corrupt {
            Some(corrupt) => Ok(Some(Err(corrupt))),
            None => Ok(self.check_before_gap(passed)?.map(Err)),
        }
    }

    /// A batch whose last offset was lowered looks as if compaction had left a gap after it.
    fn check_before_gap(
        &mut self,
        batch: Option<LocatedBatch>,
    ) -> io::Result<Option<CorruptBatch>> {
        let Some(batch) = batch else { return Ok(None) };
        if self.gaps == Gaps::Unusual
            || batch.header.is_none()
            || self.has_valid_checksum(&batch)?
        {
            return Ok(None);
        }
        let cause = "its length or its content is damaged";
        Ok(Some(CorruptBatch { position: batch.position, expected: batch.base_offset, cause }))
    }

    fn is_within(&self, batch: &LocatedBatch) -> bool {
        (self.remaining.start..=batch.last_offset).contains(&batch.base_offset)
            && batch.last_offset < self.remaining.end
    }

    /// True if the headers alone confirm the offsets and the length of `batch`.
    fn is_consistent(&self, batch: &LocatedBatch, following: Option<&LocatedBatch>) -> bool {
        let next_offset = match following {
            Some(next) => next.base_offset,
            None if self.scan.is_at_end() => self.remaining.end,
            None => return false,
        };
        // The offset field of a compressed message of magic 0 or 1 is its last offset.
        let may_skip = self.gaps == Gaps::Expected || batch.header.is_none();
        self.is_within(batch)
            && next_offset > batch.last_offset
            && (may_skip || next_offset == batch.last_offset.plus(1))
    }

    fn has_valid_checksum(&mut self, batch: &LocatedBatch) -> io::Result<bool> {
        if self.scan.access() == Access::Cached && batch.size > CACHED_BATCH_BYTES_MAX {
            return Err(io::ErrorKind::WouldBlock.into());
        }
        self.scan.has_valid_checksum(batch)
    }
}

/// Each reader that starts elsewhere adds a range, until it reaches the next one.
const RANGES_MAX: usize = 16;

/// Ranges of offsets or positions that grow as readers advance, so that the next reader can skip
/// the check. They are sorted, and do not touch.
#[derive(Debug)]
pub(crate) struct CheckedRanges<T>(Mutex<Box<[Range<T>]>>);

impl<T> Default for CheckedRanges<T> {
    fn default() -> Self {
        Self(Mutex::default())
    }
}

impl<T: Copy + Ord> CheckedRanges<T> {
    pub(crate) fn covers(&self, range: &Range<T>) -> bool {
        range.end <= self.end_from(range.start)
    }

    /// Returns the end of the range that contains `start`, or else `start`.
    pub(crate) fn end_from(&self, start: T) -> T {
        let known = self.0.lock();
        known.iter().find(|range| range.contains(&start)).map_or(start, |range| range.end)
    }

    /// Merges `added` in. At the limit the highest range is dropped, since readers move upwards.
    pub(crate) fn add(&self, mut added: Range<T>) {
        if added.is_empty() {
            return;
        }
        let mut known = self.0.lock();
        let mut ranges = Vec::with_capacity(known.len() + 1);
        for range in known.iter() {
            if range.end < added.start || added.end < range.start {
                ranges.push(range.clone());
            } else {
                added = added.start.min(range.start)..added.end.max(range.end);
            }
        }
        ranges.insert(ranges.partition_point(|range| range.start < added.start), added);
        ranges.truncate(RANGES_MAX);
        *known = ranges.into();
    }

    pub(crate) fn clear(&self) {
        *self.0.lock() = Box::default();
    }
}

#[cfg(test)]
mod tests {
    use highwater_types::Offset;

    use super::*;

    #[test]
    fn a_skipped_range_is_not_covered() {
        let range = |from, to| Offset::new(from)..Offset::new(to);
        for order in [[(0, 5), (5, 9), (10, 20)], [(10, 20), (5, 9), (0, 5)]] {
            let checked = CheckedRanges::default();
            order.into_iter().for_each(|(from, to)| checked.add(range(from, to)));
            assert!(checked.covers(&range(0, 9)));
            assert!(!checked.covers(&range(9, 10)));
            assert!(checked.covers(&range(10, 20)));
        }
    }
}
