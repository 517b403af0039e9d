//! The cluster as a caller sees it: this broker's address and the leadership of partitions.

use super::{ListenerId, Session};
use crate::broker::cluster::PartitionLeadership;
use crate::metadata::PartitionState;
use crate::types::BrokerId;

/// A broker and the address at which the caller can reach it (Kafka's `Node`).
#[derive(Clone, Copy, Debug)]
pub(crate) struct Node<'a> {
    pub(crate) id: BrokerId,
    pub(crate) host: &'a str,
    pub(crate) port: u16,
    pub(crate) rack: Option<&'a str>,
}

impl Session {
    pub(crate) fn node_id(&self) -> BrokerId {
        self.broker().settings.node_id
    }

    /// This broker, with the advertised address of the caller's listener. An HTTP caller gets the
    /// address of the first Kafka listener.
    pub(crate) fn node(&self) -> Node<'_> {
        let endpoint = self.broker().endpoint(match self.caller().listener {
            ListenerId::Kafka(index) => index,
            ListenerId::Http | ListenerId::Internal => 0,
        });
        let rack = self.broker().settings.broker_rack.as_deref();
        Node { id: self.node_id(), host: endpoint.host, port: endpoint.port, rack }
    }

    /// The current leader and the offline replicas of a partition.
    pub(crate) fn leadership(&self, partition: &PartitionState) -> PartitionLeadership {
        self.broker().leadership(partition)
    }
}
