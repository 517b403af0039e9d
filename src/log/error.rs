//! The errors of opening a log, of appending to it and of reading its files.

use std::error::Error;
use std::io;
use std::path::PathBuf;

use highwater_types::TopicId;

/// Why a validated batch could not be appended. The log is unchanged.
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
    /// KAFKA_STORAGE_ERROR, retriable: disk space, file descriptors or producer state memory are
    /// exhausted.
    #[error("cannot append: out of disk space, file descriptors or memory: {0}")]
    NoRoom(io::Error),
    /// KAFKA_STORAGE_ERROR; the log has failed permanently.
    #[error("writing the log failed: {0}")]
    Io(io::Error),
}

/// Why a log could not be opened.
#[derive(Debug, thiserror::Error)]
pub enum OpenError {
    /// The disk failed.
    #[error("opening the log in {} failed: {source}", .directory.display())]
    Io { directory: PathBuf, source: io::Error },
    /// What recovery wrote could not be synced. This is fatal for the whole log directory.
    #[error("syncing the recovered log in {} failed: {source}", .directory.display())]
    Sync { directory: PathBuf, source: io::Error },
    #[error("{} is damaged: {reason}", .file.display())]
    Damaged { file: PathBuf, reason: String },
    /// The directory belongs to another topic, such as a deleted one of the same name.
    #[error("{} belongs to topic {found}, according to its partition.metadata; delete that file if it is damaged, or run `highwater repair`", .directory.display())]
    OtherTopic { directory: PathBuf, found: TopicId },
}

/// The error for stored bytes that cannot be used.
pub(crate) fn invalid_data(cause: impl Into<Box<dyn Error + Send + Sync>>) -> io::Error {
    io::Error::new(io::ErrorKind::InvalidData, cause)
}
