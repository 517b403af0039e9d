//! The cluster and its brokers.

use crate::broker::session::{Node, Session};

#[derive(Clone, Debug)]
pub(crate) struct Cluster {
    pub(crate) id: String,
    pub(crate) controller: i32,
    pub(crate) brokers: Vec<BrokerNode>,
}

/// A broker, with its advertised address on the listener whose security the gateway shares.
#[derive(Clone, Debug)]
pub(crate) struct BrokerNode {
    pub(crate) id: i32,
    pub(crate) host: String,
    pub(crate) port: u16,
    pub(crate) rack: Option<String>,
}

/// Needs no right, as in Kafka.
pub(crate) fn describe(session: &Session) -> Cluster {
    let Node { id, host, port, rack } = session.node();
    let (id, host, rack) = (id.get(), host.to_owned(), rack.map(str::to_owned));
    Cluster {
        id: session.metadata().cluster_id().to_owned(),
        controller: id,
        brokers: vec![BrokerNode { id, host, port, rack }],
    }
}
