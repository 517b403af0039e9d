//! Finds the files of the journal in a log directory.
//!
//! Existence marks are empty files. They record that a journal file exists and how long it is, so
//! that its loss or truncation is noticed:
//!
//! ```text
//! highwater-journal-exists.v1.<0 or 1>.<broker epoch>.<length>
//! ```
//!
//! A mark is durable only while its file is, begins with a header, and has at least that length.
//! The epoch identifies one that a release without marks has left behind when it deleted the
//! journal.

use std::collections::BTreeMap;
use std::io;
use std::path::{Path, PathBuf};

use highwater_env::{FileSystem, OpenMode};

use super::{DeferredJournal, FILE_NAMES, JournalDamage, JournalReader, held};

/// What earlier runs have left in a log directory.
#[derive(Debug, Default)]
pub struct JournalFiles {
    /// The journal of the last run.
    pub paths: Vec<PathBuf>,
    pub marks: Vec<ExistenceMark>,
    /// The files with held batches, in replay order.
    pub held: Vec<PathBuf>,
    /// By broker epoch.
    pub deferred: BTreeMap<i64, DeferredJournal>,
}

impl JournalFiles {
    /// Blocks.
    pub fn list(files: &dyn FileSystem, directory: &Path) -> io::Result<Self> {
        let mut found = Self::default();
        for entry in files.list(directory)? {
            if entry.name.starts_with("highwater-journal") {
                found.add(&entry.name, directory.join(&entry.name));
            }
        }
        found.paths.sort();
        found.held.sort();
        Ok(found)
    }

    fn add(&mut self, name: &str, path: PathBuf) {
        if FILE_NAMES.contains(&name) {
            self.paths.push(path);
        } else if let Some(broker_epoch) = DeferredJournal::parse_file(name) {
            self.deferred_at(broker_epoch).paths.push(path);
        } else if !name.starts_with(held::PREFIX) {
            self.marks.extend(ExistenceMark::parse(name));
        } else if let Some(broker_epoch) = DeferredJournal::parse_mark(name) {
            self.deferred_at(broker_epoch).logs.extend(held::log_of(&path));
        } else {
            self.held.push(path);
        }
    }

    fn deferred_at(&mut self, broker_epoch: i64) -> &mut DeferredJournal {
        let new = || DeferredJournal { broker_epoch, ..DeferredJournal::default() };
        self.deferred.entry(broker_epoch).or_insert_with(new)
    }
}

const PREFIX: &str = "highwater-journal-exists.v1.";

#[derive(Clone, Debug)]
pub struct ExistenceMark {
    /// The registration of the broker that created the file.
    pub broker_epoch: i64,
    slot: usize,
    len_bytes: u64,
}

impl ExistenceMark {
    pub(super) fn new(slot: usize, broker_epoch: i64, len_bytes: u64) -> Self {
        Self { broker_epoch, slot, len_bytes }
    }

    /// Removes marks durably, which must precede the removal of their files. Blocks.
    pub fn remove(files: &dyn FileSystem, directory: &Path, marks: &[Self]) -> io::Result<()> {
        marks.iter().try_for_each(|mark| files.remove_if_there(&mark.path(directory)))?;
        if marks.is_empty() { Ok(()) } else { files.sync_dir(directory) }
    }

    /// Reports the file if it is not among those of `reader`, or has lost its start or its end.
    pub fn check(&self, directory: &Path, reader: &JournalReader) -> Option<JournalDamage> {
        reader.check_file(self.journal_path(directory), self.len_bytes)
    }

    pub(super) fn journal_path(&self, directory: &Path) -> PathBuf {
        directory.join(FILE_NAMES[self.slot])
    }

    pub(super) fn len_bytes(&self) -> u64 {
        self.len_bytes
    }

    /// The name, the first header and the length of the journal file must be durable. Blocks.
    pub(super) fn write(&self, files: &dyn FileSystem, directory: &Path) -> io::Result<()> {
        files.open(&self.path(directory), OpenMode::CreateOrTruncate)?;
        files.sync_dir(directory)
    }

    /// Records a greater length, which must be durable. May be repeated after an error. Blocks.
    pub(super) fn extend(
        &mut self,
        files: &dyn FileSystem,
        directory: &Path,
        len_bytes: u64,
    ) -> io::Result<()> {
        let extended = Self { len_bytes, ..*self };
        // Of two marks for one file, the stricter one counts, so a failed attempt does no harm.
        extended.write(files, directory)?;
        let replaced = std::mem::replace(self, extended);
        files.remove_if_there(&replaced.path(directory))
    }

    pub(super) fn parse(name: &str) -> Option<Self> {
        let (slot, rest) = name.strip_prefix(PREFIX)?.split_once('.')?;
        let (broker_epoch, len_bytes) = rest.split_once('.')?;
        Some(Self {
            broker_epoch: broker_epoch.parse().ok()?,
            slot: slot.parse().ok().filter(|slot| *slot < FILE_NAMES.len())?,
            len_bytes: len_bytes.parse().ok()?,
        })
    }

    fn path(&self, directory: &Path) -> PathBuf {
        let Self { broker_epoch, slot, len_bytes } = self;
        directory.join(format!("{PREFIX}{slot}.{broker_epoch}.{len_bytes}"))
    }
}
