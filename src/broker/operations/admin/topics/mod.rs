//! Topic operations: `create`, `delete`, `create_partitions` and `auto_create`. `assignment`
//! validates replica assignments.
//!
//! Every change is validated against the current metadata image and then written in one append to
//! the metadata log. Both happen under [`lock_changes`](super::Admin::lock_changes), so the
//! image cannot change in between. The append blocks, so these operations must run on the blocking
//! pool.
//!
//! The checks, their order and their messages are those of Kafka's `ControllerApis` and
//! `ReplicationControlManager`.

mod assignment;
mod auto_create;
mod create;
mod create_partitions;
mod delete;
mod letter_case;
#[cfg(test)]
mod tests;

use std::collections::HashSet;

pub use highwater_broker_partitions::internal_topics::{is_internal, topic_settings};
pub use highwater_metadata::ChangeError;

pub use self::assignment::{Assignment, InvalidAssignment, check_replicas};
pub use self::auto_create::NotCreated;
pub use self::create::{
    CreateTopicError, CreateTopicOutcome, CreateTopics, CreatedTopic, TopicSpec,
};
pub use self::create_partitions::{
    CreatePartitions, CreatePartitionsError, CreatePartitionsOutcome, NewPartitions,
};
pub use self::delete::{DeleteTopicError, DeleteTopicOutcome, TopicToDelete};
pub use self::letter_case::check_letter_case;
pub use super::Mode;

/// The most partitions that one request may create, and the most metadata records that it may write
/// (Kafka's `MAX_PARTITIONS_PER_BATCH` and `MAX_RECORDS_PER_USER_OP`). A larger request is rejected
/// as a whole with POLICY_VIOLATION.
pub const BATCH_RECORDS_MAX: usize = 10_000;

/// Returns the first topic of each name, and the names that occur more than once.
fn deduplicate<T>(mut topics: Vec<T>, name_of: fn(&T) -> &String) -> (Vec<T>, HashSet<String>) {
    let mut seen = HashSet::new();
    let repeated = topics.extract_if(.., |topic| !seen.insert(name_of(topic).clone()));
    let duplicates = repeated.map(|topic| name_of(&topic).clone()).collect();
    (topics, duplicates)
}
