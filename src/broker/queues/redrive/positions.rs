//! Which dead letters have been redriven.
//!
//! A redrive commits its position in the dead-letter topic to the consumer group `__redrive.GROUP`,
//! followed by its filter. A dead letter has been redriven if it matches a filter whose position is
//! beyond it, so runs with different filters neither repeat nor hide each other's records.

use std::collections::BTreeMap;
use std::ops::Range;

use highwater_coordinator::REDRIVE_GROUP_PREFIX;
use highwater_types::{Offset, PartitionIndex};

use super::scan::Content;
use super::{Filter, Letter, Refusal};

/// The positions of all redrives of one share group.
#[derive(Debug, Default)]
pub(super) struct Positions(Vec<(Filter, BTreeMap<PartitionIndex, Offset>)>);

/// What a redrive can do, or has done, with a dead letter.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum LetterState {
    Pending,
    Redriven,
    /// A pointer whose record is gone. A position does not tell whether a redrive that passed it
    /// still found the record, so it is never reported as redriven.
    Lost,
    /// A pointer whose record is not committed yet.
    Uncommitted,
}

impl Positions {
    /// The consumer group that has the position of the redrives of `group` with `filter`.
    pub(super) fn group_id(group: &str, filter: &Filter) -> String {
        format!("{REDRIVE_GROUP_PREFIX}{group}{}", filter.encode())
    }

    /// The inverse of [`Self::group_id`]. Returns `None` for any other consumer group.
    pub(super) fn filter_of(group: &str, group_id: &str) -> Option<Filter> {
        Filter::decode(group_id.strip_prefix(REDRIVE_GROUP_PREFIX)?.strip_prefix(group)?)
    }

    /// Adds the offsets in the dead-letter topic that redrives with `filter` have committed.
    pub(super) fn add(&mut self, filter: Filter, offsets: BTreeMap<PartitionIndex, Offset>) {
        self.0.push((filter, offsets));
    }

    /// The offset below which nothing is left for a redrive with `filter`.
    pub(super) fn resume_at(&self, filter: &Filter, partition: PartitionIndex) -> Offset {
        let all = Filter::default();
        let covering = self.0.iter().filter(|(recorded, _)| recorded == filter || *recorded == all);
        covering.filter_map(|(_, at)| at.get(&partition)).copied().max().unwrap_or(Offset::ZERO)
    }

    /// True if a pointer must be resolved before [`Self::is_redriven`] can decide on it.
    pub(super) fn read_content(&self) -> bool {
        self.0.iter().any(|(filter, _)| filter.reads_content())
    }

    /// True if a redrive has produced `letter`, or has skipped it as lost.
    pub(super) fn is_redriven(&self, partition: PartitionIndex, letter: &Letter) -> bool {
        self.0.iter().any(|(filter, at)| {
            at.get(&partition).is_some_and(|at| letter.record.offset < *at)
                && filter.matches(partition, letter)
        })
    }

    /// False if a redrive with `filter` passes over `letter`. It must not pass an uncommitted
    /// record that may turn out to match, which would then count as redriven.
    pub(super) fn is_due(
        &self,
        filter: &Filter,
        partition: PartitionIndex,
        letter: &Letter,
        content: Content,
    ) -> bool {
        let matches = match content {
            Content::Uncommitted => filter.may_match(partition, letter),
            Content::Present | Content::Lost => filter.matches(partition, letter),
        };
        matches && !self.is_redriven(partition, letter)
    }

    pub(super) fn state(
        &self,
        partition: PartitionIndex,
        letter: &Letter,
        content: Content,
    ) -> LetterState {
        match content {
            Content::Lost => LetterState::Lost,
            _ if self.is_redriven(partition, letter) => LetterState::Redriven,
            Content::Present => LetterState::Pending,
            Content::Uncommitted => LetterState::Uncommitted,
        }
    }
}

impl LetterState {
    pub fn name(self) -> &'static str {
        match self {
            Self::Pending => "pending",
            Self::Redriven => "redriven",
            Self::Lost => "lost",
            Self::Uncommitted => "uncommitted",
        }
    }
}

/// The offsets of the dead-letter topic that a run has yet to read. As the cursor of a request, its
/// text is `PARTITION:START-END`, repeated with commas.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct Remaining(pub(super) BTreeMap<PartitionIndex, Range<Offset>>);

impl Remaining {
    pub(super) fn parse(cursor: &str) -> Result<Self, Refusal> {
        let entries = cursor.split(',').map(parse_cursor_entry).collect::<Option<_>>();
        entries.map(Self).ok_or(Refusal::InvalidCursor)
    }

    /// Returns `None` if nothing is left.
    pub(super) fn to_cursor(&self) -> Option<String> {
        let ranges = self.ranges().into_iter();
        let entries = ranges.map(|(index, Range { start, end })| format!("{index}:{start}-{end}"));
        let cursor = Vec::from_iter(entries).join(",");
        (!cursor.is_empty()).then_some(cursor)
    }

    fn ranges(&self) -> Vec<(PartitionIndex, Range<Offset>)> {
        let ranges = self.0.iter().filter(|(_, range)| !range.is_empty());
        ranges.map(|(partition, range)| (*partition, range.clone())).collect()
    }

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

fn parse_cursor_entry(text: &str) -> Option<(PartitionIndex, Range<Offset>)> {
    let (partition, range) = text.split_once(':')?;
    let (start, end) = range.split_once('-')?;
    let partition = PartitionIndex::new(partition.parse().ok()?);
    Some((partition, Offset::new(start.parse().ok()?)..Offset::new(end.parse().ok()?)))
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
