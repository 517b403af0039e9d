//! What lies in the log directories when the broker starts, and which of it belongs there.
//!
//! - A partition that the metadata does not know is set aside (`-stray`), as Kafka does; but if its topic is known to be deleted,
//!   the deletion that a crash has cut short is finished.
//! - Of two directories of one partition the one counts that the metadata names; the other is set aside.
//! - Where the metadata names another directory than the one that holds the partition, it is told (Kafka's
//!   `ReplicaManager.maybeUpdateTopicAssignment`).

use std::collections::HashMap;
use std::path::Path;
use std::sync::Arc;

use super::checkpoint_entries::{add_absent, discard_inherited, discard_orphans};
use super::future_logs::{FoundCopy, settle_copies};
use super::startup::OpenBroker;
use crate::broker::background::moves::Move;
use crate::broker::log_dir::directory::{DataDirectory, DirectoryFailures};
use crate::broker::registry::{FailedDirectory, Placement};
use crate::broker::scheduler::{Agenda, Job};
use crate::env::Env;
use crate::log::topic_id_in;
use crate::metadata::{DirectoryAssignment, Image};
use crate::storage::{LastStop, LogDirectory, OpenDirectoryError, deleted_name, stray_name};
use crate::types::{BrokerId, TopicPartition};

/// What there is.
#[derive(Debug)]
pub(in crate::broker) struct FoundPartitions {
    /// Where the partitions lie.
    pub(in crate::broker) placement: Placement,
    /// Moves that go on.
    pub(in crate::broker) moves: Vec<Arc<Move>>,
    /// Partitions that had a log and have no directory.
    pub(in crate::broker) absent: Vec<TopicPartition>,
}

/// Partitions by the directory that holds them.
pub(in crate::broker) type Found = HashMap<TopicPartition, Arc<DataDirectory>>;

/// Takes note of what lies in the log directories, and starts the threads that sync them. A directory that fails here is left
/// out, unless it holds the metadata. Blocks.
pub(in crate::broker) fn start_directories(
    args: &mut OpenBroker,
    image: &Image,
    agenda: &Arc<Agenda>,
) -> Result<FoundPartitions, OpenDirectoryError> {
    let failures = DirectoryFailures::new(
        args.directories.len(),
        Arc::clone(&args.metadata),
        args.shutdown.clone(),
        Arc::clone(&args.health),
        Arc::clone(&args.metrics),
    );
    let node = args.settings.node_id;
    let mut failed = std::mem::take(&mut args.failed_directories);
    for failed in &failed {
        args.health.directory_failed(failed.path.clone(), failed.reason.clone());
    }
    let mut directories = Vec::with_capacity(args.directories.len());
    let mut found = Found::new();
    let mut copies = Vec::new();
    for directory in args.directories.drain(..) {
        let held = known_partitions(&args.env, &directory, image, agenda);
        let futures = directory.futures().to_vec();
        let being_deleted = directory.being_deleted().to_vec();
        for name in &being_deleted {
            agenda.plan(0, Job::RemoveDirectory(directory.path().join(name)));
        }
        let path = directory.path().to_owned();
        let (agenda, failures) = (Arc::clone(agenda), Arc::clone(&failures));
        match DataDirectory::start(&args.env, directory, agenda, Arc::clone(&failures)) {
            Ok(directory) => {
                discard_inherited(&directory, &being_deleted, &held, image);
                take_in(&mut found, held, &directory, image, node);
                copies.extend(futures.into_iter().map(|(name, directory_name)| FoundCopy {
                    name,
                    path: directory.path().join(directory_name),
                    directory: Arc::clone(&directory),
                }));
                directories.push(directory);
            }
            Err(error) if path != args.metadata.directory() && !error.is_out_of_descriptors() => {
                failed.push(FailedDirectory::of(path, &error));
                failures.start_failed(failed.last().expect("just pushed"));
            }
            Err(error) => return Err(error),
        }
    }
    let moves = settle_copies(args, image, &mut found, copies, !failed.is_empty());
    tell_metadata(args, image, &found);
    let absent = add_absent(&directories, &mut found, image, node);
    directories.iter().for_each(|directory| discard_orphans(directory, &found));
    Ok(FoundPartitions { placement: Placement::new(directories, failed, found), moves, absent })
}

/// Adds the partitions of one directory.
fn take_in(
    found: &mut Found,
    held: Vec<TopicPartition>,
    directory: &Arc<DataDirectory>,
    image: &Image,
    node: BrokerId,
) {
    for name in held {
        let Some(other) = found.get(&name) else {
            found.insert(name, Arc::clone(directory));
            continue;
        };
        let topic = image.topic(name.topic.as_str());
        let named = topic.and_then(|topic| topic.partition(name.partition)?.directory_of(node));
        let (kept, left) = match named == Some(directory.id()) {
            true => (Arc::clone(directory), Arc::clone(other)),
            false => (Arc::clone(other), Arc::clone(directory)),
        };
        tracing::error!(
            partition = %name,
            served = %kept.path().display(),
            "two log directories hold the partition"
        );
        set_stray(left.env(), left.path(), &name);
        if let Err(error) = left.sync_names() {
            tracing::warn!(directory = %left.path().display(), %error, "a renamed stray is not synced");
        }
        found.insert(name, kept);
    }
}

/// Corrects what the metadata says about the places of logs.
fn tell_metadata(args: &OpenBroker, image: &Image, found: &Found) {
    let node = args.settings.node_id;
    let wrong = found.iter().filter_map(|(name, directory)| {
        let topic = image.topic(name.topic.as_str())?;
        let named = topic.partition(name.partition)?.directory_of(node);
        (named != Some(directory.id())).then(|| DirectoryAssignment {
            topic: topic.id,
            partition: name.partition,
            directory: directory.id(),
        })
    });
    let mut wrong: Vec<DirectoryAssignment> = wrong.collect();
    if wrong.is_empty() {
        return;
    }
    wrong.sort_unstable_by_key(|wrong| (wrong.topic, wrong.partition));
    tracing::info!(partitions = wrong.len(), "the metadata is told where partitions lie");
    // Without it everything is served all the same, and the next start tells again.
    if let Err(error) = args.metadata.assign_directories(wrong) {
        tracing::warn!(%error, "the metadata does not know where partitions lie");
    }
}

/// The partitions of a directory that the image knows; the others are set aside.
fn known_partitions(
    env: &Env,
    directory: &LogDirectory,
    image: &Image,
    agenda: &Agenda,
) -> Vec<TopicPartition> {
    let mut known = Vec::with_capacity(directory.partitions().len());
    let mut strays = false;
    for name in directory.partitions() {
        let topic = image.topic(name.topic.as_str());
        if topic.is_some_and(|topic| topic.partition(name.partition).is_some()) {
            known.push(name.clone());
        } else if directory.last_stop() == LastStop::Unclean {
            strays |= put_away_after_crash(env, directory.path(), name, image, agenda);
        } else {
            strays |= set_stray(env, directory.path(), name);
        }
    }
    if strays && let Err(error) = directory.sync_names() {
        tracing::warn!(directory = %directory.path().display(), %error, "renamed strays are not synced");
    }
    known
}

/// Takes a directory that is of no partition of the image out of the way; true if it was renamed. It is removed only if it names a
/// topic whose removal the metadata log has recorded: one that the log has merely lost may be all that is left of it. Not for
/// use after a clean stop: then somebody has put it there, to save it.
pub(in crate::broker) fn put_away_after_crash(
    env: &Env,
    directory: &Path,
    name: &TopicPartition,
    image: &Image,
    agenda: &Agenda,
) -> bool {
    let from = directory.join(name.to_string());
    let topic = topic_id_in(env.files.as_ref(), &from).ok().flatten();
    let is_deleted = |id| image.topic_by_id(id).is_none() && image.removed_topics.contains(&id);
    let to = directory.join(deleted_name(name, env.random.uuid()));
    if !topic.is_some_and(is_deleted) || env.files.rename(&from, &to).is_err() {
        return set_stray(env, directory, name);
    }
    tracing::info!(partition = %name, "the deletion of its topic is finished");
    agenda.plan(0, Job::RemoveDirectory(to));
    true
}

/// Renames the directory of a partition that the metadata does not know, as Kafka does; true if it was renamed.
pub(in crate::broker) fn set_stray(env: &Env, directory: &Path, name: &TopicPartition) -> bool {
    let to = stray_name(name, env.random.uuid());
    match env.files.rename(&directory.join(name.to_string()), &directory.join(&to)) {
        Ok(()) => {
            tracing::warn!(partition = %name, renamed = to, "the metadata does not know this partition, set aside");
            true
        }
        Err(error) => {
            tracing::error!(partition = %name, %error, "the metadata does not know this partition, and it cannot be set aside");
            false
        }
    }
}
