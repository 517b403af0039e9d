//! Empty files that record that a journal file exists, so that its loss is noticed:
//!
//! ```text
//! highwater-journal-exists.v1.<0 or 1>.<broker epoch>
//! ```
//!
//! A mark is durable only while its file is, and begins with a header. The epoch identifies one
//! that a release without marks has left behind when it deleted the journal.

use std::io;
use std::path::{Path, PathBuf};

use highwater_env::{FileSystem, OpenMode};

use super::{FILE_NAMES, JournalDamage, JournalReader};

const PREFIX: &str = "highwater-journal-exists.v1.";

/// The record that a journal file exists.
#[derive(Debug)]
pub struct ExistenceMark {
    /// The registration of the broker that created the file.
    pub broker_epoch: i64,
    slot: usize,
}

impl ExistenceMark {
    pub(super) fn new(slot: usize, broker_epoch: i64) -> Self {
        Self { broker_epoch, slot }
    }

    /// Removes marks durably, which must precede the removal of their files. Blocks.
    pub fn remove(files: &dyn FileSystem, directory: &Path, marks: &[Self]) -> io::Result<()> {
        marks.iter().try_for_each(|mark| files.remove_if_there(&mark.path(directory)))?;
        if marks.is_empty() { Ok(()) } else { files.sync_dir(directory) }
    }

    /// Reports the file if it is not among those of `reader`, or has lost its start.
    pub fn check(&self, directory: &Path, reader: &JournalReader) -> Option<JournalDamage> {
        reader.check_has_header(directory.join(FILE_NAMES[self.slot]))
    }

    /// The name and the first header of the journal file must be durable. Blocks.
    pub(super) fn write(&self, files: &dyn FileSystem, directory: &Path) -> io::Result<()> {
        files.open(&self.path(directory), OpenMode::CreateOrTruncate)?;
        files.sync_dir(directory)
    }

    pub(super) fn parse(name: &str) -> Option<Self> {
        let (slot, broker_epoch) = name.strip_prefix(PREFIX)?.split_once('.')?;
        let slot = slot.parse().ok().filter(|slot| *slot < FILE_NAMES.len())?;
        Some(Self { broker_epoch: broker_epoch.parse().ok()?, slot })
    }

    fn path(&self, directory: &Path) -> PathBuf {
        directory.join(format!("{PREFIX}{}.{}", self.slot, self.broker_epoch))
    }
}
