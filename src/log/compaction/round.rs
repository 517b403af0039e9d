//! One round of cleaning a log: maps its dirty part, then rewrites the segments group by group up
//! to the end of the mapped range.
//!
//! A round reads a view and writes new files into the log's directory. The caller swaps each
//! finished group into the log with [`Log::replace`](crate::Log::replace), under the
//! appender's lock, before it requests the next.

use std::collections::VecDeque;
use std::io;
use std::ops::Range;
use std::sync::Arc;

use highwater_config::TopicSettings;
use highwater_env::{ByteBudget, BytePermit, Mistake, SteadyTime};
use highwater_records::format::{offset_index, time_index};
use highwater_types::{Offset, Timestamp};

use super::filter::{CleanerStats, Filter, Rules};
use super::newest::{FirstPass, NewestRecords};
use super::output::Output;
use super::source::{CleaningSource, SegmentScan};
use super::swap::Replacement;
use super::transactions::CleanedTransactions;
use super::{CleanError, CleaningLimits, DirtyRange, Throttler};
use crate::round_mark;
use crate::segment::Segment;
use crate::segment::index::EntryCounts;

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

#[derive(Clone, Copy, Debug)]
struct SegmentSize {
    base: Offset,
    /// An exclusive upper bound for its offsets.
    end: Offset,
    len: u64,
    entries: EntryCounts,
}

#[derive(Clone, Copy, Debug)]
struct GroupSize {
    base: Offset,
    len: u64,
    entries: EntryCounts,
}

/// Groups adjacent segments that together fit into one, so that repeated cleaning does not leave
/// many tiny segments (Kafka's `groupSegmentsBySize`).
fn group(segments: &[SegmentSize], settings: &TopicSettings) -> Vec<Range<usize>> {
    let mut groups: Vec<Range<usize>> = Vec::new();
    let mut size: Option<GroupSize> = None;
    for (number, segment) in segments.iter().enumerate() {
        match (&mut size, groups.last_mut()) {
            (Some(size), Some(group)) if fits(size, segment, settings) => {
                group.end = number + 1;
                size.len += segment.len;
                size.entries.offsets += segment.entries.offsets;
                size.entries.times += segment.entries.times;
            }
            _ => {
                groups.push(number..number + 1);
                size = Some(GroupSize {
                    base: segment.base,
                    len: segment.len,
                    entries: segment.entries,
                });
            }
        }
    }
    groups
}

fn fits(size: &GroupSize, next: &SegmentSize, settings: &TopicSettings) -> bool {
    let segment_bytes = u64::try_from(settings.segment_bytes).unwrap_or(0);
    let index_bytes = usize::try_from(settings.segment_index_bytes).unwrap_or(0);
    let offsets = size.entries.offsets + next.entries.offsets;
    let times = size.entries.times + next.entries.times;
    let relative_offset = next.end.get() - 1 - size.base.get();
    size.len + next.len <= segment_bytes
        && offsets * offset_index::ENTRY_LEN <= index_bytes
        && times * time_index::ENTRY_LEN <= index_bytes
        // An empty segment needs no index entry, so its offsets do not matter.
        && (next.len == 0 || relative_offset <= i64::from(i32::MAX))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn segment(base: i64, end: i64, len: u64) -> SegmentSize {
        SegmentSize {
            base: Offset::new(base),
            end: Offset::new(end),
            len,
            entries: EntryCounts { offsets: 2, times: 3 },
        }
    }

    fn settings(segment_bytes: i32, segment_index_bytes: i32) -> TopicSettings {
        TopicSettings { segment_bytes, segment_index_bytes, ..TopicSettings::default() }
    }

    /// Returns the end of each group, and asserts that the groups are contiguous.
    fn ends(segments: &[SegmentSize], settings: &TopicSettings) -> Vec<usize> {
        let groups = group(segments, settings);
        let starts = [0].into_iter().chain(groups.iter().map(|group| group.end));
        assert!(groups.iter().map(|group| group.start).eq(starts.take(groups.len())));
        groups.iter().map(|group| group.end).collect()
    }

    #[test]
    fn adjacent_segments_are_grouped_up_to_the_segment_size() {
        let segments = [segment(0, 10, 40), segment(10, 20, 60), segment(20, 30, 1)];
        assert_eq!(ends(&segments, &settings(100, 1000)), [2, 3]);
        assert_eq!(ends(&segments, &settings(101, 1000)), [3]);
        assert_eq!(
            ends(&segments, &settings(10, 1000)),
            [1, 2, 3],
            "an oversized segment is its own group"
        );
        assert!(group(&[], &settings(10, 1000)).is_empty());
    }

    #[test]
    fn the_indexes_of_a_group_fit_one_segment() {
        let segments = [segment(0, 10, 1), segment(10, 20, 1), segment(20, 30, 1)];
        assert_eq!(ends(&segments, &settings(100, 3 * 3 * 12)), [3]);
        assert_eq!(ends(&segments, &settings(100, 3 * 3 * 12 - 1)), [2, 3]);
        assert_eq!(ends(&segments, &settings(100, 2 * 3 * 12 - 1)), [1, 2, 3]);
    }

    #[test]
    fn offsets_of_a_group_fit_its_index() {
        let far = i64::from(i32::MAX);
        let fits = [segment(0, 10, 1), segment(10, far + 1, 1)];
        assert_eq!(ends(&fits, &settings(100, 1000)), [2]);
        let too_far = [segment(0, 10, 1), segment(10, far + 2, 1)];
        assert_eq!(ends(&too_far, &settings(100, 1000)), [1, 2]);
        let empty = [segment(0, 10, 1), segment(10, far + 2, 0)];
        assert_eq!(ends(&empty, &settings(100, 1000)), [2]);
    }
}
