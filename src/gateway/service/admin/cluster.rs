//! The cluster and its brokers.

use crate::broker::session::{Node, Session};

#[derive(Clone, Debug)]
pub(crate) struct Cluster {
    pub(crate) id: String,
    pub(crate) controller: i32,
    pub(crate) brokers: Vec<BrokerNode>,
}

/// A live broker, with its advertised address on the listener whose security the gateway shares.
#[derive(Clone, Debug)]
pub(crate) struct BrokerNode {
    pub(crate) id: i32,
    pub(crate) host: String,
    pub(crate) port: u16,
    pub(crate) rack: Option<String>,
}

/// Needs no right, as in Kafka.
pub(crate) fn describe(session: &Session) -> Cluster {
    let metadata = session.metadata();
    let topology = session.topology(&metadata);
    let broker = |Node { id, host, port, rack }: Node<'_>| BrokerNode {
        id: id.get(),
        host: host.to_owned(),
        port,
        rack: rack.map(str::to_owned),
    };
    Cluster {
        id: metadata.cluster_id().to_owned(),
        controller: topology.controller().get(),
        brokers: topology.nodes().into_iter().map(broker).collect(),
    }
}
