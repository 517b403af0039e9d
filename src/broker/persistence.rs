//! What makes appends durable: the syncs of a single node's disks, or the write-ahead log of a
//! cluster. The operations are the same for both.

use std::sync::Arc;
use std::time::Duration;

use highwater_env::Mistake;
use highwater_metadata::etcd::Deposed;

use crate::partition::Partition;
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
