//! Keeps the cleaner out of a later directory with the name of one that was moved aside.
//!
//! The cleaner may be waiting for the object store. Neither the deletion of a topic nor the release
//! of a partition waits for that, since the metadata and failovers would wait too. Only the next
//! log of the same name does.

use std::sync::{Arc, Weak};

use highwater_types::TopicPartition;
use parking_lot::Mutex;

use crate::partition::Partition;

/// The retired logs that were being cleaned: at most one for each background thread.
#[derive(Debug, Default)]
pub(super) struct VacatedNames(Mutex<Vec<Weak<Partition>>>);

impl VacatedNames {
    /// Must precede the rename of the directory of a retired log. Blocks, but only for the disk.
    pub(super) fn add(&self, partition: &Arc<Partition>) {
        drop(partition.lock_tier_manifest());
        let mut busy = self.0.lock();
        busy.push(Arc::downgrade(partition));
        // Whoever takes the cleaning lock from now on finds the log retired.
        busy.retain(|log| log.upgrade().is_some_and(|log| log.cleaning().try_lock().is_none()));
    }

    /// Must precede the creation of a directory. Blocks.
    pub(super) fn wait_for(&self, name: &TopicPartition) {
        let busy: Vec<_> = self.0.lock().iter().filter_map(Weak::upgrade).collect();
        for earlier in busy.iter().filter(|log| log.name() == *name) {
            drop(earlier.cleaning().lock());
        }
    }
}
