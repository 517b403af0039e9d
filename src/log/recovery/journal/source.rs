//! Groups the journal files of a log directory into the sources that are replayed in turn.

use std::io;
use std::path::{Path, PathBuf};

use highwater_env::FileSystem;
use highwater_storage::journal::{
    DeferredJournal, ExistenceMark, JournalDamage, JournalFiles, JournalReader,
};

use super::DirectoryHistory;

/// Files that are read as one journal.
#[derive(Debug, Default)]
pub(super) struct Source {
    pub(super) kind: SourceKind,
    pub(super) paths: Vec<PathBuf>,
    pub(super) marks: Vec<ExistenceMark>,
    /// Has no logs unless an earlier replay has deferred these files.
    pub(super) deferred: DeferredJournal,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) enum SourceKind {
    /// The batches of one log.
    Held,
    /// The journal of an earlier run, which only some logs need.
    Deferred,
    #[default]
    LastRun,
}

impl Source {
    /// Returns the sources, oldest first. Blocks.
    pub(super) fn all(
        files: &dyn FileSystem,
        found: JournalFiles,
        history: &dyn DirectoryHistory,
    ) -> io::Result<Vec<Self>> {
        let JournalFiles { paths, marks, held: found_held, deferred } = found;
        let held = |path| Self { kind: SourceKind::Held, paths: vec![path], ..Self::default() };
        let mut sources: Vec<_> = found_held.into_iter().map(held).collect();
        let mut last_run = Self { paths, marks, ..Self::default() };
        let last_epoch = match deferred.is_empty() {
            true => None,
            false => last_run.broker_epoch(&JournalReader::open(files, &last_run.paths)?),
        };
        for mut deferred in deferred.into_values() {
            let paths = std::mem::take(&mut deferred.paths);
            // The deferral may have been interrupted, and no log has changed since.
            if history.is_last_broker(deferred.broker_epoch)
                || last_epoch == Some(deferred.broker_epoch)
            {
                last_run.paths.extend(paths);
                last_run.deferred = deferred;
            } else {
                sources.push(Self {
                    kind: SourceKind::Deferred,
                    paths,
                    deferred,
                    marks: Vec::new(),
                });
            }
        }
        let is_empty = last_run.paths.is_empty()
            && last_run.marks.is_empty()
            && last_run.deferred.logs.is_empty();
        sources.extend((!is_empty).then_some(last_run));
        Ok(sources)
    }

    /// The epoch of the run that wrote the files, if it is known.
    pub(super) fn broker_epoch(&self, reader: &JournalReader) -> Option<i64> {
        self.marks.iter().map(|mark| mark.broker_epoch).chain(reader.broker_epoch()).max()
    }

    /// Reports a file that is known to have existed, and is missing or erased.
    pub(super) fn lost_file(
        &self,
        directory: &Path,
        reader: &JournalReader,
        history: &dyn DirectoryHistory,
    ) -> Option<JournalDamage> {
        if self.kind == SourceKind::Held {
            return self.paths.iter().find_map(|path| reader.check_file(path.clone(), 0));
        }
        let mut current =
            self.marks.iter().filter(|mark| !history.was_used_since(mark.broker_epoch));
        let marked = current.find_map(|mark| mark.check(directory, reader));
        marked.or_else(|| self.deferred.check(directory, &self.paths))
    }
}
