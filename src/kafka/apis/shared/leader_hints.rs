//! Tells a client that has the wrong leader where the right one is (KIP-951).

use std::collections::BTreeSet;

use highwater_broker::session::{MetadataView, Node, Session, TopicRef};
use highwater_types::{BrokerId, PartitionIndex};

use crate::codec::LeaderIdAndEpoch;

/// The leaders that one response names.
pub(in crate::apis) struct LeaderHints<'a> {
    session: &'a Session,
    /// Taken at the first hint, so that a successful response needs none.
    metadata: Option<MetadataView>,
    named: BTreeSet<BrokerId>,
}

impl<'a> LeaderHints<'a> {
    pub(in crate::apis) fn new(session: &'a Session) -> Self {
        Self { session, metadata: None, named: BTreeSet::new() }
    }

    /// The current leader of a partition, if the caller can reach it.
    pub(in crate::apis) fn leader(
        &mut self,
        topic: TopicRef<'_>,
        partition: PartitionIndex,
    ) -> Option<LeaderIdAndEpoch> {
        let session = self.session;
        let metadata = &*self.metadata.get_or_insert_with(|| session.metadata());
        let state = metadata.partition_for_describe(topic, partition)?;
        let id = if session.leaders_can_move() { state.leader } else { session.node_id() };
        session.topology(metadata).node(id)?;
        self.named.insert(id);
        Some(LeaderIdAndEpoch { id, epoch: state.leader_epoch })
    }

    /// The endpoints of the leaders named so far.
    pub(in crate::apis) fn endpoints(&self) -> Vec<Node<'_>> {
        let Some(metadata) = &self.metadata else { return Vec::new() };
        let topology = self.session.topology(metadata);
        self.named.iter().filter_map(|id| topology.node(*id)).collect()
    }
}
