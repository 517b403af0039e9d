//! The cluster information that clients receive: the node's address, authorized operations and
//! partition leadership.

use highwater_metadata::leaders::NO_LEADER;
use highwater_metadata::replicas::ReplicaPlacer;
use highwater_metadata::{Image, PartitionState};
use highwater_types::BrokerId;

use super::Admin;

/// The value of an authorized operations field that was not requested (`Integer.MIN_VALUE`).
pub const OPERATIONS_NOT_REQUESTED: i32 = i32::MIN;

/// All operations on a topic, one bit per Kafka `AclOperation` code
/// (`AclEntry.supportedOperations`).
pub const TOPIC_OPERATIONS: i32 =
    bits(&[READ, WRITE, CREATE, DELETE, ALTER, DESCRIBE, DESCRIBE_CONFIGS, ALTER_CONFIGS]);

pub const CLUSTER_OPERATIONS: i32 = bits(&[
    CREATE,
    ALTER,
    DESCRIBE,
    CLUSTER_ACTION,
    DESCRIBE_CONFIGS,
    ALTER_CONFIGS,
    IDEMPOTENT_WRITE,
]);

pub const GROUP_OPERATIONS: i32 = bits(&[READ, DELETE, DESCRIBE, DESCRIBE_CONFIGS, ALTER_CONFIGS]);

const READ: u32 = 3;
const WRITE: u32 = 4;
const CREATE: u32 = 5;
const DELETE: u32 = 6;
const ALTER: u32 = 7;
const DESCRIBE: u32 = 8;
const CLUSTER_ACTION: u32 = 9;
const DESCRIBE_CONFIGS: u32 = 10;
const ALTER_CONFIGS: u32 = 11;
const IDEMPOTENT_WRITE: u32 = 12;

const fn bits(operations: &[u32]) -> i32 {
    let mut sum = 0;
    let mut index = 0;
    while index < operations.len() {
        sum |= 1 << operations[index];
        index += 1;
    }
    sum
}

/// The address at which clients reach this node.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Endpoint<'a> {
    /// The host name or IP address.
    pub host: &'a str,
    pub port: u16,
}

impl Admin {
    /// Returns the advertised address for clients that connected to this listener.
    pub fn endpoint(&self, listener: usize) -> Endpoint<'_> {
        let listener = &self.settings.listeners[listener];
        let port = match listener.advertised_port {
            0 => listener.port,
            advertised => advertised,
        };
        Endpoint { host: &listener.advertised_host, port }
    }

    /// Returns the leadership of a partition. A single node leads it only if its log directory is
    /// online.
    pub fn leadership(&self, partition: &PartitionState) -> PartitionLeadership {
        if self.partitions.deployment.leaders_can_move() {
            return leadership_in_cluster(&self.metadata.image(), partition);
        }
        let node = self.settings.node_id;
        let is_online = self.partitions.placement().is_available(partition.directory_of(node));
        leadership(
            node,
            partition,
            if is_online { DirectoryState::Online } else { DirectoryState::Offline },
        )
    }

    /// Returns the number of registered brokers; 1 on a single node.
    pub fn broker_count(&self) -> usize {
        let image = self.metadata.image();
        self.partitions.deployment.members(&image).map_or(1, |image| image.brokers.len())
    }

    pub(super) fn replica_placer(&self, image: &Image) -> ReplicaPlacer {
        let members = self.partitions.deployment.members(image);
        members.map_or_else(|| ReplicaPlacer::single(self.settings.node_id), ReplicaPlacer::of)
    }
}

/// Computes a partition's leadership from the registrations of the brokers.
pub fn leadership_in_cluster(image: &Image, partition: &PartitionState) -> PartitionLeadership {
    let is_live = |id: BrokerId| image.broker(id).is_some_and(|broker| !broker.fenced);
    let led = is_live(partition.leader);
    PartitionLeadership {
        state: if led { LeaderState::Led } else { LeaderState::NoLeader },
        leader: if led { partition.leader } else { NO_LEADER },
        offline_replicas: partition.replicas.iter().copied().filter(|&id| !is_live(id)).collect(),
    }
}

/// The state of a partition's log directory.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum DirectoryState {
    Online,
    Offline,
}

/// The leadership of a partition. A single node counts as the only live broker.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PartitionLeadership {
    pub state: LeaderState,
    /// The leader, or -1.
    pub leader: BrokerId,
    /// The replicas on brokers that are not live, or in offline log directories.
    pub offline_replicas: Vec<BrokerId>,
}

/// Whether a partition is available (Kafka's `KRaftMetadataCache.partitionMetadata`).
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum LeaderState {
    /// A live broker leads the partition.
    Led,
    /// LEADER_NOT_AVAILABLE: there is no live leader, or its log directory is offline.
    NoLeader,
}

/// Computes a partition's leadership, given that `node` is the only live broker.
fn leadership(
    node: BrokerId,
    partition: &PartitionState,
    directory: DirectoryState,
) -> PartitionLeadership {
    let is_online = |replica: BrokerId| replica == node && directory == DirectoryState::Online;
    let led = partition.leader == node && is_online(node);
    PartitionLeadership {
        state: if led { LeaderState::Led } else { LeaderState::NoLeader },
        leader: if led { node } else { BrokerId::new(-1) },
        offline_replicas: partition.replicas.iter().copied().filter(|&b| !is_online(b)).collect(),
    }
}

#[cfg(test)]
mod tests {
    use highwater_types::LeaderEpoch;

    use super::*;

    fn partition(leader: i32, replicas: &[i32]) -> PartitionState {
        let replicas: Vec<BrokerId> = replicas.iter().copied().map(BrokerId::new).collect();
        PartitionState {
            isr: replicas.clone(),
            replicas,
            leader: BrokerId::new(leader),
            leader_epoch: LeaderEpoch::new(0),
            partition_epoch: 0,
            directories: Vec::new(),
            removing_replicas: Vec::new(),
            adding_replicas: Vec::new(),
            leader_recovery_state: 0,
            eligible_leader_replicas: Vec::new(),
            last_known_elr: Vec::new(),
        }
    }

    /// 3576, 8096 and 3400 are the values that Kafka 4.4.0 returns without an authorizer.
    #[test]
    fn operations_are_kafkas_bit_sets() {
        assert_eq!(TOPIC_OPERATIONS, 3576);
        assert_eq!(CLUSTER_OPERATIONS, 8096);
        assert_eq!(GROUP_OPERATIONS, 3400);
    }

    #[test]
    fn a_partition_led_by_another_node_has_no_leader() {
        let node = BrokerId::new(1);
        let leadership =
            |node, partition: &PartitionState| leadership(node, partition, DirectoryState::Online);
        assert_eq!(leadership(node, &partition(1, &[1])).state, LeaderState::Led);
        let elsewhere = leadership(node, &partition(2, &[2, 1]));
        assert_eq!(elsewhere.state, LeaderState::NoLeader);
        assert_eq!(elsewhere.leader, BrokerId::new(-1));
        assert_eq!(elsewhere.offline_replicas, [BrokerId::new(2)]);
        assert_eq!(leadership(node, &partition(-1, &[1])).state, LeaderState::NoLeader);
    }

    #[test]
    fn a_partition_in_a_directory_that_failed_has_no_leader_and_an_offline_replica() {
        let node = BrokerId::new(1);
        let offline = leadership(node, &partition(1, &[1]), DirectoryState::Offline);
        assert_eq!(offline.state, LeaderState::NoLeader);
        assert_eq!(offline.leader, BrokerId::new(-1));
        assert_eq!(offline.offline_replicas, [node]);
    }
}
