//! Creating, growing and deleting topics. Changes block until the metadata log is synced, so they
//! must run on the blocking pool.

use super::{MetadataView, Session};
use crate::broker::topics::{
    CreatePartitions, CreatePartitionsOutcome, CreateTopicOutcome, CreateTopics,
    DeleteTopicOutcome, NotCreated, TopicToDelete,
};

impl Session {
    pub(crate) fn create_topics(&self, request: CreateTopics) -> Vec<CreateTopicOutcome> {
        self.broker().create_topics(request)
    }

    pub(crate) fn create_partitions(
        &self,
        request: CreatePartitions,
    ) -> Vec<CreatePartitionsOutcome> {
        self.broker().create_partitions(request)
    }

    pub(crate) fn delete_topics(&self, topics: Vec<TopicToDelete>) -> Vec<DeleteTopicOutcome> {
        self.broker().delete_topics(topics)
    }

    /// Whether [`Self::auto_create_topics`] would try to create any of `names`. Does not block.
    pub(crate) fn would_auto_create<'a>(
        &self,
        metadata: &MetadataView,
        names: impl Iterator<Item = &'a str>,
    ) -> bool {
        self.broker().would_auto_create(&metadata.image, names)
    }

    /// Creates the missing topics among `names` with the defaults, and returns the failures.
    pub(crate) fn auto_create_topics<'a>(
        &self,
        names: impl Iterator<Item = &'a str>,
    ) -> Vec<NotCreated> {
        self.broker().auto_create(names)
    }

    /// The effective `num.partitions`.
    pub(crate) fn default_partition_count(&self) -> usize {
        usize::try_from(self.broker().in_force.get().num_partitions).unwrap_or(0)
    }

    /// The most partitions that one page of topic descriptions may hold
    /// (`max.request.partition.size.limit`).
    pub(crate) fn partitions_per_page_max(&self) -> usize {
        self.broker().settings.max_request_partition_size_limit
    }
}
