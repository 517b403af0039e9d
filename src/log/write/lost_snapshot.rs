//! Rebuilds the producer snapshot at the future start of the log, before retention deletes the
//! batches that it stands for. It is missing after a recovery on a full disk, or may be corrupt.

use std::io;
use std::path::PathBuf;

use highwater_env::OpenMode;
use highwater_observe::warn;
use highwater_types::{Offset, Timestamp};

use super::log::Log;
use crate::producer_state::replay::replay;
use crate::producer_state::{ProducerState, snapshots};
use crate::segment::{FileKind, file_name};

impl Log {
    /// Makes sure that a valid snapshot at `end` is on disk, where `end` is the base offset of a
    /// segment. Blocks.
    pub(super) fn rebuild_lost_snapshot(&self, end: Offset, now: Timestamp) -> io::Result<()> {
        if self.has_valid_snapshot(end)? {
            return Ok(());
        }
        let state = match self.producer_state_at(end, now) {
            Ok(state) => state,
            // Damaged batches must not stop retention.
            Err(error) if error.kind() == io::ErrorKind::InvalidData => {
                warn!(directory = %self.directory.display(), %end, %error, "failed to rebuild a producer snapshot; a crash may forget the producers of the deleted segments");
                return Ok(());
            }
            Err(error) => return Err(error),
        };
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

    /// Expires no producer, since loading the snapshot does that.
    fn producer_state_at(&self, end: Offset, now: Timestamp) -> io::Result<ProducerState> {
        let sealed = &self.segments.sealed;
        let before = &sealed[..sealed.partition_point(|segment| segment.base_offset < end)];
        let mut state = self.producer_state.loading_beside(now);
        let mut first = 0;
        for (number, segment) in before.iter().enumerate().rev() {
            if self.has_valid_snapshot(segment.base_offset)? {
                let path = self.snapshot_path(segment.base_offset);
                let file = self.env.files.open(&path, OpenMode::ReadOnly)?;
                snapshots::read_producer_state(file.as_ref(), &mut state, now, i64::MAX)?
                    .map_err(|damage| io::Error::new(io::ErrorKind::InvalidData, damage))?;
                first = number;
                break;
            }
        }
        for segment in &before[first..] {
            replay(segment, segment.sealed_len, segment.base_offset, end, &mut state)?;
        }
        Ok(state)
    }

    fn snapshot_path(&self, at: Offset) -> PathBuf {
        self.directory.join(file_name(at, FileKind::Snapshot))
    }
}
