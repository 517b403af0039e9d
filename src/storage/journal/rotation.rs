//! Decides when the active file is sealed before it is full.
//!
//! A sync after a write to new space must also write the file's metadata, so a small journal that
//! is overwritten often has the cheapest commits. A checkpoint costs a sync for each log, so many
//! logs need a large one. The length therefore follows the number of logs.

use std::collections::HashSet;

use highwater_types::{PartitionIndex, TopicId};

use super::BatchLocation;

const FILE_BYTES_MIN: u64 = 8 << 20;
const BYTES_PER_LOG: u64 = 512 << 10;

/// The logs with batches in the active file, as long as they affect its length.
#[derive(Debug)]
pub(super) struct Rotation {
    logs: HashSet<(TopicId, PartitionIndex)>,
    full_at: u64,
}

impl Rotation {
    pub(super) fn new(full_at: u64) -> Self {
        Self { logs: HashSet::new(), full_at }
    }

    pub(super) fn add(&mut self, location: &BatchLocation<'_>) {
        if self.due_at() < self.full_at {
            self.logs.insert((location.topic_id, location.partition));
        }
    }

    /// The position at which the file is sealed, provided that the other one has been retired.
    pub(super) fn due_at(&self) -> u64 {
        (self.logs.len() as u64 * BYTES_PER_LOG).max(FILE_BYTES_MIN).min(self.full_at)
    }

    pub(super) fn reset(&mut self) {
        self.logs.clear();
    }
}
