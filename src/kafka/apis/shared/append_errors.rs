//! Error codes for the APIs that append to a partition: Produce and WriteTxnMarkers.

use highwater_broker::{OpenPartitionError, PartitionAppendError};
use highwater_log::AppendError;

use crate::ErrorCode;

pub fn code(error: &PartitionAppendError) -> ErrorCode {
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
