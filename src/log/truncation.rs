//! Removes the end of a log that has diverged from a mirror's source, and saves a copy of it.
//!
//! The log is closed, and only its files change. Opening it as after a crash rebuilds the rest. A
//! crash at any step leaves a prefix of the log.

use std::io;
use std::ops::RangeInclusive;
use std::sync::Arc;

use highwater_env::OpenMode;
use highwater_storage::quarantine;
use highwater_types::{LeaderEpoch, Offset};

use crate::divergence_mark::{self, DivergenceMark};
use crate::leader_epochs::LeaderEpochCache;
use crate::recovery::partition_directory::create_empty_segment;
use crate::round_mark;
use crate::schedule::is_index_file;
use crate::segment::{FileKind, Segment, advance_to, base_offset_of, file_name};
use crate::write::append::LEADER_EPOCH_CHECKPOINT;
use crate::write::log::Log;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Truncation {
    /// The base offset of the last segment that remains, from which recovery must scan.
    pub recovery_point: Offset,
    pub log_start: Offset,
    /// The length of that segment.
    position: u64,
    end: Offset,
}

impl Truncation {
    const EVERYTHING: Self = Self {
        recovery_point: Offset::ZERO,
        log_start: Offset::ZERO,
        position: 0,
        end: Offset::ZERO,
    };
}

impl Log {
    /// Plans the removal of the batches that reach `end` or beyond. Below the log start offset,
    /// that leaves an empty log at offset 0. Blocks.
    pub fn plan_truncation(&self, end: Offset) -> io::Result<Truncation> {
        let is_reset = end < self.log_start_offset || end == Offset::ZERO;
        let holding = (!is_reset).then(|| self.segments.number_of(end));
        let segment = holding.and_then(|number| Some((number, self.segments.get(number)?)));
        let is_tiered =
            self.remote.as_ref().is_some_and(|remote| !remote.manifest.segments.is_empty());
        if is_tiered && segment.is_none_or(|(_, segment)| segment.base_offset < self.tiered_end()) {
            return Err(io::Error::other("the records to remove are in the object store"));
        }
        let Some((number, segment)) = segment else { return Ok(Truncation::EVERYTHING) };
        Ok(Truncation {
            recovery_point: segment.base_offset,
            log_start: self.log_start_offset,
            position: position_of(segment, self.view.segment_len(number), end)?,
            end,
        })
    }

    /// Records that the epochs of the records from `offset` on belong to another history than the
    /// records that will follow. So do `own_epochs`, which may have no records any more. Takes
    /// effect when the log is opened again. Blocks.
    pub fn mark_divergence(
        &self,
        offset: Offset,
        own_epochs: RangeInclusive<LeaderEpoch>,
    ) -> io::Result<()> {
        let removed = self.leader_epoch_cache.truncated(offset, self.log_end_offset);
        let removed = removed.entries().iter().filter(|entry| entry.start < self.log_end_offset);
        let ranges =
            removed.map(|entry| (entry.epoch, entry.epoch)).chain([own_epochs.into_inner()]);
        let mark = |(first_epoch, last_epoch)| DivergenceMark { first_epoch, last_epoch, offset };
        let marks: Vec<_> = ranges.map(mark).collect();
        divergence_mark::write_all(self.env.files.as_ref(), &self.directory, &marks)
    }

    /// Records that the log will not get back the records that the marks count on. Blocks.
    pub fn lower_divergences(&mut self) -> io::Result<()> {
        let offset = self.log_end_offset;
        let marks = self.leader_epoch_cache.marks().iter();
        let lowered = marks.map(|mark| DivergenceMark { offset: mark.offset.min(offset), ..*mark });
        let lowered: Vec<_> = lowered.collect();
        divergence_mark::write_all(self.env.files.as_ref(), &self.directory, &lowered)?;
        let epochs = LeaderEpochCache::clone(&self.leader_epoch_cache);
        self.leader_epoch_cache = Arc::new(epochs.with_marks(&lowered));
        self.publish();
        Ok(())
    }

    /// The log must be closed and is not used again. The journal must hold none of its batches, and
    /// the checkpoints no higher offsets than `truncation`. `gaps_below` is the end of what
    /// compaction may have removed. Blocks.
    pub fn truncate_files(&self, truncation: &Truncation, gaps_below: Offset) -> io::Result<()> {
        let files = self.env.files.as_ref();
        let Truncation { recovery_point: base_offset, position, end, .. } = *truncation;
        // The mark also explains a start that is missing in the middle of a reset.
        let gaps_below = gaps_below.max(self.formerly_compacted_to).max(self.log_start_offset);
        round_mark::raise(files, &self.directory, gaps_below)?;
        self.remove_derived_files(base_offset)?;
        let last = self.directory.join(file_name(base_offset, FileKind::Log));
        if files.stat(&last)?.is_none() {
            create_empty_segment(files, &self.directory, base_offset)?;
        }
        let local = self.segments.local().iter().chain([&self.segments.active]);
        for later in local.rev().filter(|segment| segment.base_offset > base_offset) {
            quarantine::move_file(files, &later.files.path(FileKind::Log))?;
            files.sync_dir(&self.directory)?;
        }
        let file = files.open(&last, OpenMode::Existing)?;
        quarantine::save(files, &last, position..file.len()?)?;
        file.set_len(position)?;
        file.sync()?;
        if end == Offset::ZERO {
            files.remove_if_there(&self.directory.join(LEADER_EPOCH_CHECKPOINT))?;
        }
        round_mark::lower(files, &self.directory, gaps_below.min(end))
    }

    /// Removes the indexes of the segments from `base_offset` on, the later producer snapshots and
    /// the schedule index. They are unlinked, because readers may have mapped them.
    fn remove_derived_files(&self, base_offset: Offset) -> io::Result<()> {
        let files = self.env.files.as_ref();
        let is_derived = |name: &String| match base_offset_of(name) {
            _ if name.ends_with(FileKind::Log.extension()) => false,
            Some(offset) if name.ends_with(FileKind::Snapshot.extension()) => offset > base_offset,
            Some(offset) => offset >= base_offset,
            None => is_index_file(name),
        };
        for entry in files.list(&self.directory)?.iter().filter(|entry| is_derived(&entry.name)) {
            files.remove_if_there(&self.directory.join(&entry.name))?;
        }
        files.sync_dir(&self.directory)
    }
}

/// The position of the first batch that reaches `end`, or `len`.
fn position_of(segment: &Segment, len: u64, end: Offset) -> io::Result<u64> {
    if len == 0 {
        return Ok(0);
    }
    let batch = advance_to(&mut segment.scan_once(end, len)?, end)?;
    Ok(batch.map_or(len, |batch| batch.position))
}
