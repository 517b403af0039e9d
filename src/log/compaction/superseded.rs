//! A bitmap of the records in the dirty part that have a newer record with the same key: one bit
//! per offset.
//!
//! The first pass fills it while mapping the keys. Within its range the second pass need not hash
//! or look up keys, and does not decode a batch that is entirely superseded. The bitmap counts
//! against the memory budget; offsets beyond it are looked up in the key map.

use std::sync::Arc;

use highwater_env::{ByteBudget, BytePermit};
use highwater_records::batch::BatchHeader;
use highwater_types::Offset;

const WORD_BITS: u64 = u64::BITS as u64;
/// The size of the first allocation, in words.
const WORDS_MIN: usize = 1 << 10;

#[derive(Debug)]
pub(super) struct Superseded {
    /// The offset of the first bit.
    from: Offset,
    words: Vec<u64>,
    /// Offsets beyond this many words are not covered.
    words_max: usize,
    budget: Arc<ByteBudget>,
    permit: Option<BytePermit>,
}

impl Superseded {
    /// Creates an empty bitmap, which allocates up to `bytes_max` once offsets are marked.
    pub(super) fn new(from: Offset, bytes_max: usize, budget: Arc<ByteBudget>) -> Self {
        let words_max = bytes_max / size_of::<u64>();
        Self { from, words: Vec::new(), words_max, budget, permit: None }
    }

    pub(super) fn mark(&mut self, offset: Offset) {
        let Some((word, bit)) = self.locate(offset) else { return };
        if word >= self.words.len() && !self.grow(word + 1) {
            return;
        }
        self.words[word] |= bit;
    }

    /// True if the record at `offset` is superseded. Valid only where [`Superseded::covers`] is
    /// true.
    #[inline]
    pub(super) fn contains(&self, offset: Offset) -> bool {
        let Some((word, bit)) = self.locate(offset) else { return false };
        self.words.get(word).is_some_and(|word| word & bit != 0)
    }

    pub(super) fn covers(&self, batch: &BatchHeader) -> bool {
        self.locate(batch.base_offset).is_some() && self.locate(batch.last_offset()).is_some()
    }

    /// The number of superseded records in a covered batch.
    pub(super) fn count(&self, batch: &BatchHeader) -> u64 {
        let Some((first, _)) = self.locate(batch.base_offset) else { return 0 };
        let Some((last, _)) = self.locate(batch.last_offset()) else { return 0 };
        let relative = |offset: Offset| offset.get().abs_diff(self.from.get()) % WORD_BITS;
        let mut marked = 0;
        for (at, mut word) in self.words.iter().copied().enumerate().take(last + 1).skip(first) {
            if at == first {
                word &= u64::MAX << relative(batch.base_offset);
            }
            if at == last {
                word &= u64::MAX >> (WORD_BITS - 1 - relative(batch.last_offset()));
            }
            marked += u64::from(word.count_ones());
        }
        marked
    }

    /// The word and bit for an offset, if it is covered.
    #[inline]
    fn locate(&self, offset: Offset) -> Option<(usize, u64)> {
        let relative = u64::try_from(offset.get().checked_sub(self.from.get())?).ok()?;
        let word =
            usize::try_from(relative / WORD_BITS).ok().filter(|word| *word < self.words_max)?;
        Some((word, 1 << (relative % WORD_BITS)))
    }

    /// Grows to at least `words`. If the budget is exhausted, coverage ends at the current size.
    fn grow(&mut self, words: usize) -> bool {
        let len = words.max(self.words.len() * 2).max(WORDS_MIN).min(self.words_max);
        let Some(permit) = self.budget.try_take(len * size_of::<u64>()) else {
            self.words_max = self.words.len();
            return false;
        };
        self.words.reserve_exact(len - self.words.len());
        self.words.resize(len, 0);
        self.permit = Some(permit);
        true
    }
}

#[cfg(test)]
mod tests {
    use highwater_records::test_bytes::{COMMIT_MARKER, from_hex};

    use super::*;

    const FROM: i64 = 1_000;

    fn bits(bytes_max: usize, budget: usize) -> Superseded {
        Superseded::new(Offset::new(FROM), bytes_max, ByteBudget::new(budget))
    }

    fn batch(base: i64, last: i64) -> BatchHeader {
        let header = BatchHeader::parse(&from_hex(COMMIT_MARKER)).expect("a header");
        let last_offset_delta = i32::try_from(last - base).expect("small");
        BatchHeader { base_offset: Offset::new(base), last_offset_delta, ..header }
    }

    #[test]
    fn marked_offsets_are_found_and_counted_per_batch() {
        let mut bits = bits(1 << 20, 1 << 20);
        let marked = [FROM, FROM + 63, FROM + 64, FROM + 130, FROM + 100_000];
        marked.iter().for_each(|offset| bits.mark(Offset::new(*offset)));
        for offset in FROM..FROM + 200 {
            assert_eq!(bits.contains(Offset::new(offset)), marked.contains(&offset), "{offset}");
        }
        let count = |base, last| bits.count(&batch(base, last));
        assert_eq!(count(FROM, FROM + 63), 2);
        assert_eq!(count(FROM + 1, FROM + 62), 0);
        assert_eq!(count(FROM + 63, FROM + 64), 2);
        assert_eq!(count(FROM, FROM + 130), 4);
        assert_eq!(count(FROM, FROM + 129), 3);
        assert_eq!(count(FROM + 100_000, FROM + 100_000), 1);
        assert_eq!(count(FROM + 900_000, FROM + 900_001), 0, "no bit was needed there");
    }

    #[test]
    fn offsets_outside_the_bitmap_are_not_covered() {
        let mut bits = bits(16, 1 << 20);
        bits.mark(Offset::new(FROM + 127));
        bits.mark(Offset::new(FROM + 128));
        assert!(bits.covers(&batch(FROM, FROM + 127)));
        assert!(!bits.covers(&batch(FROM, FROM + 128)));
        assert!(!bits.covers(&batch(FROM - 1, FROM)));
        assert!(!bits.covers(&batch(0, i64::from(i32::MAX))));
        assert!(bits.contains(Offset::new(FROM + 127)));
    }

    #[test]
    fn an_exhausted_budget_only_reduces_coverage() {
        let words = WORDS_MIN as i64;
        let mut bits = bits(1 << 20, WORDS_MIN * size_of::<u64>());
        bits.mark(Offset::new(FROM));
        assert!(bits.covers(&batch(FROM, FROM + 64 * words)), "not marked, so not superseded");
        bits.mark(Offset::new(FROM + 64 * words));
        assert!(!bits.covers(&batch(FROM, FROM + 64 * words)));
        assert!(bits.covers(&batch(FROM, FROM + 64 * words - 1)));
        assert!(bits.contains(Offset::new(FROM)));
    }
}
