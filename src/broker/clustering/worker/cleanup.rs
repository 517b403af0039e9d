//! The thread that deletes unused objects, so that no takeover waits for a deletion.
//!
//! Everything is deleted only after a delay, so that an export can finish reading from an earlier
//! summary. What an incarnation leaves is deleted by the next leaders and by the controller.

use std::collections::VecDeque;
use std::io;
use std::sync::Arc;
use std::sync::mpsc::{Receiver, RecvTimeoutError};
use std::time::Duration;

use highwater_env::Clock;
use highwater_metadata::MetadataStore;
use highwater_observe::{LogInterval, warn};
use highwater_storage::remote::wal::{self, SummaryId};
use highwater_storage::remote::{RemoteStorage, StoreError};

use super::{CHECK_INTERVAL, Worker, sweep};
use crate::clustering::wal::{StopOnDrop, Wal};
use crate::dynamic_config::DynamicConfig;
use crate::registry::PartitionRegistry;

/// What the summary thread reports. Times are on the broker's monotonic clock.
#[derive(Debug)]
pub(super) enum Unused {
    Replaced(Replaced),
    /// Partitions have changed, so a write-ahead log may no longer be needed.
    Wals {
        since: Duration,
    },
}

/// What one summary has replaced.
#[derive(Debug)]
pub(super) struct Replaced {
    pub(super) summary: SummaryId,
    /// The first object of the write-ahead log that the summary needs.
    pub(super) next_object: u64,
    /// The segments that only earlier summaries refer to.
    pub(super) segments: Vec<String>,
    pub(super) committed_at: Duration,
}

/// Its methods block.
pub(super) struct Cleanup {
    clock: Arc<dyn Clock>,
    wal: Arc<Wal>,
    storage: Arc<RemoteStorage>,
    registry: Arc<PartitionRegistry>,
    metadata: Arc<MetadataStore>,
    dynamic_config: Arc<DynamicConfig>,
    /// Oldest first.
    replaced: VecDeque<Replaced>,
    /// The first change of partitions since the last sweep.
    unswept_since: Option<Duration>,
}

impl Cleanup {
    pub(super) fn new(worker: &Worker, dynamic_config: Arc<DynamicConfig>) -> Self {
        Self {
            clock: Arc::clone(&worker.env.clock),
            wal: Arc::clone(&worker.wal),
            storage: Arc::clone(&worker.storage),
            registry: Arc::clone(&worker.registry),
            metadata: Arc::clone(&worker.metadata),
            dynamic_config,
            replaced: VecDeque::new(),
            unswept_since: None,
        }
    }

    /// Runs until the summary thread has ended.
    pub(super) fn run(mut self, reports: &Receiver<Unused>) {
        let _stop = StopOnDrop(Arc::clone(&self.wal));
        let warnings = LogInterval::<60>::new();
        loop {
            let receive = |step| match reports.recv_timeout(step) {
                Err(RecvTimeoutError::Timeout) => None,
                received => Some(received),
            };
            let received = self.wal.incarnation.clock().block_for(CHECK_INTERVAL, receive);
            let Ok(first) = received.transpose() else { return };
            for unused in first.into_iter().chain(reports.try_iter()) {
                match unused {
                    Unused::Replaced(replaced) => self.replaced.push_back(replaced),
                    Unused::Wals { since } => _ = self.unswept_since.get_or_insert(since),
                }
            }
            if let Err(error) = self.delete_due()
                && !self.wal.incarnation.ended().is_requested()
                && warnings.is_due(self.clock.monotonic().as_secs())
            {
                warn!(%error, "failed to delete unused objects; retrying");
            }
        }
    }

    fn delete_due(&mut self) -> io::Result<()> {
        let delay_ms = self.dynamic_config.get().topic_defaults.file_delete_delay_ms;
        let delay = Duration::from_millis(delay_ms.unsigned_abs());
        let now = self.clock.monotonic();
        let is_due = |since: Duration| now.saturating_sub(since) >= delay;
        let due = self.replaced.partition_point(|replaced| is_due(replaced.committed_at));
        let mut result = self.delete_replaced(due).map_err(io::Error::from);
        if self.registry.is_coordinator() && self.unswept_since.is_some_and(is_due) {
            let store = &self.storage.store;
            let swept = sweep::delete_unused_wals(store, &self.wal.incarnation, &self.metadata);
            self.unswept_since.take_if(|_| swept.is_ok());
            result = result.and(swept);
        }
        result.and(self.metadata.delete_old_entries())
    }

    /// Deletes what the oldest `count` summaries have replaced. A failed call can be repeated.
    fn delete_replaced(&mut self, count: usize) -> Result<(), StoreError> {
        let Some(newest) = self.replaced.range(..count).next_back() else { return Ok(()) };
        // Summaries go before segments, so that every summary in the store is complete.
        wal::delete_replaced(&self.storage.store, newest.summary, newest.next_object)?;
        for _ in 0..count {
            self.storage.delete_now(&self.replaced[0].segments)?;
            self.replaced.pop_front();
        }
        Ok(())
    }
}
