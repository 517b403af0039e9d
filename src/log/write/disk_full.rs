//! Rolling a segment on a full disk, so that retention can delete it and free space.
//!
//! The segment is sealed without its indexes. Its time index is deleted, so that the next startup
//! rebuilds the indexes instead of trusting incomplete ones.

use std::io;

use highwater_env::is_disk_full;
use highwater_types::Timestamp;

use super::log::Log;
use crate::segment::{FileKind, file_name};

impl Log {
    /// Seals the active segment if all of its records are deleted, so that retention can remove it.
    pub fn roll_if_all_deleted(&mut self, now: Timestamp) -> io::Result<()> {
        if self.log_start_offset < self.log_end_offset
            || self.active.position == 0
            || self.failure.is_some()
        {
            return Ok(());
        }
        self.roll_for_deletion(now)
    }

    /// Rolls the active segment so that retention can delete it. On a full disk the indexes are
    /// omitted, and if necessary the producer snapshot; a crash before
    /// [`Log::write_missing_base_snapshot`] then loses the state of producers whose records were
    /// all deleted.
    pub(crate) fn roll_for_deletion(&mut self, now: Timestamp) -> io::Result<()> {
        match self.roll(now) {
            Err(error) if is_disk_full(&error) => {}
            rolled => return rolled,
        }
        let unsynced = self.active.finish_log()?;
        self.active.begin_roll();
        let next = self.create_next_segment(now)?;
        self.env.files.remove_if_there(&self.active.segment.files.path(FileKind::TimeIndex))?;
        let sealed = self.active.sealed_without_time_index();
        self.switch_segment(sealed, next, unsynced);
        self.lacks_base_snapshot = true;
        match self.write_missing_base_snapshot() {
            Err(error) if is_disk_full(&error) => Ok(()),
            written => written.map(drop),
        }
    }

    /// Writes the producer snapshot at the base offset of the active segment, if it did not fit
    /// when the segment was rolled. Nothing is appended until it has been written. Returns true if
    /// it wrote the snapshot, which then needs a sync.
    pub fn write_missing_base_snapshot(&mut self) -> io::Result<bool> {
        if !self.lacks_base_snapshot {
            return Ok(false);
        }
        match self.take_producer_snapshot() {
            Ok(()) => {
                self.lacks_base_snapshot = false;
                Ok(true)
            }
            Err(error) => {
                let snapshot = file_name(self.log_end_offset, FileKind::Snapshot);
                self.env.files.remove_if_there(&self.directory.join(snapshot))?;
                Err(error)
            }
        }
    }
}
