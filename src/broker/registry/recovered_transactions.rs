//! The transactions that were open in a log when it was opened, until they are reconciled with
//! their coordinator.

use std::sync::{Arc, Weak};

use highwater_types::{Offset, ProducerId};
use parking_lot::Mutex;
use tokio::sync::Notify;

use crate::partition::Partition;

#[derive(Debug)]
pub(crate) struct RecoveredTransaction {
    pub(crate) partition: Weak<Partition>,
    pub(crate) producer: ProducerId,
    pub(crate) first_offset: Offset,
}

/// A queue with one consumer. Its size is bounded by the producer state of the open logs.
#[derive(Debug, Default)]
pub(crate) struct RecoveredTransactions {
    queued: Mutex<Vec<RecoveredTransaction>>,
    added: Notify,
}

impl RecoveredTransactions {
    pub(super) fn add_those_of(&self, partition: &Arc<Partition>) {
        if partition.offsets().view.first_open.is_none() {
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

    /// Waits until some have been added, and takes them. Cancel safe.
    pub(crate) async fn take(&self) -> Vec<RecoveredTransaction> {
        self.added.notified().await;
        std::mem::take(&mut *self.queued.lock())
    }
}
