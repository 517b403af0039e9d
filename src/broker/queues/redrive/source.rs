//! Resolves pointers: dead letters whose key and value are only in the source topic.

use std::collections::VecDeque;
use std::ops::Range;

use highwater_env::BytePermit;
use highwater_log::OwnedRecord;
use highwater_types::{Offset, PartitionIndex, TopicId};

use super::{Letter, Location};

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
pub(super) struct SourceRanges {
    /// The least recently read first, each with its size.
    ranges: VecDeque<(SourceRange, usize, Option<BytePermit>)>,
    bytes_max: usize,
}

impl SourceRanges {
    const RANGES_MAX: usize = 1_024;

    pub(super) fn new(bytes_max: usize) -> Self {
        Self { ranges: VecDeque::new(), bytes_max }
    }

    /// Returns `None` if the record must be read first, and makes room for that.
    pub(super) fn resolve(&mut self, letter: &mut Letter) -> Option<Content> {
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
    pub(super) fn add(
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
pub(super) struct SourceRange {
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
    pub(super) fn read(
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
    pub(super) fn outside_log(at: &Location) -> Self {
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
