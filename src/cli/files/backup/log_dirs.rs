//! The log directories of one node, and which entries of their offset checkpoints can be trusted.
//!
//! An entry names a partition but no topic id, so it may be left over from a deleted topic of the
//! same name. Highwater removes such an entry before the first append to the new topic. For a
//! broker that does not, a stale entry is detected by the file being older than the topic.

use std::collections::{BTreeMap, HashMap};
use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use highwater_app::journal::{RegisteredDirectory, find_moved_logs};
use highwater_cli_base::output::joined;
use highwater_env::{EntryKind, FileSystem, LockError};
use highwater_log::StoredJournal;
use highwater_log::compaction::unfinished_round_end;
use highwater_metadata::Image;
use highwater_storage::checkpoint_file::{decode_offsets, encode_offsets};
use highwater_storage::journal::JournalDamage;
use highwater_storage::moved_logs::MovedLogs;
use highwater_storage::{
    Checkpoint, DirectoryName, LOCK_FILE, METADATA_DIRECTORY, MetaProperties, OffsetCheckpoint,
    boot_mark,
};
use highwater_types::{Offset, Timestamp, TopicId, TopicPartition};

use super::BackupError;

#[derive(Debug)]
pub(super) struct LogDirs {
    pub paths: Vec<PathBuf>,
    pub identities: Vec<MetaProperties>,
    pub metadata_index: usize,
}

impl LogDirs {
    /// Reads `meta.properties` from each directory and checks that all belong to the same node.
    pub fn load(files: &dyn FileSystem, paths: Vec<PathBuf>) -> Result<Self, BackupError> {
        let identities: Vec<MetaProperties> =
            paths.iter().map(|path| identity(files, path)).collect::<Result<_, _>>()?;
        let of = |meta: &MetaProperties| (meta.cluster_id.clone(), meta.node_id);
        if let Some(at) = identities.iter().position(|meta| of(meta) != of(&identities[0])) {
            return Err(BackupError::Refused(format!(
                "{} and {} belong to different nodes; back up each node separately",
                paths[0].display(),
                paths[at].display()
            )));
        }
        let mut metadata = None;
        for (at, path) in paths.iter().enumerate() {
            let log = path.join(METADATA_DIRECTORY);
            if metadata.is_none() && files.stat(&log).map_err(BackupError::at(&log))?.is_some() {
                metadata = Some(at);
            }
        }
        let metadata = metadata.ok_or_else(|| {
            BackupError::Refused(format!(
                "{METADATA_DIRECTORY} was not found in {}; add the metadata log directory with \
                 another --data-dir",
                joined(paths.iter().map(|path| path.display()), ", ")
            ))
        })?;
        Ok(Self { paths, identities, metadata_index: metadata })
    }

    /// The `meta.properties` of the directory that holds the metadata log.
    pub fn identity(&self) -> &MetaProperties {
        &self.identities[self.metadata_index]
    }

    pub fn metadata_path(&self) -> PathBuf {
        self.paths[self.metadata_index].join(METADATA_DIRECTORY)
    }

    /// Fails if the broker has registered a log directory that was not specified, because the
    /// archive would lack its records.
    pub fn check_all_specified(&self, image: &Image) -> Result<(), BackupError> {
        let registered = image.brokers.get(&self.identity().node_id);
        let registered = registered.map(|broker| broker.log_dirs.as_slice()).unwrap_or_default();
        let is_specified = |id| self.identities.iter().any(|meta| meta.directory_id == Some(id));
        let missing = registered.iter().filter(|id| !is_specified(**id)).count();
        // A single registered directory must be this one, even if it predates directory ids.
        if missing == 0 || registered.len() == 1 {
            return Ok(());
        }
        Err(BackupError::Refused(format!(
            "the broker has {} log directories, and {missing} of them were not specified; pass \
             one --data-dir for each, or use --config",
            registered.len()
        )))
    }

    /// Blocks.
    pub fn moved_logs(&self, files: &dyn FileSystem, image: &Image) -> MovedLogs {
        let ids = self.identities.iter().map(|identity| identity.directory_id);
        let places = Vec::from_iter(self.paths.iter().map(PathBuf::as_path).zip(ids));
        find_moved_logs(files, &places, image, self.identity().node_id)
    }

    /// Fails if a power failure has left batches that are only in a write-ahead journal, because
    /// the archive holds segments.
    pub fn check_journals_replayed(
        &self,
        files: &Arc<dyn FileSystem>,
        image: &Image,
    ) -> Result<(), BackupError> {
        let moved = &self.moved_logs(files.as_ref(), image);
        for (path, identity) in self.paths.iter().zip(&self.identities) {
            // Without a reboot or a failed sync, the segments have everything.
            let lock = files.probe_lock(&path.join(LOCK_FILE));
            if matches!(lock, Err(LockError::Held { .. }))
                && boot_mark::is_current(files.as_ref(), path)
            {
                continue;
            }
            let MetaProperties { node_id: node, directory_id: id, .. } = *identity;
            let history = &RegisteredDirectory { image, node, id, path, moved };
            let journal = StoredJournal { files, directory: path, history };
            let batches = match journal.count_lacking() {
                // A file that a running broker retires during the read looks damaged.
                Err(error) if JournalDamage::of(&error).is_some() => journal.count_lacking(),
                counted => counted,
            };
            let batches = batches.map_err(BackupError::at(path))?;
            if batches > 0 {
                return Err(BackupError::Refused(format!(
                    "{batches} batches in {} are only in the write-ahead journal, as after a power \
                     failure; start the broker once, and wait until it is ready",
                    path.display()
                )));
            }
        }
        Ok(())
    }

    /// The offsets that the cleaner has reached or is working towards, by partition directory name.
    /// They only increase, so reading them after the logs gives an upper bound on what was
    /// compacted.
    pub fn cleaner_offsets(
        &self,
        files: &dyn FileSystem,
    ) -> Result<BTreeMap<String, Offset>, BackupError> {
        let mut cleaned = BTreeMap::new();
        for root in &self.paths {
            // A round is checkpointed before its mark is removed, so the marks are read first.
            cleaned.extend(unfinished_rounds(files, root).map_err(BackupError::at(root))?);
            let path = root.join(Checkpoint::Cleaner.file_name());
            let bytes = files.read(&path).map_err(BackupError::at(&path))?.unwrap_or_default();
            // The broker also ignores a corrupt checkpoint, and compacts from the log start offset.
            let offsets = decode_offsets(&bytes).unwrap_or_default();
            for (name, offset) in offsets.iter() {
                let highest = cleaned.entry(name.to_string()).or_insert(*offset);
                *highest = (*highest).max(*offset);
            }
        }
        Ok(cleaned)
    }
}

fn identity(files: &dyn FileSystem, directory: &Path) -> Result<MetaProperties, BackupError> {
    let path = directory.join(MetaProperties::FILE_NAME);
    let refuse = |why: &dyn std::fmt::Display| {
        BackupError::Refused(format!("{} is not a log directory: {why}", directory.display()))
    };
    let bytes = match files.read(&path) {
        Err(error) if error.kind() == io::ErrorKind::NotADirectory => return Err(refuse(&error)),
        bytes => bytes.map_err(BackupError::at(&path))?,
    };
    let missing =
        "meta.properties is missing. The backup of a cluster is `highwater cluster export`";
    let bytes = bytes.ok_or_else(|| refuse(&missing))?;
    MetaProperties::decode(&bytes)
        .map_err(|error| BackupError::Refused(format!("{}: {error}", path.display())))
}

/// The ends of the cleaning rounds in `root` that are running or were interrupted.
fn unfinished_rounds(files: &dyn FileSystem, root: &Path) -> io::Result<Vec<(String, Offset)>> {
    let mut ends = Vec::new();
    for entry in files.list(root)? {
        let is_partition = matches!(DirectoryName::parse(&entry.name), DirectoryName::Partition(_));
        if !is_partition || entry.kind != EntryKind::Directory {
            continue;
        }
        match unfinished_round_end(files, &root.join(&entry.name)) {
            // The partition has just been deleted or moved.
            Err(error) if error.kind() == io::ErrorKind::NotFound => {}
            end => ends.extend(end?.map(|end| (entry.name, end))),
        }
    }
    Ok(ends)
}

/// How far a file's modification time can lag the clock: one kernel tick.
const MODIFIED_LAG_MS: i64 = 10;

#[derive(Debug)]
pub(super) struct TopicCreationTimes<'a> {
    pub image: &'a Image,
    pub created: HashMap<TopicId, Timestamp>,
}

#[derive(Debug)]
pub(super) struct CheckpointFile {
    bytes: Vec<u8>,
    /// Empty if the file is corrupt.
    pub entries: OffsetCheckpoint,
    /// The modification times before and after the file was read.
    modified: [Timestamp; 2],
}

impl TopicCreationTimes<'_> {
    fn created(&self, partition: &TopicPartition) -> Option<Timestamp> {
        self.created.get(&self.image.topic(partition.topic.as_str())?.id).copied()
    }
}

impl CheckpointFile {
    /// Returns `None` if the file does not exist.
    pub fn read(
        files: &dyn FileSystem,
        root: &Path,
        kind: Checkpoint,
    ) -> Result<Option<Self>, BackupError> {
        let path = root.join(kind.file_name());
        let stat = || files.stat(&path).map_err(BackupError::at(&path));
        let before = stat()?;
        let bytes = files.read(&path).map_err(BackupError::at(&path))?;
        let (Some(bytes), Some(after)) = (bytes, stat()?) else { return Ok(None) };
        let entries = decode_offsets(&bytes).unwrap_or_default();
        let modified = [before.unwrap_or(after).modified, after.modified];
        Ok(Some(Self { bytes, entries, modified }))
    }

    /// The entries above offset 0 that were certainly written for the current topics.
    pub fn current<'a>(
        &'a self,
        creation_times: &'a TopicCreationTimes<'_>,
    ) -> impl Iterator<Item = (&'a TopicPartition, Offset)> {
        let is_current = |(name, offset): &(&TopicPartition, Offset)| {
            let topic = creation_times.image.topic(name.topic.as_str());
            *offset > Offset::ZERO
                && topic.is_some_and(|topic| topic.partition(name.partition).is_some())
                && creation_times.created(name).is_none_or(|created| created < self.modified[0])
        };
        self.entries.iter().map(|(name, offset)| (name, *offset)).filter(is_current)
    }

    /// The entries that do not certainly belong to a deleted topic.
    pub fn not_stale(&self, creation_times: &TopicCreationTimes<'_>) -> OffsetCheckpoint {
        let modified = self.modified[1].get();
        // Some file systems, and tar, store modification times in whole seconds.
        let latest = modified + if modified % 1000 == 0 { 1000 } else { MODIFIED_LAG_MS };
        let mut entries = self.entries.clone();
        entries.retain(|name, offset| {
            *offset == Offset::ZERO
                || creation_times.created(name).is_none_or(|created| created.get() <= latest)
        });
        entries
    }

    /// Returns the file with these entries. Its bytes are kept if they are its own.
    pub fn encode(self, entries: &OffsetCheckpoint) -> Vec<u8> {
        if *entries == self.entries { self.bytes } else { encode_offsets(entries) }
    }
}
