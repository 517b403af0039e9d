//! The log directory of a broker in a cluster. It holds a lock, the lease and the node id of the
//! last incarnation, and one subdirectory with the logs of the current one, which the next deletes.

use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use highwater_config::ETCD;
use highwater_env::{Env, FileLock, OpenMode, spawn_thread};
use highwater_observe::warn;
use highwater_storage::checksum::crc32c;
use highwater_storage::{DirectoryName, LOCK_FILE, MetaProperties, OpenDirectoryError};
use highwater_types::BrokerId;

/// Everything in it belongs to the broker, so nothing of the user's is ever deleted.
const SUBDIRECTORY: &str = "highwater-cache";
/// Each holds one big-endian `i64`.
const LEASE_FILE: &str = "highwater-lease";
/// A hash of the boot id and of the inode of the directory in which the lease was recorded.
const LEASE_ORIGIN_FILE: &str = "highwater-lease-origin";
const NODE_FILE: &str = "highwater-node-id";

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
             a cache. Move that data into the cluster with `highwater cluster migrate`, choose an \
             empty directory, or unset {ETCD}. Nothing was changed"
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
            warn!(directory = %self.path.display(), needed_bytes, "the volume may fill up before its records are uploaded; enlarge it, or lower highwater.wal.replay.bytes");
        }
    }

    /// Records `lease`, and returns the one before it. The lock proves that its holder has ended,
    /// unless this directory is a copy of that one's.
    pub(super) fn replace_lease(&self, lease: i64) -> Result<Option<i64>, OpenDirectoryError> {
        let files = &self.env.files;
        let origin = format!("{:?} {:?}", files.boot_id(), files.file_id(&self.path));
        let origin = i64::from(crc32c(origin.as_bytes()));
        let is_original = self.read_number(LEASE_ORIGIN_FILE)? == Some(origin);
        let previous = self.read_number(LEASE_FILE)?;
        self.write_number(LEASE_FILE, lease)?;
        self.write_number(LEASE_ORIGIN_FILE, origin)?;
        Ok(if is_original { previous } else { None })
    }

    /// The node id that the previous incarnation had.
    pub(super) fn node_id(&self) -> Result<Option<BrokerId>, OpenDirectoryError> {
        let id = self.read_number(NODE_FILE)?.and_then(|id| i32::try_from(id).ok());
        Ok(id.filter(|id| *id >= 0).map(BrokerId::new))
    }

    pub(super) fn set_node_id(&self, id: BrokerId) -> Result<(), OpenDirectoryError> {
        self.write_number(NODE_FILE, id.get().into())
    }

    fn read_number(&self, name: &str) -> Result<Option<i64>, OpenDirectoryError> {
        let read = self.env.files.read(&self.path.join(name));
        let bytes = read.map_err(|source| io_error(&self.path, source))?;
        Ok(bytes.and_then(|bytes| bytes.try_into().ok()).map(i64::from_be_bytes))
    }

    fn write_number(&self, name: &str, number: i64) -> Result<(), OpenDirectoryError> {
        let file = self.env.files.open(&self.path.join(name), OpenMode::CreateOrKeep);
        let written = file.and_then(|file| file.write_all_at(&number.to_be_bytes(), 0));
        written.map_err(|source| io_error(&self.path, source))
    }

    /// Returns an empty log directory. Its name is new, because a late task of the previous
    /// incarnation may still use the old paths. Deleting those takes long with many partitions, so
    /// it goes on in the background, unless fewer than `needed_bytes` are free.
    pub(super) fn renew(&self, needed_bytes: u64) -> Result<PathBuf, OpenDirectoryError> {
        let files = Arc::clone(&self.env.files);
        let root = self.path.join(SUBDIRECTORY);
        let failed = |source| io_error(&root, source);
        let entries = files.create_dir_all(&root).and_then(|()| files.list(&root));
        let old: Vec<_> =
            entries.map_err(failed)?.iter().map(|entry| root.join(&entry.name)).collect();
        let has_space = files.space(&root).is_ok_and(|space| space.usable_bytes >= needed_bytes);
        let delete = move || {
            old.iter().try_for_each(|path| match files.remove_dir_all(path) {
                Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(()),
                removed => removed,
            })
        };
        if has_space {
            let warn = |error: io::Error| warn!(%error, "failed to delete the previous cache");
            spawn_thread("delete-cache", move || delete().unwrap_or_else(warn)).map_err(failed)?;
        } else {
            delete().map_err(failed)?;
        }
        let path = root.join(format!("{:08x}", self.env.random.next_u64() as u32));
        self.env.files.create_dir_all(&path).map_err(failed)?;
        Ok(path)
    }
}

fn io_error(path: &Path, source: io::Error) -> OpenDirectoryError {
    OpenDirectoryError::Io { path: path.to_owned(), source }
}
