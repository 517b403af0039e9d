//! The files of the metadata log, `__cluster_metadata-0`. It has a single writer, and
//! snapshots bound its size.
//!
//! | file | content |
//! |---|---|
//! | `<base>.log` | record batches; see `batches` |
//! | `<end>-<epoch>.checkpoint` | a snapshot of everything below `end`; see `snapshot` |
//! | `quorum-state` | see `quorum_state` |
//! | `highwater-synced-offset` | see `synced_offset` |
//! | `leader-epoch-checkpoint`, `partition.metadata` | as in any partition directory |
//!
//! There are no indexes: Kafka rebuilds them, and Highwater reads the log sequentially. A
//! [`MetadataLog`] belongs to the store that opened it and is used by one thread at a time.

mod batches;
mod file_names;
mod load;
pub mod quorum_state;
pub mod rewind;
pub mod salvage;
mod snapshot;
mod synced_offset;
mod walk;

use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use highwater_env::{FileSystem, OpenMode, is_resource_exhausted, write_atomically};
use highwater_observe::warn;
use highwater_records::format::leader_epochs::{self, EpochStart};
use highwater_records::format::partition_metadata;
use highwater_storage::{boot_mark, quarantine};
use highwater_types::{BrokerId, LeaderEpoch, Offset, Timestamp, Uuid};

pub use self::file_names::SnapshotId;
use self::file_names::{FileKind, segment};
use self::load::LogFiles;
use super::image::Image;
pub use super::records::{ControlRecord, Voter};
pub use batches::BatchWriter;
pub use load::{ActiveSegment, LoadError, LoadedLog, load, load_for_startup};
pub(crate) use snapshot::encode as encode_snapshot;
pub use snapshot::{import, replay as replay_snapshot, replay_batches};

const METADATA_TOPIC_ID: Uuid = Uuid::from_bytes([0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 1]);

/// The segment rolls before it would exceed this size (Kafka's default
/// `metadata.log.segment.bytes`).
const SEGMENT_BYTES_MAX: u64 = 1024 * 1024 * 1024;

/// Space preallocated after the end of the log, so that a topic can still be deleted on a full
/// disk. A clean shutdown releases it.
const PREALLOCATED_BYTES: u64 = 256 << 10;

#[derive(Debug, thiserror::Error)]
pub enum AppendError {
    /// The disk is full or file descriptors are exhausted. The log is unchanged and the append may
    /// be retried.
    #[error("disk full or out of file descriptors: {0}")]
    NoRoom(io::Error),
    /// The state on disk is unknown, so the log must not be used again.
    #[error("{0}")]
    Failed(io::Error),
}

impl AppendError {
    fn of(error: io::Error) -> Self {
        if is_resource_exhausted(&error) { Self::NoRoom(error) } else { Self::Failed(error) }
    }
}

impl From<AppendError> for io::Error {
    fn from(error: AppendError) -> Self {
        match error {
            AppendError::NoRoom(error) | AppendError::Failed(error) => error,
        }
    }
}

/// The metadata log, open for appends in one leader epoch.
#[derive(Debug)]
pub struct MetadataLog {
    files: Arc<dyn FileSystem>,
    directory: PathBuf,
    epoch: LeaderEpoch,
    epochs: Vec<EpochStart>,
    active: ActiveSegment,
    end_offset: Offset,
    last_timestamp: Timestamp,
    bytes_since_snapshot: u64,
    needs_snapshot_for_kafka: bool,
    preallocated_to: u64,
    synced_offset: synced_offset::Recorder,
}

impl MetadataLog {
    /// Opens the log for appends after `loaded`, in `epoch`. Saves and truncates a torn tail, and
    /// creates the first segment if there is none.
    pub fn resume(
        files: Arc<dyn FileSystem>,
        directory: PathBuf,
        loaded: LoadedLog,
        epoch: LeaderEpoch,
    ) -> io::Result<Self> {
        let end = loaded.image.end_offset;
        let active = match loaded.active {
            Some(active) => reopen(files.as_ref(), &directory, active, end)?,
            None => {
                let active = create_segment(files.as_ref(), &directory, end)?;
                // Segments that end below the snapshot are obsolete and would leave a gap.
                loaded
                    .snapshot
                    .map_or(Ok(()), |id| delete_below_snapshot(files.as_ref(), &directory, id))?;
                active
            }
        };
        if active.good_bytes == 0 {
            // A segment's directory entry is synced before its first write, so only an empty
            // segment's entry may be unsynced. Sync the log directory first: if the log survives a
            // crash, `meta.properties` must too.
            directory.parent().map_or(Ok(()), |parent| files.sync_dir(parent))?;
            files.sync_dir(&directory)?;
        }
        Ok(Self {
            files,
            directory,
            epoch,
            epochs: loaded.epochs,
            active,
            end_offset: end,
            last_timestamp: Timestamp::NONE,
            bytes_since_snapshot: loaded.bytes_since_snapshot,
            needs_snapshot_for_kafka: loaded.misleads_kafka,
            preallocated_to: 0,
            synced_offset: synced_offset::Recorder::default(),
        })
    }

    /// Returns a writer for batches at the end of the log, with the timestamp `now`.
    pub fn writer(&self, now: Timestamp) -> BatchWriter {
        BatchWriter::new(self.end_offset, self.epoch, now)
    }

    /// Appends the batches of a [`MetadataLog::writer`] with one write and one fsync.
    pub fn append(&mut self, batches: &BatchWriter, now: Timestamp) -> Result<(), AppendError> {
        let bytes = batches.bytes();
        let written = self.active.good_bytes;
        if written > 0 && written + bytes.len() as u64 > SEGMENT_BYTES_MAX {
            self.roll().map_err(AppendError::of)?;
        }
        self.write(bytes)?;
        self.sync()?;
        self.synced_offset.record(self.files.as_ref(), &self.directory, batches.next_offset());
        if self.epochs.last().is_none_or(|last| last.epoch < self.epoch) {
            self.epochs.push(EpochStart { epoch: self.epoch, start: self.end_offset });
        }
        self.active.good_bytes += bytes.len() as u64;
        self.bytes_since_snapshot += bytes.len() as u64;
        self.end_offset = batches.next_offset();
        self.last_timestamp = now;
        Ok(())
    }

    /// Writes at the end of the segment, truncating a partial write if the disk is full.
    fn write(&mut self, bytes: &[u8]) -> Result<(), AppendError> {
        let at = self.active.good_bytes;
        let written = self.active.file.write_all_at(bytes, at).map_err(AppendError::of);
        if matches!(written, Err(AppendError::NoRoom(_))) {
            self.active.file.set_len(at).map_err(AppendError::Failed)?;
            self.preallocated_to = at;
        }
        written
    }

    /// An fsync that fails with a full disk is retriable if the append can be durably undone,
    /// because nothing then depends on the unwritten pages.
    fn sync(&mut self) -> Result<(), AppendError> {
        let file = &self.active.file;
        let Err(error) = file.sync() else { return Ok(()) };
        // If this fails too, the next startup drops the pages.
        let _ = file.drop_cache();
        let at = self.active.good_bytes;
        if is_resource_exhausted(&error) && file.set_len(at).and_then(|()| file.sync()).is_ok() {
            self.preallocated_to = at;
            return Err(AppendError::NoRoom(error));
        }
        if let Some(log_directory) = self.directory.parent() {
            boot_mark::clear(self.files.as_ref(), log_directory);
        }
        Err(AppendError::Failed(error))
    }

    /// Preallocates space for the next changes, if possible. Best called when no caller waits for
    /// it.
    pub fn preallocate(&mut self) {
        let end = self.active.good_bytes;
        if end + PREALLOCATED_BYTES / 2 > self.preallocated_to {
            // A failure is retried after the next change.
            let reserved = self.active.file.reserve(end, PREALLOCATED_BYTES);
            self.preallocated_to = if reserved.is_ok() { end + PREALLOCATED_BYTES } else { end };
        }
    }

    pub fn release_preallocated(&mut self) -> io::Result<()> {
        if self.preallocated_to > self.active.good_bytes {
            self.active.file.set_len(self.active.good_bytes)?;
            self.preallocated_to = 0;
        }
        Ok(())
    }

    /// Returns the bytes that a replay would read after the latest snapshot.
    pub fn bytes_since_snapshot(&self) -> u64 {
        self.bytes_since_snapshot
    }

    pub(crate) fn epoch(&self) -> LeaderEpoch {
        self.epoch
    }

    /// True if Kafka needs a snapshot to load the correct state. Kafka loses SCRAM credentials when
    /// it replays the removal of another one.
    pub fn needs_snapshot_for_kafka(&self) -> bool {
        self.needs_snapshot_for_kafka
    }

    /// Records that a SCRAM credential was removed; see [`MetadataLog::needs_snapshot_for_kafka`].
    pub(crate) fn require_snapshot_for_kafka(&mut self) {
        self.needs_snapshot_for_kafka = true;
    }

    /// The size of the active segment, which a snapshot that keeps the history does not end.
    pub(crate) fn segment_bytes(&self) -> u64 {
        self.active.good_bytes
    }

    /// Writes a snapshot of `image`, which must cover exactly the whole log. An error changes
    /// nothing.
    pub fn write_snapshot(&mut self, image: &Image, now: Timestamp) -> io::Result<()> {
        let bytes = self.encode_snapshot(image, now);
        write_snapshot_file(self.files.as_ref(), &self.directory, self.snapshot_id(), &bytes)
    }

    fn encode_snapshot(&self, image: &Image, now: Timestamp) -> Vec<u8> {
        assert_eq!(image.end_offset, self.end_offset, "a snapshot covers the whole log");
        snapshot::encode(image, self.epoch, self.last_timestamp, now)
    }

    /// Rolls to a new segment after [`MetadataLog::write_snapshot`] and deletes the files that the
    /// snapshot covers. An error changes nothing.
    pub fn roll_after_snapshot(&mut self) -> io::Result<()> {
        if self.active.base < self.end_offset {
            self.roll()?;
        }
        self.bytes_since_snapshot = 0;
        self.needs_snapshot_for_kafka = false;
        self.epochs = vec![EpochStart { epoch: self.epoch, start: self.end_offset }];
        if let Err(e) =
            delete_below_snapshot(self.files.as_ref(), &self.directory, self.snapshot_id())
        {
            warn!(error = %e, "failed to delete metadata files below the latest snapshot; will retry after the next snapshot");
        }
        Ok(())
    }

    /// The alternative to [`Self::roll_after_snapshot`] for a snapshot that only Kafka needs.
    /// The log and the snapshot that it starts from stay, so that it can still be rewound.
    pub(crate) fn keep_history_after_snapshot(&mut self) {
        self.bytes_since_snapshot = 0;
        self.needs_snapshot_for_kafka = false;
        if let Err(error) = delete_intermediate_snapshots(self.files.as_ref(), &self.directory) {
            warn!(%error, "failed to delete superseded metadata snapshots; will retry after the next snapshot");
        }
    }

    fn snapshot_id(&self) -> SnapshotId {
        SnapshotId { end: self.end_offset, epoch: self.epoch }
    }

    /// Writes the auxiliary files that only Kafka needs.
    pub fn write_auxiliary_files(&self, image: &Image, node_id: BrokerId) -> io::Result<()> {
        let put = |name: &str, bytes: &[u8]| {
            write_atomically(self.files.as_ref(), &self.directory.join(name), bytes)
        };
        put("partition.metadata", &partition_metadata::encode(METADATA_TOPIC_ID))?;
        put("leader-epoch-checkpoint", &leader_epochs::encode(&self.epochs))?;
        let kraft_version = image.quorum.kraft_version;
        put(quorum_state::FILE_NAME, &quorum_state::encode(kraft_version, node_id, self.epoch))
    }

    /// Writes the checkpoint at offset 0 in which Kafka's formatter stores the voters of a dynamic
    /// quorum.
    pub fn write_bootstrap_checkpoint(&self, image: &Image, now: Timestamp) -> io::Result<()> {
        let id = SnapshotId { end: Offset::ZERO, epoch: LeaderEpoch::new(0) };
        let path = self.directory.join(id.file_name());
        if self.files.stat(&path)?.is_some() {
            return Ok(());
        }
        let quorum = Image { quorum: Arc::clone(&image.quorum), ..Image::default() };
        let bytes = snapshot::encode(&quorum, id.epoch, Timestamp::new(0), now);
        write_snapshot_file(self.files.as_ref(), &self.directory, id, &bytes)
    }

    /// True if the log still starts at offset 0, so that a bootstrap checkpoint applies.
    pub fn starts_at_zero(&self) -> bool {
        self.epochs.first().is_some_and(|first| first.start == Offset::ZERO)
    }

    /// Rolls to a new segment. The old one is already synced, because every append is.
    fn roll(&mut self) -> io::Result<()> {
        let next = create_segment(self.files.as_ref(), &self.directory, self.end_offset)?;
        if let Err(error) =
            self.files.sync_dir(&self.directory).and_then(|()| self.release_preallocated())
        {
            // Continue in the old segment. If the empty one cannot be deleted, loading skips it.
            let _ = self.files.remove_file(&self.directory.join(segment(self.end_offset)));
            return Err(error);
        }
        self.active = next;
        Ok(())
    }
}

fn write_snapshot_file(
    files: &dyn FileSystem,
    directory: &Path,
    id: SnapshotId,
    bytes: &[u8],
) -> io::Result<()> {
    let part = directory.join(format!("{}.part", id.file_name()));
    let file = files.open_restricted(&part, OpenMode::CreateOrTruncate)?;
    file.write_all_at(bytes, 0)?;
    file.sync()?;
    files.rename(&part, &directory.join(id.file_name()))?;
    files.sync_dir(directory)
}

/// Opens the last segment for writing, without its torn tail. If it cannot be protected from other
/// users, the log continues in a new segment at `end`, because any change may hold a secret.
fn reopen(
    files: &dyn FileSystem,
    directory: &Path,
    active: ActiveSegment,
    end: Offset,
) -> io::Result<ActiveSegment> {
    let path = directory.join(segment(active.base));
    // Kafka and earlier releases create it readable for everyone.
    match files.open_restricted(&path, OpenMode::Existing) {
        Ok(file) => without_torn_tail(files, &path, ActiveSegment { file, ..active }),
        Err(error) if is_resource_exhausted(&error) => Err(error),
        Err(error) => {
            let file = files.open(&path, OpenMode::Existing)?;
            warn!(file = %path.display(), %error, "cannot remove the access of other users from the metadata segment; continuing in a new one. If the file system has no modes, restrict its mount, because the metadata log holds SCRAM keys");
            without_torn_tail(files, &path, ActiveSegment { file, ..active })?.file.sync()?;
            create_segment(files, directory, end)
        }
    }
}

fn without_torn_tail(
    files: &dyn FileSystem,
    path: &Path,
    active: ActiveSegment,
) -> io::Result<ActiveSegment> {
    let file = &active.file;
    let len = file.len()?;
    if len > active.good_bytes {
        quarantine::save_torn_tail(files, path, active.good_bytes..len);
        file.set_len(active.good_bytes)?;
        // Without this, a power loss could leave batches of the torn append after those of the next
        // one.
        file.sync()?;
    }
    Ok(active)
}

/// Deletes the files that a snapshot covers, oldest first, so that a crash leaves no gap.
fn delete_below_snapshot(
    files: &dyn FileSystem,
    directory: &Path,
    id: SnapshotId,
) -> io::Result<()> {
    let is_obsolete = |name: &String| match FileKind::parse(name) {
        FileKind::Segment(base) | FileKind::SegmentSidecar(base) => base < id.end,
        FileKind::Snapshot(other) => other < id,
        FileKind::Leftover => true,
        FileKind::Other => false,
    };
    let names = files.list(directory)?.into_iter().map(|entry| entry.name);
    let mut obsolete: Vec<String> = names.filter(is_obsolete).collect();
    obsolete.sort();
    obsolete.iter().try_for_each(|name| files.remove_file(&directory.join(name)))
}

/// Deletes the snapshots between the latest one and the oldest from which the log can be replayed.
fn delete_intermediate_snapshots(files: &dyn FileSystem, directory: &Path) -> io::Result<()> {
    let names = LogFiles::list(files, directory).map_err(io::Error::other)?;
    let start = names.segments.first().copied();
    let superseded = names.snapshots.split_last().map_or(&[][..], |(_latest, older)| older);
    let usable = superseded.iter().filter(|id| id.is_replay_base(start));
    usable.skip(1).try_for_each(|id| files.remove_file(&directory.join(id.file_name())))
}

/// Creates an empty segment without syncing the directory.
fn create_segment(
    files: &dyn FileSystem,
    directory: &Path,
    base: Offset,
) -> io::Result<ActiveSegment> {
    files.create_dir_all(directory)?;
    let file = files.open_restricted(&directory.join(segment(base)), OpenMode::CreateOrTruncate)?;
    Ok(ActiveSegment { base, file, good_bytes: 0 })
}
