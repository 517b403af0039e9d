//! The checkpoint entries of one log directory that belong to no current log.
//!
//! Kafka's checkpoints are keyed by topic name, so the entries of a deleted topic would apply to a
//! later topic of the same name. They are hidden in memory immediately, and removed from disk
//! before the new topic gets a directory (see `registry::checkpoints`).

use std::collections::HashSet;

use highwater_types::TopicPartition;
use parking_lot::Mutex;

/// Shared by all threads; the lock is never held during I/O.
#[derive(Debug, Default)]
pub(crate) struct StaleEntries(Mutex<State>);

#[derive(Debug, Default)]
struct State {
    /// Partitions whose entries, as read at startup, no longer apply.
    hidden: HashSet<TopicPartition>,
    /// Partitions that the checkpoint files may still list.
    on_disk: HashSet<TopicPartition>,
}

impl StaleEntries {
    /// Marks the entries of a partition as stale. Returns true if no other entries were awaiting
    /// removal.
    pub fn add(&self, partition: &TopicPartition) -> bool {
        let on_disk = &mut self.0.lock().on_disk;
        on_disk.insert(partition.clone()) && on_disk.len() == 1
    }

    /// Hides the entries that were read at startup.
    pub(crate) fn hide(&self, partition: &TopicPartition) {
        self.0.lock().hidden.insert(partition.clone());
    }

    pub(crate) fn is_hidden(&self, partition: &TopicPartition) -> bool {
        self.0.lock().hidden.contains(partition)
    }

    pub(crate) fn is_on_disk(&self, partition: &TopicPartition) -> bool {
        self.0.lock().on_disk.contains(partition)
    }

    pub(crate) fn on_disk(&self) -> Vec<TopicPartition> {
        self.0.lock().on_disk.iter().cloned().collect()
    }

    /// Records that all four checkpoints were rewritten without `partitions`. Returns true if other
    /// entries still await removal.
    pub(crate) fn purged(&self, partitions: &[TopicPartition]) -> bool {
        let on_disk = &mut self.0.lock().on_disk;
        for partition in partitions {
            on_disk.remove(partition);
        }
        !on_disk.is_empty()
    }
}
