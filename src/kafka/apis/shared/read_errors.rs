//! Error codes for the APIs that read a partition: Fetch, ListOffsets and OffsetForLeaderEpoch.

use highwater_broker::FetchError;

use crate::ErrorCode;

/// The error code of a failed read, for versions that identify topics by name.
pub fn code(error: FetchError) -> ErrorCode {
    match error {
        FetchError::UnknownPartition => ErrorCode::UnknownTopicOrPartition,
        FetchError::OutOfRange => ErrorCode::OffsetOutOfRange,
        FetchError::FencedLeaderEpoch => ErrorCode::FencedLeaderEpoch,
        FetchError::UnknownLeaderEpoch => ErrorCode::UnknownLeaderEpoch,
        FetchError::NotLeader | FetchError::UnknownReplica => ErrorCode::NotLeaderOrFollower,
        FetchError::Storage | FetchError::Corrupt => ErrorCode::KafkaStorageError,
    }
}
