//! The failures of a produced batch.

use std::io;

use highwater_broker_partitions::partition::PartitionAppendError;
use highwater_broker_partitions::registry::OpenPartitionError;
use highwater_coordinator::transactions::TransactionError;
use highwater_log::BatchRejection;
use highwater_types::{BrokerId, TopicPartition};

/// Why a batch was not acknowledged.
#[derive(Debug, thiserror::Error)]
pub enum ProduceError {
    #[error("there is no such partition")]
    UnknownPartition,
    #[error(transparent)]
    Rejected(#[from] BatchRejection),
    #[error(transparent)]
    Open(#[from] OpenPartitionError),
    #[error(transparent)]
    Append(#[from] PartitionAppendError),
    #[error("the partition is not part of the transaction: {0}")]
    Transaction(#[from] TransactionError),
    /// The request has transactional batches of several producers, and is rejected as a whole.
    #[error("transactional batches of more than one producer")]
    SeveralProducers,
    #[error("acks must be -1, 0 or 1")]
    UndefinedAcks,
    #[error("the topic is internal")]
    InternalTopic,
    /// The batch was appended, but the sync failed.
    #[error("the log directory went offline before the data was synced")]
    SyncFailed,
    /// The batch was appended, but not synced within the timeout.
    #[error("the sync did not complete within the request timeout")]
    TimedOut,
    /// The batch was appended, and the next leader may have it.
    #[error("this broker gave up {0} before the data was synced")]
    LeadershipLost(TopicPartition),
    /// The batch was not appended, and a retry may pass.
    #[error(transparent)]
    Unchecked(#[from] Unchecked),
    /// The batch could not be routed, and was not appended.
    #[error("the partition has no leader")]
    NoLeader,
    /// The leader to which the batch was routed has a failure that a retry may overcome.
    #[error("{0}")]
    LeaderFailed(String),
    /// A leader appended the batch, but its successor does not have it.
    #[error("the leader failed before the records were durable")]
    NotDurable,
    /// The batch may be in the log, or may still get there.
    #[error("{0}, so the records may or may not have been written")]
    OutcomeUnknown(#[from] UnknownOutcome),
}

/// What the checks of a batch have lacked.
#[derive(Debug, thiserror::Error)]
pub enum Unchecked {
    #[error("the schema ids or target topics of the batch have not been looked up")]
    Lookups,
    #[error("the schema registry is unreachable or has not read all of _schemas")]
    SchemaRegistry,
    #[error("the scheduler has not looked up the records that the batch replaces or cancels")]
    Removals,
    #[error("cannot read the records that the batch replaces or cancels: {0}")]
    RemovedRecords(io::Error),
    #[error("the producer's previous batch was refused, and must be retried first")]
    Predecessor,
}

/// Why the broker cannot tell whether a batch is written.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum UnknownOutcome {
    #[error("the scheduler's append did not complete within the request timeout")]
    AppendPending,
    #[error("broker {0} did not respond")]
    NoResponse(BrokerId),
    #[error("the partition lost its leader after the append")]
    LeaderLost,
}
