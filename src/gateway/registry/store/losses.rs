//! The offsets of `_schemas` whose records are lost, and the ids that they may have had. Pure.
//!
//! A record raises the highest id of its context by at most one, unless it is an import. So an id
//! is unused if it exceeds the highest known one by more than the number of lost offsets, and also
//! exceeds the number of offsets up to the last lost one: another registry leaves no trace of the
//! ids that it has deleted. That follows from the log alone, which makes it the same after a
//! restart and on every broker.

use std::collections::BTreeSet;
use std::fmt;
use std::iter::once;
use std::ops::Range;

use highwater_types::Offset;

/// Further ranges are merged with a neighbour, which overestimates the loss.
const RANGES_MAX: usize = 1_000;

/// The most ids that are skipped for one range. A repair can cover far more offsets than a registry
/// can have ids, and would use them all up.
const IDS_PER_RANGE_MAX: i64 = 10_000_000;

/// The most ranges that a message names.
const NAMED_RANGES_MAX: usize = 5;

#[derive(Debug, Default)]
pub(super) struct Losses {
    log_start_offset: i64,
    /// In ascending order.
    ranges: Vec<Range<i64>>,
    /// The end of the last range that is damage, which a repair may turn back into records.
    damaged_end: i64,
}

impl Losses {
    pub(super) fn note_log_start(&mut self, offset: i64) {
        self.log_start_offset = self.log_start_offset.max(offset);
    }

    pub(super) fn add_damage(&mut self, offsets: Range<Offset>) {
        self.damaged_end = self.damaged_end.max(offsets.end.get());
        self.add(offsets);
    }

    pub(super) fn has_damage(&self) -> bool {
        self.damaged_end > self.log_start_offset
    }

    pub(super) fn add(&mut self, offsets: Range<Offset>) {
        let new = offsets.start.get()..offsets.end.get();
        let first = self.ranges.partition_point(|range| range.end < new.start);
        let mut replaced = first..self.ranges.partition_point(|range| range.start <= new.end);
        if replaced.is_empty() && self.ranges.len() >= RANGES_MAX {
            replaced = first.saturating_sub(1)..first.max(1);
        }
        let merged = self
            .ranges
            .drain(replaced.clone())
            .fold(new, |merged, old| merged.start.min(old.start)..merged.end.max(old.end));
        self.ranges.insert(replaced.start, merged);
    }

    pub(super) fn is_empty(&self) -> bool {
        self.ranges_from(0).next().is_none()
    }

    pub(super) fn contains(&self, offset: Offset) -> bool {
        self.ranges_from(0).any(|range| range.contains(&offset.get()))
    }

    /// The offsets may be in either order.
    pub(super) fn lies_between(&self, one: Offset, other: Offset) -> bool {
        let next = self.ranges_from(one.min(other).get()).next();
        next.is_some_and(|range| range.start < one.max(other).get())
    }

    pub(super) fn follows(&self, offset: Offset) -> bool {
        self.end() > offset.get() + 1
    }

    /// The offset after the last lost one, or 0.
    pub(super) fn end(&self) -> i64 {
        self.ranges.last().map_or(0, |range| range.end).max(self.log_start_offset)
    }

    pub(super) fn offset_count(&self) -> i64 {
        self.ranges_from(0).map(|range| range.end - range.start).sum()
    }

    /// The highest id that a context may have issued. `max_id` covers the records before the offset
    /// `covered_end`, and all readable ones. A lost record may have passed over the ids of other
    /// contexts, which `others` returns.
    pub(super) fn highest_possible_id(
        &self,
        max_id: i32,
        covered_end: i64,
        others: impl FnOnce() -> BTreeSet<i32>,
    ) -> i64 {
        let lost = self.id_count_from(covered_end);
        let others = if lost > 0 { others() } else { BTreeSet::new() };
        let passed_over = others.into_iter().filter(|id| *id > max_id);
        let after_known = passed_over
            .fold(i64::from(max_id) + lost, |last, id| last + i64::from(i64::from(id) <= last));
        let lost_end = self.ranges_from(covered_end).last().map_or(0, |range| range.end);
        let highest = after_known.max(id_count(0..lost_end));
        if self.log_start_offset <= covered_end {
            return highest;
        }
        // The start of the log may have had the only trace of an earlier skip. Each of its offsets
        // then stands for one id that was issued and one that was skipped.
        highest.max(2 * id_count(0..self.log_start_offset))
    }

    /// The most ids that the lost records from the offset `first` on have issued.
    fn id_count_from(&self, first: i64) -> i64 {
        self.ranges_from(first).map(id_count).sum()
    }

    fn ranges_from(&self, first: i64) -> impl Iterator<Item = Range<i64>> {
        let start = self.log_start_offset.max(first);
        let later = self.ranges.iter().map(move |range| range.start.max(start)..range.end);
        once(first..start).chain(later).filter(|range| !range.is_empty())
    }
}

impl fmt::Display for Losses {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let mut names = self.ranges_from(0).map(|range| match range.end - 1 {
            last if last == range.start => last.to_string(),
            last => format!("{} to {last}", range.start),
        });
        f.write_str(&Vec::from_iter(names.by_ref().take(NAMED_RANGES_MAX)).join(", "))?;
        if names.next().is_some() { f.write_str(" and more") } else { Ok(()) }
    }
}

fn id_count(offsets: Range<i64>) -> i64 {
    (offsets.end - offsets.start).min(IDS_PER_RANGE_MAX)
}
