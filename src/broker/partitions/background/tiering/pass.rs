//! One pass of tiering over a partition: uploads a batch of segments, applies local retention and
//! deletes unused objects.
//!
//! In a cluster, each pass queues its partition for a merge of small remote segments, and each
//! merge queues a pass, which deletes the replaced objects.

use std::sync::Arc;

use highwater_config::{Tiering, TieringLimits};
use highwater_log::compaction::{Cancelled, Throttler};
use highwater_log::tiering::{TierError, TieredLog, Uploaded, Uploader};
use highwater_observe::{LogInterval, warn};
use highwater_types::{Offset, Timestamp};

use super::{Task, Worker};
use crate::partition::Partition;
use crate::scheduler::Job;

/// How often a partition whose tiering is turned off checks whether its records are still held.
const HELD_RETRY_MS: i64 = 1_000;

/// When the partition needs another pass.
#[derive(Clone, Copy, Debug)]
pub(super) enum Next {
    Now,
    At(Timestamp),
    WhenRequested,
}

#[derive(Debug)]
pub(super) struct Pass<'a> {
    pub(super) worker: &'a Worker,
    pub(super) partition: &'a Arc<Partition>,
}

impl Pass<'_> {
    /// Blocks.
    pub(super) fn run(&self) -> Result<Next, TierError> {
        let partition = self.partition.as_ref();
        let tier = self.partition.tier();
        let tiering = partition.topic().policy().tiering;
        let has_more = match tiering {
            Tiering::On(limits) if self.worker.storage.is_short_of_space() => {
                self.offload(&TieringLimits { local_retention_bytes: 0, ..limits })
            }
            Tiering::On(limits) => self.offload(&limits),
            _ if !partition.has_tier_manifest() => return Ok(Next::WhenRequested),
            Tiering::DeleteRemote if self.needs_remote_records() => {
                let now = partition.directory().env().clock.wall();
                return Ok(Next::At(Timestamp::new(now.get().saturating_add(HELD_RETRY_MS))));
            }
            Tiering::DeleteRemote => tier.lock().remove_all(partition).map(|()| false),
            Tiering::ReadOnly | Tiering::Off => {
                tier.lock().remove_expired(partition).map(|()| false)
            }
        };
        let has_more = has_more.inspect_err(|error| partition.check_tier_error(error));
        // Objects are deleted even while nothing can be uploaded.
        let next = tier.delete_unused(partition, &self.worker.storage);
        let has_more = has_more?;
        let next = next?;
        let is_empty = partition.offsets().view.tiered_end() == Some(Offset::ZERO);
        if is_empty && next.is_none() && !matches!(tiering, Tiering::On(_)) {
            self.worker.registry.record_deletions(partition);
            let _cleaning = partition.cleaning().try_lock().ok_or(TierError::Stopped)?;
            tier.lock().destroy(partition)?;
            self.partition.request_cleaning_check();
        }
        Ok(if has_more { Next::Now } else { next.map_or(Next::WhenRequested, Next::At) })
    }

    /// True if retention would have to keep some record that is only in the store, or if the holds
    /// are not yet known.
    fn needs_remote_records(&self) -> bool {
        let view = self.partition.offsets().view;
        self.worker.registry.delivery_context.is_recovering()
            || self.partition.deletable_end().max(view.log_start) < view.local_start()
    }

    /// Returns true if more segments are due.
    fn offload(&self, limits: &TieringLimits) -> Result<bool, TierError> {
        let partition = self.partition.as_ref();
        let tier = self.partition.tier();
        if !partition.has_tier_manifest() {
            let _cleaning = partition.cleaning().try_lock().ok_or(TierError::Stopped)?;
            tier.lock().create(partition, partition.index(), &self.worker.storage)?;
        }
        let mut uploaded = Vec::new();
        let has_more = self.upload(limits, &mut uploaded);
        // A copy of a directory keeps its local segments, because the owner of the store may have
        // deleted the objects.
        let is_extended = !uploaded.is_empty();
        let is_owner = match is_extended {
            true => self.worker.storage.renew_claim().is_ok(),
            false => self.worker.storage.is_owner(),
        };
        let deletable_end = if is_owner { partition.locally_deletable_end() } else { Offset::ZERO };
        let local_start = partition.offsets().view.local_start();
        // What was uploaded before a failure is committed too.
        tier.lock().add(partition, uploaded, limits, deletable_end)?;
        if partition.offsets().view.local_start() > local_start {
            self.worker.scheduler.schedule(0, Job::RemoveDeletedFiles(partition.downgrade()));
        }
        if is_extended {
            self.partition.request_cleaning_check();
            self.worker.storage.renew_claim()?;
        }
        has_more
    }

    fn upload(
        &self,
        limits: &TieringLimits,
        uploaded: &mut Vec<Uploaded>,
    ) -> Result<bool, TierError> {
        let partition = self.partition;
        let log = &TieredLog::of(partition.as_ref())?;
        let plan = log.plan_uploads(limits)?;
        if plan.waits_for_sync {
            // The end of the sync requests another pass.
            partition.queue_sync();
        }
        let uploader = Uploader {
            tier: partition.tier(),
            log,
            storage: &self.worker.storage,
            leader_epoch: partition.leader_epoch(),
            throttler: self,
        };
        for number in plan.segments {
            uploaded.push(uploader.upload_sealed(number)?);
        }
        Ok(plan.has_more)
    }
}

impl Throttler for Pass<'_> {
    fn go_on(&self, _bytes: u64) -> Result<(), Cancelled> {
        if self.partition.is_retired() || self.worker.queue.is_closed() {
            Err(Cancelled)
        } else {
            Ok(())
        }
    }
}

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
