//! Reads the offset checkpoints of the log directories and decides which entries can be trusted.
//!
//! An entry names a partition but no topic id, so it may be left over from a deleted topic of the
//! same name. Highwater removes such an entry before the first append to the new topic. For a
//! broker that does not, a stale entry is detected by the file being older than the topic.

use std::collections::HashMap;
use std::path::Path;

use highwater_env::FileSystem;
use highwater_metadata::Image;
use highwater_storage::checkpoint_file::{decode_offsets, encode_offsets};
use highwater_storage::{Checkpoint, OffsetCheckpoint};
use highwater_types::{Offset, Timestamp, TopicId, TopicPartition};

use super::BackupError;

/// How far a file's modification time can lag the clock: one kernel tick.
const MODIFIED_LAG_MS: i64 = 10;

/// The creation times of the topics in a metadata image.
#[derive(Debug)]
pub(super) struct TopicCreationTimes<'a> {
    pub image: &'a Image,
    pub created: HashMap<TopicId, Timestamp>,
}

/// A checkpoint file with its parsed entries.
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
