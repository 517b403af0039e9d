//! Determines the dirty range of a log and whether it is due for cleaning (Kafka's
//! `LogCleanerManager`). The plan is pure; only the timestamps that it needs are read from disk.

use std::io;

use highwater_config::TopicSettings;
use highwater_types::{Offset, Timestamp};

use super::DirtyRange;
use crate::read::view::LogView;
use crate::segment::Segment;

/// The inputs of an assessment that are not in the log's view.
#[derive(Clone, Copy, Debug)]
pub struct CleanerState {
    /// From `cleaner-offset-checkpoint`.
    pub checkpoint: Option<Offset>,
    /// The exclusive end of the records that are both durable and outside open transactions. A
    /// record is removed in favour of a newer one, so the newer one must be permanent.
    pub settled: Offset,
    /// The wall clock.
    pub now: Timestamp,
}

#[derive(Clone, Copy, Debug, PartialEq)]
pub struct Assessment {
    /// The range whose keys a round would map; empty if there is nothing to do.
    pub range: DirtyRange,
    /// Bytes of segments that were cleaned before.
    pub clean_bytes: u64,
    /// Bytes of segments that may be cleaned now.
    pub cleanable_bytes: u64,
    /// How long `max.compaction.lag.ms` has been exceeded; 0 if it has not.
    pub overdue_ms: i64,
    /// The checkpoint is outside the log and was ignored.
    pub checkpoint_invalid: bool,
    /// When the next compaction lag expires, which changes the assessment.
    pub next_look: Option<Timestamp>,
    /// Dirty segments are waiting for transactions to complete or for a sync.
    pub waits_for_settled: bool,
}

/// The properties of a sealed segment that the plan uses.
#[derive(Clone, Copy, Debug)]
struct SegmentSummary {
    base_offset: Offset,
    /// The base offset of the next segment.
    end: Offset,
    len: u64,
    /// The largest timestamp; read only if `min.compaction.lag.ms` is set.
    largest: Timestamp,
    /// The max timestamp of the first batch; read only if `max.compaction.lag.ms` is set.
    first_batch: Timestamp,
}

impl Assessment {
    pub fn dirty_ratio(&self) -> f64 {
        let total = self.clean_bytes + self.cleanable_bytes;
        if total == 0 { 0.0 } else { self.cleanable_bytes as f64 / total as f64 }
    }

    pub fn is_due(&self, settings: &TopicSettings) -> bool {
        let overdue = self.overdue_ms > 0 && self.cleanable_bytes > 0;
        overdue || self.dirty_ratio() > settings.min_cleanable_dirty_ratio
    }
}

/// Assesses a log. May block if a compaction lag is set.
pub fn assess(
    view: &LogView,
    settings: &TopicSettings,
    state: &CleanerState,
) -> io::Result<Assessment> {
    let (from, checkpoint_invalid) = first_dirty(view, state.checkpoint);
    let facts = summarize_segments(view, settings, from)?;
    let active_base = view.segments.active.base_offset;
    let plan = Plan { facts: &facts, active_base, settings, state, from };
    Ok(Assessment { checkpoint_invalid, ..plan.assess() })
}

/// Returns the first dirty offset, and whether the checkpoint was invalid.
fn first_dirty(view: &LogView, checkpoint: Option<Offset>) -> (Offset, bool) {
    match checkpoint {
        None => (view.log_start, false),
        Some(checkpoint) if checkpoint < view.log_start || checkpoint > view.log_end => {
            (view.log_start, true)
        }
        Some(checkpoint) => (checkpoint, false),
    }
}

fn summarize_segments(
    view: &LogView,
    settings: &TopicSettings,
    from: Offset,
) -> io::Result<Vec<SegmentSummary>> {
    let sealed = &view.segments.sealed;
    let mut facts = Vec::with_capacity(sealed.len());
    for (number, segment) in sealed.iter().enumerate() {
        let end = sealed
            .get(number + 1)
            .map_or(view.segments.active.base_offset, |next| next.base_offset);
        let dirty = end > from;
        let mut segment_facts = SegmentSummary {
            base_offset: segment.base_offset,
            end,
            len: segment.sealed_len,
            largest: Timestamp::NONE,
            first_batch: Timestamp::NONE,
        };
        if dirty && settings.min_compaction_lag_ms > 0 {
            segment_facts.largest =
                segment.verified_largest(segment.largest_timestamp()?)?.timestamp;
        }
        if dirty && settings.max_compaction_lag_ms < i64::MAX {
            segment_facts.first_batch = first_batch_timestamp(segment)?;
        }
        facts.push(segment_facts);
    }
    Ok(facts)
}

fn first_batch_timestamp(segment: &Segment) -> io::Result<Timestamp> {
    if let Some(remote) = segment.files.remote() {
        return Ok(remote.entry.first_timestamp);
    }
    let first = segment.scan_once(segment.base_offset, segment.sealed_len)?.next()?;
    Ok(first.map_or(Timestamp::NONE, |first| first.max_timestamp))
}

struct Plan<'p> {
    facts: &'p [SegmentSummary],
    active_base: Offset,
    settings: &'p TopicSettings,
    state: &'p CleanerState,
    from: Offset,
}

impl Plan<'_> {
    fn assess(&self) -> Assessment {
        let too_young = self.first_too_young();
        let bound = too_young.map_or(self.active_base, |young| young.base_offset);
        let to = self.segment_start(self.state.settled.min(bound)).max(self.from);
        let is_empty = to <= self.from;
        let dirty =
            |facts: &&SegmentSummary| !is_empty && facts.end > self.from && facts.base_offset < to;
        let clean = |facts: &&SegmentSummary| facts.base_offset < self.from;
        let bytes = |facts: &SegmentSummary| facts.len;
        let oldest = self.oldest_dirty_batch();
        let lag_ms = self.settings.max_compaction_lag_ms;
        let due_at = oldest.map(|oldest| Timestamp::new(oldest.get().saturating_add(lag_ms)));
        let old_enough = too_young.map(|young| {
            let lag_ms = self.settings.min_compaction_lag_ms;
            Timestamp::new(young.largest.get().saturating_add(lag_ms))
        });
        let now = self.state.now;
        let overdue_ms = due_at.map_or(0, |due_at| now.get().saturating_sub(due_at.get()).max(0));
        let is_in_future = |time: &Timestamp| *time >= now && time.get() < i64::MAX;
        let times = [due_at, old_enough].into_iter().flatten().filter(is_in_future);
        Assessment {
            range: DirtyRange { from: self.from, to },
            clean_bytes: self.facts.iter().filter(clean).map(bytes).sum(),
            cleanable_bytes: self.facts.iter().filter(dirty).map(bytes).sum(),
            overdue_ms,
            checkpoint_invalid: false,
            // A lag expires once it is exceeded, not when it is reached.
            next_look: times.min().map(|time| Timestamp::new(time.get() + 1)),
            waits_for_settled: self.from < self.active_base && to < bound,
        }
    }

    /// The first dirty segment that `min.compaction.lag.ms` excludes.
    fn first_too_young(&self) -> Option<&SegmentSummary> {
        let lag_ms = self.settings.min_compaction_lag_ms;
        if lag_ms <= 0 {
            return None;
        }
        let old_before = self.state.now.get().saturating_sub(lag_ms);
        let mut dirty = self.facts.iter().filter(|facts| facts.end > self.from);
        dirty.find(|facts| facts.largest.get() > old_before)
    }

    /// As in Kafka, a segment without timestamps never counts as overdue.
    fn oldest_dirty_batch(&self) -> Option<Timestamp> {
        let dirty = self.facts.iter().filter(|facts| facts.end > self.from);
        let known = dirty.map(|facts| facts.first_batch).filter(|first| first.get() > 0);
        known.min()
    }

    /// The base offset of the segment that contains `offset`, since only whole segments are
    /// cleaned.
    fn segment_start(&self, offset: Offset) -> Offset {
        if offset >= self.active_base {
            return self.active_base;
        }
        let mut holders = self.facts.iter().rev().filter(|facts| facts.base_offset <= offset);
        holders.next().map_or(self.from, |holder| holder.base_offset)
    }
}

#[cfg(test)]
mod tests;
