//! Released methods of [`Broker`] that only forward to a component, where they are documented. They
//! keep compiling; new code goes through `Session`, which calls the components.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use highwater_config::DescribedConfig;
use highwater_coordinator::groups::{GroupCommand, GroupReply};
use highwater_coordinator::runtime::{CallError, Inspected, ShardView};
use highwater_coordinator::transactions::{
    Partitions, TransactionCommand, TransactionError, TransactionReply,
};
use highwater_log::{ActiveProducer, Isolation};
use highwater_metadata::{Image, MetadataError, PartitionState};
use highwater_types::{PartitionIndex, ProducerId, TopicId, TopicPartition};

use super::errors::{Produced, WriteMarkerError, released_results};
use super::read_errors::{
    DeletedRecords, DescribeProducersError, FetchedPartitions, ListedOffsets,
};
use crate::cluster::{Endpoint, PartitionLeadership};
use crate::configs::{DescribeConfigError, ResourceToDescribe};
use crate::router::Reach;
use crate::{
    BoxFuture, Broker, Coordinated, CoordinatorError, DeleteRecords, DirectoryUsage, GroupLags,
    ListOffsetsPartition, Lookup, MoveRequestError, Produce, Step, WriteMarker,
};

impl Broker {
    pub fn find_by_name(&self, topic: &str, partition: PartitionIndex) -> Lookup {
        self.partitions.find_by_name(topic, partition)
    }

    pub fn find_by_id(&self, topic: TopicId, partition: PartitionIndex) -> Lookup {
        self.partitions.find_by_id(topic, partition)
    }

    pub fn apply_image(&self) {
        self.background.apply_image();
    }

    pub fn run_due_jobs(&self) {
        self.background.run_due_jobs();
    }

    pub fn delete_records(
        self: &Arc<Self>,
        requested: Vec<DeleteRecords>,
        timeout: Duration,
    ) -> Step<DeletedRecords> {
        self.data_plane.delete_records(requested, timeout).map(released_results)
    }

    pub fn fetch(self: &Arc<Self>, request: super::fetch::Fetch) -> Step<FetchedPartitions> {
        let fetched = self.data_plane.fetch(request.into()).map(released_results);
        fetched.map(|results| results.into_iter().map(|result| result.map(Into::into)).collect())
    }

    pub fn list_offsets(
        self: &Arc<Self>,
        partitions: Vec<ListOffsetsPartition>,
        isolation: Isolation,
    ) -> Step<ListedOffsets> {
        self.data_plane.list_offsets(partitions, isolation).map(released_results)
    }

    pub fn produce(self: &Arc<Self>, request: Produce) -> Step<Produced> {
        self.data_plane.produce(request).map(released_results)
    }

    pub fn invalid_topic_move_error(&self, topic: &str, directory: &str) -> MoveRequestError {
        self.admin().invalid_topic_move_error(topic, directory)
    }

    pub fn move_partition(
        &self,
        name: &TopicPartition,
        directory: &str,
    ) -> Result<(), MoveRequestError> {
        self.admin().move_partition(name, directory)
    }

    pub fn endpoint(&self, listener: usize) -> Endpoint<'_> {
        self.admin().endpoint(listener)
    }

    pub fn leadership(&self, partition: &PartitionState) -> PartitionLeadership {
        self.admin().leadership(partition)
    }

    pub fn broker_count(&self) -> usize {
        self.admin().broker_count()
    }

    pub fn describe_configs(
        &self,
        image: &Image,
        requested: &ResourceToDescribe,
    ) -> Result<Vec<DescribedConfig>, DescribeConfigError> {
        self.admin().describe_configs(image, requested)
    }

    pub fn directory_usage(&self) -> Vec<DirectoryUsage> {
        self.admin().directory_usage()
    }

    pub fn would_auto_create<'a>(
        &self,
        image: &Image,
        names: impl Iterator<Item = &'a str>,
    ) -> bool {
        self.admin().would_auto_create(image, names)
    }

    pub fn group_lags(self: &Arc<Self>) -> BoxFuture<GroupLags> {
        self.coordinators.group_lags()
    }

    pub fn ensure_group_topic(self: &Arc<Self>) -> Step<Result<(), CoordinatorError>> {
        self.coordinators.ensure_group_topic()
    }

    pub fn group_call(
        self: &Arc<Self>,
        group: &str,
        command: GroupCommand,
    ) -> BoxFuture<Result<GroupReply, CoordinatorError>> {
        self.coordinators.group_call(Reach::Local, group, command, Bytes::new())
    }

    pub fn group_call_each(
        &self,
        command: impl Fn() -> GroupCommand,
    ) -> BoxFuture<Vec<Result<GroupReply, CoordinatorError>>> {
        self.coordinators.group_call_each(command)
    }

    pub fn group_state_bytes(&self, group: &str) -> usize {
        self.coordinators.group_state_bytes(group)
    }

    pub fn supports_consumer_protocol(&self) -> bool {
        self.coordinators.supports_consumer_protocol()
    }

    pub fn group_shard(&self, group: &str) -> Option<PartitionIndex> {
        self.coordinators.group_shard(group)
    }

    pub fn ensure_producer_ids(self: &Arc<Self>) -> Step<Result<(), MetadataError>> {
        self.coordinators.ensure_producer_ids()
    }

    pub fn next_producer_id(self: &Arc<Self>) -> Step<Result<ProducerId, MetadataError>> {
        self.coordinators.next_producer_id()
    }

    pub async fn fold_shards<M: Coordinated, A: Default + Send + 'static>(
        &self,
        initial: A,
        visit: impl Fn(&mut A, &ShardView<'_, M>) + Send + Sync + 'static,
    ) -> (A, Vec<Result<Inspected<()>, CallError>>) {
        self.coordinators.fold_shards(initial, visit).await
    }

    pub fn write_transaction_markers(
        self: &Arc<Self>,
        requested: Vec<WriteMarker>,
    ) -> BoxFuture<Vec<Vec<Result<(), WriteMarkerError>>>> {
        let written = self.coordinators.write_transaction_markers(requested);
        Box::pin(async move { written.await.into_iter().map(released_results).collect() })
    }

    pub fn describe_producers(
        &self,
        found: Lookup,
    ) -> Result<Vec<ActiveProducer>, DescribeProducersError> {
        Ok(self.coordinators.describe_producers(found)?)
    }

    pub fn partitions_with_late_transactions(&self) -> usize {
        self.coordinators.partitions_with_late_transactions()
    }

    pub fn ensure_transaction_topic(self: &Arc<Self>) -> Step<Result<(), CoordinatorError>> {
        self.coordinators.ensure_transaction_topic()
    }

    pub fn transaction_call(
        self: &Arc<Self>,
        id: &str,
        command: TransactionCommand,
    ) -> BoxFuture<Result<TransactionReply, CoordinatorError>> {
        self.coordinators.transaction_call(id, command)
    }

    pub fn transaction_call_each(
        &self,
        command: impl Fn() -> TransactionCommand,
    ) -> BoxFuture<Vec<Result<TransactionReply, CoordinatorError>>> {
        self.coordinators.transaction_call_each(command)
    }

    pub fn transaction_state_bytes(&self, id: &str) -> usize {
        self.coordinators.transaction_state_bytes(id)
    }

    pub fn transaction_shard(&self, id: &str) -> Option<PartitionIndex> {
        self.coordinators.transaction_shard(id)
    }

    pub fn verify_transaction(
        self: &Arc<Self>,
        requested: Partitions,
    ) -> BoxFuture<Result<(), TransactionError>> {
        self.coordinators.verify_transaction(requested)
    }
}

impl crate::session::Session {
    /// True for a broker of a cluster.
    pub fn is_in_cluster(&self) -> bool {
        self.leaders_can_move()
    }
}
