//! Verifies the batches of a segment while it is copied into the archive.

use highwater_records::scan::{Framing, StoredBatch, frame};
use highwater_types::Offset;

/// A larger batch is not buffered, and the rest of its segment is not verified.
const BATCH_BYTES_MAX: usize = 128 * 1024 * 1024;

#[derive(Debug)]
pub(super) struct SegmentCheck {
    bytes: u64,
    /// The position of `pending` in the segment.
    position: u64,
    /// The start of a batch whose end has not been read yet.
    pending: Vec<u8>,
    next_offset: Offset,
    /// The offset after the last gap. Compaction has reached it.
    last_gap_end: Offset,
    /// Where the last batch would end without the gap before it, if there is one.
    end_without_gap: Option<Offset>,
    state: State,
}

/// The offset that a segment must reach.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct ExpectedEnd {
    /// The base offset of the next segment, or else the recovery point.
    pub offset: Offset,
    pub has_next: bool,
    /// Compaction may have removed offsets below this one, or anywhere if it is `None`.
    pub gaps_below: Option<Offset>,
}

#[derive(Debug, PartialEq, Eq)]
enum State {
    Checking,
    /// Only zeros so far, as in a preallocated file.
    Zeros,
    TooLarge,
    Damaged(String),
}

impl SegmentCheck {
    pub fn new(base: Offset, bytes: u64) -> Self {
        Self {
            bytes,
            position: 0,
            pending: Vec::new(),
            next_offset: base,
            last_gap_end: Offset::ZERO,
            end_without_gap: None,
            state: State::Checking,
        }
    }

    pub fn feed(&mut self, bytes: &[u8]) {
        if self.state == State::Checking {
            let mut pending = std::mem::take(&mut self.pending);
            pending.extend_from_slice(bytes);
            let checked = self.check_batches(&pending);
            pending.drain(..checked);
            self.position += checked as u64;
            self.pending = pending;
        } else if self.state == State::Zeros && !is_zero(bytes) {
            self.state = State::Damaged("zeros instead of a batch".to_owned());
        }
    }

    /// Describes the problem with the segment, if any.
    pub fn finish(self, expected: ExpectedEnd) -> Option<String> {
        let position = self.position;
        let end = self.next_offset;
        let ExpectedEnd { offset: next, has_next, .. } = expected;
        let gaps_below = expected.gaps_below.unwrap_or(Offset::new(i64::MAX));
        match (&self.state, self.unshifted_end(expected)) {
            (State::Damaged(reason), _) => {
                Some(format!("invalid batch at byte {position}: {reason}"))
            }
            (State::TooLarge, _) => None,
            (_, Some(right)) => {
                Some(format!("the last batch ends at offset {end} instead of {right}"))
            }
            _ if !has_next && end < next => {
                Some(format!("the log ends at offset {end}, but was synced up to {next}"))
            }
            (State::Checking, _) if !is_zero(&self.pending) => Some(format!(
                "incomplete batch at byte {position} of {}: torn write or corruption",
                self.bytes
            )),
            // A later gap shows that compaction got further than any file records.
            _ if has_next && end.max(gaps_below) < next && self.last_gap_end <= gaps_below => {
                Some(format!("offsets {end} to {} are missing after it", next.plus(-1)))
            }
            (State::Checking | State::Zeros, _) => None,
        }
    }

    /// Where the segment should end, if recovery would find the base offset of its last batch
    /// raised. No checksum covers that field.
    fn unshifted_end(&self, expected: ExpectedEnd) -> Option<Offset> {
        let unshifted = self.end_without_gap?;
        let is_too_far = self.next_offset.get() - unshifted.get() > i64::from(i32::MAX);
        let is_unexplained = expected.gaps_below.is_some_and(|below| self.last_gap_end > below);
        let is_confirmed = expected.has_next || self.next_offset == expected.offset;
        let is_raised = !is_confirmed && (is_too_far || is_unexplained);
        (is_raised || unshifted == expected.offset).then_some(unshifted)
    }

    /// Returns the total length of the valid batches at the start of `bytes`.
    fn check_batches(&mut self, bytes: &[u8]) -> usize {
        let mut checked = 0;
        while let Some(batch) = StoredBatch::first(&bytes[checked..]) {
            if let Err(reason) = self.check(&batch) {
                self.state = State::Damaged(reason);
                return checked;
            }
            checked += batch.bytes().len();
        }
        let left = self.bytes.saturating_sub(self.position + checked as u64);
        self.state = match frame(&bytes[checked..]) {
            Framing::Corrupt(_) if is_zero(&bytes[checked..]) => State::Zeros,
            Framing::Corrupt(error) => State::Damaged(error.to_string()),
            Framing::Partial(size) if size > BATCH_BYTES_MAX && size as u64 > left => {
                State::Damaged(format!("its length of {size} bytes exceeds the file"))
            }
            Framing::Partial(size) if size > BATCH_BYTES_MAX => State::TooLarge,
            Framing::Partial(_) | Framing::Whole(_) => State::Checking,
        };
        checked
    }

    fn check(&mut self, batch: &StoredBatch<'_>) -> Result<(), String> {
        batch.verify().map_err(|damage| damage.to_string())?;
        let offset = batch.offset_field();
        let expected = self.next_offset;
        if offset < expected {
            return Err(format!("offset {offset} is below {expected}"));
        }
        if offset > expected {
            self.last_gap_end = offset;
        }
        self.next_offset = Offset::new(batch.last_offset().get().saturating_add(1));
        self.end_without_gap =
            (offset > expected).then(|| expected.plus(self.next_offset.get() - offset.get()));
        Ok(())
    }
}

fn is_zero(bytes: &[u8]) -> bool {
    bytes.iter().all(|byte| *byte == 0)
}

#[cfg(test)]
mod tests {
    use highwater_records::builder::{BatchBuilder, BatchTemplate};
    use highwater_types::Timestamp;

    use super::*;

    /// Three batches of one record each.
    fn segment() -> Vec<u8> {
        let batch = |offset| {
            let base_offset = Offset::new(offset);
            let mut builder =
                BatchBuilder::new(BatchTemplate { base_offset, ..BatchTemplate::default() });
            builder.append(Timestamp::new(1), None, Some(b"value"));
            builder.build().unwrap()
        };
        (0..3).flat_map(batch).collect()
    }

    fn problem(bytes: &[u8], chunk: usize, synced: i64) -> Option<String> {
        let mut check = SegmentCheck::new(Offset::ZERO, bytes.len() as u64);
        bytes.chunks(chunk).for_each(|chunk| check.feed(chunk));
        check.finish(ExpectedEnd { offset: Offset::new(synced), ..ExpectedEnd::default() })
    }

    #[test]
    fn valid_segment_passes_for_any_chunk_size_and_with_preallocation() {
        for chunk in 1..250 {
            assert_eq!(problem(&segment(), chunk, 3), None);
            assert_eq!(problem(&[segment(), vec![0; 100]].concat(), chunk, 3), None);
        }
    }

    #[test]
    fn a_segment_that_ends_before_the_next_one_is_reported_unless_it_was_compacted() {
        let whole = segment();
        let len = whole.len() / 3;
        let gap = |bytes: &[u8]| {
            let mut check = SegmentCheck::new(Offset::ZERO, bytes.len() as u64);
            check.feed(bytes);
            let gaps_below = Some(Offset::ZERO);
            check.finish(ExpectedEnd { offset: Offset::new(3), has_next: true, gaps_below })
        };
        assert_eq!(gap(&whole[..len]).unwrap(), "offsets 1 to 2 are missing after it");
        assert_eq!(gap(&[]).unwrap(), "offsets 0 to 2 are missing after it");
        assert_eq!(gap(&whole), None);
        assert_eq!(gap(&whole[len..2 * len]), None);
    }

    #[test]
    fn a_raised_base_offset_in_the_last_synced_batch_is_reported() {
        let mut bytes = segment();
        let last_batch = bytes.len() / 3 * 2;
        bytes[last_batch + 7] |= 0x10;
        assert_eq!(
            problem(&bytes, 50, 3).unwrap(),
            "the last batch ends at offset 19 instead of 3"
        );
    }

    #[test]
    fn a_gap_before_the_last_batch_is_reported_unless_compaction_or_a_sync_explains_it() {
        let is_reported = |raised: i64, synced: i64, gaps_below: Option<i64>| {
            let mut bytes = segment();
            let last_batch = bytes.len() / 3 * 2;
            bytes[last_batch..][..8].copy_from_slice(&raised.to_be_bytes());
            let mut check = SegmentCheck::new(Offset::ZERO, bytes.len() as u64);
            check.feed(&bytes);
            let (offset, gaps_below) = (Offset::new(synced), gaps_below.map(Offset::new));
            check.finish(ExpectedEnd { offset, has_next: false, gaps_below }).is_some()
        };
        for raised in [3, 258, 70_005] {
            assert!(is_reported(raised, 0, Some(0)));
            assert!(!is_reported(raised, raised + 1, Some(0)));
            assert!(!is_reported(raised, 0, Some(raised)));
            assert!(!is_reported(raised, 0, None));
        }
        assert!(is_reported(1 << 40, 0, None));
    }

    #[test]
    fn every_truncation_and_every_flipped_bit_that_can_be_detected_is_reported() {
        let whole = segment();
        let len = whole.len() / 3;
        for at in 0..whole.len() {
            assert!(problem(&whole[..at], 50, 3).is_some(), "truncated at {at}");
            for bit in 0..8 {
                let mut bytes = whole.clone();
                bytes[at] ^= 1 << bit;
                // The checksum does not cover the base offset and the leader epoch.
                let is_covered = !matches!(at % len, 0..8 | 12..16);
                assert!(problem(&bytes, 50, 0).is_some() || !is_covered, "byte {at}, bit {bit}");
            }
        }
    }
}
