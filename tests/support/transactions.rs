//! A transactional producer that calls the broker and its coordinator directly.

use bytes::Bytes;
use highwater_broker::{
    Acks, Produce, ProduceBatch, ProduceError, ProduceTransaction, Produced, Step,
};
use highwater_coordinator::TransactionalId;
use highwater_coordinator::transactions::{
    End, InitProducer, Partitions, TransactionCommand, TransactionDescription, TransactionError,
    TransactionReply,
};
use highwater_env::{Clock, ManualClock};
use highwater_log::Appended;
use highwater_records::builder::{BatchBuilder, BatchTemplate};
use highwater_types::{
    PartitionIndex, ProducerIdAndEpoch, Timestamp, TopicName, TopicPartition, TransactionResult,
    TransactionVersion,
};

use super::batches::{Sender, batch};
use super::broker::{BrokerRun, LONG_TIMEOUT, now, only};

/// The client-side state of a transactional producer. It survives broker restarts.
pub struct Producer {
    pub id: TransactionalId,
    pub identity: ProducerIdAndEpoch,
    pub version: TransactionVersion,
    sequence: i32,
}

impl Producer {
    /// A producer that the broker has already initialized.
    pub fn known(id: &str, me: ProducerIdAndEpoch, version: TransactionVersion) -> Self {
        Self { id: TransactionalId::new(id), identity: me, version, sequence: 0 }
    }

    /// Sets the next sequence number.
    pub fn with_sequence(self, sequence: i32) -> Self {
        Self { sequence, ..self }
    }

    /// Initializes the producer. Any open transaction of this id has ended when this returns.
    pub async fn init(life: &BrokerRun, id: &str, version: TransactionVersion) -> Self {
        Self::init_with_timeout(life, id, version, 60_000).await
    }

    /// With a timeout of `i32::MAX`, the coordinator's records are those of a two-phase commit.
    pub async fn init_with_timeout(
        life: &BrokerRun,
        id: &str,
        version: TransactionVersion,
        timeout_ms: i32,
    ) -> Self {
        life.broker.coordinators.ensure_producer_ids().finish().await.unwrap();
        let id = TransactionalId::new(id);
        let request = InitProducer {
            id: id.clone(),
            timeout_ms,
            current: None,
            version: 5,
            two_phase: Default::default(),
        };
        let reply = call_coordinator(life, &id, TransactionCommand::InitProducer(request)).await;
        let TransactionReply::InitProducer(me) = reply else { panic!("{reply:?}") };
        Self { id, identity: me.unwrap(), version, sequence: 0 }
    }

    /// Adds partitions to its transaction.
    pub async fn add(&self, life: &BrokerRun, partitions: &[(&str, i32)]) {
        let partitions = partitions.iter().map(|(topic, index)| partition(topic, *index)).collect();
        let request = Partitions {
            id: self.id.clone(),
            producer: self.identity,
            partitions,
            version: self.version,
        };
        let reply =
            call_coordinator(life, &self.id, TransactionCommand::AddPartitions(request)).await;
        let TransactionReply::AddPartitions(added) = reply else { panic!("{reply:?}") };
        added.unwrap();
    }

    /// Sends one record to each partition in one request.
    pub fn produce(&self, life: &BrokerRun, to: &[(&str, i32)]) -> Step<Produced> {
        let sender = Sender {
            id: self.identity.id.get(),
            epoch: self.identity.epoch.get(),
            sequence: self.sequence,
            transactional: true,
        };
        self.produce_batch(life, to, batch(&[(b"a record of it", now())], Some(sender)))
    }

    fn produce_batch(
        &self,
        life: &BrokerRun,
        to: &[(&str, i32)],
        batch: Vec<u8>,
    ) -> Step<Produced> {
        let records = Bytes::from(batch);
        let batches = to
            .iter()
            .map(|(topic, index)| ProduceBatch::new(life.find(topic, *index), records.clone()));
        life.broker.data_plane.produce(Produce {
            acks: Acks::All,
            timeout: LONG_TIMEOUT,
            zstd_allowed: true,
            transaction: Some(ProduceTransaction { id: self.id.clone(), version: self.version }),
            batches: batches.collect(),
        })
    }

    /// Sends one record to `t-0`.
    pub async fn send(&mut self, life: &BrokerRun) -> Result<Appended, ProduceError> {
        let sent = only(self.produce(life, &[("t", 0)]).finish().await);
        self.sequence += i32::from(sent.is_ok());
        sent
    }

    /// Sends one record with this timestamp to `t-0`.
    pub async fn send_at(&mut self, life: &BrokerRun, timestamp: i64) {
        let sender = Sender {
            id: self.identity.id.get(),
            epoch: self.identity.epoch.get(),
            sequence: self.sequence,
            transactional: true,
        };
        let records = batch(&[(b"a record of it", timestamp)], Some(sender));
        only(self.produce_batch(life, &[("t", 0)], records).finish().await).unwrap();
        self.sequence += 1;
    }

    /// Sends one record with a key to `t-0`.
    pub async fn send_keyed(&mut self, life: &BrokerRun, key: &str, value: &str) {
        self.send_keyed_at(life, key, value, Timestamp::new(now())).await;
    }

    pub async fn send_keyed_at(&mut self, life: &BrokerRun, key: &str, value: &str, at: Timestamp) {
        let mut batch = BatchBuilder::new(BatchTemplate {
            transactional: true,
            producer_id: self.identity.id,
            producer_epoch: self.identity.epoch,
            base_sequence: self.sequence,
            ..BatchTemplate::default()
        });
        batch.append(at, Some(key.as_bytes()), Some(value.as_bytes()));
        let sent = self.produce_batch(life, &[("t", 0)], batch.build().unwrap());
        only(sent.finish().await).unwrap();
        self.sequence += 1;
    }

    pub async fn try_end(
        &mut self,
        life: &BrokerRun,
        outcome: TransactionResult,
    ) -> Result<(), TransactionError> {
        let request = TransactionCommand::End(End {
            id: self.id.clone(),
            producer: self.identity,
            outcome,
            version: self.version,
        });
        let reply = call_coordinator(life, &self.id, request).await;
        let TransactionReply::End(ended) = reply else { panic!("{reply:?}") };
        let me = ended?;
        if me != self.identity {
            self.sequence = 0;
        }
        self.identity = me;
        Ok(())
    }

    pub async fn end(&mut self, life: &BrokerRun, outcome: TransactionResult) {
        self.try_end(life, outcome).await.unwrap();
    }

    /// Begins a transaction with one record in `t-0`, a second later.
    pub async fn begin(&mut self, life: &BrokerRun, clock: &ManualClock) {
        clock.advance_ms(1_000);
        self.add(life, &[("t", 0)]).await;
        self.send_at(life, clock.wall().get()).await;
    }

    /// Runs a transaction with one record in `t-0`, and waits until it is complete.
    pub async fn transact(
        &mut self,
        life: &BrokerRun,
        clock: &ManualClock,
        outcome: TransactionResult,
    ) {
        self.begin(life, clock).await;
        self.complete(life, clock, outcome).await;
    }

    /// Ends the transaction a second later, and waits until its markers are written.
    pub async fn complete(
        &mut self,
        life: &BrokerRun,
        clock: &ManualClock,
        outcome: TransactionResult,
    ) {
        clock.advance_ms(1_000);
        self.end(life, outcome).await;
        while describe(life, self.id.as_str()).await.state.is_ending() {
            tokio::task::yield_now().await;
        }
    }
}

/// Returns the coordinator's description of a transactional id.
pub async fn describe(life: &BrokerRun, id: &str) -> TransactionDescription {
    let id = TransactionalId::new(id);
    let reply = call_coordinator(life, &id, TransactionCommand::Describe(id.clone())).await;
    let TransactionReply::Describe(described) = reply else { panic!("{reply:?}") };
    described.unwrap()
}

async fn call_coordinator(
    life: &BrokerRun,
    id: &TransactionalId,
    command: TransactionCommand,
) -> TransactionReply {
    life.broker.coordinators.transaction_call(id.as_str(), command).await.unwrap()
}

pub fn partition(topic: &str, index: i32) -> TopicPartition {
    TopicPartition { topic: TopicName::new(topic).unwrap(), partition: PartitionIndex::new(index) }
}
