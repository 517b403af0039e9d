//! Completes the directory of a log that only the journal had made durable.
//!
//! Such a log is not in the partition manifest, and the journal has its first batch. A power
//! failure may have left any part of its directory, or nothing.

use std::io;
use std::path::Path;

use highwater_env::{FileSystem, OpenMode, write_atomically};
use highwater_records::format::{leader_epochs, partition_metadata};
use highwater_storage::manifest::Manifest;
use highwater_storage::new_logs;
use highwater_types::{Offset, TopicId};

use super::StoredJournal;
use crate::recovery::partition_directory::{create_empty_segment, segment_bases, topic_id_in};
use crate::recovery::recover_segment::bypass_cache;
use crate::write::append::{LEADER_EPOCH_CHECKPOINT, PARTITION_METADATA};

/// Lists the new logs that have lost their segment although the machine has not rebooted. They then
/// stay offline, and no replay creates them from what the journal happens to have. Blocks.
pub(super) fn list_removed(journal: &StoredJournal<'_>) -> io::Result<()> {
    let StoredJournal { files, directory, history } = *journal;
    let created = new_logs::read(files, directory)?;
    if created.is_empty() {
        return Ok(());
    }
    let manifest = Manifest::load(files, directory)?;
    for (name, topic) in &created {
        // Either list can still have a deleted topic of this name.
        if manifest.topic_of(name) == Some(*topic) || !history.is_assigned(name, *topic) {
            continue;
        }
        let segments = segment_bases(files.as_ref(), &directory.join(name.to_string()));
        if !segments.is_ok_and(|segments| !segments.is_empty()) {
            super::list(&manifest, *topic, name)?;
        }
    }
    manifest.sync()
}

/// The directory of such a log. All methods block.
pub(super) struct NewLog<'a> {
    pub(super) files: &'a dyn FileSystem,
    pub(super) directory: &'a Path,
    pub(super) topic: TopicId,
}

impl NewLog<'_> {
    /// True if the directory lacks its segment or its identity, as after a power failure.
    pub(super) fn is_incomplete(&self) -> io::Result<bool> {
        match topic_id_in(self.files, self.directory)? {
            Some(topic) if topic != self.topic => Ok(false),
            Some(_) => Ok(segment_bases(self.files, self.directory)?.is_empty()),
            // The broker creates no links, and the target of this one may be absent.
            None => Ok(self.files.link_target(self.directory)?.is_none()),
        }
    }

    /// Creates the directory and the first segment, where they are missing.
    pub(super) fn create(&self) -> io::Result<()> {
        self.files.create_dir_all(self.directory)?;
        if segment_bases(self.files, self.directory)?.is_empty() {
            create_empty_segment(self.files, self.directory, Offset::ZERO)?;
        }
        Ok(())
    }

    /// Makes an existing directory durable, with its identity.
    pub(super) fn persist(&self) -> io::Result<()> {
        let checkpoint = self.directory.join(LEADER_EPOCH_CHECKPOINT);
        let epochs = self.read_from_disk(&checkpoint)?;
        if epochs.is_some_and(|bytes| leader_epochs::decode(&bytes).is_err()) {
            // Recovery rebuilds it from the batches.
            self.files.remove_file(&checkpoint)?;
        }
        let metadata = self.directory.join(PARTITION_METADATA);
        let identity = self.read_from_disk(&metadata)?;
        if identity.is_none_or(|bytes| partition_metadata::decode(&bytes).is_err()) {
            write_atomically(self.files, &metadata, &partition_metadata::encode(self.topic))?;
        }
        self.files.sync_dir(self.directory)?;
        self.directory.parent().map_or(Ok(()), |parent| self.files.sync_dir(parent))
    }

    /// Syncs a file before it is read. Returns `None` if it does not exist.
    fn read_from_disk(&self, path: &Path) -> io::Result<Option<Vec<u8>>> {
        match self.files.open(path, OpenMode::ReadOnly) {
            Ok(file) => bypass_cache(file.as_ref()).and_then(|()| file.read_all()).map(Some),
            Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(None),
            Err(error) => Err(error),
        }
    }
}
