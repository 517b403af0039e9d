//! Why a share request fails, as a whole or for one partition. The texts are sent to clients.

use highwater_broker_operations::data::fetch::FetchError;

use super::AcknowledgeError;
use super::state::ShareStateError;

/// The failure of a whole request. None of its acknowledgements has taken effect.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum ShareRequestError {
    #[error("Share groups are disabled: the feature share.version is 0.")]
    Disabled,
    #[error("Group authorization failed.")]
    Denied,
    #[error("{0}")]
    Invalid(&'static str),
    #[error("The share session was not found.")]
    SessionNotFound,
    #[error("The share session epoch is invalid.")]
    WrongSessionEpoch,
    #[error("The limit of share sessions has been reached (group.share.max.share.sessions).")]
    TooManySessions,
    #[error("The broker has no memory for the share session (highwater.memory.bytes).")]
    NoMemory,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum SharePartitionError {
    #[error("This server does not host this topic ID.")]
    UnknownTopicId,
    #[error("This server does not host this topic-partition.")]
    UnknownPartition,
    #[error("Topic authorization failed.")]
    Denied,
    #[error("This server is not the leader of the partition.")]
    NotLeader,
    /// Acknowledgements may or may not have been stored.
    #[error("The leader of the partition does not respond.")]
    LeaderUnavailable,
    #[error("The share-partition was reset or has a new leader epoch; its locks have ended.")]
    Fenced,
    #[error("The share group has no state for this partition: no member has subscribed to it.")]
    NotInitialized,
    #[error("No record of this partition has been acquired from this server.")]
    NotLoaded,
    /// Acknowledgements may or may not have been stored.
    #[error("The state of the share-partition cannot be read or written.")]
    StateUnavailable,
    #[error("The broker has no memory for the share-partition (highwater.memory.bytes).")]
    NoMemory,
    #[error("The log of the partition cannot be read.")]
    Storage,
    #[error("The log of the partition has a corrupt batch.")]
    Corrupt,
    #[error("{0}")]
    Invalid(&'static str),
    #[error(transparent)]
    Acknowledge(#[from] AcknowledgeError),
}

impl SharePartitionError {
    /// True for the errors that a change of a leader or of a coordinator causes.
    pub fn is_transient(self) -> bool {
        use SharePartitionError::{
            Fenced, LeaderUnavailable, NotLeader, NotLoaded, StateUnavailable,
        };
        matches!(self, NotLeader | LeaderUnavailable | Fenced | NotLoaded | StateUnavailable)
    }
}

impl From<ShareStateError> for SharePartitionError {
    fn from(error: ShareStateError) -> Self {
        match error {
            ShareStateError::NotInitialized => Self::NotInitialized,
            ShareStateError::FencedStateEpoch | ShareStateError::FencedLeaderEpoch => Self::Fenced,
            ShareStateError::UnknownPartition => Self::UnknownPartition,
            ShareStateError::Unavailable(_) => Self::StateUnavailable,
        }
    }
}

impl From<FetchError> for SharePartitionError {
    fn from(error: FetchError) -> Self {
        match error {
            FetchError::UnknownPartition => Self::UnknownPartition,
            FetchError::FencedLeaderEpoch | FetchError::UnknownLeaderEpoch => Self::Fenced,
            FetchError::NotLeader | FetchError::UnknownReplica => Self::NotLeader,
            FetchError::Corrupt => Self::Corrupt,
            FetchError::OutOfRange | FetchError::Storage => Self::Storage,
        }
    }
}
