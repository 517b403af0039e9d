//! Collects the state to back up, in an order that is safe while topics are deleted and created.
//!
//! 1. Recovery points and partition manifests. Everything they refer to must be in the logs.
//! 2. The logs, each with its topic id (see `snapshot`).
//! 3. Log start offsets. The broker removes the entry of a deleted topic before it appends to a new
//!    topic of the same name, so the entries are not older than the logs.
//! 4. The metadata, which covers every topic and producer id in the logs. A log whose topic id is
//!    no longer in the metadata is omitted, together with its log start offset.

use std::collections::{BTreeMap, BTreeSet, HashMap, HashSet};
use std::path::{Path, PathBuf};

use highwater_config::share::accepts_dead_letters;
use highwater_coordinator::records::{self, GroupRecord};
use highwater_env::{Env, FileSystem, PinBudget};
use highwater_log::topic_id_in;
use highwater_metadata::{ConfigResource, Image};
use highwater_storage::checkpoint_file::encode_offsets;
use highwater_storage::log_starts::LogStarts;
use highwater_storage::manifest::Manifest;
use highwater_storage::{Checkpoint, DirectoryName, new_logs};
use highwater_types::{BrokerId, Offset, Timestamp, TopicName, TopicPartition};

use super::BackupError;
use super::log_dirs::{CheckpointFile, LogDirs, TopicCreationTimes};
use super::losses::{self, Loss};
use super::metadata::{self, MetadataFile, PinnedMetadata};
use super::schedule_indexes::{self, PinnedIndex};
use super::snapshot::{
    AttemptError, LogKinds, PinnedLog, Role, Snapshot, Snapshotter, is_share_state, role,
};
use super::stored_log::for_each_record;

/// A consistent state of one node.
#[derive(Debug)]
pub(super) struct Capture {
    pub snapshot_time: Timestamp,
    pub logs: Vec<PinnedLog>,
    pub metadata: Vec<MetadataFile>,
    /// The log start offset checkpoint of each log directory.
    pub log_start_checkpoints: Vec<Option<Vec<u8>>>,
    /// Recovery points by partition directory name.
    pub recovery_points: HashMap<String, Offset>,
    /// Logs that may be compacted.
    pub compacted: HashSet<String>,
    /// The cleaner's offsets of those that are not configured to be compacted.
    pub cleaned_to: BTreeMap<String, Offset>,
    /// Partitions that once had a log but whose directory is missing or has no segment.
    pub missing: BTreeSet<String>,
    /// Descriptions of the segments that the logs have lost.
    pub losses: Vec<Loss>,
    /// By partition directory name.
    pub schedule_indexes: HashMap<String, PinnedIndex>,
}

/// Makes one attempt to capture the state. Blocks.
pub(super) fn capture(
    env: &Env,
    log_dirs: &LogDirs,
    snapshotter: &mut Snapshotter<'_>,
) -> Result<Capture, AttemptError> {
    let files = env.files.as_ref();
    let earlier_image = metadata::load(files, log_dirs)?.image;
    log_dirs.check_journals_replayed(&env.files, &earlier_image)?;
    let recovery_points = checkpoints(files, log_dirs, Checkpoint::RecoveryPoint)?;
    let high_watermarks = checkpoints(files, log_dirs, Checkpoint::HighWatermark)?;
    let RegisteredPartitions { current, deleted } = registered(env, log_dirs, &earlier_image)?;
    snapshotter.kinds = log_kinds(files, log_dirs, &earlier_image)?;
    let mut pins = PinBudget::within_limits();
    let schedule_indexes = schedule_indexes::pin_all(files, log_dirs, &earlier_image, &mut pins);
    let mut snapshot = snapshotter.take(&mut pins)?;
    let log_starts = checkpoints(files, log_dirs, Checkpoint::LogStart)?;
    let log_start_copies = log_start_copies(files, log_dirs)?;
    let metadata = PinnedMetadata::open(files, log_dirs)?;
    let image = &metadata.image;
    log_dirs.check_all_specified(image)?;
    snapshot.logs.retain(|log| belongs_to(image, log));
    check_recreated_topics(&earlier_image, image, &snapshot.logs)?;
    let created = metadata.creation_times().map_err(AttemptError::at(&log_dirs.metadata_path()))?;
    let creation_times = TopicCreationTimes { image, created };
    let written = recovery_points.iter().chain(&high_watermarks).flatten();
    let written =
        written.flat_map(|file| file.current(&creation_times)).map(|(name, _)| name.to_string());
    let written = written.filter(|name| !deleted.contains(name)).chain(current);
    let written = written.chain(in_absent_directories(log_dirs, &earlier_image, &snapshot.logs));
    let missing = missing(files, log_dirs, &snapshot, &earlier_image, image, written)?;
    let synced = recovery_points.iter().flatten().flat_map(|file| file.current(&creation_times));
    let synced = synced.map(|(name, offset)| (name.to_string(), offset)).collect();
    let log_starts = log_starts.into_iter().zip(log_start_copies).collect();
    let node = log_dirs.identity().node_id;
    let log_starts = log_start_checkpoints(&snapshot.logs, log_starts, &creation_times, node);
    let losses = losses::find(&env.files, log_dirs, image, &snapshot.logs)?;
    let mut cleaned_to = log_dirs.cleaner_offsets(files)?;
    let configured = configured_kinds(image).compacted;
    cleaned_to.retain(|name, _| !configured.contains(name));
    Ok(Capture {
        snapshot_time: snapshot.time,
        logs: snapshot.logs,
        metadata: metadata.files,
        log_start_checkpoints: log_starts,
        recovery_points: synced,
        compacted: snapshotter.kinds.compacted.clone(),
        cleaned_to,
        missing,
        losses,
        schedule_indexes,
    })
}

fn checkpoints(
    files: &dyn FileSystem,
    log_dirs: &LogDirs,
    kind: Checkpoint,
) -> Result<Vec<Option<CheckpointFile>>, BackupError> {
    log_dirs.paths.iter().map(|root| CheckpointFile::read(files, root, kind)).collect()
}

/// These are written before Kafka's checkpoints, so they must be read after them.
fn log_start_copies(
    files: &dyn FileSystem,
    log_dirs: &LogDirs,
) -> Result<Vec<LogStarts>, BackupError> {
    let read = |root: &PathBuf| {
        LogStarts::read(files, root).map(Option::unwrap_or_default).map_err(BackupError::at(root))
    };
    log_dirs.paths.iter().map(read).collect()
}

/// The partitions for which the broker has created a log, split by whether the topic still exists.
#[derive(Debug, Default)]
struct RegisteredPartitions {
    current: HashSet<String>,
    /// Partitions of deleted topics. Their checkpoint entries may be stale regardless of the
    /// modification time of the file.
    deleted: HashSet<String>,
}

fn registered(
    env: &Env,
    log_dirs: &LogDirs,
    image: &Image,
) -> Result<RegisteredPartitions, BackupError> {
    let mut names = RegisteredPartitions::default();
    for root in &log_dirs.paths {
        // In this order, because a log leaves the first list after it has joined the second.
        let mut entries = new_logs::read(&env.files, root).map_err(BackupError::at(root))?;
        entries.extend(Manifest::load(&env.files, root).map_err(BackupError::at(root))?.entries());
        for (partition, id) in entries {
            let exists = image.topic_by_id(id).is_some();
            let set = if exists { &mut names.current } else { &mut names.deleted };
            set.insert(partition.to_string());
        }
    }
    Ok(names)
}

/// The partitions that are assigned to a log directory which the node no longer has, and that were
/// not put into another one. The checkpoints that would name them are lost with that directory.
fn in_absent_directories(log_dirs: &LogDirs, image: &Image, logs: &[PinnedLog]) -> Vec<String> {
    // A directory that has lost its id may be any of them.
    let may_be_present = |assigned| {
        log_dirs.identities.iter().any(|meta| meta.directory_id.is_none_or(|id| id == assigned))
    };
    let node = log_dirs.identity().node_id;
    let mut names = Vec::new();
    for topic in image.topics.values() {
        for (index, partition) in topic.partitions.iter().enumerate() {
            if partition.directory_of(node).is_some_and(|assigned| !may_be_present(assigned)) {
                names.push(format!("{}-{index}", topic.name));
            }
        }
    }
    let found: HashSet<&String> = logs.iter().map(|log| &log.name).collect();
    names.retain(|name| !found.contains(name));
    names
}

/// The broker's default `cleanup.policy` is unknown here, so every partition in the cleaner's
/// checkpoint counts as compacted.
fn log_kinds(
    files: &dyn FileSystem,
    log_dirs: &LogDirs,
    image: &Image,
) -> Result<LogKinds, BackupError> {
    let mut kinds = configured_kinds(image);
    kinds.compacted.extend(log_dirs.cleaner_offsets(files)?.into_keys());
    Ok(kinds)
}

fn configured_kinds(image: &Image) -> LogKinds {
    let mut kinds = LogKinds { compacted: HashSet::new(), dead_letters: HashSet::new() };
    for topic in image.topics.values() {
        let overrides = image.overrides(&ConfigResource::Topic(topic.name.clone()));
        let names = || (0..topic.partitions.len()).map(|at| format!("{}-{at}", topic.name));
        let policy = overrides.get("cleanup.policy");
        if policy.is_some_and(|policy| policy.contains("compact"))
            || role(&format!("{}-0", topic.name)) != Role::Records
        {
            kinds.compacted.extend(names());
        }
        if accepts_dead_letters(&overrides) {
            kinds.dead_letters.extend(names());
        }
    }
    kinds
}

fn belongs_to(image: &Image, log: &PinnedLog) -> bool {
    let partition = DirectoryName::parse(&log.name).partition();
    let topic = partition.and_then(|partition| image.topic(partition.topic.as_str()));
    topic.is_some_and(|topic| log.topic_id.is_none_or(|id| id == topic.id))
}

/// Offsets committed for a deleted topic must not be restored for a new topic of the same name.
fn check_recreated_topics(
    earlier_image: &Image,
    image: &Image,
    logs: &[PinnedLog],
) -> Result<(), AttemptError> {
    let topics = image.topics.values();
    let new: HashSet<&str> = topics
        .filter(|topic| earlier_image.topic_by_id(topic.id).is_none())
        .map(|topic| topic.name.as_str())
        .collect();
    let mut commits = BTreeMap::new();
    for log in logs.iter().filter(|log| log.role == Role::Groups && !new.is_empty()) {
        let walked = log.for_each_batch(|_, _, batch| {
            for_each_record(batch, |key, value| {
                if let Ok(Some(GroupRecord::OffsetCommit { topic, value, .. })) =
                    records::decode(key, value)
                    && new.contains(topic.as_str())
                {
                    commits.insert(key.to_vec(), value.map(|_| topic));
                }
            });
        });
        walked.map_err(AttemptError::at(Path::new(&log.name)))?;
    }
    match commits.into_values().flatten().next() {
        Some(topic) => {
            Err(AttemptError::retry(topic.as_str(), "the topic was created during the attempt"))
        }
        None => Ok(()),
    }
}

/// The partitions that have no log although they were written to or listed, and whose topic did not
/// change during the attempt.
fn missing(
    files: &dyn FileSystem,
    log_dirs: &LogDirs,
    snapshot: &Snapshot,
    earlier_image: &Image,
    image: &Image,
    written: impl Iterator<Item = String>,
) -> Result<BTreeSet<String>, AttemptError> {
    let present: HashSet<&String> =
        snapshot.logs.iter().filter(|log| !log.segments.is_empty()).map(|log| &log.name).collect();
    let is_unchanged = |name: &String| {
        let partition = DirectoryName::parse(name).partition();
        let topic = partition.and_then(|partition| image.topic(partition.topic.as_str()));
        topic.is_some_and(|topic| earlier_image.topic_by_id(topic.id).is_some())
    };
    let names = written.chain(snapshot.vanished.iter().cloned());
    let missing: BTreeSet<String> =
        names.filter(|name| !present.contains(name) && is_unchanged(name)).collect();
    if missing.is_empty() {
        return Ok(missing);
    }
    // The future logs come first, because a move ends by renaming one.
    let futures = committed_future_logs(files, log_dirs, image);
    if let Some(name) = missing.intersection(&futures).next() {
        let reason = "the partition is between two log directories; if the broker is not running, \
                      start it once to complete the move";
        return Err(AttemptError::retry(name, reason));
    }
    let pinned: HashSet<&String> = snapshot.logs.iter().map(|log| &log.name).collect();
    let has_moved = |name: &&String| {
        let is_in = |root: &PathBuf| {
            let found = topic_id_in(files, &root.join(name));
            found.is_ok_and(|id| id.is_some_and(|id| image.topic_by_id(id).is_some()))
        };
        !pinned.contains(name) && log_dirs.paths.iter().any(is_in)
    };
    match missing.iter().find(has_moved) {
        Some(name) => {
            Err(AttemptError::retry(name, "the partition was moved to another log directory"))
        }
        None => Ok(missing),
    }
}

/// The partitions whose future log is about to replace them, by the names of their directories. A
/// move is committed by assigning the partition to the target directory.
fn committed_future_logs(
    files: &dyn FileSystem,
    log_dirs: &LogDirs,
    image: &Image,
) -> BTreeSet<String> {
    let mut committed = BTreeSet::new();
    for (root, identity) in log_dirs.paths.iter().zip(&log_dirs.identities) {
        for entry in files.list(root).unwrap_or_default() {
            let DirectoryName::Future(name) = DirectoryName::parse(&entry.name) else { continue };
            let topic = image.topic(name.topic.as_str());
            let state = topic.and_then(|topic| topic.partition(name.partition));
            let assigned = state.and_then(|state| state.directory_of(identity.node_id));
            if assigned.is_none() || assigned == identity.directory_id {
                committed.insert(name.to_string());
            }
        }
    }
    committed
}

/// Filters the log start offset checkpoints down to the logs that are in the backup and have ever
/// held a record. Share state is replayed from its first segment instead, because the records that
/// justify its log start offset may be later than the snapshot or a restore point.
fn log_start_checkpoints(
    logs: &[PinnedLog],
    stored: Vec<(Option<CheckpointFile>, LogStarts)>,
    creation_times: &TopicCreationTimes<'_>,
    node: BrokerId,
) -> Vec<Option<Vec<u8>>> {
    let is_written = |log: &&PinnedLog| {
        log.segments.iter().any(|segment| segment.bytes > 0 || segment.base_offset > Offset::ZERO)
    };
    let names = logs.iter().filter(is_written).map(|log| &*log.name);
    let written: HashSet<&str> = names.filter(|name| !is_share_state(name)).collect();
    let keep = |name: &TopicPartition| written.contains(name.to_string().as_str());
    let image = creation_times.image;
    let last_broker_epoch = image.broker(node).map(|broker| broker.broker_epoch);
    let topic_id = |name: &TopicName| image.topic(name.as_str()).map(|topic| topic.id);
    let corrected = |(file, copy): (Option<CheckpointFile>, LogStarts)| {
        let mut offsets =
            file.as_ref().map(|file| file.not_stale(creation_times)).unwrap_or_default();
        copy.correct(&mut offsets, last_broker_epoch, topic_id);
        offsets.retain(|name, offset| *offset == Offset::ZERO || keep(name));
        match file {
            Some(file) => Some(file.encode(&offsets)),
            None => copy.is_complete(last_broker_epoch).then(|| encode_offsets(&offsets)),
        }
    };
    stored.into_iter().map(corrected).collect()
}
