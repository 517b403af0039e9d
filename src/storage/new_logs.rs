//! `highwater-new-logs`: the logs that were created without a sync, and may not be in the manifest
//! yet. It has the manifest's format and purpose.
//!
//! A power failure can keep an entry and lose its directory. So the file counts only while the boot
//! mark is current, and need not be synced.

use std::io;
use std::path::Path;
use std::sync::Arc;

use highwater_env::FileSystem;

use crate::boot_mark;
use crate::manifest::{Entries, Manifest};

const FILE_NAME: &str = "highwater-new-logs";

/// Returns the entries, unless the machine may have rebooted since they were written. Blocks.
pub fn read(files: &Arc<dyn FileSystem>, directory: &Path) -> io::Result<Entries> {
    if !boot_mark::is_current(files.as_ref(), directory) {
        return Ok(Entries::new());
    }
    Ok(Manifest::load_file(files, directory, directory.join(FILE_NAME))?.entries())
}

/// Replaces the list of an earlier run with an empty one. Returns `None` on a system without boot
/// ids, where nothing would read it. Blocks.
pub fn start(files: &Arc<dyn FileSystem>, directory: &Path) -> io::Result<Option<Manifest>> {
    if files.boot_id().is_none() {
        return Ok(None);
    }
    remove(files.as_ref(), directory)?;
    Manifest::load_file(files, directory, directory.join(FILE_NAME)).map(Some)
}

/// Blocks.
pub fn remove(files: &dyn FileSystem, directory: &Path) -> io::Result<()> {
    files.remove_if_there(&directory.join(FILE_NAME))
}
