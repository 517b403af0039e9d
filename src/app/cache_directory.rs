//! The log directory of a broker in a cluster. It holds a lock, the id of the last lease, and one
//! subdirectory with the logs of the current term, which the next term deletes.

use std::io;
use std::path::{Path, PathBuf};

use crate::config::ETCD;
use crate::env::{Env, FileLock, OpenMode};
use crate::storage::{DirectoryName, LOCK_FILE, MetaProperties, OpenDirectoryError};

/// Everything in it belongs to the broker, so nothing of the user's is ever deleted.
const SUBDIRECTORY: &str = "highwater-cache";
const LEASE_FILE: &str = "highwater-lease";

/// A locked directory. Its methods block.
#[derive(Debug)]
pub(super) struct CacheDirectory {
    env: Env,
    path: PathBuf,
    _lock: Box<dyn FileLock>,
}

impl CacheDirectory {
    /// Rejects a directory that holds the data of a single node. Changes nothing.
    pub(super) fn check(env: &Env, path: &Path) -> Result<(), OpenDirectoryError> {
        let entries = match env.files.list(path) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(()),
            listed => listed.map_err(|source| io_error(path, source))?,
        };
        let is_data = |name: &String| {
            let kind = DirectoryName::parse(name);
            name == MetaProperties::FILE_NAME
                || matches!(kind, DirectoryName::Partition(_) | DirectoryName::Metadata)
        };
        let Some(name) = entries.into_iter().map(|entry| entry.name).find(is_data) else {
            return Ok(());
        };
        let reason = format!(
            "it holds the data of a single node ({name}), and with {ETCD} the log directory is only \
             a cache. Choose an empty directory, or unset {ETCD}. Nothing was changed"
        );
        Err(OpenDirectoryError::CannotServe { path: path.to_owned(), reason })
    }

    /// Rejects the directory of a broker in a cluster, for a single node and its commands.
    pub(super) fn reject(env: &Env, path: &Path) -> Result<(), OpenDirectoryError> {
        // An unreadable directory is reported when it is inspected.
        let Ok(Some(_)) = env.files.stat(&path.join(SUBDIRECTORY)) else { return Ok(()) };
        let reason = format!(
            "it is the cache of a broker in a cluster. Set {ETCD}, choose another directory, or get \
             the cluster's data with `highwater cluster export`"
        );
        Err(OpenDirectoryError::CannotServe { path: path.to_owned(), reason })
    }

    pub(super) fn lock(env: &Env, path: &Path) -> Result<Self, OpenDirectoryError> {
        env.files.create_dir_all(path).map_err(|source| io_error(path, source))?;
        let locked = env.files.lock(&path.join(LOCK_FILE));
        let _lock = locked
            .map_err(|source| OpenDirectoryError::Lock { directory: path.to_owned(), source })?;
        Ok(Self { env: env.clone(), path: path.to_owned(), _lock })
    }

    pub(super) fn warn_if_below(&self, needed_bytes: u64) {
        if self.env.files.space(&self.path).is_ok_and(|space| space.total_bytes < needed_bytes) {
            tracing::warn!(directory = %self.path.display(), needed_bytes, "the volume may fill up before its records are uploaded; enlarge it, or lower highwater.wal.replay.bytes");
        }
    }

    /// Records `lease`, and returns the one before it. The lock proves that its holder has ended.
    pub(super) fn replace_lease(&self, lease: i64) -> Result<Option<i64>, OpenDirectoryError> {
        let replace = || {
            let file = self.env.files.open(&self.path.join(LEASE_FILE), OpenMode::CreateOrKeep)?;
            let mut previous = [0; 8];
            let is_complete = file.read_at(&mut previous, 0)? == previous.len();
            file.write_all_at(&lease.to_be_bytes(), 0)?;
            Ok(is_complete.then(|| i64::from_be_bytes(previous)))
        };
        replace().map_err(|source| io_error(&self.path, source))
    }

    /// Deletes the logs of earlier terms, and returns an empty log directory. Its name is new,
    /// because a late task of the previous term may still use the old paths.
    pub(super) fn renew(&self) -> Result<PathBuf, OpenDirectoryError> {
        let (files, root) = (&self.env.files, self.path.join(SUBDIRECTORY));
        let path = root.join(format!("{:08x}", self.env.random.next_u64() as u32));
        match files.remove_dir_all(&root) {
            Err(error) if error.kind() != io::ErrorKind::NotFound => Err(error),
            _ => files.create_dir_all(&path),
        }
        .map_err(|source| io_error(&root, source))?;
        Ok(path)
    }
}

fn io_error(path: &Path, source: io::Error) -> OpenDirectoryError {
    OpenDirectoryError::Io { path: path.to_owned(), source }
}
