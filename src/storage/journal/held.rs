//! Held batches: journaled batches whose log was missing or inaccessible when they were replayed.
//!
//! They are copied to files of their own in the journal's format, so that the rest of the journal
//! can be deleted. The partition stays offline until a later startup has replayed them. The names
//! sort in replay order:
//!
//! ```text
//! highwater-journal.held.<topic id>.<partition>.<segment base>.<first position>.bytes-<length>
//! ```
//!
//! A deferred journal is one that could not be replayed completely because the disk is full.
//!
//! Copying its batches would need space too, so its files are renamed, and an empty file marks each
//! log that still needs them. Such a log is held until a startup has replayed them.
//!
//! ```text
//! highwater-journal.deferred.<broker epoch>.<0 or 1>.bytes-<length>
//! highwater-journal.held.<topic id>.<partition>.deferred.<broker epoch>
//! ```

use std::collections::HashSet;
use std::io;
use std::path::{Path, PathBuf};

use highwater_env::{FileSystem, OpenMode};
use highwater_types::{PartitionIndex, TopicId};

use super::format::{
    self, ALIGNMENT, BLOCK_BYTES_MAX, BLOCK_HEADER_LEN, BatchLocation, Generation,
};
use super::reader::{len_to_record, name_with_len};
use super::{FILE_NAMES, JournalDamage, JournalReader, JournaledBatch};
use crate::quarantine;

pub(super) const PREFIX: &str = "highwater-journal.held.";
/// A file has this name until it is complete.
const TEMPORARY: &str = "highwater-journal.tmp";

/// The logs of a directory that have held batches.
pub type HeldLogs = HashSet<(TopicId, PartitionIndex)>;

/// Copies batches of the segment in `first`, each with its position there. The caller syncs the
/// directory. Blocks.
pub fn hold(
    files: &dyn FileSystem,
    directory: &Path,
    reader: &JournalReader,
    first: &BatchLocation<'_>,
    batches: &[(u32, JournaledBatch)],
) -> io::Result<()> {
    let file = files.open(&directory.join(TEMPORARY), OpenMode::CreateOrTruncate)?;
    // The file is never overwritten, so it has no leftover blocks to tell apart.
    let generation = Generation { broker_epoch: 0, number: 0, salt: 0 };
    let mut written = 0;
    let mut write = |block: &mut Vec<u8>| {
        format::seal_block(block, generation);
        block.resize(block.len().next_multiple_of(ALIGNMENT), 0);
        file.write_all_at(block, written)?;
        written += block.len() as u64;
        block.truncate(BLOCK_HEADER_LEN);
        io::Result::Ok(())
    };
    let mut block = vec![0; BLOCK_HEADER_LEN];
    let mut batch = Vec::new();
    for (position, journaled) in batches {
        reader.read(*journaled, &mut batch)?;
        if block.len() + format::entry_len(first, batch.len()) > BLOCK_BYTES_MAX {
            write(&mut block)?;
        }
        format::put_entry(
            &mut block,
            &BatchLocation { position: *position, ..*first },
            [&batch, &[]],
        );
    }
    write(&mut block)?;
    file.sync()?;
    let BatchLocation { topic_id, partition, segment_base, position, .. } = first;
    let name = format!("{PREFIX}{topic_id}.{partition}.{:020}.{position:010}", segment_base.get());
    files.rename(&directory.join(TEMPORARY), &directory.join(name_with_len(&name, written)))
}

/// Returns the files that hold a log, including the marks of a deferred journal.
fn list(files: &dyn FileSystem, directory: &Path) -> io::Result<Vec<PathBuf>> {
    let names = files.list(directory)?.into_iter().map(|entry| entry.name);
    Ok(names.filter(|name| name.starts_with(PREFIX)).map(|name| directory.join(name)).collect())
}

/// Blocks.
pub fn logs(files: &dyn FileSystem, directory: &Path) -> io::Result<HeldLogs> {
    Ok(list(files, directory)?.iter().filter_map(|path| log_of(path)).collect())
}

/// Deletes the held batches of a log. The caller syncs the directory. Blocks.
pub fn discard(
    files: &dyn FileSystem,
    directory: &Path,
    log: (TopicId, PartitionIndex),
) -> io::Result<()> {
    let paths = list(files, directory)?;
    paths
        .iter()
        .filter(|path| log_of(path) == Some(log))
        .try_for_each(|path| files.remove_file(path))
}

/// Takes the held batches of a log out of the journal, and returns the `highwater-cut.*` files that
/// now have them. The caller syncs the directory. Blocks.
pub fn save(
    files: &dyn FileSystem,
    directory: &Path,
    log: (TopicId, PartitionIndex),
) -> io::Result<Vec<PathBuf>> {
    let mut saved = Vec::new();
    for path in list(files, directory)?.iter().filter(|path| log_of(path) == Some(log)) {
        let name = path.file_name().unwrap_or_default().to_string_lossy();
        let target = directory.join(format!("{}{name}", quarantine::PREFIX));
        files.rename(path, &target)?;
        saved.push(target);
    }
    Ok(saved)
}

pub(super) fn log_of(path: &Path) -> Option<(TopicId, PartitionIndex)> {
    let mut fields = path.file_name()?.to_str()?.strip_prefix(PREFIX)?.split('.');
    Some((fields.next()?.parse().ok()?, PartitionIndex::new(fields.next()?.parse().ok()?)))
}

const DEFERRED_PREFIX: &str = "highwater-journal.deferred.";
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
        name.strip_prefix(DEFERRED_PREFIX)?.split_once('.')?.0.parse().ok()
    }

    /// Returns the broker epoch, if the name of a held file is that of a mark.
    pub(super) fn parse_mark(name: &str) -> Option<i64> {
        name.rsplit_once(MARK_INFIX)?.1.parse().ok()
    }

    fn file_name(&self, slot: usize) -> String {
        format!("{DEFERRED_PREFIX}{}.{slot}", self.broker_epoch)
    }

    fn mark_path(&self, directory: &Path, (topic, index): (TopicId, PartitionIndex)) -> PathBuf {
        directory.join(format!("{PREFIX}{topic}.{index}{MARK_INFIX}{}", self.broker_epoch))
    }
}
