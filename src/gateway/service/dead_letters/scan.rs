//! Reads a dead-letter topic, and the records that its pointers refer to.

use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;

use highwater_broker::OffsetQuery;
use highwater_broker::redrive::{Content, Letter, Location, SourceRange, SourceRanges};
use highwater_broker::session::{Session, TopicRef};
use highwater_env::{BytePermit, Pool, Shutdown};
use highwater_log::{Isolation, OwnedRecord};
use highwater_security::acl::Operation;
use highwater_types::{Offset, PartitionIndex};

use super::remaining::Remaining;
use crate::compute;
use crate::error::ApiError;
use crate::queue::{check_group_id, describe};
use crate::read::{
    OFFSET_OUT_OF_RANGE, PartitionRecords, Position, ReadOptions, find_offset, find_offsets, read,
};

const NO_DEAD_LETTER_TOPIC: u32 = 40411;

/// After this time, a request ends with a cursor.
const SCAN_TIME: Duration = Duration::from_secs(5);

/// The limits of one read.
const READ_RECORDS_MAX: usize = 1000;
const READ_BYTES_MAX: usize = 256 << 10;

/// The dead-letter topic of a group, which the caller may read.
#[derive(Clone, Debug)]
pub struct DeadLetterTopic {
    pub group: String,
    pub topic: Arc<str>,
    partitions: usize,
}

/// The records that a request keeps for further pointers take this fraction (1/n) of their pool.
const SOURCES_DIVISOR: usize = 32;

/// The reading of one request.
pub(super) struct Scan<'a> {
    pub(super) session: &'a Session,
    pub(super) of: &'a DeadLetterTopic,
    stopping: &'a Shutdown,
    deadline: Duration,
    sources: SourceRanges<Option<BytePermit>>,
}

/// Consecutive records of the dead-letter topic.
pub(super) struct Records {
    pub(super) records: Vec<OwnedRecord>,
    pub(super) next_offset: Offset,
    pub(super) _memory: Option<BytePermit>,
}

impl DeadLetterTopic {
    /// `topic` overrides the group's `errors.deadletterqueue.topic.name`.
    pub fn find(session: &Session, group: &str, topic: Option<String>) -> Result<Self, ApiError> {
        check_group_id(group)?;
        let topic = match topic {
            Some(topic) => topic,
            None => describe::dead_letter_topic(session, group)?.ok_or_else(|| {
                let cause = format!("group {group} has no errors.deadletterqueue.topic.name");
                ApiError::new(NO_DEAD_LETTER_TOPIC, format!("{cause}; name the topic with dlq"))
            })?,
        };
        let metadata = session.metadata();
        let found = metadata.topic_for(Operation::Read, TopicRef::Name(&topic))?;
        let partitions = found.ok_or_else(|| ApiError::unknown_topic(&topic))?.partitions.len();
        Ok(Self { group: group.to_owned(), topic: topic.into(), partitions })
    }
}

impl<'a> Scan<'a> {
    pub(super) fn new(session: &'a Session, of: &'a DeadLetterTopic, stop: &'a Shutdown) -> Self {
        let deadline = session.clock().monotonic() + SCAN_TIME;
        let pool_bytes = session.memory_pool(Pool::DecodedRequests).limit_bytes();
        let sources = SourceRanges::new(pool_bytes / SOURCES_DIVISOR);
        Self { session, of, stopping: stop, deadline, sources }
    }

    pub(super) fn is_out_of_time(&self) -> bool {
        self.stopping.is_requested() || self.deadline <= self.session.clock().monotonic()
    }

    /// The committed offsets that the topic has now. Other tools can write it in transactions.
    pub(super) async fn offsets(&self) -> Result<Remaining, ApiError> {
        let all: Vec<_> = (0..).take(self.of.partitions).map(PartitionIndex::new).collect();
        let find = |query| {
            find_offsets(self.session, &self.of.topic, &all, query, Isolation::ReadCommitted)
        };
        let starts = find(OffsetQuery::Earliest).await?;
        let ends = find(OffsetQuery::Latest).await?;
        let ranges = starts.into_iter().zip(ends).map(|(start, end)| start..end);
        Ok(Remaining(all.iter().copied().zip(ranges).collect()))
    }

    /// Reads a prefix of `range` that is not empty. It may have no records.
    pub(super) async fn records(
        &self,
        partition: PartitionIndex,
        range: Range<Offset>,
    ) -> Result<Records, ApiError> {
        let topic = &self.of.topic;
        let isolation = Isolation::ReadCommitted;
        let at = Position::new(Arc::clone(topic), partition, range.start);
        let (mut records, next_offset, _memory) = match self.read(at).await {
            Ok((read, memory)) => (read.records, read.next_offset, Some(memory)),
            // The records were deleted meanwhile.
            Err(error) if error.error_code == OFFSET_OUT_OF_RANGE => {
                let query = OffsetQuery::Earliest;
                let start = find_offset(self.session, topic, partition, query, isolation).await?;
                (Vec::new(), start, None)
            }
            Err(error) => return Err(error),
        };
        if next_offset <= range.start {
            let place = format!("partition {partition} of {topic} at offset {}", range.start);
            return Err(ApiError::new(409, format!("{place} is hidden by the topic's delay")));
        }
        records.retain(|record| record.offset < range.end);
        Ok(Records { records, next_offset: next_offset.min(range.end), _memory })
    }

    /// Returns `None` for a record that is no dead letter of the group.
    pub(super) fn letter(&self, record: OwnedRecord) -> Option<Letter> {
        Letter::parse(record).filter(|letter| letter.group == self.of.group)
    }

    /// Gives a pointer the key, value and headers of its record.
    pub(super) async fn resolve(&mut self, letter: &mut Letter) -> Result<Content, ApiError> {
        if !letter.is_pointer() {
            return Ok(Content::Present);
        }
        if let Some(content) = self.sources.resolve(letter) {
            return Ok(content);
        }
        let (range, memory) = self.read_source(&letter.source).await?;
        Ok(self.sources.add(range, memory, letter))
    }

    async fn read_source(
        &self,
        at: &Location,
    ) -> Result<(SourceRange, Option<BytePermit>), ApiError> {
        let Location { topic, partition, offset } = at;
        let position = Position::new((**topic).into(), *partition, *offset);
        let (read, memory) = match self.read(position).await {
            Ok(read) => read,
            // The record is not there, or is corrupt.
            Err(error) if matches!(error.status().as_u16(), 404 | 416 | 422) => {
                return Ok((SourceRange::outside_log(at), None));
            }
            Err(error) => {
                let message = format!("a dead letter points to {at}: {error}");
                return Err(ApiError::new(error.error_code, message));
            }
        };
        if read.next_offset == *offset {
            let query = OffsetQuery::Latest;
            let isolation = Isolation::ReadUncommitted;
            if find_offset(self.session, topic, *partition, query, isolation).await? <= *offset {
                return Ok((SourceRange::outside_log(at), None));
            }
        }
        let metadata = self.session.metadata();
        Ok(match metadata.topic_for(Operation::Read, TopicRef::Name(topic))? {
            Some(found) => {
                (SourceRange::read(at, found.id, read.next_offset, read.records), Some(memory))
            }
            None => (SourceRange::outside_log(at), None),
        })
    }

    async fn read(&self, position: Position) -> Result<(PartitionRecords, BytePermit), ApiError> {
        let isolation = Isolation::ReadCommitted;
        let options = ReadOptions {
            records_max: READ_RECORDS_MAX,
            bytes_max: READ_BYTES_MAX,
            wait: Duration::ZERO,
            isolation,
            filter: None,
        };
        let mut read = read(self.session, &[position], options, self.stopping).await?;
        Ok((read.partitions.remove(0)?, read.memory))
    }
}

/// Applies filters to `letter`, off the async thread if it is large.
pub(super) async fn examine<R: Send + Sync + 'static, T: Send + 'static>(
    rules: &Arc<R>,
    letter: Letter,
    check: impl FnOnce(&R, &Letter) -> T + Send + 'static,
) -> (T, Letter) {
    let rules = Arc::clone(rules);
    compute(letter.record.memory_bytes(), move || (check(&rules, &letter), letter)).await
}
