//! Transactions that were open in a partition when its topic was deleted.
//!
//! The coordinator knows partitions only by name, so it would send their markers to a later topic
//! of that name. Such a marker is skipped unless the producer has also written to the new topic.
//! The set is kept only in memory, so after a restart the marker is written, as Kafka always does.
//! It then ends no transaction and merely occupies an offset. In a cluster the set stays empty.

use std::collections::{HashMap, HashSet};
use std::sync::atomic::{AtomicBool, Ordering};

use highwater_types::{ProducerId, TopicPartition};
use parking_lot::Mutex;

/// Holds at most one entry per open transaction, until that transaction ends.
#[derive(Debug, Default)]
pub struct OrphanedTransactions {
    partitions: Mutex<HashMap<ProducerId, HashSet<TopicPartition>>>,
    /// Lets produce requests skip the lock; modified under the lock.
    has_any: AtomicBool,
}

impl OrphanedTransactions {
    pub(super) fn add(&self, producer: ProducerId, partition: &TopicPartition) {
        let mut partitions = self.partitions.lock();
        partitions.entry(producer).or_default().insert(partition.clone());
        self.has_any.store(true, Ordering::Release);
    }

    /// Records that the producer is about to write to these partitions, so they need its marker
    /// after all.
    pub fn record_write(
        &self,
        producer: ProducerId,
        written: impl Iterator<Item = TopicPartition>,
    ) {
        if self.has_any.load(Ordering::Acquire)
            && let Some(orphaned) = self.partitions.lock().get_mut(&producer)
        {
            written.for_each(|partition| _ = orphaned.remove(&partition));
        }
    }

    /// Removes and returns the partitions that need no marker from this producer.
    pub fn take(&self, producer: ProducerId) -> HashSet<TopicPartition> {
        let mut partitions = self.partitions.lock();
        let orphaned = partitions.remove(&producer).unwrap_or_default();
        self.has_any.store(!partitions.is_empty(), Ordering::Release);
        orphaned
    }
}
