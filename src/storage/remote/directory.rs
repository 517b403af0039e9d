//! A `file://` store: the requests that do not go through `object_store`, and the guard that fails
//! all requests while its volume is not mounted.
//!
//! An empty mount point accepts writes, which vanish when the volume returns, and reports every
//! object as missing. So once the marker has been seen, it must exist before and after each
//! request.

use std::io;
use std::ops::Range;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use bytes::Bytes;
use highwater_env::{self as env, DirEntry, Disk, EntryKind, FileSystem};

use super::objects::{Listing, MARKER, Objects, Request, StoreError, Upload};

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

/// A store, or an upload to it.
#[derive(Debug)]
pub(super) struct Mounted<T> {
    inner: T,
    volume: Arc<Volume>,
}

#[derive(Debug)]
struct Volume {
    marker: PathBuf,
    has_had_marker: AtomicBool,
}

impl<T> Mounted<T> {
    pub(super) fn new(inner: T, root: &Path) -> Self {
        let volume = Volume { marker: root.join(MARKER), has_had_marker: false.into() };
        Self { inner, volume: Arc::new(volume) }
    }
}

impl Volume {
    fn guard<T: Send + 'static>(self: &Arc<Self>, request: Request<T>) -> Request<T> {
        let volume = Arc::clone(self);
        Box::pin(async move {
            Arc::clone(&volume).check().await?;
            let result = request.await;
            volume.check().await.and(result)
        })
    }

    async fn check(self: Arc<Self>) -> Result<(), StoreError> {
        let check = move || {
            // Read first, because a concurrent request may be creating the marker.
            let is_required = self.has_had_marker.load(Ordering::Acquire);
            if matches!(Disk.stat(&self.marker), Ok(Some(_))) {
                self.has_had_marker.store(true, Ordering::Release);
            } else if is_required {
                let text = format!("{} is gone; is its volume mounted?", self.marker.display());
                return Err(StoreError::Unavailable(text));
            }
            Ok(())
        };
        env::spawn_blocking(check).await.map_err(|_| StoreError::Closed)?
    }
}

impl<T: Objects> Objects for Mounted<T> {
    fn put(&self, name: &str, bytes: Bytes) -> Request<()> {
        self.volume.guard(self.inner.put(name, bytes))
    }

    fn begin_upload(&self, name: &str) -> Request<Box<dyn Upload>> {
        let begun = self.inner.begin_upload(name);
        let volume = Arc::clone(&self.volume);
        self.volume
            .guard(Box::pin(async { Ok(Box::new(Mounted { inner: begun.await?, volume }) as _) }))
    }

    fn get(&self, name: &str, range: Range<u64>) -> Request<Bytes> {
        self.volume.guard(self.inner.get(name, range))
    }

    fn list(&self, folder: &str) -> Request<Listing> {
        self.volume.guard(self.inner.list(folder))
    }

    fn delete(&self, names: &[String]) -> Request<()> {
        self.volume.guard(self.inner.delete(names))
    }

    fn remove_unfinished(&self, folder: &str) -> Request<()> {
        self.volume.guard(self.inner.remove_unfinished(folder))
    }
}

impl Upload for Mounted<Box<dyn Upload>> {
    fn put_part(&mut self, bytes: Bytes) -> Request<()> {
        self.inner.put_part(bytes)
    }

    fn complete(self: Box<Self>) -> Request<()> {
        self.volume.guard(self.inner.complete())
    }

    fn abort(self: Box<Self>) -> Request<()> {
        self.inner.abort()
    }
}
