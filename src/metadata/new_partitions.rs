//! The partitions that were created most recently, from which groups learn where to start.

use std::collections::VecDeque;
use std::ops::Range;
use std::sync::Arc;

use highwater_types::{Timestamp, TopicId};

/// Images share full chunks, so that a change copies at most this many entries.
const CHUNK_ENTRIES: usize = 8;
const CHUNKS_MAX: usize = 512;

/// The partitions that one change has created, with their topic or in addition.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct NewPartitions {
    /// Counts these entries from 1, in the images of one run of a broker.
    pub serial: u64,
    pub topic: TopicId,
    pub indexes: Range<i32>,
    pub created: Timestamp,
}

/// A bounded list of [`NewPartitions`] that is cheap to clone.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct RecentPartitions {
    full_chunks: Arc<VecDeque<Arc<Vec<NewPartitions>>>>,
    newest_chunk: Arc<Vec<NewPartitions>>,
}

impl RecentPartitions {
    pub fn newest_first(&self) -> impl Iterator<Item = &NewPartitions> {
        let chunks = self.full_chunks.iter().chain([&self.newest_chunk]);
        chunks.flat_map(|chunk| chunk.iter()).rev()
    }

    /// The serial number of the newest entry, or 0.
    pub fn last_serial(&self) -> u64 {
        self.newest_chunk.last().map_or(0, |last| last.serial)
    }

    /// Adds a partition to the newest entry. Returns false unless it is the next one of that topic.
    pub(crate) fn extend_newest(&mut self, topic: TopicId, index: i32) -> bool {
        match Arc::make_mut(&mut self.newest_chunk).last_mut() {
            Some(last) if (last.topic, last.indexes.end) == (topic, index) => {
                last.indexes.end = index.saturating_add(1);
                true
            }
            _ => false,
        }
    }

    /// Adds an entry with one partition. At the limit, the oldest entries are forgotten.
    pub(crate) fn push(&mut self, topic: TopicId, index: i32, created: Timestamp) {
        let serial = self.last_serial() + 1;
        if self.newest_chunk.len() == CHUNK_ENTRIES {
            let full_chunks = Arc::make_mut(&mut self.full_chunks);
            if full_chunks.len() == CHUNKS_MAX {
                full_chunks.pop_front();
            }
            full_chunks.push_back(std::mem::take(&mut self.newest_chunk));
        }
        let indexes = index..index.saturating_add(1);
        Arc::make_mut(&mut self.newest_chunk).push(NewPartitions {
            serial,
            topic,
            indexes,
            created,
        });
    }
}
