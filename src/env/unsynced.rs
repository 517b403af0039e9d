//! A file system that never waits for the disk: syncs, write-back and preallocation do nothing.
//!
//! Writes still reach the page cache, so data survives the crash of a broker but not of the
//! machine.

use std::convert::Infallible;
use std::io;
use std::os::fd::BorrowedFd;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::mpsc::Sender;

use highwater_types::Timestamp;

use super::files::{
    DirEntry, DiskSpace, File, FileLock, FileStat, FileSystem, LockError, OpenMode,
};
use super::mapped::MappedFile;
use super::platform::Cached;

/// Skips syncs, write-back and preallocation, and forwards everything else.
#[derive(Debug)]
pub struct Unsynced {
    inner: Arc<dyn FileSystem>,
    purpose: Purpose,
}

#[derive(Debug)]
enum Purpose {
    Cache,
    TestBroker { in_use: Sender<Infallible> },
}

impl Unsynced {
    /// For a directory whose content need not survive the process. It reports no boot id, so
    /// recovery never trusts the page cache.
    pub fn for_cache(inner: Arc<dyn FileSystem>) -> Self {
        Self { inner, purpose: Purpose::Cache }
    }

    /// For a broker inside a test process. It maps no files, because the first mapped file installs
    /// a SIGBUS handler for the whole process. The receiver of `in_use` disconnects when the file
    /// system and all of its locks have been dropped.
    pub fn for_test_broker(inner: Arc<dyn FileSystem>, in_use: Sender<Infallible>) -> Self {
        Self { inner, purpose: Purpose::TestBroker { in_use } }
    }

    fn wrap(&self, inner: Arc<dyn File>) -> Arc<dyn File> {
        Arc::new(UnsyncedFile { inner, may_map: matches!(self.purpose, Purpose::Cache) })
    }
}

impl FileSystem for Unsynced {
    fn open(&self, path: &Path, mode: OpenMode) -> io::Result<Arc<dyn File>> {
        Ok(self.wrap(self.inner.open(path, mode)?))
    }

    fn open_restricted(&self, path: &Path, mode: OpenMode) -> io::Result<Arc<dyn File>> {
        Ok(self.wrap(self.inner.open_restricted(path, mode)?))
    }

    fn create_dir_all(&self, path: &Path) -> io::Result<()> {
        self.inner.create_dir_all(path)
    }

    fn rename(&self, from: &Path, to: &Path) -> io::Result<()> {
        self.inner.rename(from, to)
    }

    fn remove_file(&self, path: &Path) -> io::Result<()> {
        self.inner.remove_file(path)
    }

    fn remove_dir_all(&self, path: &Path) -> io::Result<()> {
        self.inner.remove_dir_all(path)
    }

    fn sync_dir(&self, _: &Path) -> io::Result<()> {
        Ok(())
    }

    fn list(&self, path: &Path) -> io::Result<Vec<DirEntry>> {
        self.inner.list(path)
    }

    fn stat(&self, path: &Path) -> io::Result<Option<FileStat>> {
        self.inner.stat(path)
    }

    fn lock(&self, path: &Path) -> Result<Box<dyn FileLock>, LockError> {
        let lock = self.inner.lock(path)?;
        Ok(match &self.purpose {
            Purpose::Cache => lock,
            Purpose::TestBroker { in_use } => {
                Box::new(TrackedLock { _lock: lock, _in_use: in_use.clone() })
            }
        })
    }

    fn probe_lock(&self, path: &Path) -> Result<(), LockError> {
        self.inner.probe_lock(path)
    }

    fn link_target(&self, path: &Path) -> io::Result<Option<PathBuf>> {
        self.inner.link_target(path)
    }

    fn space(&self, path: &Path) -> io::Result<DiskSpace> {
        self.inner.space(path)
    }

    fn file_id(&self, path: &Path) -> Option<(u64, u64)> {
        self.inner.file_id(path)
    }

    fn created_ns(&self, path: &Path) -> Option<u64> {
        self.inner.created_ns(path)
    }

    fn boot_id(&self) -> Option<String> {
        match self.purpose {
            Purpose::Cache => None,
            Purpose::TestBroker { .. } => self.inner.boot_id(),
        }
    }

    fn read_stream(&self, path: &Path, bytes_max: u64) -> io::Result<Option<Vec<u8>>> {
        self.inner.read_stream(path, bytes_max)
    }
}

/// The fields are dropped in order, so the lock is free before that is reported.
#[derive(Debug)]
struct TrackedLock {
    _lock: Box<dyn FileLock>,
    _in_use: Sender<Infallible>,
}

impl FileLock for TrackedLock {}

/// `begin_sync`, `write_back` and `drop_cache` keep their default, which does nothing.
#[derive(Debug)]
struct UnsyncedFile {
    inner: Arc<dyn File>,
    may_map: bool,
}

impl File for UnsyncedFile {
    fn write_all_at(&self, bytes: &[u8], position: u64) -> io::Result<()> {
        self.inner.write_all_at(bytes, position)
    }

    fn write_both_at(&self, head: &[u8], body: &[u8], position: u64) -> io::Result<()> {
        self.inner.write_both_at(head, body, position)
    }

    fn read_at(&self, buffer: &mut [u8], position: u64) -> io::Result<usize> {
        self.inner.read_at(buffer, position)
    }

    fn read_resident_at(&self, buffer: &mut [u8], position: u64) -> io::Result<Option<usize>> {
        self.inner.read_resident_at(buffer, position)
    }

    fn cached(&self, position: u64, len: usize) -> io::Result<Cached> {
        self.inner.cached(position, len)
    }

    fn stop_reading_ahead(&self) {
        self.inner.stop_reading_ahead();
    }

    fn map(&self, len_min: u64) -> Option<MappedFile> {
        if self.may_map { self.inner.map(len_min) } else { None }
    }

    fn len(&self) -> io::Result<u64> {
        self.inner.len()
    }

    fn set_len(&self, len_bytes: u64) -> io::Result<()> {
        self.inner.set_len(len_bytes)
    }

    fn sync(&self) -> io::Result<()> {
        Ok(())
    }

    fn set_modified(&self, to: Timestamp) -> io::Result<()> {
        self.inner.set_modified(to)
    }

    fn reserve(&self, _position: u64, _len_bytes: u64) -> io::Result<()> {
        Ok(())
    }

    fn send_to(&self, socket: BorrowedFd<'_>, position: u64, len: usize) -> io::Result<usize> {
        self.inner.send_to(socket, position, len)
    }
}
