//! Remembers recent acceptances below the start offset too, so that a worker whose response was
//! lost can repeat its acknowledgement.

use std::collections::BTreeMap;
use std::ops::Range;

use highwater_types::Offset;

/// More than one request or the default window can have. The lowest runs are forgotten first.
const RUNS_MAX: usize = 2_048;

/// The memory of a run, in a node that is half full.
const RUN_BYTES: usize = 2 * size_of::<(Offset, Run)>();

/// Runs of consecutive offsets, by their first offset.
#[derive(Debug, Default)]
pub(super) struct Accepted(BTreeMap<Offset, Run>);

#[derive(Clone, Copy, Debug)]
struct Run {
    end: Offset,
    delivery_count: i16,
}

impl Accepted {
    pub(super) fn insert(&mut self, offsets: Range<Offset>, delivery_count: i16) {
        let is_alike = |run: &Run| run.delivery_count == delivery_count;
        let mut end = offsets.end;
        if let Some(next) = self.0.get(&end).copied().filter(is_alike) {
            self.0.remove(&end);
            end = next.end;
        }
        match self.0.range_mut(..offsets.start).next_back() {
            Some((_, run)) if run.end == offsets.start && is_alike(run) => run.end = end,
            _ => drop(self.0.insert(offsets.start, Run { end, delivery_count })),
        }
        if self.0.len() > RUNS_MAX {
            self.0.pop_first();
        }
    }

    pub(super) fn contains(&self, offsets: &Range<Offset>, delivery_count: i16) -> bool {
        let run = self.0.range(..=offsets.start).next_back();
        run.is_some_and(|(_, run)| offsets.end <= run.end && run.delivery_count == delivery_count)
    }

    pub(super) fn memory_bytes(&self) -> usize {
        self.0.len() * RUN_BYTES
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn one(offset: i64) -> Range<Offset> {
        Offset::new(offset)..Offset::new(offset + 1)
    }

    #[test]
    fn runs_are_merged_in_any_order_and_only_the_lowest_are_forgotten() {
        let mut accepted = Accepted::default();
        for offset in (0..1_000).map(|index| index ^ 5) {
            accepted.insert(one(offset), 1);
        }
        assert_eq!(accepted.0.len(), 1);
        assert!(accepted.contains(&one(0), 1) && accepted.contains(&one(999), 1));
        assert!(!accepted.contains(&one(0), 2) && !accepted.contains(&one(1_000), 1));
        (0..RUNS_MAX as i64).for_each(|index| accepted.insert(one(1_001 + 2 * index), 1));
        assert!(!accepted.contains(&one(0), 1) && accepted.contains(&one(1_001), 1));
    }
}
