//! Starts recovery in the middle of a segment, at the newest producer snapshot at or below the
//! recovery point. That is an interim snapshot (`write::interim_snapshot`) or the one from a clean
//! shutdown.
//!
//! Batches, leader epochs and aborted transactions below the recovery point were synced, but the
//! offset and time indexes were not. Their valid prefixes are kept, and the rest up to the snapshot
//! is rebuilt from batch headers. On any inconsistency the whole segment is scanned.

use std::io;
use std::sync::Arc;

use highwater_records::format::offset_index::{self, OffsetEntry, OffsetIndex};
use highwater_records::format::time_index::{self, TimeEntry, TimeIndex};
use highwater_types::Offset;

use super::discover::DiscoveredSegment;
use super::loader::{RebuiltSegment, Recovery};
use super::open::StartMode;
use super::recover_segment::bypass_cache;
use crate::segment::active::{ActiveSegment, ActiveState};
use crate::segment::index::{EntryCounts, read_index_prefix};
use crate::segment::scan::HeaderScan;
use crate::segment::{FileKind, LargestTimestamp, Segment, txn_index};
use crate::write::interim_snapshot::snapshot_interval_bytes;

/// Maximum bytes read from an index, which covers all of it with default settings. Later entries
/// are rebuilt.
const KEPT_PREFIX_BYTES_MAX: usize = 3 << 20;

impl Recovery<'_> {
    /// Restores the segment that contains the recovery point up to its newest usable snapshot, if
    /// there is one.
    pub(crate) fn restore_from_snapshot(
        &mut self,
        all: &[DiscoveredSegment],
    ) -> io::Result<Option<RebuiltSegment>> {
        let StartMode::Unclean { recovery_point } = self.args.start else { return Ok(None) };
        let (below, above) =
            all.split_at(all.partition_point(|found| found.segment.base_offset < recovery_point));
        let Some(found) = below.last() else { return Ok(None) };
        let is_usable = !found.must_be_rebuilt && !self.leader_epoch_cache.entries().is_empty();
        // After compaction, only the whole indexes show that a closed segment has lost its end.
        let may_end_in_gap = above
            .first()
            .is_some_and(|next| !self.rules.is_unexplained_gap(next.segment.base_offset));
        if !is_usable || may_end_in_gap || found.len < snapshot_interval_bytes(&self.args.settings)
        {
            return Ok(None);
        }
        // Exclude the snapshot written at the next roll, which has only one batch per producer.
        let up_to = above
            .first()
            .map_or(recovery_point, |next| recovery_point.min(next.segment.base_offset.plus(-1)));
        let (log_end_offset, producer_state) = self.load_snapshot(up_to)?;
        if log_end_offset <= found.segment.base_offset {
            return Ok(None);
        }
        let Some(active) = self.index_up_to(found, log_end_offset)? else { return Ok(None) };
        let mut aborted =
            if found.has_transaction_index { txn_index::read(&found.segment)? } else { Vec::new() };
        aborted.retain(|entry| entry.last_offset < log_end_offset);
        Ok(Some(RebuiltSegment { active, log_end_offset, producer_state, aborted }))
    }

    /// Restores the segment as it was when it ended at offset `end`. Returns `None` if its batches
    /// contradict the indexes or do not end there.
    fn index_up_to(
        &self,
        found: &DiscoveredSegment,
        end: Offset,
    ) -> io::Result<Option<ActiveSegment>> {
        let base_offset = found.segment.base_offset;
        let KeptEntries { counts, mut offset, mut time } = KeptEntries::read(found, end)?;
        let largest = LargestTimestamp::from_entry(time, base_offset);
        let position = offset.map_or(0, |entry| u64::from(entry.position));
        let mut active = self.activate(
            Arc::new(found.segment.with_entries(counts)),
            ActiveState {
                position,
                largest,
                last_time_entry: largest.timestamp,
                saved: counts,
                created: true,
                started_at: self.env.clock.wall(),
            },
        );
        let mut scan =
            HeaderScan::new(found.segment.files.open(FileKind::Log)?, position, found.len);
        let mut next = base_offset;
        while let Some(batch) =
            scan.next()?.filter(|batch| (next..end).contains(&batch.last_offset))
        {
            let reached = time.take_if(|entry| entry.offset <= batch.last_offset);
            let matches_index = offset.take().is_none_or(|entry| entry.offset == batch.last_offset)
                && reached.is_none_or(|entry| {
                    entry == TimeEntry { timestamp: batch.max_timestamp, offset: batch.last_offset }
                });
            if !matches_index || !active.can_index(&(&batch).into()) {
                return Ok(None);
            }
            active.record_append(&(&batch).into(), &self.args.settings);
            next = batch.last_offset.plus(1);
        }
        if next < end {
            return Ok(None);
        }
        truncate_index(
            &found.segment,
            FileKind::OffsetIndex,
            counts.offsets * offset_index::ENTRY_LEN,
        )?;
        truncate_index(&found.segment, FileKind::TimeIndex, counts.times * time_index::ENTRY_LEN)?;
        Ok(Some(active))
    }
}

/// The prefixes of both indexes that are kept, with the last entry of each.
#[derive(Debug, Default)]
struct KeptEntries {
    counts: EntryCounts,
    offset: Option<OffsetEntry>,
    time: Option<TimeEntry>,
}

impl KeptEntries {
    /// Reads the valid entries below `end`. Offset entries are kept only up to the last time entry,
    /// since later time entries may have been lost.
    fn read(found: &DiscoveredSegment, end: Offset) -> io::Result<Self> {
        let base_offset = found.segment.base_offset;
        let bytes = read_index(&found.segment, FileKind::TimeIndex)?;
        let index = TimeIndex::new(&bytes, base_offset);
        let times = index.valid_entries(end.plus(-1));
        let Some(time) = index.prefix(times).last() else { return Ok(Self::default()) };
        drop(bytes);
        let bytes = read_index(&found.segment, FileKind::OffsetIndex)?;
        let index = OffsetIndex::new(&bytes, base_offset);
        let valid = index.iter().take(index.valid_entries(found.len));
        let offsets = valid.take_while(|entry| entry.offset <= time.offset).count();
        let offset = index.prefix(offsets).last();
        Ok(Self { counts: EntryCounts { offsets, times }, offset, time: Some(time) })
    }
}

/// Bypasses the page cache, because the entries that are kept are not written again.
fn read_index(segment: &Segment, kind: FileKind) -> io::Result<Vec<u8>> {
    let file = segment.files.open(kind)?;
    bypass_cache(file.as_ref())?;
    read_index_prefix(file.as_ref(), KEPT_PREFIX_BYTES_MAX)
}

fn truncate_index(segment: &Segment, kind: FileKind, len_bytes: usize) -> io::Result<()> {
    segment.files.open(kind)?.set_len(len_bytes as u64)
}
