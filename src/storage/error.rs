//! The errors of opening a log directory.

use std::io;
use std::path::{Path, PathBuf};

use highwater_env::{LockError, is_out_of_descriptors};
use highwater_types::BrokerId;

/// Why a log directory cannot be opened.
#[derive(Debug, thiserror::Error)]
pub enum OpenDirectoryError {
    /// Another process holds the lock, or the lock file cannot be created.
    #[error("the log directory {} {}: {source}{}", .directory.display(), lock_failure(.source), lock_remedy(.source))]
    Lock { directory: PathBuf, source: LockError },
    /// An I/O error, including missing permissions.
    #[error("{} cannot be read or written: {source}{}", .path.display(), remedy(.source))]
    Io { path: PathBuf, source: io::Error },
    #[error("{} is damaged: {reason}. Restore it from a backup, or rewrite it as docs/operations/repair.md describes", .path.display())]
    Damaged { path: PathBuf, reason: String },
    /// A valid file that this release does not support.
    #[error("{}: {reason}", .path.display())]
    CannotServe { path: PathBuf, reason: String },
    #[error("{} has node.id={found}, but this node is configured as {configured}: set node.id={found}, or choose another log directory", .path.display())]
    OtherNode { path: PathBuf, found: BrokerId, configured: BrokerId },
    #[error("{} has cluster.id={found}, but this node belongs to cluster {expected}: all log directories of a node must come from one cluster", .path.display())]
    OtherCluster { path: PathBuf, found: String, expected: String },
    #[error("{} and {} have the same directory.id or are the same directory: list each log directory once in log.dirs; if one is a copy, remove its meta.properties and its data", .first.display(), .second.display())]
    Twice { first: PathBuf, second: PathBuf },
    #[error("{} holds partitions such as {partition} but no meta.properties: restore that file or rewrite it as docs/operations/repair.md describes, repeat an interrupted `highwater restore`, or choose an empty directory", .directory.display())]
    NotFormatted { directory: PathBuf, partition: String },
}

impl OpenDirectoryError {
    /// Returns the conversion for an I/O error at `path`.
    pub(crate) fn io(path: &Path) -> impl Fn(io::Error) -> Self + Copy {
        move |source| Self::Io { path: path.to_owned(), source }
    }

    /// True if the process ran out of file descriptors. This fails startup, because a healthy
    /// directory would otherwise stay offline until the next restart.
    pub fn is_out_of_descriptors(&self) -> bool {
        match self {
            Self::Io { source, .. } | Self::Lock { source: LockError::Io { source, .. }, .. } => {
                is_out_of_descriptors(source)
            }
            _ => false,
        }
    }
}

fn lock_failure(error: &LockError) -> &'static str {
    use io::ErrorKind::{PermissionDenied, ReadOnlyFilesystem};
    match error {
        LockError::Held { .. } => "is in use",
        LockError::Io { source, .. } => match source.kind() {
            PermissionDenied => "is not writable by this user",
            ReadOnlyFilesystem => "is on a read-only file system",
            _ => "cannot be locked",
        },
    }
}

fn lock_remedy(error: &LockError) -> &'static str {
    match error {
        LockError::Held { .. } => "",
        LockError::Io { source, .. } => remedy(source),
    }
}

fn remedy(error: &io::Error) -> &'static str {
    match error.kind() {
        io::ErrorKind::PermissionDenied => {
            "; run the broker as the owner of the directory (`user:` in a Compose file), or change \
             its owner"
        }
        _ => "",
    }
}
