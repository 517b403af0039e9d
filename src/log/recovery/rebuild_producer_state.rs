//! Rebuilds producer state during recovery, from the newest valid snapshot and the batches after it
//! (Kafka's `UnifiedLog.rebuildProducerState`). Also writes new snapshots and deletes stray ones.

use std::collections::BTreeSet;
use std::io;
use std::path::PathBuf;
use std::sync::Arc;

use highwater_env::{FileSystem, OpenMode};
use highwater_observe::warn;
use highwater_types::{Offset, Timestamp};

use super::loader::{RecoveredSegment, Recovery};
use super::open::{OpenLog, StartMode};
use super::rebuild_checkpoints::StoredSegments;
use crate::producer_state::snapshots::{self, SnapshotBatches};
use crate::producer_state::{ProducerMemory, ProducerState};
use crate::segment::{FileKind, Segment, base_offset_of, file_name};
use crate::write::directory_sync::Unsynced;
use crate::write::interim_snapshot::InterimSnapshots;

impl Recovery<'_> {
    pub(crate) fn producer_state_at_base(
        &mut self,
        base_offset: Offset,
        before: &[Arc<Segment>],
    ) -> io::Result<ProducerState> {
        if let Some((at, producer_state)) = self.carried_state.take_if(|(at, _)| *at == base_offset)
        {
            debug_assert_eq!(at, base_offset);
            return Ok(producer_state);
        }
        self.rebuild_producer_state(
            base_offset,
            before.iter().map(|segment| (segment.as_ref(), segment.sealed_len)),
        )
    }

    pub(crate) fn producer_state_at_end(
        &mut self,
        log_end_offset: Offset,
        stored: &StoredSegments<'_>,
    ) -> io::Result<ProducerState> {
        if let Some((_, producer_state)) =
            self.carried_state.take_if(|(at, _)| *at == log_end_offset)
        {
            return Ok(producer_state);
        }
        self.rebuild_producer_state(log_end_offset, stored.iter())
    }

    /// Loads the newest valid snapshot at or below `at`; returns its offset and its unexpired
    /// producers.
    pub(crate) fn load_snapshot(&mut self, at: Offset) -> io::Result<(Offset, ProducerState)> {
        self.snapshots.load(at, self.env.clock.expiry_time(), self.args.producer_id_expiration_ms)
    }

    /// Loads the newest valid snapshot at or below `at`, and replays the batches in `segments` from
    /// there.
    fn rebuild_producer_state<'s>(
        &mut self,
        at: Offset,
        segments: impl Iterator<Item = (&'s Segment, u64)>,
    ) -> io::Result<ProducerState> {
        let (mut from, mut producer_state) = self.load_snapshot(at)?;
        for (segment, len) in segments {
            from = replay(segment, len, from, at, &mut producer_state)?.max(from);
        }
        producer_state.expire(self.env.clock.expiry_time(), self.args.producer_id_expiration_ms);
        Ok(producer_state)
    }
}

/// Applies the batches of a segment within `from..to`; returns the offset after the last one.
fn replay(
    segment: &Segment,
    len: u64,
    from: Offset,
    to: Offset,
    producer_state: &mut ProducerState,
) -> io::Result<Offset> {
    let mut end = from;
    if len == 0 || from >= to {
        return Ok(end);
    }
    producer_state.note_replay(segment.files.modified()?);
    let mut scan = segment.scan_once(from, len)?;
    while let Some(start) = scan.next()?.filter(|start| start.base_offset < to) {
        let Some(header) = start.header else { continue };
        if start.last_offset < from {
            continue;
        }
        producer_state.apply(&header, start.read_marker(scan.file().as_ref())?);
        end = start.last_offset.plus(1);
    }
    Ok(end)
}

#[derive(Debug)]
pub(crate) struct SnapshotFiles {
    files: Arc<dyn FileSystem>,
    directory: PathBuf,
    offsets: BTreeSet<Offset>,
    memory: Arc<ProducerMemory>,
}

impl SnapshotFiles {
    /// Selects the snapshots among the file `names` of the log that `args` opens.
    pub(crate) fn from_names(names: &BTreeSet<String>, args: &OpenLog) -> Self {
        let is_snapshot =
            |(name, base): &(&String, Offset)| **name == file_name(*base, FileKind::Snapshot);
        let named = names.iter().filter_map(|name| Some((name, base_offset_of(name)?)));
        let offsets = named.filter(is_snapshot).map(|(_, base)| base).collect();
        Self {
            files: Arc::clone(&args.env.files),
            directory: args.directory.clone(),
            offsets,
            memory: Arc::clone(args.tail_pool.producer_memory()),
        }
    }

    pub(crate) fn newest(&self) -> Option<Offset> {
        self.offsets.last().copied()
    }

    /// Loads the newest valid snapshot at or below `at`, and returns its offset and state. Without
    /// one, returns an empty state at offset 0. Corrupt snapshots are deleted.
    pub(crate) fn load(
        &mut self,
        at: Offset,
        now: Timestamp,
        expiration_ms: i64,
    ) -> io::Result<(Offset, ProducerState)> {
        while let Some(&offset) = self.offsets.range(..=at).next_back() {
            let path = self.path(offset);
            let file = self.files.open(&path, OpenMode::ReadOnly)?;
            let mut producers = ProducerState::loading(&self.memory, now);
            match snapshots::read_producer_state(file.as_ref(), &mut producers, now, expiration_ms)?
            {
                Ok(()) => return Ok((offset, producers)),
                Err(damage) => {
                    warn!(file = %path.display(), %damage, "deleting a corrupt producer snapshot; rebuilding producer state from an older one or from the log");
                    self.remove(offset)?;
                }
            }
        }
        Ok((Offset::ZERO, ProducerState::loading(&self.memory, now)))
    }

    /// Writes a snapshot at `at`, unless the log is empty.
    pub(crate) fn write(
        &mut self,
        at: Offset,
        producers: &ProducerState,
        unsynced: &mut Unsynced,
    ) -> io::Result<()> {
        if at == Offset::ZERO {
            return Ok(());
        }
        let file = self.files.open(&self.path(at), OpenMode::CreateOrTruncate)?;
        snapshots::write(file.as_ref(), producers, SnapshotBatches::Newest)?;
        unsynced.files.push(file);
        self.offsets.insert(at);
        Ok(())
    }

    /// Deletes the snapshots beyond the log end offset, and those at no segment's base offset
    /// except the newest.
    fn delete_stray(&mut self, bases: &BTreeSet<Offset>, log_end_offset: Offset) -> io::Result<()> {
        let newest = self.offsets.range(..=log_end_offset).next_back().copied();
        let is_stray = |offset: &&Offset| {
            **offset > log_end_offset || (!bases.contains(offset) && Some(**offset) != newest)
        };
        let stray: Vec<Offset> = self.offsets.iter().filter(is_stray).copied().collect();
        stray.into_iter().try_for_each(|offset| self.remove(offset))
    }

    /// Deletes the snapshots that the log cannot bring up to date, because it starts after them.
    pub(super) fn remove_below(&mut self, first_base: Offset) -> io::Result<()> {
        let outdated: Vec<Offset> = self.offsets.range(..first_base).copied().collect();
        outdated.into_iter().try_for_each(|offset| self.remove(offset))
    }

    pub(crate) fn remove_all(&mut self) -> io::Result<()> {
        std::mem::take(&mut self.offsets).into_iter().try_for_each(|offset| self.remove(offset))
    }

    fn remove(&mut self, offset: Offset) -> io::Result<()> {
        self.offsets.remove(&offset);
        self.files.remove_file(&self.path(offset))
    }

    fn path(&self, offset: Offset) -> PathBuf {
        self.directory.join(file_name(offset, FileKind::Snapshot))
    }
}

impl Recovery<'_> {
    /// Deletes unneeded snapshots. Returns the offset of the snapshot at the end of the log, and
    /// the interim snapshots, which the shutdown deletes.
    pub(super) fn prune_snapshots(
        &mut self,
        mut needed: BTreeSet<Offset>,
        RecoveredSegment { active, log_end_offset, is_in_memory, .. }: &RecoveredSegment,
        resumed_at: Option<Offset>,
    ) -> io::Result<(Option<Offset>, InterimSnapshots)> {
        let base = active.segment.base_offset;
        // Until the recovery point advances, the next recovery needs this snapshot too.
        let resumed_at = resumed_at.filter(|at| (base..*log_end_offset).contains(at));
        needed.extend(resumed_at);
        self.snapshots.delete_stray(&needed, *log_end_offset)?;
        let newest = self.snapshots.newest();
        let (at_end, interim_at) = match is_in_memory {
            // Recovery wrote no snapshot, and an existing one may not have been synced.
            true => (None, newest.filter(|at| *at > base)),
            false => (newest.filter(|at| at == log_end_offset), resumed_at),
        };
        let covered_bytes = if self.args.start == StartMode::Clean { active.position } else { 0 };
        Ok((at_end, InterimSnapshots { offsets: Vec::from_iter(interim_at), covered_bytes }))
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use highwater_env::Disk;
    use highwater_records::builder::{BatchBuilder, BatchTemplate};
    use highwater_types::{ProducerEpoch, ProducerId, Timestamp};

    use super::*;
    use crate::segment::index::{EntryCounts, SegmentIndex};
    use crate::segment::{FileKind, SegmentFiles};

    /// Replays a transactional batch and a commit marker whose value has `marker_value_len` bytes.
    fn first_unstable_after_replay(marker_value_len: usize) -> Option<Offset> {
        let batch = |offset, control, value: &[u8]| {
            let mut batch = BatchBuilder::new(BatchTemplate {
                base_offset: Offset::new(offset),
                transactional: true,
                control,
                producer_id: ProducerId::new(1),
                producer_epoch: ProducerEpoch::new(0),
                ..BatchTemplate::default()
            });
            batch.append(Timestamp::new(1), Some(&[0, 0, 0, 1]), Some(value));
            batch.build().unwrap()
        };
        let log = [batch(0, false, b"data"), batch(1, true, &vec![0; marker_value_len])].concat();
        let directory = tempfile::TempDir::new().unwrap();
        let files = SegmentFiles::new(Arc::new(Disk), directory.path().into(), Offset::ZERO);
        files.create(FileKind::Log).unwrap().write_all_at(&log, 0).unwrap();
        let index = SegmentIndex::new(Offset::ZERO, EntryCounts::default());
        let len = log.len() as u64;
        let segment = Segment::new(Offset::ZERO, Arc::new(files), Arc::new(index), len);
        let mut state = ProducerState::default();
        let end = replay(&segment, len, Offset::ZERO, Offset::new(2), &mut state).unwrap();
        assert_eq!(end, Offset::new(2));
        state.first_unstable_offset()
    }

    #[test]
    fn replay_does_not_read_a_control_batch_that_is_too_large_for_a_marker() {
        assert_eq!(first_unstable_after_replay(6), None);
        assert_eq!(first_unstable_after_replay(3_000), None);
        assert_eq!(first_unstable_after_replay(5_000), Some(Offset::ZERO));
    }
}
