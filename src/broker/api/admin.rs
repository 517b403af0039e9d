//! The methods of [`Broker`] that forward to the admin component.

use crate::broker::admin::Admin;
use crate::broker::cluster::{Endpoint, PartitionLeadership};
use crate::broker::configs::{
    AlterConfigOutcome, AlterConfigs, DescribeConfigError, ResourceToDescribe,
};
use crate::broker::topics::{
    CreatePartitions, CreateTopicOutcome, CreateTopics, DeleteTopicOutcome, GrowTopicOutcome,
    NotCreated, TopicToDelete,
};
use crate::broker::{Broker, DirectoryUsage, MoveRequestError};
use crate::config::DescribedConfig;
use crate::metadata::{Image, PartitionState};
use crate::types::TopicPartition;

impl Broker {
    /// Why nothing moves whose topic has a name that none can have.
    pub fn refuse_move(&self, topic: &str, directory: &str) -> MoveRequestError {
        Admin::of(self).refuse_move(topic, directory)
    }

    /// Moves a partition into the log directory with this absolute path; nothing happens if it lies there already. Another
    /// move of it is called off. Returns once the move has begun. Blocks.
    pub fn move_partition(
        &self,
        name: &TopicPartition,
        directory: &str,
    ) -> Result<(), MoveRequestError> {
        Admin::of(self).move_partition(name, directory)
    }

    /// Where a client that came in on this listener reaches this node: the advertised address.
    pub fn endpoint(&self, listener: usize) -> Endpoint<'_> {
        Admin::of(self).endpoint(listener)
    }

    /// Who leads a partition: this node, if the log directory works that the partition lies in.
    pub fn leadership(&self, partition: &PartitionState) -> PartitionLeadership {
        Admin::of(self).leadership(partition)
    }

    /// Changes the configs of resources in one append to the metadata log. One outcome per resource, in the order of the
    /// request. Blocks.
    pub fn alter_configs(&self, request: AlterConfigs) -> Vec<AlterConfigOutcome> {
        Admin::of(self).alter_configs(request)
    }

    /// The configs of one resource at `image`. Does not block.
    pub fn describe_configs(
        &self,
        image: &Image,
        asked: &ResourceToDescribe,
    ) -> Result<Vec<DescribedConfig>, DescribeConfigError> {
        Admin::of(self).describe_configs(image, asked)
    }

    /// Looks at every log directory. Blocks.
    pub fn directory_usage(&self) -> Vec<DirectoryUsage> {
        Admin::of(self).directory_usage()
    }

    /// True if a client that asks for these topics makes them: some are missing, their names are legal, and the settings
    /// allow it.
    pub fn would_auto_create<'a>(
        &self,
        image: &Image,
        names: impl Iterator<Item = &'a str>,
    ) -> bool {
        Admin::of(self).would_auto_create(image, names)
    }

    /// Makes the missing ones of `names`, with the broker's defaults, in one append to the metadata log. What it returns could
    /// not be made; a topic that somebody else has made meanwhile is no failure. Blocks.
    pub fn auto_create<'a>(&self, names: impl Iterator<Item = &'a str>) -> Vec<NotCreated> {
        Admin::of(self).auto_create(names)
    }

    /// Creates topics in one append to the metadata log. One outcome per name, in the order in which the request names them
    /// first. Blocks.
    pub fn create_topics(&self, request: CreateTopics) -> Vec<CreateTopicOutcome> {
        Admin::of(self).create_topics(request)
    }

    /// Adds partitions to topics. One outcome per name, in the order in which the request names them first. Blocks.
    pub fn create_partitions(&self, request: CreatePartitions) -> Vec<GrowTopicOutcome> {
        Admin::of(self).create_partitions(request)
    }

    /// Deletes topics in one append to the metadata log; their directories are renamed before this returns. One outcome per
    /// topic, in the order in which the request points at them first. Blocks.
    pub fn delete_topics(&self, topics: Vec<TopicToDelete>) -> Vec<DeleteTopicOutcome> {
        Admin::of(self).delete_topics(topics)
    }
}
