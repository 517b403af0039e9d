//! Removes deleted topics: their logs, their directories and all state keyed by their name.
//!
//! As in Kafka, a directory is first renamed to `-delete` and removed after `file.delete.delay.ms`,
//! so that fetches in flight can finish.

use std::io;
use std::path::Path;
use std::sync::Arc;

use highwater_env::{FileSystem, is_resource_exhausted};
use highwater_log::{remove_log_files, topic_id_in};
use highwater_observe::{error, warn};
use highwater_storage::journal::held;
use highwater_types::{TopicId, TopicPartition};

use super::PartitionRegistry;
use super::stray::rename_for_deletion;
use crate::internal_topics::is_internal;
use crate::log_dir::LogDir;
use crate::partition::{Partition, Slot, TopicPartitions};

pub(super) struct DeletedLog {
    name: TopicPartition,
    directory: Arc<LogDir>,
    partition: Option<Arc<Partition>>,
}

impl PartitionRegistry {
    /// Closes the logs of a deleted topic and schedules the removal of its directories. Blocks.
    pub(super) fn remove(&self, topic: &TopicPartitions) {
        self.topics.write().remove(&topic.id);
        let slots = topic.slots();
        let logs: Vec<_> = slots.iter().filter_map(|slot| self.retire(topic, slot)).collect();
        if !logs.is_empty() {
            self.note_deleted_records();
        }
        self.schedule_deletion(topic.id, &logs, topic.policy().settings.file_delete_delay_ms);
    }

    /// Like [`Self::remove`], for partitions of a topic that has not been used since startup.
    /// Blocks.
    pub(super) fn remove_unused(&self, topic: TopicId, names: Vec<TopicPartition>) {
        let mut logs = Vec::new();
        for name in names {
            let Some(directory) = self.placement.found(&name.topic, name.partition) else {
                continue;
            };
            self.forget(&name);
            logs.push(DeletedLog { name, directory, partition: None });
        }
        self.schedule_deletion(topic, &logs, self.settings.topic_defaults.file_delete_delay_ms);
    }

    fn retire(&self, topic: &TopicPartitions, slot: &Slot) -> Option<DeletedLog> {
        let mut state = slot.lock();
        state.removed = true;
        slot.purgatory().wake_all();
        let name = TopicPartition { topic: topic.name.clone(), partition: slot.index };
        let partition = slot.partition();
        if let Some(partition) = &partition {
            partition.retire();
            slot.set_partition(None);
            self.vacated.add(partition);
            self.orphan_transactions(partition, &name);
        }
        self.forget(&name);
        Some(DeletedLog { name, directory: state.directory.take()?, partition })
    }

    fn orphan_transactions(&self, partition: &Partition, name: &TopicPartition) {
        // Coordinators write to their topics without a produce request.
        if partition.offsets().view.first_open.is_none() || is_internal(name.topic.as_str()) {
            return;
        }
        // The producer may write to the next topic of this name on another broker.
        if self.deployment.leaders_can_move() {
            return;
        }
        let producers = partition.lock().log.active_producers();
        for producer in producers.iter().filter(|producer| producer.transaction_start.is_some()) {
            self.orphaned_transactions.add(producer.id, name);
        }
    }

    /// Drops the in-memory state keyed by the name of a deleted partition.
    pub(super) fn forget(&self, name: &TopicPartition) {
        self.placement.forget(name);
        self.forget_checks(name);
        self.health.forget(name);
        self.directories().iter().for_each(|directory| directory.remove_future_log(name));
    }

    /// Renames the directories of deleted partitions and schedules their removal. Blocks.
    fn schedule_deletion(&self, topic: TopicId, logs: &[DeletedLog], delay_ms: i64) {
        // Cover all log directories, because a move leaves entries in both its source and its
        // target.
        for directory in self.directories() {
            for log in logs {
                directory.discard_entries(&log.name);
                erase_journaled(directory, topic, &log.name);
            }
        }
        for directory in self.directories().iter().filter(|directory| !directory.is_offline()) {
            let in_directory = || logs.iter().filter(|log| Arc::ptr_eq(&log.directory, directory));
            let names: Vec<_> = in_directory().map(|log| log.name.clone()).collect();
            if names.is_empty() {
                continue;
            }
            directory.record_deleted(topic, &names);
            let rename = || in_directory().for_each(|log| self.rename_deleted(log, delay_ms));
            // If a crash undoes the renames, the next startup finishes the deletion.
            if let Err(error) = directory.vacate(rename) {
                warn!(directory = %directory.path().display(), %error, "failed to sync the renames of deleted partitions; after a crash, the next startup repeats them");
            }
        }
    }

    fn rename_deleted(&self, log: &DeletedLog, delay_ms: i64) {
        let env = log.directory.env();
        let root = log.directory.path();
        let from = root.join(log.name.to_string());
        let rename = |to: &Arc<Path>| match &log.partition {
            // Remaining users of the log must not reach the files of a new topic through the old
            // path.
            Some(partition) => partition.lock().log.relocate(to, || env.files.rename(&from, to)),
            None => env.files.rename(&from, to),
        };
        let renamed = rename_for_deletion(env, root, &log.name, &self.scheduler, delay_ms, rename);
        let result = match renamed {
            Ok(()) => return,
            Err(error) if error.kind() == io::ErrorKind::NotFound => return,
            // The longer name needs disk space, which this deletion may be intended to free.
            Err(error) if is_resource_exhausted(&error) => {
                let files = env.files.as_ref();
                remove_log_files(files, &from).and_then(|()| files.remove_dir_all(&from))
            }
            Err(error) => Err(error),
        };
        if let Err(error) = result {
            error!(partition = %log.name, %error, "cannot rename the directory of a deleted partition; it remains until the next startup");
        }
    }
}

/// Removes the copies that the journal of `directory` has of a deleted partition's batches. Blocks.
fn erase_journaled(directory: &Arc<LogDir>, topic: TopicId, name: &TopicPartition) {
    directory.request_erasure();
    let files = directory.env().files.as_ref();
    if directory.has_held_batches(topic, name.partition)
        && let Err(error) = held::discard(files, directory.path(), (topic, name.partition))
    {
        warn!(partition = %name, %error, "failed to remove the held batches of a deleted partition; retrying at the next startup");
    }
}

/// Removes a `-delete` directory. For a symbolic link, this removes the log's files and the link,
/// but keeps the target directory, which may be a mount point, and any other files in it. Blocks.
pub(crate) fn remove_deleted_directory(files: &dyn FileSystem, path: &Path) -> io::Result<()> {
    if let Some(target) = files.link_target(path)? {
        // `t-0.<id>-delete` was `t-0`, and an operator may have linked that name to the same target
        // again.
        let live = path.with_extension("");
        let topic = |path: &Path| topic_id_in(files, path).ok().flatten();
        let is_reused = files.link_target(&live)? == Some(target)
            || topic(path).is_some_and(|id| topic(&live) == Some(id));
        if !is_reused {
            ignore_missing(remove_log_files(files, path))?;
        }
    }
    ignore_missing(files.remove_dir_all(path))
}

fn ignore_missing(result: io::Result<()>) -> io::Result<()> {
    match result {
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(()),
        result => result,
    }
}
