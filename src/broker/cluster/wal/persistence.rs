//! The write-ahead log as the [`Persistence`] of a broker.

use std::sync::Arc;
use std::time::Duration;

use highwater_broker_partitions::partition::Partition;
use highwater_broker_partitions::persistence::{Moves, Persistence, StoreFailure};
use highwater_broker_partitions::registry::PartitionRegistry;
use highwater_env::{BoxFuture, Mistake};
use highwater_metadata::etcd::Deposed;

use super::Wal;

/// librdkafka looks for another coordinator once a second while it cannot reach its own.
const REDISCOVERY_TIME: Duration = Duration::from_secs(5);

impl Persistence for Wal {
    fn request_sync(&self, partition: &Partition) {
        self.queue.push(partition.to_arc());
    }

    fn store_log_starts(
        &self,
        _: &Arc<PartitionRegistry>,
        partitions: Vec<&Arc<Partition>>,
    ) -> Vec<Result<(), StoreFailure>> {
        let count = partitions.len();
        let is_stored = Mistake::DeleteRecordsWithoutWaiting.is_planted()
            || self.flush(partitions.into_iter().cloned().collect()).is_ok();
        vec![is_stored.then_some(()).ok_or(StoreFailure::Other); count]
    }

    fn backpressure(&self) -> Option<BoxFuture<()>> {
        Some(Box::pin(self.queue.backpressure()?))
    }

    fn watch_moves(&self) -> Option<Moves> {
        let clock = Arc::clone(self.incarnation.clock());
        let progress = self.moves.subscribe();
        let remaining = progress.borrow().saturating_sub(clock.monotonic());
        let timeout = async move { clock.sleep(remaining).await };
        (!remaining.is_zero()).then(|| Moves { progress, timeout: Box::pin(timeout) })
    }

    fn can_be_deposed(&self) -> bool {
        true
    }

    fn has_just_joined(&self) -> bool {
        let now = self.incarnation.clock().monotonic();
        self.started_at.get().is_none_or(|started_at| now < *started_at + REDISCOVERY_TIME)
    }

    fn confirm_leadership(&self) -> Option<BoxFuture<Result<(), Deposed>>> {
        if Mistake::ReadWithoutConfirmation.is_planted() {
            return Some(Box::pin(std::future::ready(Ok(()))));
        }
        Some(Box::pin(self.incarnation.confirm()))
    }

    fn is_outdated(&self) -> bool {
        self.incarnation.is_outdated() && !Mistake::ServeUnderOutdatedMetadata.is_planted()
    }

    fn hand_over(&self) {
        self.close();
    }
}
