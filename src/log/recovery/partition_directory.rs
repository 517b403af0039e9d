//! Creates and identifies the directory of a partition, through its `partition.metadata` file
//! (Kafka's `PartitionMetadataFile`).
//!
//! At startup Kafka treats a directory without that file as a stray, even if it has records, and
//! refuses to start if the file is malformed. So a new directory is renamed to its final name only
//! once it contains the file; a crash before that leaves a `-delete` directory, which every startup
//! removes. If a killed Kafka or a power failure has left the file missing or torn, it is rewritten
//! when the log is opened.
//!
//! The caller may leave the syncs of a new directory to [`sync_new_log`], if the journal can
//! recreate it until then (`journal::new_log`).

use std::collections::BTreeSet;
use std::io;
use std::path::{Path, PathBuf};

use highwater_env::{DirEntry, EntryKind, FileSystem, OpenMode, is_resource_exhausted};
use highwater_observe::warn;
use highwater_records::format::leader_epochs::{self, EpochStart};
use highwater_records::format::partition_metadata;
use highwater_storage::{DirectoryName, deleted_name};
use highwater_types::{Offset, TopicId, Uuid};

use super::open::OpenLog;
use crate::error::OpenError;
use crate::segment::{FileKind, base_offset_of, file_name};
use crate::write::append::{LEADER_EPOCH_CHECKPOINT, PARTITION_METADATA};
use crate::write::directory_sync::sync_or_drop_cache;
use crate::write::log::Log;

/// The topic id in a directory's `partition.metadata`; `None` if that is missing or invalid.
pub fn topic_id_in(files: &dyn FileSystem, directory: &Path) -> io::Result<Option<TopicId>> {
    let bytes = files.read(&directory.join(PARTITION_METADATA))?;
    Ok(bytes.and_then(|bytes| partition_metadata::decode(&bytes).ok()))
}

/// True unless the directory's `partition.metadata` names another topic. Opening a log rewrites a
/// missing or invalid one.
pub fn is_log_of(files: &dyn FileSystem, directory: &Path, topic: TopicId) -> bool {
    topic_id_in(files, directory).ok().flatten().is_none_or(|found| found == topic)
}

/// When the files of a new partition directory are synced.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum SyncTime {
    BeforeRename,
    /// By [`sync_new_log`].
    Later,
}

pub(crate) struct PartitionDirectory {
    pub(crate) names: BTreeSet<String>,
    pub(crate) is_new: bool,
    /// Its `partition.metadata` exists and has this topic's id.
    pub(crate) has_metadata: bool,
}

impl PartitionDirectory {
    /// Creates the directory if it is missing. Fails if it belongs to another topic.
    pub(crate) fn find_or_create(args: &OpenLog) -> Result<Self, OpenError> {
        let failed = |source| OpenError::Io { directory: args.directory.clone(), source };
        match args.env.files.list(&args.directory) {
            Ok(entries) => Ok(Self {
                names: names_of_files(args, entries)?,
                is_new: false,
                has_metadata: check_topic_id(args)?,
            }),
            Err(error) if error.kind() == io::ErrorKind::NotFound => {
                Self::create(args, SyncTime::BeforeRename)
            }
            Err(error) => Err(failed(error)),
        }
    }

    /// Builds the directory under a temporary name, then renames it.
    pub(crate) fn create(args: &OpenLog, sync: SyncTime) -> Result<Self, OpenError> {
        let files = args.env.files.as_ref();
        let temporary = temporary_path(&args.directory, args.env.random.uuid());
        let created = populate(files, &temporary, args, sync)
            .and_then(|()| files.rename(&temporary, &args.directory));
        if let Err(source) = created {
            // The original error is returned; the next startup removes what is left.
            let _ = files.remove_dir_all(&temporary);
            return Err(OpenError::Io { directory: args.directory.clone(), source });
        }
        let names = BTreeSet::from([PARTITION_METADATA.to_owned()]);
        Ok(Self { names, is_new: true, has_metadata: true })
    }
}

impl Log {
    /// Writes a missing `partition.metadata`. A full disk must not prevent reads, so in that case
    /// the first append retries.
    pub(crate) fn repair_partition_metadata(&mut self) -> io::Result<()> {
        if self.has_metadata {
            return Ok(());
        }
        match self.write_metadata() {
            Ok(()) => {
                warn!(directory = %self.directory.display(), "rewrote a missing or corrupt partition.metadata; Kafka would have treated the partition as a stray");
                Ok(())
            }
            Err(error) if is_resource_exhausted(&error) => {
                warn!(directory = %self.directory.display(), %error, "failed to write partition.metadata: out of disk space or file descriptors; the first append will retry");
                Ok(())
            }
            Err(error) => Err(error),
        }
    }

    pub(crate) fn write_metadata(&mut self) -> io::Result<()> {
        self.sync_new_directory()?;
        self.write_files_atomically(&[(
            PARTITION_METADATA,
            partition_metadata::encode(self.topic_id),
        )])?;
        self.has_metadata = true;
        Ok(())
    }
}

/// Returns the names of the entries. A directory with the name of a segment file is corruption.
fn names_of_files(args: &OpenLog, entries: Vec<DirEntry>) -> Result<BTreeSet<String>, OpenError> {
    let is_misplaced_directory = |entry: &&DirEntry| {
        entry.kind == EntryKind::Directory && base_offset_of(&entry.name).is_some()
    };
    if let Some(entry) = entries.iter().find(is_misplaced_directory) {
        return Err(OpenError::Damaged {
            file: args.directory.join(&entry.name),
            reason: "it is a directory".to_owned(),
        });
    }
    Ok(entries.into_iter().map(|entry| entry.name).collect())
}

/// Writes all files first and syncs them together. With the sync of the parent directory, the first
/// append then waits for two sequential disk flushes instead of four.
fn populate(
    files: &dyn FileSystem,
    temporary: &Path,
    args: &OpenLog,
    sync: SyncTime,
) -> io::Result<()> {
    files.create_dir_all(temporary)?;
    let mut contents = vec![(PARTITION_METADATA, partition_metadata::encode(args.topic_id))];
    if let Some(epoch) = args.leader_epoch {
        let first = EpochStart { epoch, start: Offset::ZERO };
        contents.push((LEADER_EPOCH_CHECKPOINT, leader_epochs::encode(&[first])));
    }
    let write = |(name, bytes): &(&str, Vec<u8>)| {
        let file = files.open(&temporary.join(name), OpenMode::CreateOrTruncate)?;
        file.write_all_at(bytes, 0)?;
        Ok(file)
    };
    let written = contents.iter().map(write).collect::<io::Result<Vec<_>>>()?;
    // As in Kafka, a log always has a segment, so a directory without one has lost files.
    create_empty_segment(files, temporary, args.log_start)?;
    if sync == SyncTime::Later {
        return Ok(());
    }
    written.iter().for_each(|file| file.begin_sync());
    written.iter().try_for_each(|file| file.sync())?;
    files.sync_dir(temporary)
}

/// Syncs what [`Log::create_unsynced`] has written to `directory`; the caller syncs its parent. A
/// lack of file descriptors or disk space may be retried. Blocks.
pub fn sync_new_log(files: &dyn FileSystem, directory: &Path) -> io::Result<()> {
    let mut written = Vec::new();
    for name in [PARTITION_METADATA, LEADER_EPOCH_CHECKPOINT] {
        match files.open(&directory.join(name), OpenMode::ReadOnly) {
            Ok(file) => written.push(file),
            // A file that is gone has nothing to sync.
            Err(error) if error.kind() == io::ErrorKind::NotFound => {}
            Err(error) => return Err(error),
        }
    }
    written.iter().for_each(|file| file.begin_sync());
    for file in written {
        // Not to be mistaken for an error that may be retried.
        sync_or_drop_cache(file.as_ref()).map_err(io::Error::other)?;
    }
    files.sync_dir(directory)
}

/// Creates the `.log` file of a segment; the caller syncs the directory.
pub fn create_empty_segment(
    files: &dyn FileSystem,
    directory: &Path,
    base_offset: Offset,
) -> io::Result<()> {
    files
        .open(&directory.join(file_name(base_offset, FileKind::Log)), OpenMode::CreateOrKeep)
        .map(drop)
}

/// Returns the base offset and path of each `.log` file in a partition directory, in order. Blocks.
pub fn segment_bases(
    files: &dyn FileSystem,
    directory: &Path,
) -> io::Result<Vec<(Offset, PathBuf)>> {
    let segment = |entry: DirEntry| {
        let is_log = |base_offset: &Offset| entry.name == file_name(*base_offset, FileKind::Log);
        Some((base_offset_of(&entry.name).filter(is_log)?, directory.join(&entry.name)))
    };
    let mut segments: Vec<_> = files.list(directory)?.into_iter().filter_map(segment).collect();
    segments.sort_unstable();
    Ok(segments)
}

/// Deletes the files of a log and nothing else. `partition.metadata` is deleted last, so that the
/// remains of an interrupted deletion are not mistaken for another topic's log. Blocks.
pub fn remove_log_files(files: &dyn FileSystem, directory: &Path) -> io::Result<()> {
    for entry in files.list(directory)? {
        if base_offset_of(&entry.name).is_some() || entry.name == LEADER_EPOCH_CHECKPOINT {
            files.remove_if_there(&directory.join(entry.name))?;
        }
    }
    files.sync_dir(directory)?;
    files.remove_if_there(&directory.join(PARTITION_METADATA))
}

fn temporary_path(directory: &Path, id: Uuid) -> PathBuf {
    let name = directory.file_name().unwrap_or_default().to_string_lossy();
    match DirectoryName::parse(&name).partition() {
        Some(partition) => directory.with_file_name(deleted_name(&partition, id)),
        // With any other name the parent is not a log directory, and is never scanned for
        // partitions.
        None => directory.with_file_name(format!("{name}.{id}-delete")),
    }
}

/// True if `partition.metadata` exists and is valid. Fails if it has another topic's id.
fn check_topic_id(args: &OpenLog) -> Result<bool, OpenError> {
    let file = args.directory.join(PARTITION_METADATA);
    let io = |source| OpenError::Io { directory: args.directory.clone(), source };
    let Some(bytes) = args.env.files.read(&file).map_err(io)? else { return Ok(false) };
    match partition_metadata::decode(&bytes) {
        Ok(id) if id == args.topic_id => Ok(true),
        Ok(found) => Err(OpenError::OtherTopic { directory: args.directory.clone(), found }),
        Err(damage) => {
            warn!(file = %file.display(), %damage, "corrupt partition.metadata; treating it as missing");
            Ok(false)
        }
    }
}
