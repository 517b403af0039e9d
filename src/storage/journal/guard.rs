//! An empty folder that keeps Kafka from starting on a log directory with a journal.
//!
//! Kafka cannot replay the journal, and after a power failure would serve the logs without the
//! acknowledged records that only the journal has. It refuses to start if a folder is no partition,
//! and prints its name, so the name is the remedy.

use std::io;
use std::path::Path;

use highwater_env::{FileSystem, is_resource_exhausted};

use super::JournalFiles;
use crate::directory_name::JOURNAL_GUARD;

/// Must precede the first batch in a journal file. The caller syncs the directory. Blocks.
pub(super) fn create(files: &dyn FileSystem, directory: &Path) -> io::Result<()> {
    files.create_dir_all(&directory.join(JOURNAL_GUARD))
}

/// Leaves the folder only if batches await their replay. The caller syncs the directory if
/// that must be durable. Blocks.
pub fn update(files: &dyn FileSystem, directory: &Path) -> io::Result<()> {
    let JournalFiles { paths, held, deferred, .. } = JournalFiles::list(files, directory)?;
    if paths.is_empty() && held.is_empty() && deferred.is_empty() {
        return match files.remove_dir_all(&directory.join(JOURNAL_GUARD)) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(()),
            removed => removed,
        };
    }
    // Only the journal of an earlier release can lack it, and a full disk must not stop its replay.
    match create(files, directory) {
        Err(error) if is_resource_exhausted(&error) => Ok(()),
        created => created,
    }
}

/// Blocks.
pub fn exists(files: &dyn FileSystem, directory: &Path) -> io::Result<bool> {
    Ok(files.stat(&directory.join(JOURNAL_GUARD))?.is_some())
}
