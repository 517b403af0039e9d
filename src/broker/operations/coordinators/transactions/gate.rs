//! Holds back the requests that extend or end a transaction, until the transactions that recovery
//! has found open are reconciled. A producer whose transaction the coordinator has forgotten could
//! otherwise commit the rest of it, or add its aborted records to the next one.

use std::collections::HashSet;
use std::sync::Arc;

use highwater_coordinator::runtime::CallError;
use highwater_coordinator::transactions::{TransactionCommand, TransactionReply, TransactionShard};
use highwater_env::BoxFuture;
use highwater_types::ProducerId;

use crate::coordinators::{CoordinatorError, Coordinators};

/// Whose requests reach the coordinator. Reconciliation sets it.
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

impl Coordinators {
    pub(super) fn call_through_gate(
        self: &Arc<Self>,
        id: &str,
        command: TransactionCommand,
    ) -> BoxFuture<Result<TransactionReply, CoordinatorError>> {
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
        | TransactionCommand::List(_)
        | TransactionCommand::Overview => None,
    }
}
