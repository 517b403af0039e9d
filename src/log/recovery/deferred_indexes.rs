//! Defers writing the indexes and producer snapshot of the last segment after a crash.
//!
//! The segment usually continues as it was in the previous run, with its index entries and producer
//! state in memory until a roll, an interim snapshot or the shutdown writes them. Writing and
//! syncing those three files would be most of the recovery time of a small log.
//!
//! This is safe as long as no file describes batches that were lost, since new batches will reuse
//! their offsets.

use std::io;
use std::sync::Arc;

use super::discover::FoundSegment;
use super::loader::{Ended, Rebuilt, Recovery};
use super::open::StartMode;
use crate::log::format::offset_index::{self, OffsetIndex};
use crate::log::format::time_index::{self, TimeIndex};
use crate::log::segment::index::read_index_prefix;
use crate::log::segment::{FileKind, file_name};

/// A larger index is rewritten instead of checked: a killed Kafka leaves 10 MiB of zeros.
const SMALL_INDEX_BYTES_MAX: usize = 4 << 10;

impl Recovery<'_> {
    /// True if the index and snapshot files of the last segment, which has just been scanned, can
    /// stay as they are.
    pub(in crate::log) fn may_stay_unfinished(
        &self,
        found: &FoundSegment,
        rebuilt: &Rebuilt,
    ) -> io::Result<bool> {
        let StartMode::Unclean { recovery_point } = self.args.start else { return Ok(false) };
        let (base, log_end) = (found.segment.base, rebuilt.log_end);
        let is_whole =
            found.len > 0 && rebuilt.active.position == found.len && log_end >= recovery_point;
        let has_aborts = found.has_transaction_index || !rebuilt.aborted.is_empty();
        if !is_whole || has_aborts || self.snapshots.newest().is_some_and(|at| at > log_end) {
            return Ok(false);
        }
        let offsets = |bytes: &[u8]| {
            OffsetIndex::new(bytes, base).sound_entries(found.len) * offset_index::ENTRY_LEN
        };
        let times = |bytes: &[u8]| {
            TimeIndex::new(bytes, base).sound_entries(log_end.plus(-1)) * time_index::ENTRY_LEN
        };
        Ok(self.is_sound(found, FileKind::OffsetIndex, offsets)?
            && self.is_sound(found, FileKind::TimeIndex, times)?)
    }

    /// Finishes the segment without writing anything; only the batches above the recovery point
    /// need an fsync.
    pub(in crate::log) fn leave_unfinished(&mut self, rebuilt: Rebuilt) -> io::Result<Ended> {
        let Rebuilt { mut active, log_end, producers, .. } = rebuilt;
        if self.args.start != (StartMode::Unclean { recovery_point: log_end }) {
            if self.read_from_disk != Some(active.segment.base) {
                self.unsynced.files.push(Arc::clone(active.log()?));
            }
            self.unsynced.directories.push(self.directory.to_path_buf());
        }
        if self.snapshots.newest().is_some_and(|at| at > active.segment.base) {
            // Loading deletes the snapshot if it is torn.
            self.load_snapshot(log_end)?;
        }
        self.carried = Some((log_end, producers));
        self.progress.segment_done();
        Ok(Ended { active, log_end, was_cut: false, is_in_memory: true })
    }

    /// True if the index does not exist, or is small and valid to its end.
    fn is_sound(
        &self,
        found: &FoundSegment,
        kind: FileKind,
        sound_bytes: impl Fn(&[u8]) -> usize,
    ) -> io::Result<bool> {
        if !self.names.contains(&file_name(found.segment.base, kind)) {
            return Ok(true);
        }
        let file = found.segment.files.open_once(kind)?;
        let bytes = read_index_prefix(file.as_ref(), SMALL_INDEX_BYTES_MAX + 1)?;
        Ok(bytes.len() <= SMALL_INDEX_BYTES_MAX && sound_bytes(&bytes) == bytes.len())
    }
}
