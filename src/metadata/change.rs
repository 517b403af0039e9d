//! The arguments, results and errors of metadata changes.

use std::io;
use std::sync::Arc;

use highwater_types::{BrokerId, DirectoryId, PartitionIndex, ProducerId, TopicId, TopicName};

use super::image::ConfigResource;

/// A topic to create. The caller has validated everything except that the name is free.
#[derive(Clone, Debug)]
pub struct NewTopic {
    pub name: TopicName,
    /// The replicas of each partition.
    pub partitions: Vec<Vec<BrokerId>>,
    /// Validated config overrides.
    pub configs: Vec<(String, String)>,
}

#[derive(Clone, Debug)]
pub enum TopicRef {
    Name(TopicName),
    Id(TopicId),
}

#[derive(Clone, Debug)]
pub struct ConfigChange {
    pub resource: ConfigResource,
    pub key: String,
    /// The new value; `None` deletes the config.
    pub value: Option<String>,
}

/// Assigns this node's replica of a partition to a log directory, like an entry of Kafka's
/// `AssignReplicasToDirs`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct DirectoryAssignment {
    pub topic: TopicId,
    pub partition: PartitionIndex,
    pub directory: DirectoryId,
}

/// A block of producer ids that this node may assign: `first..first + count`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ProducerIdBlock {
    pub first: ProducerId,
    /// Always 1000, as in Kafka.
    pub count: i64,
}

/// Why a change that can grow the metadata was not made. `E` has the reasons of the operation
/// itself.
#[derive(Clone, Debug, thiserror::Error)]
pub enum ChangeError<E = MetadataError> {
    /// POLICY_VIOLATION: a retry fails too, until an operator makes room.
    #[error(transparent)]
    OverLimit(SizeLimitExceeded),
    /// POLICY_VIOLATION.
    #[error(transparent)]
    ReadOnly(ReadOnlyTopic),
    #[error(transparent)]
    Failed(#[from] E),
}

impl<E> ChangeError<E> {
    /// Converts the operation's own reason.
    pub fn map<F>(self, convert: impl FnOnce(E) -> F) -> ChangeError<F> {
        match self {
            Self::OverLimit(limit) => ChangeError::OverLimit(limit),
            Self::ReadOnly(refusal) => ChangeError::ReadOnly(refusal),
            Self::Failed(error) => ChangeError::Failed(convert(error)),
        }
    }
}

/// Only the mirror may make this change to the topic.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("The topic is mirrored from another cluster, and read-only until `highwater mirror stop`.")]
pub struct ReadOnlyTopic;

/// A part of the metadata would outgrow its share of the memory budget.
#[derive(Clone, Copy, Debug, thiserror::Error)]
#[error(
    "{what} would use more than their memory limit: {bytes} of the {limit_bytes} bytes that other \
     state leaves them; delete some, or raise highwater.memory.bytes"
)]
pub struct SizeLimitExceeded {
    pub(super) what: &'static str,
    pub(super) bytes: usize,
    pub(super) limit_bytes: usize,
}

#[derive(Debug, thiserror::Error)]
pub enum MetadataError {
    #[error("topic '{0}' already exists")]
    TopicExists(TopicName),
    #[error("the topic does not exist")]
    UnknownTopic,
    /// The topic's partition count is no longer the one that the caller expected.
    #[error("the topic was changed concurrently and now has {0} partitions")]
    PartitionCountChanged(usize),
    /// The metadata log could not be written. This is temporary after resource exhaustion and
    /// permanent otherwise.
    #[error("the metadata log cannot be written: {0}")]
    Log(Arc<io::Error>),
    #[error("the metadata log has no producer ids left")]
    NoProducerIds,
}
