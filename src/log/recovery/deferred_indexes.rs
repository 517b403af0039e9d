//! Defers writing the indexes and producer snapshot of the last segment after a crash.
//!
//! The segment usually continues as it was in the previous run, with its index entries and producer
//! state in memory until a roll, an interim snapshot or the shutdown writes them. Writing and
//! syncing those three files would be most of the recovery time of a small log.
//!
//! This is safe as long as no file describes batches that were lost, since new batches will reuse
//! their offsets.
//!
//! On a full disk, rebuilt indexes stay in memory too, so that the log can still be read. Their
//! files are deleted, so that the next startup rebuilds them instead of trusting incomplete ones.

use std::io;
use std::sync::Arc;

use highwater_observe::warn;
use highwater_records::format::offset_index::{self, OffsetIndex};
use highwater_records::format::time_index::{self, TimeIndex};

use super::discover::DiscoveredSegment;
use super::loader::{RebuiltSegment, RecoveredSegment, Recovery};
use super::open::StartMode;
use crate::segment::index::read_index_prefix;
use crate::segment::{FileKind, file_name};

/// A larger index is rewritten instead of checked: a killed Kafka leaves 10 MiB of zeros.
const SMALL_INDEX_BYTES_MAX: usize = 4 << 10;

impl Recovery<'_> {
    /// True if the index and snapshot files of the last segment, which has just been scanned, can
    /// stay as they are.
    pub(crate) fn can_defer_indexes(
        &self,
        found: &DiscoveredSegment,
        rebuilt: &RebuiltSegment,
    ) -> io::Result<bool> {
        let StartMode::Unclean { recovery_point } = self.args.start else { return Ok(false) };
        let base = found.segment.base_offset;
        let log_end_offset = rebuilt.log_end_offset;
        let is_complete = found.len > 0
            && rebuilt.active.position == found.len
            && log_end_offset >= recovery_point;
        let has_aborts = found.has_transaction_index || !rebuilt.aborted.is_empty();
        if !is_complete
            || has_aborts
            || self.snapshots.newest().is_some_and(|at| at > log_end_offset)
        {
            return Ok(false);
        }
        let offsets = |bytes: &[u8]| {
            OffsetIndex::new(bytes, base).valid_entries(found.len) * offset_index::ENTRY_LEN
        };
        let times = |bytes: &[u8]| {
            TimeIndex::new(bytes, base).valid_entries(log_end_offset.plus(-1))
                * time_index::ENTRY_LEN
        };
        Ok(self.is_index_valid(found, FileKind::OffsetIndex, offsets)?
            && self.is_index_valid(found, FileKind::TimeIndex, times)?)
    }

    /// Finishes the segment without writing anything; only the batches above the recovery point
    /// need an fsync.
    pub(crate) fn defer_indexes(
        &mut self,
        rebuilt: RebuiltSegment,
    ) -> io::Result<RecoveredSegment> {
        let RebuiltSegment { mut active, log_end_offset, producer_state: producers, .. } = rebuilt;
        if self.args.start != (StartMode::Unclean { recovery_point: log_end_offset }) {
            if self.read_from_disk != Some(active.segment.base_offset) {
                self.unsynced.files.push(Arc::clone(active.log()?));
            }
            self.unsynced.directories.push(self.directory.to_path_buf());
        }
        if self.snapshots.newest().is_some_and(|at| at > active.segment.base_offset) {
            // Loading deletes the snapshot if it is torn.
            self.load_snapshot(log_end_offset)?;
        }
        self.carried_state = Some((log_end_offset, producers));
        self.progress.segment_done();
        Ok(RecoveredSegment { active, log_end_offset, was_truncated: false, is_in_memory: true })
    }

    /// True if the index does not exist, or is small and valid to its end.
    fn is_index_valid(
        &self,
        found: &DiscoveredSegment,
        kind: FileKind,
        valid_bytes: impl Fn(&[u8]) -> usize,
    ) -> io::Result<bool> {
        if !self.names.contains(&file_name(found.segment.base_offset, kind)) {
            return Ok(true);
        }
        let file = found.segment.files.open_once(kind)?;
        let bytes = read_index_prefix(file.as_ref(), SMALL_INDEX_BYTES_MAX + 1)?;
        Ok(bytes.len() <= SMALL_INDEX_BYTES_MAX && valid_bytes(&bytes) == bytes.len())
    }

    /// Keeps the indexes of a fully scanned segment in memory after writing them has failed.
    pub(crate) fn keep_in_memory(
        &mut self,
        rebuilt: &mut RebuiltSegment,
        error: &io::Error,
    ) -> io::Result<()> {
        let segment = Arc::clone(&rebuilt.active.segment);
        warn!(
            directory = %self.directory.display(), base = %segment.base_offset, %error,
            "writing the rebuilt indexes failed; serving the segment with indexes in memory"
        );
        for kind in [FileKind::OffsetIndex, FileKind::TimeIndex, FileKind::TransactionIndex] {
            self.env.files.remove_if_there(&segment.files.path(kind))?;
        }
        rebuilt.active.mark_indexes_deleted();
        if !rebuilt.aborted.is_empty() {
            segment.set_txn_index_missing(rebuilt.log_end_offset);
        }
        let snapshot = file_name(rebuilt.log_end_offset, FileKind::Snapshot);
        if self.names.contains(&snapshot) {
            // Loading deletes the snapshot if the failed write has torn it.
            self.load_snapshot(rebuilt.log_end_offset)?;
        } else {
            self.env.files.remove_if_there(&self.directory.join(snapshot))?;
        }
        self.unsynced.files.push(Arc::clone(rebuilt.active.log()?));
        Ok(())
    }
}
