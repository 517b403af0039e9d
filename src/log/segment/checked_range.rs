//! The ranges of a segment that readers have already checked.

use std::ops::Range;

use parking_lot::Mutex;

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
