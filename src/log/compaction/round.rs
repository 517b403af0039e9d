//! One round of cleaning a log: maps its dirty part, then rewrites the segments group by group up
//! to the end of the mapped range.
//!
//! A round reads a view and writes new files into the log's directory. The caller swaps each
//! finished group into the log with [`Log::replace`](crate::Log::replace), under the
//! appender's lock, before it requests the next.

use std::collections::VecDeque;
use std::io;
use std::sync::Arc;

use highwater_env::{ByteBudget, BytePermit, Mistake, SteadyTime};
use highwater_types::{Offset, Timestamp};

use super::filter::{CleanerStats, Filter, Rules};
use super::groups::{SegmentSize, group};
use super::newest::{FirstPass, NewestRecords};
use super::output::Output;
use super::source::{CleaningSource, SegmentScan};
use super::swap::Replacement;
use super::transactions::CleanedTransactions;
use super::{CleanError, CleaningLimits, DirtyRange, Throttler};
use crate::round_mark;
use crate::segment::Segment;

#[derive(Debug)]
pub struct Round {
    source: CleaningSource,
    range: DirtyRange,
    limits: CleaningLimits,
    newest: NewestRecords,
    /// Accounts for the copy of the producer state in `source`.
    _producers_permit: BytePermit,
    time: SteadyTime,
    /// Tombstones of magic 0 and 1 are removed from segments that were last modified by this time.
    legacy_horizon: i64,
    groups: VecDeque<Vec<SealedSegment>>,
    transactions: CleanedTransactions,
    stats: CleanerStats,
}

/// A segment and the base offset of the next one.
type SealedSegment = (Arc<Segment>, Offset);

impl Round {
    /// Builds the key map and the groups. Blocks while it reads the dirty part.
    pub fn begin(
        source: CleaningSource,
        range: DirtyRange,
        limits: CleaningLimits,
        budget: &Arc<ByteBudget>,
        throttler: &dyn Throttler,
    ) -> Result<Self, CleanError> {
        let time = source.env.clock.steady();
        let mut producers_permit = budget.empty_permit();
        producers_permit.resize(source.last_records.bytes());
        let newest = FirstPass { source: &source, range, limits, budget, throttler }.run()?;
        let segments = source.segments_between(Offset::ZERO, newest.end);
        let sizes: Vec<SegmentSize> = segments.iter().map(to_size).collect();
        let groups = group(&sizes, &source.settings);
        let groups = groups.into_iter().map(|range| segments[range].to_vec()).collect();
        Ok(Self {
            legacy_horizon: legacy_horizon(&source, range)?,
            source,
            range,
            limits,
            newest,
            _producers_permit: producers_permit,
            time,
            groups,
            transactions: CleanedTransactions::default(),
            stats: CleanerStats::default(),
        })
    }

    /// Cleans the next group; `None` after the last. Blocks while it reads and writes the group.
    pub fn next(&mut self, throttler: &dyn Throttler) -> Result<Option<Replacement>, CleanError> {
        if Mistake::CompactNewestFirst.is_planted() && !self.groups.is_empty() {
            self.groups.rotate_right(1);
        }
        let Some(group) = self.groups.pop_front() else { return Ok(None) };
        let base = group.first().map_or(Offset::ZERO, |(first, _)| first.base_offset);
        let mut output = Output::begin(&self.source, base, self.limits.buffer_bytes)?;
        // A delete horizon must not pass early when a backward step of the clock is undone.
        let lead_ms = self.time.lead_ms().max(0);
        let delete_retention_ms = self.source.settings.delete_retention_ms.saturating_add(lead_ms);
        let mut modified = Timestamp::NONE;
        for segment in &group {
            modified = self.source.modified(&segment.0)?;
            let cleaner = SegmentCleaner { source: &self.source, limits: &self.limits, throttler };
            let rules = Rules {
                now: self.time.expiry_time(),
                delete_retention_ms,
                keep_legacy_tombstones: modified.get() > self.legacy_horizon,
                clean_end: self.newest.end,
                round_end: self.range.to,
                keys: &self.newest.keys,
                superseded: &self.newest.superseded,
                last_records: &self.source.last_records,
            };
            let filter = Filter::new(rules, &mut self.transactions, &mut self.stats)
                .with_numbered(self.newest.numbered.as_mut());
            if let Err(error) = cleaner.clean(segment, filter, &mut output) {
                output.abandon();
                return Err(error);
            }
        }
        let new = output.finish(modified)?;
        let end = group.last().map_or(base, |(_, end)| *end);
        let old = group.into_iter().map(|(segment, _)| segment).collect();
        Ok(Some(Replacement { old, new, end }))
    }

    /// The first dirty offset after the round, for the cleaner checkpoint.
    pub fn end(&self) -> Offset {
        self.newest.end
    }

    /// Records the end of the round on disk, before any group is swapped in. Blocks.
    pub fn mark(&self) -> io::Result<()> {
        round_mark::mark_round(self.source.env.files.as_ref(), &self.source.directory, self.end())
    }

    /// Undoes [`Self::mark`], once the cleaner checkpoint has the end. Blocks.
    pub fn unmark(&self) -> io::Result<()> {
        round_mark::remove_up_to(self.source.env.files.as_ref(), &self.source.directory, self.end())
    }

    pub fn stats(&self) -> CleanerStats {
        self.stats
    }

    /// The number of keys in the map, and its memory in bytes.
    pub fn map_size(&self) -> (usize, usize) {
        match &self.newest.numbered {
            Some(numbered) => (numbered.keys, numbered.bytes()),
            None => (self.newest.keys.len(), self.newest.keys.bytes()),
        }
    }
}

/// The context for cleaning one segment into the output.
struct SegmentCleaner<'w> {
    source: &'w CleaningSource,
    limits: &'w CleaningLimits,
    throttler: &'w dyn Throttler,
}

impl SegmentCleaner<'_> {
    fn clean(
        &self,
        (segment, end): &SealedSegment,
        mut filter: Filter<'_>,
        output: &mut Output<'_>,
    ) -> Result<(), CleanError> {
        let mut aborted_lookup = self.source.aborted_in(segment.base_offset..*end);
        let mut scan = SegmentScan::begin(
            self.source,
            segment,
            *end,
            segment.base_offset,
            self.limits.buffer_bytes,
        )?;
        let mut kept = Vec::new();
        while let Some(batch) = scan.next()? {
            let len = batch.bytes().len();
            kept.clear();
            filter.add_aborted(aborted_lookup.due_at(&batch)?);
            let aborted = match filter.filter_batch(&batch, &mut kept) {
                Ok(aborted) => aborted,
                Err(error) => return Err(scan.damaged(len, error)),
            };
            if !kept.is_empty() {
                output.append(&kept)?;
            }
            if let Some(entry) = aborted {
                output.append_aborted(&entry)?;
            }
            self.throttler.has_read(len as u64);
            let io_bytes = (len + kept.len()) as u64;
            self.throttler.go_on(io_bytes).map_err(|_| CleanError::Stopped)?;
        }
        Ok(())
    }
}

fn to_size((segment, end): &SealedSegment) -> SegmentSize {
    let entries = segment.index.counts();
    SegmentSize { base: segment.base_offset, end: *end, len: segment.sealed_len, entries }
}

/// Tombstones of magic 0 and 1 have no delete horizon. They are removed once the last segment that
/// was clean before this round is `delete.retention.ms` newer than theirs.
fn legacy_horizon(source: &CleaningSource, range: DirtyRange) -> Result<i64, CleanError> {
    let clean = source.segments_between(Offset::ZERO, range.from);
    let Some((last, _)) = clean.last() else { return Ok(0) };
    let modified = source.modified(last)?;
    Ok(modified.get().saturating_sub(source.settings.delete_retention_ms))
}
