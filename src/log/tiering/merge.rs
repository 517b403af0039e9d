//! Merges runs of small remote segments, so that the size of a manifest follows the stored bytes,
//! and not the number of uploads. Batches are copied unchanged.

use std::ops::Range;

use highwater_config::TopicSettings;
use highwater_records::format::tier_manifest::{ObjectPart, RemoteSegment};
use highwater_types::{Offset, Timestamp};

use super::upload::aborted_in;
use super::{Tier, TierError, TieredLog, Uploaded, Uploader};
use crate::segment::active::segment_ms;
use crate::segment::txn_index::load_if_remote;

/// A segment of this size is not merged.
const SMALL_BYTES: u64 = 16 << 20;
const RUN_SEGMENTS_MIN: usize = 16;
/// Bounds the search for a run, and the requests of one merge.
const RUN_SEGMENTS_MAX: usize = 256;
const RUN_BYTES_MAX: u64 = RUN_SEGMENTS_MIN as u64 * SMALL_BYTES;
/// The result is at least this many times as large as each of its parts, which bounds how often a
/// byte is copied.
const GROWTH_MIN: u64 = 8;
/// The result takes at most one part in this many of a retention limit, because it is deleted only
/// as a whole.
const RETENTION_PARTS: i64 = 10;
const RETRY_MS: i64 = 10 * 60 * 1_000;

/// Consecutive remote segments that are due to become one.
#[derive(Debug)]
pub struct MergePlan {
    /// Their numbers in the view.
    segments: Range<usize>,
    end_offset: Offset,
}

/// For a while, merges leave out a run that has failed, so that damage does not stop later ones.
#[derive(Clone, Copy, Debug)]
pub(super) struct FailedMerge {
    end_offset: Offset,
    retry_at: Timestamp,
}

#[derive(Clone, Copy, Debug)]
struct Limits {
    bytes: u64,
    span_ms: i64,
    /// The cleaner's first dirty offset, which stays the base offset of a segment.
    boundary: Offset,
}

impl Tier {
    /// Returns the oldest run that is due. Local segments are left out, and so is one with deleted
    /// records, which a merge would keep for longer. Does not block.
    pub fn plan_merge(&self, log: &TieredLog, cleaned_to: Option<Offset>) -> Option<MergePlan> {
        let failed =
            self.failed_merge.lock().filter(|failed| failed.retry_at > log.env.clock.wall());
        let from = failed.map_or(Offset::ZERO, |failed| failed.end_offset).max(log.view.log_start);
        let sealed = &log.view.segments.sealed;
        let first = sealed.partition_point(|segment| segment.base_offset < from);
        let remote = sealed[first..].iter().map_while(|segment| segment.files.remote());
        let entries = Vec::from_iter(remote.map(|remote| remote.entry.as_ref()));
        let run = find_run(&entries, Limits::of(&log.settings, cleaned_to))?;
        let end_offset = entries[run.end - 1].end_offset;
        Some(MergePlan { segments: first + run.start..first + run.end, end_offset })
    }
}

impl Uploader<'_> {
    /// Uploads one segment with the batches of all those in `plan`. Requires the cleaning lock.
    pub fn upload_merged(&self, plan: &MergePlan) -> Result<Uploaded, TierError> {
        self.write_merged(plan).inspect_err(|_| {
            let retry_at = Timestamp::new(self.log.env.clock.wall().get().saturating_add(RETRY_MS));
            let failed = FailedMerge { end_offset: plan.end_offset, retry_at };
            *self.tier.failed_merge.lock() = Some(failed);
        })
    }

    fn write_merged(&self, plan: &MergePlan) -> Result<Uploaded, TierError> {
        let view = &self.log.view;
        let mut object = self.begin(view.segments[plan.segments.start].base_offset)?;
        let mut aborted = Vec::new();
        for number in plan.segments.clone() {
            let following = &view.segments.sealed[number..plan.segments.end];
            for remote in
                following.iter().take(RUN_SEGMENTS_MIN).flat_map(|next| next.files.remote())
            {
                remote.object()?.read_ahead(0, 1);
            }
            let segment = &view.segments[number];
            object.append(segment, view.segment_end_offset(number))?;
            if segment.may_have_aborted(segment.base_offset) {
                load_if_remote(segment)?;
                aborted.extend(aborted_in(segment)?);
            }
        }
        object.finish(&aborted)
    }
}

impl Limits {
    fn of(settings: &TopicSettings, cleaned_to: Option<Offset>) -> Self {
        let part_of = |retention: i64| match settings.cleanup_policy.delete && retention >= 0 {
            true => retention / RETENTION_PARTS,
            false => i64::MAX,
        };
        let bytes = i64::from(settings.segment_bytes).min(part_of(settings.retention_bytes));
        Self {
            bytes: bytes.unsigned_abs().min(RUN_BYTES_MAX),
            span_ms: segment_ms(settings).min(part_of(settings.retention_ms)),
            boundary: cleaned_to.unwrap_or(Offset::NONE),
        }
    }
}

fn find_run(segments: &[&RemoteSegment], limits: Limits) -> Option<Range<usize>> {
    (0..segments.len()).find_map(|start| Some(start..start + run_len(&segments[start..], limits)?))
}

/// The length of the shortest run that begins with the first of `segments`.
fn run_len(segments: &[&RemoteSegment], limits: Limits) -> Option<usize> {
    let first = segments.first()?;
    let has_timestamps = |segment: &RemoteSegment| segment.largest_timestamp > Timestamp::NONE;
    let mut bytes = 0;
    let mut largest_bytes = 0;
    let mut oldest = first.newest();
    let mut newest = oldest;
    for (count, segment) in (1..=RUN_SEGMENTS_MAX).zip(segments) {
        bytes += segment.len(ObjectPart::Log);
        largest_bytes = largest_bytes.max(segment.len(ObjectPart::Log));
        oldest = oldest.min(segment.newest());
        newest = newest.max(segment.newest());
        let fits = largest_bytes < SMALL_BYTES
            && bytes <= limits.bytes
            && newest.get().saturating_sub(oldest.get()) <= limits.span_ms
            && segment.end_offset.get() - first.base_offset.get() <= i64::from(i32::MAX)
            && (count == 1 || segment.base_offset != limits.boundary)
            // Retention would go by the timestamps, and delete the other records early.
            && has_timestamps(segment) == has_timestamps(first);
        if !fits {
            return None;
        }
        if count >= RUN_SEGMENTS_MIN && bytes >= GROWTH_MIN * largest_bytes {
            return Some(count);
        }
    }
    None
}

#[cfg(test)]
mod tests;
