//! Lists, redrives and purges the dead letters of a share group, for `highwater dlq` and the
//! gateway.
//!
//! Each of them implements [`Access`], and so reads, produces and commits with its caller's rights.
//! An operation that runs out of time, or fails after some progress, ends with a cursor.

mod letter;
mod list;
mod positions;
mod purge;
mod run;
mod scan;

use std::collections::BTreeMap;
use std::ops::Range;

use highwater_config::share::own_dead_letter_topic;
use highwater_env::BytePermit;
use highwater_log::OwnedRecord;
use highwater_types::{Offset, PartitionIndex, TopicId};

pub use self::letter::{Cause, Filter, Letter, Location, has_header, is_redriven};
pub use self::list::{DeadLetter, ListOptions, Page, list};
pub use self::positions::LetterState;
pub use self::purge::{Kept, PurgeOptions, Purged, purge};
pub use self::run::{Chunk, RedriveOptions, Redriven, redrive};

/// How long a redrive that has been killed can hold back `read_committed` consumers of its target.
pub const TRANSACTION_TIMEOUT_MS: i32 = 60_000;

/// A group, and its committed offsets in one topic.
type GroupOffsets = (String, BTreeMap<PartitionIndex, Offset>);

/// A broker, as one caller may use it. All reads are `read_committed`.
pub trait Access {
    type Error: From<Refusal>;

    /// The memory for the records that an operation keeps for further pointers.
    fn cache_bytes_max(&self) -> usize;

    /// True if the operation must end soon, with a cursor.
    fn is_out_of_time(&self) -> bool;

    /// If `error` is about a batch that cannot be read, returns the offset after that.
    fn offset_after(error: &Self::Error) -> Option<Offset>;

    /// Returns `None` if the topic does not exist.
    fn topic_id(
        &mut self,
        topic: &str,
    ) -> impl Future<Output = Result<Option<TopicId>, Self::Error>>;

    /// The offsets that each partition has now.
    fn offsets(
        &mut self,
        topic: &str,
    ) -> impl Future<Output = Result<BTreeMap<PartitionIndex, Range<Offset>>, Self::Error>>;

    /// Reads from `at` on, without waiting. Returns `None` if there is no such offset.
    fn read(&mut self, at: &Location) -> impl Future<Output = Result<Option<Read>, Self::Error>>;

    /// The committed offsets in `topic` of each visible group whose id starts with `prefix`.
    fn positions(
        &mut self,
        prefix: &str,
        topic: &str,
    ) -> impl Future<Output = Result<Vec<GroupOffsets>, Self::Error>>;

    /// Fails if the topic does not exist. A redrive never creates one.
    fn target(&mut self, topic: &str) -> impl Future<Output = Result<Target, Self::Error>>;

    /// Fences the previous producer of a transactional id, and completes its transaction.
    fn init_transactions(&mut self, id: &str) -> impl Future<Output = Result<(), Self::Error>>;

    /// Commits `position` and produces `chunk`, in this order and in one transaction.
    fn commit(
        &mut self,
        position: Position,
        chunk: Chunk,
    ) -> impl Future<Output = Result<(), Self::Error>>;

    fn delete_records(
        &mut self,
        topic: &str,
        ends: &BTreeMap<PartitionIndex, Offset>,
    ) -> impl Future<Output = Result<(), Self::Error>>;
}

#[derive(Clone, Debug)]
pub struct DeadLetterTopic {
    pub group: String,
    pub topic: String,
}

impl DeadLetterTopic {
    /// True if the broker creates the topic with the first dead letter, so that it may be missing.
    pub fn is_created_on_demand(&self) -> bool {
        self.topic == own_dead_letter_topic(&self.group)
    }
}

/// Consecutive records of a partition.
#[derive(Debug)]
pub struct Read {
    pub records: Vec<OwnedRecord>,
    /// The offset of the read itself if a delay or an open transaction hides its record.
    pub next_offset: Offset,
    pub memory: Option<BytePermit>,
}

/// A topic to which a redrive produces.
#[derive(Clone, Copy, Debug)]
pub struct Target {
    pub partitions: usize,
    /// `None` if the caller may not see the topic's configs.
    pub is_compacted: Option<bool>,
}

/// An offset in the dead-letter topic, to be committed to a consumer group.
#[derive(Debug)]
pub struct Position {
    pub group_id: String,
    pub at: Location,
}

/// Why an operation does not continue. The caller must act.
#[derive(Debug, thiserror::Error)]
pub enum Refusal {
    #[error("the cursor is not from such a request")]
    InvalidCursor,
    #[error("{0} is hidden by the topic's delay")]
    Hidden(Location),
    #[error("a dead letter points to {0}, which has been deleted or aborted, or cannot be read")]
    Lost(Location),
    #[error(
        "a dead letter points to {0}, which is held back by an open transaction or its topic's \
         delay; try again later"
    )]
    Uncommitted(Location),
    #[error("{0} is the dead-letter topic itself, so no worker would get the records")]
    IntoItself(String),
    #[error("{0} is compacted, so a redriven record would replace any newer value of its key")]
    Compacted(String),
    #[error(
        "{0} may be compacted, so that a redriven record would replace any newer value of its key; \
         the check needs DescribeConfigs on it"
    )]
    MayBeCompacted(String),
    #[error("another redrive of this group has taken over; nothing is redriven twice")]
    Fenced,
}
