//! The released errors of the write path. Each reports the cases that it lacks as the release did.

use std::fmt::Display;
use std::io;

use highwater_coordinator::groups::MarkerError;
use highwater_coordinator::runtime::CallError;
use highwater_coordinator::transactions::TransactionError;
use highwater_log::compat::BatchRejection;
use highwater_log::{AppendError, Appended, OpenError};
use highwater_types::{DirectoryId, TopicPartition};

use crate::MoveRequestError;

/// The result for each batch, in request order.
pub type Produced = Vec<Result<Appended, ProduceError>>;

/// Why a batch was not acknowledged.
#[derive(Debug, thiserror::Error)]
pub enum ProduceError {
    #[error("{}", crate::ProduceError::UnknownPartition)]
    UnknownPartition,
    #[error(transparent)]
    Rejected(#[from] BatchRejection),
    #[error(transparent)]
    Open(#[from] OpenPartitionError),
    #[error(transparent)]
    Append(#[from] PartitionAppendError),
    #[error("{}", crate::ProduceError::Transaction(*.0))]
    Transaction(#[from] TransactionError),
    #[error("{}", crate::ProduceError::SeveralProducers)]
    SeveralProducers,
    #[error("{}", crate::ProduceError::UndefinedAcks)]
    UndefinedAcks,
    #[error("{}", crate::ProduceError::InternalTopic)]
    InternalTopic,
    #[error("{}", crate::ProduceError::SyncFailed)]
    SyncFailed,
    #[error("{}", crate::ProduceError::TimedOut)]
    TimedOut,
}

/// Why a partition cannot be opened.
#[derive(Debug, thiserror::Error)]
pub enum OpenPartitionError {
    #[error("{}", crate::OpenPartitionError::Removed)]
    Removed,
    #[error("{}", crate::OpenPartitionError::Offline)]
    Offline,
    #[error("{}", crate::OpenPartitionError::NoSuchDirectory(*.0))]
    NoSuchDirectory(DirectoryId),
    #[error("{}", crate::OpenPartitionError::Stopped)]
    Stopped,
    #[error(transparent)]
    Log(#[from] OpenError),
}

/// Why a validated batch was not appended.
#[derive(Debug, thiserror::Error)]
pub enum PartitionAppendError {
    #[error("{}", crate::PartitionAppendError::Retired)]
    Retired,
    #[error("{}", crate::PartitionAppendError::Offline)]
    Offline,
    #[error(transparent)]
    Log(#[from] AppendError),
}

/// Why a transaction marker was not written to a partition.
#[derive(Debug, thiserror::Error)]
pub enum WriteMarkerError {
    #[error("{}", crate::WriteMarkerError::Gone)]
    Gone,
    #[error(transparent)]
    Open(#[from] OpenPartitionError),
    #[error(transparent)]
    Append(#[from] PartitionAppendError),
    #[error(transparent)]
    Refused(#[from] MarkerError),
    #[error(transparent)]
    Shard(#[from] CallError),
    #[error("{}", crate::WriteMarkerError::NoProducer)]
    NoProducer,
    #[error("{}", crate::WriteMarkerError::Offline)]
    Offline,
}

pub(super) fn released_results<T, E, Released: From<E>>(
    results: Vec<Result<T, E>>,
) -> Vec<Result<T, Released>> {
    results.into_iter().map(|result| result.map_err(Released::from)).collect()
}

impl From<crate::ProduceError> for ProduceError {
    fn from(error: crate::ProduceError) -> Self {
        use crate::ProduceError::*;
        match error {
            UnknownPartition => Self::UnknownPartition,
            Rejected(rejection) => Self::Rejected(rejection.into()),
            Open(cause) => Self::Open(cause.into()),
            Append(crate::PartitionAppendError::NotLeader(ref partition))
            | LeadershipLost(ref partition) => Self::Open(unopened(partition, &error)),
            Append(cause) => Self::Append(cause.into()),
            Transaction(cause) => Self::Transaction(cause),
            SeveralProducers => Self::SeveralProducers,
            UndefinedAcks => Self::UndefinedAcks,
            InternalTopic => Self::InternalTopic,
            SyncFailed => Self::SyncFailed,
            TimedOut | OutcomeUnknown(_) => Self::TimedOut,
            Unchecked(_) | NoLeader | LeaderFailed(_) | NotDurable => {
                Self::Append(AppendError::Io(io::Error::other(error.to_string())).into())
            }
        }
    }
}

impl From<crate::OpenPartitionError> for OpenPartitionError {
    fn from(error: crate::OpenPartitionError) -> Self {
        use crate::OpenPartitionError::*;
        match error {
            Removed => Self::Removed,
            Offline => Self::Offline,
            NoSuchDirectory(id) => Self::NoSuchDirectory(id),
            Stopped => Self::Stopped,
            NotLeader(ref partition) | FailedBefore(ref partition) => unopened(partition, &error),
            Log(cause) => Self::Log(cause),
        }
    }
}

impl From<crate::PartitionAppendError> for PartitionAppendError {
    fn from(error: crate::PartitionAppendError) -> Self {
        use crate::PartitionAppendError::*;
        match error {
            Retired => Self::Retired,
            Offline | NotLeader(_) | ReadOnly(_) => Self::Offline,
            Log(cause) => Self::Log(cause),
        }
    }
}

impl From<crate::WriteMarkerError> for WriteMarkerError {
    fn from(error: crate::WriteMarkerError) -> Self {
        use crate::WriteMarkerError::*;
        match error {
            Gone => Self::Gone,
            Open(cause) => Self::Open(cause.into()),
            Append(cause) => Self::Append(cause.into()),
            Refused(cause) => Self::Refused(cause),
            Shard(cause) => Self::Shard(cause),
            NotLeader => Self::Shard(CallError::GivenUp),
            NoProducer => Self::NoProducer,
            Offline => Self::Offline,
        }
    }
}

impl From<OpenPartitionError> for MoveRequestError {
    fn from(error: OpenPartitionError) -> Self {
        use OpenPartitionError::*;
        match error {
            Removed => Self::UnknownPartition,
            Offline | NoSuchDirectory(_) => Self::Offline,
            Stopped | Log(_) => Self::Failed(error.to_string()),
        }
    }
}

fn unopened(partition: &TopicPartition, reason: &dyn Display) -> OpenPartitionError {
    let directory = partition.to_string().into();
    OpenError::Io { directory, source: io::Error::other(reason.to_string()) }.into()
}
