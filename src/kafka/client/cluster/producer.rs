//! Appends batches to the partitions of one topic, with one request in flight per leader.
//!
//! When a leader fails, the outcome of its last request is unknown. With `acks=all` on a cluster of
//! several brokers the producer is therefore idempotent (KIP-98) and repeats the request on the new
//! leader. Otherwise it repeats only requests that were rejected.

use std::collections::{BTreeMap, HashMap};

use bytes::Bytes;
use highwater_kafka::ErrorCode;
use highwater_types::{PartitionIndex, ProducerEpoch, ProducerId, ProducerIdAndEpoch};
use kafka_protocol::messages::{InitProducerIdRequest, TransactionalId};

use super::partitions::Repeat;
use super::{Cluster, Route, Transactions};
use crate::{Acks, Client, ClientError, Coordinated};

const INIT_PRODUCER_ID_VERSION: i16 = 4;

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

/// Without a transactional id, the producer is only idempotent.
pub(super) async fn init_producer_id(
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
