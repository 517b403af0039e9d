//! Loads `__cluster_metadata-0`: the latest snapshot, then the log after it.
//!
//! Nothing is changed on disk. A torn last append is treated as never written (see `walk`).
//! Any other corruption makes the directory unusable until it is repaired, because acknowledged
//! changes would be lost.

use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use highwater_env::{File, FileSystem, OpenMode, SEGMENT_FILE_BYTES_MAX};
use highwater_observe::warn;
use highwater_records::format::leader_epochs::EpochStart;
use highwater_records::scan::StoredBatch;
use highwater_records::scan::resync::examine;
use highwater_storage::{CleanShutdown, boot_mark};
use highwater_types::{LeaderEpoch, Offset};

use super::file_names::{FileKind, SnapshotId, segment};
use super::walk::{
    InvalidTail, Verdict, WalkError, follows_clean_shutdown, is_last_append, lacks_clean_shutdown,
    walk,
};
use super::{quorum_state, snapshot, synced_offset};
use crate::apply::Replay;
use crate::image::{Image, QuorumState};

/// The end of every error message about corruption.
const REMEDY: &str = "nothing was changed: restore it from a backup, or run `highwater repair`";

#[derive(Debug, thiserror::Error)]
pub enum LoadError {
    #[error("{} cannot be read: {source}", .path.display())]
    Io { path: PathBuf, source: io::Error },
    /// The files are inconsistent or not supported by this release.
    #[error("{}: {reason}", .path.display())]
    Unusable {
        path: PathBuf,
        /// The cause and the remedy.
        reason: String,
    },
}

/// The last segment, which receives appends.
#[derive(Debug)]
pub struct ActiveSegment {
    pub base: Offset,
    /// The segment file, open for reading.
    pub file: Arc<dyn File>,
    /// The length of the valid batches. Anything after them is truncated.
    pub good_bytes: u64,
}

#[derive(Debug)]
pub struct LoadedLog {
    /// The state at the end of the log.
    pub image: Image,
    /// The highest leader epoch in the log, the snapshot and `quorum-state`.
    pub last_epoch: LeaderEpoch,
    pub epochs: Vec<EpochStart>,
    pub snapshot: Option<SnapshotId>,
    /// `None` if there is no segment, or none that reaches the snapshot.
    pub active: Option<ActiveSegment>,
    /// A metadata transaction was begun and never ended.
    pub transaction_open: bool,
    pub bytes_since_snapshot: u64,
    /// The log after the snapshot has a record that Kafka would replay incorrectly.
    pub misleads_kafka: bool,
}

/// Loads the metadata log in `directory`. A missing or empty directory gives an empty image.
pub fn load(
    files: &dyn FileSystem,
    directory: &Path,
    cluster_id: &str,
) -> Result<LoadedLog, LoadError> {
    load_files(
        files,
        directory,
        cluster_id,
        &LogFiles::list(files, directory)?,
        PreviousRun::Unknown,
    )
}

/// Like [`load`], for a node that is about to append. Also checks the log against the clean
/// shutdown marker. Without a marker, reads from disk rather than from the page cache.
pub fn load_for_startup(
    files: &dyn FileSystem,
    directory: &Path,
    cluster_id: &str,
) -> Result<LoadedLog, LoadError> {
    let names = LogFiles::list(files, directory)?;
    let previous_run = match clean_shutdown(files, directory)? {
        Some(marker) => PreviousRun::Clean(marker),
        None if directory.parent().is_some_and(|root| boot_mark::is_current(files, root)) => {
            PreviousRun::Killed
        }
        None => PreviousRun::Unknown,
    };
    if !matches!(previous_run, PreviousRun::Clean(_)) {
        // After a failed fsync, Linux keeps the pages that it could not write and marks them clean.
        // Drop two segments, because the last may be the empty result of a failed roll.
        for base in names.segments.iter().rev().take(2) {
            let path = directory.join(segment(*base));
            let opened = files.open(&path, OpenMode::ReadOnly);
            let dropped = opened.and_then(|file| file.sync().and(file.drop_cache()));
            dropped.map_err(|source| LoadError::Io { path, source })?;
        }
    }
    let loaded = load_files(files, directory, cluster_id, &names, previous_run)?;
    let synced = synced_offset::read(files, directory)
        .map_err(|source| LoadError::Io { path: directory.to_owned(), source })?;
    let end = loaded.image.end_offset;
    if end < synced {
        let reason =
            format!("the log ends at offset {end} but was synced up to offset {synced}; {REMEDY}");
        return Err(LoadError::Unusable { path: directory.to_owned(), reason });
    }
    Ok(loaded)
}

/// What is known about how the previous run ended.
#[derive(Clone, Copy, Debug)]
enum PreviousRun {
    Clean(CleanShutdown),
    /// The process crashed, but there was no reboot or failed fsync, so no write is missing.
    Killed,
    Unknown,
}

/// Reads the clean shutdown marker of the enclosing log directory.
pub(super) fn clean_shutdown(
    files: &dyn FileSystem,
    directory: &Path,
) -> Result<Option<CleanShutdown>, LoadError> {
    let marker = read(files, &directory.with_file_name(CleanShutdown::FILE_NAME))?;
    Ok(marker.map(|bytes| CleanShutdown::decode(&bytes)))
}

pub(super) fn load_snapshot(
    files: &dyn FileSystem,
    directory: &Path,
    cluster_id: &str,
    names: &LogFiles,
) -> Result<LoadedLog, LoadError> {
    let names = LogFiles { segments: Vec::new(), snapshots: names.snapshots.clone() };
    load_files(files, directory, cluster_id, &names, PreviousRun::Unknown)
}

fn load_files(
    files: &dyn FileSystem,
    directory: &Path,
    cluster_id: &str,
    names: &LogFiles,
    previous_run: PreviousRun,
) -> Result<LoadedLog, LoadError> {
    let quorum_file = read(files, &directory.join(quorum_state::FILE_NAME))?;
    let quorum = quorum_file.and_then(|bytes| quorum_state::decode(&bytes));
    let (epoch, electors) =
        quorum.map_or((LeaderEpoch::new(0), Vec::new()), |q| (q.epoch, q.voters));
    let image = Image {
        cluster_id: cluster_id.to_owned(),
        quorum: Arc::new(QuorumState { electors, ..QuorumState::default() }),
        ..Image::default()
    };
    let mut reader = LogReader::new(Replay::new(image), epoch);
    if let Some(id) = names.snapshots.last() {
        reader.snapshot(files, directory, *id)?;
    }
    reader.segments(files, directory, &names.segments)?;
    let tail = reader.tail.take();
    let loaded = reader.finish(directory)?;
    match (previous_run, &tail) {
        (PreviousRun::Clean(marker), tail) => {
            check_clean_shutdown(directory, &loaded.image, tail.as_ref(), marker)?;
        }
        (PreviousRun::Killed, Some(tail)) if tail.bad.hides_valid_data() => {
            return Err(damaged(tail, "valid batches follow"));
        }
        (PreviousRun::Killed | PreviousRun::Unknown, _) => {}
    }
    if let Some(InvalidTail { path, bad, damage }) = tail {
        warn!(
            file = %path.display(), position = bad.bytes.start, damage,
            "the metadata log has a torn tail; startup truncates it and saves a copy"
        );
    }
    Ok(loaded)
}

/// After a clean shutdown the log has no torn tail and must contain the shutdown records.
fn check_clean_shutdown(
    directory: &Path,
    image: &Image,
    tail: Option<&InvalidTail>,
    marker: CleanShutdown,
) -> Result<(), LoadError> {
    if let Some(tail) = tail.filter(|tail| !follows_clean_shutdown(tail, image, marker)) {
        return Err(damaged(tail, "the node was shut down cleanly"));
    }
    if lacks_clean_shutdown(image, marker) {
        let reason = format!(
            "the log ends at offset {}, before the records of the clean shutdown; {REMEDY}",
            image.end_offset
        );
        return Err(LoadError::Unusable { path: directory.to_owned(), reason });
    }
    Ok(())
}

fn damaged(InvalidTail { path, bad, damage }: &InvalidTail, although: &str) -> LoadError {
    let position = bad.bytes.start;
    let reason = format!("damaged at byte {position} ({damage}) although {although}; {REMEDY}");
    LoadError::Unusable { path: path.clone(), reason }
}

/// The segments and snapshots in the directory, in ascending order.
#[derive(Debug, Default)]
pub(super) struct LogFiles {
    pub(super) segments: Vec<Offset>,
    pub(super) snapshots: Vec<SnapshotId>,
}

impl LogFiles {
    pub(super) fn list(files: &dyn FileSystem, directory: &Path) -> Result<Self, LoadError> {
        let mut names = Self::default();
        let entries = match files.list(directory) {
            Err(e) if e.kind() == io::ErrorKind::NotFound => Vec::new(),
            listed => {
                listed.map_err(|source| LoadError::Io { path: directory.to_owned(), source })?
            }
        };
        for entry in entries {
            match FileKind::parse(&entry.name) {
                FileKind::Segment(base) => names.segments.push(base),
                FileKind::Snapshot(id) => names.snapshots.push(id),
                FileKind::SegmentSidecar(_) | FileKind::Leftover | FileKind::Other => {}
            }
        }
        names.segments.sort();
        names.snapshots.sort();
        Ok(names)
    }
}

#[derive(Debug)]
struct LogReader {
    replay: Replay,
    snapshot: Option<SnapshotId>,
    /// Records below this offset are already in the snapshot.
    snapshot_end: Offset,
    next_offset: Offset,
    last_epoch: LeaderEpoch,
    quorum_epoch: LeaderEpoch,
    epochs: Vec<EpochStart>,
    active: Option<ActiveSegment>,
    bytes_since_snapshot: u64,
    /// The invalid bytes after the valid batches of the last segment.
    tail: Option<InvalidTail>,
}

impl LogReader {
    fn new(replay: Replay, quorum_epoch: LeaderEpoch) -> Self {
        Self {
            replay,
            snapshot: None,
            snapshot_end: Offset::ZERO,
            next_offset: Offset::ZERO,
            last_epoch: LeaderEpoch::new(0),
            quorum_epoch,
            epochs: Vec::new(),
            active: None,
            bytes_since_snapshot: 0,
            tail: None,
        }
    }

    fn snapshot(
        &mut self,
        files: &dyn FileSystem,
        directory: &Path,
        id: SnapshotId,
    ) -> Result<(), LoadError> {
        let path = directory.join(id.file_name());
        let bytes = read(files, &path)?.unwrap_or_default();
        snapshot::replay(&bytes, &mut self.replay).map_err(|reason| {
            let advice =
                "restore the file from a backup, or, if a newer Kafka wrote it, start that release";
            LoadError::Unusable { path, reason: format!("{reason}; {advice}") }
        })?;
        self.snapshot = Some(id);
        self.snapshot_end = id.end;
        self.last_epoch = id.epoch;
        Ok(())
    }

    fn segments(
        &mut self,
        files: &dyn FileSystem,
        directory: &Path,
        bases: &[Offset],
    ) -> Result<(), LoadError> {
        let Some(first) = bases.first() else {
            return Ok(());
        };
        if *first > self.snapshot_end {
            let reason = format!(
                "the log starts at offset {first} but the newest snapshot ends at {}: the files in between are missing; {REMEDY}",
                self.snapshot_end
            );
            return Err(LoadError::Unusable { path: directory.to_owned(), reason });
        }
        // Epochs below the snapshot may be lower than the snapshot's.
        let snapshot_epoch = std::mem::replace(&mut self.last_epoch, LeaderEpoch::new(0));
        self.next_offset = *first;
        for base in bases {
            self.segment(files, &directory.join(segment(*base)), *base)?;
        }
        self.last_epoch = self.last_epoch.max(snapshot_epoch);
        Ok(())
    }

    fn segment(
        &mut self,
        files: &dyn FileSystem,
        path: &Path,
        base: Offset,
    ) -> Result<(), LoadError> {
        let io = |source| LoadError::Io { path: path.to_owned(), source };
        let file = files.open(path, OpenMode::ReadOnly).map_err(io)?;
        let is_inside =
            base < self.next_offset || (base == self.next_offset && self.tail.is_some());
        if is_inside && file.len().map_err(io)? == 0 {
            // A roll failed, and appends continued in the previous segment.
            return Ok(());
        }
        if let Some(tail) = &self.tail {
            return Err(damaged(tail, "more of the log follows"));
        }
        if base != self.next_offset {
            let reason = format!(
                "the segment before it ends at offset {}, not here: a segment is missing or damaged; {REMEDY}",
                self.next_offset
            );
            return Err(LoadError::Unusable { path: path.to_owned(), reason });
        }
        let walked = walk(file.as_ref(), |batch| self.batch(batch, path)).map_err(|e| match e {
            WalkError::Io(source) => io(source),
            WalkError::Fatal(e) => e,
        })?;
        if let Some(damage) = walked.damage {
            let rest = walked.valid_bytes..walked.file_bytes;
            let bad = examine(file.as_ref(), rest, self.next_offset).map_err(io)?;
            let tail = InvalidTail { path: path.to_owned(), bad, damage };
            if !is_last_append(file.as_ref(), &tail.bad).map_err(io)? {
                return Err(damaged(&tail, "valid batches follow"));
            }
            self.tail = Some(tail);
        }
        self.active = Some(ActiveSegment { base, file, good_bytes: walked.valid_bytes });
        Ok(())
    }

    fn batch(&mut self, batch: &StoredBatch<'_>, path: &Path) -> Verdict<LoadError> {
        let Some(header) = batch.header() else {
            return Verdict::Damaged(format!("magic {}", batch.magic()));
        };
        if let Err(e) = batch.verify() {
            return Verdict::Damaged(e.to_string());
        }
        let epoch = header.partition_leader_epoch;
        if header.base_offset != self.next_offset || epoch < self.last_epoch {
            let found = header.base_offset;
            return Verdict::Damaged(format!(
                "offset {found} with epoch {epoch} is out of sequence"
            ));
        }
        if header.base_offset >= self.snapshot_end {
            self.replay.set_time(batch.max_timestamp());
            if let Err(reason) = snapshot::replay_batch(batch, &mut self.replay) {
                let reason = format!(
                    "at offset {}: {reason}; if a newer Kafka wrote it, start that release, or restore a backup",
                    self.next_offset
                );
                return Verdict::Fatal(LoadError::Unusable { path: path.to_owned(), reason });
            }
            self.bytes_since_snapshot += batch.bytes().len() as u64;
        }
        if epoch > self.last_epoch {
            self.epochs.push(EpochStart { epoch, start: self.next_offset });
            self.last_epoch = epoch;
        }
        self.next_offset = header.last_offset().plus(1);
        Verdict::Valid
    }

    fn finish(self, directory: &Path) -> Result<LoadedLog, LoadError> {
        let end = self.next_offset.max(self.snapshot_end);
        let transaction_open = self.replay.is_transaction_open();
        let misleads_kafka = self.replay.removed_credential();
        let image = self.replay.finish(end).map_err(|e| LoadError::Unusable {
            path: directory.to_owned(),
            reason: format!("{e}; restore the directory from a backup"),
        })?;
        Ok(LoadedLog {
            image,
            last_epoch: self.last_epoch.max(self.quorum_epoch),
            epochs: self.epochs,
            snapshot: self.snapshot,
            active: if self.next_offset == end { self.active } else { None },
            transaction_open,
            bytes_since_snapshot: self.bytes_since_snapshot,
            misleads_kafka,
        })
    }
}

fn read(files: &dyn FileSystem, path: &Path) -> Result<Option<Vec<u8>>, LoadError> {
    files
        .read_up_to(path, SEGMENT_FILE_BYTES_MAX)
        .map_err(|source| LoadError::Io { path: path.to_owned(), source })
}
