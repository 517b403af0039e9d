//! Where a partition or a coordinator is served, for a broker that shares them with others.

use super::PartitionRegistry;
use crate::metadata::PartitionState;
use crate::metadata::leaders::NO_LEADER;
use crate::types::BrokerId;

impl PartitionRegistry {
    /// The leader of a partition, if that is another broker of a cluster.
    pub(in crate::broker) fn remote_leader(&self, state: &PartitionState) -> Option<BrokerId> {
        let is_remote = state.leader != self.settings.node_id && state.leader != NO_LEADER;
        (is_remote && self.is_in_cluster()).then_some(state.leader)
    }

    /// True if the coordinators run on this broker, which then never changes. Always true on a
    /// single node.
    pub(in crate::broker) fn is_coordinator(&self) -> bool {
        *self.is_coordinator.borrow()
    }

    /// Completes once [`Self::is_coordinator`] holds, or the registry is dropped. Cancel safe.
    pub(in crate::broker) fn until_coordinator(&self) -> impl Future<Output = ()> + Send + use<> {
        let mut is_coordinator = self.is_coordinator.subscribe();
        async move { drop(is_coordinator.wait_for(|is_coordinator| *is_coordinator).await) }
    }
}
