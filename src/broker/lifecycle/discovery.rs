//! Discovers the partition directories at startup, and reconciles them with the metadata.
//!
//! - A partition that the metadata does not know is renamed to `-stray`, as in Kafka. If its topic
//!   is known to be deleted, the interrupted deletion is finished instead.
//! - If two log directories hold the same partition, the one named by the metadata is used, unless
//!   it has the log of another topic id. The other copy becomes a stray.
//! - If the metadata names a different log directory than the one that holds the partition, the
//!   metadata is updated (Kafka's `ReplicaManager.maybeUpdateTopicAssignment`).
//! - An entry of a checkpoint or manifest without a directory is either left over from a deleted
//!   topic or evidence of a lost log.

use std::collections::{BTreeSet, HashMap};
use std::sync::Arc;

use highwater_broker_partitions::background::moves::Move;
use highwater_broker_partitions::events::DirectoryEventHandler;
use highwater_broker_partitions::log_dir::{
    CHECKPOINTS, DirectoryFailures, FailedDirectory, LogDir,
};
use highwater_broker_partitions::registry::Placement;
use highwater_broker_partitions::registry::lost_directories::is_lost;
use highwater_broker_partitions::registry::stray::{
    StrayOrigin, UnknownDirectory, rename_to_stray,
};
use highwater_broker_partitions::scheduler::{Job, Scheduler};
use highwater_broker_partitions::sync::{SyncQueues, SyncThreads};
use highwater_env::{Env, Pool};
use highwater_log::{is_log_of, topic_id_in};
use highwater_metadata::{DirectoryAssignment, Image};
use highwater_observe::{error, info, warn};
use highwater_storage::journal::JournalSettings;
use highwater_storage::{
    LastShutdown, LogDirectory, OpenDirectoryError, deleted_name, deleted_stem,
};
use highwater_types::{BrokerId, TopicId, TopicPartition, Uuid};

use super::displaced_logs::{UsableDirectory, reject_displaced_logs, report_given_up};
use super::future_logs::{DiscoveredFutureLog, recover_future_logs};
use super::{OpenBroker, PartitionLocations};

#[derive(Debug)]
pub(super) struct Discovered {
    pub(super) placement: Placement,
    pub(super) sync_threads: SyncThreads,
    pub(super) moves: Vec<Arc<Move>>,
    /// Partitions that had a log but have no directory.
    pub(super) absent: Vec<TopicPartition>,
}

/// Discovers the partitions in all log directories and starts their sync threads. A directory that
/// fails is marked offline, unless it holds the metadata log or the process is out of file
/// descriptors, which fail the startup. Blocks.
pub(super) fn start_directories(
    args: &mut OpenBroker,
    image: &Image,
    scheduler: &Arc<Scheduler>,
) -> Result<Discovered, OpenDirectoryError> {
    let failures = DirectoryFailures::new(
        args.directories.len(),
        Arc::clone(&args.metadata),
        args.shutdown.clone(),
        Arc::clone(&args.health),
        Arc::clone(&args.metrics),
    );
    let journal = journal_settings(args);
    let mut sync_threads = SyncThreads::default();
    let node = args.settings.node_id;
    let mut failed = std::mem::take(&mut args.failed_directories);
    let failed_before = failed.len();
    for failed in &failed {
        args.health.directory_failed(failed.path.clone(), failed.reason.clone());
    }
    let mut directories = Vec::with_capacity(args.directories.len());
    let mut found = PartitionLocations::new();
    let mut future_logs = Vec::new();
    for directory in std::mem::take(&mut args.directories) {
        let held = known_partitions(&args.env, &directory, image, scheduler);
        let futures = directory.future_logs().to_vec();
        let being_deleted = directory.pending_deletion().to_vec();
        for name in &being_deleted {
            scheduler.schedule(0, Job::RemoveDirectory(directory.path().join(name)));
        }
        let path = directory.path().to_owned();

        match start_directory(args, directory, &journal, scheduler, &failures) {
            Ok((directory, queues)) => {
                sync_threads.add(queues);
                discard_inherited(&directory, &being_deleted, &held, image);
                add_partitions(&mut found, held, &directory, image, node);
                for (name, directory_name) in futures {
                    let path = directory.path().join(directory_name);
                    future_logs.push(DiscoveredFutureLog {
                        name,
                        path,
                        directory: Arc::clone(&directory),
                    });
                }
                directories.push(directory);
            }
            Err(error) if path != args.metadata.directory() && !error.is_out_of_descriptors() => {
                failed.push(FailedDirectory::of(path, &error));
                failures.start_failed(failed.last().expect("just pushed"));
            }
            Err(error) => return Err(error),
        }
    }
    if failed.len() > failed_before {
        reject_displaced(args, image, &directories, &found)?;
    }
    report_given_up(&args.settings, image, &directories);
    let moves =
        recover_future_logs(args, image, scheduler, &mut found, future_logs, !failed.is_empty());
    update_directory_assignments(args, image, &directories, &found);
    let absent = add_absent(&directories, &mut found, image, node);
    directories.iter().for_each(|directory| discard_orphans(directory, &found));
    let placement = Placement::new(directories, failed, found);
    Ok(Discovered { placement, sync_threads, moves, absent })
}

fn reject_displaced(
    args: &OpenBroker,
    image: &Image,
    directories: &[Arc<LogDir>],
    found: &PartitionLocations,
) -> Result<(), OpenDirectoryError> {
    let usable = directories.iter().map(|directory| {
        let held = found.iter().filter(|(_, holder)| Arc::ptr_eq(holder, directory));
        let partitions = held.map(|(name, _)| name).collect();
        UsableDirectory { path: directory.path(), id: Some(directory.id()), partitions }
    });
    let usable = Vec::from_iter(usable);
    let given_up = args.settings.lost_directory_ids();
    reject_displaced_logs(args.env.files.as_ref(), &usable, image, args.settings.node_id, &given_up)
}

fn journal_settings(args: &OpenBroker) -> JournalSettings {
    JournalSettings {
        total_bytes: args.settings.journal_bytes(),
        batch_bytes_max: args.settings.journal_batch_bytes_max(),
        broker_epoch: args.metadata.broker_epoch(),
        budget: args.budget.pool(Pool::Journal),
    }
}

/// Starts the sync threads of a log directory and reads its checkpoints.
fn start_directory(
    args: &OpenBroker,
    directory: LogDirectory,
    journal: &JournalSettings,
    scheduler: &Arc<Scheduler>,
    failures: &Arc<DirectoryFailures>,
) -> Result<(Arc<LogDir>, Arc<SyncQueues>), OpenDirectoryError> {
    let queues = SyncQueues::start(&args.env, directory.directory_id(), &args.metrics)
        .map(Arc::new)
        .map_err(|source| OpenDirectoryError::Io { path: directory.path().to_owned(), source })?;
    let listener = Arc::new(DirectoryEventHandler {
        scheduler: Arc::clone(scheduler),
        checkpoint_interval_ms: args.settings.log_flush_offset_checkpoint_interval_ms,
    });
    let floor_bytes = args.settings.disk_floor_bytes();
    let directory =
        LogDir::start(&args.env, directory, journal, floor_bytes, listener, Arc::clone(failures))?;
    directory.refill_reserve();
    directory.check_space();
    Ok((directory, queues))
}

/// Adds the partitions of one log directory to `found`, resolving duplicates.
fn add_partitions(
    found: &mut PartitionLocations,
    held: Vec<TopicPartition>,
    directory: &Arc<LogDir>,
    image: &Image,
    node: BrokerId,
) {
    for name in held {
        let Some(other) = found.get(&name) else {
            found.insert(name, Arc::clone(directory));
            continue;
        };
        let topic = image.topic(name.topic.as_str());
        let assigned = topic.and_then(|topic| topic.partition(name.partition)?.directory_of(node));
        let claim = |holder: &LogDir| {
            let path = holder.path().join(name.to_string());
            let files = holder.env().files.as_ref();
            let is_of_topic =
                is_log_of(files, &path, topic.map_or(TopicId::ZERO, |topic| topic.id));
            (is_of_topic, assigned == Some(holder.id()))
        };
        let (kept, duplicate) = match claim(directory) > claim(other) {
            true => (Arc::clone(directory), Arc::clone(other)),
            false => (Arc::clone(other), Arc::clone(directory)),
        };
        error!(
            partition = %name,
            kept = %kept.path().display(),
            "found the partition in two log directories; renaming the duplicate to -stray"
        );
        rename_to_stray(duplicate.env(), duplicate.path(), &name);
        if let Err(error) = duplicate.sync_dir() {
            warn!(directory = %duplicate.path().display(), %error, "failed to sync the rename of a stray partition directory; after a crash, the next startup repeats it");
        }
        found.insert(name, kept);
    }
}

/// Updates the directory assignments in the metadata to match the disks. A log with held batches
/// keeps its assignment, by which the next replay finds it. One that replaces a lost log keeps it
/// until it is opened.
fn update_directory_assignments(
    args: &OpenBroker,
    image: &Image,
    directories: &[Arc<LogDir>],
    found: &PartitionLocations,
) {
    let node = args.settings.node_id;
    let corrections = found.iter().filter_map(|(name, directory)| {
        let topic = image.topic(name.topic.as_str())?;
        let assigned = topic.partition(name.partition)?.directory_of(node);
        let is_held = directories.iter().any(|any| any.has_held_batches(topic.id, name.partition));
        let was_lost = assigned.is_some_and(|id| is_lost(&args.settings, directories, id));
        (assigned != Some(directory.id()) && !is_held && !was_lost).then(|| DirectoryAssignment {
            topic: topic.id,
            partition: name.partition,
            directory: directory.id(),
        })
    });
    let mut corrections: Vec<DirectoryAssignment> = corrections.collect();
    if corrections.is_empty() {
        return;
    }
    corrections.sort_unstable_by_key(|assigned| (assigned.topic, assigned.partition));
    info!(
        partitions = corrections.len(),
        "updating log directory assignments in the metadata to match the disks"
    );
    // The partitions are served regardless, and the next startup tries again.
    if let Err(error) = args.metadata.assign_directories(corrections) {
        warn!(%error, "failed to update log directory assignments in the metadata; retrying at the next startup");
    }
}

/// Returns the partitions of a log directory that the image knows, and renames the others to
/// `-stray` or `-delete`.
fn known_partitions(
    env: &Env,
    directory: &LogDirectory,
    image: &Image,
    scheduler: &Scheduler,
) -> Vec<TopicPartition> {
    let mut known = Vec::with_capacity(directory.partitions().len());
    let origin = match directory.last_shutdown() == LastShutdown::Unclean {
        true => StrayOrigin::InterruptedDeletion,
        false => StrayOrigin::Operator,
    };
    let mut strays = false;
    for name in directory.partitions() {
        let topic = image.topic(name.topic.as_str());
        if topic.is_some_and(|topic| topic.partition(name.partition).is_some()) {
            known.push(name.clone());
        } else {
            let unknown = UnknownDirectory { log_dir: directory.path(), name, origin };
            strays |= unknown.delete_or_mark_stray(env, image, scheduler);
        }
    }
    if strays && let Err(error) = directory.sync_dir() {
        warn!(directory = %directory.path().display(), %error, "failed to sync the renames of stray partition directories; after a crash, the next startup repeats them");
    }
    known
}

/// Discards the entries of a deleted topic, which the first release kept until its next periodic
/// checkpoint. They are recognized by the topic's `-delete` directory, which is kept for about as
/// long. If an entry did belong to the new topic, its log is recovered and cleaned from the
/// beginning, and may serve deleted records again; trusting a wrong entry would lose records.
/// Blocks.
fn discard_inherited(
    directory: &Arc<LogDir>,
    being_deleted: &[String],
    stored_partitions: &[TopicPartition],
    image: &Image,
) {
    if being_deleted.is_empty() {
        return;
    }
    let files = directory.env().files.as_ref();
    let mut deleted: HashMap<&str, Vec<TopicId>> = HashMap::new();
    for name in being_deleted {
        let id = topic_id_in(files, &directory.path().join(name)).ok().flatten();
        deleted.entry(deleted_stem(name)).or_default().extend(id);
    }
    let stored_partitions: BTreeSet<_> = stored_partitions.iter().collect();
    for name in checkpointed(directory) {
        let Some(topic) = image.topic(name.topic.as_str()) else { continue };
        let ids = deleted.get(deleted_stem(&deleted_name(name, Uuid::ZERO)));
        let has_predecessor = ids.is_some_and(|ids| ids.iter().any(|id| *id != topic.id));
        // A clean shutdown wrote current entries for every log in use.
        let is_current = directory.manifest().topic_of(name) == Some(topic.id)
            || (stored_partitions.contains(name) && !directory.needs_recovery());
        if has_predecessor && !is_current {
            warn!(partition = %name, "discarding checkpoint entries that may belong to a deleted topic of the same name");
            directory.discard_entries(name);
        }
    }
}

/// Adds the partitions that had a log but have no directory to `found`, and returns them. They will
/// fail to open, and keep their checkpoint entries.
fn add_absent(
    directories: &[Arc<LogDir>],
    found: &mut PartitionLocations,
    image: &Image,
    node: BrokerId,
) -> Vec<TopicPartition> {
    let mut absent = Vec::new();
    for directory in directories {
        let mut recorded = directory.manifest().entries();
        // Of a new log, only the journal may be left.
        let held = directory.held_logs().iter().filter_map(|&(id, partition)| {
            Some((TopicPartition { topic: image.topic_by_id(id)?.name.clone(), partition }, id))
        });
        recorded.extend(held);
        for name in recorded.keys().chain(checkpointed(directory)) {
            if found.contains_key(name) {
                continue;
            }
            let Some(topic) = image.topic(name.topic.as_str()) else { continue };
            let Some(state) = topic.partition(name.partition) else { continue };
            // An unfinished move leaves checkpoint entries, but no manifest entry, in its target.
            if !recorded.contains_key(name)
                && directories.iter().any(|directory| directory.manifest().topic_of(name).is_some())
            {
                continue;
            }
            // If the metadata names an unavailable log directory, the log may be there.
            let location = match state.directory_of(node) {
                Some(id) => directories.iter().find(|directory| directory.id() == id),
                None => Some(directory),
            };
            let had_log = directory.had_log(name, topic.id)
                || directory.has_held_batches(topic.id, name.partition);
            if had_log && let Some(location) = location {
                found.insert(name.clone(), Arc::clone(location));
                absent.push(name.clone());
            }
        }
    }
    absent
}

/// Discards the checkpoint entries of partitions that are not in this log directory.
fn discard_orphans(directory: &Arc<LogDir>, found: &PartitionLocations) {
    for name in checkpointed(directory) {
        if !found.get(name).is_some_and(|location| Arc::ptr_eq(location, directory)) {
            directory.discard_entries(name);
        }
    }
}

/// Returns the partitions that have an entry in any checkpoint read at startup.
fn checkpointed(directory: &LogDir) -> BTreeSet<&TopicPartition> {
    CHECKPOINTS.iter().flat_map(|kind| directory.checkpoint_at_startup(*kind).keys()).collect()
}
