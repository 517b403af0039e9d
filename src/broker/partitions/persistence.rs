//! What makes appends durable: the syncs of a single node's disks, or the write-ahead log of a
//! cluster. The operations are the same for both.

use std::collections::HashMap;
use std::fmt::Debug;
use std::io;
use std::sync::Arc;
use std::time::Duration;

use highwater_env::{BoxFuture, is_resource_exhausted};
use highwater_metadata::etcd::Deposed;
use highwater_storage::space_reserve;
use tokio::sync::watch;

use crate::log_dir::LogDir;
use crate::partition::Partition;
use crate::registry::PartitionRegistry;
use crate::sync::SyncThreads;

/// The provided methods are right for a broker whose partitions no other can take over.
pub trait Persistence: Debug + Send + Sync {
    /// The caller queues a partition only once ([`Partition::queue_sync`]).
    fn request_sync(&self, partition: &Partition);

    /// Requests a sync of the log's own files, which other syncs may overtake.
    fn request_closing_sync(&self, partition: &Partition) {
        partition.begin_closing_sync();
        partition.to_arc().queue_sync();
    }

    /// Makes the log start offsets of `partitions` durable, with one result for each. Blocks.
    fn store_log_starts(
        &self,
        registry: &Arc<PartitionRegistry>,
        partitions: Vec<&Arc<Partition>>,
    ) -> Vec<Result<(), StoreFailure>>;

    /// Returns `None` if producers may append now, and otherwise the wait until they may.
    fn backpressure(&self) -> Option<BoxFuture<()>> {
        None
    }

    /// Returns `None` if no partition has begun to move recently enough for a request to wait.
    fn watch_moves(&self) -> Option<Moves> {
        None
    }

    /// True if another broker can take over this one's partitions before this one notices.
    fn can_be_deposed(&self) -> bool {
        false
    }

    /// True while clients may not have noticed yet that this is a new run of the broker, which has
    /// lost the partitions of the previous one.
    fn has_just_joined(&self) -> bool {
        false
    }

    /// Returns a wait after which this broker's state includes everything that any broker
    /// acknowledged before the call, or `None` if it always does.
    fn confirm_leadership(&self) -> Option<BoxFuture<Result<(), Deposed>>> {
        None
    }

    /// True while the metadata is known to lack a change.
    fn is_outdated(&self) -> bool {
        false
    }

    /// Completes the requested syncs, and lets other brokers take over. Blocks.
    fn hand_over(&self) {}
}

/// What a request needs to wait for moving partitions.
pub struct Moves {
    /// Changes whenever one may have moved.
    pub progress: watch::Receiver<Duration>,
    pub timeout: BoxFuture<()>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum StoreFailure {
    Exhausted,
    Other,
}

impl Persistence for SyncThreads {
    fn request_sync(&self, partition: &Partition) {
        self.of(partition.directory().id()).push(partition.sync_lane, partition.to_arc());
    }

    fn request_closing_sync(&self, partition: &Partition) {
        self.of(partition.directory().id()).push_closing(partition.sync_lane, partition.to_arc());
    }

    /// Writes the checkpoint of each directory once.
    fn store_log_starts(
        &self,
        registry: &Arc<PartitionRegistry>,
        partitions: Vec<&Arc<Partition>>,
    ) -> Vec<Result<(), StoreFailure>> {
        let mut written = HashMap::new();
        let write = |directory: &Arc<LogDir>| {
            persist_with_reserve(registry, directory).map_err(|error| {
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
}

/// On a full disk the checkpoint borrows from the reserve. Its old files then give the space back.
fn persist_with_reserve(
    registry: &Arc<PartitionRegistry>,
    directory: &Arc<LogDir>,
) -> io::Result<()> {
    let files = directory.env().files.as_ref();
    let mut persisted = registry.persist_log_start_offsets(directory);
    while persisted.as_ref().is_err_and(|error| error.kind() == io::ErrorKind::StorageFull)
        && space_reserve::release_block(files, directory.path())
    {
        persisted = registry.persist_log_start_offsets(directory);
    }
    directory.refill_reserve();
    persisted
}
