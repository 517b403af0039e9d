//! Starts the transaction coordinator, and routes requests to its shards.
//!
//! - `marker_writer` completes transactions, on the leaders of their partitions.
//! - `markers` appends a transaction marker to partitions.
//! - `verification` checks for a leader that a transaction has its partitions.
//! - `admin` finds and aborts hanging transactions for tools and metrics.
//! - `reconciliation` ends transactions that would hang, with what `outcomes` finds out.

mod admin;
mod marker_writer;
mod markers;
mod outcomes;
mod reconciliation;
mod verification;

use std::collections::{HashMap, HashSet};
use std::sync::Arc;

use highwater_broker_partitions::internal_topics::TRANSACTION_STATE;
use highwater_coordinator::TransactionalId;
use highwater_coordinator::runtime::{CallError, Coordinator};
pub use highwater_coordinator::transactions::TRANSACTION_VERSION;
use highwater_coordinator::transactions::{
    ProducerIdSource, TransactionCommand, TransactionError, TransactionReply, TransactionSettings,
    TransactionShard,
};
use highwater_env::{BoxFuture, Step};
use highwater_observe::CoordinatorOf;
use highwater_types::{PartitionIndex, ProducerId};
use parking_lot::Mutex;

pub use self::admin::{DescribeProducersError, OpenTransactions, WriteMarker};
pub(crate) use self::marker_writer::MarkerWriter;
pub use self::markers::WriteMarkerError;
use super::Coordinators;
use super::producer_ids::ProducerIds;
use super::shards::{Coordinated, CoordinatorError, CoordinatorParts};

/// How often InitProducerId waits for a new block of producer ids before its client must retry.
const INIT_RETRIES_MAX: usize = 8;

type Response = BoxFuture<Result<TransactionReply, CoordinatorError>>;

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
    pub fn transaction_call(self: &Arc<Self>, id: &str, command: TransactionCommand) -> Response {
        match command {
            TransactionCommand::InitProducer(_) => self.init_producer(id, command),
            _ => self.call_through_gate(id, command),
        }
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

    fn call_through_gate(self: &Arc<Self>, id: &str, command: TransactionCommand) -> Response {
        let held = producer_of(&command)
            .filter(|producer| !self.transaction_gate.borrow().admits(*producer));
        let Some(producer) = held else {
            return self.call_shard_of::<TransactionShard>(id, command);
        };
        let this = Arc::clone(self);
        let id = id.to_owned();
        Box::pin(async move {
            let mut changes = this.transaction_gate.subscribe();
            let is_admitted = async {
                let opened = changes.wait_for(|gate| !matches!(gate, Gate::Closed)).await;
                opened.is_ok_and(|gate| gate.admits(producer))
            };
            let is_admitted = tokio::select! {
                biased;
                () = this.shutdown.requested() => return Err(CallError::GivenUp.into()),
                is_admitted = is_admitted => is_admitted,
            };
            match is_admitted {
                true => this.call_shard_of::<TransactionShard>(&id, command).await,
                false => Err(CallError::NotAvailable.into()),
            }
        })
    }

    /// False if the next startup must open all logs again, to reconcile their transactions.
    pub fn has_reconciled_transactions(&self) -> bool {
        if let Gate::OpenExceptFor(held) = &*self.transaction_gate.borrow() {
            return held.is_empty();
        }
        let partitions = self.partitions.open_partitions();
        partitions.iter().all(|partition| partition.offsets().view.first_open.is_none())
    }

    /// Sends InitProducerId to its shard, and again if the shard had no producer id for it.
    ///
    /// A request is not sent again once a later one for the same transactional id has arrived. Its
    /// client may have timed out and sent that one, whose producer the old request would fence.
    fn init_producer(self: &Arc<Self>, id: &str, request: TransactionCommand) -> Response {
        let pending = PendingInit {
            coordinators: Arc::clone(self),
            id: TransactionalId::new(id),
            request: Arc::new(request),
        };
        let first = pending.send_first();
        Box::pin(async move {
            let mut reply = first.await?;
            for _ in 0..INIT_RETRIES_MAX {
                let lacked_id = matches!(
                    reply,
                    TransactionReply::InitProducer(Err(TransactionError::NotAvailable))
                );
                if !lacked_id || pending.coordinators.ensure_producer_ids().finish().await.is_err()
                {
                    break;
                }
                let Some(next) = pending.send_if_latest() else { break };
                reply = next.await?;
            }
            Ok(reply)
        })
    }
}

/// Holds back the requests that extend or end a transaction, until the transactions that recovery
/// has found open are reconciled. A producer whose transaction the coordinator has forgotten could
/// otherwise commit the rest of it, or add its aborted records to the next one.
#[derive(Debug)]
pub(crate) enum Gate {
    /// Logs are being recovered or reconciled, and requests wait.
    Closed,
    /// The requests of these producers fail, because their transactions could not be reconciled.
    OpenExceptFor(HashSet<ProducerId>),
}

impl Default for Gate {
    fn default() -> Self {
        Self::OpenExceptFor(HashSet::new())
    }
}

impl Gate {
    fn admits(&self, producer: ProducerId) -> bool {
        matches!(self, Self::OpenExceptFor(held) if !held.contains(&producer))
    }
}

/// Returns the producer if the command extends or ends its transaction.
fn producer_of(command: &TransactionCommand) -> Option<ProducerId> {
    match command {
        TransactionCommand::AddPartitions(request) => Some(request.producer.id),
        TransactionCommand::End(request) => Some(request.producer.id),
        TransactionCommand::InitProducer(_)
        | TransactionCommand::VerifyPartitions(_)
        | TransactionCommand::MarkersWritten { .. }
        | TransactionCommand::Describe(_)
        | TransactionCommand::Overview => None,
    }
}

/// The latest request of each transactional id, until it is answered or dropped.
#[derive(Debug, Default)]
pub(crate) struct LatestInits(Mutex<HashMap<TransactionalId, Arc<TransactionCommand>>>);

struct PendingInit {
    coordinators: Arc<Coordinators>,
    id: TransactionalId,
    /// Its address tells this request from an equal one.
    request: Arc<TransactionCommand>,
}

impl PendingInit {
    fn send_first(&self) -> Response {
        let mut latest = self.coordinators.latest_inits.0.lock();
        latest.insert(self.id.clone(), Arc::clone(&self.request));
        self.send()
    }

    fn send_if_latest(&self) -> Option<Response> {
        let latest = self.coordinators.latest_inits.0.lock();
        self.is(latest.get(&self.id)).then(|| self.send())
    }

    /// The caller holds the lock, so that a later request is queued later.
    fn send(&self) -> Response {
        let request = TransactionCommand::clone(&self.request);
        self.coordinators.call_shard_of::<TransactionShard>(self.id.as_str(), request)
    }

    fn is(&self, request: Option<&Arc<TransactionCommand>>) -> bool {
        request.is_some_and(|request| Arc::ptr_eq(request, &self.request))
    }
}

impl Drop for PendingInit {
    fn drop(&mut self) {
        let mut latest = self.coordinators.latest_inits.0.lock();
        if self.is(latest.get(&self.id)) {
            latest.remove(&self.id);
        }
    }
}
