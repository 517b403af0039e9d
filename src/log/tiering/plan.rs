//! Selects the segments to upload, and the local copies that local retention drops.

use std::io;

use highwater_config::{CleanupPolicy, TieringLimits, TopicSettings};
use highwater_records::format::tier_manifest::TierManifest;
use highwater_types::{Offset, Timestamp};

use super::TieredLog;
use crate::segment::{FileKind, Segment, file_name};
use crate::write::log::Log;
use crate::write::retention::{self, Bounds, SegmentAge};

/// One commit of the manifest covers uploads up to these limits. Its growth must fit the space that
/// the manifest's files have reserved.
pub(super) const BATCH_SEGMENTS_MAX: usize = 32;
const BATCH_BYTES_MIN: u64 = 64 << 20;

#[derive(Debug, Default)]
pub struct UploadPlan {
    /// Their numbers in the view.
    pub segments: Vec<usize>,
    /// The following segment is due too.
    pub has_more: bool,
    /// The following segment is not completely synced.
    pub waits_for_sync: bool,
}

impl TieredLog {
    /// Open transactions do not hold a segment back: a hanging one must not fill the disk. Blocks.
    pub fn plan_uploads(&self, limits: &TieringLimits) -> io::Result<UploadPlan> {
        let view = &self.view;
        let mut plan = UploadPlan::default();
        let from = view.log_start.max(self.remote.manifest.tiered_end());
        let first = view.segments.number_of(from).max(view.segments.remote_count);
        let untiered = &view.segments.sealed[first..];
        let mut newer_bytes =
            view.active_len + untiered.iter().map(|segment| segment.sealed_len).sum::<u64>();
        let mut bytes = 0;
        for (number, segment) in (first..).zip(untiered) {
            newer_bytes -= segment.sealed_len;
            if !self.has_lagged(segment, newer_bytes, limits)? {
                break;
            }
            plan.waits_for_sync = view.segment_end_offset(number) > self.sealed_synced_offset;
            plan.has_more = bytes >= BATCH_BYTES_MIN || plan.segments.len() == BATCH_SEGMENTS_MAX;
            if plan.waits_for_sync || plan.has_more {
                break;
            }
            bytes += segment.sealed_len;
            plan.segments.push(number);
        }
        Ok(plan)
    }

    /// As in Kafka, either limit of `remote.copy.lag.*` suffices.
    fn has_lagged(
        &self,
        segment: &Segment,
        newer_bytes: u64,
        limits: &TieringLimits,
    ) -> io::Result<bool> {
        let TieringLimits { copy_lag_ms, copy_lag_bytes, .. } = *limits;
        if copy_lag_ms == 0 || u64::try_from(copy_lag_bytes).is_ok_and(|lag| newer_bytes >= lag) {
            return Ok(true);
        }
        let now = self.env.clock.wall();
        let age_ms = now.get().saturating_sub(segment.largest_timestamp()?.timestamp.get());
        // A timestamp in the future must not keep a segment from the store.
        Ok(copy_lag_ms > 0 && !(0..copy_lag_ms).contains(&age_ms))
    }

    /// Returns the local start offset after local retention, which drops only segments that are in
    /// `manifest` and end at or below `deletable_end`.
    pub(super) fn plan_local_start(
        &self,
        manifest: &TierManifest,
        limits: &TieringLimits,
        deletable_end: Offset,
    ) -> Offset {
        let view = &self.view;
        let age = |(number, segment): (usize, &Segment)| SegmentAge {
            len: view.segment_len(number),
            end_offset: view.segment_end_offset(number),
            newest: manifest
                .segment_at(segment.base_offset)
                .map_or(Timestamp::new(i64::MAX), |entry| entry.newest()),
        };
        let ages: Vec<_> = view.segments.iter_from(view.local_start()).map(age).collect();
        let settings = TopicSettings {
            cleanup_policy: CleanupPolicy { delete: true, compact: false },
            retention_ms: limits.local_retention_ms,
            retention_bytes: limits.local_retention_bytes,
            ..*self.settings
        };
        let high_watermark = deletable_end.min(manifest.tiered_end());
        let now = self.env.clock.expiry_time();
        let bounds = Bounds { now, log_start_offset: Offset::ZERO, high_watermark };
        let dropped = &ages[..retention::plan(&ages, &settings, &bounds)];
        // Without a producer snapshot, the open transactions at the local start offset could be
        // found only by downloading the log.
        let has_snapshot = |base: &Offset| {
            let path = self.directory.join(file_name(*base, FileKind::Snapshot));
            matches!(self.env.files.stat(&path), Ok(Some(_)))
        };
        let local_start = dropped.iter().rev().map(|entry| entry.end_offset).find(has_snapshot);
        local_start.unwrap_or(Offset::ZERO).max(manifest.local_start)
    }
}

impl Log {
    /// Seals the active segment if local retention would drop it, so that it can be uploaded, as
    /// Kafka does. Returns true if it did. Blocks.
    pub fn roll_for_local_retention(
        &mut self,
        limits: &TieringLimits,
        now: Timestamp,
    ) -> io::Result<bool> {
        let newest = self.active.largest.timestamp;
        let is_old = newest > Timestamp::NONE
            && (0..now.get().saturating_sub(newest.get())).contains(&limits.local_retention_ms);
        let is_due = is_old || limits.local_retention_bytes == 0;
        if !is_due || self.active.position == 0 || self.remote.is_none() || self.failure.is_some() {
            return Ok(false);
        }
        self.roll(now).map(|()| true)
    }
}
