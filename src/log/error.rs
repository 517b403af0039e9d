//! The errors of opening a log and of appending to it.

use std::io;
use std::path::PathBuf;

use crate::types::TopicId;

/// Why a checked batch could not be appended. The log is as before.
#[derive(Debug, thiserror::Error)]
pub enum AppendError {
    /// OUT_OF_ORDER_SEQUENCE_NUMBER.
    #[error("{0}")]
    OutOfOrderSequence(String),
    /// INVALID_PRODUCER_EPOCH.
    #[error("{0}")]
    InvalidProducerEpoch(String),
    /// INVALID_TXN_STATE.
    #[error("{0}")]
    InvalidTransactionState(String),
    /// TRANSACTION_COORDINATOR_FENCED.
    #[error("{0}")]
    CoordinatorFenced(String),
    /// KAFKA_STORAGE_ERROR; the disk is full, or no further file may be opened. Retried until there is room again.
    #[error("the log has no room to grow: {0}")]
    NoRoom(io::Error),
    /// KAFKA_STORAGE_ERROR, for good.
    #[error("writing the log failed: {0}")]
    Io(io::Error),
}

/// Why a log could not be opened.
#[derive(Debug, thiserror::Error)]
pub enum OpenError {
    /// The disk failed.
    #[error("opening the log in {} failed: {source}", .directory.display())]
    Io {
        /// Where.
        directory: PathBuf,
        /// What the system said.
        source: io::Error,
    },
    /// What recovery wrote could not be synced. That is final for the whole disk.
    #[error("syncing the recovered log in {} failed: {source}", .directory.display())]
    Sync {
        /// Where.
        directory: PathBuf,
        /// What the system said.
        source: io::Error,
    },
    /// A file that must be valid is not.
    #[error("{} is damaged: {reason}", .file.display())]
    Damaged {
        /// Which.
        file: PathBuf,
        /// In words.
        reason: String,
    },
    /// The directory was left by another topic, one of the same name that was deleted.
    #[error("{} belongs to topic {found}", .directory.display())]
    OtherTopic {
        /// Where.
        directory: PathBuf,
        /// The id in its `partition.metadata`.
        found: TopicId,
    },
}
