//! The [`FileSystem`] of the operating system.

#![allow(unsafe_code, reason = "system calls")]

use std::fs::{self, OpenOptions};
use std::io;
use std::os::fd::{AsRawFd, BorrowedFd};
use std::os::unix::fs::FileExt;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::{Duration, UNIX_EPOCH};

use rustix::fs::FallocateFlags;
use rustix::io::{Errno, ReadWriteFlags};

use super::files::{
    Cached, DirEntry, DiskSpace, EntryKind, File, FileLock, FileStat, FileSystem, LockError,
    OpenMode,
};
use super::mapped::MappedFile;
use crate::types::Timestamp;

/// The real file system.
#[derive(Clone, Copy, Debug)]
pub struct Disk;

#[expect(clippy::disallowed_methods, reason = "env is the only module allowed to call this")]
impl FileSystem for Disk {
    fn open(&self, path: &Path, mode: OpenMode) -> io::Result<Arc<dyn File>> {
        let mut options = OpenOptions::new();
        options.read(true).write(mode != OpenMode::ReadOnly);
        match mode {
            OpenMode::Existing | OpenMode::ReadOnly => {}
            OpenMode::CreateNew => {
                options.create_new(true);
            }
            OpenMode::CreateOrKeep => {
                options.create(true).truncate(false);
            }
            OpenMode::CreateOrTruncate => {
                options.create(true).truncate(true);
            }
        }
        Ok(Arc::new(DiskFile(options.open(path)?)))
    }

    fn create_dir_all(&self, path: &Path) -> io::Result<()> {
        fs::create_dir_all(path)
    }

    fn rename(&self, from: &Path, to: &Path) -> io::Result<()> {
        fs::rename(from, to)
    }

    fn remove_file(&self, path: &Path) -> io::Result<()> {
        fs::remove_file(path)
    }

    fn remove_dir_all(&self, path: &Path) -> io::Result<()> {
        fs::remove_dir_all(path)
    }

    fn sync_dir(&self, path: &Path) -> io::Result<()> {
        fs::File::open(path)?.sync_all()
    }

    fn list(&self, path: &Path) -> io::Result<Vec<DirEntry>> {
        fs::read_dir(path)?.map(|entry| to_entry(&entry?)).collect()
    }

    fn stat(&self, path: &Path) -> io::Result<Option<FileStat>> {
        match fs::metadata(path) {
            Ok(meta) => Ok(Some(to_stat(&meta)?)),
            Err(e) if e.kind() == io::ErrorKind::NotFound => Ok(None),
            Err(e) => Err(e),
        }
    }

    fn lock(&self, path: &Path) -> Result<Box<dyn FileLock>, LockError> {
        let to_error = |source| LockError::Io { path: path.to_owned(), source };
        let file = OpenOptions::new()
            .read(true)
            .write(true)
            .create(true)
            .truncate(false)
            .open(path)
            .map_err(to_error)?;
        match take_record_lock(&file) {
            Ok(()) => Ok(Box::new(DiskLock { file })),
            Err(e) if matches!(e.raw_os_error(), Some(libc::EAGAIN | libc::EACCES)) => {
                Err(LockError::Held { path: path.to_owned(), pid: record_lock_holder(&file) })
            }
            Err(e) => Err(to_error(e)),
        }
    }

    fn read_stream(&self, path: &Path, bytes_max: u64) -> io::Result<Option<Vec<u8>>> {
        match super::read_to_end(path, bytes_max) {
            Err(e) if e.kind() == io::ErrorKind::NotFound => Ok(None),
            read => read.map(Some),
        }
    }

    fn probe_lock(&self, path: &Path) -> Result<(), LockError> {
        let to_error = |source| LockError::Io { path: path.to_owned(), source };
        let file = match fs::File::open(path) {
            Err(e) if e.kind() == io::ErrorKind::NotFound => return Ok(()),
            opened => opened.map_err(to_error)?,
        };
        let mut lock = whole_file_lock();
        // SAFETY: the descriptor is open and `lock` outlives the call.
        let result = unsafe { libc::fcntl(file.as_raw_fd(), libc::F_OFD_GETLK, &mut lock) };
        if result == -1 {
            return Err(to_error(io::Error::last_os_error()));
        }
        if i32::from(lock.l_type) == libc::F_UNLCK {
            return Ok(());
        }
        Err(LockError::Held { path: path.to_owned(), pid: Some(lock.l_pid).filter(|pid| *pid > 0) })
    }

    fn link_target(&self, path: &Path) -> io::Result<Option<PathBuf>> {
        use io::ErrorKind::{InvalidInput, NotFound};
        match fs::read_link(path) {
            Ok(target) => Ok(Some(target)),
            Err(e) if matches!(e.kind(), InvalidInput | NotFound) => Ok(None),
            Err(e) => Err(e),
        }
    }

    fn boot_id(&self) -> Option<String> {
        let id = fs::read_to_string("/proc/sys/kernel/random/boot_id").ok()?;
        Some(id.trim().to_owned())
    }

    fn space(&self, path: &Path) -> io::Result<DiskSpace> {
        let stat = rustix::fs::statvfs(path)?;
        Ok(DiskSpace {
            total_bytes: stat.f_blocks.saturating_mul(stat.f_frsize),
            usable_bytes: stat.f_bavail.saturating_mul(stat.f_frsize),
        })
    }
}

fn to_entry(entry: &fs::DirEntry) -> io::Result<DirEntry> {
    let file_type = entry.file_type()?;
    let is_directory = file_type.is_dir() || (file_type.is_symlink() && entry.path().is_dir());
    let kind = if is_directory { EntryKind::Directory } else { EntryKind::File };
    Ok(DirEntry { name: entry.file_name().to_string_lossy().into_owned(), kind })
}

fn to_stat(meta: &fs::Metadata) -> io::Result<FileStat> {
    let since_epoch = meta.modified()?.duration_since(UNIX_EPOCH);
    let modified_ms = since_epoch.map_or(0, |d| i64::try_from(d.as_millis()).unwrap_or(i64::MAX));
    Ok(FileStat { len_bytes: meta.len(), modified: Timestamp::new(modified_ms) })
}

/// Describes a write lock on a whole file for `fcntl`.
fn whole_file_lock() -> libc::flock {
    // SAFETY: flock is a plain C struct for which all zeros is a valid value.
    let mut lock: libc::flock = unsafe { std::mem::zeroed() };
    lock.l_type = libc::F_WRLCK as libc::c_short;
    lock.l_whence = libc::SEEK_SET as libc::c_short;
    lock
}

/// Takes an open-file-description lock. It conflicts with Kafka's classic record locks, but unlike
/// those it is not released when this process closes another descriptor of the file.
fn take_record_lock(file: &fs::File) -> io::Result<()> {
    let lock = whole_file_lock();
    // SAFETY: the descriptor is open and `lock` outlives the call.
    let result = unsafe { libc::fcntl(file.as_raw_fd(), libc::F_OFD_SETLK, &lock) };
    if result == -1 { Err(io::Error::last_os_error()) } else { Ok(()) }
}

/// Returns the process that holds a classic lock; the kernel reports none for open-file-description
/// locks.
fn record_lock_holder(file: &fs::File) -> Option<i32> {
    let mut lock = whole_file_lock();
    // SAFETY: the descriptor is open and `lock` outlives the call.
    let result = unsafe { libc::fcntl(file.as_raw_fd(), libc::F_OFD_GETLK, &mut lock) };
    (result == 0 && lock.l_pid > 0).then_some(lock.l_pid)
}

/// Counts the cached pages of a range with `cachestat`; `None` if that is unavailable (before Linux
/// 6.5).
fn cached_pages(file: &fs::File, position: u64, len: u64) -> io::Result<Option<u64>> {
    /// The system call number, which is the same on all architectures.
    const CACHESTAT: libc::c_long = 451;
    #[repr(C)]
    struct Range {
        position: u64,
        len: u64,
    }
    #[repr(C)]
    #[derive(Default)]
    struct Found {
        cached: u64,
        /// Dirty, under writeback, evicted, recently evicted.
        others: [u64; 4],
    }
    let (range, mut found) = (Range { position, len }, Found::default());
    // SAFETY: the descriptor is open, and `range` and `found` have the kernel's layout and outlive
    // the call.
    let result = unsafe {
        libc::syscall(CACHESTAT, file.as_raw_fd(), &raw const range, &raw mut found, 0_u32)
    };
    if result == 0 {
        return Ok(Some(found.cached));
    }
    match io::Error::last_os_error() {
        // Any other error means that the call is missing, forbidden, or unsupported for this file.
        error if matches!(error.raw_os_error(), Some(libc::EBADF | libc::EIO)) => Err(error),
        _ => Ok(None),
    }
}

#[derive(Debug)]
struct DiskLock {
    file: fs::File,
}

impl FileLock for DiskLock {}

impl Drop for DiskLock {
    /// Closing the descriptor is not enough: a child process between `fork` and `exec` shares the
    /// open file description, and would keep the lock held.
    fn drop(&mut self) {
        let unlock = libc::flock { l_type: libc::F_UNLCK as libc::c_short, ..whole_file_lock() };
        // SAFETY: the descriptor is open and `unlock` outlives the call. If the call fails, closing
        // the descriptor still releases the lock.
        unsafe { libc::fcntl(self.file.as_raw_fd(), libc::F_OFD_SETLK, &unlock) };
    }
}

#[derive(Debug)]
struct DiskFile(fs::File);

impl File for DiskFile {
    fn write_all_at(&self, bytes: &[u8], position: u64) -> io::Result<()> {
        self.0.write_all_at(bytes, position)
    }

    fn write_both_at(&self, head: &[u8], body: &[u8], position: u64) -> io::Result<()> {
        let parts = &mut [io::IoSlice::new(head), io::IoSlice::new(body)];
        write_all_parts(parts, position, |left, at| rustix::io::pwritev(&self.0, left, at))
    }

    fn read_at(&self, buffer: &mut [u8], position: u64) -> io::Result<usize> {
        let mut filled = 0;
        while filled < buffer.len() {
            let (rest, at) = (&mut buffer[filled..], position + filled as u64);
            let read = self.0.read_at(rest, at).or_else(|error| match error.raw_os_error() {
                Some(libc::EIO) => super::lost_writes::read_again(&self.0, rest, at),
                _ => Err(error),
            });
            match read {
                Ok(0) => break,
                Ok(read) => filled += read,
                Err(e) if e.kind() == io::ErrorKind::Interrupted => {}
                Err(e) => return Err(e),
            }
        }
        Ok(filled)
    }

    fn read_resident_at(&self, buffer: &mut [u8], position: u64) -> io::Result<Option<usize>> {
        let wanted = buffer.len();
        let mut parts = [io::IoSliceMut::new(buffer)];
        resident(rustix::io::preadv2(&self.0, &mut parts, position, ReadWriteFlags::NOWAIT), wanted)
    }

    fn cached(&self, position: u64, len: usize) -> io::Result<Cached> {
        if len == 0 {
            return Ok(Cached::All);
        }
        let page = rustix::param::page_size() as u64;
        let pages = (position + len as u64 - 1) / page - position / page + 1;
        Ok(match cached_pages(&self.0, position, len as u64)? {
            None => Cached::Unknown,
            Some(cached) if cached >= pages => Cached::All,
            Some(_) => Cached::Part,
        })
    }

    fn stop_reading_ahead(&self) {
        let _ = rustix::fs::fadvise(&self.0, 0, None, rustix::fs::Advice::Random);
    }

    fn drop_cache(&self) -> io::Result<()> {
        Ok(rustix::fs::fadvise(&self.0, 0, None, rustix::fs::Advice::DontNeed)?)
    }

    fn map(&self, len_min: u64) -> Option<MappedFile> {
        MappedFile::new(&self.0, len_min)
    }

    fn len(&self) -> io::Result<u64> {
        Ok(self.0.metadata()?.len())
    }

    fn set_len(&self, len_bytes: u64) -> io::Result<()> {
        self.0.set_len(len_bytes)
    }

    fn begin_sync(&self) {
        // SAFETY: the descriptor is open and no memory is passed. The following sync reports any
        // failure.
        unsafe {
            libc::sync_file_range(self.0.as_raw_fd(), 0, 0, libc::SYNC_FILE_RANGE_WRITE);
        }
    }

    fn sync(&self) -> io::Result<()> {
        self.0.sync_data()
    }

    fn set_modified(&self, to: Timestamp) -> io::Result<()> {
        let since_epoch = Duration::from_millis(u64::try_from(to.get()).unwrap_or(0));
        self.0.set_modified(UNIX_EPOCH + since_epoch)
    }

    fn write_back(&self, position: u64, len_bytes: u64) -> io::Result<()> {
        let flags = libc::SYNC_FILE_RANGE_WAIT_BEFORE
            | libc::SYNC_FILE_RANGE_WRITE
            | libc::SYNC_FILE_RANGE_WAIT_AFTER;
        let (from, len) = (position.cast_signed(), len_bytes.cast_signed());
        // SAFETY: the descriptor is open and no memory is passed.
        let result = unsafe { libc::sync_file_range(self.0.as_raw_fd(), from, len, flags) };
        if result == 0 {
            return Ok(());
        }
        match io::Error::last_os_error() {
            // The file system does not support the call.
            error if matches!(error.raw_os_error(), Some(libc::ENOSYS | libc::ESPIPE)) => Ok(()),
            error => Err(error),
        }
    }

    fn reserve(&self, position: u64, len_bytes: u64) -> io::Result<()> {
        match rustix::fs::fallocate(&self.0, FallocateFlags::KEEP_SIZE, position, len_bytes) {
            Ok(()) | Err(Errno::OPNOTSUPP | Errno::NOSYS) => Ok(()),
            Err(e) => Err(e.into()),
        }
    }

    fn send_to(&self, socket: BorrowedFd<'_>, position: u64, len: usize) -> io::Result<usize> {
        let mut position = position;
        Ok(rustix::fs::sendfile(socket, &self.0, Some(&mut position), len)?)
    }
}

/// Interprets the result of a non-blocking read; `None` sends the caller to the blocking pool.
fn resident(read: Result<usize, Errno>, wanted: usize) -> io::Result<Option<usize>> {
    match read {
        // Linux 5.9 and 5.10 may return 0 before the end of the file (readv(2), BUGS).
        Ok(0) if wanted > 0 => Ok(None),
        Ok(read) => Ok(Some(read)),
        // Not resident, not supported by the file system, or forbidden by a seccomp filter.
        Err(Errno::AGAIN | Errno::OPNOTSUPP | Errno::INTR | Errno::NOSYS | Errno::PERM) => Ok(None),
        Err(e) => Err(e.into()),
    }
}

/// Repeats `write`, a `pwritev`, until all of `left` has been written at position `at`.
fn write_all_parts(
    mut left: &mut [io::IoSlice<'_>],
    mut at: u64,
    mut write: impl FnMut(&[io::IoSlice<'_>], u64) -> Result<usize, Errno>,
) -> io::Result<()> {
    while left.iter().any(|part| !part.is_empty()) {
        let written = rustix::io::retry_on_intr(|| write(left, at))?;
        if written == 0 {
            return Err(io::ErrorKind::WriteZero.into());
        }
        io::IoSlice::advance_slices(&mut left, written);
        at += written as u64;
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn short_writes_of_every_length_are_resumed() {
        for most in 0..=9 {
            let mut file = *b"............";
            let parts = &mut [io::IoSlice::new(b"head"), io::IoSlice::new(b"body")];
            let written = write_all_parts(parts, 2, |left, at| {
                let bytes: Vec<u8> =
                    left.iter().flat_map(|part| part.to_vec()).take(most).collect();
                file[at as usize..][..bytes.len()].copy_from_slice(&bytes);
                Ok(bytes.len())
            });
            let expected =
                if most == 0 { Err(io::ErrorKind::WriteZero) } else { Ok(*b"..headbody..") };
            assert_eq!(written.map(|()| file).map_err(|error| error.kind()), expected);
        }
    }

    #[test]
    fn an_empty_or_forbidden_non_blocking_read_means_not_resident() {
        assert_eq!(resident(Ok(0), 10).unwrap(), None);
        assert_eq!(resident(Err(Errno::PERM), 10).unwrap(), None);
        assert_eq!(resident(Ok(4), 10).unwrap(), Some(4));
        assert_eq!(resident(Ok(0), 0).unwrap(), Some(0));
        assert!(resident(Err(Errno::IO), 10).is_err());
    }

    #[test]
    fn written_pages_are_cached_and_pages_past_the_end_are_not() {
        let directory = tempfile::TempDir::new().expect("a directory");
        let file = Disk.open(&directory.path().join("f"), OpenMode::CreateNew).expect("new");
        file.write_all_at(&[7; 10_000], 0).expect("written");
        assert_eq!(file.cached(0, 10_000).expect("open"), Cached::All);
        assert_eq!(file.cached(4_095, 2).expect("open"), Cached::All);
        assert_eq!(file.cached(5_000, 0).expect("open"), Cached::All);
        assert_eq!(file.cached(9_999, 100_000).expect("open"), Cached::Part);
    }

    #[test]
    fn dropping_a_lock_releases_it_while_a_duplicate_descriptor_is_open() {
        let file = tempfile::NamedTempFile::new().unwrap();
        take_record_lock(file.as_file()).unwrap();
        let lock = DiskLock { file: file.as_file().try_clone().unwrap() };
        assert!(matches!(Disk.probe_lock(file.path()), Err(LockError::Held { .. })));
        drop(lock);
        assert!(Disk.probe_lock(file.path()).is_ok());
    }
}
