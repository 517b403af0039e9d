//! The read-only checks that startup and `highwater check` run before changing a log directory.
//!
//! [`Preflight::read`] locks and reads all directories and the metadata log, and rejects anything
//! unsupported. [`Preflight::claim`] then opens them for writing.
//!
//! Problems with a log directory are classified as in Kafka:
//!
//! | problem | result |
//! |---|---|
//! | I/O error, missing permissions, corrupt `meta.properties` | its partitions are offline (1) |
//! | of another node or cluster, locked, listed twice | startup fails; nothing is changed |
//! | missing or empty | it is formatted (2) |
//!
//! 1. Startup fails if it is the metadata directory.
//! 2. Startup fails if it is the metadata directory and another directory is already formatted.

use std::collections::HashSet;
use std::path::Path;
use std::sync::Arc;

use highwater_broker::FailedDirectory;
use highwater_broker::displaced_logs::{UsableDirectory, assignment, reject_displaced_logs};
use highwater_config::BrokerSettings;
use highwater_env::{Env, FileSystem, LockError};
use highwater_log::StoredJournal;
use highwater_metadata::shared_log::SharedLog;
use highwater_metadata::{
    Image, MetadataLocation, MetadataStore, NodeIdentity, OpenMetadata, ValidatedLog,
};
use highwater_observe::info;
use highwater_storage::manifest::Manifest;
use highwater_storage::moved_logs::MovedLogs;
use highwater_storage::{
    FoundDirectory, LastShutdown, LogDirectory, MetaProperties, OpenDirectoryError,
};
use highwater_types::{BrokerId, DirectoryId};

use super::StartError;
use super::cache_directory::CacheDirectory;
use super::journal::{RegisteredDirectory, find_moved_logs};

/// A node's directories, locked and validated but not modified.
#[derive(Debug)]
pub struct Preflight {
    settings: BrokerSettings,
    /// The metadata directory comes first.
    directories: Vec<FoundDirectory>,
    /// The metadata directory is not in `log.dirs`, so it is not searched for partitions.
    has_dedicated_metadata_dir: bool,
    /// The directories that could not be read.
    failed: Vec<FailedDirectory>,
    moved: MovedLogs,
    metadata: ValidatedLog,
    /// In a cluster, this replaces `metadata`, which is empty.
    shared: Option<(SharedLog, Image)>,
}

#[derive(Debug)]
pub struct ClaimedStorage {
    /// The settings, with the `node.id` found in the directories.
    pub settings: BrokerSettings,
    /// The open and locked directories of `log.dirs`. If one contains the metadata log, it comes
    /// first.
    pub directories: Vec<LogDirectory>,
    /// The unusable directories, whose partitions are offline.
    pub failed: Vec<FailedDirectory>,
    /// The metadata store, in a new leader epoch.
    pub metadata: MetadataStore,
}

impl Preflight {
    /// Locks, reads and validates all directories and the metadata log. Blocks.
    pub fn read(env: &Env, mut settings: BrokerSettings) -> Result<Self, StartError> {
        CacheDirectory::reject(env, &settings.metadata_log_dir)?;
        adopt_node_id(env, &mut settings)?;
        let (mut directories, failed) = inspect_all(env, &settings)?;
        reject_duplicates(&directories)?;
        let known = settings.cluster_id.as_deref();
        let cluster = known.or_else(|| directories.iter().find_map(FoundDirectory::cluster_id));
        directories.iter().try_for_each(|directory| directory.check_cluster(cluster))?;
        let has_dedicated_metadata_dir = !settings.log_dirs.contains(&settings.metadata_log_dir);
        let log_directories = &directories[usize::from(has_dedicated_metadata_dir)..];
        let found = MetadataLocation {
            directory: settings.metadata_log_dir.clone(),
            cluster_id: cluster.map(str::to_owned),
            serving: NodeIdentity {
                node_id: settings.node_id,
                metadata_directory: directories[0].directory_id(),
                log_directories: ids(log_directories, &failed),
            },
            partition: log_directories.iter().find_map(|found| found.partitions().next()).cloned(),
        };
        let metadata = ValidatedLog::read(env.files.as_ref(), &found)?;
        reject_lost_metadata(&directories)?;
        recover_ids(env.files.as_ref(), &mut directories, metadata.image(), settings.node_id);
        reject_displaced(env, directories.iter().map(usable), &metadata, &settings)?;
        super::unenforced::reject_acls(&settings, metadata.image())?;
        let log_directories = &directories[usize::from(has_dedicated_metadata_dir)..];
        let places = log_directories.iter().map(|found| (found.path(), found.directory_id()));
        let places = Vec::from_iter(places);
        let moved =
            find_moved_logs(env.files.as_ref(), &places, metadata.image(), settings.node_id);
        Ok(Self {
            settings,
            directories,
            has_dedicated_metadata_dir,
            failed,
            moved,
            metadata,
            shared: None,
        })
    }

    /// Uses the metadata of a cluster, if there is any.
    pub(super) fn sharing(self, shared: Option<(SharedLog, Image)>) -> Result<Self, StartError> {
        if let Some((_, image)) = &shared {
            super::unenforced::reject_acls(&self.settings, image)?;
        }
        Ok(Self { shared, ..self })
    }

    /// Returns the directories, with the metadata directory first.
    pub fn directories(&self) -> &[FoundDirectory] {
        &self.directories
    }

    /// True if the metadata directory is not one of `log.dirs`.
    pub fn has_dedicated_metadata_dir(&self) -> bool {
        self.has_dedicated_metadata_dir
    }

    /// True if the metadata directory was not a registered log directory in the previous run.
    pub fn had_dedicated_metadata_dir(&self) -> bool {
        let registered = self.image().broker(self.node_id()).map(|broker| &broker.log_dirs);
        let (Some(registered), Some(id)) = (registered, self.directories[0].directory_id()) else {
            return false;
        };
        self.directories.len() > 1 && !registered.is_empty() && !registered.contains(&id)
    }

    pub fn node_id(&self) -> BrokerId {
        self.settings.node_id
    }

    /// Returns the metadata as it was read.
    pub fn image(&self) -> &Image {
        self.shared.as_ref().map_or(self.metadata.image(), |(_, image)| image)
    }

    /// Replays the write-ahead journal of one of the directories through `files`, and returns the
    /// number of batches that were in the journal only. Blocks.
    pub fn replay_journal(
        &self,
        files: &Arc<dyn FileSystem>,
        directory: &FoundDirectory,
    ) -> Result<u64, OpenDirectoryError> {
        if directory.last_shutdown() == LastShutdown::Fresh {
            return Ok(0);
        }
        self.with_journal(files, directory, |journal| journal.replay())
    }

    /// Restores what is left of a journal whose replay has found damage. Blocks.
    pub fn salvage_journal(
        &self,
        files: &Arc<dyn FileSystem>,
        directory: &FoundDirectory,
    ) -> Result<(), OpenDirectoryError> {
        self.with_journal(files, directory, |journal| journal.salvage())
    }

    fn with_journal<T>(
        &self,
        files: &Arc<dyn FileSystem>,
        directory: &FoundDirectory,
        run: impl FnOnce(StoredJournal<'_>) -> std::io::Result<T>,
    ) -> Result<T, OpenDirectoryError> {
        let image = self.image();
        let node = self.node_id();
        let id = directory.directory_id();
        let directory = directory.path();
        let history = &RegisteredDirectory { image, node, id, path: directory, moved: &self.moved };
        run(StoredJournal { files, directory, history })
            .map_err(|source| OpenDirectoryError::Io { path: directory.to_owned(), source })
    }

    /// Replays all journals. A directory whose journal cannot be replayed has failed. A full disk
    /// fails the startup instead, because the directory would stay offline after space is freed.
    fn replay_journals(&mut self, env: &Env) -> Result<(), OpenDirectoryError> {
        for at in (0..self.directories.len()).rev() {
            let path = self.directories[at].path().to_owned();
            match self.replay_journal(&env.files, &self.directories[at]) {
                Ok(0) => {}
                Ok(batches) => {
                    info!(directory = %path.display(), batches, "restored batches from the journal");
                }
                Err(error) if at > 0 && is_disk_failure(&error) && !is_disk_full(&error) => {
                    self.directories.remove(at);
                    self.failed.push(FailedDirectory::of(path, &error));
                    let rest = self.directories.iter().map(usable);
                    reject_displaced(env, rest, &self.metadata, &self.settings)?;
                }
                Err(error) => return Err(error),
            }
        }
        Ok(())
    }

    /// Opens the directories and the metadata log for writing. Blocks.
    pub fn claim(mut self, env: &Env) -> Result<ClaimedStorage, StartError> {
        self.replay_journals(env)?;
        let epoch = self.image().broker(self.node_id()).map(|broker| broker.broker_epoch);
        self.moved
            .transfer_records(env.files.as_ref(), epoch)
            .map_err(|(path, source)| OpenDirectoryError::Io { path: path.to_owned(), source })?;
        let Self {
            settings,
            directories,
            has_dedicated_metadata_dir,
            mut failed,
            moved: _,
            metadata,
            shared,
        } = self;
        let known = settings.cluster_id.clone();
        let found = || directories.iter().find_map(FoundDirectory::cluster_id).map(str::to_owned);
        let mut cluster = known.or_else(found);
        let mut lost_id = metadata.directory_id();
        let mut claimed: Vec<LogDirectory> = Vec::with_capacity(directories.len());
        let inspected = directories.len();
        for directory in directories {
            // The quorum records only the id of the metadata directory, which comes first.
            let path = directory.path().to_owned();
            let directory = directory.claim(cluster.as_deref(), lost_id.take());
            let directory = match directory.and_then(|directory| {
                // Opening the metadata log syncs this directory too, but that must happen before
                // any other is formatted.
                if inspected == 1 { Ok(directory) } else { sync_dir(directory) }
            }) {
                Ok(directory) => directory,
                Err(error) if !claimed.is_empty() && is_disk_failure(&error) => {
                    failed.push(FailedDirectory::of(path, &error));
                    continue;
                }
                Err(error) => return Err(error.into()),
            };
            cluster.get_or_insert_with(|| directory.cluster_id().to_owned());
            claimed.push(directory);
        }
        if claimed.len() < inspected {
            reject_displaced(env, claimed.iter().map(still_usable), &metadata, &settings)?;
        }
        let mut open = OpenMetadata::new(env.clone(), &claimed[0], settings.node_id);
        open.holds_partitions = !has_dedicated_metadata_dir;
        open.other_directories = claimed[1..].iter().map(LogDirectory::directory_id).collect();
        open.rack.clone_from(&settings.broker_rack);
        open.snapshot_after_bytes = settings.metadata_log_max_record_bytes_between_snapshots;
        open.endpoints = super::endpoints(&settings);
        require_online_directory(&claimed[usize::from(has_dedicated_metadata_dir)..], &failed)?;
        let mut metadata = match shared {
            Some((log, image)) => MetadataStore::in_cluster(open, log, image),
            None => MetadataStore::become_leader(open, metadata)?,
        };
        if has_dedicated_metadata_dir {
            metadata.hold(claimed.remove(0));
        }
        Ok(ClaimedStorage { settings, directories: claimed, failed, metadata })
    }
}

/// Inspects all directories, the metadata directory first. Also returns those that could not be
/// read.
fn inspect_all(
    env: &Env,
    settings: &BrokerSettings,
) -> Result<(Vec<FoundDirectory>, Vec<FailedDirectory>), OpenDirectoryError> {
    let inspect = |path: &Path| FoundDirectory::inspect(env, path, settings.node_id);
    let mut directories = vec![inspect(&settings.metadata_log_dir)?];
    let mut failed = Vec::new();
    // Skip the metadata directory only once, so that listing it twice is detected.
    let mut has_metadata = true;
    for path in &settings.log_dirs {
        if *path == settings.metadata_log_dir && std::mem::take(&mut has_metadata) {
            continue;
        }
        match inspect(path) {
            Ok(directory) => directories.push(directory),
            Err(error) if is_disk_failure(&error) => {
                failed.push(FailedDirectory::of(path.clone(), &error));
            }
            Err(error) => return Err(error),
        }
    }
    Ok((directories, failed))
}

fn reject_displaced<'a>(
    env: &Env,
    directories: impl Iterator<Item = UsableDirectory<'a>>,
    metadata: &ValidatedLog,
    settings: &BrokerSettings,
) -> Result<(), OpenDirectoryError> {
    let files = env.files.as_ref();
    let directories = Vec::from_iter(directories);
    let given_up = settings.lost_directory_ids();
    reject_displaced_logs(files, &directories, metadata.image(), settings.node_id, &given_up)
}

fn usable(found: &FoundDirectory) -> UsableDirectory<'_> {
    let partitions = found.partitions().collect();
    UsableDirectory { path: found.path(), id: found.directory_id(), partitions }
}

fn still_usable(claimed: &LogDirectory) -> UsableDirectory<'_> {
    let partitions = claimed.partitions().iter().collect();
    UsableDirectory { path: claimed.path(), id: Some(claimed.directory_id()), partitions }
}

/// Fails if every log directory has failed.
fn require_online_directory(
    claimed: &[LogDirectory],
    failed: &[FailedDirectory],
) -> Result<(), OpenDirectoryError> {
    match (claimed, failed) {
        ([], [first, ..]) => Err(OpenDirectoryError::Io {
            path: first.path.clone(),
            source: std::io::Error::other(first.reason.clone()),
        }),
        _ => Ok(()),
    }
}

/// Returns the directory ids, with `None` where they are unknown.
fn ids(directories: &[FoundDirectory], failed: &[FailedDirectory]) -> Vec<Option<DirectoryId>> {
    let found = directories.iter().map(FoundDirectory::directory_id);
    found.chain(failed.iter().map(|_| None)).collect()
}

fn sync_dir(directory: LogDirectory) -> Result<LogDirectory, OpenDirectoryError> {
    let path = directory.path().to_owned();
    directory.sync_dir().map_err(|source| OpenDirectoryError::Io { path, source })?;
    Ok(directory)
}

/// Uses the `node.id` of an existing directory if none is configured.
fn adopt_node_id(env: &Env, settings: &mut BrokerSettings) -> Result<(), StartError> {
    if settings.node_id_given {
        return Ok(());
    }
    let path = settings.metadata_log_dir.join(MetaProperties::FILE_NAME);
    let failed = |source| OpenDirectoryError::Io { path: path.clone(), source };
    let found = env.files.read(&path).map_err(failed)?;
    // A corrupt file is reported when the directory is inspected.
    if let Some(meta) = found.and_then(|bytes| MetaProperties::decode(&bytes).ok()) {
        settings.node_id = meta.node_id;
    }
    Ok(())
}

fn is_disk_full(error: &OpenDirectoryError) -> bool {
    matches!(error, OpenDirectoryError::Io { source, .. } if highwater_env::is_resource_exhausted(source))
}

/// True for errors that take a directory offline. The others are configuration mistakes, which must
/// be reported before anything is written.
fn is_disk_failure(error: &OpenDirectoryError) -> bool {
    match error {
        _ if error.is_out_of_descriptors() => false,
        OpenDirectoryError::Io { .. } | OpenDirectoryError::Damaged { .. } => true,
        OpenDirectoryError::Lock { source, .. } => matches!(source, LockError::Io { .. }),
        OpenDirectoryError::OtherNode { .. }
        | OpenDirectoryError::OtherCluster { .. }
        | OpenDirectoryError::CannotServe { .. }
        | OpenDirectoryError::Twice { .. }
        | OpenDirectoryError::NotFormatted { .. } => false,
    }
}

/// The metadata directory comes first and is formatted before any other. If only others are
/// formatted, its disk is unmounted or was replaced, and formatting it would start an empty cluster
/// under the old id.
fn reject_lost_metadata(directories: &[FoundDirectory]) -> Result<(), OpenDirectoryError> {
    let is_formatted = |directory: &&FoundDirectory| directory.cluster_id().is_some();
    let Some(formatted) = directories.iter().find(is_formatted) else { return Ok(()) };
    if is_formatted(&&directories[0]) {
        return Ok(());
    }
    let reason = format!(
        "the metadata directory is missing or empty, but {} belongs to an existing node: mount or \
         restore it, or empty all log directories to start a new cluster",
        formatted.path().display()
    );
    Err(OpenDirectoryError::CannotServe { path: directories[0].path().to_owned(), reason })
}

/// Gives a directory whose `meta.properties` has lost its id the one that the metadata has for its
/// logs. Its manifest shows that they were not copied there. Blocks.
fn recover_ids(
    files: &dyn FileSystem,
    directories: &mut [FoundDirectory],
    image: &Image,
    node: BrokerId,
) {
    let mut taken: HashSet<_> =
        directories.iter().filter_map(FoundDirectory::directory_id).collect();
    for directory in directories {
        if directory.cluster_id().is_none() || directory.directory_id().is_some() {
            continue;
        }
        let recorded = Manifest::read_entries(files, directory.path()).unwrap_or_default();
        let previous_id = |name| {
            let (topic, id) = assignment(image, node, name)?;
            (recorded.get(name) == Some(&topic) && !taken.contains(&id)).then_some(id)
        };
        let ids: HashSet<_> = directory.partitions().filter_map(previous_id).collect();
        if let [id] = Vec::from_iter(ids)[..] {
            directory.assume_id(id);
            taken.insert(id);
        }
    }
}

/// Rejects two paths to the same directory. A process may lock a file twice, so this compares
/// directory ids.
fn reject_duplicates(directories: &[FoundDirectory]) -> Result<(), OpenDirectoryError> {
    for (number, second) in directories.iter().enumerate() {
        let same = directories[..number].iter().find(|first| {
            let id = first.directory_id();
            first.path() == second.path() || (id.is_some() && id == second.directory_id())
        });
        if let Some(first) = same {
            return Err(OpenDirectoryError::Twice {
                first: first.path().to_owned(),
                second: second.path().to_owned(),
            });
        }
    }
    Ok(())
}
