//! Which dead letters have been redriven.
//!
//! A redrive commits its position in the dead-letter topic to the consumer group `__redrive.GROUP`,
//! followed by its filter. A dead letter has been redriven if it matches a filter whose position is
//! beyond it, so runs with different filters neither repeat nor hide each other's records.

use std::collections::BTreeMap;

use highwater_coordinator::REDRIVE_GROUP_PREFIX;
use highwater_types::{Offset, PartitionIndex};

use super::{Content, Filter, Letter};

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
        let covering = self
            .0
            .iter()
            .filter(|(recorded, _)| recorded == filter || *recorded == Filter::default());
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
