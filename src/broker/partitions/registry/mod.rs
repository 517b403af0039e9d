//! The partition registry (Kafka's `LogManager`): looks up partitions, opens their logs on first
//! use, and keeps them consistent with the metadata image.
//!
//! The image defines which partitions exist; the registry holds those used since startup. Creating
//! a topic therefore needs no action here. Deleting one closes its logs and renames their
//! directories for removal.
//!
//! - `open`, `create`, `parallel`, `recovery_progress`: opening and creating logs.
//! - `closed`: what is known about a partition without opening or creating its log.
//! - `handover`: partitions that other brokers lead, and that come and go.
//! - `downloads`: waiting for remote segments.
//! - `placement`: which log directory holds which partition.
//! - `checkpoints`: collects and writes the offset checkpoints.
//! - `remove`, `stray`: deleted topics and unknown directories.
//! - `transactions`: the open transactions of logs that were just opened, or deleted.
//! - `truncation`: closes, truncates and reopens the log of a mirrored partition.
//! - `missing`, `lost_directories`: lost logs and log directories.

mod checkpoints;
mod closed;
mod create;
mod downloads;
mod handover;
pub mod lost_directories;
mod missing;
mod open;
mod parallel;
mod placement;
mod recovery_progress;
mod remove;
pub mod stray;
pub mod transactions;
mod truncation;

use std::collections::{BTreeSet, HashMap};
use std::sync::Arc;
use std::sync::atomic::Ordering;

use highwater_config::{
    BrokerSettings, CleanerSettings, Delivery, Durability, SchemaValidation, Tiering,
    adjust_for_lowered_delay, mirror,
};
use highwater_env::ByteBudget;
use highwater_log::TailPool;
use highwater_metadata::{ConfigResource, Image, MetadataStore, Topic};
use highwater_observe::Health;
use highwater_storage::remote::RemoteStorage;
use highwater_storage::remote::wal::LogId;
use highwater_types::lag::LogRange;
use highwater_types::{LeaderEpoch, PartitionIndex, Timestamp, TopicId, TopicPartition, Uuid};
use parking_lot::{Mutex, RwLock, RwLockReadGuard};
use tokio::sync::{Notify, watch};

pub use self::closed::{Readable, StoredLog, size_on_disk};
pub use self::missing::MissingLog;
pub use self::open::OpenPartitionError;
use self::open::Rejection;
pub use self::placement::Placement;
pub(crate) use self::remove::remove_deleted_directory;
use self::stray::VacatedNames;
pub use self::transactions::RecoveredTransaction;
use self::transactions::{OrphanedTransactions, RecoveredTransactions};
use crate::delivery_context::DeliveryContext;
use crate::deployment::Deployment;
use crate::dynamic_config::DynamicConfig;
use crate::internal_topics::{is_internal, topic_settings};
use crate::log_dir::LogDir;
use crate::partition::{Partition, PartitionListener, Slot, TopicPartitions, TopicPolicy};
use crate::scheduler::{Job, Scheduler};

#[derive(Debug)]
pub struct PartitionRegistry {
    topics: RwLock<HashMap<TopicId, Arc<TopicPartitions>>>,
    metadata: Arc<MetadataStore>,
    placement: Placement,
    scheduler: Arc<Scheduler>,
    listener: Arc<dyn PartitionListener>,
    pub delivery_context: Arc<DeliveryContext>,
    tail_pool: Arc<TailPool>,
    settings: Arc<BrokerSettings>,
    dynamic_config: Arc<DynamicConfig>,
    budget: Arc<ByteBudget>,
    health: Arc<Health>,
    remote_storage: Option<Arc<RemoteStorage>>,
    /// When to next check each unopened log for retention. Cleared when configs may have changed.
    next_retention_check: Mutex<HashMap<TopicPartition, Timestamp>>,
    updating_policy: Mutex<()>,
    /// Notified when the topics or configs in the metadata change, and again when a topic in use
    /// has got its new policy.
    pub topics_changed: Arc<Notify>,
    /// The unopened logs that have already been checked for cleaning. Cleared when configs may have
    /// changed.
    checked_for_cleaning: Mutex<BTreeSet<TopicPartition>>,
    pub deployment: Deployment,
    pub orphaned_transactions: OrphanedTransactions,
    vacated: VacatedNames,
    pub recovered_transactions: RecoveredTransactions,
    /// In a cluster, set once this broker serves the partitions of the controller.
    is_controller: watch::Sender<bool>,
    shard_arrivals: watch::Sender<()>,
    /// Read-locked while a log is being opened or removed, and write-locked by shutdown.
    closed: RwLock<bool>,
}

highwater_env::thread_safe! { PartitionRegistry {
    topics, metadata, placement, scheduler, listener, delivery_context, tail_pool, settings,
    dynamic_config, budget, health, remote_storage, next_retention_check, checked_for_cleaning,
    updating_policy, topics_changed, orphaned_transactions, recovered_transactions,
    is_controller, shard_arrivals, deployment, vacated, closed,
}}

#[derive(Debug)]
pub struct NewRegistry {
    pub metadata: Arc<MetadataStore>,
    /// The log directories and the partitions found in them.
    pub placement: Placement,
    pub scheduler: Arc<Scheduler>,
    pub listener: Arc<dyn PartitionListener>,
    pub delivery_context: Arc<DeliveryContext>,
    /// The memory for the tail caches of all logs.
    pub tail_pool: Arc<TailPool>,
    /// The static config.
    pub settings: Arc<BrokerSettings>,
    pub dynamic_config: Arc<DynamicConfig>,
    pub budget: Arc<ByteBudget>,
    /// Where offline partitions are reported.
    pub health: Arc<Health>,
    pub remote_storage: Option<Arc<RemoteStorage>>,
}

#[derive(Clone, Debug)]
pub enum Lookup {
    Open(Arc<Partition>),
    /// Its log must be opened first, with [`ClosedPartition::ensure_open`] on a blocking thread.
    Closed(ClosedPartition),
    /// The topic or partition does not exist.
    Unknown,
}

#[derive(Clone, Debug)]
pub struct ClosedPartition {
    registry: Arc<PartitionRegistry>,
    topic: Arc<TopicPartitions>,
    slot: Arc<Slot>,
    leader_epoch: LeaderEpoch,
    /// Why this request may not use the log, regardless of the log's state.
    rejection: Option<Rejection>,
}

impl Lookup {
    /// Returns true if this node does not lead the partition (NOT_LEADER_OR_FOLLOWER).
    pub fn lacks_leader(&self) -> bool {
        matches!(self, Self::Closed(closed) if closed.lacks_leader())
    }

    /// Opens the log, but creates none. Returns `None` if the partition has no log yet. Blocks.
    pub fn open_existing(self) -> Result<Option<Arc<Partition>>, OpenPartitionError> {
        match self {
            Self::Open(partition) => Ok(Some(partition)),
            Self::Closed(closed) => match closed.readable() {
                Readable::Open(partition) => Ok(Some(partition)),
                Readable::NoLog(_) => Ok(None),
                Readable::OnDisk => closed.ensure_open().map(Some),
                Readable::Removed => Err(OpenPartitionError::Removed),
            },
            Self::Unknown => Err(OpenPartitionError::Removed),
        }
    }

    /// The topic of the partition, without opening its log.
    pub fn topic(&self) -> Option<&Arc<TopicPartitions>> {
        match self {
            Self::Open(partition) => Some(partition.topic()),
            Self::Closed(closed) => Some(&closed.topic),
            Self::Unknown => None,
        }
    }

    pub fn log_id(&self) -> Option<LogId> {
        match self {
            Self::Open(partition) => Some(partition.log_id()),
            Self::Closed(closed) => Some(closed.log_id()),
            Self::Unknown => None,
        }
    }

    pub fn as_open(&self) -> Option<&Arc<Partition>> {
        if let Self::Open(partition) = self { Some(partition) } else { None }
    }

    /// Opens the log if necessary. An unknown partition counts as removed. Blocks.
    pub fn ensure_open(&self) -> Result<Arc<Partition>, OpenPartitionError> {
        match self {
            Self::Open(partition) => Ok(Arc::clone(partition)),
            Self::Closed(closed) => closed.ensure_open(),
            Self::Unknown => Err(OpenPartitionError::Removed),
        }
    }

    /// The log start offset and the high watermark, if they are known without opening the log.
    pub fn known_range(&self) -> Option<LogRange> {
        match self {
            Self::Open(open) if !open.is_retired() => {
                let offsets = open.offsets();
                Some((offsets.view.log_start, offsets.high_watermark))
            }
            Self::Closed(closed) => {
                let end = closed.checkpointed_high_watermark()?;
                Some((closed.checkpointed_log_start_offset().min(end), end))
            }
            Self::Open(_) | Self::Unknown => None,
        }
    }
}

impl PartitionRegistry {
    pub fn new(args: NewRegistry) -> Arc<Self> {
        let deployment = Deployment::of(&args.metadata, args.remote_storage.as_deref());
        Arc::new(Self {
            topics: RwLock::default(),
            is_controller: watch::Sender::new(!deployment.leaders_can_move()),
            shard_arrivals: watch::Sender::new(()),
            deployment,
            metadata: args.metadata,
            placement: args.placement,
            scheduler: args.scheduler,
            listener: args.listener,
            delivery_context: args.delivery_context,
            tail_pool: args.tail_pool,
            settings: args.settings,
            dynamic_config: args.dynamic_config,
            budget: args.budget,
            health: args.health,
            remote_storage: args.remote_storage,
            next_retention_check: Mutex::default(),
            updating_policy: Mutex::new(()),
            topics_changed: Arc::default(),
            checked_for_cleaning: Mutex::default(),
            orphaned_transactions: OrphanedTransactions::default(),
            vacated: VacatedNames::default(),
            recovered_transactions: RecoveredTransactions::default(),
            closed: RwLock::new(false),
        })
    }

    /// Prevents any further log from being opened or removed, and waits for those in progress.
    /// Blocks.
    pub fn close(&self) {
        *self.closed.write() = true;
    }

    /// Returns a guard that delays [`Self::close`], or `None` once closing has started. Never
    /// blocks.
    fn enter(&self) -> Option<RwLockReadGuard<'_, bool>> {
        self.closed.try_read().filter(|closed| !**closed)
    }

    /// Returns the log directories that were usable at startup.
    pub fn directories(&self) -> &[Arc<LogDir>] {
        self.placement.directories()
    }

    pub fn placement(&self) -> &Placement {
        &self.placement
    }

    pub fn remote_storage(&self) -> Option<&Arc<RemoteStorage>> {
        self.remote_storage.as_ref()
    }

    /// Must follow the deletion of records that need not have been tiered.
    pub fn note_deleted_records(&self) {
        self.remote_storage.iter().for_each(|storage| storage.note_deleted_records());
    }

    pub fn tail_bytes(&self) -> usize {
        self.tail_pool.held_bytes()
    }

    /// Frees the chunks that no tail cache uses.
    pub fn trim_tail_pool(&self) {
        self.tail_pool.trim();
    }

    pub fn producer_memory(&self) -> &Arc<highwater_log::ProducerMemory> {
        self.tail_pool.producer_memory()
    }

    /// Looks up a partition of a topic taken from a metadata image. A partition that this node does
    /// not lead is returned as [`Lookup::Closed`] and cannot be opened.
    pub fn find(self: &Arc<Self>, topic: &Topic, index: PartitionIndex) -> Lookup {
        let is_led =
            topic.partition(index).is_some_and(|state| state.leader == self.settings.node_id);
        self.lookup(topic, index, (!is_led).then_some(Rejection::NotLeader))
    }

    /// Looks up a partition by topic name in the current metadata image.
    pub fn find_by_name(self: &Arc<Self>, topic: &str, index: PartitionIndex) -> Lookup {
        self.metadata.image().topic(topic).map_or(Lookup::Unknown, |topic| self.find(topic, index))
    }

    pub fn has_fsync_durability(self: &Arc<Self>, topic: &str, index: PartitionIndex) -> bool {
        let lookup = self.find_by_name(topic, index);
        lookup.topic().is_some_and(|topic| topic.policy().settings.durability == Durability::Fsync)
    }

    /// Looks up a partition by topic id in the current metadata image.
    pub fn find_by_id(self: &Arc<Self>, topic: TopicId, index: PartitionIndex) -> Lookup {
        self.metadata
            .image()
            .topic_by_id(topic)
            .map_or(Lookup::Unknown, |topic| self.find(topic, index))
    }

    /// Like [`Self::find`], but ignores leadership. Used for recovery and retention.
    pub fn find_replica(self: &Arc<Self>, topic: &Topic, index: PartitionIndex) -> Lookup {
        self.lookup(topic, index, None)
    }

    fn lookup(
        self: &Arc<Self>,
        topic: &Topic,
        index: PartitionIndex,
        rejection: Option<Rejection>,
    ) -> Lookup {
        let Some(state) = topic.partition(index) else { return Lookup::Unknown };
        let Some(partitions) = self.partitions_of(topic) else { return Lookup::Unknown };
        if rejection.is_none()
            && let Some(partition) = partitions.open_partition(index)
        {
            return Lookup::Open(partition);
        }
        if partitions.slot(index).is_none() {
            self.grow(&partitions, topic);
        }
        let Some(slot) = partitions.slot(index) else { return Lookup::Unknown };
        let is_withheld = slot.is_withheld.load(Ordering::Acquire);
        Lookup::Closed(ClosedPartition {
            registry: Arc::clone(self),
            topic: partitions,
            leader_epoch: state.leader_epoch,
            rejection: if is_withheld { Some(Rejection::NotLeader) } else { rejection },
            slot,
        })
    }

    /// Returns true if the partition has a directory, or may have one in an unavailable log
    /// directory. A partition of a new topic has none until its log is first used.
    pub fn holds(&self, topic: &Topic, index: PartitionIndex) -> bool {
        let open = self.topics.read().get(&topic.id).and_then(|topic| topic.open_partition(index));
        let assigned = || topic.partition(index)?.directory_of(self.settings.node_id);
        open.is_some()
            || self.placement.found(&topic.name, index).is_some()
            || !self.deployment.disk_is_cache() && !self.placement.is_available(assigned())
    }

    /// Returns the partitions of an internal topic that have a log, and that this broker serves.
    pub fn shards_on_disk(self: &Arc<Self>, image: &Image, topic: &str) -> Vec<PartitionIndex> {
        let Some(topic) = image.topic(topic) else { return Vec::new() };
        let is_served = |index| !self.deployment.leaders_can_move() || self.serves(topic, index);
        let all = (0..).take(topic.partitions.len()).map(PartitionIndex::new);
        all.filter(|index| self.holds(topic, *index) && is_served(*index)).collect()
    }

    /// Returns the partitions that are stored in `directory`, whether or not they are open.
    pub fn found_in(&self, directory: &Arc<LogDir>) -> BTreeSet<TopicPartition> {
        let stored = self.placement.stored_partitions().into_iter();
        let found = stored.filter(|(_, location)| Arc::ptr_eq(location, directory));
        found.map(|(name, _)| name).collect()
    }

    pub fn unopened(self: &Arc<Self>, directory: &Arc<LogDir>) -> Vec<ClosedPartition> {
        // In a cluster, such a log is being adopted or released.
        if self.deployment.leaders_can_move() {
            return Vec::new();
        }
        let image = self.metadata.image();
        let mut unopened = Vec::new();
        for name in &self.found_in(directory) {
            if let Some(topic) = image.topic(name.topic.as_str())
                && let Lookup::Closed(closed) = self.find_replica(topic, name.partition)
            {
                unopened.push(closed);
            }
        }
        unopened
    }

    /// Returns every topic used since startup.
    pub fn topics(&self) -> Vec<Arc<TopicPartitions>> {
        self.topics.read().values().cloned().collect()
    }

    pub fn open_partitions(&self) -> Vec<Arc<Partition>> {
        self.topics().iter().flat_map(|topic| topic.open_partitions()).collect()
    }

    /// Returns the open partitions in `directory`. Each partition's directory is checked when the
    /// iterator reaches it.
    pub fn open_in(&self, directory: &Arc<LogDir>) -> impl Iterator<Item = Arc<Partition>> {
        self.open_partitions().into_iter().filter(|open| Arc::ptr_eq(&open.directory(), directory))
    }

    /// Updates topic configs and leader epochs from the current metadata image, and removes the
    /// topics that it no longer contains. Blocks.
    pub fn apply_image(&self) {
        let Some(_in_use) = self.enter() else { return };
        self.next_retention_check.lock().clear();
        self.checked_for_cleaning.lock().clear();
        // Each list is older than the image that it is compared with. Otherwise a topic that has
        // been created meanwhile would pass for a deleted one.
        let in_use = self.topics();
        let image = self.metadata.image();
        for partitions in in_use {
            match image.topic_by_id(partitions.id) {
                Some(topic) => self.refresh(topic, &partitions),
                None => self.remove(&partitions),
            }
        }
        let mut deleted = self.placement.stored_names();
        let image = self.metadata.image();
        deleted.retain(|name| image.topic(name.topic.as_str()).is_none());
        // The ids of these topics are no longer known. No topic has the zero id.
        self.remove_unused(Uuid::ZERO, deleted);
    }

    /// Returns the topics in use that differ between two images.
    pub(crate) fn changed_topics(&self, old: &Image, new: &Image) -> Vec<Arc<Topic>> {
        let mut changed = Vec::new();
        for partitions in self.topics() {
            let before = old.topic_by_id(partitions.id);
            let after = new.topic_by_id(partitions.id);
            let resource = ConfigResource::Topic(partitions.name.clone());
            let is_same = before.map(Arc::as_ptr) == after.map(Arc::as_ptr)
                && old.configs.get(&resource) == new.configs.get(&resource);
            if !is_same {
                changed.extend(after.or(before).cloned());
            }
        }
        changed
    }

    /// Like [`Self::apply_image`], for these topics only. Blocks.
    pub fn apply_topics(&self, topics: &[Arc<Topic>]) {
        let Some(_in_use) = self.enter() else { return };
        let image = self.metadata.image();
        for topic in topics {
            let indexes = (0..).map(PartitionIndex::new).take(topic.partitions.len());
            let names =
                indexes.map(|partition| TopicPartition { topic: topic.name.clone(), partition });
            let in_use = self.topics.read().get(&topic.id).cloned();
            match (image.topic_by_id(topic.id), in_use) {
                (Some(topic), Some(partitions)) => {
                    self.refresh(topic, &partitions);
                    names.for_each(|name| self.forget_checks(&name));
                }
                // Its former retention is not known, and may have been lowered to free space.
                (Some(_), None) if self.directories().iter().any(|dir| dir.is_short_of_space()) => {
                    self.scheduler.schedule(0, Job::RetentionOfTopic(topic.id));
                }
                (Some(_), None) => {}
                (None, Some(partitions)) => self.remove(&partitions),
                (None, None) => self.remove_unused(topic.id, names.collect()),
            }
        }
    }

    /// Makes retention and the cleaner check an unopened log again.
    pub(crate) fn forget_checks(&self, name: &TopicPartition) {
        self.next_retention_check.lock().remove(name);
        self.checked_for_cleaning.lock().remove(name);
    }

    pub fn cleaner_settings(&self) -> CleanerSettings {
        self.dynamic_config.get().cleaner
    }

    /// Resolves a topic's config: its overrides on top of the broker's.
    pub fn policy_of(&self, image: &Image, topic: &Topic) -> TopicPolicy {
        let broker = image.overrides(&ConfigResource::Broker(self.settings.node_id));
        let cluster = image.overrides(&ConfigResource::ClusterDefault);
        let overrides = image.overrides(&ConfigResource::Topic(topic.name.clone()));
        let layers = self.settings.layers(&broker, &cluster);
        let mut settings = topic_settings(&topic.name, layers, &overrides);
        if self.deployment.disk_is_cache() {
            // Every response waits for the write-ahead log.
            settings.durability = Durability::Fsync;
            settings.flush_messages = 1;
        }
        // A coordinator's log is always delivered as it is.
        let is_ordinary = !is_internal(topic.name.as_str());
        let delivery = if is_ordinary { Delivery::of(&overrides) } else { Delivery::Immediate };
        let schemas = if is_ordinary { SchemaValidation::of(&overrides) } else { None };
        let now = self.delivery_context.clock.expiry_time();
        let valid_until = adjust_for_lowered_delay(&overrides, &mut settings, now);
        let is_read_only = mirror::is_read_only(&overrides);
        if is_read_only {
            // The log start offset follows the source's instead.
            settings.retention_ms = -1;
            settings.retention_bytes = -1;
        }
        let policy =
            TopicPolicy::new(settings, delivery, schemas, self.settings.validation, &self.budget);
        TopicPolicy { tiering: self.tiering_of(image, topic), is_read_only, valid_until, ..policy }
    }

    /// The topic's configs count only on a single node with a store, and not for a coordinator.
    pub(crate) fn tiering_of(&self, image: &Image, topic: &Topic) -> Tiering {
        if self.deployment.disk_is_cache() {
            return Tiering::IN_CLUSTER;
        }
        if self.remote_storage.is_none() || is_internal(topic.name.as_str()) {
            return Tiering::Off;
        }
        let broker = image.overrides(&ConfigResource::Broker(self.settings.node_id));
        let cluster = image.overrides(&ConfigResource::ClusterDefault);
        let overrides = image.overrides(&ConfigResource::Topic(topic.name.clone()));
        Tiering::resolve(self.settings.layers(&broker, &cluster), &overrides)
    }

    /// Returns the config of a topic that scheduled records are to be fired into, or why they
    /// cannot be.
    pub fn target_policy(&self, topic: &Topic) -> Result<Arc<TopicPolicy>, &'static str> {
        let policy =
            Arc::clone(&self.partitions_of(topic).ok_or("the topic does not exist")?.policy());
        match policy.delivery.schedule() {
            _ if is_internal(topic.name.as_str()) => Err("the topic is internal"),
            _ if policy.is_read_only => Err("the topic is a read-only mirror"),
            Some(_) => Err("the topic is itself a schedule topic"),
            None => Ok(policy),
        }
    }

    fn partitions_of(&self, topic: &Topic) -> Option<Arc<TopicPartitions>> {
        if let Some(partitions) = self.topics.read().get(&topic.id) {
            return Some(Arc::clone(partitions));
        }
        let mut topics = self.topics.write();
        // Read the current image under the lock that topic removal also takes. A concurrently
        // deleted topic is then either absent from the image, or gets its entry before the removal
        // searches for it.
        let image = self.metadata.image();
        let topic = image.topic_by_id(topic.id)?;
        let created = topics.entry(topic.id).or_insert_with(|| {
            let created = TopicPartitions::new(
                topic.id,
                topic.name.clone(),
                self.policy_of(&image, topic),
                Arc::clone(&self.listener),
                Arc::clone(&self.delivery_context),
            );
            self.grow(&created, topic);
            created
        });
        Some(Arc::clone(created))
    }

    fn grow(&self, partitions: &TopicPartitions, topic: &Topic) {
        partitions.grow(topic.partitions.len(), |index| self.placement.found(&topic.name, index));
    }

    fn refresh(&self, topic: &Topic, partitions: &TopicPartitions) {
        for partition in partitions.open_partitions() {
            if let Some(state) = topic.partition(partition.index()) {
                partition.set_leader_epoch(state.leader_epoch);
            }
        }
        // Of two concurrent updates, the later one must use the later image.
        let _updating = self.updating_policy.lock();
        let image = self.metadata.image();
        let Some(topic) = image.topic_by_id(topic.id) else { return };
        let policy = self.policy_of(&image, topic);
        let current = partitions.policy();
        if policy.settings != current.settings
            || policy.delivery != current.delivery
            || policy.schemas != current.schemas
            || policy.tiering != current.tiering
            || policy.is_read_only != current.is_read_only
            || policy.valid_until != current.valid_until
        {
            // A promoted topic keeps its records until the next pass, like any other.
            let is_lowered =
                !current.is_read_only && closed::retains_less(&policy.settings, &current.settings);
            partitions.set_policy(policy);
            self.topics_changed.notify_waiters();
            if is_lowered {
                self.scheduler.schedule(0, Job::RetentionOfTopic(topic.id));
            }
        }
    }
}

impl Drop for PartitionRegistry {
    /// Breaks the reference cycle between each topic and its open partitions.
    fn drop(&mut self) {
        for topic in self.topics() {
            topic.slots().iter().for_each(|slot| slot.set_partition(None));
        }
    }
}
