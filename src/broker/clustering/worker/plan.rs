//! What a broker must do so that its partitions are those that it should lead. This is a pure
//! function of the image.

use std::collections::BTreeMap;
use std::sync::Arc;

use highwater_metadata::leaders::{LiveBrokers, is_led_by_controller};
use highwater_metadata::{Image, Topic};
use highwater_storage::remote::wal::WalId;
use highwater_types::{BrokerId, PartitionIndex};

pub(super) type Partitions = Vec<(Arc<Topic>, PartitionIndex)>;
/// By their source WALs.
pub(super) type Adoptions = BTreeMap<WalId, Partitions>;

#[derive(Debug, Default)]
pub(super) struct Plan {
    pub(super) adoptions: Adoptions,
    pub(super) releases: Partitions,
    /// This broker is the controller, and leads all partitions of the coordinators.
    pub(super) is_coordinator: bool,
}

impl Plan {
    pub(super) fn of(image: &Image, node: BrokerId) -> Self {
        let live = LiveBrokers::of(image);
        let mut plan = Self { is_coordinator: image.controller() == Some(node), ..Self::default() };
        for topic in image.topics.values() {
            let name = topic.name.as_str();
            for (index, state) in (0..).map(PartitionIndex::new).zip(&topic.partitions) {
                let should_lead = live.desired_leader(name, index, &state.replicas) == Some(node);
                let partition = || (Arc::clone(topic), index);
                match state.source_wal() {
                    Some(source_wal) if should_lead => {
                        plan.adoptions.entry(source_wal).or_default().push(partition())
                    }
                    None if state.leader == node && !should_lead => plan.releases.push(partition()),
                    _ => {}
                }
                plan.is_coordinator &= state.leader == node || !is_led_by_controller(name);
            }
        }
        plan
    }
}
