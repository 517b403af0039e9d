//! `highwater-migrated`: marks the metadata directory of a node whose data has moved to a cluster.
//! A node that started on it would acknowledge writes that never reach that cluster.
//!
//! Only the name counts. The content is a note for the operator.

use std::io;
use std::path::Path;

use highwater_env::{FileSystem, write_atomically};
use highwater_storage::OpenDirectoryError;

const FILE_NAME: &str = "highwater-migrated";
const NOTE: &str = "`highwater cluster migrate` has moved this node's data to a cluster.\n";

/// Blocks.
pub fn mark(files: &dyn FileSystem, directory: &Path) -> io::Result<()> {
    write_atomically(files, &directory.join(FILE_NAME), NOTE.as_bytes())
}

/// Fails if the directory has the mark. Blocks.
pub(super) fn reject(files: &dyn FileSystem, directory: &Path) -> Result<(), OpenDirectoryError> {
    let mark = directory.join(FILE_NAME);
    // An unreadable directory is reported when it is inspected.
    let Ok(Some(_)) = files.stat(&mark) else { return Ok(()) };
    let reason = format!(
        "its data was migrated, and it belongs to a cluster now, which would never get this node's \
         writes. Use the cluster's brokers. To give up the cluster and all that was written to it, \
         delete {}",
        mark.display()
    );
    Err(OpenDirectoryError::CannotServe { path: directory.to_owned(), reason })
}
