//! Finds the files of the journal in a log directory.

use std::collections::BTreeMap;
use std::io;
use std::path::{Path, PathBuf};

use highwater_env::FileSystem;

use super::{DeferredJournal, ExistenceMark, FILE_NAMES, held};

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
