//! The records of one partition whose dead letters were not written at the restore point.
//!
//! They are kept as ranges, because one stored range can have any number of offsets.

use std::collections::BTreeMap;
use std::sync::Arc;

use highwater_types::Offset;

/// The last offset of each range by its first. The ranges are disjoint.
type Ranges = BTreeMap<Offset, Offset>;

/// By share group. No group is without ranges.
#[derive(Debug, Default)]
pub(super) struct WaitingLetters(BTreeMap<Arc<str>, Ranges>);

impl WaitingLetters {
    pub(super) fn insert(&mut self, group: &Arc<str>, first: Offset, last: Offset) {
        self.0.entry(Arc::clone(group)).or_default().insert(first, last);
    }

    pub(super) fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    pub(super) fn contains(&self, group: &str, offset: Offset) -> bool {
        self.0.get(group).is_some_and(|ranges| last_overlap(ranges, offset, offset).is_some())
    }

    /// True if any group waits for an offset from `first` to `last`.
    pub(super) fn overlaps(&self, first: Offset, last: Offset) -> bool {
        self.0.values().any(|ranges| last_overlap(ranges, first, last).is_some())
    }

    /// Removes `offset` for all groups.
    pub(super) fn remove(&mut self, offset: Offset) {
        self.0.retain(|_, ranges| {
            let Some((first, last)) = last_overlap(ranges, offset, offset) else { return true };
            ranges.remove(&first);
            if first < offset {
                ranges.insert(first, offset.plus(-1));
            }
            if offset < last {
                ranges.insert(offset.plus(1), last);
            }
            !ranges.is_empty()
        });
    }
}

fn last_overlap(ranges: &Ranges, first: Offset, last: Offset) -> Option<(Offset, Offset)> {
    let (its_first, its_last) = ranges.range(..=last).next_back()?;
    (first <= *its_last).then_some((*its_first, *its_last))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_range_of_any_size_loses_exactly_the_removed_offsets() {
        let at = Offset::new;
        let mut waiting = WaitingLetters::default();
        waiting.insert(&"large".into(), at(2), at(i64::MAX - 1));
        waiting.insert(&"small".into(), at(4), at(4));
        waiting.remove(at(2));
        waiting.remove(at(4));
        let left =
            [1, 2, 3, 4, 5, i64::MAX - 1].map(|offset| waiting.contains("large", at(offset)));
        assert_eq!(left, [false, false, true, false, true, true]);
        assert!(!waiting.contains("small", at(4)) && !waiting.contains("small", at(3)));
        assert!(!waiting.overlaps(at(0), at(2)) && waiting.overlaps(at(0), at(3)));
    }
}
