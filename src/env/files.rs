//! The file system interface, and which of its errors do not indicate a failed disk.
//! [`Disk`](super::Disk) is the real implementation; tests substitute a simulated one that loses
//! unsynced data.

use std::fmt::Debug;
use std::io;
use std::os::fd::BorrowedFd;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use bytes::Bytes;
use highwater_types::Timestamp;
use rustix::io::Errno;

use super::mapped::MappedFile;
use super::platform::Cached;

/// How a file is opened. Every mode but `ReadOnly` allows writes. There is no append mode: callers
/// give explicit positions.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum OpenMode {
    /// Must exist.
    Existing,
    /// Must exist; opened for reading only.
    ReadOnly,
    /// Must not exist.
    CreateNew,
    /// Created if missing, otherwise left unchanged.
    CreateOrKeep,
    /// Created if missing, otherwise truncated.
    CreateOrTruncate,
}

/// A regular file or a directory. Symbolic links are followed; everything else, including a
/// dangling link, counts as a file.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum EntryKind {
    /// Not a directory.
    File,
    Directory,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct DirEntry {
    /// The name without its path; names that are not UTF-8 are shown with replacement characters.
    pub name: String,
    pub kind: EntryKind,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct FileStat {
    pub len_bytes: u64,
    pub modified: Timestamp,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct DiskSpace {
    pub total_bytes: u64,
    /// Bytes that this process may still write.
    pub usable_bytes: u64,
}

impl DiskSpace {
    /// The default of `highwater.disk.floor.bytes`, for code that has no settings.
    pub const DEFAULT_FLOOR_BYTES: u64 = 512 << 20;

    /// The free space that users' records must leave on this volume.
    pub fn floor_bytes(self, configured_bytes: u64) -> u64 {
        configured_bytes.min(self.total_bytes / 10)
    }

    /// The free space below which this volume counts as short of space.
    pub fn low_bytes(self, configured_floor_bytes: u64) -> u64 {
        configured_floor_bytes.saturating_mul(8).min(self.total_bytes / 5)
    }
}

/// The limit of a file that is read whole, such as a checkpoint. It has room for two million
/// partitions.
pub const SMALL_FILE_BYTES_MAX: u64 = 256 << 20;

/// The limit of a file that Kafka addresses with 32 bits, such as a segment or an index.
pub const SEGMENT_FILE_BYTES_MAX: u64 = i32::MAX as u64;

/// The name of the lock file that stands for its whole directory.
pub const DIRECTORY_LOCK_FILE: &str = ".lock";

#[derive(Debug, thiserror::Error)]
pub enum LockError {
    #[error("another process{} holds the lock {}", .pid.map(|p| format!(" (pid {p})")).unwrap_or_default(), .path.display())]
    Held {
        path: PathBuf,
        /// The process that holds the lock, if the kernel reports it.
        pid: Option<i32>,
    },
    #[error("cannot lock {}: {source}", .path.display())]
    Io { path: PathBuf, source: io::Error },
}

/// A held lock; dropping it releases it.
pub trait FileLock: Send + Sync + Debug {}

/// Operations on paths: directories, renames and locks. Every call may block, so none may run on an
/// async thread.
pub trait FileSystem: Send + Sync + Debug {
    fn open(&self, path: &Path, mode: OpenMode) -> io::Result<Arc<dyn File>>;
    /// As [`FileSystem::open`], for a file that may hold secrets: users outside its group get no
    /// access, whatever its previous mode. Fails if the mode of a file that is kept
    /// cannot be changed, for example because another user owns it.
    fn open_restricted(&self, path: &Path, mode: OpenMode) -> io::Result<Arc<dyn File>> {
        self.open(path, mode)
    }
    /// Creates a directory and its parents. Succeeds if it already exists.
    fn create_dir_all(&self, path: &Path) -> io::Result<()>;
    /// Renames a file or directory, replacing a file of that name. Durable only after
    /// [`FileSystem::sync_dir`].
    fn rename(&self, from: &Path, to: &Path) -> io::Result<()>;
    fn remove_file(&self, path: &Path) -> io::Result<()>;
    fn remove_dir_all(&self, path: &Path) -> io::Result<()>;
    /// Makes creations, renames and removals in this directory durable.
    fn sync_dir(&self, path: &Path) -> io::Result<()>;
    /// Lists a directory, in no particular order.
    fn list(&self, path: &Path) -> io::Result<Vec<DirEntry>>;
    /// Returns the metadata of a file, or `None` if it does not exist.
    fn stat(&self, path: &Path) -> io::Result<Option<FileStat>>;
    /// Takes an exclusive lock on the whole file, creating it if necessary. It conflicts with the
    /// `fcntl` record lock that Kafka takes. The lock on a `.lock` outlasts the file's removal.
    fn lock(&self, path: &Path) -> Result<Box<dyn FileLock>, LockError>;
    /// Checks whether [`FileSystem::lock`] would find the lock free, without creating the file.
    fn probe_lock(&self, _path: &Path) -> Result<(), LockError> {
        Ok(())
    }
    /// Returns the target of a symbolic link; `None` if `path` is missing or not a link.
    fn link_target(&self, _path: &Path) -> io::Result<Option<PathBuf>> {
        Ok(None)
    }
    fn space(&self, path: &Path) -> io::Result<DiskSpace>;

    /// Identifies this boot of the machine, and with it the page cache; `None` where unknown.
    fn boot_id(&self) -> Option<String> {
        None
    }

    /// The device and the inode of `path`, which tell it from a copy; `None` where unknown.
    fn file_id(&self, _path: &Path) -> Option<(u64, u64)> {
        None
    }

    /// When `path` was created, in nanoseconds since the Unix epoch; `None` where unknown. Unlike
    /// the device, it outlasts a reboot, and unlike the inode, it differs in every copy.
    fn created_ns(&self, _path: &Path) -> Option<u64> {
        None
    }

    /// Reads a whole file of at most [`SMALL_FILE_BYTES_MAX`]; `None` if it does not exist.
    fn read(&self, path: &Path) -> io::Result<Option<Vec<u8>>> {
        self.read_up_to(path, SMALL_FILE_BYTES_MAX)
    }

    /// As [`FileSystem::read`], with another limit.
    fn read_up_to(&self, path: &Path, bytes_max: u64) -> io::Result<Option<Vec<u8>>> {
        let file = match self.open(path, OpenMode::ReadOnly) {
            Err(e) if e.kind() == io::ErrorKind::NotFound => return Ok(None),
            opened => opened?,
        };
        let len = file.len()?;
        if len > bytes_max {
            let cause = format!("{} has {len} bytes, and the limit is {bytes_max}", path.display());
            return Err(io::Error::new(io::ErrorKind::FileTooLarge, cause));
        }
        file.read_all().map(Some)
    }

    /// As [`FileSystem::read_up_to`], for a file that may be a pipe.
    fn read_stream(&self, path: &Path, bytes_max: u64) -> io::Result<Option<Vec<u8>>> {
        self.read_up_to(path, bytes_max)
    }

    /// Removes a file, and succeeds if it does not exist.
    fn remove_if_there(&self, path: &Path) -> io::Result<()> {
        match self.remove_file(path) {
            Err(e) if e.kind() != io::ErrorKind::NotFound => Err(e),
            _ => Ok(()),
        }
    }
}

/// An open file. Reads and writes are positional, and may run concurrently on several threads.
///
/// The required methods make a read-only file: by default, every change and every sync fails.
#[expect(clippy::len_without_is_empty, reason = "no caller needs is_empty")]
pub trait File: Send + Sync + Debug {
    /// Writes all of `bytes` at `position`; after an error any prefix may have been written.
    fn write_all_at(&self, _bytes: &[u8], _position: u64) -> io::Result<()> {
        Err(io::ErrorKind::ReadOnlyFilesystem.into())
    }
    /// As [`File::write_all_at`] for `head` followed by `body`, with one system call where possible
    /// (`pwritev`).
    fn write_both_at(&self, head: &[u8], body: &[u8], position: u64) -> io::Result<()> {
        self.write_all_at(&[head, body].concat(), position)
    }
    /// Reads up to `buffer.len()` bytes; fewer only at the end of the file.
    fn read_at(&self, buffer: &mut [u8], position: u64) -> io::Result<usize>;
    /// As [`File::read_at`], but only from the page cache; returns `None` if the read would need
    /// the disk. Never blocks.
    fn read_resident_at(&self, buffer: &mut [u8], position: u64) -> io::Result<Option<usize>>;
    /// Reports whether `len` bytes at `position` are in the page cache. Never blocks.
    fn cached(&self, _position: u64, _len: usize) -> io::Result<Cached> {
        Ok(Cached::Unknown)
    }
    /// Disables read-ahead for this handle (`POSIX_FADV_RANDOM`). Best effort.
    fn stop_reading_ahead(&self) {}
    /// Drops the file's clean pages from the page cache (`POSIX_FADV_DONTNEED`), so that later
    /// reads come from the disk. After a failed sync Linux keeps pages that were never written and
    /// marks them clean. Dirty pages stay: sync first.
    fn drop_cache(&self) -> io::Result<()> {
        Ok(())
    }
    /// Makes reads and writes through this handle bypass the page cache (`O_DIRECT`), or use it
    /// again. Best effort. Without the cache, unaligned calls may fail with `InvalidInput`.
    fn set_direct_io(&self, _is_direct: bool) {}
    /// Maps the file's current contents into memory, read-only, if it has at least `len_min` bytes.
    /// An implementation may decline for any reason, and the caller then uses [`File::read_at`].
    fn map(&self, _len_min: u64) -> Option<MappedFile> {
        None
    }
    fn len(&self) -> io::Result<u64>;
    /// Truncates or extends the file.
    fn set_len(&self, _len_bytes: u64) -> io::Result<()> {
        Err(io::ErrorKind::ReadOnlyFilesystem.into())
    }
    /// Starts write-back of the dirty pages without waiting, so that files that are synced in
    /// sequence share the cost of the first sync. Best effort.
    fn begin_sync(&self) {}
    /// `fdatasync`, or `F_FULLFSYNC` on macOS. A failure is fatal: data written since the last
    /// success may be lost even if a retry succeeds.
    fn sync(&self) -> io::Result<()> {
        Err(io::ErrorKind::ReadOnlyFilesystem.into())
    }
    /// Sets the modification time, which retention uses for records without timestamps. The change
    /// is not synced.
    fn set_modified(&self, _to: Timestamp) -> io::Result<()> {
        Err(io::ErrorKind::ReadOnlyFilesystem.into())
    }
    /// Writes the range back to the device and waits, without making it durable, so that a later
    /// sync has little left to do. An error is a disk error. Does nothing where unsupported.
    /// Blocks.
    fn write_back(&self, _position: u64, _len_bytes: u64) -> io::Result<()> {
        Ok(())
    }

    /// Preallocates `len_bytes` at `position` without changing the file's length (`fallocate`).
    /// Does nothing where unsupported, but reports a full disk.
    fn reserve(&self, _position: u64, _len_bytes: u64) -> io::Result<()> {
        Err(io::ErrorKind::ReadOnlyFilesystem.into())
    }
    /// Sends bytes from `position` to a socket with zero-copy (`sendfile`). Returns the bytes sent,
    /// or 0 at the end of the file. Blocks on uncached pages. A file for which [`File::cached`]
    /// returns `Unknown` need not support it.
    fn send_to(&self, _socket: BorrowedFd<'_>, _position: u64, _len: usize) -> io::Result<usize> {
        Err(io::ErrorKind::Unsupported.into())
    }

    fn read_all(&self) -> io::Result<Vec<u8>> {
        let len = usize::try_from(self.len()?).map_err(|_| io::ErrorKind::FileTooLarge)?;
        let mut bytes = vec![0; len];
        let read = self.read_at(&mut bytes, 0)?;
        bytes.truncate(read);
        Ok(bytes)
    }
}

/// Replaces the content of `path` so that a crash leaves either the old or the new content: writes
/// and syncs a temporary file, renames it and syncs the directory. The temporary name is Kafka's,
/// `<path>.tmp`.
pub fn write_atomically(files: &dyn FileSystem, path: &Path, bytes: &[u8]) -> io::Result<()> {
    let mut temporary = path.as_os_str().to_owned();
    temporary.push(".tmp");
    let temporary = Path::new(&temporary);
    let file = files.open(temporary, OpenMode::CreateOrTruncate)?;
    file.write_all_at(bytes, 0)?;
    file.sync()?;
    files.rename(temporary, path)?;
    match path.parent() {
        Some(directory) => files.sync_dir(directory),
        None => Ok(()),
    }
}

/// Lets the readers of files read bytes from elsewhere.
#[derive(Debug)]
pub struct MemoryFile(pub Bytes);

impl File for MemoryFile {
    fn read_at(&self, buffer: &mut [u8], position: u64) -> io::Result<usize> {
        let rest = usize::try_from(position).ok().and_then(|start| self.0.get(start..));
        io::Read::read(&mut rest.unwrap_or_default(), buffer)
    }

    fn read_resident_at(&self, buffer: &mut [u8], position: u64) -> io::Result<Option<usize>> {
        self.read_at(buffer, position).map(Some)
    }

    fn len(&self) -> io::Result<u64> {
        Ok(self.0.len() as u64)
    }
}

/// True if the disk is full or file descriptors are exhausted. The operation can be retried later.
pub fn is_resource_exhausted(error: &io::Error) -> bool {
    is_disk_full(error) || is_out_of_descriptors(error)
}

/// True if the volume or the user's quota has no space left.
pub fn is_disk_full(error: &io::Error) -> bool {
    matches!(error.kind(), io::ErrorKind::StorageFull | io::ErrorKind::QuotaExceeded)
}

pub fn is_out_of_descriptors(error: &io::Error) -> bool {
    matches!(Errno::from_io_error(error), Some(Errno::MFILE | Errno::NFILE))
}

/// True if a path is missing, has the wrong type or is not accessible. Such an error concerns one
/// file or its directory, not the disk.
pub fn is_path_error(error: &io::Error) -> bool {
    use io::ErrorKind::{IsADirectory, NotADirectory, NotFound, PermissionDenied};
    matches!(error.kind(), NotFound | PermissionDenied | IsADirectory | NotADirectory)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn resource_exhaustion_is_distinct_from_disk_failure() {
        for errno in [Errno::NOSPC, Errno::DQUOT, Errno::MFILE, Errno::NFILE] {
            assert!(is_resource_exhausted(&errno.into()), "{errno}");
        }
        for errno in [Errno::IO, Errno::ROFS, Errno::NOENT] {
            assert!(!is_resource_exhausted(&errno.into()), "{errno}");
        }
    }
}
