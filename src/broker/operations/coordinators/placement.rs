//! Which broker coordinates which shard, and the task that follows the changes of that.

use std::collections::BTreeMap;
use std::sync::Arc;

use highwater_coordinator::groups::GroupShard;
use highwater_coordinator::runtime::ShardRef;
use highwater_coordinator::share_state::ShareStates;
use highwater_coordinator::transactions::TransactionShard;
use highwater_env as env;
use highwater_metadata::Image;
use highwater_types::{BrokerId, PartitionIndex};

use super::Coordinators;
use super::shards::{Coordinated, partition_for};

impl Coordinators {
    /// Starts loading every shard that has a log. In a cluster, it goes on to load the shards that
    /// arrive, and to close those that leave.
    pub fn load_shards(self: &Arc<Self>) {
        if !self.partitions.deployment.leaders_can_move() {
            self.load_shards_of::<GroupShard>();
            self.load_shards_of::<TransactionShard>();
            self.load_shards_of::<ShareStates>();
            return;
        }
        let weak = Arc::downgrade(self);
        let shutdown = self.shutdown.clone();
        let mut images = self.router.metadata_changes();
        let mut arrivals = self.partitions.shard_arrivals();
        // Detached: it ends at shutdown.
        drop(env::spawn(async move {
            while let Some(this) = weak.upgrade() {
                this.follow_leadership::<GroupShard>();
                this.follow_leadership::<TransactionShard>();
                this.follow_leadership::<ShareStates>();
                // The waiting task must not keep the broker alive.
                drop(this);
                tokio::select! {
                    biased;
                    () = shutdown.requested() => return,
                    Ok(()) = images.changed() => {}
                    Ok(()) = arrivals.changed() => {}
                }
            }
        }));
    }

    /// Returns the broker that coordinates `key`, and its shard. That is `None` until the internal
    /// topic exists, and while no broker is live.
    pub fn locate<M: Coordinated>(&self, key: &str) -> Option<(BrokerId, ShardRef)> {
        let image = self.metadata.image();
        let shards = image.topic(M::TOPIC)?.partitions.len();
        self.locate_shard::<M>(&image, partition_for(key, shards))
    }

    /// Returns all shards, by the brokers that coordinate them. That is `None` while no broker is
    /// live.
    pub fn shards_by_broker<M: Coordinated>(
        &self,
    ) -> Option<BTreeMap<BrokerId, Vec<PartitionIndex>>> {
        let image = self.metadata.image();
        let mut shards = BTreeMap::<_, Vec<_>>::new();
        for index in all_shards::<M>(&image) {
            let (broker, _) = self.locate_shard::<M>(&image, index)?;
            shards.entry(broker).or_default().push(index);
        }
        Some(shards)
    }

    /// Returns the shards that this broker coordinates, whether or not it serves them.
    pub fn own_shards<M: Coordinated>(&self) -> Vec<PartitionIndex> {
        let shards = self.shards_by_broker::<M>();
        shards.and_then(|mut shards| shards.remove(&self.settings.node_id)).unwrap_or_default()
    }

    pub(super) fn locate_shard<M: Coordinated>(
        &self,
        image: &Image,
        index: PartitionIndex,
    ) -> Option<(BrokerId, ShardRef)> {
        if !self.partitions.deployment.leaders_can_move() {
            return Some((self.settings.node_id, index.into()));
        }
        let (broker, epoch) = image.coordinator_of(image.topic(M::TOPIC)?, index)?;
        Some((broker, ShardRef { index, epoch }))
    }

    fn follow_leadership<M: Coordinated>(&self) {
        M::coordinator(self).follow_leadership(&self.own_shards::<M>());
    }
}

pub(super) fn all_shards<M: Coordinated>(
    image: &Image,
) -> impl Iterator<Item = PartitionIndex> + use<M> {
    let count = image.topic(M::TOPIC).map_or(0, |topic| topic.partitions.len());
    (0..).take(count).map(PartitionIndex::new)
}
