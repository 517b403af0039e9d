//! Recovery on a full disk: rebuilt indexes stay in memory, so that the log can still be read.
//!
//! The index files are deleted, so that the next startup rebuilds them instead of trusting
//! incomplete ones.

use std::io;
use std::sync::Arc;

use super::loader::{Rebuilt, Recovery};
use crate::log::segment::{FileKind, file_name};

impl Recovery<'_> {
    /// Keeps the indexes of a fully scanned segment in memory after writing them has failed.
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
            // Loading deletes the snapshot if the failed write has torn it.
            self.load_snapshot(rebuilt.log_end)?;
        } else {
            self.env.files.remove_if_there(&self.directory.join(snapshot))?;
        }
        self.unsynced.files.push(Arc::clone(rebuilt.active.log()?));
        Ok(())
    }
}
