//! Appends batches to the partitions of one topic, with one request in flight per leader.
//!
//! When a leader fails, the outcome of its last request is unknown. With `acks=all` on a cluster of
//! several brokers the producer is therefore idempotent (KIP-98) and repeats the request on the new
//! leader. Otherwise it repeats only requests that were rejected.
//!
//! Transactions have version 1, which every broker supports: partitions and groups are added by
//! requests of their own, and the epoch stays.

use std::collections::{BTreeMap, HashMap};

use bytes::Bytes;
use highwater_kafka::ErrorCode;
use highwater_kafka::codec::{self, topic_name};
use highwater_types::{
    PartitionIndex, ProducerEpoch, ProducerId, ProducerIdAndEpoch, TransactionResult,
};
use kafka_protocol::messages::add_partitions_to_txn_request::AddPartitionsToTxnTopic;
use kafka_protocol::messages::txn_offset_commit_request::{
    TxnOffsetCommitRequestPartition, TxnOffsetCommitRequestTopic,
};
use kafka_protocol::messages::{
    AddOffsetsToTxnRequest, AddPartitionsToTxnRequest, EndTxnRequest, GroupId,
    InitProducerIdRequest, TransactionalId, TxnOffsetCommitRequest,
};

use super::cluster::Repeat;
use super::groups::group_label;
use super::{Acks, Client, ClientError, Cluster, CommittedOffset, Coordinated, Route};

const INIT_PRODUCER_ID_VERSION: i16 = 4;
/// Of AddPartitionsToTxn, AddOffsetsToTxn, TxnOffsetCommit and EndTxn.
const TRANSACTION_APIS_VERSION: i16 = 3;

/// The header fields of the next batch of an idempotent producer.
#[derive(Clone, Copy, Debug)]
pub struct Sequence {
    pub producer: ProducerIdAndEpoch,
    pub base_sequence: i32,
    pub is_transactional: bool,
}

#[derive(Debug)]
pub struct Producer {
    cluster: Cluster,
    topic: String,
    acks: Acks,
    /// `None` if the producer is not idempotent.
    id: Option<ProducerIdAndEpoch>,
    transactions: Option<Transactions>,
    next_sequences: HashMap<PartitionIndex, i32>,
}

impl Producer {
    pub async fn new(mut cluster: Cluster, topic: &str, acks: Acks) -> Result<Self, ClientError> {
        let mut id = None;
        if acks == Acks::All && cluster.has_several_brokers {
            let init = async |client: &mut Client| init_producer_id(client, None, i32::MAX).await;
            id = Some(cluster.on(Route::Any, init).await?);
        }
        Ok(Self {
            cluster,
            topic: topic.to_owned(),
            acks,
            id,
            transactions: None,
            next_sequences: HashMap::new(),
        })
    }

    /// Writes in the current transaction. There must be only one such producer for each topic.
    pub fn transactional(cluster: Cluster, topic: &str, transactions: &Transactions) -> Self {
        Self {
            cluster,
            topic: topic.to_owned(),
            acks: Acks::All,
            id: Some(transactions.producer),
            transactions: Some(transactions.clone()),
            next_sequences: HashMap::new(),
        }
    }

    /// What the next batch for `partition` must carry; `None` if the producer is not idempotent.
    pub fn sequence(&self, partition: PartitionIndex) -> Option<Sequence> {
        let base_sequence = self.next_sequences.get(&partition).copied().unwrap_or(0);
        let is_transactional = self.transactions.is_some();
        self.id.map(|producer| Sequence { producer, base_sequence, is_transactional })
    }

    /// Appends one batch, given with its record count, to each of several partitions. The results
    /// are sorted by partition.
    pub async fn send(
        &mut self,
        batches: &BTreeMap<PartitionIndex, (Bytes, i32)>,
    ) -> Vec<(PartitionIndex, Result<(), ClientError>)> {
        let topic = self.topic.as_str();
        let acks = self.acks;
        let repeat = if self.id.is_some() { Repeat::Safe } else { Repeat::OnlyIfRejected };
        let partitions: Vec<PartitionIndex> = batches.keys().copied().collect();
        if let Some(transactions) = &self.transactions
            && let Err(error) =
                transactions.add_partitions(&mut self.cluster, topic, &partitions).await
        {
            return partitions.into_iter().map(|index| (index, Err(error.clone()))).collect();
        }
        let transactional_id = self.transactions.as_ref().map(|transactions| &transactions.id);
        let call = async |client: &mut Client, led: &[PartitionIndex]| {
            let sent: Vec<_> = led.iter().map(|index| (*index, batches[index].0.clone())).collect();
            let results = client.produce_request(topic, acks, transactional_id, &sent).await?;
            let results = results.into_iter().map(|result| match result {
                Err(error) if error.code() == Some(ErrorCode::DuplicateSequenceNumber) => Ok(()),
                result => result.map(drop),
            });
            Ok(led.iter().copied().zip(results).collect())
        };
        let results = self.cluster.on_leaders(topic, &partitions, repeat, call).await;
        for (partition, _) in results.iter().filter(|(_, result)| result.is_ok()) {
            let next = self.next_sequences.entry(*partition).or_default();
            // Sequence numbers wrap from `i32::MAX` to 0.
            *next = next.wrapping_add(batches[partition].1) & i32::MAX;
        }
        results
    }
}

/// The current producer of a transactional id.
#[derive(Clone, Debug)]
pub struct Transactions {
    id: TransactionalId,
    producer: ProducerIdAndEpoch,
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

    async fn add_partitions(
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
            let response = client.connection.call(&request, TRANSACTION_APIS_VERSION).await?;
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
            check(
                &self.id,
                client.connection.call(&request, TRANSACTION_APIS_VERSION).await?.error_code,
            )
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
            let response = client.connection.call(&request, TRANSACTION_APIS_VERSION).await?;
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
            check(
                &self.id,
                client.connection.call(&request, TRANSACTION_APIS_VERSION).await?.error_code,
            )
        };
        cluster.on(route(&self.id), call).await?;
        // A retry succeeds only once the transaction is complete. The outcome stands anyway.
        let _ = cluster.on(route(&self.id), call).await;
        Ok(())
    }
}

/// Without a transactional id, the producer is only idempotent.
async fn init_producer_id(
    client: &mut Client,
    id: Option<&TransactionalId>,
    timeout_ms: i32,
) -> Result<ProducerIdAndEpoch, ClientError> {
    let request = InitProducerIdRequest::default()
        .with_transactional_id(id.cloned())
        .with_transaction_timeout_ms(timeout_ms);
    let response = client.connection.call(&request, INIT_PRODUCER_ID_VERSION).await?;
    ClientError::check(response.error_code, None, || match id {
        Some(id) => Coordinated::Transactions(id).to_string(),
        None => "requesting a producer id".to_owned(),
    })?;
    let epoch = ProducerEpoch::new(response.producer_epoch);
    Ok(ProducerIdAndEpoch { id: ProducerId::new(response.producer_id.0), epoch })
}

fn route(id: &TransactionalId) -> Route<'_> {
    Route::Coordinator(Coordinated::Transactions(id.as_str()))
}

fn check(id: &TransactionalId, error_code: i16) -> Result<(), ClientError> {
    ClientError::check(error_code, None, || format!("transactional id {}", id.as_str()))
}
