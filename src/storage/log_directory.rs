//! An open log directory: its lock, identity, checkpoints, clean shutdown marker and
//! subdirectories.
//!
//! The lock is held from [`LogDirectory::open`] until the value is dropped. All methods block on
//! disk I/O. Checkpoints are replaced atomically and may be written from any thread, with one
//! writer per kind.

use std::io;
use std::path::{Path, PathBuf};

use highwater_env::{Env, FileLock, FileSystem, write_atomically};
use highwater_observe::warn;
use highwater_types::{DirectoryId, TopicPartition};

use super::checkpoint_file::{self, OffsetCheckpoint};
use super::clean_shutdown::CleanShutdown;
use super::directory_name::DirectoryName;
use super::error::OpenDirectoryError;
use super::meta_properties::MetaProperties;

/// Locked while a directory is open, and removed by a clean shutdown.
pub const LOCK_FILE: &str = highwater_env::DIRECTORY_LOCK_FILE;

/// An empty file that exists while `highwater mirror copy` fills a directory.
pub const UNFINISHED_COPY_FILE: &str = "highwater-copying.v1";

/// The offset checkpoint files, each of which covers all partitions of a directory.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Checkpoint {
    /// The first offset not known to be synced.
    RecoveryPoint,
    /// The log start offset, if it is above the base offset of the first segment.
    LogStart,
    HighWatermark,
    /// The first dirty offset of a compacted partition.
    Cleaner,
}

impl Checkpoint {
    pub const fn file_name(self) -> &'static str {
        match self {
            Self::RecoveryPoint => "recovery-point-offset-checkpoint",
            Self::LogStart => "log-start-offset-checkpoint",
            Self::HighWatermark => "replication-offset-checkpoint",
            Self::Cleaner => "cleaner-offset-checkpoint",
        }
    }

    /// Reads this checkpoint of a log directory. As at startup, a corrupt one counts as empty.
    pub fn read_in(self, files: &dyn FileSystem, directory: &Path) -> io::Result<OffsetCheckpoint> {
        let bytes = files.read(&directory.join(self.file_name()))?.unwrap_or_default();
        Ok(checkpoint_file::decode_offsets(&bytes).unwrap_or_default())
    }

    /// Replaces this checkpoint of a log directory durably.
    pub fn write_in(
        self,
        files: &dyn FileSystem,
        directory: &Path,
        offsets: &OffsetCheckpoint,
    ) -> io::Result<()> {
        let bytes = checkpoint_file::encode_offsets(offsets);
        write_atomically(files, &directory.join(self.file_name()), &bytes)
    }
}

/// How the previous run left the directory.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum LastShutdown {
    /// There was no previous run; the directory was just formatted.
    Fresh,
    /// A clean shutdown synced and closed everything.
    Clean(CleanShutdown),
    /// The logs must be recovered from their recovery points.
    Unclean,
}

#[derive(Debug)]
pub(super) struct Identity {
    pub(super) cluster_id: String,
    pub(super) directory_id: DirectoryId,
    /// The directory was just formatted.
    pub(super) is_new: bool,
}

/// A log directory that this process owns.
#[derive(Debug)]
pub struct LogDirectory {
    env: Env,
    path: PathBuf,
    cluster_id: String,
    directory_id: DirectoryId,
    last_shutdown: LastShutdown,
    partitions: Vec<TopicPartition>,
    pending_deletion: Vec<String>,
    future_logs: Vec<(TopicPartition, String)>,
    _lock: Box<dyn FileLock>,
}

impl LogDirectory {
    /// Opens a directory that was just claimed. Removes the clean shutdown marker, so that the
    /// shutdown counts as unclean until [`LogDirectory::close_cleanly`].
    pub(super) fn claimed(
        env: &Env,
        path: &Path,
        lock: Box<dyn FileLock>,
        names: Vec<(String, DirectoryName)>,
        identity: &Identity,
    ) -> Result<Self, OpenDirectoryError> {
        let last_shutdown =
            if identity.is_new { LastShutdown::Fresh } else { take_clean_shutdown(env, path)? };
        let mut partitions = Vec::new();
        let mut pending_deletion = Vec::new();
        let mut future_logs = Vec::new();
        for (name, kind) in names {
            match kind {
                DirectoryName::Partition(partition) => partitions.push(partition),
                DirectoryName::Delete => pending_deletion.push(name),
                DirectoryName::Future(partition) => future_logs.push((partition, name)),
                DirectoryName::Alien => warn_unknown_directory(env.files.as_ref(), path, &name),
                DirectoryName::Metadata
                | DirectoryName::Stray
                | DirectoryName::JournalGuard
                | DirectoryName::RemoteIndexCache => {}
            }
        }
        Ok(Self {
            env: env.clone(),
            path: path.to_owned(),
            cluster_id: identity.cluster_id.clone(),
            directory_id: identity.directory_id,
            last_shutdown,
            partitions,
            pending_deletion,
            future_logs,
            _lock: lock,
        })
    }

    pub fn path(&self) -> &Path {
        &self.path
    }

    pub fn cluster_id(&self) -> &str {
        &self.cluster_id
    }

    pub fn directory_id(&self) -> DirectoryId {
        self.directory_id
    }

    pub fn last_shutdown(&self) -> LastShutdown {
        self.last_shutdown
    }

    /// Returns the partitions that had a directory here at startup, unordered.
    pub fn partitions(&self) -> &[TopicPartition] {
        &self.partitions
    }

    /// Returns the future logs of interrupted moves to this directory, with their directory names.
    pub fn future_logs(&self) -> &[(TopicPartition, String)] {
        &self.future_logs
    }

    /// Returns the names of directories that were still awaiting deletion at startup.
    pub fn pending_deletion(&self) -> &[String] {
        &self.pending_deletion
    }

    /// Reads a checkpoint. A missing or empty file has no entries.
    pub fn read_checkpoint(
        &self,
        kind: Checkpoint,
    ) -> Result<OffsetCheckpoint, OpenDirectoryError> {
        let path = self.path.join(kind.file_name());
        let bytes = read(self.env.files.as_ref(), &path)?.unwrap_or_default();
        checkpoint_file::decode_offsets(&bytes)
            .map_err(|e| OpenDirectoryError::Damaged { path, reason: e.to_string() })
    }

    pub fn has_checkpoint(&self, kind: Checkpoint) -> Result<bool, OpenDirectoryError> {
        let path = self.path.join(kind.file_name());
        Ok(self.env.files.stat(&path).map_err(OpenDirectoryError::io(&path))?.is_some())
    }

    /// Deletes a corrupt checkpoint.
    pub fn remove_checkpoint(&self, kind: Checkpoint) -> io::Result<()> {
        self.env.files.remove_file(&self.path.join(kind.file_name()))
    }

    /// Replaces a checkpoint durably.
    pub fn write_checkpoint(&self, kind: Checkpoint, offsets: &OffsetCheckpoint) -> io::Result<()> {
        kind.write_in(self.env.files.as_ref(), &self.path, offsets)
    }

    /// Fsyncs the directory, making creations, renames and deletions durable.
    pub fn sync_dir(&self) -> io::Result<()> {
        self.env.files.sync_dir(&self.path)
    }

    /// Writes the clean shutdown marker and removes the lock file. Everything else must be synced
    /// and closed. After a failed write or sync, drop the value instead, which releases the lock
    /// without the marker.
    pub fn close_cleanly(self, marker: CleanShutdown) -> io::Result<()> {
        let files = self.env.files.as_ref();
        write_atomically(files, &self.path.join(CleanShutdown::FILE_NAME), &marker.encode())?;
        files.remove_if_there(&self.path.join(LOCK_FILE))
    }
}

/// Reads and durably removes the marker. If it survived a crash, unsynced appends would skip
/// recovery.
fn take_clean_shutdown(env: &Env, directory: &Path) -> Result<LastShutdown, OpenDirectoryError> {
    let files = env.files.as_ref();
    let path = directory.join(CleanShutdown::FILE_NAME);
    let Some(bytes) = read(files, &path)? else {
        return Ok(LastShutdown::Unclean);
    };
    let removed = files.remove_file(&path).and_then(|()| files.sync_dir(directory));
    removed.map_err(OpenDirectoryError::io(&path))?;
    Ok(LastShutdown::Clean(CleanShutdown::decode(&bytes)))
}

fn warn_unknown_directory(files: &dyn FileSystem, directory: &Path, name: &str) {
    if matches!(files.stat(&directory.join(name).join(MetaProperties::FILE_NAME)), Ok(Some(_))) {
        return warn!(
            directory = %directory.display(),
            name,
            "ignoring a directory that is itself a log directory; to serve its data, name it in \
             --data-dir or log.dirs"
        );
    }
    warn!(
        directory = %directory.display(),
        name,
        "ignoring a directory that is not a partition; Kafka would fail to start with it"
    );
}

pub(super) fn read(
    files: &dyn FileSystem,
    path: &Path,
) -> Result<Option<Vec<u8>>, OpenDirectoryError> {
    files.read(path).map_err(OpenDirectoryError::io(path))
}

#[cfg(test)]
#[expect(clippy::disallowed_methods, reason = "tests modify the files directly")]
mod tests;
