//! Transactions: which shard a transactional id belongs to, the way there, and what partitions ask of it.

mod admin;
mod marker_writer;
mod markers;
mod metrics;

use std::sync::Arc;

pub(in crate::broker) use self::marker_writer::Errands;
pub use self::metrics::OpenTransactions;
pub use admin::{DescribeProducersError, WriteMarker};
pub use markers::MarkError;

use super::producer_ids::ProducerIds;
use super::shards::{Coordinated, CoordinatorError, CoordinatorParts};
use crate::broker::Broker;
use crate::broker::step::{BoxFuture, Step};
use crate::coordinator::runtime::Coordinator;
pub use crate::coordinator::transactions::TRANSACTION_VERSION;
use crate::coordinator::transactions::{
    InitProducer, Partitions, ProducerIdSource, TransactionCommand, TransactionError,
    TransactionReply, TransactionSettings, Transactions,
};
use crate::observe::CoordinatorOf;
use crate::types::PartitionIndex;

/// Where transactional ids and their transactions are kept (Kafka's `Topic.TRANSACTION_STATE_TOPIC_NAME`).
pub const TRANSACTION_STATE: &str = "__transaction_state";

/// How often InitProducerId waits for a new block of producer ids before the client must retry.
const PRODUCER_ID_RETRIES_MAX: usize = 8;

impl Coordinated for Transactions {
    const TOPIC: &'static str = TRANSACTION_STATE;

    fn coordinator(broker: &Broker) -> &Arc<Coordinator<Self>> {
        &broker.transactions
    }
}

/// The coordinator of all transactions.
pub(in crate::broker) fn start(
    parts: CoordinatorParts,
    settings: Arc<TransactionSettings>,
    producer_ids: Arc<ProducerIds>,
) -> Arc<Coordinator<Transactions>> {
    let metrics = Arc::clone(&parts.metrics);
    let broker = parts.broker.clone();
    let verifies: Arc<dyn Fn() -> bool + Send + Sync> = Arc::new(move || {
        broker
            .upgrade()
            .is_some_and(|it| it.in_force.get().transaction_partition_verification_enable)
    });
    parts.start(
        CoordinatorOf::Transactions,
        move || {
            let ids = Arc::clone(&producer_ids) as Arc<dyn ProducerIdSource>;
            Transactions::new(Arc::clone(&settings), ids, Arc::clone(&metrics))
                .with_verification(Arc::clone(&verifies))
        },
        Broker::run_transaction_errand,
    )
}

impl Broker {
    /// Makes sure that transactions have a place: creates `__transaction_state` when it is first needed.
    pub fn ensure_transaction_topic(self: &Arc<Self>) -> Step<Result<(), CoordinatorError>> {
        self.ensure_topic_of::<Transactions>()
    }

    /// Sends a command to the shard of a transactional id. It is queued, behind those that came earlier, before this returns,
    /// unless the very first one must create `__transaction_state`.
    pub fn transaction_call(
        self: &Arc<Self>,
        id: &str,
        command: TransactionCommand,
    ) -> BoxFuture<Result<TransactionReply, CoordinatorError>> {
        match command {
            TransactionCommand::InitProducer(asked) => self.init_producer(id, asked),
            command => self.call_shard_of::<Transactions>(id, command),
        }
    }

    /// A shard cannot wait for the next block of producer ids, so a request that finds the block used
    /// up by those queued before it is sent again.
    fn init_producer(
        self: &Arc<Self>,
        id: &str,
        asked: InitProducer,
    ) -> BoxFuture<Result<TransactionReply, CoordinatorError>> {
        let (broker, id) = (Arc::clone(self), id.to_owned());
        let send = move |broker: &Arc<Self>| {
            broker
                .call_shard_of::<Transactions>(&id, TransactionCommand::InitProducer(asked.clone()))
        };
        let first = send(self);
        Box::pin(async move {
            let mut reply = first.await?;
            for _ in 0..PRODUCER_ID_RETRIES_MAX {
                let lacked_id = matches!(
                    reply,
                    TransactionReply::InitProducer(Err(TransactionError::NotAvailable))
                );
                if !lacked_id || broker.ensure_producer_ids().finish().await.is_err() {
                    break;
                }
                reply = send(&broker).await?;
            }
            Ok(reply)
        })
    }

    /// Sends a command to every shard that has a log; the answers in order of the shards.
    pub fn transaction_call_each(
        &self,
        command: impl Fn() -> TransactionCommand,
    ) -> BoxFuture<Vec<Result<TransactionReply, CoordinatorError>>> {
        self.call_each_shard_of::<Transactions>(command)
    }

    /// About how much memory the shard of a transactional id takes, and so what is known of the id at most.
    pub fn transaction_state_bytes(&self, id: &str) -> usize {
        self.state_bytes_of::<Transactions>(id)
    }

    /// The partition of `__transaction_state` that keeps a transactional id; `None` before the topic exists.
    pub fn transaction_shard(&self, id: &str) -> Option<PartitionIndex> {
        self.shard_of::<Transactions>(id)
    }

    /// Makes partitions part of a producer's open transaction (version 2) or makes sure that they are (version 1): what has to
    /// be done before something of the transaction is first written to them.
    pub fn join_transaction(
        self: &Arc<Self>,
        asked: Partitions,
    ) -> BoxFuture<Result<(), TransactionError>> {
        let verdicts = self.join_partitions(asked);
        Box::pin(async move { verdicts.await.into_iter().collect() })
    }

    /// Sends everyone away who waits for a transaction; what comes from now on hears that this is not its coordinator.
    pub fn stop_transactions(&self) {
        self.transactions.close();
    }
}
