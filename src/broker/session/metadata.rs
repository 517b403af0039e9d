//! The cluster metadata as a caller may see it, and the lookup of partitions by name or id.

use std::collections::BTreeMap;
use std::sync::Arc;

use super::Session;
use crate::broker::Lookup;
use crate::metadata::{Image, PartitionState, Topic};
use crate::types::{PartitionIndex, TopicId};

/// A topic as a caller identifies it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum TopicRef<'a> {
    Name(&'a str),
    Id(TopicId),
}

/// An immutable snapshot of the cluster metadata, so that one response is consistent.
#[derive(Clone, Debug)]
pub(crate) struct MetadataView {
    pub(super) image: Arc<Image>,
}

impl Session {
    /// Takes a snapshot of the current metadata, without a lock or an allocation.
    pub(crate) fn metadata(&self) -> MetadataView {
        MetadataView { image: self.broker().metadata.image() }
    }

    /// Resolves a partition. Each operation calls this through a lookup that names its intent.
    pub(super) fn find(&self, topic: TopicRef<'_>, partition: PartitionIndex) -> Lookup {
        match topic {
            TopicRef::Name(name) => self.broker().find_by_name(name, partition),
            TopicRef::Id(id) => self.broker().find_by_id(id, partition),
        }
    }
}

impl MetadataView {
    pub(crate) fn cluster_id(&self) -> &str {
        &self.image.cluster_id
    }

    /// The finalized level of each feature (KIP-584), and the epoch of these levels.
    pub(crate) fn finalized_features(&self) -> (BTreeMap<String, i16>, i64) {
        (self.image.finalized_features(), self.image.finalized_features_epoch())
    }

    /// Finds a topic in order to describe it.
    pub(crate) fn topic_for_describe(&self, topic: TopicRef<'_>) -> Option<&Topic> {
        self.topic(topic)
    }

    /// Finds a topic in order to commit or delete consumer offsets, which counts as reading it.
    pub(crate) fn topic_for_read(&self, topic: TopicRef<'_>) -> Option<&Topic> {
        self.topic(topic)
    }

    /// Finds a partition in order to describe it.
    pub(crate) fn partition_for_describe(
        &self,
        topic: TopicRef<'_>,
        partition: PartitionIndex,
    ) -> Option<&PartitionState> {
        self.topic_for_describe(topic)?.partition(partition)
    }

    /// All topics that the caller may describe, in no particular order.
    pub(crate) fn topics(&self) -> impl Iterator<Item = &Topic> {
        self.image.topics.values().map(AsRef::as_ref)
    }

    /// [`Self::topics`], sorted by name.
    pub(crate) fn sorted_topics(&self) -> Vec<&Topic> {
        let mut topics: Vec<&Topic> = self.topics().collect();
        topics.sort_unstable_by(|a, b| a.name.cmp(&b.name));
        topics
    }

    /// Whether a topic has this id. Kafka reports an unknown id before it checks any rights.
    pub(crate) fn has_topic_id(&self, id: TopicId) -> bool {
        self.image.topic_by_id(id).is_some()
    }

    /// The number of topics in the cluster, for estimating the size of a response.
    pub(crate) fn topic_count(&self) -> usize {
        self.image.topics.len()
    }

    /// The number of partitions in the cluster, for estimating the size of a response.
    pub(crate) fn partition_count(&self) -> usize {
        self.image.partition_count
    }

    pub(super) fn topic(&self, topic: TopicRef<'_>) -> Option<&Topic> {
        let found = match topic {
            TopicRef::Name(name) => self.image.topic(name),
            TopicRef::Id(id) => self.image.topic_by_id(id),
        };
        found.map(AsRef::as_ref)
    }
}
