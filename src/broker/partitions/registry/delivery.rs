//! Rebuilds what delayed and scheduled delivery keep in memory about a log that is being opened.

use highwater_storage::remote::without_waiting;

use super::PartitionRegistry;
use crate::internal_topics::is_internal;
use crate::partition::Partition;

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
            partition.hold_unclaimed(view.log_start);
        }
    }
}
