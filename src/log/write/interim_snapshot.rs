//! Interim snapshots: producer snapshots within the active segment, from which recovery can start
//! (`recovery::from_snapshot`) instead of scanning the whole segment.
//! `docs/internals/decisions/12-interim-snapshots.md` has the reasons, and how Kafka treats them.
//!
//! Only the appender writes them. They are not synced, and a failure only makes recovery longer: a
//! snapshot has a checksum, and is used only once the recovery point has reached it.

use std::io;

use highwater_config::{Durability, TopicSettings};
use highwater_observe::warn;
use highwater_types::Offset;

use super::log::Log;
use crate::producer_state::snapshots::SnapshotBatches;

/// Less than this is scanned in a millisecond, which does not justify a file.
const INTERVAL_BYTES: u64 = 1 << 20;
/// Two are kept because the newest may still be above the recovery point.
const KEPT_MAX: usize = 2;

#[derive(Debug, Default)]
pub(crate) struct InterimSnapshots {
    /// Oldest first.
    pub(crate) offsets: Vec<Offset>,
    /// The bytes of the active segment that precede the newest snapshot.
    pub(crate) covered_bytes: u64,
}

/// Minimum bytes of log between two interim snapshots.
pub(crate) fn snapshot_interval_bytes(settings: &TopicSettings) -> u64 {
    INTERVAL_BYTES.min(u64::from(settings.segment_bytes.unsigned_abs()) / 4).max(1)
}

impl Log {
    /// True if an interim snapshot would shorten recovery significantly.
    pub fn wants_interim_snapshot(&self) -> bool {
        let recovery_point_will_reach_it = self.settings.durability != Durability::Os
            || self.recovery_point == self.log_end_offset;
        recovery_point_will_reach_it
            && self.is_snapshot_interval_reached()
            && self.failure.is_none()
    }

    pub(crate) fn is_snapshot_interval_reached(&self) -> bool {
        self.active.position
            >= self.interim_snapshots.covered_bytes + snapshot_interval_bytes(&self.settings)
    }

    /// Writes the index entries and producer state up to the log end offset. Call it before
    /// checkpointing recovery points. Blocks, but does not sync.
    pub fn take_interim_snapshot(&mut self) {
        if let Err(error) =
            self.write_interim().and_then(|()| self.prune_interim_snapshots(KEPT_MAX))
        {
            warn!(directory = %self.directory.display(), %error, "failed to write an interim producer snapshot; recovery after a crash will take longer");
        }
        self.active.close_if_idle();
    }

    fn write_interim(&mut self) -> io::Result<()> {
        self.active.save_index()?;
        self.ensure_txn_index_file()?;
        // A roll or shutdown at this offset must rewrite the snapshot in Kafka's form.
        self.snapshot_offset = None;
        self.interim_snapshots.offsets.push(self.log_end_offset);
        self.interim_snapshots.offsets.dedup();
        self.write_snapshot(SnapshotBatches::AllRecent)?;
        self.interim_snapshots.covered_bytes = self.active.position;
        Ok(())
    }

    /// Deletes all but the newest `kept` interim snapshots.
    pub(crate) fn prune_interim_snapshots(&mut self, kept: usize) -> io::Result<()> {
        let count = self.interim_snapshots.offsets.len().saturating_sub(kept);
        let pruned = Vec::from_iter(self.interim_snapshots.offsets.drain(..count));
        pruned
            .into_iter()
            .try_for_each(|at| self.env.files.remove_if_there(&self.snapshot_path(at)))
    }
}
