//! Keeps the offsets of a group that has paused for longer than the default of
//! `offsets.retention.minutes`. Without them, it would skip what was written in the meantime.

use std::sync::Arc;

use highwater_broker_partitions::registry::{Lookup, PartitionRegistry};
use highwater_coordinator::groups::OffsetKeeper;
use highwater_coordinator::runtime::StateMemory;
use highwater_types::{Offset, PartitionIndex, TopicName};

/// Keeps an offset until retention has passed it, as far as memory allows. That includes an offset
/// at the log end, since records may follow before the group returns.
#[derive(Clone, Debug)]
pub(super) struct ReadableOffsets {
    pub(super) partitions: Arc<PartitionRegistry>,
    pub(super) memory: Arc<StateMemory>,
}

impl OffsetKeeper for ReadableOffsets {
    fn keeps(&self, topic: &TopicName, partition: PartitionIndex, offset: Offset) -> bool {
        if !self.memory.has_room_for_idle_offsets() {
            return false;
        }
        match self.partitions.find_by_name(topic.as_str(), partition) {
            Lookup::Open(open) => offset >= open.offsets().view.log_start,
            // The log start offset is unknown, also for a partition of another broker.
            Lookup::Closed(_) | Lookup::Unknown => true,
        }
    }
}
