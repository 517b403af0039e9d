//! Open and hanging transactions (KIP-664): their metrics, and DescribeProducers and
//! WriteTxnMarkers, which tools use to find and abort them.

use std::sync::Arc;

use highwater_broker_partitions::partition::Partition;
use highwater_broker_partitions::registry::{Lookup, OpenPartitionError};
use highwater_coordinator::transactions::{
    TransactionCommand, TransactionOverview, TransactionReply, TransactionShard,
};
use highwater_env::BoxFuture;
use highwater_log::ActiveProducer;
use highwater_types::{
    ProducerEpoch, ProducerIdAndEpoch, Timestamp, TopicPartition, TransactionMarker,
};

use super::markers::WriteMarkerError;
use crate::coordinators::Coordinators;

/// A transaction is late once it has been inactive for this much longer than the maximum
/// transaction timeout (Kafka's `ProducerStateManager.LATE_TRANSACTION_BUFFER_MS`).
const LATE_BUFFER_MS: i64 = 5 * 60 * 1000;

/// One producer's entry in a WriteTxnMarkers request.
#[derive(Clone, Debug)]
pub struct WriteMarker {
    pub marker: TransactionMarker,
    pub partitions: Vec<TopicPartition>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum DescribeProducersError {
    /// UNKNOWN_TOPIC_OR_PARTITION.
    #[error("there is no such partition")]
    UnknownPartition,
    /// NOT_LEADER_OR_FOLLOWER.
    #[error("this broker does not lead the partition")]
    NotLeader,
    /// KAFKA_STORAGE_ERROR.
    #[error("the log directory failed")]
    Storage,
}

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
    /// Handles WriteTxnMarkers: writes each transaction marker once, without retries and without
    /// informing the transaction coordinator. Returns one result per marker and partition, in
    /// order, once the written markers are durable.
    pub fn write_transaction_markers(
        self: &Arc<Self>,
        requested: Vec<WriteMarker>,
    ) -> BoxFuture<Vec<Vec<Result<(), WriteMarkerError>>>> {
        let coordinators = Arc::clone(self);
        Box::pin(async move {
            let mut results = Vec::with_capacity(requested.len());
            for WriteMarker { marker, partitions } in &requested {
                let ProducerIdAndEpoch { id, epoch } = marker.producer;
                results.push(match id.get() < 0 || epoch == ProducerEpoch::NONE {
                    true => partitions.iter().map(|_| Err(WriteMarkerError::NoProducer)).collect(),
                    false => coordinators.write_markers(marker, partitions).await,
                });
            }
            results
        })
    }

    /// Returns the active producers of a partition, ordered by id. Blocks if the log must be
    /// opened.
    pub fn describe_producers(
        &self,
        found: Lookup,
    ) -> Result<Vec<ActiveProducer>, DescribeProducersError> {
        let opened = found.open_existing().map_err(|error| match error {
            OpenPartitionError::Removed => DescribeProducersError::UnknownPartition,
            OpenPartitionError::NotLeader(_) => DescribeProducersError::NotLeader,
            _ => DescribeProducersError::Storage,
        });
        let Some(partition) = opened? else { return Ok(Vec::new()) };
        if partition.is_retired() {
            return Err(match partition.is_released() {
                true => DescribeProducersError::NotLeader,
                false => DescribeProducersError::UnknownPartition,
            });
        }
        if partition.directory().is_offline() {
            return Err(DescribeProducersError::Storage);
        }
        Ok(partition.lock().log.active_producers())
    }

    /// Collects the open transactions from every shard that has a log.
    pub fn open_transactions(self: &Arc<Self>) -> BoxFuture<OpenTransactions> {
        let results = self.call_each_shard_of::<TransactionShard>(|| TransactionCommand::Overview);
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
