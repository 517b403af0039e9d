//! The cursors of requests. Their text is `PARTITION:START-END`, repeated with commas.

use std::collections::BTreeMap;
use std::fmt::Write as _;
use std::ops::Range;

use highwater_types::{Offset, PartitionIndex};

use super::Refusal;

/// The offsets of the dead-letter topic that a run has yet to read.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct Remaining(pub(super) BTreeMap<PartitionIndex, Range<Offset>>);

impl Remaining {
    pub(super) fn parse(cursor: &str) -> Result<Self, Refusal> {
        let entry = |text: &str| {
            let (partition, range) = text.split_once(':')?;
            let (start, end) = range.split_once('-')?;
            let offset = |text: &str| text.parse().ok().map(Offset::new);
            Some((PartitionIndex::new(partition.parse().ok()?), offset(start)?..offset(end)?))
        };
        let entries = cursor.split(',').map(entry).collect::<Option<_>>();
        entries.map(Self).ok_or(Refusal::InvalidCursor)
    }

    /// Returns `None` if nothing is left.
    pub(super) fn to_cursor(&self) -> Option<String> {
        let mut cursor = String::new();
        for (partition, Range { start, end }) in self.ranges() {
            let comma = if cursor.is_empty() { "" } else { "," };
            write!(cursor, "{comma}{partition}:{start}-{end}").expect("a string can grow");
        }
        (!cursor.is_empty()).then_some(cursor)
    }

    /// The ranges that are not empty.
    fn ranges(&self) -> Vec<(PartitionIndex, Range<Offset>)> {
        let ranges = self.0.iter().filter(|(_, range)| !range.is_empty());
        ranges.map(|(partition, range)| (*partition, range.clone())).collect()
    }

    /// The first range that is not empty.
    pub(super) fn first(&self) -> Option<(PartitionIndex, Range<Offset>)> {
        let (partition, range) = self.0.iter().find(|(_, range)| !range.is_empty())?;
        Some((*partition, range.clone()))
    }

    pub(super) fn advance(&mut self, partition: PartitionIndex, offset: Offset) {
        if let Some(range) = self.0.get_mut(&partition) {
            range.start = range.start.max(offset);
        }
    }

    /// Leaves out what lies beyond the ends of `earlier`, and its finished partitions.
    pub(super) fn end_with(&mut self, earlier: &Self) {
        for (partition, range) in &mut self.0 {
            range.end =
                earlier.0.get(partition).map_or(range.start, |offsets| offsets.end.min(range.end));
        }
    }

    /// Leaves out what lies below the starts of `earlier`.
    pub(super) fn start_with(&mut self, earlier: &Self) {
        for (partition, range) in &earlier.0 {
            self.advance(*partition, range.start);
        }
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    proptest! {
        #[test]
        fn a_cursor_is_refused_or_read_back(text in "([0-9]{1,3}:[0-9]{1,20}-[0-9]{1,20},?){0,3}|.{0,30}") {
            match Remaining::parse(&text) {
                Ok(remaining) => {
                    let again = remaining.to_cursor().map(|token| Remaining::parse(&token).unwrap());
                    prop_assert_eq!(again.unwrap_or_default().ranges(), remaining.ranges());
                }
                Err(error) => prop_assert!(matches!(error, Refusal::InvalidCursor)),
            }
        }
    }
}
