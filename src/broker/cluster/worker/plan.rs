//! What a broker must do so that its partitions are those that it should lead. These are pure
//! functions of the image.

use std::collections::{BTreeMap, HashSet};
use std::sync::Arc;

use highwater_metadata::leaders::{LiveBrokers, is_led_by_controller};
use highwater_metadata::{Image, Topic};
use highwater_storage::remote::wal::{LogId, WalId};
use highwater_types::{BrokerId, PartitionIndex};

pub(super) type Partitions = Vec<(Arc<Topic>, PartitionIndex)>;
/// By their source WALs.
pub(super) type Adoptions = BTreeMap<WalId, Partitions>;

#[derive(Debug, Default)]
pub(super) struct Plan {
    /// The partitions to request from running brokers, by the write-ahead logs of those.
    pub(super) hand_overs: Adoptions,
    /// This broker is the controller, and leads all partitions of the controller's topics.
    pub(super) is_controller: bool,
}

impl Plan {
    pub(super) fn of(image: &Image, node: BrokerId) -> Self {
        let live = LiveBrokers::of(image);
        let mut plan = Self { is_controller: image.controller() == Some(node), ..Self::default() };
        let is_staying = image.broker(node).is_some_and(|broker| !broker.in_controlled_shutdown);
        for topic in image.topics.values() {
            let name = topic.name.as_str();
            for (index, state) in (0..).map(PartitionIndex::new).zip(&topic.partitions) {
                if is_staying
                    && state.leader != node
                    && live.desired_leader(name, index, &state.replicas) == Some(node)
                    && let Some(leader) = image.broker(state.leader)
                {
                    let partitions = plan.hand_overs.entry(leader.wal()).or_default();
                    partitions.push((Arc::clone(topic), index));
                }
                plan.is_controller &= state.leader == node || !is_led_by_controller(name);
            }
        }
        plan
    }
}

/// The partitions without a leader that `node` should lead.
pub(super) fn failovers(image: &Image, node: BrokerId) -> Adoptions {
    let live = LiveBrokers::of(image);
    let mut adoptions = Adoptions::new();
    for topic in image.topics.values() {
        for (index, state) in (0..).map(PartitionIndex::new).zip(&topic.partitions) {
            if let Some(source_wal) = state.source_wal()
                && live.desired_leader(topic.name.as_str(), index, &state.replicas) == Some(node)
            {
                adoptions.entry(source_wal).or_default().push((Arc::clone(topic), index));
            }
        }
    }
    adoptions
}

pub(super) fn log_ids(partitions: &Partitions) -> HashSet<LogId> {
    partitions.iter().map(|(topic, index)| (topic.id, *index)).collect()
}
