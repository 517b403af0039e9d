//! Applies metadata records to an image. Live changes and replay both go through
//! [`ImageBuilder::apply`].
//!
//! A builder belongs to one thread. Changed topics are kept as drafts until
//! [`ImageBuilder::finish`] moves them into the image's maps, so a batch that creates many
//! partitions copies nothing twice.

use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::sync::Arc;

use highwater_types::{
    BrokerId, DirectoryId, LeaderEpoch, Offset, PartitionIndex, Timestamp, TopicId, TopicName, Uuid,
};

use super::features::default_level;
use super::image::{ConfigResource, Image, PartitionState, Topic};
use super::records::{
    BrokerRegistrationChange, ConfigRecord, ControlRecord, FeatureLevel, MetadataRecord,
    OpaqueChange, OpaqueKey, PartitionChange, PartitionRecord, RegisterBroker, TopicRecord,
};
use super::spare_maps::{SpareHashMaps, SpareMaps};

/// The number of removed topics that an image remembers. Directories that a crash left of older
/// ones are treated as strays.
const REMOVED_TOPICS_MAX: usize = 4_096;

/// A record that is inconsistent with the image it is applied to.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum ApplyError {
    #[error("a record creates the topic '{0}', which is not a legal name")]
    TopicName(String),
    /// The topic name or id is already in use.
    #[error("a record creates the topic {0}, which already exists")]
    TopicExists(String),
    #[error("a record changes the topic {0}, which does not exist")]
    NoTopic(TopicId),
    /// The partition does not exist, or a lower partition index is missing.
    #[error("a record refers to partition {1} of topic {0}, which does not exist or leaves a gap")]
    NoPartition(TopicId, PartitionIndex),
    #[error("a record changes the registration of broker {0}, which is not registered")]
    NoBroker(BrokerId),
}

#[derive(Clone, Debug)]
pub struct ImageBuilder {
    image: Image,
    /// Topics that changed; `None` for removed ones.
    drafts: HashMap<TopicId, Option<TopicDraft>>,
    /// The ids of the drafts by name, excluding removed topics.
    draft_names: HashMap<TopicName, TopicId>,
    changed_acls: BTreeSet<Uuid>,
    changed_quotas: BTreeSet<OpaqueKey>,
    spares: Spares,
    /// When the next records were written. `None` for those of a snapshot, which are not changes.
    time: Option<Timestamp>,
    /// The last entry of `new_partitions` is of this builder and this time, so it may still grow.
    has_new_partitions: bool,
}

/// What the records since the previous image have created, changed or removed.
pub(super) struct ChangedKeys {
    pub(super) topics: Vec<TopicId>,
    pub(super) acls: Vec<Uuid>,
    pub(super) quotas: Vec<OpaqueKey>,
}

/// Earlier versions of the image's large maps, passed from one builder to the next.
#[derive(Clone, Debug, Default)]
pub(super) struct Spares {
    topics: SpareHashMaps<TopicName, Arc<Topic>>,
    topics_by_id: SpareHashMaps<TopicId, Arc<Topic>>,
    configs: SpareHashMaps<ConfigResource, Arc<BTreeMap<String, String>>>,
    opaque: SpareMaps<OpaqueKey, BTreeMap<OpaqueKey, Arc<[u8]>>>,
}

#[derive(Clone, Debug)]
struct TopicDraft {
    name: TopicName,
    /// A map rather than a list, because a snapshot may list partitions in any order, and a corrupt
    /// one may use any index.
    partitions: BTreeMap<i32, PartitionState>,
}

impl ImageBuilder {
    pub fn new(image: Image) -> Self {
        Self::with_spares(image, Spares::default())
    }

    /// Starts from `image`, reusing the spare maps of the builder that produced it.
    pub(super) fn with_spares(image: Image, spares: Spares) -> Self {
        Self {
            image,
            drafts: HashMap::new(),
            draft_names: HashMap::new(),
            changed_acls: BTreeSet::new(),
            changed_quotas: BTreeSet::new(),
            spares,
            time: None,
            has_new_partitions: false,
        }
    }

    /// Sets the time at which the next records were written.
    pub fn set_time(&mut self, time: Timestamp) {
        self.time = Some(time);
        self.has_new_partitions = false;
    }

    /// Applies `record`. The builder must not be used after an error.
    pub fn apply(&mut self, record: &MetadataRecord) -> Result<(), ApplyError> {
        match record {
            MetadataRecord::RegisterBroker(record) => self.register(record),
            MetadataRecord::UnregisterBroker(record) => {
                Arc::make_mut(&mut self.image.brokers).remove(&record.broker_id);
            }
            MetadataRecord::Topic(record) => self.create_topic(record)?,
            MetadataRecord::Partition(record) => self.put_partition(record)?,
            MetadataRecord::Config(record) => self.set_config(record),
            MetadataRecord::PartitionChange(record) => self.change_partition(record)?,
            MetadataRecord::Fence(record) => {
                self.change_broker(record.broker_id, |broker| broker.fenced = record.fenced)?;
            }
            MetadataRecord::RemoveTopic(id) => self.remove_topic(*id)?,
            MetadataRecord::FeatureLevel(record) => self.set_feature(record),
            MetadataRecord::ProducerIds(record) => {
                self.image.next_producer_id = record.next_producer_id;
            }
            MetadataRecord::BrokerRegistrationChange(record) => self.change_registration(record)?,
            MetadataRecord::ClearElr { topic } => self.clear_elr(topic),
            MetadataRecord::Opaque(record) => self.apply_opaque(record),
            // Metadata transactions are handled by `Replay`.
            MetadataRecord::NoOp
            | MetadataRecord::BeginTransaction { .. }
            | MetadataRecord::EndTransaction
            | MetadataRecord::AbortTransaction { .. } => {}
        }
        Ok(())
    }

    /// Returns the new image, which covers the log up to `end_offset`.
    pub fn finish(self, end_offset: Offset) -> Result<Image, ApplyError> {
        self.finish_with_spares(end_offset).map(|(image, _)| image)
    }

    /// Like [`ImageBuilder::finish`], but also returns the spare maps for the next builder.
    pub(super) fn finish_with_spares(
        self,
        end_offset: Offset,
    ) -> Result<(Image, Spares), ApplyError> {
        let Self { mut image, drafts, mut spares, .. } = self;
        image.end_offset = end_offset;
        // Remove old names first, so that a topic re-created under one of them is kept.
        for id in drafts.keys() {
            if let Some(old) = image.topics_by_id.get(id).cloned() {
                image.partition_count -= old.partitions.len();
                spares.topics_by_id.make_mut(&mut image.topics_by_id, id).remove(id);
                spares.topics.make_mut(&mut image.topics, &old.name).remove(&old.name);
            }
        }
        for (id, draft) in drafts {
            let Some(draft) = draft else { continue };
            let topic = Arc::new(draft.finish(id)?);
            image.partition_count += topic.partitions.len();
            let by_name = spares.topics.make_mut(&mut image.topics, &topic.name);
            by_name.insert(topic.name.clone(), Arc::clone(&topic));
            spares.topics_by_id.make_mut(&mut image.topics_by_id, &id).insert(id, topic);
        }
        Ok((image, spares))
    }

    pub(super) fn changed_keys(&self) -> ChangedKeys {
        ChangedKeys {
            topics: self.drafts.keys().copied().collect(),
            acls: self.changed_acls.iter().copied().collect(),
            quotas: self.changed_quotas.iter().cloned().collect(),
        }
    }

    /// Looks up a topic id, including pending changes.
    pub fn topic_id(&self, name: &TopicName) -> Option<TopicId> {
        if let Some(id) = self.draft_names.get(name) {
            return Some(*id);
        }
        let topic = self.image.topics.get(name)?;
        // A draft that is not in `draft_names` is a removed topic.
        (!self.drafts.contains_key(&topic.id)).then_some(topic.id)
    }

    /// Looks up a topic name, including pending changes.
    pub fn topic_name(&self, id: TopicId) -> Option<TopicName> {
        match self.drafts.get(&id) {
            Some(draft) => draft.as_ref().map(|draft| draft.name.clone()),
            None => self.image.topics_by_id.get(&id).map(|topic| topic.name.clone()),
        }
    }

    /// Returns a topic's partition count, including pending changes.
    pub fn partition_count(&self, id: TopicId) -> Option<usize> {
        match self.drafts.get(&id) {
            Some(draft) => draft.as_ref().map(|draft| draft.partitions.len()),
            None => self.image.topics_by_id.get(&id).map(|topic| topic.partitions.len()),
        }
    }

    /// Looks up a partition, including pending changes.
    pub fn partition(&self, id: TopicId, index: PartitionIndex) -> Option<&PartitionState> {
        match self.drafts.get(&id) {
            Some(draft) => draft.as_ref()?.partitions.get(&index.get()),
            None => self.image.topics_by_id.get(&id)?.partition(index),
        }
    }

    /// Returns the image with all pending changes except those to topics.
    pub fn image_without_topic_changes(&self) -> &Image {
        &self.image
    }

    /// Applies a control record, which describes the quorum.
    pub fn apply_control(&mut self, record: ControlRecord) {
        let quorum = Arc::make_mut(&mut self.image.quorum);
        match record {
            ControlRecord::KraftVersion(version) => quorum.kraft_version = version,
            ControlRecord::Voters(voters) => quorum.voters = voters,
            // The log of a static quorum lists its voters only here.
            ControlRecord::LeaderChange { voters, .. } => quorum.electors = voters,
            ControlRecord::SnapshotHeader { .. }
            | ControlRecord::SnapshotFooter
            | ControlRecord::Unknown(_) => {}
        }
    }

    fn draft(&mut self, id: TopicId) -> Result<&mut TopicDraft, ApplyError> {
        if !self.drafts.contains_key(&id) {
            let topic = self.image.topics_by_id.get(&id).ok_or(ApplyError::NoTopic(id))?;
            self.draft_names.insert(topic.name.clone(), id);
            self.drafts.insert(id, Some(TopicDraft::of(topic)));
        }
        self.drafts.get_mut(&id).and_then(Option::as_mut).ok_or(ApplyError::NoTopic(id))
    }

    fn create_topic(&mut self, record: &TopicRecord) -> Result<(), ApplyError> {
        let name =
            TopicName::new(&record.name).map_err(|_| ApplyError::TopicName(record.name.clone()))?;
        let id = record.topic_id;
        // A mirror creates a deleted topic again with the id that its source has.
        if self.topic_name(id).is_some() || self.topic_id(&name).is_some() {
            return Err(ApplyError::TopicExists(record.name.clone()));
        }
        self.draft_names.insert(name.clone(), id);
        self.drafts.insert(id, Some(TopicDraft { name, partitions: BTreeMap::new() }));
        Ok(())
    }

    fn remove_topic(&mut self, id: TopicId) -> Result<(), ApplyError> {
        let name = self.draft(id)?.name.clone();
        self.draft_names.remove(&name);
        self.drafts.insert(id, None);
        let removed = Arc::make_mut(&mut self.image.removed_topics);
        if removed.len() == REMOVED_TOPICS_MAX {
            removed.pop_front();
        }
        removed.push_back(id);
        let resource = ConfigResource::Topic(name);
        if self.image.configs.contains_key(&resource) {
            self.spares.configs.make_mut(&mut self.image.configs, &resource).remove(&resource);
        }
        Ok(())
    }

    fn put_partition(&mut self, record: &PartitionRecord) -> Result<(), ApplyError> {
        let state = PartitionState::of(record);
        let index = record.partition.get();
        let replaced = self.draft(record.topic_id)?.partitions.insert(index, state);
        if let (None, Some(time)) = (replaced, self.time) {
            self.note_new_partition(record.topic_id, index, time);
        }
        Ok(())
    }

    fn note_new_partition(&mut self, topic: TopicId, index: i32, created: Timestamp) {
        let recent = &mut self.image.new_partitions;
        if self.has_new_partitions && recent.extend_newest(topic, index) {
            return;
        }
        recent.push(topic, index, created);
        self.has_new_partitions = true;
    }

    fn change_partition(&mut self, record: &PartitionChange) -> Result<(), ApplyError> {
        let index = record.partition;
        let partition = self.draft(record.topic_id)?.partitions.get_mut(&index.get());
        partition.ok_or(ApplyError::NoPartition(record.topic_id, index))?.merge(record);
        Ok(())
    }

    fn clear_elr(&mut self, topic: &str) {
        let all = topic.is_empty();
        let topics = self.image.topics.values().filter(|known| all || known.name.as_str() == topic);
        let ids: Vec<TopicId> = topics.map(|known| known.id).collect();
        for id in ids {
            // A topic that this batch has removed has nothing to clear.
            let _ = self.draft(id);
        }
        let drafts = self.drafts.values_mut().flatten();
        for draft in drafts.filter(|draft| all || draft.name.as_str() == topic) {
            for partition in draft.partitions.values_mut() {
                partition.eligible_leader_replicas.clear();
                partition.last_known_elr.clear();
            }
        }
    }

    fn set_config(&mut self, record: &ConfigRecord) {
        let resource = ConfigResource::of(record.resource_type, &record.resource_name);
        let configs = self.spares.configs.make_mut(&mut self.image.configs, &resource);
        match &record.value {
            Some(value) => {
                let overrides = Arc::make_mut(configs.entry(resource).or_default());
                overrides.insert(record.name.clone(), value.clone());
            }
            None => {
                if let Some(overrides) = configs.get_mut(&resource) {
                    Arc::make_mut(overrides).remove(&record.name);
                    if overrides.is_empty() {
                        configs.remove(&resource);
                    }
                }
            }
        }
    }

    fn set_feature(&mut self, record: &FeatureLevel) {
        let features = Arc::make_mut(&mut self.image.features);
        match record.level {
            // Level 0 must be remembered for a feature that is otherwise enabled by default.
            0 if default_level(&record.name) == 0 => features.remove(&record.name),
            level => features.insert(record.name.clone(), level),
        };
    }

    fn register(&mut self, record: &RegisterBroker) {
        let brokers = Arc::make_mut(&mut self.image.brokers);
        brokers.insert(record.broker_id, Arc::new(record.clone()));
    }

    fn change_registration(&mut self, record: &BrokerRegistrationChange) -> Result<(), ApplyError> {
        self.change_broker(record.broker_id, |broker| {
            broker.fenced = record.fenced.unwrap_or(broker.fenced);
            broker.in_controlled_shutdown |= record.in_controlled_shutdown;
            if !record.log_dirs.is_empty() {
                broker.log_dirs.clone_from(&record.log_dirs);
            }
            if record.cordoned_log_dirs.is_some() {
                broker.cordoned_log_dirs.clone_from(&record.cordoned_log_dirs);
            }
        })
    }

    fn change_broker(
        &mut self,
        id: BrokerId,
        change: impl FnOnce(&mut RegisterBroker),
    ) -> Result<(), ApplyError> {
        let brokers = Arc::make_mut(&mut self.image.brokers);
        let broker = brokers.get_mut(&id).ok_or(ApplyError::NoBroker(id))?;
        change(Arc::make_mut(broker));
        Ok(())
    }

    fn apply_opaque(&mut self, record: &OpaqueChange) {
        let Some(key) = &record.key else { return };
        match key {
            OpaqueKey::Acl(id) => _ = self.changed_acls.insert(*id),
            OpaqueKey::Quota(..) => _ = self.changed_quotas.insert(key.clone()),
            _ => {}
        }
        let opaque = self.spares.opaque.make_mut(&mut self.image.opaque, key);
        if record.removes {
            opaque.remove(key);
        } else {
            opaque.insert(key.clone(), Arc::clone(&record.value));
        }
    }
}

impl TopicDraft {
    fn of(topic: &Topic) -> Self {
        let partitions = (0..).zip(topic.partitions.iter().cloned()).collect();
        Self { name: topic.name.clone(), partitions }
    }

    fn finish(self, id: TopicId) -> Result<Topic, ApplyError> {
        for (expected, found) in (0..).zip(self.partitions.keys()) {
            if expected != *found {
                return Err(ApplyError::NoPartition(id, PartitionIndex::new(*found)));
            }
        }
        Ok(Topic { id, name: self.name, partitions: self.partitions.into_values().collect() })
    }
}

impl PartitionState {
    fn of(record: &PartitionRecord) -> Self {
        let mut directories = record.directories.clone();
        // Version 0 records have no directories. The zero id is Kafka's `DirectoryId.MIGRATING`.
        directories.resize(record.replicas.len(), DirectoryId::ZERO);
        Self {
            replicas: record.replicas.clone(),
            isr: record.isr.clone(),
            removing_replicas: record.removing_replicas.clone(),
            adding_replicas: record.adding_replicas.clone(),
            leader: record.leader,
            leader_recovery_state: record.leader_recovery_state,
            leader_epoch: record.leader_epoch,
            partition_epoch: record.partition_epoch,
            directories,
            eligible_leader_replicas: record.eligible_leader_replicas.clone().unwrap_or_default(),
            last_known_elr: record.last_known_elr.clone().unwrap_or_default(),
        }
    }

    /// Kafka's `PartitionRegistration.merge`: setting a leader bumps the leader epoch, and any
    /// change bumps the partition epoch.
    fn merge(&mut self, change: &PartitionChange) {
        let replace = |field: &mut Vec<BrokerId>, new: &Option<Vec<BrokerId>>| {
            if let Some(new) = new {
                field.clone_from(new);
            }
        };
        replace(&mut self.replicas, &change.replicas);
        replace(&mut self.isr, &change.isr);
        replace(&mut self.removing_replicas, &change.removing_replicas);
        replace(&mut self.adding_replicas, &change.adding_replicas);
        replace(&mut self.eligible_leader_replicas, &change.eligible_leader_replicas);
        replace(&mut self.last_known_elr, &change.last_known_elr);
        if let Some(directories) = &change.directories {
            self.directories.clone_from(directories);
        }
        self.directories.resize(self.replicas.len(), DirectoryId::ZERO);
        if let Some(leader) = change.leader {
            self.leader = leader;
            self.leader_epoch = LeaderEpoch::new(self.leader_epoch.get().saturating_add(1));
        }
        if let Some(state) = change.leader_recovery_state {
            self.leader_recovery_state = state;
        }
        self.partition_epoch = self.partition_epoch.saturating_add(1);
    }
}

const TOPIC: i8 = 2;
const BROKER: i8 = 4;
const CLIENT_METRICS: i8 = 16;
const GROUP: i8 = 32;

impl ConfigResource {
    pub fn of(resource_type: i8, name: &str) -> Self {
        let other = || Self::Other { resource_type, name: name.to_owned() };
        match resource_type {
            TOPIC => TopicName::new(name).map_or_else(|_| other(), Self::Topic),
            BROKER if name.is_empty() => Self::ClusterDefault,
            // Accept only the canonical spelling, so that the name round-trips.
            BROKER => match name.parse::<i32>() {
                Ok(id) if id.to_string() == name => Self::Broker(BrokerId::new(id)),
                _ => other(),
            },
            CLIENT_METRICS => Self::ClientMetrics(name.to_owned()),
            GROUP => Self::Group(name.to_owned()),
            _ => other(),
        }
    }

    pub fn to_type_and_name(&self) -> (i8, String) {
        match self {
            Self::Topic(name) => (TOPIC, name.to_string()),
            Self::Broker(id) => (BROKER, id.to_string()),
            Self::ClusterDefault => (BROKER, String::new()),
            Self::ClientMetrics(name) => (CLIENT_METRICS, name.clone()),
            Self::Group(name) => (GROUP, name.clone()),
            Self::Other { resource_type, name } => (*resource_type, name.clone()),
        }
    }

    /// The record that sets a config of this resource or, without a value, deletes it.
    pub(crate) fn config_record(&self, name: String, value: Option<String>) -> MetadataRecord {
        let (resource_type, resource_name) = self.to_type_and_name();
        MetadataRecord::Config(ConfigRecord { resource_type, resource_name, name, value })
    }
}

pub(super) fn removes_credential(record: &MetadataRecord) -> bool {
    let MetadataRecord::Opaque(change) = record else { return false };
    change.removes && matches!(change.key, Some(OpaqueKey::Scram(..)))
}

/// Replays a metadata log. The records of a metadata transaction are applied together or not at
/// all.
#[derive(Debug)]
pub struct Replay {
    builder: ImageBuilder,
    open_transaction: Option<Vec<MetadataRecord>>,
    removed_credential: bool,
}

impl Replay {
    pub fn new(image: Image) -> Self {
        Self::with_spares(image, Spares::default())
    }

    pub(super) fn with_spares(image: Image, spares: Spares) -> Self {
        let builder = ImageBuilder::with_spares(image, spares);
        Self { builder, open_transaction: None, removed_credential: false }
    }

    /// See [`ImageBuilder::set_time`]. A snapshot must be replayed before the first call.
    pub fn set_time(&mut self, time: Timestamp) {
        self.builder.set_time(time);
    }

    /// Replays the next data record.
    pub fn record(&mut self, record: MetadataRecord) -> Result<(), ApplyError> {
        self.removed_credential |= removes_credential(&record);
        match record {
            MetadataRecord::BeginTransaction { .. } => self.open_transaction = Some(Vec::new()),
            MetadataRecord::AbortTransaction { .. } => self.open_transaction = None,
            MetadataRecord::EndTransaction => {
                for record in self.open_transaction.take().unwrap_or_default() {
                    self.builder.apply(&record)?;
                }
            }
            record => match &mut self.open_transaction {
                Some(pending) => pending.push(record),
                None => self.builder.apply(&record)?,
            },
        }
        Ok(())
    }

    /// Replays the next control record, which is never part of a transaction.
    pub fn control(&mut self, record: ControlRecord) {
        self.builder.apply_control(record);
    }

    /// True if a transaction was neither ended nor aborted. The next writer must abort it.
    pub fn is_transaction_open(&self) -> bool {
        self.open_transaction.is_some()
    }

    /// True if a SCRAM credential was removed. When Kafka replays such a record, it may lose other
    /// credentials of the same mechanism (`ScramDelta`).
    pub fn removed_credential(&self) -> bool {
        self.removed_credential
    }

    pub(super) fn into_builder(self) -> ImageBuilder {
        self.builder
    }

    pub fn finish(self, end_offset: Offset) -> Result<Image, ApplyError> {
        self.builder.finish(end_offset)
    }
}
