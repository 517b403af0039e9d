//! The immutable metadata state that results from applying the records.
//!
//! An [`Image`] is a few shared maps, and the next image shares those that did not change. The
//! store avoids copying the large maps too (see `spare_maps`), provided that readers drop an image
//! when their request completes.

use std::collections::{BTreeMap, HashMap, VecDeque};
use std::ops::Range;
use std::sync::Arc;

use highwater_types::{
    BrokerId, DirectoryId, LeaderEpoch, Offset, PartitionIndex, ProducerId, Timestamp, TopicId,
    TopicName, Uuid,
};

use super::records::{METADATA_VERSION, OpaqueKey, RegisterBroker, Voter};

/// The resource that a config belongs to (Kafka's `ConfigResource`).
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum ConfigResource {
    /// Type 2.
    Topic(TopicName),
    /// Type 4 with a broker id.
    Broker(BrokerId),
    /// Type 4 with an empty name: the cluster-wide default.
    ClusterDefault,
    /// Type 16.
    ClientMetrics(String),
    /// Type 32.
    Group(String),
    /// Any other resource, which is preserved but has no effect.
    Other { resource_type: i8, name: String },
}

/// The state of a partition, with the fields of Kafka's `PartitionRecord`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PartitionState {
    pub replicas: Vec<BrokerId>,
    pub isr: Vec<BrokerId>,
    pub removing_replicas: Vec<BrokerId>,
    pub adding_replicas: Vec<BrokerId>,
    /// −1 for none.
    pub leader: BrokerId,
    pub leader_recovery_state: i8,
    pub leader_epoch: LeaderEpoch,
    pub partition_epoch: i32,
    /// The log directory of each replica.
    pub directories: Vec<DirectoryId>,
    pub eligible_leader_replicas: Vec<BrokerId>,
    pub last_known_elr: Vec<BrokerId>,
}

impl PartitionState {
    /// Returns the log directory of a node's replica, or `None` if it is a placeholder (migrating,
    /// unassigned or lost).
    pub fn directory_of(&self, node: BrokerId) -> Option<DirectoryId> {
        let replica = self.replicas.iter().position(|id| *id == node)?;
        self.directories.get(replica).copied().filter(|id| !is_placeholder(*id))
    }
}

/// True for the reserved ids that denote no directory. Kafka's `DirectoryId.reserved` covers the
/// first hundred of these.
pub(super) fn is_placeholder(directory: DirectoryId) -> bool {
    directory.to_bytes()[..15] == [0; 15]
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Topic {
    /// A re-created topic gets a new id.
    pub id: TopicId,
    pub name: TopicName,
    /// Indexed by partition.
    pub partitions: Vec<PartitionState>,
}

impl Topic {
    pub fn partition(&self, index: PartitionIndex) -> Option<&PartitionState> {
        usize::try_from(index.get()).ok().and_then(|i| self.partitions.get(i))
    }

    pub(crate) fn indexed_partitions(
        &self,
    ) -> impl Iterator<Item = (PartitionIndex, &PartitionState)> {
        (0..).map(PartitionIndex::new).zip(&self.partitions)
    }
}

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct QuorumState {
    /// `kraft.version`: 0 static, 1 dynamic quorum.
    pub kraft_version: i16,
    pub voters: Vec<Voter>,
    /// The voters in the last leader election, for both static and dynamic quorums.
    pub electors: Vec<BrokerId>,
}

/// The complete metadata at one offset of the metadata log.
#[derive(Clone, Debug, Default)]
pub struct Image {
    /// Cluster id, 22 characters.
    pub cluster_id: String,
    /// The image contains all records below this offset.
    pub end_offset: Offset,
    pub topics: Arc<HashMap<TopicName, Arc<Topic>>>,
    pub topics_by_id: Arc<HashMap<Uuid, Arc<Topic>>>,
    /// The most recently removed topics, oldest first. Snapshots do not include them.
    pub removed_topics: Arc<VecDeque<TopicId>>,
    /// The most recently created partitions. Snapshots do not include them.
    pub new_partitions: RecentPartitions,
    /// The total over all topics.
    pub partition_count: usize,
    pub configs: Arc<HashMap<ConfigResource, Arc<BTreeMap<String, String>>>>,
    /// Finalized feature levels, without `kraft.version`: see [`Image::finalized_features`].
    pub features: Arc<BTreeMap<String, i16>>,
    pub brokers: Arc<BTreeMap<BrokerId, Arc<RegisterBroker>>>,
    /// The first producer id not yet allocated to a block.
    pub next_producer_id: ProducerId,
    /// Records that are preserved verbatim but not interpreted.
    pub opaque: Arc<BTreeMap<OpaqueKey, Arc<[u8]>>>,
    pub quorum: Arc<QuorumState>,
}

impl Image {
    pub fn topic(&self, name: &str) -> Option<&Arc<Topic>> {
        self.topics.get(name)
    }

    pub fn topic_by_id(&self, id: TopicId) -> Option<&Arc<Topic>> {
        self.topics_by_id.get(&id)
    }

    /// In name order, so that the same image always produces the same records.
    pub(crate) fn sorted_topics(&self) -> Vec<&Topic> {
        let mut topics: Vec<&Topic> = self.topics.values().map(AsRef::as_ref).collect();
        topics.sort_unstable_by_key(|topic| &topic.name);
        topics
    }

    /// All partitions, in the order of [`Self::sorted_topics`].
    pub(crate) fn sorted_partitions(
        &self,
    ) -> impl Iterator<Item = (&Topic, PartitionIndex, &PartitionState)> {
        self.sorted_topics().into_iter().flat_map(|topic| {
            topic.indexed_partitions().map(move |(index, state)| (topic, index, state))
        })
    }

    /// Overrides of a resource; empty if none are set.
    pub fn overrides(&self, resource: &ConfigResource) -> Arc<BTreeMap<String, String>> {
        self.configs.get(resource).cloned().unwrap_or_default()
    }

    pub fn broker(&self, id: BrokerId) -> Option<&Arc<RegisterBroker>> {
        self.brokers.get(&id)
    }

    /// Returns the recorded feature levels above 0, including `kraft.version`.
    pub fn finalized_features(&self) -> BTreeMap<String, i16> {
        let mut features = self.features.as_ref().clone();
        features.retain(|_, level| *level > 0);
        if self.quorum.kraft_version > 0 {
            features.insert("kraft.version".to_owned(), self.quorum.kraft_version);
        }
        features
    }

    /// Returns the finalized features epoch for ApiVersions: the offset of the last record in the
    /// image.
    pub fn finalized_features_epoch(&self) -> i64 {
        self.end_offset.get() - 1
    }

    /// Level of `metadata.version`; 0 before any is set.
    pub fn metadata_version(&self) -> i16 {
        self.features.get(METADATA_VERSION).copied().unwrap_or(0)
    }
}

/// Images share full chunks, so that a change copies at most this many entries.
const CHUNK_ENTRIES: usize = 8;
const CHUNKS_MAX: usize = 512;

/// The partitions that one change has created, with their topic or in addition.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct NewPartitions {
    /// Counts these entries from 1, in the images of one run of a broker.
    pub serial: u64,
    pub topic: TopicId,
    pub indexes: Range<i32>,
    pub created: Timestamp,
}

/// The partitions that were created most recently, from which groups learn where to start. The list
/// is bounded, and cheap to clone.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct RecentPartitions {
    full_chunks: Arc<VecDeque<Arc<Vec<NewPartitions>>>>,
    newest_chunk: Arc<Vec<NewPartitions>>,
}

impl RecentPartitions {
    pub fn newest_first(&self) -> impl Iterator<Item = &NewPartitions> {
        let chunks = self.full_chunks.iter().chain([&self.newest_chunk]);
        chunks.flat_map(|chunk| chunk.iter()).rev()
    }

    /// The serial number of the newest entry, or 0.
    pub fn last_serial(&self) -> u64 {
        self.newest_chunk.last().map_or(0, |last| last.serial)
    }

    /// Adds a partition to the newest entry. Returns false unless it is the next one of that topic.
    pub(crate) fn extend_newest(&mut self, topic: TopicId, index: i32) -> bool {
        match Arc::make_mut(&mut self.newest_chunk).last_mut() {
            Some(last) if (last.topic, last.indexes.end) == (topic, index) => {
                last.indexes.end = index.saturating_add(1);
                true
            }
            _ => false,
        }
    }

    /// Adds an entry with one partition. At the limit, the oldest entries are forgotten.
    pub(crate) fn push(&mut self, topic: TopicId, index: i32, created: Timestamp) {
        let serial = self.last_serial() + 1;
        if self.newest_chunk.len() == CHUNK_ENTRIES {
            let full_chunks = Arc::make_mut(&mut self.full_chunks);
            if full_chunks.len() == CHUNKS_MAX {
                full_chunks.pop_front();
            }
            full_chunks.push_back(std::mem::take(&mut self.newest_chunk));
        }
        let indexes = index..index.saturating_add(1);
        Arc::make_mut(&mut self.newest_chunk).push(NewPartitions {
            serial,
            topic,
            indexes,
            created,
        });
    }
}
