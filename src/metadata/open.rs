//! Opens the metadata log in two steps. [`ValidatedLog::read`] reads and validates it without
//! changing anything. [`open`] then writes the startup records, formatting the log if it is new.

use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use highwater_env::{EntryKind, Env, FileSystem};
use highwater_storage::remote::bound_url;
use highwater_storage::{DirectoryName, LogDirectory, METADATA_DIRECTORY};
use highwater_types::{BrokerId, DirectoryId, LeaderEpoch, Offset, TopicPartition};

use super::apply::{ApplyError, ImageBuilder, Replay};
use super::compatibility::{self, NodeIdentity};
use super::image::Image;
use super::lifecycle::{self, FormattedBy, Node};
use super::log::{self, BatchWriter, ControlRecord, LoadError, LoadedLog, MetadataLog};
use super::records::{Endpoint, MetadataRecord};

/// The feature levels of a directory that Kafka 4.0 to 4.3 formatted but never started on.
const BOOTSTRAP_CHECKPOINT: &str = "bootstrap.checkpoint";

#[derive(Clone, Debug)]
pub struct OpenMetadata {
    pub env: Env,
    /// The directory that contains `__cluster_metadata-0`; formatted if empty.
    pub directory: PathBuf,
    pub node_id: BrokerId,
    /// From `meta.properties`, which the caller creates for a new directory.
    pub cluster_id: String,
    /// `directory.id` from `meta.properties`.
    pub directory_id: DirectoryId,
    /// The directory is one of `log.dirs`, so it may also store partitions.
    pub holds_partitions: bool,
    /// The ids of the other online log directories, in the order of `log.dirs`.
    pub other_directories: Vec<DirectoryId>,
    pub rack: Option<String>,
    /// The advertised addresses in this node's registration.
    pub endpoints: Vec<Endpoint>,
    /// Bytes of records after which a snapshot is written
    /// (`metadata.log.max.record.bytes.between.snapshots`).
    pub snapshot_after_bytes: u64,
}

impl OpenMetadata {
    /// Kafka's default of `metadata.log.max.record.bytes.between.snapshots`.
    pub const SNAPSHOT_AFTER_BYTES: u64 = 20 * 1024 * 1024;

    /// Returns the arguments for a node with one log directory, no rack and no endpoints.
    pub fn new(env: Env, directory: &LogDirectory, node_id: BrokerId) -> Self {
        Self {
            env,
            directory: directory.path().to_owned(),
            node_id,
            cluster_id: directory.cluster_id().to_owned(),
            directory_id: directory.directory_id(),
            holds_partitions: true,
            other_directories: Vec::new(),
            rack: None,
            endpoints: Vec::new(),
            snapshot_after_bytes: Self::SNAPSHOT_AFTER_BYTES,
        }
    }

    /// Returns the ids of all directories that may store partitions.
    pub(super) fn log_directories(&self) -> Vec<DirectoryId> {
        let own = self.holds_partitions.then_some(self.directory_id);
        own.into_iter().chain(self.other_directories.iter().copied()).collect()
    }

    pub(super) fn node(&self) -> Node {
        Node {
            id: self.node_id,
            metadata_directory: self.directory_id,
            log_directories: self.log_directories(),
            rack: self.rack.clone(),
            endpoints: self.endpoints.clone(),
        }
    }

    pub(super) fn location(&self) -> Result<MetadataLocation, OpenMetadataError> {
        let listed =
            self.env.files.list(&self.directory).map_err(|e| unreadable(&self.directory, &e))?;
        let directories = listed.iter().filter(|entry| entry.kind == EntryKind::Directory);
        let mut partitions =
            directories.filter_map(|entry| DirectoryName::parse(&entry.name).partition());
        Ok(MetadataLocation {
            directory: self.directory.clone(),
            cluster_id: Some(self.cluster_id.clone()),
            serving: NodeIdentity {
                node_id: self.node_id,
                metadata_directory: Some(self.directory_id),
                log_directories: vec![Some(self.directory_id)],
            },
            partition: partitions.next(),
        })
    }
}

#[derive(Debug, thiserror::Error)]
pub enum OpenMetadataError {
    #[error("the metadata log cannot be written: {0}")]
    Log(io::Error),
    /// The files are unreadable or corrupt. The message includes the remedy.
    #[error("{0}")]
    Unusable(String),
    /// The log is valid but uses something that this release does not support.
    #[error("cannot start with the metadata in {}; nothing was changed: {}", .directory.display(), .refusals.join("; "))]
    CannotServe {
        directory: PathBuf,
        /// Each cause with its remedy.
        refusals: Vec<String>,
    },
}

pub struct OpenedLog {
    pub log: MetadataLog,
    pub image: Image,
    pub node: Node,
    pub broker_epoch: i64,
}

/// The location of the metadata log and the node that it must belong to.
#[derive(Clone, Debug)]
pub struct MetadataLocation {
    /// The directory with `__cluster_metadata-0`.
    pub directory: PathBuf,
    /// `cluster.id` from `meta.properties` or from the configuration; `None` if it has yet to be
    /// generated.
    pub cluster_id: Option<String>,
    /// This node and its log directories.
    pub serving: NodeIdentity,
    /// Any partition that exists in one of the log directories.
    pub partition: Option<TopicPartition>,
}

/// A metadata log that has been read and validated, but not modified.
#[derive(Debug)]
pub struct ValidatedLog {
    loaded: LoadedLog,
    /// `None` if the log already has feature levels.
    formatted: Option<FormattedBy>,
}

impl ValidatedLog {
    /// Reads the log and rejects it if it uses anything unsupported. Blocks.
    pub fn read(
        files: &dyn FileSystem,
        found: &MetadataLocation,
    ) -> Result<Self, OpenMetadataError> {
        let directory = found.directory.join(METADATA_DIRECTORY);
        let cluster_id = found.cluster_id.as_deref().unwrap_or_default();
        let mut loaded = log::load_for_startup(files, &directory, cluster_id)?;
        if loaded.image.end_offset == Offset::ZERO {
            reject_orphaned_partitions(found)?;
        }
        // The first run may have crashed right after writing the first batch.
        let lacks_features =
            loaded.image.end_offset == Offset::ZERO || loaded.image.metadata_version() == 0;
        let formatted = match lacks_features {
            true => Some(read_formatted(files, &found.directory, &mut loaded)?),
            false => None,
        };
        let has_store = loaded.image.tiered_topics().next().is_some()
            && !matches!(bound_url(files, &found.directory), Ok(None));
        let refusals = compatibility::unsupported_reasons(&loaded.image, &found.serving, has_store);
        if !refusals.is_empty() {
            return Err(OpenMetadataError::CannotServe { directory, refusals });
        }
        Ok(Self { loaded, formatted })
    }

    pub fn image(&self) -> &Image {
        &self.loaded.image
    }

    /// Returns the metadata directory's id according to the quorum, for use if `meta.properties`
    /// has none.
    pub fn directory_id(&self) -> Option<DirectoryId> {
        self.image().quorum.voters.first().map(|voter| voter.directory_id)
    }
}

/// Opens a validated log for writing. This takes one fsync for an existing log and three for a new
/// one, including that of the log directory.
pub fn open(args: &OpenMetadata, validated: ValidatedLog) -> Result<OpenedLog, OpenMetadataError> {
    let ValidatedLog { mut loaded, formatted } = validated;
    loaded.image.cluster_id.clone_from(&args.cluster_id);
    let node = args.node();
    let mut election = node.election();
    let mut transition = Vec::new();
    if loaded.transaction_open {
        transition.push(MetadataRecord::AbortTransaction { reason: None });
    }
    if let Some(formatted) = formatted {
        if loaded.image.end_offset == Offset::ZERO {
            election.extend(node.new_quorum(&loaded.image.quorum, formatted));
        }
        transition.extend(lifecycle::bootstrap(&loaded.image));
    }
    start_epoch(args, node, loaded, election, transition)
}

/// Starts a new leader epoch. The election, `transition`, the registration and the partition
/// changes are one append.
fn start_epoch(
    args: &OpenMetadata,
    node: Node,
    loaded: LoadedLog,
    election: Vec<ControlRecord>,
    transition: Vec<MetadataRecord>,
) -> Result<OpenedLog, OpenMetadataError> {
    let image = loaded.image.clone();
    let epoch = LeaderEpoch::new(loaded.last_epoch.get().saturating_add(1));
    let directory = args.directory.join(METADATA_DIRECTORY);
    let mut log = MetadataLog::resume(Arc::clone(&args.env.files), directory, loaded, epoch)
        .map_err(OpenMetadataError::Log)?;
    let now = args.env.clock.wall();
    let mut startup = StartupBatches { batches: log.writer(now), image };
    startup.elect(election)?;
    startup.append(transition)?;
    let broker_epoch = startup.batches.next_offset().get();
    startup.append(vec![node.registration(
        &startup.image,
        args.env.random.uuid(),
        broker_epoch,
    )])?;
    startup.append(node.acquire_leadership(&startup.image, broker_epoch))?;
    log.append(&startup.batches, now).map_err(|e| OpenMetadataError::Log(e.into()))?;
    log.preallocate();
    Ok(OpenedLog { log, image: startup.image, node, broker_epoch })
}

struct StartupBatches {
    batches: BatchWriter,
    image: Image,
}

impl StartupBatches {
    fn elect(&mut self, records: Vec<ControlRecord>) -> Result<(), OpenMetadataError> {
        self.batches.control(&records);
        let mut builder = ImageBuilder::new(std::mem::take(&mut self.image));
        for record in records {
            builder.apply_control(record);
        }
        self.image = builder.finish(self.batches.next_offset()).map_err(inconsistent)?;
        Ok(())
    }

    fn append(&mut self, records: Vec<MetadataRecord>) -> Result<(), OpenMetadataError> {
        let mut builder = ImageBuilder::new(std::mem::take(&mut self.image));
        records.iter().try_for_each(|record| builder.apply(record)).map_err(inconsistent)?;
        let level = builder.image_without_topic_changes().metadata_version();
        self.batches.change(records, level);
        self.image = builder.finish(self.batches.next_offset()).map_err(inconsistent)?;
        Ok(())
    }
}

/// Adopts the feature levels in `bootstrap.checkpoint`, if Kafka formatted the directory.
fn read_formatted(
    files: &dyn FileSystem,
    directory: &Path,
    loaded: &mut LoadedLog,
) -> Result<FormattedBy, OpenMetadataError> {
    let path = directory.join(BOOTSTRAP_CHECKPOINT);
    let Some(bytes) = files.read(&path).map_err(|e| unreadable(&path, &e))? else {
        return Ok(FormattedBy::Highwater);
    };
    let end = loaded.image.end_offset;
    let mut replay = Replay::new(std::mem::take(&mut loaded.image));
    log::replay_snapshot(&bytes, &mut replay).map_err(|reason| {
        OpenMetadataError::Unusable(format!(
            "{}: {reason}; remove it to start at the feature levels of Kafka 4.0",
            path.display()
        ))
    })?;
    loaded.image = replay.finish(end).map_err(inconsistent)?;
    Ok(FormattedBy::Kafka)
}

/// Creating a new metadata log would orphan existing partitions.
fn reject_orphaned_partitions(found: &MetadataLocation) -> Result<(), OpenMetadataError> {
    match &found.partition {
        None => Ok(()),
        Some(partition) => Err(OpenMetadataError::Unusable(format!(
            "{} holds no metadata log, but there are partitions such as {partition}: restore {METADATA_DIRECTORY} from a backup, set metadata.log.dir to the directory that has it, or choose an empty directory",
            found.directory.display(),
        ))),
    }
}

fn unreadable(path: &Path, e: &io::Error) -> OpenMetadataError {
    OpenMetadataError::Unusable(format!("{} cannot be read: {e}", path.display()))
}

fn inconsistent(e: ApplyError) -> OpenMetadataError {
    OpenMetadataError::Unusable(format!(
        "the metadata log is inconsistent: {e}; restore it from a backup"
    ))
}

impl From<LoadError> for OpenMetadataError {
    fn from(e: LoadError) -> Self {
        Self::Unusable(e.to_string())
    }
}
