//! A set of offsets.

use std::collections::BTreeMap;
use std::ops::Range;

/// Disjoint ranges that do not touch, by their starts.
#[derive(Clone, Debug, Default)]
pub(super) struct Ranges(BTreeMap<i64, i64>);

impl Ranges {
    pub(super) const EMPTY: &Self = &Self(BTreeMap::new());

    pub(super) fn insert(&mut self, Range { mut start, mut end }: Range<i64>) {
        if start >= end {
            return;
        }
        while let Some((&other_start, &other_end)) = self.0.range(..=end).next_back()
            && other_end >= start
        {
            self.0.remove(&other_start);
            start = start.min(other_start);
            end = end.max(other_end);
        }
        self.0.insert(start, end);
    }

    /// The parts of `range` that are in the set, in ascending order.
    pub(super) fn within(&self, range: Range<i64>) -> impl Iterator<Item = Range<i64>> {
        let first = self.0.range(..=range.start).next_back();
        let from = first.map_or(range.start, |(start, _)| *start);
        let near = self.0.range(from..range.end.max(from));
        let parts = near.map(move |(&start, &end)| start.max(range.start)..end.min(range.end));
        parts.filter(|part| !part.is_empty())
    }

    /// The parts of `range` that are not in the set.
    pub(super) fn missing(&self, range: Range<i64>) -> Vec<Range<i64>> {
        let mut missing = Vec::new();
        let mut from = range.start;
        for part in self.within(range.clone()) {
            missing.push(from..part.start);
            from = part.end;
        }
        missing.push(from..range.end);
        missing.retain(|part| !part.is_empty());
        missing
    }

    pub(super) fn count_within(&self, range: Range<i64>) -> u64 {
        self.within(range).map(|part| part.end.abs_diff(part.start)).sum()
    }

    pub(super) fn count(&self) -> u64 {
        self.count_within(0..i64::MAX)
    }

    /// The number of offsets that both sets have.
    pub(super) fn count_shared(&self, other: &Self) -> u64 {
        self.0.iter().map(|(&start, &end)| other.count_within(start..end)).sum()
    }

    pub(super) fn end(&self) -> i64 {
        self.0.last_key_value().map_or(0, |(_, end)| *end)
    }

    pub(super) fn bytes(&self) -> usize {
        // The nodes of a tree may be half empty.
        self.0.len() * 2 * size_of::<Range<i64>>()
    }
}
