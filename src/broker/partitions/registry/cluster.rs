//! Where a partition is served, for a broker that shares them with others.

use std::sync::Arc;
use std::sync::atomic::Ordering;

use highwater_metadata::Topic;
use highwater_types::PartitionIndex;
use tokio::sync::watch;

use super::{ClosedPartition, Lookup, PartitionRegistry};

impl PartitionRegistry {
    /// True if this broker is the controller and serves its topics, which then never changes.
    /// Always true on a single node.
    pub fn is_controller(&self) -> bool {
        *self.is_controller.borrow()
    }

    /// Completes once [`Self::is_controller`] holds, or the registry is dropped. Cancel safe.
    pub fn until_controller(&self) -> impl Future<Output = ()> + Send + use<> {
        let mut is_controller = self.is_controller.subscribe();
        async move { drop(is_controller.wait_for(|is_controller| *is_controller).await) }
    }

    /// Returns false if this broker was the controller already.
    pub fn become_controller(&self) -> bool {
        !self.is_controller.send_replace(true)
    }

    /// True if this broker serves a partition in the leader epoch that `topic` has for it. It does
    /// not before it has opened an adopted log, or once it has begun a hand-over.
    pub fn serves(self: &Arc<Self>, topic: &Topic, index: PartitionIndex) -> bool {
        let epoch = topic.partition(index).map(|state| state.leader_epoch);
        match self.find(topic, index) {
            Lookup::Open(open) => Some(open.leader_epoch()) == epoch && !open.is_released(),
            Lookup::Closed(closed) => !closed.lacks_leader(),
            Lookup::Unknown => false,
        }
    }

    /// Is notified when a partition of a coordinator is no longer withheld.
    pub fn shard_arrivals(&self) -> watch::Receiver<()> {
        self.shard_arrivals.subscribe()
    }
}

impl ClosedPartition {
    /// True if the metadata names this broker, which is handing the partition over or adopting it.
    pub fn is_moving(&self) -> bool {
        self.slot.is_withheld.load(Ordering::Acquire) && {
            let image = self.registry.metadata.image();
            let topic = image.topic_by_id(self.topic.id);
            let state = topic.and_then(|topic| topic.partition(self.slot.index));
            state.is_some_and(|state| state.leader == self.registry.settings.node_id)
        }
    }

    /// True if the partition has changed hands since it was looked up, or is doing so now. That it
    /// has no log here then says nothing.
    pub(super) fn has_moved(&self) -> bool {
        let metadata = &self.registry.metadata;
        // A hand-over clears the flag only after it has changed the image.
        self.registry.deployment.leaders_can_move()
            && (self.slot.is_withheld.load(Ordering::Acquire) || {
                let image = metadata.image();
                let node = self.registry.settings.node_id;
                let state = image
                    .topic_by_id(self.topic.id)
                    .and_then(|topic| topic.partition(self.slot.index));
                state.is_some_and(|state| {
                    state.leader != node || state.leader_epoch != self.leader_epoch
                })
            })
    }
}
