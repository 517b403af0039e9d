//! Merges the small remote segments of a cluster's partitions. Each pass of tiering queues its
//! partition here, and each merge queues a pass, which deletes the replaced objects.

use std::sync::Arc;

use highwater_log::tiering::{TierError, TieredLog, Uploader};
use highwater_observe::{LogInterval, warn};

use super::pass::Pass;
use super::{Task, Worker};
use crate::partition::Partition;

impl Worker {
    pub(super) fn run_merges(&self) {
        static FAILURE_LOG: LogInterval<10> = LogInterval::new();
        while let Some(running) = self.merges.take() {
            let Task::Partition(partition) = &running.task else { continue };
            match self.merge(partition) {
                Ok(false) | Err(TierError::Stopped) => continue,
                Ok(true) => self.storage.store.metrics.merges.increment(),
                Err(_) if partition.is_retired() || self.merges.is_closed() => continue,
                Err(error) => {
                    partition.check_tier_error(&error);
                    self.storage.store.metrics.tiering_failures.increment();
                    if FAILURE_LOG.is_due(self.env.clock.monotonic().as_secs()) {
                        warn!(partition = %partition.name(), %error, "failed to merge small remote segments; they are served as before, and the merge will be retried");
                    }
                }
            }
            self.queue.add(Task::Partition(Arc::clone(partition)));
        }
    }

    /// Returns false if no merge is due. Blocks.
    fn merge(&self, partition: &Arc<Partition>) -> Result<bool, TierError> {
        let tier = partition.tier();
        let plan = |log: &TieredLog| tier.plan_merge(log, partition.cleaning().cleaned_to());
        // Retention skips a log whose cleaning lock is held, so it is taken only for a merge.
        if plan(&TieredLog::of(partition.as_ref())?).is_none() {
            return Ok(false);
        }
        let _cleaning = partition.cleaning().try_lock().ok_or(TierError::Stopped)?;
        let log = &TieredLog::of(partition.as_ref())?;
        let Some(plan) = plan(log) else { return Ok(false) };
        let storage = &self.storage;
        let throttler = &Pass { worker: self, partition };
        let leader_epoch = partition.leader_epoch();
        let uploaded =
            Uploader { tier, log, storage, leader_epoch, throttler }.upload_merged(&plan)?;
        tier.lock().replace(partition.as_ref(), vec![uploaded]).map(|()| true)
    }
}
