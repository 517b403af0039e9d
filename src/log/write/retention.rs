//! Retention: a pure plan selects the old segments, they are renamed to `.deleted`, and the files
//! are deleted after `file.delete.delay.ms`.
//!
//! Retention that does not trust record timestamps counts from the last append to a segment. That
//! time is the modification time of the `.log`, which compaction, moves and uploads preserve. The
//! file system takes it from the wall clock, so retention corrects it after a step.

use std::io;
use std::path::PathBuf;
use std::sync::Arc;

use highwater_config::TopicSettings;
use highwater_env::{FileSystem, OpenMode, STEP_MS_MIN, is_resource_exhausted};
use highwater_observe::warn;
use highwater_types::{Offset, Timestamp};

use super::log::Log;
use crate::segment::{FileKind, LargestTimestamp, Segment, SegmentFiles, SegmentList, Suffix};

/// The retry interval for files that are due but still in use by a reader.
const RETRY_MS: i64 = 100;

/// Files that are due for deletion. They are deleted without the appender's lock, because a file
/// system can take a second to free a GiB.
#[derive(Debug)]
#[must_use = "nothing is removed before it runs"]
pub struct Removal {
    files: Arc<dyn FileSystem>,
    ready: Vec<PendingDeletion>,
    next: Option<Timestamp>,
}

impl Removal {
    /// Deletes the files, and returns when the next ones are due. Blocks. After an error, pass the
    /// removal to [`Log::requeue_removal`].
    pub fn run(&mut self) -> io::Result<Option<Timestamp>> {
        while let Some(last) = self.ready.last() {
            last.paths.iter().try_for_each(|path| self.files.remove_if_there(path))?;
            self.ready.pop();
        }
        Ok(self.next)
    }
}

/// The renamed files of a segment, which are kept for readers with an old view.
#[derive(Debug)]
pub(crate) struct PendingDeletion {
    /// Shared with every view that contains the segment.
    pub(crate) segment: Arc<SegmentFiles>,
    paths: Vec<PathBuf>,
    /// Earliest time of removal.
    due: Timestamp,
}

impl PendingDeletion {
    /// True once the delay has passed and no view contains the segment.
    fn is_deletable(&self, now: Timestamp) -> bool {
        self.due <= now && Arc::strong_count(&self.segment) == 1
    }
}

/// The properties of a segment that retention uses.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct SegmentAge {
    pub(crate) len: u64,
    /// The base offset of the next segment, or the log end offset for the last one.
    pub(crate) end_offset: Offset,
    /// The largest record timestamp, or the file's modification time if the records have none.
    /// Where retention counts from the append, that time if the segment would otherwise be too old.
    pub(crate) newest: Timestamp,
}

impl SegmentAge {
    fn exceeds(&self, retention_ms: i64, now: Timestamp) -> bool {
        now.get().saturating_sub(self.newest.get()) > retention_ms
    }
}

/// The current time and offsets of the log.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Bounds {
    pub(crate) now: Timestamp,
    pub(crate) log_start_offset: Offset,
    pub(crate) high_watermark: Offset,
}

/// Returns how many of the oldest segments to delete (Kafka's `deleteOldSegments`): first by log
/// start offset, then by size, then by time. The active segment may be included unless it is empty.
pub(crate) fn plan(segments: &[SegmentAge], settings: &TopicSettings, bounds: &Bounds) -> usize {
    let deletable = segments.iter().enumerate().take_while(|(number, segment)| {
        let is_empty_last = *number + 1 == segments.len() && segment.len == 0;
        segment.end_offset <= bounds.high_watermark && !is_empty_last
    });
    let deletable = deletable.count();
    let below_start = |segment: &&SegmentAge| segment.end_offset <= bounds.log_start_offset;
    let mut count = segments.iter().take(deletable).take_while(below_start).count();
    if !settings.cleanup_policy.delete {
        return count;
    }
    if let Ok(keep) = u64::try_from(settings.retention_bytes) {
        let total: u64 = segments[count..].iter().map(|segment| segment.len).sum();
        let mut excess = total.saturating_sub(keep);
        while count < deletable && segments[count].len <= excess && excess > 0 {
            excess -= segments[count].len;
            count += 1;
        }
    }
    if settings.retention_ms >= 0 {
        let remaining = segments[count..deletable.max(count)].iter();
        count += remaining
            .take_while(|segment| segment.exceeds(settings.retention_ms, bounds.now))
            .count();
    }
    count
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Deleted {
    pub segments: usize,
    /// More segments can be deleted after the next sync.
    pub more_after_sync: bool,
}

impl Log {
    /// Removes the segments that retention allows, and renames their files to `.deleted`. Blocks.
    ///
    /// A segment is removed only after the producer snapshot at its end has been synced. Otherwise
    /// a power failure could keep the renames but lose the snapshot, and with it the state of
    /// producers whose records were all deleted.
    pub fn apply_retention(
        &mut self,
        now: Timestamp,
        high_watermark: Offset,
    ) -> io::Result<Deleted> {
        // Close the files that past readers left open.
        self.segments.local().iter().for_each(|segment| segment.files.close());
        // Later segments go only once the manifest is empty, or a crash could leave a gap.
        let may_list_segments = self
            .remote
            .as_ref()
            .is_some_and(|remote| remote.is_unsaved || !remote.manifest.segments.is_empty());
        let high_watermark =
            if may_list_segments { high_watermark.min(self.tiered_end()) } else { high_watermark };
        let bounds = Bounds { now, log_start_offset: self.log_start_offset, high_watermark };
        self.correct_append_times()?;
        let due = plan(&self.verified_ages(now)?, &self.settings, &bounds);
        if due > self.segments.sealed.len() {
            self.roll_for_deletion(now)?;
        }
        let synced = self.count_synced(due);
        let count = self.count_replaced_by_snapshots(synced, now)?;
        let deleted = Deleted { segments: count, more_after_sync: synced < due };
        if count == 0 {
            return Ok(deleted);
        }
        let (removed, kept) = self.segments.sealed.split_at(count);
        let removed = removed.to_vec();
        let active = Arc::clone(&self.segments.active);
        let list = Arc::new(SegmentList::new(kept.to_vec(), active));
        let new_start = list[0].base_offset;
        // Publish first, so that no new view contains a segment whose files are renamed.
        self.segments = list;
        if !self.raise_log_start_offset(new_start) {
            self.publish();
        }
        for segment in removed.iter().filter(|segment| segment.files.remote().is_none()) {
            self.delete_later(segment, &FileKind::ALL, now)?;
        }
        self.unsynced.directories.push(self.directory.to_path_buf());
        Ok(deleted)
    }

    /// Returns how many of the first `due` segments are sealed and fully synced.
    fn count_synced(&self, due: usize) -> usize {
        let ends = (1..=due).filter_map(|next| Some(self.segments.get(next)?.base_offset));
        ends.take_while(|end| *end <= self.sealed_synced_offset).count()
    }

    /// Takes the `.deleted` files that are older than `file.delete.delay.ms` and have no readers.
    /// Does not block.
    pub fn take_removal(&mut self, now: Timestamp) -> Removal {
        let ready =
            self.pending_deletions.extract_if(.., |pending| pending.is_deletable(now)).collect();
        let retry_at = Timestamp::new(now.get().saturating_add(RETRY_MS));
        let due = self.pending_deletions.iter().map(|pending| pending.due).min();
        let next = due.map(|due| if due <= now { retry_at } else { due });
        Removal { files: Arc::clone(&self.env.files), ready, next }
    }

    /// Ends `file.delete.delay.ms` for the files that wait for it.
    pub fn hasten_removal(&mut self, now: Timestamp) {
        for pending in &mut self.pending_deletions {
            pending.due = pending.due.min(now);
        }
    }

    /// Adds the files that a failed removal has left to the next one.
    pub fn requeue_removal(&mut self, removal: Removal) {
        self.pending_deletions.extend(removal.ready);
    }

    /// Renames the files of a segment that has left the log, and schedules their deletion.
    pub(crate) fn delete_later(
        &mut self,
        segment: &Segment,
        kinds: &[FileKind],
        now: Timestamp,
    ) -> io::Result<()> {
        let delay_ms = self.settings.file_delete_delay_ms;
        let due = Timestamp::new(now.get().saturating_add(delay_ms));
        let paths = segment.files.rename(kinds, Suffix::Deleted)?;
        self.queue_deletion(segment, paths, due);
        Ok(())
    }

    /// Schedules the deletion of a local segment that is in the object store, without a delay.
    /// Recovery deletes its files whatever their names are, so the renames need not succeed.
    pub(super) fn delete_offloaded(&mut self, segment: &Segment, now: Timestamp) -> io::Result<()> {
        let renamed = segment.files.rename(&FileKind::ALL, Suffix::Deleted);
        let paths = match renamed {
            Err(error) if is_resource_exhausted(&error) => segment.files.possible_paths(),
            renamed => renamed?,
        };
        self.queue_deletion(segment, paths, now);
        Ok(())
    }

    fn queue_deletion(&mut self, segment: &Segment, paths: Vec<PathBuf>, due: Timestamp) {
        // Remaining readers reopen the files on demand.
        segment.files.close();
        let segment = Arc::clone(&segment.files);
        self.pending_deletions.push(PendingDeletion { segment, paths, due });
    }

    /// As [`Log::ages`]. A time index that has lost entries makes its segment look too old, so each
    /// segment that would be deleted by time is verified against its batches.
    fn verified_ages(&self, now: Timestamp) -> io::Result<Vec<SegmentAge>> {
        let mut ages = self.ages()?;
        let retention_ms = self.settings.retention_ms;
        if !self.settings.cleanup_policy.delete || retention_ms < 0 {
            return Ok(ages);
        }
        for (number, age) in ages.iter_mut().enumerate() {
            let segment = &self.segments[number];
            if age.exceeds(retention_ms, now) && self.settings.retention_counts_from_append {
                age.newest = age.newest.max(self.append_time(segment)?);
            }
            if age.exceeds(retention_ms, now) {
                let indexed =
                    LargestTimestamp { timestamp: age.newest, offset: segment.base_offset };
                age.newest = segment.verified_largest(indexed)?.timestamp;
            }
        }
        Ok(ages)
    }

    fn ages(&self) -> io::Result<Vec<SegmentAge>> {
        let mut ages = Vec::with_capacity(self.segments.sealed.len() + 1);
        for (number, segment) in self.segments.sealed.iter().enumerate() {
            let end_offset = self.segments[number + 1].base_offset;
            let newest = self.newest(segment, segment.largest_timestamp()?.timestamp)?;
            ages.push(SegmentAge { len: segment.sealed_len, end_offset, newest });
        }
        ages.push(SegmentAge {
            len: self.active.position,
            end_offset: self.log_end_offset,
            newest: self.newest(&self.active.segment, self.active.largest.timestamp)?,
        });
        Ok(ages)
    }

    fn newest(&self, segment: &Segment, largest: Timestamp) -> io::Result<Timestamp> {
        if largest > Timestamp::NONE {
            return Ok(largest);
        }
        Ok(segment.files.modified()?.unwrap_or(Timestamp::new(i64::MAX)))
    }
}

/// The records from `offset` on were appended at `time` or later.
#[derive(Clone, Copy, Debug)]
pub(crate) struct AppendBound {
    pub(crate) offset: Offset,
    pub(crate) time: Timestamp,
}

impl Log {
    /// Corrects the segments that have grown since the previous call while the wall clock was
    /// behind. Blocks.
    fn correct_append_times(&mut self) -> io::Result<()> {
        let next = AppendBound { offset: self.log_end_offset, time: self.env.clock.steady().now() };
        let bound = std::mem::replace(&mut self.append_bound, next);
        if !self.settings.retention_counts_from_append || bound.offset >= next.offset {
            return Ok(());
        }
        for (_, segment) in self.segments.iter_from(bound.offset) {
            let Some(modified) = segment.files.modified()? else { continue };
            if modified.get().saturating_add(STEP_MS_MIN) < bound.time.get() {
                self.set_append_time(segment, bound.time);
            }
        }
        Ok(())
    }

    /// Returns the time of the last append to `segment`. One in the future is replaced, because it
    /// would hold up retention for as long as the clock was ahead. Blocks.
    fn append_time(&self, segment: &Segment) -> io::Result<Timestamp> {
        let latest = self.env.clock.steady().latest_time();
        let modified = segment.files.modified()?.unwrap_or(latest);
        if modified.get() > latest.get().saturating_add(STEP_MS_MIN) {
            self.set_append_time(segment, latest);
        }
        Ok(modified)
    }

    /// Only the owner of a file may set its times, so a failure must not take the log offline.
    fn set_append_time(&self, segment: &Segment, time: Timestamp) {
        if segment.files.remote().is_some() {
            return;
        }
        let path = segment.files.path(FileKind::Log);
        let opened = self.env.files.open(&path, OpenMode::Existing);
        if let Err(error) = opened.and_then(|file| file.set_modified(time)) {
            warn!(file = %path.display(), %error, "cannot correct the modification time of a segment after a step of the clock; its retention counts from the wrong time");
        }
    }
}

#[cfg(test)]
mod tests {
    use highwater_config::CleanupPolicy;

    use super::*;

    /// Segments of 100 bytes and 10 offsets each; the newest timestamps are given.
    fn segments(newest: &[i64]) -> Vec<SegmentAge> {
        let ends = (1..).map(|n| Offset::new(n * 10));
        let segments = newest.iter().zip(ends);
        segments
            .map(|(&ms, end)| SegmentAge { len: 100, end_offset: end, newest: Timestamp::new(ms) })
            .collect()
    }

    fn settings(retention_bytes: i64, retention_ms: i64) -> TopicSettings {
        TopicSettings { retention_bytes, retention_ms, ..TopicSettings::default() }
    }

    fn bounds(log_start_offset: i64, high_watermark: i64) -> Bounds {
        Bounds {
            now: Timestamp::new(1_000),
            log_start_offset: Offset::new(log_start_offset),
            high_watermark: Offset::new(high_watermark),
        }
    }

    #[test]
    fn segments_below_the_log_start_offset_are_deleted_under_any_policy() {
        let compact = TopicSettings {
            cleanup_policy: CleanupPolicy { delete: false, compact: true },
            ..settings(0, 0)
        };
        let segments = segments(&[0, 0, 0]);
        assert_eq!(plan(&segments, &compact, &bounds(19, 30)), 1);
        assert_eq!(plan(&segments, &compact, &bounds(20, 30)), 2);
        assert_eq!(plan(&segments, &compact, &bounds(30, 30)), 3, "the active one is rolled");
    }

    #[test]
    fn size_retention_keeps_at_least_retention_bytes() {
        let segments = segments(&[0, 0, 0]);
        for (keep, gone) in [(-1, 0), (300, 0), (250, 0), (200, 1), (199, 1), (100, 2), (0, 3)] {
            assert_eq!(plan(&segments, &settings(keep, -1), &bounds(0, 30)), gone, "{keep}");
        }
    }

    #[test]
    fn time_retention_stops_at_the_first_unexpired_segment() {
        let segments = segments(&[100, 950, 100]);
        assert_eq!(plan(&segments, &settings(-1, 500), &bounds(0, 30)), 1);
        assert_eq!(
            plan(&segments, &settings(-1, 900), &bounds(0, 30)),
            0,
            "a segment of exactly that age is kept"
        );
        assert_eq!(plan(&segments, &settings(-1, 10), &bounds(0, 30)), 3);
    }

    #[test]
    fn nothing_above_the_high_watermark_is_deleted() {
        assert_eq!(plan(&segments(&[0, 0, 0]), &settings(0, 0), &bounds(0, 25)), 2);
    }

    #[test]
    fn an_empty_active_segment_is_kept() {
        let mut segments = segments(&[0, 0]);
        segments[1] = SegmentAge { len: 0, end_offset: Offset::new(10), ..segments[1] };
        assert_eq!(plan(&segments, &settings(0, 0), &bounds(0, 10)), 1);
    }
}
