//! The cluster metadata as a caller may see it, and the lookup of partitions by name or id.

use std::collections::BTreeMap;
use std::sync::Arc;

use highwater_metadata::{Image, PartitionState, Topic};
use highwater_security::acl::{Operation, Resource};
use highwater_types::{PartitionIndex, TopicId};

use super::{Denied, Session};
use crate::Lookup;

/// A topic as a caller identifies it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum TopicRef<'a> {
    Name(&'a str),
    Id(TopicId),
}

/// An immutable snapshot of the cluster metadata, so that one response is consistent. A topic
/// that the caller may not describe looks like one that does not exist.
#[derive(Clone, Debug)]
pub struct MetadataView {
    pub(super) image: Arc<Image>,
    /// The session whose rights apply; `None` if nothing is hidden.
    viewer: Option<Session>,
}

impl Session {
    /// Takes a snapshot of the current metadata, without a lock or an allocation.
    pub fn metadata(&self) -> MetadataView {
        let viewer = self.subject().map(|_| self.clone());
        MetadataView { image: self.broker().metadata.image(), viewer }
    }

    /// Completes when one of the topics has more than the given number of partitions. Cancel safe.
    pub async fn partitions_added(&self, topics: &[(TopicId, usize)]) {
        let broker = self.broker();
        let has_grown = |(): &()| {
            let image = broker.metadata.image();
            let count_of = |id| image.topics_by_id.get(id).map_or(0, |t| t.partitions.len());
            topics.iter().any(|(id, count)| count_of(id) > *count)
        };
        // The metadata store has the sender, so waiting cannot fail.
        drop(broker.router.metadata_changes().wait_for(has_grown).await);
    }

    /// The metadata with all topics, for a caller that may perform `operation` on the cluster.
    pub fn cluster_metadata(&self, operation: Operation) -> Result<MetadataView, Denied> {
        self.authorize(operation, Resource::CLUSTER)?;
        Ok(self.unfiltered_metadata())
    }

    pub(super) fn unfiltered_metadata(&self) -> MetadataView {
        MetadataView { image: self.broker().metadata.image(), viewer: None }
    }

    /// [`Self::authorize`] for a topic by name or id.
    pub fn authorize_topic(&self, operation: Operation, topic: TopicRef<'_>) -> Result<(), Denied> {
        self.with_name(topic, |name| self.authorize(operation, Resource::topic(name)))
            .unwrap_or(Ok(()))
    }

    /// [`Self::allows`] for a topic by name or id.
    pub fn allows_topic(&self, operation: Operation, topic: TopicRef<'_>) -> bool {
        self.with_name(topic, |name| self.allows(operation, Resource::topic(name))).unwrap_or(true)
    }

    /// Calls `check` if there is anything to check: ACLs are enforced, and an id is known.
    fn with_name<T>(&self, topic: TopicRef<'_>, check: impl FnOnce(&str) -> T) -> Option<T> {
        self.subject()?;
        match topic {
            TopicRef::Name(name) => Some(check(name)),
            TopicRef::Id(id) => {
                Some(check(self.broker().metadata.image().topic_by_id(id)?.name.as_str()))
            }
        }
    }

    /// Resolves a partition. Each operation calls this through a lookup that names its intent.
    pub(super) fn find(&self, topic: TopicRef<'_>, partition: PartitionIndex) -> Lookup {
        match topic {
            TopicRef::Name(name) => self.broker().partitions.find_by_name(name, partition),
            TopicRef::Id(id) => self.broker().partitions.find_by_id(id, partition),
        }
    }
}

impl MetadataView {
    pub fn cluster_id(&self) -> &str {
        &self.image.cluster_id
    }

    /// The finalized level of each feature (KIP-584), and the epoch of these levels.
    pub fn finalized_features(&self) -> (BTreeMap<String, i16>, i64) {
        (self.image.effective_features(), self.image.finalized_features_epoch())
    }

    /// Finds a topic if the caller may describe it.
    pub fn topic_for_describe(&self, topic: TopicRef<'_>) -> Option<&Topic> {
        self.topic(topic).filter(|topic| self.is_visible(topic))
    }

    /// Finds a topic for `operation`. The right is checked first, so the result does not tell
    /// whether a denied name exists. An unknown id has no name to check.
    pub fn topic_for(
        &self,
        operation: Operation,
        topic: TopicRef<'_>,
    ) -> Result<Option<&Topic>, Denied> {
        let found = self.topic(topic);
        let name = match topic {
            TopicRef::Name(name) => Some(name),
            TopicRef::Id(_) => found.map(|topic| topic.name.as_str()),
        };
        if let (Some(viewer), Some(name)) = (&self.viewer, name) {
            viewer.authorize(operation, Resource::topic(name))?;
        }
        Ok(found)
    }

    pub fn partition_for_describe(
        &self,
        topic: TopicRef<'_>,
        partition: PartitionIndex,
    ) -> Option<&PartitionState> {
        self.topic_for_describe(topic)?.partition(partition)
    }

    /// All topics that the caller may describe, in no particular order.
    pub fn topics(&self) -> impl Iterator<Item = &Topic> {
        self.image.topics.values().map(AsRef::as_ref).filter(|topic| self.is_visible(topic))
    }

    pub fn sorted_topics(&self) -> Vec<&Topic> {
        let mut topics: Vec<&Topic> = self.topics().collect();
        topics.sort_unstable_by(|a, b| a.name.cmp(&b.name));
        topics
    }

    /// Whether a topic has this id. Kafka reports an unknown id before it checks any rights.
    pub fn has_topic_id(&self, id: TopicId) -> bool {
        self.image.topic_by_id(id).is_some()
    }

    /// The number of topics in the cluster, for estimating the size of a response.
    pub fn topic_count(&self) -> usize {
        self.image.topics.len()
    }

    /// The number of partitions in the cluster, for estimating the size of a response.
    pub fn partition_count(&self) -> usize {
        self.image.partition_count
    }

    fn is_visible(&self, topic: &Topic) -> bool {
        let resource = Resource::topic(topic.name.as_str());
        self.viewer.as_ref().is_none_or(|viewer| viewer.allows(Operation::Describe, resource))
    }

    pub(super) fn topic(&self, topic: TopicRef<'_>) -> Option<&Topic> {
        let found = match topic {
            TopicRef::Name(name) => self.image.topic(name),
            TopicRef::Id(id) => self.image.topic_by_id(id),
        };
        found.map(AsRef::as_ref)
    }
}
