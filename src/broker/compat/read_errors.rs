//! The released errors of reading, deleting and describing records. Each reports the cases that it
//! lacks as the release did.

use highwater_types::Offset;

use super::fetch::Fetched;
use crate::ListedOffset;

/// The result for each partition, in request order.
pub type FetchedPartitions = Vec<Result<Fetched, FetchError>>;

/// The result for each partition, in request order.
pub type ListedOffsets = Vec<Result<ListedOffset, FetchError>>;

/// The new log start offsets, in request order.
pub type DeletedRecords = Vec<Result<Offset, DeleteRecordsError>>;

/// Why a partition could not be fetched.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum FetchError {
    #[error("{}", crate::FetchError::UnknownPartition)]
    UnknownPartition,
    #[error("{}", crate::FetchError::OutOfRange)]
    OutOfRange,
    #[error("{}", crate::FetchError::FencedLeaderEpoch)]
    FencedLeaderEpoch,
    #[error("{}", crate::FetchError::UnknownLeaderEpoch)]
    UnknownLeaderEpoch,
    /// Also if this broker does not lead the partition.
    #[error("{}", crate::FetchError::UnknownReplica)]
    UnknownReplica,
    /// Also for a corrupt batch.
    #[error("{}", crate::FetchError::Storage)]
    Storage,
}

/// Why no records were deleted.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum DeleteRecordsError {
    /// Also if this broker does not lead the partition.
    #[error("{}", crate::DeleteRecordsError::UnknownPartition)]
    UnknownPartition,
    #[error("{}", crate::DeleteRecordsError::InternalTopic)]
    InternalTopic,
    /// Also if a scheduled record is pending.
    #[error("{}", crate::DeleteRecordsError::Policy)]
    Policy,
    #[error("{}", crate::DeleteRecordsError::OutOfRange)]
    OutOfRange,
    #[error("{}", crate::DeleteRecordsError::Storage)]
    Storage,
    /// Also if unfinished work needs the records.
    #[error("{}", crate::DeleteRecordsError::TimedOut)]
    TimedOut,
}

/// Why the producers of a partition cannot be described.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum DescribeProducersError {
    /// Also if this broker does not lead the partition.
    #[error("{}", crate::DescribeProducersError::UnknownPartition)]
    UnknownPartition,
    #[error("{}", crate::DescribeProducersError::Storage)]
    Storage,
}

impl From<crate::FetchError> for FetchError {
    fn from(error: crate::FetchError) -> Self {
        use crate::FetchError::*;
        match error {
            UnknownPartition => Self::UnknownPartition,
            OutOfRange => Self::OutOfRange,
            FencedLeaderEpoch => Self::FencedLeaderEpoch,
            UnknownLeaderEpoch => Self::UnknownLeaderEpoch,
            NotLeader | UnknownReplica => Self::UnknownReplica,
            Storage | Corrupt => Self::Storage,
        }
    }
}

impl From<crate::DeleteRecordsError> for DeleteRecordsError {
    fn from(error: crate::DeleteRecordsError) -> Self {
        use crate::DeleteRecordsError::*;
        match error {
            UnknownPartition | NotLeader => Self::UnknownPartition,
            InternalTopic => Self::InternalTopic,
            Policy | ReadOnly | PendingSchedule | WaitingDeadLetter => Self::Policy,
            OutOfRange => Self::OutOfRange,
            Storage => Self::Storage,
            TimedOut | Held => Self::TimedOut,
        }
    }
}

impl From<crate::DescribeProducersError> for DescribeProducersError {
    fn from(error: crate::DescribeProducersError) -> Self {
        use crate::DescribeProducersError::*;
        match error {
            UnknownPartition | NotLeader => Self::UnknownPartition,
            Storage => Self::Storage,
        }
    }
}
