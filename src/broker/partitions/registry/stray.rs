//! Moves partition directories out of the way: those of deleted topics are renamed to `-delete` and
//! removed, and those that the metadata does not know are renamed to `-stray` and kept.

use std::collections::HashSet;
use std::io;
use std::path::Path;
use std::sync::{Arc, Weak};

use highwater_env::Env;
use highwater_log::topic_id_in;
use highwater_metadata::Image;
use highwater_observe::{error, info, warn};
use highwater_storage::{DirectoryName, deleted_name, stray_name};
use highwater_types::{TopicId, TopicPartition};
use parking_lot::Mutex;

use crate::partition::Partition;
use crate::scheduler::{Job, Scheduler};

/// How a directory that belongs to no current partition may have come to exist.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum StrayOrigin {
    /// A crash or an error may have interrupted the deletion of its topic.
    InterruptedDeletion,
    /// It was present after a clean shutdown, so an operator put it there to save its data.
    Operator,
}

/// A partition directory that belongs to no partition of the metadata image.
#[derive(Debug)]
pub struct UnknownDirectory<'a> {
    pub log_dir: &'a Path,
    pub name: &'a TopicPartition,
    pub origin: StrayOrigin,
}

impl UnknownDirectory<'_> {
    /// Finishes an interrupted deletion, or else keeps the directory as a stray. Returns true if
    /// the directory was renamed. Blocks.
    ///
    /// Data is deleted only if the metadata log records the removal of its topic: if the metadata
    /// has merely lost the topic, this directory may be all that is left of it.
    pub fn delete_or_mark_stray(&self, env: &Env, image: &Image, scheduler: &Scheduler) -> bool {
        let Self { log_dir, name, origin } = *self;
        let path = log_dir.join(name.to_string());
        let is_deleted = |id| image.topic_by_id(id).is_none() && image.removed_topics.contains(&id);
        if origin == StrayOrigin::InterruptedDeletion
            && topic_id_in(env.files.as_ref(), &path).ok().flatten().is_some_and(is_deleted)
            && rename_for_deletion(env, log_dir, name, scheduler, 0, |to| {
                env.files.rename(&path, to)
            })
            .is_ok()
        {
            info!(partition = %name, "finishing the interrupted deletion of the partition's topic");
            return true;
        }
        rename_to_stray(env, log_dir, name)
    }
}

impl super::PartitionRegistry {
    /// Returns the topics with stray directories; `None` if a log directory is offline. Blocks.
    pub(crate) fn stray_topics(&self) -> io::Result<Option<HashSet<TopicId>>> {
        if self.placement.offline_count() > 0 {
            return Ok(None);
        }
        let mut topics = HashSet::new();
        for directory in self.directories() {
            let files = directory.env().files.as_ref();
            let root = directory.path();
            let entries = files.list(root)?.into_iter();
            for stray in
                entries.filter(|entry| DirectoryName::parse(&entry.name) == DirectoryName::Stray)
            {
                topics.extend(topic_id_in(files, &root.join(stray.name))?);
            }
        }
        Ok(Some(topics))
    }
}

/// Calls `rename` to move a partition directory to its `-delete` name, and schedules its removal
/// after `delay_ms` if that succeeds.
pub(super) fn rename_for_deletion(
    env: &Env,
    log_dir: &Path,
    name: &TopicPartition,
    scheduler: &Scheduler,
    delay_ms: i64,
    rename: impl FnOnce(&Arc<Path>) -> io::Result<()>,
) -> io::Result<()> {
    let to: Arc<Path> = log_dir.join(deleted_name(name, env.random.uuid())).into();
    rename(&to)?;
    scheduler.schedule(delay_ms, Job::RemoveDirectory(to.to_path_buf()));
    Ok(())
}

/// Renames a partition directory to `-stray`, as Kafka does. Returns true on success.
pub fn rename_to_stray(env: &Env, directory: &Path, name: &TopicPartition) -> bool {
    let to = stray_name(name, env.random.uuid());
    match env.files.rename(&directory.join(name.to_string()), &directory.join(&to)) {
        Ok(()) => {
            warn!(partition = %name, renamed = to, "found a stray partition directory; renamed it to -stray");
            true
        }
        Err(error) => {
            error!(partition = %name, %error, "found a stray partition directory, but failed to rename it to -stray");
            false
        }
    }
}

/// The retired logs that were being cleaned: at most one for each background thread. They keep the
/// cleaner out of a later directory with the same name.
///
/// The cleaner may be waiting for the object store. Neither the deletion of a topic nor the release
/// of a partition waits for that, since the metadata and failovers would wait too. Only the next
/// log of the same name does.
#[derive(Debug, Default)]
pub(super) struct VacatedNames(Mutex<Vec<Weak<Partition>>>);

impl VacatedNames {
    /// Must precede the rename of the directory of a retired log. Blocks, but only for the disk.
    pub(super) fn add(&self, partition: &Arc<Partition>) {
        drop(partition.lock_tier_manifest());
        let mut busy = self.0.lock();
        busy.push(Arc::downgrade(partition));
        // Whoever takes the cleaning lock from now on finds the log retired.
        busy.retain(|log| log.upgrade().is_some_and(|log| log.cleaning().try_lock().is_none()));
    }

    /// Must precede the creation of a directory. Blocks.
    pub(super) fn wait_for(&self, name: &TopicPartition) {
        let busy: Vec<_> = self.0.lock().iter().filter_map(Weak::upgrade).collect();
        for earlier in busy.iter().filter(|log| log.name() == *name) {
            drop(earlier.cleaning().lock());
        }
    }
}
