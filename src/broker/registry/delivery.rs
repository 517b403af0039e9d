//! Rebuilds what delayed and scheduled delivery keep in memory about a log that is being opened.

use std::sync::Weak;

use highwater_storage::remote::without_waiting;
use parking_lot::Mutex;
use tokio::sync::Notify;

use super::PartitionRegistry;
use crate::internal_topics::is_internal;
use crate::partition::Partition;

/// The adopted logs with a hold, about which the schedule partitions have not been asked yet.
#[derive(Debug, Default)]
pub(crate) struct AdoptedTargets {
    partitions: Mutex<Vec<Weak<Partition>>>,
    added: Notify,
}

impl PartitionRegistry {
    /// Called before the partition is published. Blocks.
    pub(super) fn restore_delivery(&self, partition: &Partition) {
        let context = &self.delivery_context;
        if !self.deployment.leaders_can_move() {
            return partition.restore_delay(context.started);
        }
        // Another broker may have appended since this one started. A download would delay the
        // takeover of other partitions.
        without_waiting(|| partition.restore_delay(context.read_clocks()));
        let topic = partition.topic();
        let view = partition.offsets().view;
        let may_be_target =
            !is_internal(topic.name.as_str()) && topic.policy().delivery.schedule().is_none();
        if may_be_target
            && view.log_start < view.log_end
            && context.has_schedule_topics(&self.metadata.image())
        {
            partition.hold_after_adoption();
            self.adopted_targets.add(partition);
        }
    }
}

impl AdoptedTargets {
    /// Waits until [`Self::take`] may have a log. Cancel safe.
    pub(crate) async fn added(&self) {
        self.added.notified().await;
    }

    pub(crate) fn take(&self) -> Vec<Weak<Partition>> {
        std::mem::take(&mut self.partitions.lock())
    }

    fn add(&self, partition: &Partition) {
        self.partitions.lock().push(partition.downgrade());
        self.added.notify_one();
    }
}
