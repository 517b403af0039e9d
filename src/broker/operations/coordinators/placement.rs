//! Which broker coordinates which shard, and for how long.
//!
//! A broker of a cluster coordinates a shard for a *tenure*: one leader epoch of its partition. A
//! tenure begins when the metadata names this broker, which may be before it has adopted the log.
//! It ends when the metadata names another broker or a later epoch, which is after a hand-over has
//! begun. The shard is *served* in between.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use highwater_broker_partitions::context::Context;
use highwater_broker_partitions::registry::PartitionRegistry;
use highwater_broker_peers::router::Router;
use highwater_coordinator::groups::GroupShard;
use highwater_coordinator::runtime::ShardRef;
use highwater_coordinator::share_state::ShareStates;
use highwater_coordinator::transactions::TransactionShard;
use highwater_env::{self as env, Shutdown};
use highwater_metadata::{Image, MetadataStore, Topic};
use highwater_types::{BrokerId, LeaderEpoch, PartitionIndex, TopicId};
use parking_lot::Mutex;

use super::Coordinators;
use super::shards::{Coordinated, partition_for};

/// How long requests wait for a shard that is not served. It is below the clients' request
/// timeouts. Later ones fail at once, because the log may be damaged.
pub(super) const UNSERVED_WAIT_MAX: Duration = Duration::from_secs(20);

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

#[derive(Debug)]
pub(super) struct Tenure {
    metadata: Arc<MetadataStore>,
    partitions: Arc<PartitionRegistry>,
    router: Arc<Router>,
    shutdown: Shutdown,
    topic: TopicId,
    index: PartitionIndex,
    /// [`LeaderEpoch::NONE`] if this broker did not coordinate the shard.
    pub(super) epoch: LeaderEpoch,
    /// When the current wait ends, on the router's clock.
    deadline: Mutex<Option<Duration>>,
}

impl Tenure {
    /// Returns the tenure that the current metadata has. It has ended already if that is none.
    pub(super) fn of(context: &Context, topic: &str, index: PartitionIndex) -> Self {
        let image = context.metadata.image();
        let topic = image.topic(topic);
        let epoch = topic.and_then(|topic| own_epoch(&context.router, &image, topic, index));
        Self {
            metadata: Arc::clone(&context.metadata),
            partitions: Arc::clone(&context.partitions),
            router: Arc::clone(&context.router),
            shutdown: context.shutdown.clone(),
            topic: topic.map_or(TopicId::ZERO, |topic| topic.id),
            index,
            epoch: epoch.unwrap_or(LeaderEpoch::NONE),
            deadline: Mutex::default(),
        }
    }

    pub(super) fn is_current(&self) -> bool {
        self.topic_if_current(&self.metadata.image()).is_some()
    }

    pub(super) fn is_served(&self) -> bool {
        let image = self.metadata.image();
        self.topic_if_current(&image).is_some_and(|topic| self.partitions.serves(topic, self.index))
    }

    /// Completes when the shard is served, the tenure has ended, or the wait has been too long.
    pub(super) async fn until_settled(&self) {
        let mut images = self.router.metadata_changes();
        let mut arrivals = self.partitions.shard_arrivals();
        let clock = self.router.clock();
        images.mark_unchanged();
        while self.is_current() && !self.is_served() {
            let deadline =
                *self.deadline.lock().get_or_insert_with(|| clock.monotonic() + UNSERVED_WAIT_MAX);
            tokio::select! {
                biased;
                () = self.shutdown.requested() => return,
                () = clock.sleep_until(deadline) => return,
                Ok(()) = images.changed() => {}
                Ok(()) = arrivals.changed() => {}
            }
        }
        *self.deadline.lock() = None;
    }

    fn topic_if_current<'a>(&self, image: &'a Image) -> Option<&'a Topic> {
        let topic = image.topic_by_id(self.topic)?;
        (own_epoch(&self.router, image, topic, self.index)? == self.epoch).then_some(topic.as_ref())
    }
}

/// The leader epoch in which this run of the broker coordinates a shard, if it does.
fn own_epoch(
    router: &Router,
    image: &Image,
    topic: &Topic,
    index: PartitionIndex,
) -> Option<LeaderEpoch> {
    let (broker, epoch) = image.coordinator_of(topic, index)?;
    router.is_this_run(image, broker).then_some(epoch)
}
