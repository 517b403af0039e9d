//! Interim snapshots: producer state in the midst of the active segment, from which a recovery goes on (`resume`) instead of reading
//! the segment from its beginning. Why, and what Kafka makes of them: `docs/decisions/12-interim-snapshots.md`.
//!
//! Nothing here is synced, and no failure is more than a longer recovery: a snapshot has its checksum, and counts only once the
//! recovery point has reached it. They belong to the appender.

use std::io;

use super::log::Log;
use crate::config::{Durability, TopicSettings};
use crate::log::producer_state::snapshots::Batches;
use crate::log::segment::{FileKind, file_name};
use crate::types::Offset;

/// Less is read in a millisecond, and not worth a file.
const STEP_BYTES: u64 = 1 << 20;
/// The newest may still lie above the recovery point.
const KEPT_MAX: usize = 2;

/// The interim snapshots of a log.
#[derive(Debug)]
pub(in crate::log) struct Interim {
    /// Oldest first.
    pub(in crate::log) offsets: Vec<Offset>,
    /// Bytes of the active segment that lie in front of a snapshot.
    pub(in crate::log) covered_bytes: u64,
}

/// Least bytes of a segment between two of them.
pub(in crate::log) fn step_bytes(settings: &TopicSettings) -> u64 {
    STEP_BYTES.min(u64::from(settings.segment_bytes.unsigned_abs()) / 4).max(1)
}

impl Log {
    /// True if an interim snapshot would spare a recovery much.
    pub fn wants_interim_snapshot(&self) -> bool {
        let will_be_reached =
            self.settings.durability != Durability::Os || self.recovery_point == self.log_end;
        will_be_reached && self.has_grown_a_step() && self.failure.is_none()
    }

    pub(in crate::log) fn has_grown_a_step(&self) -> bool {
        self.active.position >= self.interim.covered_bytes + step_bytes(&self.settings)
    }

    /// Writes index entries and producer state up to the end of the log; to be called before recovery points are written. Blocks, but
    /// for no sync.
    pub fn take_interim_snapshot(&mut self) {
        if let Err(error) = self.write_interim().and_then(|()| self.remove_interim_but(KEPT_MAX)) {
            tracing::warn!(directory = %self.directory.display(), %error, "no interim snapshot: a recovery would read more");
        }
        self.active.close_if_resting();
    }

    fn write_interim(&mut self) -> io::Result<()> {
        self.active.save_index()?;
        self.spare_search()?;
        // A roll or a stop right here writes it again, as Kafka has it.
        self.snapshot_at = None;
        self.interim.offsets.push(self.log_end);
        self.interim.offsets.dedup();
        self.write_snapshot(Batches::AllRecent)?;
        self.interim.covered_bytes = self.active.position;
        Ok(())
    }

    /// Removes all but the newest so many.
    pub(in crate::log) fn remove_interim_but(&mut self, kept: usize) -> io::Result<()> {
        let count = self.interim.offsets.len().saturating_sub(kept);
        self.interim.offsets.drain(..count).try_for_each(|offset| {
            self.env
                .files
                .remove_if_there(&self.directory.join(file_name(offset, FileKind::Snapshot)))
        })
    }
}
