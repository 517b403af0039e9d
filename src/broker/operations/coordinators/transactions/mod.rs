//! Starts the transaction coordinator, and routes requests to its shards.
//!
//! - `init_producer` gets InitProducerId a producer id, for which a shard cannot wait.
//! - `marker_writer` completes transactions for the coordinator, with retries.
//! - `markers` appends a transaction marker to partitions.
//! - `marker_requests` and `verification_requests` connect it with the leaders of partitions.
//! - `admin` serves WriteTxnMarkers and DescribeProducers.
//! - `reconciliation` ends transactions that would hang, with what `outcomes` finds out.
//! - `fencing` stops the producer of a transaction that `reconciliation` aborts.
//! - `gate` holds producers back until `reconciliation` has seen the recovered logs.
//! - `metrics` reports open and hanging transactions.

mod admin;
mod fencing;
mod gate;
mod init_producer;
mod marker_requests;
mod marker_writer;
mod markers;
mod metrics;
mod outcomes;
mod reconciliation;
mod verification_requests;

use std::sync::Arc;

use highwater_broker_partitions::internal_topics::TRANSACTION_STATE;
use highwater_coordinator::runtime::Coordinator;
pub use highwater_coordinator::transactions::TRANSACTION_VERSION;
use highwater_coordinator::transactions::{
    ProducerIdSource, TransactionCommand, TransactionReply, TransactionSettings, TransactionShard,
};
use highwater_env::{BoxFuture, Step};
use highwater_observe::CoordinatorOf;
use highwater_types::PartitionIndex;

pub use self::admin::{DescribeProducersError, WriteMarker};
pub(crate) use self::gate::Gate;
pub(crate) use self::init_producer::LatestInits;
pub(crate) use self::marker_writer::MarkerWriter;
pub use self::markers::WriteMarkerError;
pub use self::metrics::OpenTransactions;
use super::Coordinators;
use super::producer_ids::ProducerIds;
use super::shards::{Coordinated, CoordinatorError, CoordinatorParts};

impl Coordinated for TransactionShard {
    const TOPIC: &'static str = TRANSACTION_STATE;

    fn coordinator(coordinators: &Coordinators) -> &Arc<Coordinator<Self>> {
        &coordinators.transactions
    }
}

pub(crate) fn start(
    parts: CoordinatorParts,
    settings: Arc<TransactionSettings>,
    producer_ids: Arc<ProducerIds>,
) -> Arc<Coordinator<TransactionShard>> {
    let metrics = Arc::clone(&parts.context.metrics);
    let config = Arc::clone(&parts.context.dynamic_config);
    let verifies: Arc<dyn Fn() -> bool + Send + Sync> =
        Arc::new(move || config.get().transaction_partition_verification_enable);
    parts.start(
        CoordinatorOf::Transactions,
        move || {
            let ids = Arc::clone(&producer_ids) as Arc<dyn ProducerIdSource>;
            let machine = TransactionShard::new(Arc::clone(&settings), ids, Arc::clone(&metrics));
            machine.with_verification(Arc::clone(&verifies))
        },
        Coordinators::run_transaction_effect,
    )
}

impl Coordinators {
    /// Creates `__transaction_state` if it does not exist.
    pub fn ensure_transaction_topic(self: &Arc<Self>) -> Step<Result<(), CoordinatorError>> {
        self.ensure_topic_of::<TransactionShard>()
    }

    /// Sends a command to the shard of a transactional id. The command is queued in order before
    /// this returns, unless `__transaction_state` must be created or the logs recovered first.
    pub fn transaction_call(
        self: &Arc<Self>,
        id: &str,
        command: TransactionCommand,
    ) -> BoxFuture<Result<TransactionReply, CoordinatorError>> {
        match command {
            TransactionCommand::InitProducer(_) => self.init_producer(id, command),
            _ => self.call_through_gate(id, command),
        }
    }

    /// Sends a command to every transaction shard that has a log. Returns the responses in shard
    /// order.
    pub fn transaction_call_each(
        &self,
        command: impl Fn() -> TransactionCommand,
    ) -> BoxFuture<Vec<Result<TransactionReply, CoordinatorError>>> {
        self.call_each_shard_of::<TransactionShard>(command)
    }

    /// Returns the partition of `__transaction_state` that stores a transactional id, or `None` if
    /// the topic does not exist yet.
    pub fn transaction_shard(&self, id: &str) -> Option<PartitionIndex> {
        self.shard_of::<TransactionShard>(id)
    }

    /// Stops the transaction coordinator. Pending and future requests fail with NOT_COORDINATOR.
    pub fn stop_transactions(&self) {
        self.transactions.close();
    }
}
