//! The brokers of a cluster and what each of them leads, for the gateway's overview.

use std::collections::HashMap;

use highwater_types::BrokerId;

use crate::session::Session;

#[derive(Debug)]
pub struct ClusterStats {
    /// Sorted by id.
    pub brokers: Vec<MemberStats>,
    pub store: String,
    pub etcd_endpoints: Vec<String>,
    /// Of this broker's write-ahead log.
    pub replay_bytes: i64,
}

#[derive(Debug)]
pub struct MemberStats {
    pub id: BrokerId,
    /// The advertised `host:port` of the caller's listener.
    pub address: String,
    pub rack: Option<String>,
    pub is_fenced: bool,
    pub is_controller: bool,
    pub partitions_led: usize,
}

impl Session {
    /// `None` on a single node. Visits every partition.
    pub fn cluster_stats(&self) -> Option<ClusterStats> {
        let broker = self.broker();
        let storage = broker.partitions.remote_storage()?;
        if !self.disk_is_cache() {
            return None;
        }
        Some(ClusterStats {
            brokers: self.member_stats(),
            store: storage.store.url().to_string(),
            etcd_endpoints: broker.settings.etcd()?.endpoints,
            replay_bytes: storage.store.metrics.wal.replay_bytes.get(),
        })
    }

    fn member_stats(&self) -> Vec<MemberStats> {
        let metadata = self.unfiltered_metadata();
        let mut led = HashMap::<_, usize>::new();
        for state in metadata.topics().flat_map(|topic| topic.partitions.iter()) {
            *led.entry(state.leader).or_default() += 1;
        }
        let topology = self.topology(&metadata);
        let controller = metadata.image.controller();
        let mut nodes = [topology.nodes(), topology.fenced_nodes()].concat();
        nodes.sort_unstable_by_key(|node| node.id);
        let stats = nodes.into_iter().map(|node| MemberStats {
            id: node.id,
            address: format!("{}:{}", node.host, node.port),
            rack: node.rack.map(str::to_owned),
            is_fenced: topology.node(node.id).is_none(),
            is_controller: controller == Some(node.id),
            partitions_led: led.get(&node.id).copied().unwrap_or(0),
        });
        stats.collect()
    }
}
