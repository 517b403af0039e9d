//! Matches the checkpoints and manifests found at startup with the partition directories. An entry
//! without a directory is either left over from a deleted topic or evidence of a lost log.

use std::collections::{BTreeSet, HashMap};
use std::sync::Arc;

use highwater_broker_partitions::log_dir::{CHECKPOINTS, LogDir};
use highwater_log::topic_id_in;
use highwater_metadata::Image;
use highwater_observe::warn;
use highwater_storage::{deleted_name, deleted_stem};
use highwater_types::{BrokerId, TopicId, TopicPartition, Uuid};

use super::PartitionLocations;

/// Discards the entries of a deleted topic, which the first release kept until its next periodic
/// checkpoint. They are recognized by the topic's `-delete` directory, which is kept for about as
/// long. If an entry did belong to the new topic, its log is recovered and cleaned from the
/// beginning, and may serve deleted records again; trusting a wrong entry would lose records.
/// Blocks.
pub(super) fn discard_inherited(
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
pub(super) fn add_absent(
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
pub(super) fn discard_orphans(directory: &Arc<LogDir>, found: &PartitionLocations) {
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
