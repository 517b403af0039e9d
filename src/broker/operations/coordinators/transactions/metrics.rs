//! Metrics on open and hanging transactions.

use std::sync::Arc;

use highwater_broker_partitions::partition::Partition;
use highwater_coordinator::transactions::{
    TransactionCommand, TransactionOverview, TransactionReply,
};
use highwater_env::BoxFuture;
use highwater_types::Timestamp;

use crate::coordinators::Coordinators;

/// A transaction is late once it has been inactive for this much longer than the maximum
/// transaction timeout (Kafka's `ProducerStateManager.LATE_TRANSACTION_BUFFER_MS`).
const LATE_BUFFER_MS: i64 = 5 * 60 * 1000;

/// The ongoing and completing transactions of all shards that responded.
#[derive(Debug, Default)]
pub struct OpenTransactions {
    /// The transactions, in no particular order.
    pub transactions: Vec<TransactionOverview>,
    pub shards_active: usize,
    /// The number of shards whose log is unusable.
    pub shards_failed: usize,
}

impl Coordinators {
    /// Collects the open transactions from every shard that has a log.
    pub fn open_transactions(self: &Arc<Self>) -> BoxFuture<OpenTransactions> {
        let results = self.transaction_call_each(|| TransactionCommand::Overview);
        Box::pin(async move {
            let mut open = OpenTransactions::default();
            for result in results.await {
                if let Ok(TransactionReply::Overview(transactions)) = result {
                    open.shards_active += 1;
                    open.transactions.extend(transactions);
                } else {
                    open.shards_failed += 1;
                }
            }
            open
        })
    }

    /// Counts the open partitions with a hanging transaction: one that has been open for well over
    /// the maximum timeout. Partitions without an open transaction are not locked.
    pub fn partitions_with_late_transactions(&self) -> usize {
        let longest_ms = i64::from(self.transaction_settings.transaction_max_timeout_ms);
        let late_before = self.env.clock.wall().get() - longest_ms - LATE_BUFFER_MS;
        let partitions = self.partitions.open_partitions();
        partitions.iter().filter(|partition| is_late(partition, late_before)).count()
    }
}

/// A transaction whose records have no timestamp is never late.
fn is_late(partition: &Partition, late_before: i64) -> bool {
    if partition.offsets().view.first_open.is_none() {
        return false;
    }
    let written = partition.lock().log.oldest_transaction_last_write();
    written.is_some_and(|at| at > Timestamp::new(0) && at.get() < late_before)
}
