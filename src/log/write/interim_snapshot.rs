//! Interim snapshots: producer snapshots within the active segment, from which recovery can start
//! (`recovery::from_snapshot`) instead of scanning the whole segment.
//! `docs/decisions/12-interim-snapshots.md` has the reasons, and how Kafka treats them.
//!
//! Only the appender writes them. They are not synced, and a failure only makes recovery longer: a
//! snapshot has a checksum, and is used only once the recovery point has reached it.

use std::io;

use super::log::Log;
use crate::config::{Durability, TopicSettings};
use crate::log::producer_state::snapshots::Batches;
use crate::log::segment::{FileKind, file_name};
use crate::types::Offset;

/// Less than this is scanned in a millisecond, which does not justify a file.
const STEP_BYTES: u64 = 1 << 20;
/// Two are kept because the newest may still be above the recovery point.
const KEPT_MAX: usize = 2;

/// The interim snapshots of a log.
#[derive(Debug)]
pub(in crate::log) struct Interim {
    /// Oldest first.
    pub(in crate::log) offsets: Vec<Offset>,
    /// The bytes of the active segment that precede the newest snapshot.
    pub(in crate::log) covered_bytes: u64,
}

/// Minimum bytes of log between two interim snapshots.
pub(in crate::log) fn step_bytes(settings: &TopicSettings) -> u64 {
    STEP_BYTES.min(u64::from(settings.segment_bytes.unsigned_abs()) / 4).max(1)
}

impl Log {
    /// True if an interim snapshot would shorten recovery significantly.
    pub fn wants_interim_snapshot(&self) -> bool {
        let will_be_reached =
            self.settings.durability != Durability::Os || self.recovery_point == self.log_end;
        will_be_reached && self.has_grown_a_step() && self.failure.is_none()
    }

    pub(in crate::log) fn has_grown_a_step(&self) -> bool {
        self.active.position >= self.interim.covered_bytes + step_bytes(&self.settings)
    }

    /// Writes the index entries and producer state up to the log end offset. Call it before
    /// checkpointing recovery points. Blocks, but does not sync.
    pub fn take_interim_snapshot(&mut self) {
        if let Err(error) = self.write_interim().and_then(|()| self.remove_interim_but(KEPT_MAX)) {
            tracing::warn!(directory = %self.directory.display(), %error, "failed to write an interim producer snapshot; recovery after a crash will take longer");
        }
        self.active.close_if_resting();
    }

    fn write_interim(&mut self) -> io::Result<()> {
        self.active.save_index()?;
        self.spare_search()?;
        // A roll or shutdown at this offset must rewrite the snapshot in Kafka's form.
        self.snapshot_at = None;
        self.interim.offsets.push(self.log_end);
        self.interim.offsets.dedup();
        self.write_snapshot(Batches::AllRecent)?;
        self.interim.covered_bytes = self.active.position;
        Ok(())
    }

    /// Deletes all but the newest `kept` interim snapshots.
    pub(in crate::log) fn remove_interim_but(&mut self, kept: usize) -> io::Result<()> {
        let count = self.interim.offsets.len().saturating_sub(kept);
        self.interim.offsets.drain(..count).try_for_each(|offset| {
            self.env
                .files
                .remove_if_there(&self.directory.join(file_name(offset, FileKind::Snapshot)))
        })
    }
}
