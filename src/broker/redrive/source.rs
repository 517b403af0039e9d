//! Resolves pointers: dead letters whose key and value are only in the source topic.

use std::ops::Range;

use highwater_log::OwnedRecord;
use highwater_types::{Offset, PartitionIndex, TopicId};

use super::{Letter, Location};

/// Whether the key and value of a dead letter are available.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Content {
    Present,
    /// The record or its topic has been deleted, or its transaction was aborted.
    Lost,
    /// The record is not visible to `read_committed` consumers yet.
    Uncommitted,
}

impl Content {
    /// Why a redrive must stop at such a dead letter, as a statement about its record.
    pub fn obstacle(self, skips_lost: bool) -> Option<&'static str> {
        match self {
            Self::Present => None,
            Self::Lost => (!skips_lost).then_some("has been deleted or aborted"),
            Self::Uncommitted => Some("is held back by an open transaction"),
        }
    }
}

/// The last read from a source partition. Consecutive dead letters tend to point to nearby records.
#[derive(Debug)]
pub struct SourceRange {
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
    pub fn read(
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
    pub fn outside_log(at: &Location) -> Self {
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

    pub fn covers(&self, at: &Location) -> bool {
        self.topic == at.topic
            && self.partition == at.partition
            && self.offsets.contains(&at.offset)
    }

    /// Gives a pointer into this range the key, value and headers of its record.
    pub fn resolve(&self, letter: &mut Letter) -> Content {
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
