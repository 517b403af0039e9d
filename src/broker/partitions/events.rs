//! Turns the events of partitions and log directories into work for the sync threads, the scheduler
//! and, through the scheduler, the cleaner. This is the only path from those layers to the ones
//! above.

use std::sync::Arc;

use highwater_config::Durability;

use super::log_dir::{DirectoryEvent, DirectoryListener, LogDir};
use super::partition::{Partition, PartitionEvent, PartitionListener};
use super::persistence::Persistence;
use super::scheduler::{Job, Scheduler};

/// A log without appends for one to two intervals releases its file descriptors and tail cache.
const IDLE_CHECK_INTERVAL_MS: i64 = 10_000;

/// Delay before the entries of a deleted topic are purged from the checkpoints, so that a series of
/// deletions shares one rewrite. A new topic of the same name does not wait for it.
const PURGE_DELAY_MS: i64 = 500;

#[derive(Debug)]
pub struct PartitionEventHandler {
    pub scheduler: Arc<Scheduler>,
    pub persistence: Arc<dyn Persistence>,
}

impl PartitionListener for PartitionEventHandler {
    fn on_event(&self, partition: &Partition, event: PartitionEvent) {
        match event {
            PartitionEvent::Appended => self.schedule_sync(partition),
            PartitionEvent::SyncRequested => self.persistence.request_sync(partition),
            PartitionEvent::ClosingSyncRequested => {
                self.persistence.request_closing_sync(partition)
            }
            PartitionEvent::Rolled | PartitionEvent::CleaningCheckRequested => {
                self.schedule_cleaning_check(partition);
            }
            PartitionEvent::Synced | PartitionEvent::LastStableOffsetAdvanced => {
                if partition.cleaning().take_recheck_on_advance() {
                    self.schedule_cleaning_check(partition);
                }
            }
            PartitionEvent::RetentionUnblocked => {
                self.scheduler.schedule(0, Job::RetentionOf(partition.downgrade()));
            }
            PartitionEvent::TieringRequested => {
                self.scheduler.schedule(0, Job::Tier(partition.downgrade()));
            }
            PartitionEvent::SchedulerNeeded => {
                self.scheduler.schedule(0, Job::StartFiring(partition.downgrade()));
            }
            PartitionEvent::HoldUnclaimed => {
                self.scheduler.schedule(0, Job::ReviewHold(partition.downgrade()));
            }
            PartitionEvent::Active { descriptors } => {
                let key = &partition.open_logs_key;
                partition.directory().open_logs().add(key, partition.downgrade(), descriptors);
            }
            PartitionEvent::Idle => {
                partition.directory().open_logs().remove(&partition.open_logs_key);
            }
            PartitionEvent::OutOfDescriptors => self.scheduler.schedule(0, Job::CloseIdleLogs),
        }
    }
}

impl PartitionEventHandler {
    /// Schedules the sync that `flush.ms` or interval durability requires, counted from the first
    /// unsynced append.
    fn schedule_sync(&self, partition: &Partition) {
        let settings = &partition.topic().policy().settings;
        let interval_ms = match settings.durability {
            Durability::Interval { every, .. } => every.as_millis().try_into().unwrap_or(i64::MAX),
            Durability::Fsync | Durability::Os => i64::MAX,
        };
        let delay_ms = settings.flush_ms.min(interval_ms);
        if delay_ms < i64::MAX {
            self.scheduler.schedule(delay_ms.max(0), Job::Sync(partition.downgrade()));
        }
    }
    /// Does nothing if the topic is not compacted or a check is already pending.
    fn schedule_cleaning_check(&self, partition: &Partition) {
        let is_compacted = partition.topic().policy().settings.cleanup_policy.compact;
        if is_compacted && partition.cleaning().mark_pending() {
            self.scheduler.schedule(0, Job::StartCleanerBackoff(partition.downgrade()));
        }
    }
}

#[derive(Debug)]
pub struct DirectoryEventHandler {
    pub scheduler: Arc<Scheduler>,
    /// Delay between the first change of an offset and the checkpoint that stores it.
    pub checkpoint_interval_ms: i64,
}

impl DirectoryListener for DirectoryEventHandler {
    fn on_event(&self, directory: &Arc<LogDir>, event: DirectoryEvent) {
        let directory = Arc::downgrade(directory);
        let (delay_ms, job) = match event {
            DirectoryEvent::OffsetsChanged => {
                (self.checkpoint_interval_ms, Job::Checkpoint(directory))
            }
            DirectoryEvent::HasStaleEntries => (PURGE_DELAY_MS, Job::PurgeCheckpoints(directory)),
            DirectoryEvent::Active => (IDLE_CHECK_INTERVAL_MS, Job::ReleaseIdleLogs(directory)),
            DirectoryEvent::SpaceIsShort => (0, Job::ReviewSpace(directory, None)),
        };
        self.scheduler.schedule(delay_ms, job);
    }
}
