//! What clients learn about the cluster: authorized operations and the leadership of partitions.

use highwater_metadata::leaders::NO_LEADER;
use highwater_metadata::replicas::ReplicaPlacer;
use highwater_metadata::{Image, PartitionState};
use highwater_security::acl::Operation::{
    self, Alter, AlterConfigs, ClusterAction, Create, Delete, Describe, DescribeConfigs,
    IdempotentWrite, Read, Write,
};
use highwater_types::BrokerId;

use super::Admin;

/// The value of an authorized operations field that was not requested (`Integer.MIN_VALUE`).
pub const OPERATIONS_NOT_REQUESTED: i32 = i32::MIN;

/// All operations on a topic, one bit per Kafka `AclOperation` code
/// (`AclEntry.supportedOperations`).
pub const TOPIC_OPERATIONS: i32 =
    bits(&[Read, Write, Create, Delete, Alter, Describe, DescribeConfigs, AlterConfigs]);

pub const CLUSTER_OPERATIONS: i32 =
    bits(&[Create, Alter, Describe, ClusterAction, DescribeConfigs, AlterConfigs, IdempotentWrite]);

pub const GROUP_OPERATIONS: i32 = bits(&[Read, Delete, Describe, DescribeConfigs, AlterConfigs]);

const fn bits(operations: &[Operation]) -> i32 {
    let mut sum = 0;
    let mut index = 0;
    while index < operations.len() {
        sum |= 1 << operations[index].code();
        index += 1;
    }
    sum
}

impl Admin {
    /// Returns the leadership of a partition. A single node leads it only if its log directory is
    /// online.
    pub fn leadership(&self, partition: &PartitionState) -> PartitionLeadership {
        if self.partitions.deployment.leaders_can_move() {
            return leadership_in_cluster(&self.metadata.image(), partition);
        }
        let node = self.settings.node_id;
        let is_online = self.partitions.placement().is_available(partition.directory_of(node));
        PartitionLeadership::of(partition, |broker| broker == node && is_online)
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
    PartitionLeadership::of(partition, |id| image.broker(id).is_some_and(|broker| !broker.fenced))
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

impl PartitionLeadership {
    fn of(partition: &PartitionState, is_online: impl Fn(BrokerId) -> bool) -> Self {
        let is_led = is_online(partition.leader);
        let replicas = partition.replicas.iter().copied();
        Self {
            state: if is_led { LeaderState::Led } else { LeaderState::NoLeader },
            leader: if is_led { partition.leader } else { NO_LEADER },
            offline_replicas: replicas.filter(|id| !is_online(*id)).collect(),
        }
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
            |node, partition: &PartitionState| PartitionLeadership::of(partition, |id| id == node);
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
        let offline = PartitionLeadership::of(&partition(1, &[1]), |_| false);
        assert_eq!(offline.state, LeaderState::NoLeader);
        assert_eq!(offline.leader, BrokerId::new(-1));
        assert_eq!(offline.offline_replicas, [node]);
    }
}
