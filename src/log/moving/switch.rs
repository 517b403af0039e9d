//! Switches a log to its future log at the end of a move.

use std::io;
use std::path::Path;
use std::sync::Arc;

use super::segment_copy::IndexTail;
use super::{CopyError, LogCopy};
use crate::log::compaction::{Pace, Stop};
use crate::log::format::{leader_epochs, offset_index, time_index};
use crate::log::segment::FileKind;
use crate::log::write::log::Log;
use crate::log::write::unsynced::Unsynced;

/// The last pass is not throttled: little is left to copy, and appends are blocked meanwhile.
#[derive(Debug)]
struct Unhurried;

impl Pace for Unhurried {
    fn go_on(&self, _bytes: u64) -> Result<(), Stop> {
        Ok(())
    }
}

impl Log {
    /// Copies the rest and syncs the future log, which then equals the log until the next append.
    /// Writes nothing to the log itself, whose disk may be full. Blocks.
    pub fn complete_copy(&mut self, copy: &mut LogCopy) -> Result<(), CopyError> {
        if let Some(failure) = &self.failure {
            return Err(CopyError::Source(failure.to_error()));
        }
        let source = self.copy_source();
        copy.catch_up(&source, &Unhurried)?;
        let unsaved = self.active.unsaved_entries();
        let tail = |saved: usize, entry_len: usize, entries| IndexTail {
            on_disk: (saved * entry_len) as u64,
            entries,
        };
        let indexes = [
            (
                FileKind::OffsetIndex,
                tail(unsaved.saved.offsets, offset_index::ENTRY_LEN, unsaved.offsets),
            ),
            (FileKind::TimeIndex, tail(unsaved.saved.times, time_index::ENTRY_LEN, unsaved.times)),
        ];
        let entries = self.epochs.entries();
        let epochs = (!entries.is_empty()).then(|| leader_epochs::encode(entries));
        let indexes = (!self.active.is_unborn()).then_some(indexes.as_slice());
        copy.complete(&source, indexes, epochs.as_deref(), &Unhurried)
    }

    /// Runs `rename`, after which the log's files are in `to`. No file can be opened meanwhile, and
    /// handles that readers hold stay valid. If `rename` fails, the location is unchanged.
    pub fn relocate(
        &mut self,
        to: &Arc<Path>,
        rename: impl FnOnce() -> io::Result<()>,
    ) -> io::Result<()> {
        let segments = self.segments.sealed.iter().chain([&self.segments.active]);
        let mut held: Vec<_> = segments.map(|segment| segment.files.hold()).collect();
        rename()?;
        held.iter_mut().for_each(|files| files.move_to(to));
        drop(held);
        self.directory = Arc::clone(to);
        Ok(())
    }

    /// Runs `rename`, which renames the log's old directory to `old_directory`. Readers of segments
    /// that await deletion find them there.
    pub fn leave(
        &mut self,
        gone: &Arc<Path>,
        rename: impl FnOnce() -> io::Result<()>,
    ) -> io::Result<()> {
        let mut held: Vec<_> =
            self.waiting.iter().map(|waiting| waiting.segment().hold()).collect();
        rename()?;
        held.iter_mut().for_each(|files| files.move_to(gone));
        Ok(())
    }

    /// Resets the sync state after the switch, since everything in the future log is durable.
    pub fn moved(&mut self) {
        self.active.moved();
        self.unsynced = Unsynced::default();
        // These files are deleted with the old directory.
        self.waiting.clear();
        self.recovery_point = self.log_end;
        self.settled = self.active_base();
        self.saved_epochs = Arc::clone(&self.epochs);
        self.has_metadata = true;
        self.directory_is_new = false;
    }
}
