//! Reads a dead-letter topic, and the records that its pointers refer to.

use std::ops::Range;
use std::sync::Arc;

use highwater_env::off_thread;
use highwater_log::OwnedRecord;
use highwater_types::{Offset, PartitionIndex};

use super::positions::{Positions, Remaining};
use super::source::{SourceRange, SourceRanges};
use super::{Access, Content, DeadLetterTopic, Filter, Letter, Location, Read, Refusal};

/// Filters are applied to a larger dead letter on the blocking pool.
const INLINE_BYTES_MAX: usize = 64 << 10;

pub(super) struct Scan<'a, A> {
    pub(super) access: &'a mut A,
    pub(super) of: &'a DeadLetterTopic,
    sources: SourceRanges,
}

impl<'a, A: Access> Scan<'a, A> {
    pub(super) fn new(access: &'a mut A, of: &'a DeadLetterTopic) -> Self {
        let sources = SourceRanges::new(access.cache_bytes_max());
        Self { access, of, sources }
    }

    /// The committed offsets that the topic has now. Other tools can write it in transactions.
    pub(super) async fn offsets(&mut self) -> Result<Remaining, A::Error> {
        if self.of.is_created_on_demand() && self.access.topic_id(&self.of.topic).await?.is_none() {
            return Ok(Remaining::default());
        }
        Ok(Remaining(self.access.offsets(&self.of.topic).await?))
    }

    pub(super) async fn positions(&mut self) -> Result<Positions, A::Error> {
        let DeadLetterTopic { group, topic } = self.of;
        let prefix = Positions::group_id(group, &Filter::default());
        let mut positions = Positions::default();
        for (group_id, offsets) in self.access.positions(&prefix, topic).await? {
            if let Some(filter) = Positions::filter_of(group, &group_id) {
                positions.add(filter, offsets);
            }
        }
        Ok(positions)
    }

    pub(super) fn location(&self, partition: PartitionIndex, offset: Offset) -> Location {
        Location { topic: self.of.topic.clone(), partition, offset }
    }

    /// Reads a prefix of `range` that is not empty. It may have no records.
    pub(super) async fn records(
        &mut self,
        partition: PartitionIndex,
        range: Range<Offset>,
    ) -> Result<Read, A::Error> {
        let at = self.location(partition, range.start);
        let mut read = match self.access.read(&at).await? {
            Some(read) => read,
            // The records were deleted meanwhile.
            None => {
                let offsets = self.access.offsets(&at.topic).await?;
                let next_offset = offsets.get(&partition).map_or(range.end, |log| log.start);
                Read { records: Vec::new(), next_offset, memory: None }
            }
        };
        if read.next_offset <= range.start {
            return Err(Refusal::Hidden(at).into());
        }
        read.records.retain(|record| record.offset < range.end);
        read.next_offset = read.next_offset.min(range.end);
        Ok(read)
    }

    /// Returns `None` for a record that is no dead letter of the group.
    pub(super) fn letter(&self, record: OwnedRecord) -> Option<Letter> {
        Letter::parse(record).filter(|letter| letter.group == self.of.group)
    }

    /// Gives a pointer the key, value and headers of its record.
    pub(super) async fn resolve(&mut self, letter: &mut Letter) -> Result<Content, A::Error> {
        if !letter.is_pointer() {
            return Ok(Content::Present);
        }
        if let Some(content) = self.sources.resolve(letter) {
            return Ok(content);
        }
        let at = &letter.source;
        let read = match self.access.read(at).await {
            Err(error) if A::offset_after(&error).is_some() => None,
            read => read?,
        };
        let (range, memory) = match read.zip(self.access.topic_id(&at.topic).await?) {
            Some((read, id)) => {
                (SourceRange::read(at, id, read.next_offset, read.records), read.memory)
            }
            None => (SourceRange::outside_log(at), None),
        };
        Ok(self.sources.add(range, memory, letter))
    }
}

/// Applies filters to `letter`, off the async thread if it is large.
pub(super) async fn examine<R: Send + Sync + 'static, T: Send + 'static>(
    rules: &Arc<R>,
    letter: Letter,
    check: impl FnOnce(&R, &Letter) -> T + Send + 'static,
) -> (T, Letter) {
    if letter.record.memory_bytes() <= INLINE_BYTES_MAX {
        return (check(rules, &letter), letter);
    }
    let rules = Arc::clone(rules);
    off_thread(move || (check(&rules, &letter), letter)).await
}
