//! What a log does without disk space so that it can still be read and can give space back:
//! recovery keeps what it has rebuilt in memory, and retention seals a segment without indexes.
//!
//! In both cases an index file is removed, so that the next start rebuilds the segment's files
//! instead of trusting incomplete ones.

use std::io;
use std::sync::Arc;

use super::loader::{Rebuilt, Recovery};
use crate::log::segment::{FileKind, file_name};
use crate::log::write::log::Log;
use crate::types::Timestamp;

impl Recovery<'_> {
    /// For a segment that was scanned from its start and whose files could not be written.
    pub(in crate::log) fn keep_in_memory(
        &mut self,
        rebuilt: &mut Rebuilt,
        error: &io::Error,
    ) -> io::Result<()> {
        let segment = Arc::clone(&rebuilt.active.segment);
        tracing::warn!(
            directory = %self.directory.display(), base = %segment.base, %error,
            "writing the rebuilt indexes failed; serving the segment with indexes in memory"
        );
        for kind in [FileKind::OffsetIndex, FileKind::TimeIndex, FileKind::TransactionIndex] {
            self.env.files.remove_if_there(&segment.files.path(kind))?;
        }
        rebuilt.active.forget_index_files();
        if !rebuilt.aborted.is_empty() {
            segment.set_unindexed(rebuilt.log_end);
        }
        let snapshot = file_name(rebuilt.log_end, FileKind::Snapshot);
        if self.names.contains(&snapshot) {
            // Removes it if the failed write has torn it.
            self.load_snapshot(rebuilt.log_end)?;
        } else {
            self.env.files.remove_if_there(&self.directory.join(snapshot))?;
        }
        self.unsynced.files.push(Arc::clone(rebuilt.active.log()?));
        Ok(())
    }
}

impl Log {
    /// Seals the active segment if all of its records are deleted, so that retention can remove it.
    pub(crate) fn roll_if_all_deleted(&mut self, now: Timestamp) -> io::Result<()> {
        if self.log_start < self.log_end || self.active.position == 0 || self.failure.is_some() {
            return Ok(());
        }
        self.roll_for_deletion(now)
    }

    /// Seals the active segment, which retention is about to delete. On a full disk it does without
    /// the indexes, and if need be without the producer snapshot: a crash before the next snapshot
    /// then forgets the producers whose records were all deleted.
    pub(in crate::log) fn roll_for_deletion(&mut self, now: Timestamp) -> io::Result<()> {
        match self.roll(now) {
            Err(error) if is_disk_full(&error) => {}
            rolled => return rolled,
        }
        let unsynced = self.active.finish_log()?;
        let next = self.create_next_segment(now)?;
        self.env.files.remove_if_there(&self.active.segment.files.path(FileKind::TimeIndex))?;
        let sealed = self.active.sealed_without_time_index();
        self.switch_segment(sealed, next, unsynced);
        match self.snapshot_producers() {
            Err(error) if is_disk_full(&error) => {
                let snapshot = file_name(self.log_end, FileKind::Snapshot);
                self.env.files.remove_if_there(&self.directory.join(snapshot))
            }
            written => written,
        }
    }
}

fn is_disk_full(error: &io::Error) -> bool {
    matches!(error.kind(), io::ErrorKind::StorageFull | io::ErrorKind::QuotaExceeded)
}
