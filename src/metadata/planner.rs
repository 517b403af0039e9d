//! Validates metadata changes and turns them into records.
//!
//! A [`Planner`] holds the state after the earlier changes of a group commit, so that each change
//! is validated against those before it. It is pure except for the random ids of new topics.
//! Nothing takes effect until the store has written the records.

use std::sync::Arc;

use highwater_env::Random;
use highwater_types::{BrokerId, LeaderEpoch, PartitionIndex, ProducerId, TopicId};

use super::ConfigResource;
use super::apply::ImageBuilder;
use super::change::{
    ConfigChange, DirectoryAssignment, MetadataError, NewTopic, ProducerIdBlock, TopicRef,
};
use super::leaders::{LiveBrokers, NO_LEADER};
use super::placement::{DirectoryPlacer, LogDirectories, UNASSIGNED};
use super::records::{
    MetadataRecord, PRODUCER_ID_BLOCK, PartitionChange, PartitionRecord, ProducerIds, TopicRecord,
    directories_supported,
};

/// This node's identity in new records.
#[derive(Clone, Copy, Debug)]
pub struct LocalBroker {
    pub id: BrokerId,
    pub epoch: i64,
}

/// Plans the changes of one group commit.
#[derive(Debug)]
pub struct Planner {
    builder: ImageBuilder,
    random: Arc<dyn Random>,
    local: LocalBroker,
    directories: DirectoryPlacer,
    records: Vec<MetadataRecord>,
    /// New partitions are led by live brokers, whatever their replicas are.
    pub(super) is_of_cluster: bool,
}

impl Planner {
    /// Starts from the latest image. New partitions are placed in `directories`.
    pub fn new(
        builder: ImageBuilder,
        random: Arc<dyn Random>,
        local: LocalBroker,
        directories: LogDirectories,
    ) -> Self {
        let directories = DirectoryPlacer::new(directories);
        Self { builder, random, local, directories, records: Vec::new(), is_of_cluster: false }
    }

    pub fn take_records(&mut self) -> Vec<MetadataRecord> {
        std::mem::take(&mut self.records)
    }

    /// The level of `metadata.version` after the changes planned so far.
    pub(super) fn metadata_version(&self) -> i16 {
        self.builder.image_without_topic_changes().metadata_version()
    }

    /// Returns the state after all changes.
    pub fn into_builder(self) -> ImageBuilder {
        self.builder
    }

    /// Emits the topic, config and partition records, in the same order as Kafka. Without an id,
    /// the topic gets a random one.
    pub fn create_topic(
        &mut self,
        topic: NewTopic,
        id: Option<TopicId>,
    ) -> Result<TopicId, MetadataError> {
        if self.builder.topic_id(&topic.name).is_some() {
            return Err(MetadataError::TopicExists(topic.name));
        }
        if let Some(other) = id.and_then(|id| self.builder.topic_name(id)) {
            return Err(MetadataError::TopicExists(other));
        }
        let topic_id = id.unwrap_or_else(|| self.random.uuid());
        self.emit(MetadataRecord::Topic(TopicRecord { name: topic.name.to_string(), topic_id }));
        let resource = ConfigResource::Topic(topic.name);
        for (key, value) in topic.configs {
            self.emit(resource.config_record(key, Some(value)));
        }
        self.add_partitions(topic_id, 0, topic.partitions);
        Ok(topic_id)
    }

    pub fn delete_topic(&mut self, topic: &TopicRef) -> Result<TopicId, MetadataError> {
        let found = match topic {
            TopicRef::Name(name) => self.builder.topic_id(name),
            TopicRef::Id(id) => self.builder.partition_count(*id).map(|_| *id),
        };
        let id = found.ok_or(MetadataError::UnknownTopic)?;
        self.emit(MetadataRecord::RemoveTopic(id));
        Ok(id)
    }

    /// Adds partitions to a topic that must currently have `current_count` partitions.
    pub fn create_partitions(
        &mut self,
        topic: TopicId,
        current_count: PartitionIndex,
        added: Vec<Vec<BrokerId>>,
    ) -> Result<(), MetadataError> {
        let count = self.builder.partition_count(topic).ok_or(MetadataError::UnknownTopic)?;
        if usize::try_from(current_count.get()) != Ok(count) {
            return Err(MetadataError::PartitionCountChanged(count));
        }
        self.add_partitions(topic, current_count.get(), added);
        Ok(())
    }

    /// Sets and deletes configs. Fails as a whole if one refers to an unknown topic.
    pub fn change_configs(&mut self, changes: Vec<ConfigChange>) -> Result<(), MetadataError> {
        let missing = |change: &ConfigChange| match &change.resource {
            ConfigResource::Topic(name) => self.builder.topic_id(name).is_none(),
            _ => false,
        };
        if changes.iter().any(missing) {
            return Err(MetadataError::UnknownTopic);
        }
        for change in changes {
            self.emit(change.resource.config_record(change.key, change.value));
        }
        Ok(())
    }

    /// Records the log directories of this node's replicas, skipping unknown and unchanged
    /// partitions.
    pub fn assign_directories(&mut self, assignments: &[DirectoryAssignment]) {
        if !directories_supported(self.metadata_version()) {
            return;
        }
        for assignment in assignments {
            let DirectoryAssignment { topic, partition, directory } = *assignment;
            let Some(state) = self.builder.partition(topic, partition) else { continue };
            let replica = state.replicas.iter().position(|id| *id == self.local.id);
            let Some(replica) = replica else { continue };
            let mut directories = state.directories.clone();
            directories.resize(state.replicas.len(), UNASSIGNED);
            if std::mem::replace(&mut directories[replica], directory) == directory {
                continue;
            }
            self.emit(MetadataRecord::PartitionChange(PartitionChange {
                partition,
                topic_id: topic,
                directories: Some(directories),
                ..PartitionChange::default()
            }));
        }
    }

    pub fn allocate_producer_ids(&mut self) -> Result<ProducerIdBlock, MetadataError> {
        let first = self.advance_producer_ids(PRODUCER_ID_BLOCK)?;
        Ok(ProducerIdBlock { first, count: PRODUCER_ID_BLOCK })
    }

    /// Returns the first of the ids that are passed.
    pub(super) fn advance_producer_ids(&mut self, count: i64) -> Result<ProducerId, MetadataError> {
        let first = self.builder.image_without_topic_changes().next_producer_id;
        let next = first.get().checked_add(count);
        let next = next.ok_or(MetadataError::NoProducerIds)?;
        self.emit(MetadataRecord::ProducerIds(ProducerIds {
            broker_id: self.local.id,
            broker_epoch: self.local.epoch,
            next_producer_id: ProducerId::new(next),
        }));
        Ok(first)
    }

    /// Repeats the record of a partition with a higher leader epoch, which a change record could
    /// only raise by one. Skips a partition that is unknown or already has that epoch.
    pub(super) fn raise_leader_epoch(
        &mut self,
        topic_id: TopicId,
        partition: PartitionIndex,
        leader_epoch: LeaderEpoch,
    ) {
        let Some(state) = self.builder.partition(topic_id, partition) else { return };
        if state.leader_epoch < leader_epoch {
            let record = state.to_record(topic_id, partition);
            let partition_epoch = record.partition_epoch.saturating_add(1);
            let record = PartitionRecord { leader_epoch, partition_epoch, ..record };
            self.emit(MetadataRecord::Partition(record));
        }
    }

    /// The former source of a promoted topic may have added the same partition, with the epoch 0.
    fn promoted_epoch(&self, topic_id: TopicId) -> Option<LeaderEpoch> {
        let image = self.builder.image_without_topic_changes();
        let topic = image.topics_by_id.get(&topic_id)?;
        image.mirror_state(&topic.name).filter(|stored| !stored.state.is_read_only())?;
        topic.partitions.iter().map(|partition| partition.leader_epoch).max()
    }

    fn add_partitions(&mut self, topic_id: TopicId, first: i32, added: Vec<Vec<BrokerId>>) {
        let name = self.builder.topic_name(topic_id);
        let leader_epoch = self.promoted_epoch(topic_id).unwrap_or(LeaderEpoch::new(0));
        let live =
            self.is_of_cluster.then(|| LiveBrokers::of(self.builder.image_without_topic_changes()));
        for (index, replicas) in (first..).map(PartitionIndex::new).zip(added) {
            let mut directory_of = |replica: &BrokerId| match *replica == self.local.id {
                true => self.directories.choose(name.as_ref(), index),
                false => UNASSIGNED,
            };
            let directories: Vec<_> = replicas.iter().map(&mut directory_of).collect();
            let leader = match (&live, &name) {
                (Some(live), Some(name)) => live.desired_leader(name.as_str(), index, &replicas),
                _ => replicas.first().copied(),
            };
            self.emit(MetadataRecord::Partition(PartitionRecord {
                partition: index,
                topic_id,
                isr: replicas.clone(),
                leader: leader.unwrap_or(NO_LEADER),
                replicas,
                removing_replicas: Vec::new(),
                adding_replicas: Vec::new(),
                leader_recovery_state: 0,
                leader_epoch,
                partition_epoch: 0,
                directories,
                eligible_leader_replicas: None,
                last_known_elr: None,
            }));
        }
    }

    /// Adds a record that the caller has validated.
    pub(super) fn emit(&mut self, record: MetadataRecord) {
        self.builder
            .apply(&record)
            .expect("a change is validated before its records are generated");
        self.records.push(record);
    }
}
