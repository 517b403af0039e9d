//! Persists the indexes that readers have rebuilt in memory. Only the appender writes index files.

use std::io;
use std::sync::Arc;
use std::sync::atomic::Ordering;

use highwater_observe::warn;
use highwater_records::format::aborted_index::AbortedEntry;

use super::log::Log;
use crate::segment::index_rebuild::ScannedIndex;
use crate::segment::txn_index::{RebuiltTxnIndex, Trust, create_empty_txn_index};
use crate::segment::{FileKind, Segment, file_name};

impl Log {
    /// True if [`Log::save_rebuilt_indexes`] has something to write.
    pub fn has_rebuilt_indexes(&self) -> bool {
        let has_unsaved = |(_, segment): (usize, &Segment)| {
            segment.has_unsaved_indexes() || unsaved_txn_index(segment).is_some()
        };
        self.failure.is_none() && self.local_segments().any(has_unsaved)
    }

    fn local_segments(&self) -> impl Iterator<Item = (usize, &Segment)> {
        self.segments.iter_from(self.view.local_start())
    }

    /// Writes the indexes that readers have found missing or corrupt. A failure only costs another
    /// scan after the next startup. Blocks, but syncs only where an index was lost.
    pub fn save_rebuilt_indexes(&mut self) {
        if let Err(error) =
            self.rewrite_damaged_indexes().and_then(|()| self.save_rebuilt_txn_indexes())
        {
            warn!(directory = %self.directory.display(), %error, "failed to write a rebuilt index; serving it from memory");
        }
    }

    /// Rewrites the offset and time indexes that readers have found corrupt. Blocks for a scan of
    /// each such segment.
    fn rewrite_damaged_indexes(&mut self) -> io::Result<()> {
        if self.active.segment.has_unsaved_indexes() && self.active.position > 0 {
            // Roll first, because the appender still writes to the index files of the active
            // segment.
            self.roll(self.env.clock.wall())?;
        }
        let interval = u64::try_from(self.settings.index_interval_bytes).unwrap_or(0);
        for segment in self.segments.local().iter().filter(|s| s.has_unsaved_indexes()) {
            let base = segment.base_offset;
            let index = ScannedIndex::of(segment, segment.sealed_len, interval)?;
            if index.is_complete {
                let offsets = index.offsets.iter().flat_map(|entry| entry.encode(base)).collect();
                let times = index.times.iter().flat_map(|entry| entry.encode(base)).collect();
                self.write_files_atomically(&[
                    (&file_name(base, FileKind::OffsetIndex), offsets),
                    (&file_name(base, FileKind::TimeIndex), times),
                ])?;
                segment.files.close();
            }
            segment.checks().is_unsaved.store(false, Ordering::Release);
        }
        Ok(())
    }

    fn save_rebuilt_txn_indexes(&self) -> io::Result<()> {
        for (_, segment) in self.local_segments() {
            let Some(rebuilt) = unsaved_txn_index(segment) else { continue };
            self.write_txn_index(segment, &rebuilt.aborted)?;
            if let Trust::Unusable { is_unsaved, .. } = &mut segment.txn_index().state().trust {
                *is_unsaved = false;
            }
        }
        Ok(())
    }

    fn write_txn_index(&self, segment: &Segment, aborted: &[AbortedEntry]) -> io::Result<()> {
        if aborted.is_empty() {
            let file = segment.files.open_or_create(FileKind::TransactionIndex)?;
            return if file.len()? == 0 { Ok(()) } else { file.set_len(0) };
        }
        // Written atomically, because Kafka trusts any index that exists.
        let name = file_name(segment.base_offset, FileKind::TransactionIndex);
        let entries = aborted.iter().flat_map(AbortedEntry::encode).collect();
        self.write_files_atomically(&[(&name, entries)])
    }

    /// In a log with transactions, gives an active segment without aborts an empty transaction
    /// index, so that it need not be scanned after the next startup.
    pub(crate) fn ensure_txn_index_file(&self) -> io::Result<()> {
        let segment = &self.active.segment;
        let is_known_empty = !segment.may_have_aborted(segment.base_offset);
        if is_known_empty && self.producer_state.have_seen_transactions() {
            create_empty_txn_index(segment)?;
        }
        Ok(())
    }
}

/// Returns the rebuilt transaction index if it is complete and not yet written.
fn unsaved_txn_index(segment: &Segment) -> Option<Arc<RebuiltTxnIndex>> {
    let state = segment.txn_index().state();
    let Trust::Unusable { rebuilt: Some(rebuilt), is_unsaved: true } = &state.trust else {
        return None;
    };
    (state.last_appended < Some(rebuilt.end_offset)).then(|| Arc::clone(rebuilt))
}
