//! Read-only inspection of a log directory before it is claimed.
//!
//! [`FoundDirectory::inspect`] locks and reads the directory, so that startup can validate all
//! directories and the metadata log before changing anything. [`FoundDirectory::claim`] then opens
//! it for writing. Dropping an unclaimed directory leaves no trace: a lock file created for the
//! inspection is removed.

use std::io;
use std::path::{Path, PathBuf};

use highwater_env::{EntryKind, Env, FileLock, FileSystem, OpenMode};
use highwater_observe::warn;
use highwater_types::{BrokerId, DirectoryId, TopicPartition};

use super::directory_name::DirectoryName;
use super::error::OpenDirectoryError;
use super::log_directory::{Identity, LOCK_FILE, LogDirectory, read};
use super::meta_properties::{MetaProperties, MetaPropertiesError};
use super::{CleanShutdown, LastShutdown};

#[derive(Debug)]
pub struct FoundDirectory {
    env: Env,
    path: PathBuf,
    node_id: BrokerId,
    lock: Option<LockedFile>,
    names: Vec<(String, DirectoryName)>,
    meta: Option<MetaProperties>,
    marker: Option<CleanShutdown>,
    assumed_id: Option<DirectoryId>,
}

impl LogDirectory {
    /// Inspects and claims a directory in one step; see [`FoundDirectory`].
    pub fn open(
        env: &Env,
        path: &Path,
        node_id: BrokerId,
        cluster_id: Option<&str>,
    ) -> Result<Self, OpenDirectoryError> {
        let found = FoundDirectory::inspect(env, path, node_id)?;
        found.check_cluster(cluster_id)?;
        found.claim(cluster_id, None)
    }
}

impl FoundDirectory {
    /// Locks the directory if it exists, and reads its identity and contents. Changes nothing.
    pub fn inspect(env: &Env, path: &Path, node_id: BrokerId) -> Result<Self, OpenDirectoryError> {
        let files = env.files.as_ref();
        let mut found = Self {
            env: env.clone(),
            path: path.to_owned(),
            node_id,
            lock: None,
            names: Vec::new(),
            meta: None,
            marker: None,
            assumed_id: None,
        };
        if files.stat(path).map_err(OpenDirectoryError::io(path))?.is_none() {
            return Ok(found);
        }
        found.lock = Some(LockedFile::take(env, path)?);
        found.names = list_directories(files, path)?;
        found.meta = found.read_identity()?;
        let marker = read(files, &path.join(CleanShutdown::FILE_NAME))?;
        found.marker = marker.map(|bytes| CleanShutdown::decode(&bytes));
        Ok(found)
    }

    /// Rejects a directory of another cluster. `None` accepts any cluster.
    pub fn check_cluster(&self, cluster_id: Option<&str>) -> Result<(), OpenDirectoryError> {
        match (&self.meta, cluster_id) {
            (Some(meta), Some(expected)) if expected != meta.cluster_id => {
                Err(OpenDirectoryError::OtherCluster {
                    path: self.path.join(MetaProperties::FILE_NAME),
                    found: meta.cluster_id.clone(),
                    expected: expected.to_owned(),
                })
            }
            _ => Ok(()),
        }
    }

    pub fn path(&self) -> &Path {
        &self.path
    }

    /// `cluster.id`; `None` for a directory that is to be formatted.
    pub fn cluster_id(&self) -> Option<&str> {
        self.meta.as_ref().map(|meta| meta.cluster_id.as_str())
    }

    pub fn directory_id(&self) -> Option<DirectoryId> {
        self.stored_id().or(self.assumed_id)
    }

    /// Sets the id that [`Self::claim`] writes if `meta.properties` has none.
    pub fn assume_id(&mut self, id: DirectoryId) {
        self.assumed_id = Some(id);
    }

    fn stored_id(&self) -> Option<DirectoryId> {
        self.meta.as_ref().and_then(|meta| meta.directory_id)
    }

    pub fn last_shutdown(&self) -> LastShutdown {
        match (&self.meta, self.marker) {
            (None, _) => LastShutdown::Fresh,
            (Some(_), Some(marker)) => LastShutdown::Clean(marker),
            (Some(_), None) => LastShutdown::Unclean,
        }
    }

    /// Returns the partitions that have a directory here, unordered.
    pub fn partitions(&self) -> impl Iterator<Item = &TopicPartition> {
        self.names.iter().filter_map(|(_, kind)| match kind {
            DirectoryName::Partition(partition) => Some(partition),
            _ => None,
        })
    }

    /// Opens the directory for writing: creates it if it is missing, formats it if it is empty
    /// (with `cluster_id` or a random id), and removes the clean shutdown marker. `directory_id` is
    /// used if `meta.properties` has none.
    ///
    /// Formatting syncs `meta.properties` but not the directory. [`LogDirectory::sync_dir`] must
    /// follow before anything is acknowledged. Formatting the metadata log syncs the same
    /// directory, so one fsync covers both.
    pub fn claim(
        mut self,
        cluster_id: Option<&str>,
        directory_id: Option<DirectoryId>,
    ) -> Result<LogDirectory, OpenDirectoryError> {
        let lock = match self.lock.take() {
            Some(lock) => lock.keep(),
            None => {
                create_durably(self.env.files.as_ref(), &self.path)?;
                LockedFile::take(&self.env, &self.path)?.keep()
            }
        };
        let identity = self.ensure_identity(cluster_id, directory_id)?;
        let names = std::mem::take(&mut self.names);
        LogDirectory::claimed(&self.env, &self.path, lock, names, &identity)
    }

    /// Returns the identity from `meta.properties`, completing or creating the file as needed.
    fn ensure_identity(
        &self,
        cluster_id: Option<&str>,
        directory_id: Option<DirectoryId>,
    ) -> Result<Identity, OpenDirectoryError> {
        let random = self.env.random.as_ref();
        let found = self.meta.as_ref();
        let is_new = found.is_none();
        let cluster_id = match (found, cluster_id) {
            (Some(meta), _) => meta.cluster_id.clone(),
            (None, Some(given)) => given.to_owned(),
            (None, None) => random.uuid().to_string(),
        };
        if let Some(directory_id) = self.stored_id() {
            return Ok(Identity { cluster_id, directory_id, is_new });
        }
        let directory_id = directory_id.or(self.assumed_id).unwrap_or_else(|| random.uuid());
        let meta = MetaProperties {
            cluster_id: cluster_id.clone(),
            node_id: self.node_id,
            directory_id: Some(directory_id),
        };
        self.write(&meta)?;
        if !is_new {
            self.env.files.sync_dir(&self.path).map_err(OpenDirectoryError::io(&self.path))?;
        }
        Ok(Identity { cluster_id, directory_id, is_new })
    }

    /// Reads `meta.properties`, which must belong to this node. Returns `None` if the directory may
    /// be formatted.
    fn read_identity(&self) -> Result<Option<MetaProperties>, OpenDirectoryError> {
        let path = self.path.join(MetaProperties::FILE_NAME);
        let Some(bytes) = read(self.env.files.as_ref(), &path)? else {
            self.reject_orphaned_data()?;
            return Ok(None);
        };
        let meta = MetaProperties::decode(&bytes).map_err(|e| to_open_error(path.clone(), &e))?;
        if meta.node_id != self.node_id {
            let configured = self.node_id;
            return Err(OpenDirectoryError::OtherNode { path, found: meta.node_id, configured });
        }
        Ok(Some(meta))
    }

    /// Formatting a directory that contains data would orphan the data.
    fn reject_orphaned_data(&self) -> Result<(), OpenDirectoryError> {
        if matches!(self.env.files.stat(&self.path.join("partition.metadata")), Ok(Some(_))) {
            let reason = "this is the directory of one partition; name the one above it".to_owned();
            return Err(OpenDirectoryError::CannotServe { path: self.path.clone(), reason });
        }
        let data = self.names.iter().find(|(_, kind)| {
            matches!(kind, DirectoryName::Partition(_) | DirectoryName::Metadata)
        });
        match data {
            Some((name, _)) => Err(OpenDirectoryError::NotFormatted {
                directory: self.path.clone(),
                partition: name.clone(),
            }),
            None => Ok(()),
        }
    }

    /// Writes, syncs and renames the file. The caller syncs the directory.
    fn write(&self, meta: &MetaProperties) -> Result<(), OpenDirectoryError> {
        let files = self.env.files.as_ref();
        let path = self.path.join(MetaProperties::FILE_NAME);
        let temporary = path.with_extension("properties.tmp");
        let bytes = meta.encode(self.env.clock.wall());
        let write = || {
            let file = files.open(&temporary, OpenMode::CreateOrTruncate)?;
            file.write_all_at(&bytes, 0)?;
            file.sync()?;
            files.rename(&temporary, &path)
        };
        write().map_err(OpenDirectoryError::io(&path))
    }
}

fn to_open_error(path: PathBuf, error: &MetaPropertiesError) -> OpenDirectoryError {
    let reason = error.to_string();
    match error {
        MetaPropertiesError::ZooKeeper | MetaPropertiesError::Newer(_) => {
            OpenDirectoryError::CannotServe { path, reason }
        }
        MetaPropertiesError::NotProperties
        | MetaPropertiesError::Missing(_)
        | MetaPropertiesError::Malformed { .. } => OpenDirectoryError::Damaged { path, reason },
    }
}

/// The lock of a directory. Unless [`LockedFile::keep`] is called, dropping it removes a lock file
/// that it created.
#[derive(Debug)]
struct LockedFile {
    env: Env,
    /// The path of the lock file, if it was created for this lock.
    created: Option<PathBuf>,
    lock: Option<Box<dyn FileLock>>,
}

impl LockedFile {
    fn take(env: &Env, directory: &Path) -> Result<Self, OpenDirectoryError> {
        let path = directory.join(LOCK_FILE);
        let stat = env.files.stat(&path).map_err(OpenDirectoryError::io(&path))?;
        let lock = env.files.lock(&path).map_err(|source| OpenDirectoryError::Lock {
            directory: directory.to_owned(),
            source,
        })?;
        let created = stat.is_none().then_some(path);
        Ok(Self { env: env.clone(), created, lock: Some(lock) })
    }

    fn keep(mut self) -> Box<dyn FileLock> {
        self.created = None;
        self.lock.take().expect("the lock is only taken here")
    }
}

impl Drop for LockedFile {
    fn drop(&mut self) {
        if let Some(path) = self.created.take()
            // Remove the file before releasing the lock, so that the next process creates its own.
            && let Err(error) = self.env.files.remove_file(&path)
            && error.kind() != io::ErrorKind::NotFound
        {
            warn!(file = %path.display(), %error, "failed to remove the lock file; it is unlocked and harmless");
        }
    }
}

/// Creates the directory and its missing ancestors, and syncs their parents.
fn create_durably(files: &dyn FileSystem, path: &Path) -> Result<(), OpenDirectoryError> {
    let io_error = OpenDirectoryError::io(path);
    if files.stat(path).map_err(io_error)?.is_some() {
        return Ok(());
    }
    let mut missing = vec![path];
    for parent in path.ancestors().skip(1) {
        if parent.as_os_str().is_empty() || files.stat(parent).map_err(io_error)?.is_some() {
            break;
        }
        missing.push(parent);
    }
    files.create_dir_all(path).map_err(io_error)?;
    for created in missing.into_iter().rev() {
        files.sync_dir(parent_of(created)).map_err(io_error)?;
    }
    Ok(())
}

/// Returns the parent directory, which is the working directory for a bare name.
fn parent_of(path: &Path) -> &Path {
    match path.parent() {
        Some(parent) if !parent.as_os_str().is_empty() => parent,
        Some(_) => Path::new("."),
        None => path,
    }
}

pub(crate) fn list_directories(
    files: &dyn FileSystem,
    path: &Path,
) -> Result<Vec<(String, DirectoryName)>, OpenDirectoryError> {
    let entries = files.list(path).map_err(OpenDirectoryError::io(path))?;
    let parsed = entries.into_iter().filter_map(|entry| {
        let kind = DirectoryName::parse(&entry.name);
        // A dangling symlink still represents its partition, which is then offline.
        let is_dangling_link = || {
            matches!(kind, DirectoryName::Partition(_) | DirectoryName::Delete)
                && !matches!(files.stat(&path.join(&entry.name)), Ok(Some(_)))
        };
        (entry.kind == EntryKind::Directory || is_dangling_link()).then_some((entry.name, kind))
    });
    Ok(parsed.collect())
}
