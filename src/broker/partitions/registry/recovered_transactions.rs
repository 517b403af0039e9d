//! The transactions that were open in a log when it was opened, until they are reconciled with
//! their coordinator.

use std::sync::{Arc, Weak};

use highwater_coordinator::transactions::OutcomeQuery;
use highwater_log::ActiveProducer;
use highwater_types::{
    Offset, ProducerId, ProducerIdAndEpoch, TopicPartition, TransactionMarker, TransactionResult,
    TransactionVersion,
};
use parking_lot::Mutex;
use tokio::sync::{Notify, watch};

use crate::partition::Partition;

#[derive(Clone, Debug)]
pub struct RecoveredTransaction {
    pub partition: Weak<Partition>,
    pub producer: ProducerId,
    pub first_offset: Offset,
}

/// A queue with one consumer. Its size is bounded by the producer state of the open logs.
#[derive(Debug, Default)]
pub struct RecoveredTransactions {
    queued: Mutex<Vec<RecoveredTransaction>>,
    added: Notify,
    /// Has a receiver for each log directory whose logs are being opened at startup.
    recoveries: watch::Sender<()>,
}

impl RecoveredTransactions {
    pub(super) fn add_those_of(&self, partition: &Arc<Partition>) {
        // No local coordinator knows a mirrored transaction. The promotion aborts it.
        if partition.offsets().view.first_open.is_none() || partition.topic().policy().is_read_only
        {
            return;
        }
        let producers = partition.lock().log.active_producers();
        self.queued.lock().extend(producers.into_iter().filter_map(|producer| {
            Some(RecoveredTransaction {
                partition: Arc::downgrade(partition),
                producer: producer.id,
                first_offset: producer.transaction_start?,
            })
        }));
        self.added.notify_one();
    }

    /// Returns a token that a recovery holds until it has opened its logs.
    pub fn begin_recovery(&self) -> watch::Receiver<()> {
        self.recoveries.subscribe()
    }

    pub fn is_idle(&self) -> bool {
        self.recoveries.is_closed() && self.queued.lock().is_empty()
    }

    /// Waits until no recovery runs, and takes what has been added. Cancel safe.
    pub async fn take_after_recovery(&self) -> Vec<RecoveredTransaction> {
        self.recoveries.closed().await;
        std::mem::take(&mut *self.queued.lock())
    }

    /// Waits until some have been added, and takes them. Cancel safe.
    pub async fn take(&self) -> Vec<RecoveredTransaction> {
        self.added.notified().await;
        std::mem::take(&mut *self.queued.lock())
    }
}

/// Asks about the open transaction of `producer`, without its previous marker.
pub fn query_for(partition: TopicPartition, producer: &ActiveProducer) -> OutcomeQuery {
    OutcomeQuery {
        producer: ProducerIdAndEpoch { id: producer.id, epoch: producer.epoch },
        partition,
        last_timestamp: producer.last_timestamp,
        previous_marker: None,
    }
}

/// With the epochs that the partition already has, the marker fences nobody.
pub fn marker_for(producer: &ActiveProducer, outcome: TransactionResult) -> TransactionMarker {
    TransactionMarker {
        producer: ProducerIdAndEpoch { id: producer.id, epoch: producer.epoch },
        outcome,
        coordinator_epoch: producer.coordinator_epoch.max(0),
        version: TransactionVersion::V1,
    }
}
