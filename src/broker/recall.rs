//! Makes a tiered topic local again, in a broker that serves no clients and does no tiering.

use std::io;
use std::sync::Arc;

use highwater_broker_partitions::partition::Partition;
use highwater_broker_partitions::registry::{Lookup, OpenPartitionError};
use highwater_config::is_tiering_config;
use highwater_log::tiering::TierError;
use highwater_metadata::{ChangeError, ConfigChange, ConfigResource};
use highwater_storage::remote::StoreError;
use highwater_types::{PartitionIndex, TopicName};

use super::Broker;

/// Why a topic was not recalled completely. It stays tiered, with all of its records.
#[derive(Debug, thiserror::Error)]
pub enum RecallError {
    #[error(transparent)]
    Open(#[from] OpenPartitionError),
    #[error(transparent)]
    Tier(#[from] TierError),
    #[error(transparent)]
    Metadata(#[from] ChangeError),
    #[error("the log directory {directory} has {usable} bytes free, and needs {needed}")]
    NoSpace { directory: String, usable: u64, needed: u64 },
}

/// The recall of one topic. Its methods block.
#[derive(Debug)]
pub struct Recall<'a> {
    broker: &'a Broker,
    topic: TopicName,
    /// Those with a tier manifest.
    partitions: Vec<Arc<Partition>>,
}

impl<'a> Recall<'a> {
    /// Opens the logs of the topic, and checks that their remote segments fit.
    pub fn plan(broker: &'a Broker, name: &TopicName) -> Result<Self, RecallError> {
        let image = broker.metadata.image();
        let topic = image.topic(name.as_str()).ok_or(OpenPartitionError::Removed)?;
        let indexes = (0..).map(PartitionIndex::new).take(topic.partitions.len());
        let mut partitions = Vec::new();
        for index in indexes.filter(|index| broker.partitions.holds(topic, *index)) {
            partitions.push(match broker.partitions.find_replica(topic, index) {
                Lookup::Open(partition) => partition,
                Lookup::Closed(closed) => closed.ensure_open()?,
                Lookup::Unknown => continue,
            });
        }
        partitions.retain(|partition| partition.has_tier_manifest());
        for directory in broker.partitions.directories() {
            let stored = partitions
                .iter()
                .filter(|partition| Arc::ptr_eq(&partition.directory(), directory));
            let needed = stored.map(|partition| partition.offsets().view.remote_bytes()).sum();
            let usable = directory.room_bytes().unwrap_or(needed);
            if usable < needed {
                let directory = directory.path().display().to_string();
                return Err(RecallError::NoSpace { directory, usable, needed });
            }
        }
        Ok(Self { broker, topic: name.clone(), partitions })
    }

    pub fn remote_bytes(&self) -> u64 {
        self.partitions.iter().map(|partition| partition.offsets().view.remote_bytes()).sum()
    }

    /// Downloads the segments, and then removes the topic's tiering configs. Returns false if
    /// objects were left in the store.
    pub fn run(self, progress: &mut dyn FnMut(u64)) -> Result<bool, RecallError> {
        let mut are_deleted = true;
        for partition in &self.partitions {
            let missing = || TierError::from(io::Error::from(StoreError::NotConfigured));
            let storage = self.broker.partitions.remote_storage().ok_or_else(missing)?;
            let _cleaning = partition.cleaning().lock();
            are_deleted &= partition.tier().recall(partition.as_ref(), storage, progress)?;
        }
        let resource = ConfigResource::Topic(self.topic);
        let overrides = self.broker.metadata.image().overrides(&resource);
        let keys = overrides.keys().filter(|key| is_tiering_config(key)).cloned();
        let changes = keys.map(|key| ConfigChange { resource: resource.clone(), key, value: None });
        self.broker.metadata.alter_configs(changes.collect())?;
        Ok(are_deleted)
    }
}
