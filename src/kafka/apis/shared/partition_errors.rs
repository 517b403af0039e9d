//! The error codes of the APIs that append to a partition (Produce and WriteTxnMarkers), and of
//! those that read it (Fetch, ListOffsets and OffsetForLeaderEpoch).

use highwater_broker::{FetchError, OpenPartitionError, PartitionAppendError};
use highwater_log::AppendError;

use crate::ErrorCode;

pub fn append_code(error: &PartitionAppendError) -> ErrorCode {
    match error {
        PartitionAppendError::Retired => ErrorCode::UnknownTopicOrPartition,
        PartitionAppendError::Offline => ErrorCode::KafkaStorageError,
        PartitionAppendError::ReadOnly(_) => ErrorCode::PolicyViolation,
        PartitionAppendError::NotLeader(_) => ErrorCode::NotLeaderOrFollower,
        PartitionAppendError::Log(log_error) => match log_error {
            AppendError::OutOfOrderSequence(_) => ErrorCode::OutOfOrderSequenceNumber,
            AppendError::InvalidProducerEpoch(_) => ErrorCode::InvalidProducerEpoch,
            AppendError::InvalidTransactionState(_) => ErrorCode::InvalidTxnState,
            AppendError::CoordinatorFenced(_) => ErrorCode::TransactionCoordinatorFenced,
            AppendError::NoRoom(_) | AppendError::Io(_) => ErrorCode::KafkaStorageError,
        },
    }
}

pub fn open_code(error: &OpenPartitionError) -> ErrorCode {
    match error {
        OpenPartitionError::NotLeader(_) => ErrorCode::NotLeaderOrFollower,
        OpenPartitionError::Removed
        | OpenPartitionError::Offline
        | OpenPartitionError::NoSuchDirectory(_)
        | OpenPartitionError::Stopped
        | OpenPartitionError::FailedBefore(_)
        | OpenPartitionError::Log(_) => ErrorCode::KafkaStorageError,
    }
}

/// The error code of a failed read, for versions that identify topics by name.
pub fn read_code(error: FetchError) -> ErrorCode {
    match error {
        FetchError::UnknownPartition => ErrorCode::UnknownTopicOrPartition,
        FetchError::OutOfRange => ErrorCode::OffsetOutOfRange,
        FetchError::FencedLeaderEpoch => ErrorCode::FencedLeaderEpoch,
        FetchError::UnknownLeaderEpoch => ErrorCode::UnknownLeaderEpoch,
        FetchError::NotLeader | FetchError::UnknownReplica => ErrorCode::NotLeaderOrFollower,
        FetchError::Storage | FetchError::Corrupt => ErrorCode::KafkaStorageError,
    }
}
