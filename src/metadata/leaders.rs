//! Which broker of a cluster should lead a partition (`docs/internals/decisions/27-cluster.md`).
//! These are pure functions of the image, so all brokers agree without an election.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use highwater_storage::remote::wal::WalId;
use highwater_types::{BrokerId, LeaderEpoch, PartitionIndex};
use twox_hash::XxHash3_64;

use super::image::{Image, PartitionState, Topic, is_placeholder};
use super::records::RegisterBroker;

pub const NO_LEADER: BrokerId = BrokerId::new(-1);

pub const SCHEMAS_TOPIC: &str = "_schemas";

/// Each partition of these topics is a shard of a coordinator.
const COORDINATOR_TOPICS: [&str; 3] =
    ["__consumer_offsets", "__transaction_state", "__share_group_state"];

const GATEWAY_TOPICS: [&str; 2] = ["__gateway_transactions", SCHEMAS_TOPIC];

pub fn is_coordinator_topic(topic: &str) -> bool {
    COORDINATOR_TOPICS.contains(&topic)
}

/// False for the topics of the coordinators and of the gateway.
pub fn is_user_topic(topic: &str) -> bool {
    !is_coordinator_topic(topic) && !GATEWAY_TOPICS.contains(&topic)
}

/// True for a topic whose partitions the controller leads, whatever their replicas are.
pub fn is_led_by_controller(topic: &str) -> bool {
    GATEWAY_TOPICS.contains(&topic)
}

/// The brokers that are registered and not fenced.
#[derive(Clone, Debug, Default)]
pub struct LiveBrokers {
    brokers: BTreeMap<BrokerId, Arc<RegisterBroker>>,
    /// Those that are not stopping, or else all.
    candidates: BTreeSet<BrokerId>,
    controller: Option<BrokerId>,
}

impl LiveBrokers {
    pub fn of(image: &Image) -> Self {
        let mut brokers = image.brokers.as_ref().clone();
        brokers.retain(|_, broker| !broker.fenced);
        let staying = brokers.values().filter(|broker| !broker.in_controlled_shutdown);
        let mut candidates = BTreeSet::from_iter(staying.map(|broker| broker.broker_id));
        if candidates.is_empty() {
            candidates.extend(brokers.keys());
        }
        Self { brokers, candidates, controller: image.controller() }
    }

    /// Ordered by id.
    pub fn iter(&self) -> impl Iterator<Item = &Arc<RegisterBroker>> {
        self.brokers.values()
    }

    /// The broker that should lead a partition; `None` if no broker is live.
    pub fn desired_leader(
        &self,
        topic: &str,
        index: PartitionIndex,
        replicas: &[BrokerId],
    ) -> Option<BrokerId> {
        if is_led_by_controller(topic) {
            return self.controller;
        }
        let replica = replicas.iter().copied().find(|id| self.candidates.contains(id));
        // Rendezvous hashing, so that a change of the brokers moves few of these partitions.
        let weight = |id: &BrokerId| {
            let seed = u64::from(id.get().cast_unsigned()) << 32;
            XxHash3_64::oneshot_with_seed(
                seed | u64::from(index.get().cast_unsigned()),
                topic.as_bytes(),
            )
        };
        replica.or_else(|| self.candidates.iter().copied().max_by_key(weight))
    }
}

impl Image {
    /// The oldest live broker of a cluster. It stays the controller until it is fenced.
    pub fn controller(&self) -> Option<BrokerId> {
        let live = self.brokers.values().filter(|broker| !broker.fenced);
        live.min_by_key(|broker| broker.broker_epoch).map(|broker| broker.broker_id)
    }

    /// In a cluster, the broker that coordinates a shard, and the leader epoch in which it does. A
    /// partition without a leader counts for the broker that will adopt it. Kafka also names a
    /// successor at once, and librdkafka gives up its search after three failures.
    pub fn coordinator_of(
        &self,
        topic: &Topic,
        shard: PartitionIndex,
    ) -> Option<(BrokerId, LeaderEpoch)> {
        let state = topic.partition(shard)?;
        if state.leader != NO_LEADER {
            return Some((state.leader, state.leader_epoch));
        }
        let live = LiveBrokers::of(self);
        let adopter = live.desired_leader(topic.name.as_str(), shard, &state.replicas)?;
        Some((adopter, LeaderEpoch::new(state.leader_epoch.get().saturating_add(1))))
    }
}

impl RegisterBroker {
    /// In a cluster, the write-ahead log of the incarnation that registered.
    pub fn wal(&self) -> WalId {
        self.incarnation_id.into()
    }
}

impl PartitionState {
    /// In a cluster, the write-ahead log that holds a partition while it has no leader.
    pub fn source_wal(&self) -> Option<WalId> {
        let directory = self.directories.first()?;
        (self.leader == NO_LEADER && !is_placeholder(*directory)).then(|| WalId::from(*directory))
    }
}
