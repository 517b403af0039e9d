//! The producer snapshot files of a partition during recovery: loading the newest valid one,
//! writing new ones and deleting stray ones.

use std::collections::BTreeSet;
use std::io;
use std::path::PathBuf;
use std::sync::Arc;

use highwater_env::{FileSystem, OpenMode};
use highwater_observe::warn;
use highwater_types::{Offset, Timestamp};

use super::loader::{RecoveredSegment, Recovery};
use super::open::{OpenLog, StartMode};
use crate::producer_state::snapshots::{self, SnapshotBatches};
use crate::producer_state::{ProducerMemory, ProducerState};
use crate::segment::{FileKind, base_offset_of, file_name};
use crate::write::directory_sync::Unsynced;
use crate::write::interim_snapshot::InterimSnapshots;

/// The snapshot files of one partition during recovery.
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
    pub(crate) fn delete_stray(
        &mut self,
        bases: &BTreeSet<Offset>,
        log_end_offset: Offset,
    ) -> io::Result<()> {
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
