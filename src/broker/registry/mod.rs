//! All partitions of this node: found by topic, opened on first use, brought in line with the metadata image.
//!
//! The image says what exists; the registry holds what has been touched in this life. Creating a topic therefore needs nothing
//! here, deleting one closes its logs and sets their directories aside.

mod checkpoints;
mod closed_cleaning;
mod closed_retention;
mod missing;
mod no_log;
mod open;
mod orphaned_transactions;
mod parallel;
mod placement;
mod recovery_progress;
mod remove;
mod stored;
pub(super) mod stray;

use std::collections::{BTreeSet, HashMap};
use std::sync::Arc;

use parking_lot::{Mutex, RwLock, RwLockReadGuard};

pub(crate) use self::missing::MissingLog;
pub use self::no_log::Readable;
pub use self::open::OpenPartitionError;
use self::open::Refusal;
use self::orphaned_transactions::OrphanedTransactions;
pub use self::placement::Placement;
pub(super) use self::remove::remove_deleted_directory;
pub(crate) use self::stored::StoredLog;
use super::dynamic_config::SettingsInForce;
use super::log_dir::DataDirectory;
use super::partition::{Partition, Slot, TopicPartitions, TopicPolicy};
use super::scheduler::Agenda;
use crate::broker::partition::PartitionListener;
use crate::config::{BrokerSettings, CleanerSettings, TopicSettings};
use crate::env::ByteBudget;
use crate::log::TailPool;
use crate::metadata::{ConfigResource, Image, MetadataStore, Topic};
use crate::observe::Health;
use crate::types::{LeaderEpoch, PartitionIndex, Timestamp, TopicId, TopicPartition, Uuid};

/// All partitions of this node.
#[derive(Debug)]
pub struct PartitionRegistry {
    topics: RwLock<HashMap<TopicId, Arc<TopicPartitions>>>,
    metadata: Arc<MetadataStore>,
    placement: Placement,
    agenda: Arc<Agenda>,
    listener: Arc<dyn PartitionListener>,
    tail_pool: Arc<TailPool>,
    settings: Arc<BrokerSettings>,
    in_force: Arc<SettingsInForce>,
    budget: Arc<ByteBudget>,
    health: Arc<Health>,
    /// When to look next at logs that are not open, for retention. Emptied when settings may have changed.
    retention_looks: Mutex<HashMap<TopicPartition, Timestamp>>,
    /// Logs that are not open and that the cleaner needs not look at. Emptied when settings may have changed.
    cleaning_looks: Mutex<BTreeSet<TopicPartition>>,
    pub(super) orphaned_transactions: OrphanedTransactions,
    /// Read for as long as a log is being opened or set aside; the stop writes it.
    closed: RwLock<bool>,
}

/// What a registry needs.
#[derive(Debug)]
pub struct NewRegistry {
    /// Says what exists.
    pub metadata: Arc<MetadataStore>,
    /// The log directories and what was found in them.
    pub placement: Placement,
    /// Where later removals are planned.
    pub agenda: Arc<Agenda>,
    /// Receives the events of all partitions.
    pub(super) listener: Arc<dyn PartitionListener>,
    /// Memory for the newest bytes of all logs.
    pub tail_pool: Arc<TailPool>,
    /// What the broker was started with.
    pub settings: Arc<BrokerSettings>,
    /// The same with what was changed since.
    pub in_force: Arc<SettingsInForce>,
    /// The one budget of bytes.
    pub budget: Arc<ByteBudget>,
    /// Where offline partitions are reported.
    pub health: Arc<Health>,
}

/// A partition that the image knows.
#[derive(Clone, Debug)]
pub enum Lookup {
    /// Ready for use.
    Open(Arc<Partition>),
    /// Its log must be opened first, with [`ClosedPartition::open`] on a blocking thread.
    Closed(ClosedPartition),
    /// The topic has no such partition.
    Unknown,
}

/// A partition whose log is not open.
#[derive(Clone, Debug)]
pub struct ClosedPartition {
    registry: Arc<PartitionRegistry>,
    topic: Arc<TopicPartitions>,
    slot: Arc<Slot>,
    leader_epoch: LeaderEpoch,
    /// Why this request may not use the log, whatever state it is in.
    refusal: Option<Refusal>,
}

impl Lookup {
    /// True if this node does not lead the partition: NOT_LEADER_OR_FOLLOWER.
    pub(crate) fn lacks_leader(&self) -> bool {
        matches!(self, Self::Closed(closed) if closed.lacks_leader())
    }
}

impl PartitionRegistry {
    /// A registry over log directories whose content `placement` knows.
    pub fn new(args: NewRegistry) -> Arc<Self> {
        Arc::new(Self {
            topics: RwLock::default(),
            metadata: args.metadata,
            placement: args.placement,
            agenda: args.agenda,
            listener: args.listener,
            tail_pool: args.tail_pool,
            settings: args.settings,
            in_force: args.in_force,
            budget: args.budget,
            health: args.health,
            retention_looks: Mutex::default(),
            cleaning_looks: Mutex::default(),
            orphaned_transactions: OrphanedTransactions::default(),
            closed: RwLock::new(false),
        })
    }

    /// From now on no log is opened or set aside. Blocks until those that are just now are done.
    pub(super) fn close(&self) {
        *self.closed.write() = true;
    }

    /// Holds [`Self::close`] up; `None` once that has begun. Never blocks.
    fn enter(&self) -> Option<RwLockReadGuard<'_, bool>> {
        self.closed.try_read().filter(|closed| !**closed)
    }

    /// The log directories.
    pub fn directories(&self) -> &[Arc<DataDirectory>] {
        self.placement.directories()
    }

    /// Where partitions lie.
    pub fn placement(&self) -> &Placement {
        &self.placement
    }

    /// Bytes of the budget that the tails of all logs hold.
    pub fn tail_bytes(&self) -> usize {
        self.tail_pool.held_bytes()
    }

    /// Frees the chunks that no tail uses.
    pub(super) fn trim_tail_pool(&self) {
        self.tail_pool.trim();
    }

    /// The memory of the producer state of all logs.
    pub(super) fn producer_memory(&self) -> &Arc<crate::log::ProducerMemory> {
        self.tail_pool.producer_memory()
    }

    /// Finds a partition of a topic that the caller found in an image. One that this node does not
    /// lead is [`Lookup::Closed`] and cannot be opened.
    pub fn find(self: &Arc<Self>, topic: &Topic, index: PartitionIndex) -> Lookup {
        let is_led = topic.partition(index).is_some_and(|it| it.leader == self.settings.node_id);
        self.lookup(topic, index, (!is_led).then_some(Refusal::NotLeader))
    }

    /// Looks up a partition by topic name in the current metadata image.
    pub(super) fn find_by_name(self: &Arc<Self>, topic: &str, index: PartitionIndex) -> Lookup {
        self.metadata.image().topic(topic).map_or(Lookup::Unknown, |topic| self.find(topic, index))
    }

    /// Looks up a partition by topic id in the current metadata image.
    pub(super) fn find_by_id(self: &Arc<Self>, topic: TopicId, index: PartitionIndex) -> Lookup {
        self.metadata
            .image()
            .topic_by_id(topic)
            .map_or(Lookup::Unknown, |topic| self.find(topic, index))
    }

    /// As [`Self::find`] whoever leads the partition, for recovery and retention.
    pub(super) fn find_replica(self: &Arc<Self>, topic: &Topic, index: PartitionIndex) -> Lookup {
        self.lookup(topic, index, None)
    }

    fn lookup(
        self: &Arc<Self>,
        topic: &Topic,
        index: PartitionIndex,
        refusal: Option<Refusal>,
    ) -> Lookup {
        let Some(state) = topic.partition(index) else { return Lookup::Unknown };
        let Some(partitions) = self.partitions_of(topic) else { return Lookup::Unknown };
        if refusal.is_none()
            && let Some(partition) = partitions.open_partition(index)
        {
            return Lookup::Open(partition);
        }
        if partitions.slot(index).is_none() {
            self.grow(&partitions, topic);
        }
        match partitions.slot(index) {
            Some(slot) => Lookup::Closed(ClosedPartition {
                registry: Arc::clone(self),
                topic: partitions,
                slot,
                leader_epoch: state.leader_epoch,
                refusal,
            }),
            None => Lookup::Unknown,
        }
    }

    /// True if a partition has a directory already, or may have one in a log directory that is
    /// unavailable. A partition of a new topic has none before its log is first used.
    pub fn holds(&self, topic: &Topic, index: PartitionIndex) -> bool {
        let open = self.topics.read().get(&topic.id).and_then(|topic| topic.open_partition(index));
        let assigned = || topic.partition(index)?.directory_of(self.settings.node_id);
        open.is_some()
            || self.placement.found(&topic.name, index).is_some()
            || !self.placement.serves(assigned())
    }

    /// Partitions that had a directory in `directory` at the start and still have it.
    pub fn found_in(&self, directory: &Arc<DataDirectory>) -> BTreeSet<TopicPartition> {
        let found = self.placement.all_found().into_iter();
        found.filter(|(_, place)| Arc::ptr_eq(place, directory)).map(|(name, _)| name).collect()
    }

    /// The partitions of a directory that were found at the start and are not open yet.
    pub fn unopened(self: &Arc<Self>, directory: &Arc<DataDirectory>) -> Vec<ClosedPartition> {
        let image = self.metadata.image();
        let closed = |name: &TopicPartition| match self
            .find_replica(image.topic(name.topic.as_str())?, name.partition)
        {
            Lookup::Closed(closed) => Some(closed),
            Lookup::Open(_) | Lookup::Unknown => None,
        };
        self.found_in(directory).iter().filter_map(closed).collect()
    }

    /// Every topic touched in this life.
    pub fn topics(&self) -> Vec<Arc<TopicPartitions>> {
        self.topics.read().values().cloned().collect()
    }

    /// Every open partition.
    pub fn open_partitions(&self) -> Vec<Arc<Partition>> {
        self.topics().iter().flat_map(|topic| topic.open_partitions()).collect()
    }

    /// The open partitions that lie in `directory`, each as of when its turn comes.
    pub fn open_in(&self, directory: &Arc<DataDirectory>) -> impl Iterator<Item = Arc<Partition>> {
        self.open_partitions().into_iter().filter(|open| Arc::ptr_eq(&open.directory(), directory))
    }

    /// Brings settings and epochs in line with the newest image and drops topics that it no longer knows: their logs are
    /// closed and their directories set aside to be removed. Blocks.
    pub fn apply_image(&self) {
        let Some(_in_use) = self.enter() else { return };
        let image = self.metadata.image();
        self.retention_looks.lock().clear();
        self.cleaning_looks.lock().clear();
        for partitions in self.topics() {
            match image.topic_by_id(partitions.id) {
                Some(topic) => self.refresh(&image, topic, &partitions),
                None => self.remove(&partitions),
            }
        }
        let mut deleted: Vec<_> = self.placement.all_found().into_iter().map(|it| it.0).collect();
        deleted.retain(|name| image.topic(name.topic.as_str()).is_none());
        // Their ids are no longer known; no topic has this one.
        self.remove_unused(Uuid::ZERO, deleted);
    }

    /// As [`Self::apply_image`], for these topics only. Blocks.
    pub(super) fn apply_topics(&self, topics: &[Arc<Topic>]) {
        let Some(_in_use) = self.enter() else { return };
        let image = self.metadata.image();
        for topic in topics {
            let indexes = (0..).map(PartitionIndex::new).take(topic.partitions.len());
            let names =
                indexes.map(|partition| TopicPartition { topic: topic.name.clone(), partition });
            let in_use = self.topics.read().get(&topic.id).cloned();
            match (image.topic_by_id(topic.id), in_use) {
                (Some(topic), Some(partitions)) => {
                    self.refresh(&image, topic, &partitions);
                    names.for_each(|name| self.forget_checks(&name));
                }
                (Some(_), None) => {}
                (None, Some(partitions)) => self.remove(&partitions),
                (None, None) => self.remove_unused(topic.id, names.collect()),
            }
        }
    }

    /// Has retention and the cleaner check an unopened log again.
    fn forget_checks(&self, name: &TopicPartition) {
        self.retention_looks.lock().remove(name);
        self.cleaning_looks.lock().remove(name);
    }

    /// Settings of the cleaner, as they are now.
    pub fn cleaner_settings(&self) -> CleanerSettings {
        self.in_force.get().cleaner
    }

    /// Settings of a topic: its overrides over what is set for the broker.
    fn settings_of(&self, image: &Image, topic: &Topic) -> TopicSettings {
        let broker = image.overrides(&ConfigResource::Broker(self.settings.node_id));
        let cluster = image.overrides(&ConfigResource::ClusterDefault);
        let overrides = image.overrides(&ConfigResource::Topic(topic.name.clone()));
        TopicSettings::resolve(self.settings.layers(&broker, &cluster), &overrides)
    }

    fn partitions_of(&self, topic: &Topic) -> Option<Arc<TopicPartitions>> {
        if let Some(partitions) = self.topics.read().get(&topic.id) {
            return Some(Arc::clone(partitions));
        }
        let mut topics = self.topics.write();
        // The newest image, read under the lock that `apply` takes after a change: a topic that is deleted just now either is
        // not in it any more, or gets its entry before `apply` looks for entries to drop.
        let image = self.metadata.image();
        let topic = image.topic_by_id(topic.id)?;
        let made = topics.entry(topic.id).or_insert_with(|| {
            let policy = TopicPolicy::new(
                self.settings_of(&image, topic),
                self.settings.validation,
                &self.budget,
            );
            let made = TopicPartitions::new(
                topic.id,
                topic.name.clone(),
                policy,
                Arc::clone(&self.listener),
            );
            self.grow(&made, topic);
            made
        });
        Some(Arc::clone(made))
    }

    fn grow(&self, partitions: &TopicPartitions, topic: &Topic) {
        partitions.grow(topic.partitions.len(), |index| self.placement.found(&topic.name, index));
    }

    fn refresh(&self, image: &Image, topic: &Topic, partitions: &TopicPartitions) {
        for partition in partitions.open_partitions() {
            if let Some(state) = topic.partition(partition.index()) {
                partition.set_leader_epoch(state.leader_epoch);
            }
        }
        let settings = self.settings_of(image, topic);
        if settings != *partitions.policy().settings {
            partitions.set_policy(TopicPolicy::new(
                settings,
                self.settings.validation,
                &self.budget,
            ));
        }
    }
}

impl Drop for PartitionRegistry {
    /// A topic holds its open partitions and they hold the topic: someone has to let go.
    fn drop(&mut self) {
        for topic in self.topics() {
            topic.slots().iter().for_each(|slot| slot.set_partition(None));
        }
    }
}
