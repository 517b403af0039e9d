//! When a segment was last appended to, for retention that does not trust record timestamps.
//!
//! That time is the modification time of the `.log`, which compaction, moves and uploads preserve.
//! The file system takes it from the wall clock, so retention corrects it after a step.

use std::io;

use highwater_env::{OpenMode, STEP_MS_MIN};
use highwater_observe::warn;
use highwater_types::{Offset, Timestamp};

use super::log::Log;
use crate::segment::{FileKind, Segment};

/// The records from `offset` on were appended at `time` or later.
#[derive(Clone, Copy, Debug)]
pub(crate) struct AppendBound {
    pub(crate) offset: Offset,
    pub(crate) time: Timestamp,
}

impl Log {
    /// Corrects the segments that have grown since the previous call while the wall clock was
    /// behind. Blocks.
    pub(super) fn correct_append_times(&mut self) -> io::Result<()> {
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
    pub(super) fn append_time(&self, segment: &Segment) -> io::Result<Timestamp> {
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
