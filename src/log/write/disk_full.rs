//! Rolling a segment on a full disk, so that retention can delete it and free space.
//!
//! The segment is sealed without its indexes. Its time index is deleted, so that the next startup
//! rebuilds the indexes instead of trusting incomplete ones. Its producer snapshot may be missing
//! too, but the segment is then deleted only once that has been written, if necessary with space
//! from the log directory's reserve.
//!
//! The snapshot at the future start of the log may also be missing after a recovery on a full disk,
//! or be corrupt. It is rebuilt before retention deletes the batches that it stands for. The state
//! in memory is the source, because those batches may be damaged too.

use std::io;

use highwater_env::{OpenMode, is_disk_full};
use highwater_storage::space_reserve;
use highwater_types::{Offset, Timestamp};

use super::log::Log;
use crate::producer_state::snapshots;
use crate::segment::FileKind;

impl Log {
    /// Rolls the active segment so that retention can delete it. On a full disk the indexes are
    /// omitted, and if necessary the producer snapshot.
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

    /// Returns how many of the first `due` segments can be deleted without a crash forgetting their
    /// producers. Fails if the disk is too full for any.
    pub(super) fn count_replaced_by_snapshots(
        &mut self,
        due: usize,
        now: Timestamp,
    ) -> io::Result<usize> {
        if self.producer_state.len() == 0 {
            return Ok(due);
        }
        let mut count = due;
        while count > 0 {
            match self.ensure_snapshot_after(count, now) {
                Ok(()) => break,
                // Another log may take the block first, so this can take several.
                Err(error) if is_disk_full(&error) && self.release_reserved_block() => {}
                Err(error) if is_disk_full(&error) && count > 1 => count -= 1,
                Err(error) => return Err(error),
            }
        }
        Ok(count)
    }

    /// Makes sure that the producer snapshot at the end of the first `count` segments is on disk.
    fn ensure_snapshot_after(&mut self, count: usize, now: Timestamp) -> io::Result<()> {
        if count == self.segments.sealed.len() && self.write_missing_base_snapshot()? {
            return Ok(());
        }
        match self.segments.get(count) {
            // The object store has the producer state of a tiered log.
            Some(next) if self.remote.is_none() => {
                self.rebuild_lost_snapshot(next.base_offset, now)
            }
            _ => Ok(()),
        }
    }

    fn release_reserved_block(&self) -> bool {
        let release = |log_dir| space_reserve::release_block(self.env.files.as_ref(), log_dir);
        self.directory.parent().is_some_and(release)
    }

    /// Writes and syncs the producer snapshot at the base offset of the active segment, if it did
    /// not fit when the segment was rolled. Nothing is appended until it has been written. Returns
    /// true if it wrote the snapshot.
    pub fn write_missing_base_snapshot(&mut self) -> io::Result<bool> {
        if !self.lacks_base_snapshot {
            return Ok(false);
        }
        let path = self.snapshot_path(self.log_end_offset);
        // The sealed segment may count as synced already, so retention would not wait for a sync.
        let written = self.take_producer_snapshot().and_then(|()| {
            self.env.files.open(&path, OpenMode::ReadOnly)?.sync()?;
            self.env.files.sync_dir(&self.directory)
        });
        if let Err(error) = written {
            self.snapshot_offset = None;
            self.env.files.remove_if_there(&path)?;
            return Err(error);
        }
        self.lacks_base_snapshot = false;
        Ok(true)
    }

    /// Makes sure that a valid snapshot at `end` is on disk, where `end` is the base offset of a
    /// segment. Blocks.
    fn rebuild_lost_snapshot(&self, end: Offset, now: Timestamp) -> io::Result<()> {
        if self.has_valid_snapshot(end)? {
            return Ok(());
        }
        let state = self.producer_state.before(end, now);
        let files = &self.env.files;
        let path = self.snapshot_path(end);
        let written = files.open(&path, OpenMode::CreateOrTruncate).and_then(|file| {
            snapshots::write(file.as_ref(), &state, self.snapshot_batches)?;
            file.sync()?;
            files.sync_dir(&self.directory)
        });
        if written.is_err() {
            files.remove_if_there(&path)?;
        }
        written
    }

    fn has_valid_snapshot(&self, at: Offset) -> io::Result<bool> {
        let path = self.snapshot_path(at);
        if self.env.files.stat(&path)?.is_none() {
            return Ok(false);
        }
        let file = self.env.files.open(&path, OpenMode::ReadOnly)?;
        Ok(snapshots::open_transactions(file.as_ref())?.is_some())
    }
}
