//! The transactions of one producer. They have version 1, which every broker supports: partitions
//! and groups are added by requests of their own, and the epoch stays.

use highwater_kafka::codec::{self, topic_name};
use highwater_types::{PartitionIndex, ProducerIdAndEpoch, TransactionResult};
use kafka_protocol::messages::add_partitions_to_txn_request::AddPartitionsToTxnTopic;
use kafka_protocol::messages::txn_offset_commit_request::{
    TxnOffsetCommitRequestPartition, TxnOffsetCommitRequestTopic,
};
use kafka_protocol::messages::{
    AddOffsetsToTxnRequest, AddPartitionsToTxnRequest, EndTxnRequest, GroupId, TransactionalId,
    TxnOffsetCommitRequest,
};

use super::producer::init_producer_id;
use super::{Cluster, Route};
use crate::groups::group_label;
use crate::{Client, ClientError, CommittedOffset, Coordinated};

/// Of AddPartitionsToTxn, AddOffsetsToTxn, TxnOffsetCommit and EndTxn.
const VERSION: i16 = 3;

/// The current producer of a transactional id.
#[derive(Clone, Debug)]
pub struct Transactions {
    pub(super) id: TransactionalId,
    pub(super) producer: ProducerIdAndEpoch,
}

impl Transactions {
    /// Fences the previous producer of `id`, and waits until its transaction has ended.
    pub async fn init(
        cluster: &mut Cluster,
        id: &str,
        timeout_ms: i32,
    ) -> Result<Self, ClientError> {
        let id = TransactionalId(codec::text(id));
        let init =
            async |client: &mut Client| init_producer_id(client, Some(&id), timeout_ms).await;
        let producer = cluster.on(route(&id), init).await?;
        Ok(Self { id, producer })
    }

    pub(super) async fn add_partitions(
        &self,
        cluster: &mut Cluster,
        topic: &str,
        partitions: &[PartitionIndex],
    ) -> Result<(), ClientError> {
        let topic = AddPartitionsToTxnTopic::default()
            .with_name(topic_name(topic))
            .with_partitions(partitions.iter().map(|partition| partition.get()).collect());
        let request = AddPartitionsToTxnRequest::default()
            .with_v3_and_below_transactional_id(self.id.clone())
            .with_v3_and_below_producer_id(self.producer.id.get().into())
            .with_v3_and_below_producer_epoch(self.producer.epoch.get())
            .with_v3_and_below_topics(vec![topic]);
        let call = async |client: &mut Client| {
            let response = client.connection.call(&request, VERSION).await?;
            let topics = response.results_by_topic_v3_and_below.iter();
            let mut results = topics.flat_map(|topic| &topic.results_by_partition);
            results.try_for_each(|result| check(&self.id, result.partition_error_code))
        };
        cluster.on(route(&self.id), call).await
    }

    /// Commits an offset in the current transaction, without being a member of the group.
    pub async fn commit_offset(
        &self,
        cluster: &mut Cluster,
        group: &str,
        offset: &CommittedOffset,
    ) -> Result<(), ClientError> {
        let group_id = GroupId(codec::text(group));
        let request = AddOffsetsToTxnRequest::default()
            .with_transactional_id(self.id.clone())
            .with_producer_id(self.producer.id.get().into())
            .with_producer_epoch(self.producer.epoch.get())
            .with_group_id(group_id.clone());
        let call = async |client: &mut Client| {
            check(&self.id, client.connection.call(&request, VERSION).await?.error_code)
        };
        cluster.on(route(&self.id), call).await?;

        let partition = TxnOffsetCommitRequestPartition::default()
            .with_partition_index(offset.partition.get())
            .with_committed_offset(offset.offset.get());
        let topic = TxnOffsetCommitRequestTopic::default().with_name(topic_name(&offset.topic));
        let request = TxnOffsetCommitRequest::default()
            .with_transactional_id(self.id.clone())
            .with_producer_id(self.producer.id.get().into())
            .with_producer_epoch(self.producer.epoch.get())
            .with_group_id(group_id)
            .with_topics(vec![topic.with_partitions(vec![partition])]);
        let call = async |client: &mut Client| {
            let response = client.connection.call(&request, VERSION).await?;
            let mut results = response.topics.iter().flat_map(|topic| &topic.partitions);
            results.try_for_each(|result| {
                ClientError::check(result.error_code, None, || group_label(group))
            })
        };
        cluster.on(Route::group(group), call).await
    }

    /// Ends the current transaction, and waits for its markers.
    pub async fn end(
        &self,
        cluster: &mut Cluster,
        outcome: TransactionResult,
    ) -> Result<(), ClientError> {
        let request = EndTxnRequest::default()
            .with_transactional_id(self.id.clone())
            .with_producer_id(self.producer.id.get().into())
            .with_producer_epoch(self.producer.epoch.get())
            .with_committed(outcome == TransactionResult::Commit);
        let call = async |client: &mut Client| {
            check(&self.id, client.connection.call(&request, VERSION).await?.error_code)
        };
        cluster.on(route(&self.id), call).await?;
        // A retry succeeds only once the transaction is complete. The outcome stands anyway.
        let _ = cluster.on(route(&self.id), call).await;
        Ok(())
    }
}

fn route(id: &TransactionalId) -> Route<'_> {
    Route::Coordinator(Coordinated::Transactions(id.as_str()))
}

fn check(id: &TransactionalId, error_code: i16) -> Result<(), ClientError> {
    ClientError::check(error_code, None, || format!("transactional id {}", id.as_str()))
}
