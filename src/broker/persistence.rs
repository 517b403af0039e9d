//! What makes appends durable: the syncs of a single node's disks, or the write-ahead log of a
//! cluster. The operations are the same for both.

use std::collections::HashMap;
use std::sync::Arc;
use std::time::Duration;

use highwater_env::{Mistake, is_resource_exhausted};
use highwater_metadata::etcd::Deposed;

use crate::log_dir::LogDir;
use crate::partition::Partition;
use crate::registry::PartitionRegistry;
use crate::step::{BoxFuture, off_thread};
use crate::sync::SyncThreads;
use crate::wal::Wal;

/// A broker that stops does not wait longer than this for its last summary.
const SUMMARY_TIMEOUT: Duration = Duration::from_secs(10);

#[derive(Clone, Debug)]
pub(crate) enum Persistence {
    Disk(Arc<SyncThreads>),
    Wal(Arc<Wal>),
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum StoreFailure {
    /// Disk space or file descriptors are exhausted.
    Exhausted,
    Other,
}

impl Persistence {
    /// The caller queues a partition only once ([`Partition::queue_sync`]).
    pub(crate) fn request_sync(&self, partition: &Partition) {
        match self {
            Self::Disk(threads) => {
                threads
                    .of(partition.directory().id())
                    .push(partition.sync_lane(), partition.to_arc());
            }
            Self::Wal(wal) => wal.queue.push(partition.to_arc()),
        }
    }

    /// Makes the log start offsets of `partitions` durable, with one result for each. Blocks.
    pub(crate) fn store_log_starts(
        &self,
        registry: &Arc<PartitionRegistry>,
        partitions: Vec<&Arc<Partition>>,
    ) -> Vec<Result<(), StoreFailure>> {
        let Self::Wal(wal) = self else { return checkpoint_log_starts(registry, &partitions) };
        let count = partitions.len();
        let is_stored = Mistake::DeleteRecordsWithoutWaiting.is_planted()
            || wal.flush(partitions.into_iter().cloned().collect()).is_ok();
        vec![is_stored.then_some(()).ok_or(StoreFailure::Other); count]
    }

    /// Returns `None` if producers may append now, and otherwise the wait until they may.
    #[inline]
    pub(crate) fn backpressure(&self) -> Option<impl Future<Output = ()> + Send + use<>> {
        self.wal()?.queue.backpressure()
    }

    /// True if another broker can take over this one's partitions before this one notices.
    pub(crate) fn can_be_deposed(&self) -> bool {
        self.wal().is_some()
    }

    /// Returns a wait after which this broker's state includes everything that any broker
    /// acknowledged before the call, or `None` if it always does.
    pub(crate) fn confirm_leadership(&self) -> Option<BoxFuture<Result<(), Deposed>>> {
        let wal = self.wal()?;
        if Mistake::ReadWithoutConfirmation.is_planted() {
            return Some(Box::pin(std::future::ready(Ok(()))));
        }
        Some(Box::pin(wal.incarnation.confirm()))
    }

    /// True while the metadata is known to lack a change.
    #[inline]
    pub(crate) fn is_outdated(&self) -> bool {
        self.wal().is_some_and(|wal| wal.incarnation.is_outdated())
            && !Mistake::ServeUnderOutdatedMetadata.is_planted()
    }

    /// See [`crate::Broker::prepare_handover`].
    pub(crate) async fn prepare_handover(&self) {
        if let Some(wal) = self.wal().cloned() {
            off_thread(move || wal.queue.summarize_now(SUMMARY_TIMEOUT)).await;
        }
    }

    /// For the code that exists only in a cluster.
    #[inline]
    pub(crate) fn wal(&self) -> Option<&Arc<Wal>> {
        match self {
            Self::Disk(_) => None,
            Self::Wal(wal) => Some(wal),
        }
    }
}

/// Writes the checkpoint of each directory once.
fn checkpoint_log_starts(
    registry: &Arc<PartitionRegistry>,
    partitions: &[&Arc<Partition>],
) -> Vec<Result<(), StoreFailure>> {
    let mut written = HashMap::new();
    let write = |directory: &Arc<LogDir>| {
        registry.persist_log_start_offsets(directory).map_err(|error| {
            if is_resource_exhausted(&error) {
                StoreFailure::Exhausted
            } else {
                StoreFailure::Other
            }
        })
    };
    let directories = partitions.iter().map(|partition| partition.directory());
    directories
        .map(|directory| *written.entry(directory.id()).or_insert_with(|| write(&directory)))
        .collect()
}
