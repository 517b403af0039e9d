//! `highwater-reserve`: disk space that a log directory sets aside for deleting records.
//!
//! Retention may delete the last records of a log only once a snapshot has the state of their
//! producers. On a full disk that snapshot takes its space from here, and so does the checkpoint of
//! DeleteRecords. The file's content is never read, so it has no version. Kafka ignores it.

use std::io;
use std::path::Path;

use highwater_env::{FileSystem, OpenMode};

const FILE_NAME: &str = "highwater-reserve";
/// Enough for 1,400 producers.
const RESERVE_BYTES: u64 = 64 << 10;
/// The block size of most file systems.
const STEP_BYTES: u64 = 4 << 10;

/// Creates the reserve, or takes back what it has released, if all of that fits. Blocks.
pub fn refill(files: &dyn FileSystem, directory: &Path) -> io::Result<()> {
    let path = directory.join(FILE_NAME);
    let len = files.stat(&path)?.map_or(0, |stat| stat.len_bytes);
    if len >= RESERVE_BYTES {
        return Ok(());
    }
    let file = files.open(&path, OpenMode::CreateOrKeep)?;
    let written = file.write_all_at(&vec![0; (RESERVE_BYTES - len) as usize], len);
    if written.is_err() {
        // The last free bytes are of more use to a checkpoint.
        file.set_len(len)?;
    }
    written
}

/// Frees one block. Returns false if there is none, or if it cannot be freed. Blocks.
pub fn release_block(files: &dyn FileSystem, directory: &Path) -> bool {
    let release = || {
        let file = files.open(&directory.join(FILE_NAME), OpenMode::Existing)?;
        let len = file.len()?;
        file.set_len(len.saturating_sub(STEP_BYTES)).map(|()| len > 0)
    };
    release().unwrap_or(false)
}
