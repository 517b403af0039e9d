//! Use cases on topics: create, delete, grow, and creation on first use.
//!
//! Every change is checked against the newest image and then written in one append to the metadata log; both happen under
//! [`Broker::changes`](crate::broker::Broker), so that what was checked is what is changed. All of it blocks on that append and
//! belongs on the blocking pool.
//!
//! The checks, their order and their texts are those of Kafka's `ControllerApis` and `ReplicationControlManager`.

mod assignment;
mod auto_create;
mod create;
mod create_partitions;
mod delete;
mod internal;
#[cfg(test)]
mod tests;

pub use self::assignment::{Assignment, InvalidAssignment};
pub use self::create_partitions::{
    CreatePartitions, GrowTopicError, GrowTopicOutcome, TopicGrowth,
};
pub use auto_create::NotCreated;
pub use create::{CreateTopicError, CreateTopicOutcome, CreateTopics, CreatedTopic, TopicSpec};
pub use delete::{DeleteTopicError, DeleteTopicOutcome, TopicToDelete};

pub use super::Mode;
pub use crate::broker::internal_topics::is_internal;

/// Most partitions that one request may create, and most records that it may write (Kafka's `MAX_PARTITIONS_PER_BATCH` and
/// `MAX_RECORDS_PER_USER_OP`). A request that asks for more is refused as a whole with POLICY_VIOLATION.
pub const BATCH_RECORDS_MAX: usize = 10_000;
