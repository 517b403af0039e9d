//! Rebuilds the producer snapshot at the future start of the log, before retention deletes the
//! batches that it stands for. It is missing after a recovery on a full disk, or may be corrupt.
//! The state in memory is the source, because those batches may be damaged too.

use std::io;

use highwater_env::OpenMode;
use highwater_types::{Offset, Timestamp};

use super::log::Log;
use crate::producer_state::snapshots;

impl Log {
    /// Makes sure that a valid snapshot at `end` is on disk, where `end` is the base offset of a
    /// segment. Blocks.
    pub(super) fn rebuild_lost_snapshot(&self, end: Offset, now: Timestamp) -> io::Result<()> {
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
