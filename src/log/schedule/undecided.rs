//! Where the batches of open transactions are, so that a commit need not read those of others.
//!
//! This is not checkpointed. A range may also contain other batches, which readers skip.

use std::collections::BTreeMap;
use std::ops::Range;

use highwater_types::{Offset, ProducerId};

use super::checkpoint::ReplayState;

/// The last range of a longer transaction covers all of its further batches.
const RANGES_MAX: usize = 1024;
/// The memory of a map entry.
const PRODUCER_BYTES: usize = 64;

/// Ascending offset ranges by producer.
#[derive(Debug, Default)]
pub(super) struct UndecidedBatches(BTreeMap<ProducerId, Vec<Range<Offset>>>);

impl UndecidedBatches {
    /// A checkpoint has only the first offset of each transaction.
    pub(super) fn of(state: &ReplayState) -> Self {
        let open = state.open.iter().map(|(producer, first)| (*producer, *first));
        let mut undecided = Self::default();
        for (producer, first) in open.chain(state.commit) {
            undecided.add(producer, first..state.position);
        }
        undecided
    }

    pub(super) fn add(&mut self, producer: ProducerId, offsets: Range<Offset>) {
        let ranges = self.0.entry(producer).or_default();
        let is_full = ranges.len() >= RANGES_MAX;
        match ranges.last_mut() {
            Some(last) if is_full || last.end == offsets.start => last.end = offsets.end,
            _ => ranges.push(offsets),
        }
    }

    pub(super) fn remove(&mut self, producer: ProducerId) {
        self.0.remove(&producer);
    }

    /// The next offsets from `from` on that may have batches of the producer.
    pub(super) fn next(&self, producer: ProducerId, from: Offset) -> Option<Range<Offset>> {
        let ranges = self.0.get(&producer)?;
        let next = ranges.get(ranges.partition_point(|range| range.end <= from))?;
        Some(next.start.max(from)..next.end)
    }

    pub(super) fn producers(&self) -> impl Iterator<Item = ProducerId> {
        self.0.keys().copied()
    }

    pub(super) fn memory_bytes(&self) -> usize {
        let ranges: usize = self.0.values().map(Vec::capacity).sum();
        ranges * size_of::<Range<Offset>>() + self.0.len() * PRODUCER_BYTES
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_producers_own_ranges_are_read_and_their_number_is_bounded() {
        let producer = ProducerId::new(7);
        let range = |start, end| Offset::new(start)..Offset::new(end);
        let mut undecided = UndecidedBatches::default();
        undecided.add(producer, range(0, 2));
        undecided.add(producer, range(2, 3));
        for start in (1..5_000).map(|number| number * 10) {
            undecided.add(producer, range(start, start + 1));
        }
        let next = |from| undecided.next(producer, Offset::new(from));
        assert_eq!([next(1), next(3)], [Some(range(1, 3)), Some(range(10, 11))]);
        assert_eq!([next(20_000), next(49_991)], [Some(range(20_000, 49_991)), None]);
    }
}
