//! A deferred journal: one that could not be replayed completely because the disk is full.
//!
//! Copying its batches would need space too, so its files are renamed, and an empty file marks each
//! log that still needs them. Such a log is [held] until a startup has replayed them.
//!
//! ```text
//! highwater-journal.deferred.<broker epoch>.<0 or 1>.bytes-<length>
//! highwater-journal.held.<topic id>.<partition>.deferred.<broker epoch>
//! ```

use std::io;
use std::path::{Path, PathBuf};

use highwater_env::{FileSystem, OpenMode};
use highwater_types::{PartitionIndex, TopicId};

use super::held::{self, HeldLogs};
use super::reader::{len_to_record, name_with_len};
use super::{FILE_NAMES, JournalDamage};

const PREFIX: &str = "highwater-journal.deferred.";
const MARK_INFIX: &str = ".deferred.";

#[derive(Debug, Default)]
pub struct DeferredJournal {
    pub broker_epoch: i64,
    pub paths: Vec<PathBuf>,
    /// The logs that lack its batches. The others may have changed since.
    pub logs: HeldLogs,
}

impl DeferredJournal {
    /// Makes `logs` those that lack its batches, durably. Blocks.
    pub fn mark(
        &self,
        files: &dyn FileSystem,
        directory: &Path,
        logs: &HeldLogs,
    ) -> io::Result<()> {
        for log in logs.difference(&self.logs) {
            files.open(&self.mark_path(directory, *log), OpenMode::CreateOrTruncate)?;
        }
        for log in self.logs.difference(logs) {
            files.remove_file(&self.mark_path(directory, *log))?;
        }
        if *logs == self.logs { Ok(()) } else { files.sync_dir(directory) }
    }

    /// Renames the files of the journal among `paths`, once its logs are marked. Blocks.
    pub fn take_over(
        &self,
        files: &dyn FileSystem,
        directory: &Path,
        paths: &[PathBuf],
    ) -> io::Result<()> {
        for (slot, name) in FILE_NAMES.into_iter().enumerate() {
            let path = directory.join(name);
            if paths.contains(&path) {
                let len_bytes = len_to_record(files, &path)?;
                let name = name_with_len(&self.file_name(slot), len_bytes);
                files.rename(&path, &directory.join(name))?;
            }
        }
        files.sync_dir(directory)
    }

    /// Reports the journal as missing if logs need it and `paths` is empty.
    pub fn check(&self, directory: &Path, paths: &[PathBuf]) -> Option<JournalDamage> {
        let is_missing = paths.is_empty() && !self.logs.is_empty();
        is_missing.then(|| JournalDamage::Missing { path: directory.join(self.file_name(0)) })
    }

    /// Returns the broker epoch, if `name` is that of a journal file.
    pub(super) fn parse_file(name: &str) -> Option<i64> {
        name.strip_prefix(PREFIX)?.split_once('.')?.0.parse().ok()
    }

    /// Returns the broker epoch, if the name of a held file is that of a mark.
    pub(super) fn parse_mark(name: &str) -> Option<i64> {
        name.rsplit_once(MARK_INFIX)?.1.parse().ok()
    }

    fn file_name(&self, slot: usize) -> String {
        format!("{PREFIX}{}.{slot}", self.broker_epoch)
    }

    fn mark_path(&self, directory: &Path, (topic, index): (TopicId, PartitionIndex)) -> PathBuf {
        directory.join(format!("{}{topic}.{index}{MARK_INFIX}{}", held::PREFIX, self.broker_epoch))
    }
}
