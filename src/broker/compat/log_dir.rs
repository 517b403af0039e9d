//! Released names on the log directories, their sync queues and the placement of partitions.

use std::any::Any;
use std::fmt::Display;
use std::io;
use std::sync::Arc;
use std::time::Duration;

use highwater_config::TopicSettings;
use highwater_storage::{Checkpoint, OffsetCheckpoint};
use highwater_types::{DirectoryId, Offset, TopicPartition};

use super::errors::OpenPartitionError;
use crate::Partition;
use crate::listeners::{DirectoryEventHandler, schedule_sync};
use crate::log_dir::{FutureLogOffsets, LogDir};
use crate::registry::Placement;
use crate::scheduler::Job;
use crate::sync::SyncQueues;

impl LogDir {
    #[doc(hidden)]
    pub fn checkpoint_at_start(&self, kind: Checkpoint) -> &OffsetCheckpoint {
        self.checkpoint_at_startup(kind)
    }

    #[doc(hidden)]
    pub fn append_refused(&self, partition: &dyn Display, error: &io::Error) {
        self.append_rejected(partition, error)
    }

    #[doc(hidden)]
    pub fn note_stall(&self, now: Duration) {
        self.record_stall(now)
    }

    #[doc(hidden)]
    pub fn mark_awake(self: &Arc<Self>) {
        self.mark_active()
    }

    #[doc(hidden)]
    pub fn begin_rest(&self) {
        self.begin_idle_check()
    }

    #[doc(hidden)]
    pub fn expect_incoming(&self, partition: &TopicPartition, offsets: FutureLogOffsets) {
        self.add_future_log(partition, offsets)
    }

    #[doc(hidden)]
    pub fn forget_incoming(&self, partition: &TopicPartition) {
        self.remove_future_log(partition)
    }

    #[doc(hidden)]
    pub fn incoming(&self, kind: Checkpoint) -> Vec<(TopicPartition, Offset)> {
        self.future_log_entries(kind)
    }

    #[doc(hidden)]
    pub fn sync_names(&self) -> io::Result<()> {
        self.sync_dir()
    }

    #[doc(hidden)]
    pub fn sync_queues(&self) -> &SyncQueues {
        &self.event_handler().sync_queues
    }

    #[doc(hidden)]
    pub fn schedule_sync(&self, partition: &Arc<Partition>, settings: &TopicSettings) {
        schedule_sync(&self.event_handler().scheduler, partition, settings)
    }

    #[doc(hidden)]
    pub fn plan(&self, job: Job) {
        self.event_handler().scheduler.schedule(0, job)
    }

    #[doc(hidden)]
    pub fn plan_cleaning(&self, partition: &Arc<Partition>) {
        self.plan(Job::StartCleanerBackoff(Arc::downgrade(partition)))
    }

    /// A log directory knows the scheduler and its sync queues only through its listener.
    fn event_handler(&self) -> &DirectoryEventHandler {
        let listener: &dyn Any = self.listener();
        listener.downcast_ref().expect("every log directory is started with this listener")
    }
}

impl SyncQueues {
    #[doc(hidden)]
    pub fn wait_for_sync_in_flight(&self, timeout: Duration) {
        self.wait_for_group_in_flight(timeout);
    }

    #[doc(hidden)]
    pub fn end(&self) {
        self.stop()
    }
}

impl Placement {
    #[doc(hidden)]
    pub fn serves(&self, assigned: Option<DirectoryId>) -> bool {
        self.is_available(assigned)
    }

    #[doc(hidden)]
    pub fn of_new(&self, assigned: Option<DirectoryId>) -> Result<Arc<LogDir>, OpenPartitionError> {
        self.directory_for_new_log(assigned)
    }

    #[doc(hidden)]
    pub fn directory_for_new_log(
        &self,
        assigned: Option<DirectoryId>,
    ) -> Result<Arc<LogDir>, OpenPartitionError> {
        Ok(self.place_new_log(assigned)?)
    }

    #[doc(hidden)]
    pub fn all_found(&self) -> Vec<(TopicPartition, Arc<LogDir>)> {
        self.stored_partitions()
    }
}
