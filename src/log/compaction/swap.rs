//! Swaps cleaned segments into the log in place of their sources (Kafka's
//! `LocalLog.replaceSegments`).
//!
//! Only renames happen under the appender's lock: first the old files to `.deleted`, where readers
//! with an older view still find them, then the new files from `.swap` to their final names. After
//! a crash at any step, `recovery::complete_swaps` completes the swap.

use std::collections::BTreeSet;
use std::io;
use std::sync::Arc;

use highwater_types::{Offset, Timestamp};

use super::output::remove_all;
use crate::segment::{FileKind, Segment, SegmentList, Suffix};
use crate::write::log::Log;

#[derive(Debug)]
pub struct Replacement {
    pub(super) old: Vec<Arc<Segment>>,
    pub(super) new: Vec<Arc<Segment>>,
    /// The base offset of the segment after them.
    pub(super) end: Offset,
}

/// Why cleaned segments were not swapped in.
#[derive(Debug, thiserror::Error)]
pub enum ReplaceError {
    /// Some of the old segments have left the log; the log is unchanged.
    #[error("segments were deleted while they were cleaned")]
    Changed,
    /// The file names on disk are inconsistent, so the log must not be written to any more.
    #[error("segments could not be renamed: {0}")]
    Rename(io::Error),
}

impl Replacement {
    /// Deletes the new files of a replacement that will not be swapped in. Blocks.
    pub fn abandon(&self) {
        remove_all(self.new.iter().map(AsRef::as_ref));
    }

    /// The new segments with their end offsets.
    pub(crate) fn new_with_ends(&self) -> impl Iterator<Item = (&Segment, Offset)> {
        let ends = self.new.iter().skip(1).map(|next| next.base_offset).chain([self.end]);
        self.new.iter().map(AsRef::as_ref).zip(ends)
    }

    /// Bytes of the old and of the new segments.
    pub fn bytes(&self) -> (u64, u64) {
        let sum = |segments: &[Arc<Segment>]| segments.iter().map(|s| s.sealed_len).sum();
        (sum(&self.old), sum(&self.new))
    }
}

impl Log {
    /// Swaps cleaned segments in. Renames files but syncs nothing; the directory joins the next
    /// sync. The old files are deleted through [`Log::take_removal`].
    pub fn replace(
        &mut self,
        replacement: &Replacement,
        now: Timestamp,
    ) -> Result<(), ReplaceError> {
        let sealed = &self.segments.sealed;
        let Some(at) = position_of(sealed, &replacement.old) else {
            return Err(ReplaceError::Changed);
        };
        let mut segments = sealed.clone();
        segments.splice(at..at + replacement.old.len(), replacement.new.iter().cloned());
        self.rename(replacement, now).map_err(ReplaceError::Rename)?;
        let active = Arc::clone(&self.segments.active);
        self.segments = Arc::new(SegmentList::new(segments, active));
        self.unsynced.directories.push(self.directory.to_path_buf());
        self.publish();
        Ok(())
    }

    fn rename(&mut self, replacement: &Replacement, now: Timestamp) -> io::Result<()> {
        let bases: BTreeSet<Offset> = replacement.new.iter().map(|new| new.base_offset).collect();
        for old in &replacement.old {
            // Keep the producer snapshot at a base offset that still exists.
            let kept = bases.contains(&old.base_offset);
            let kinds: &[FileKind] = if kept { &FileKind::SEGMENT_FILES } else { &FileKind::ALL };
            self.delete_later(old, kinds, now)?;
        }
        for new in &replacement.new {
            new.files.inherit_health(&self.segments.active.files);
            new.files.rename(&FileKind::SEGMENT_FILES, Suffix::None)?;
        }
        Ok(())
    }
}

/// The index at which `old` occurs consecutively in `sealed`.
fn position_of(sealed: &[Arc<Segment>], old: &[Arc<Segment>]) -> Option<usize> {
    let first = old.first()?;
    let at = sealed.iter().position(|segment| Arc::ptr_eq(segment, first))?;
    let candidates = sealed.get(at..at + old.len())?;
    candidates.iter().zip(old).all(|(a, b)| Arc::ptr_eq(a, b)).then_some(at)
}
