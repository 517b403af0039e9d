//! Topics and partitions: `TopicRecord`, `PartitionRecord`, `PartitionChangeRecord`.

use highwater_types::wire::{NoneAs, NoneIfNegative, wire_structs};
use highwater_types::{BrokerId, DirectoryId, LeaderEpoch, PartitionIndex, TopicId};

wire_structs! {
    /// Creates a topic.
    struct TopicRecord {
        name: String,
        topic_id: TopicId,
    }

    /// Creates a partition, or holds its state in a snapshot. Version 1 adds the directories of the
    /// replicas (KIP-858), and version 2 the eligible leader replicas (KIP-966).
    struct PartitionRecord {
        partition: PartitionIndex,
        topic_id: TopicId,
        replicas: Vec<BrokerId>,
        isr: Vec<BrokerId>,
        removing_replicas: Vec<BrokerId>,
        adding_replicas: Vec<BrokerId>,
        leader: BrokerId,
        leader_epoch: LeaderEpoch,
        partition_epoch: i32,
        directories: Vec<DirectoryId> [1..],
    } tagged {
        0 => leader_recovery_state: i8,
        1 => eligible_leader_replicas: Option<Vec<BrokerId>> [2..],
        2 => last_known_elr: Option<Vec<BrokerId>> [2..],
    }

    /// Changes some fields of a partition. `None` leaves a field unchanged. Setting the leader,
    /// even to the same broker, starts a new leader epoch.
    struct PartitionChange {
        partition: PartitionIndex,
        topic_id: TopicId,
    } tagged {
        0 => isr: Option<Vec<BrokerId>>,
        /// −1 for no leader.
        1 => leader: Option<BrokerId> as NoneAs<-2>,
        2 => replicas: Option<Vec<BrokerId>>,
        3 => removing_replicas: Option<Vec<BrokerId>>,
        4 => adding_replicas: Option<Vec<BrokerId>>,
        5 => leader_recovery_state: Option<i8> as NoneIfNegative,
        6 => eligible_leader_replicas: Option<Vec<BrokerId>> [2..],
        7 => last_known_elr: Option<Vec<BrokerId>> [2..],
        8 => directories: Option<Vec<DirectoryId>> [1..],
    }
}
