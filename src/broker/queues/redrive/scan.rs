//! Reads a dead-letter topic, and resolves its pointers: dead letters whose key and value are only
//! in the source topic.

use std::collections::VecDeque;
use std::ops::Range;
use std::sync::Arc;

use highwater_env::{BytePermit, off_thread};
use highwater_log::OwnedRecord;
use highwater_types::{Offset, PartitionIndex, TopicId};

use super::positions::{Positions, Remaining};
use super::{Access, DeadLetterTopic, Filter, Letter, Location, Read, Refusal};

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

/// Whether the key and value of a dead letter are available.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Content {
    Present,
    /// The record or its topic has been deleted, or its transaction was aborted.
    Lost,
    /// The record is not visible to `read_committed` consumers yet.
    Uncommitted,
}

/// The last read from each of several source partitions, with what keeps its memory. Consecutive
/// dead letters of one partition tend to point to nearby records.
#[derive(Debug)]
struct SourceRanges {
    /// The least recently read first, each with its size.
    ranges: VecDeque<(SourceRange, usize, Option<BytePermit>)>,
    bytes_max: usize,
}

impl SourceRanges {
    const RANGES_MAX: usize = 1_024;

    fn new(bytes_max: usize) -> Self {
        Self { ranges: VecDeque::new(), bytes_max }
    }

    /// Returns `None` if the record must be read first, and makes room for that.
    fn resolve(&mut self, letter: &mut Letter) -> Option<Content> {
        let at = &letter.source;
        if let Some((range, ..)) = self.ranges.iter().rfind(|(range, ..)| range.covers(at)) {
            return Some(range.resolve(letter));
        }
        self.ranges
            .retain(|(range, ..)| range.partition != at.partition || range.topic != at.topic);
        let mut bytes: usize = self.ranges.iter().map(|(_, bytes, _)| bytes).sum();
        while (bytes > self.bytes_max || self.ranges.len() >= Self::RANGES_MAX)
            && let Some((_, freed, _)) = self.ranges.pop_front()
        {
            bytes -= freed;
        }
        None
    }

    /// Adds the range that was read for `letter`, and resolves that.
    fn add(
        &mut self,
        range: SourceRange,
        memory: Option<BytePermit>,
        letter: &mut Letter,
    ) -> Content {
        let content = range.resolve(letter);
        let bytes = range.records.iter().map(OwnedRecord::memory_bytes).sum();
        self.ranges.push_back((range, bytes, memory));
        content
    }
}

/// One read from a source partition.
#[derive(Debug)]
struct SourceRange {
    topic: String,
    /// `None` if nothing could be read.
    topic_id: Option<TopicId>,
    partition: PartitionIndex,
    offsets: Range<Offset>,
    records: Vec<OwnedRecord>,
    /// What an offset without a record means.
    absent: Content,
}

impl SourceRange {
    /// The result of a read from `at` to `next_offset`. It must have been `read_committed`, or a
    /// redrive would publish aborted records.
    ///
    /// `topic_id` must have been looked up after the read, because ids are never reused.
    fn read(
        at: &Location,
        topic_id: TopicId,
        next_offset: Offset,
        records: Vec<OwnedRecord>,
    ) -> Self {
        let empty = Self { topic_id: Some(topic_id), ..Self::outside_log(at) };
        if next_offset <= at.offset {
            return Self { absent: Content::Uncommitted, ..empty };
        }
        Self { offsets: at.offset..next_offset, records, ..empty }
    }

    /// The topic, the partition or the offset does not exist.
    fn outside_log(at: &Location) -> Self {
        let offsets = at.offset..Offset::new(at.offset.get().saturating_add(1));
        Self {
            topic: at.topic.clone(),
            topic_id: None,
            partition: at.partition,
            offsets,
            records: Vec::new(),
            absent: Content::Lost,
        }
    }

    fn covers(&self, at: &Location) -> bool {
        self.topic == at.topic
            && self.partition == at.partition
            && self.offsets.contains(&at.offset)
    }

    /// Gives a pointer into this range the key, value and headers of its record.
    fn resolve(&self, letter: &mut Letter) -> Content {
        if !self.topic_id.is_some_and(|id| letter.may_be_from(id)) {
            return Content::Lost;
        }
        let found =
            self.records.binary_search_by_key(&letter.source.offset, |record| record.offset);
        let Ok(index) = found else { return self.absent };
        let OwnedRecord { key, value, headers, .. } = self.records[index].clone();
        letter.record = OwnedRecord { key, value, headers, ..letter.record };
        Content::Present
    }
}
