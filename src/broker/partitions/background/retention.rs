//! The retention pass over all logs, and the removal of the files that it has renamed.

use std::sync::Arc;

use highwater_config::Tiering;
use highwater_env::is_resource_exhausted;
use highwater_log::Deleted;
use highwater_log::tiering::{LogOwner, ManifestLock, TierError};
use highwater_observe::{error, info, warn};
use highwater_types::{Offset, PartitionIndex, TopicId};

use super::Background;
use super::tiering::Task;
use crate::partition::Partition;
use crate::registry::{ClosedPartition, Lookup};
use crate::scheduler::Job;
use crate::sync::sync_now;

/// A log that retention has rolled takes more disk space and descriptors until it is synced. After
/// this many, retention finishes them before it rolls further ones.
const ROLLED_LOGS_MAX: usize = 64;

/// The delay of retention for a log that is being cleaned.
const CLEANING_RETRY_MS: i64 = 250;

impl Background {
    pub(super) fn apply_retention(&self) {
        // This logs a step of the system clock.
        self.partitions.delivery_context.read_clocks();
        self.renew_expired_policies();
        for directory in self.partitions.directories() {
            directory.refill_reserve();
            directory.check_space();
        }
        // List these first. In the other order, a log that is opened meanwhile is in neither list.
        let closed = self.partitions.due_for_retention(self.env.clock.expiry_time());
        for partition in self.until_shutdown(self.partitions.open_partitions()) {
            self.apply_retention_to(&partition);
            self.roll_for_local_retention(&partition);
            self.queue_for_tiering(&partition);
            save_rebuilt_txn_indexes(&partition);
            write_missing_snapshot(&partition);
        }
        self.apply_retention_to_closed(closed);
        self.open_dirty_logs();
    }

    pub(super) fn apply_retention_to_topic(&self, topic: TopicId) {
        let Some(topic) = self.metadata.image().topic_by_id(topic).cloned() else { return };
        let now = self.env.clock.expiry_time();
        let mut due = Vec::new();
        let indexes = (0..).map(PartitionIndex::new).take(topic.partitions.len());
        for index in self.until_shutdown(indexes) {
            match self.partitions.find_replica(&topic, index) {
                Lookup::Open(partition) => self.apply_retention_to(&partition),
                Lookup::Closed(closed) => {
                    self.partitions.forget_checks(&closed.name());
                    due.extend(closed.is_due_for_retention(now).then_some(closed));
                }
                Lookup::Unknown => {}
            }
        }
        self.apply_retention_to_closed(due);
    }

    fn renew_expired_policies(&self) {
        let now = self.env.clock.expiry_time();
        let mut expired = self.partitions.topics();
        expired.retain(|topic| topic.policy().valid_until.is_some_and(|until| until < now));
        if expired.is_empty() {
            return;
        }
        let image = self.metadata.image();
        let topics = expired.iter().filter_map(|topic| image.topic_by_id(topic.id).cloned());
        self.partitions.apply_topics(&topics.collect::<Vec<_>>());
    }

    /// Opens the logs that a previous run left dirty. The cleaner checks a log when it is opened.
    fn open_dirty_logs(&self) {
        if !self.partitions.cleaner_settings().enable {
            return;
        }
        for closed in self.until_shutdown(self.partitions.due_for_cleaning(self.env.files.as_ref()))
        {
            if let Err(error) = closed.ensure_open() {
                error!(partition = %closed.name(), %error, "failed to open a log for cleaning; it is not compacted until it can be opened");
            }
        }
    }

    /// Applies retention to unopened logs, which do not change but still age. Opening all of them
    /// would only defer the cost of an eager startup, so only those with expired segments are
    /// opened.
    fn apply_retention_to_closed(&self, due: Vec<ClosedPartition>) {
        for closed in self.until_shutdown(due) {
            match closed.ensure_open() {
                Ok(partition) => self.apply_retention_to(&partition),
                Err(error) => {
                    error!(partition = %closed.name(), %error, "failed to open a log for retention; its old segments remain until it can be opened");
                }
            }
        }
    }

    pub(super) fn apply_retention_to(&self, partition: &Arc<Partition>) {
        self.delete_due_segments(partition);
        let mut waiting = self.rolled_logs.lock();
        if waiting.len() < ROLLED_LOGS_MAX {
            return;
        }
        let rolled = Vec::from_iter(waiting.drain(..).filter_map(|log| log.upgrade()));
        drop(waiting);
        self.partitions.directories().iter().for_each(|directory| sync_now(directory, &rolled));
        for partition in &rolled {
            self.delete_due_segments(partition);
            if partition.directory().is_short_of_space() {
                self.remove_deleted_files(partition);
            }
        }
    }

    fn delete_due_segments(&self, partition: &Arc<Partition>) {
        partition.wait_for_descriptors();
        let Some(_cleaning) = partition.cleaning().try_lock() else {
            // The next pass would be too late for an operator who is freeing space.
            let job = Job::RetentionOf(Arc::downgrade(partition));
            return self.scheduler.schedule(CLEANING_RETRY_MS, job);
        };
        // Check under the cleaning lock, which topic deletion waits for before it renames the
        // directory.
        if partition.is_offline() || partition.is_retired() {
            return;
        }
        let mut manifest = partition.lock_tier_manifest();
        let deletable_end = partition.deletable_end();
        let mut appender = partition.lock();
        let deleted = appender.log.apply_retention(self.env.clock.expiry_time(), deletable_end);
        partition.publish_log_start_offset(&mut appender);
        if deleted.as_ref().is_ok_and(|deleted| deleted.more_after_sync) {
            partition.retain_after_sync(&mut appender);
            self.rolled_logs.lock().push(Arc::downgrade(partition));
        }
        drop(appender);
        partition.count_read_descriptors();
        manifest.iter_mut().for_each(|manifest| self.remove_expired_remote(partition, manifest));
        match deleted {
            Ok(Deleted { segments: 0, .. }) => {}
            Ok(Deleted { segments, .. }) => {
                self.metrics.segments_deleted.add(u64::try_from(segments).unwrap_or(0));
                info!(partition = %partition.name(), segments, "retention deleted segments");
                partition.directory().mark_changed();
                self.partitions.note_deleted_records();
                // The log's sync work includes the directory with the renamed files.
                partition.queue_sync();
                self.queue_for_tiering(partition);
                let delay_ms = partition.topic().policy().settings.file_delete_delay_ms;
                self.scheduler
                    .schedule(delay_ms, Job::RemoveDeletedFiles(Arc::downgrade(partition)));
            }
            Err(error) if is_resource_exhausted(&error) => {
                partition.free_descriptors_after(&error);
                warn!(partition = %partition.name(), %error, "retention failed: disk full or out of file descriptors; retrying at the next pass");
            }
            Err(error) => {
                partition.fail("retention", &error);
            }
        }
    }

    pub(super) fn remove_deleted_files(&self, partition: &Arc<Partition>) {
        if partition.is_retired() {
            // The files are removed with the directory, and their paths may now belong to a new
            // topic.
            return;
        }
        let now = self.env.clock.wall();
        if partition.directory().is_short_of_space() {
            partition.lock().log.hasten_removal(now);
        }
        let mut removal = partition.lock().log.take_removal(now);
        self.partitions.record_deletions(partition);
        match removal.run() {
            Ok(None) => {}
            Ok(Some(next)) => {
                let job = Job::RemoveDeletedFiles(Arc::downgrade(partition));
                self.scheduler.schedule(next.get().saturating_sub(now.get()), job);
            }
            Err(error) => {
                error!(partition = %partition.name(), %error, "failed to remove the files of deleted segments; retrying with the partition's next removal");
                partition.lock().log.requeue_removal(removal);
            }
        }
        partition.directory().request_erasure();
        write_missing_snapshot(partition);
        partition.directory().refill_reserve();
    }

    /// Removes expired segments from the tier manifest, after which their objects can be deleted.
    fn remove_expired_remote(&self, partition: &Arc<Partition>, manifest: &mut ManifestLock<'_>) {
        let tiered_end = || partition.offsets().view.tiered_end();
        let before = tiered_end();
        match manifest.remove_expired(partition.as_ref()) {
            // The segments that are not in the object store may be due too.
            Ok(()) if before > Some(Offset::ZERO) && tiered_end() == Some(Offset::ZERO) => {
                self.scheduler.schedule(0, Job::RetentionOf(partition.downgrade()));
            }
            Ok(()) => {}
            // The tiering threads try again, and report the error.
            Err(error) => partition.check_tier_error(&error),
        }
    }

    fn roll_for_local_retention(&self, partition: &Arc<Partition>) {
        let Tiering::On(limits) = partition.topic().policy().tiering else { return };
        // Summaries decide when a cluster uploads its active segments.
        if self.partitions.deployment.disk_is_cache() {
            return;
        }
        match partition
            .with_log(|log| log.roll_for_local_retention(&limits, self.env.clock.expiry_time()))
        {
            Some(Ok(true)) => partition.queue_sync(),
            Some(Err(error)) => partition.check_tier_error(&TierError::Disk(error)),
            Some(Ok(false)) | None => {}
        }
    }

    pub(super) fn queue_for_tiering(&self, partition: &Arc<Partition>) {
        if let Some(tiering) = self.tiering.as_ref()
            && partition.needs_tiering()
        {
            tiering.add(Task::Partition(Arc::clone(partition)));
        }
    }
}

/// Writes the producer snapshot that a roll on a full disk has omitted, if there is space now.
/// Blocks.
fn write_missing_snapshot(partition: &Arc<Partition>) {
    let mut appender = partition.lock();
    if partition.is_offline() || partition.is_retired() {
        return;
    }
    let written = appender.log.write_missing_base_snapshot();
    drop(appender);
    match written {
        Ok(true) => partition.queue_sync(),
        Err(error) if !is_resource_exhausted(&error) => {
            partition.fail("writing a producer snapshot", &error);
        }
        Ok(false) | Err(_) => {}
    }
}

/// Writes the transaction indexes that readers have rebuilt. Blocks.
fn save_rebuilt_txn_indexes(partition: &Partition) {
    let mut appender = partition.lock();
    if !partition.is_offline() && !partition.is_retired() && appender.log.has_rebuilt_indexes() {
        partition.unprepare();
        appender.log.save_rebuilt_indexes();
    }
}
