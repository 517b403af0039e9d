//! The requests to a `file://` store that do not go through `object_store`.

use std::io;
use std::path::{Path, PathBuf};

use highwater_env::{self as env, DirEntry, Disk, EntryKind, FileSystem};

use super::objects::{Listing, StoreError};

/// Runs `work` on the blocking pool. A folder that does not exist counts as empty.
pub(super) async fn in_directory<T: Default + Send + 'static>(
    directory: PathBuf,
    work: impl FnOnce(&Path) -> io::Result<T> + Send + 'static,
) -> Result<T, StoreError> {
    let work = move || match work(&directory) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(T::default()),
        Err(error) => Err(StoreError::Unavailable(format!("{}: {error}", directory.display()))),
        Ok(result) => Ok(result),
    };
    env::spawn_blocking(work).await.map_err(|_| StoreError::Closed)?
}

/// The crate leaves out an entry that it cannot inspect, which would pass for a lost object.
pub(super) fn list_directory(directory: &Path, folder: &str) -> io::Result<Listing> {
    let mut entries = Disk.list(directory)?;
    entries.sort_unstable_by(|a, b| a.name.cmp(&b.name));
    let mut listing = Listing::default();
    for entry in entries.iter().filter(|entry| !is_staged(entry)) {
        let name = format!("{folder}/{}", entry.name);
        let failed = |error| io::Error::other(format!("{}: {error}", entry.name.escape_debug()));
        if entry.kind == EntryKind::Directory {
            listing.folders.push(name);
        } else if let Some(stat) = Disk.stat(&directory.join(&entry.name)).map_err(failed)? {
            listing.objects.push(name);
            listing.sizes.push(stat.len_bytes);
        }
    }
    Ok(listing)
}

pub(super) fn remove_staged_files(directory: &Path) -> io::Result<()> {
    let entries = Disk.list(directory)?;
    let mut staged = entries.iter().filter(|entry| is_staged(entry));
    staged.try_for_each(|entry| Disk.remove_if_there(&directory.join(&entry.name)))
}

/// `LocalFileSystem` writes an object as `NAME#NUMBER` first.
fn is_staged(entry: &DirEntry) -> bool {
    entry.name.contains('#')
}
