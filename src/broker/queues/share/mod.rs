//! Record delivery to share groups (KIP-932; Kafka's `SharePartitionManager`).
//!
//! - `acquisition` is the state machine of one share-partition.
//! - `partition` guards it with a lock and writes its changes. `driver` is the task of a loaded
//!   share-partition: it loads the state, awaits the writes and runs the timers.
//! - `group` holds the loaded share-partitions and the share sessions of each group.
//! - `sessions` has the share sessions, and `working_set` the partitions that their fetches visit.
//! - `request` serves ShareFetch and ShareAcknowledge, and `fetch` reads and waits for records.
//!   `response` has the errors, and holds the response until it is durable.
//! - `state` reads and changes what the share coordinator stores.
//! - `leadership` protects the records of waiting dead letters at startup, and follows the leader
//!   changes of a cluster. `routed` serves the gateway's members from all of its brokers.
//!
//! Nothing exists here for a group without sessions and loaded share-partitions.
//!
//! Lock order: a group's sessions, one session, the group's share-partitions, one share-partition.

mod acquisition;
mod driver;
mod fetch;
mod group;
mod leadership;
mod partition;
mod request;
mod response;
mod routed;
mod sessions;
mod state;
mod working_set;

use std::collections::HashMap;
use std::sync::{Arc, Weak};
use std::time::Duration;

use highwater_broker_operations::coordinators::Coordinators;
use highwater_broker_operations::data::DataPlane;
use highwater_broker_partitions::context::Context;
use highwater_broker_partitions::delivery_context::Recovering;
use highwater_broker_partitions::persistence::Persistence;
use highwater_broker_partitions::registry::{Lookup, PartitionRegistry};
use highwater_broker_peers::router::Router;
use highwater_coordinator::share_state::SharePartitionKey;
use highwater_env::{ByteBudget, BytePermit, Env, Pool, Shutdown};
use highwater_metadata::leaders::NO_LEADER;
use highwater_metadata::{Image, MetadataStore, PartitionState, Topic};
use highwater_observe::{Health, Metrics};
use highwater_types::{BrokerId, LeaderEpoch, PartitionIndex, TopicId};
use parking_lot::Mutex;
use tokio::sync::Notify;

pub(crate) use self::acquisition::AcquiredRange;
pub use self::acquisition::{
    AcknowledgeError, AcknowledgeType, Acknowledgement, AcquireMode, Failure, RecordStates,
};
pub use self::fetch::ShareFetchLimits;
use self::group::Group;
pub use self::group::ShareGroupStats;
use self::partition::Attachment;
pub use self::request::{ShareFetch, SharePartitionRequest, ShareRequest};
pub use self::response::{
    SharePartitionError, SharePartitionResponse, ShareRequestError, ShareResponse,
};
pub use self::sessions::OwnedSessions;
use self::sessions::SessionSlots;
use self::state::StateStore;
use super::dead_letters::DeadLetters;

/// The least time between two searches of all share-partitions for unused ones.
const ROOM_SEARCH_INTERVAL: Duration = Duration::from_millis(100);

/// A partition as share requests identify it.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct TopicIdPartition {
    pub topic_id: TopicId,
    pub partition: PartitionIndex,
}

impl From<&SharePartitionKey> for TopicIdPartition {
    fn from(key: &SharePartitionKey) -> Self {
        Self { topic_id: key.topic_id, partition: key.partition }
    }
}

/// Delivers the records of the partitions that this broker leads to share groups.
#[derive(Debug)]
pub struct ShareDelivery {
    env: Env,
    node_id: BrokerId,
    metadata: Arc<MetadataStore>,
    partitions: Arc<PartitionRegistry>,
    coordinators: Arc<Coordinators>,
    pub states: Arc<StateStore>,
    data_plane: Arc<DataPlane>,
    dead_letters: Arc<DeadLetters>,
    /// The pool for sessions and share-partitions.
    memory: Arc<ByteBudget>,
    next_search_for_room: Mutex<Duration>,
    metrics: Arc<Metrics>,
    health: Arc<Health>,
    shutdown: Shutdown,
    /// Requested before the broker closes its connections, which is earlier than `shutdown`.
    pub stopping: Shutdown,
    /// A group is owned by its sessions and share-partitions, and removes itself.
    groups: Mutex<HashMap<Arc<str>, Weak<Group>>>,
    session_slots: Arc<SessionSlots>,
    /// When this broker started, or last gained a partition. Restored back-offs count from here, so
    /// that a share-partition that was unloaded as idle does not repeat them.
    leading_since: Mutex<Duration>,
    persistence: Arc<dyn Persistence>,
    router: Arc<Router>,
    /// Set if other brokers can lead partitions.
    relay: Option<Arc<routed::Relay>>,
    /// In a cluster, asks for a search for unwritten dead letters.
    dead_letters_missed: Arc<Notify>,
    /// Taken when a partition is gained, and handed to the next search.
    adopted: Mutex<Option<Recovering>>,
}

impl ShareDelivery {
    pub fn new(
        context: &Context,
        coordinators: &Arc<Coordinators>,
        data_plane: &Arc<DataPlane>,
        dead_letters: &Arc<DeadLetters>,
    ) -> Arc<Self> {
        let Context { env, metadata, partitions, budget, metrics, shutdown, .. } = context.clone();
        let this = Arc::new_cyclic(|this| Self {
            leading_since: Mutex::new(env.clock.monotonic()),
            env,
            node_id: context.settings.node_id,
            metadata,
            partitions,
            coordinators: Arc::clone(coordinators),
            states: StateStore::new(context, coordinators, Weak::clone(this)),
            data_plane: Arc::clone(data_plane),
            dead_letters: Arc::clone(dead_letters),
            memory: budget.pool(Pool::ShareDelivery),
            next_search_for_room: Mutex::default(),
            health: Arc::clone(&context.health),
            metrics,
            shutdown,
            stopping: Shutdown::default(),
            groups: Mutex::default(),
            session_slots: Arc::default(),
            persistence: Arc::clone(&context.persistence),
            router: Arc::clone(&context.router),
            relay: (context.partitions.deployment.leaders_can_move())
                .then(|| routed::Relay::new(&context.router, &budget)),
            dead_letters_missed: Arc::default(),
            adopted: Mutex::default(),
        });
        if this.persistence.can_be_deposed() {
            this.follow_leadership(Arc::clone(context.router.clock()));
        }
        this
    }

    /// Returns the groups that have a session or a loaded share-partition, ordered by name.
    pub fn stats(&self) -> Vec<ShareGroupStats> {
        let mut stats: Vec<_> = self.all_groups().iter().map(|group| group.stats()).collect();
        stats.sort_unstable_by(|a, b| a.group.cmp(&b.group));
        stats
    }

    /// Dropping a group takes the lock, so no caller may iterate under it.
    fn all_groups(&self) -> Vec<Arc<Group>> {
        self.groups.lock().values().filter_map(Weak::upgrade).collect()
    }

    fn find_group(&self, name: &str) -> Option<Arc<Group>> {
        self.groups.lock().get(name).and_then(Weak::upgrade)
    }

    fn find_or_add_group(self: &Arc<Self>, name: &str) -> Arc<Group> {
        let mut groups = self.groups.lock();
        groups.get(name).and_then(Weak::upgrade).unwrap_or_else(|| {
            let group = Arc::new(Group::new(Arc::clone(self), name));
            groups.insert(Arc::clone(&group.name), Arc::downgrade(&group));
            group
        })
    }

    /// Loads a share-partition without waiting for a fetch. It stays loaded until its dead letters
    /// are written. If there is no memory for it, the next fetch loads it.
    fn load_without_fetch(self: &Arc<Self>, key: &SharePartitionKey) -> Option<Attachment> {
        let id = TopicIdPartition::from(key);
        let leader_epoch = id.state(&self.metadata.image())?.leader_epoch;
        if self.has_moved(id) {
            return None;
        }
        self.find_or_add_group(&key.group).attach(id, leader_epoch).ok()
    }

    fn try_grow(&self, permit: &mut BytePermit, bytes: usize) -> bool {
        permit.try_grow(bytes) || (self.make_room() && permit.try_grow(bytes))
    }

    fn repay_overdraft(&self) {
        if self.memory.is_overdrawn() {
            self.make_room();
        }
    }

    /// Unloads the share-partitions that nobody uses. Returns false if that has freed nothing.
    fn make_room(&self) -> bool {
        let now = self.env.clock.monotonic();
        let mut next_search = self.next_search_for_room.lock();
        if now < *next_search {
            return false;
        }
        *next_search = now + ROOM_SEARCH_INTERVAL;
        drop(next_search);
        let mut has_freed = false;
        for partition in self.all_groups().iter().flat_map(|group| group.loaded_partitions()) {
            has_freed |= partition.unload_if_unused();
        }
        if !has_freed {
            self.memory.report_refusal();
        }
        has_freed
    }
}

/// Tells whether the caller may read the topic with this name.
pub(crate) type MayRead = Arc<dyn Fn(&str) -> bool + Send + Sync>;

/// Finds the partitions that one request names, and checks the caller's right to them.
struct Resolver<'a> {
    delivery: &'a ShareDelivery,
    image: Arc<Image>,
    may_read: &'a dyn Fn(&str) -> bool,
}

impl<'a> Resolver<'a> {
    fn new(delivery: &'a ShareDelivery, may_read: &'a dyn Fn(&str) -> bool) -> Self {
        Self { delivery, image: delivery.metadata.image(), may_read }
    }

    /// Returns the partition's log and leader epoch.
    fn resolve(&self, id: TopicIdPartition) -> Result<(Lookup, LeaderEpoch), SharePartitionError> {
        let (topic, state) = self.find(id)?;
        match self.delivery.partitions.find(topic, id.partition) {
            log if log.lacks_leader() => Err(SharePartitionError::NotLeader),
            log => Ok((log, state.leader_epoch)),
        }
    }

    /// Returns the broker of the cluster that leads the partition.
    fn leader(&self, id: TopicIdPartition) -> Result<BrokerId, SharePartitionError> {
        match self.find(id)?.1.leader {
            NO_LEADER => Err(SharePartitionError::NotLeader),
            leader => Ok(leader),
        }
    }

    fn find(&self, id: TopicIdPartition) -> Result<(&Topic, &PartitionState), SharePartitionError> {
        let topic = self.image.topic_by_id(id.topic_id);
        let topic = topic.ok_or(SharePartitionError::UnknownTopicId)?;
        if !(self.may_read)(topic.name.as_str()) {
            return Err(SharePartitionError::Denied);
        }
        let state = topic.partition(id.partition).ok_or(SharePartitionError::UnknownPartition)?;
        Ok((topic, state))
    }
}
