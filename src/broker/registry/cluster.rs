//! Where a partition or a coordinator is served, for a broker that shares them with others.

use std::sync::atomic::Ordering;

use super::{ClosedPartition, PartitionRegistry};

impl PartitionRegistry {
    /// True if the coordinators run on this broker, which then never changes. Always true on a
    /// single node.
    pub(crate) fn is_coordinator(&self) -> bool {
        *self.is_coordinator.borrow()
    }

    /// Completes once [`Self::is_coordinator`] holds, or the registry is dropped. Cancel safe.
    pub(crate) fn until_coordinator(&self) -> impl Future<Output = ()> + Send + use<> {
        let mut is_coordinator = self.is_coordinator.subscribe();
        async move { drop(is_coordinator.wait_for(|is_coordinator| *is_coordinator).await) }
    }

    /// Returns false if this broker was the coordinator already.
    pub(crate) fn become_coordinator(&self) -> bool {
        !self.is_coordinator.send_replace(true)
    }
}

impl ClosedPartition {
    /// True if the metadata names this broker, which is handing the partition over or adopting it.
    pub(crate) fn is_moving(&self) -> bool {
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
