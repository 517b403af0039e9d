//! The state of tiered storage for one partition.

use std::io;
use std::sync::atomic::{AtomicI64, Ordering};

use highwater_config::Tiering;
use highwater_env::{Mistake, is_resource_exhausted};
use highwater_log::tiering::{LogOwner, ManifestLock, Tier, TierError};
use highwater_log::{Isolation, Log};
use highwater_types::{Offset, Timestamp};

use super::{Partition, PartitionEvent};

#[derive(Debug, Default)]
pub(super) struct TieringState {
    tier: Tier,
    /// The monotonic time of the next timed pass, in milliseconds.
    next_pass_ms: AtomicI64,
}

impl Partition {
    pub fn tier(&self) -> &Tier {
        &self.tiering.get_or_init(Box::default).tier
    }

    /// True if the log has a tier manifest. That changes only under the cleaning lock.
    pub fn has_tier_manifest(&self) -> bool {
        self.view().tiered_end().is_some()
    }

    /// Takes the manifest lock of a log that has a manifest, which may be created meanwhile unless
    /// the caller has the cleaning lock. Blocks.
    pub(crate) fn lock_tier_manifest(&self) -> Option<ManifestLock<'_>> {
        self.has_tier_manifest().then(|| self.tier().lock())
    }

    /// Schedules a pass of tiering, if there can be anything to do.
    pub(crate) fn request_tiering(&self) {
        if self.needs_tiering() {
            self.emit(PartitionEvent::TieringRequested);
        }
    }

    pub(crate) fn needs_tiering(&self) -> bool {
        matches!(self.topic.policy().tiering, Tiering::On(_)) || self.has_tier_manifest()
    }

    /// Returns true if the caller must schedule a pass for `at_ms`, because none comes earlier.
    pub(crate) fn mark_tiering_scheduled(&self, at_ms: i64, now_ms: i64) -> bool {
        let next_pass_ms = &self.tiering.get_or_init(Box::default).next_pass_ms;
        let earlier = |known: i64| (known <= now_ms || at_ms < known).then_some(at_ms);
        next_pass_ms.try_update(Ordering::AcqRel, Ordering::Acquire, earlier).is_ok()
    }

    /// Seals the active segment of a log whose disk is a cache, so that it can be uploaded once the
    /// write-ahead log has confirmed it. Blocks.
    pub fn roll_cached_log(&self, now: Timestamp) -> io::Result<()> {
        self.wait_for_descriptors();
        let mut appender = self.lock();
        if self.check_open().is_err() {
            return Ok(());
        }
        let rolled = appender.log.seal_active_segment(now);
        // This closes the files of the sealed segment, which are never synced.
        appender.log.skip_sync();
        self.publish(&appender);
        self.count_writer_descriptors(&mut appender);
        rolled
    }

    /// The offset below which retention may delete segments. Open transactions keep their records,
    /// or a commit would succeed without them.
    pub(crate) fn deletable_end(&self) -> Offset {
        let end = self.locally_deletable_end().min(self.offsets().last_stable_offset);
        let holds = [self.first_held(), self.first_held_for(super::HoldReason::Redelivery)];
        holds.into_iter().flatten().fold(end, Offset::min)
    }

    /// The offset below which local retention may delete segments.
    pub(crate) fn locally_deletable_end(&self) -> Offset {
        let readable_end = self.readable_end(&self.offsets(), Isolation::ReadUncommitted);
        self.first_held_locally().map_or(readable_end, |held| held.min(readable_end))
    }

    /// Takes the partition or its directory offline if `error` shows that the disk has failed.
    pub fn check_tier_error(&self, error: &TierError) {
        match error {
            TierError::Disk(source) if !is_resource_exhausted(source) => {
                self.fail("tiering", source)
            }
            TierError::Disk(source) | TierError::Transfer(source) => {
                self.free_descriptors_after(source)
            }
            TierError::Stopped | TierError::Damaged { .. } => {}
        }
    }
}

impl LogOwner for Partition {
    fn with_log<T>(&self, change: impl FnOnce(&mut Log) -> T) -> Option<T> {
        let mut appender = self.lock();
        if !(Mistake::ChangeReleasedLog.is_planted() && self.is_released()) {
            self.check_open().ok()?;
        }
        let log_start_offset = appender.log.view().log_start;
        let result = change(&mut appender.log);
        if appender.log.view().log_start > log_start_offset {
            self.to_arc().publish_log_start_offset(&mut appender);
        } else {
            self.publish(&appender);
        }
        Some(result)
    }
}
