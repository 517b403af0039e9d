//! Keeps consumer groups from skipping the records that refill a shortened log.
//!
//! Without `fsync` durability, a power failure can take records from a log and leave the offsets
//! that groups have committed for them. New records then get the same offsets. Only some clients
//! detect that (KIP-320), so the committed offsets are lowered before any group is served.

use std::sync::Arc;

use highwater_coordinator::group_shard::{GroupShard, RecoveredEnds, ShardCommand};
use highwater_env as env;
use highwater_metadata::Topic;
use highwater_types::{LeaderEpoch, Offset, PartitionIndex};

use super::Coordinators;
use crate::internal_topics::CONSUMER_OFFSETS;
use crate::partition::Partition;
use crate::registry::Lookup;
use crate::step::off_thread;

impl Coordinators {
    /// Does nothing unless a power failure may have preceded this startup.
    pub(crate) fn start_offset_rewind(self: &Arc<Self>) {
        let mut directories = self.partitions.directories().iter();
        if !directories.any(|directory| directory.may_have_lost_writes())
            || self.metadata.image().topic(CONSUMER_OFFSETS).is_none()
        {
            return;
        }
        let running = self.rewinding_offsets.subscribe();
        let this = Arc::clone(self);
        // Detached: at shutdown, logs cannot be opened and shards refuse the command.
        drop(env::spawn(async move {
            let coordinators = Arc::clone(&this);
            let ends = Arc::new(off_thread(move || coordinators.recovered_ends()).await);
            if !ends.is_empty() {
                // A shard that cannot be loaded is reported, and has to be repaired.
                let rewind = || ShardCommand::RewindOffsets(Arc::clone(&ends));
                this.call_each_shard_of::<GroupShard>(rewind).await;
            }
            drop(running);
        }));
    }

    /// Recovers the logs whose consumers can be ahead of what is synced. Blocks.
    fn recovered_ends(&self) -> RecoveredEnds {
        let image = self.metadata.image();
        let is_at_risk = |topic: &&Arc<Topic>| {
            !self.partitions.has_fsync_durability(topic.name.as_str(), PartitionIndex::new(0))
        };
        let ends_of = |topic: &Arc<Topic>| {
            let indexes = (0..).take(topic.partitions.len()).map(PartitionIndex::new);
            let end_of = |index| recovered_end(self.partitions.find_by_id(topic.id, index));
            let ends = indexes.filter_map(|index| Some((index, end_of(index)?)));
            (topic.name.clone(), ends.collect())
        };
        image.topics_by_id.values().filter(is_at_risk).map(ends_of).collect()
    }
}

/// Returns `None` for a log that is offline. Blocks.
fn recovered_end(partition: Lookup) -> Option<Offset> {
    Some(partition.open_existing().ok()?.map_or(Offset::ZERO, |log| end_before_startup(&log)))
}

/// Producers may have appended since, but in the leader epoch that began with this startup.
fn end_before_startup(log: &Partition) -> Offset {
    let view = log.offsets().view;
    let previous = LeaderEpoch::new(log.leader_epoch().get() - 1);
    view.end_of_epoch(previous).map_or(view.log_end, |(_, end)| end)
}
