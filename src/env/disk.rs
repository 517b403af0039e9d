//! The [`FileSystem`] of the operating system, and files and directories with other modes than its
//! usual ones.

use std::fs::{self, DirBuilder, OpenOptions, Permissions};
use std::io;
use std::os::fd::BorrowedFd;
use std::os::unix::fs::{DirBuilderExt, FileExt, MetadataExt, OpenOptionsExt, PermissionsExt};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::{Duration, UNIX_EPOCH};

use highwater_types::Timestamp;
use rustix::io::Errno;

use super::files::{
    DIRECTORY_LOCK_FILE, DirEntry, DiskSpace, EntryKind, File, FileLock, FileStat, FileSystem,
    LockError, OpenMode,
};
use super::mapped::MappedFile;
use super::platform::{Cached, LockState, platform};

/// The umask still applies, so the usual results are 0640 and 0750.
const FILE_MODE: u32 = 0o660;
const DIRECTORY_MODE: u32 = 0o770;
const OTHERS: u32 = 0o007;

/// The real file system. What it creates is closed to users outside the owner's group, whatever
/// the umask. Its listings omit the files `.DS_Store` and `._*`, which macOS creates.
#[derive(Clone, Copy, Debug)]
pub struct Disk;

#[expect(clippy::disallowed_methods, reason = "env is the only module allowed to call this")]
impl FileSystem for Disk {
    fn open(&self, path: &Path, mode: OpenMode) -> io::Result<Arc<dyn File>> {
        Ok(Arc::new(DiskFile(open_options(mode).open(path)?)))
    }

    fn open_restricted(&self, path: &Path, mode: OpenMode) -> io::Result<Arc<dyn File>> {
        if mode == OpenMode::CreateOrTruncate {
            self.remove_if_there(path)?;
        }
        let file = open_options(mode).open(path)?;
        // A new file has the mode that was asked for, if its file system has modes at all.
        if matches!(mode, OpenMode::CreateNew | OpenMode::CreateOrTruncate) {
            return Ok(Arc::new(DiskFile(file)));
        }
        let permissions = file.metadata()?.permissions().mode();
        if permissions & OTHERS != 0 {
            file.set_permissions(fs::Permissions::from_mode(permissions & !OTHERS))?;
        }
        Ok(Arc::new(DiskFile(file)))
    }

    fn create_dir_all(&self, path: &Path) -> io::Result<()> {
        DirBuilder::new().recursive(true).mode(DIRECTORY_MODE).create(path)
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
        platform().sync_directory(&fs::File::open(path)?)
    }

    fn list(&self, path: &Path) -> io::Result<Vec<DirEntry>> {
        fs::read_dir(path)?.filter_map(|entry| entry.and_then(to_entry).transpose()).collect()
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
        require_free(platform().try_lock(&file).map_err(to_error)?, path)?;
        let lock = DiskLock { file, directory: open_guarded_directory(path) };
        if let Some(Ok(state)) = lock.directory.as_ref().map(|d| platform().try_lock_directory(d)) {
            require_free(state, path)?;
        }
        Ok(Box::new(lock))
    }

    fn read_stream(&self, path: &Path, bytes_max: u64) -> io::Result<Option<Vec<u8>>> {
        match super::read_to_end(path, bytes_max) {
            Err(e) if e.kind() == io::ErrorKind::NotFound => Ok(None),
            read => read.map(Some),
        }
    }

    fn probe_lock(&self, path: &Path) -> Result<(), LockError> {
        let to_error = |source| LockError::Io { path: path.to_owned(), source };
        match fs::File::open(path).and_then(|file| platform().lock_state(&file)) {
            Err(e) if e.kind() == io::ErrorKind::NotFound => {}
            state => require_free(state.map_err(to_error)?, path)?,
        }
        let state = open_guarded_directory(path).and_then(|d| platform().lock_state(&d).ok());
        require_free(state.unwrap_or(LockState::Free), path)
    }

    fn link_target(&self, path: &Path) -> io::Result<Option<PathBuf>> {
        use io::ErrorKind::{InvalidInput, NotFound};
        match fs::read_link(path) {
            Ok(target) => Ok(Some(target)),
            Err(e) if matches!(e.kind(), InvalidInput | NotFound) => Ok(None),
            Err(e) => Err(e),
        }
    }

    fn file_id(&self, path: &Path) -> Option<(u64, u64)> {
        fs::metadata(path).ok().map(|meta| (meta.dev(), meta.ino()))
    }

    fn created_ns(&self, path: &Path) -> Option<u64> {
        let created = fs::metadata(path).and_then(|meta| meta.created()).ok()?;
        let since_epoch = created.duration_since(UNIX_EPOCH).ok()?;
        // Some file systems report zero instead of an error.
        u64::try_from(since_epoch.as_nanos()).ok().filter(|nanos| *nanos > 0)
    }

    fn boot_id(&self) -> Option<String> {
        platform().boot_id()
    }

    fn space(&self, path: &Path) -> io::Result<DiskSpace> {
        let stat = rustix::fs::statvfs(path)?;
        Ok(DiskSpace {
            total_bytes: stat.f_blocks.saturating_mul(stat.f_frsize),
            usable_bytes: stat.f_bavail.saturating_mul(stat.f_frsize),
        })
    }
}

fn open_options(mode: OpenMode) -> OpenOptions {
    let mut options = OpenOptions::new();
    options.read(true).write(mode != OpenMode::ReadOnly).mode(FILE_MODE);
    match mode {
        OpenMode::Existing | OpenMode::ReadOnly => &mut options,
        OpenMode::CreateNew => options.create_new(true),
        OpenMode::CreateOrKeep => options.create(true).truncate(false),
        OpenMode::CreateOrTruncate => options.create(true).truncate(true),
    };
    options
}

/// Returns `None` for an entry that is not listed.
fn to_entry(entry: fs::DirEntry) -> io::Result<Option<DirEntry>> {
    let name = entry.file_name().to_string_lossy().into_owned();
    let file_type = entry.file_type()?;
    if file_type.is_file() && is_macos_metadata(&name) {
        return Ok(None);
    }
    let is_directory = file_type.is_dir() || (file_type.is_symlink() && entry.path().is_dir());
    let kind = if is_directory { EntryKind::Directory } else { EntryKind::File };
    Ok(Some(DirEntry { name, kind }))
}

/// The Finder's view settings, and AppleDouble files, which hold the extended attributes of another
/// file. They also reach other systems, in shared folders and archives.
fn is_macos_metadata(file_name: &str) -> bool {
    file_name == ".DS_Store" || file_name.starts_with("._")
}

fn to_stat(meta: &fs::Metadata) -> io::Result<FileStat> {
    let since_epoch = meta.modified()?.duration_since(UNIX_EPOCH);
    let modified_ms = since_epoch.map_or(0, |d| i64::try_from(d.as_millis()).unwrap_or(i64::MAX));
    Ok(FileStat { len_bytes: meta.len(), modified: Timestamp::new(modified_ms) })
}

fn require_free(state: LockState, path: &Path) -> Result<(), LockError> {
    match state {
        LockState::Free => Ok(()),
        LockState::Held { pid } => Err(LockError::Held { path: path.to_owned(), pid }),
    }
}

/// The directory that `lock_file` stands for, if any. It is locked too where its file system allows
/// that, because an operator may remove a lock file that looks stale.
#[expect(clippy::disallowed_methods, reason = "env is the only module allowed to call this")]
fn open_guarded_directory(lock_file: &Path) -> Option<fs::File> {
    if !lock_file.ends_with(DIRECTORY_LOCK_FILE) {
        return None;
    }
    fs::File::open(lock_file.parent()?).ok()
}

#[derive(Debug)]
struct DiskLock {
    file: fs::File,
    directory: Option<fs::File>,
}

impl FileLock for DiskLock {}

impl Drop for DiskLock {
    /// Closing the descriptor is not enough: a child process between `fork` and `exec` shares the
    /// open file description, and would keep the lock held.
    fn drop(&mut self) {
        for locked in self.directory.iter().chain([&self.file]) {
            // If the call fails, closing the descriptor still releases the lock.
            let _ = platform().unlock(locked);
        }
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
            let rest = &mut buffer[filled..];
            let at = position + filled as u64;
            let read = self.0.read_at(rest, at).or_else(|error| match error.raw_os_error() {
                Some(libc::EIO) => platform().read_after_eio(&self.0, rest, at),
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
        platform().read_resident_at(&self.0, buffer, position)
    }

    fn cached(&self, position: u64, len: usize) -> io::Result<Cached> {
        platform().cached(&self.0, position, len)
    }

    fn stop_reading_ahead(&self) {
        platform().stop_reading_ahead(&self.0);
    }

    fn drop_cache(&self) -> io::Result<()> {
        platform().drop_cache(&self.0)
    }

    fn set_direct_io(&self, is_direct: bool) {
        platform().set_direct_io(&self.0, is_direct);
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
        platform().begin_sync(&self.0);
    }

    fn sync(&self) -> io::Result<()> {
        platform().sync_file(&self.0)
    }

    fn set_modified(&self, to: Timestamp) -> io::Result<()> {
        let since_epoch = Duration::from_millis(u64::try_from(to.get()).unwrap_or(0));
        self.0.set_modified(UNIX_EPOCH + since_epoch)
    }

    fn write_back(&self, position: u64, len_bytes: u64) -> io::Result<()> {
        platform().write_back(&self.0, position, len_bytes)
    }

    fn reserve(&self, position: u64, len_bytes: u64) -> io::Result<()> {
        platform().reserve(&self.0, position, len_bytes)
    }

    fn send_to(&self, socket: BorrowedFd<'_>, position: u64, len: usize) -> io::Result<usize> {
        platform().send_to(&self.0, socket, position, len)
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

const OWNER_ONLY: u32 = 0o600;

/// Creates an empty file with mode 0600, or gives an existing one that mode.
#[expect(clippy::disallowed_methods, reason = "env is the only module allowed to call this")]
pub fn create_private(path: &Path) -> io::Result<()> {
    let mut options = OpenOptions::new();
    let file = options.write(true).create(true).truncate(false).mode(OWNER_ONLY).open(path)?;
    // File systems without modes (FAT, some SMB mounts) reject this; their mount options apply
    // instead.
    let _ = file.set_permissions(Permissions::from_mode(OWNER_ONLY));
    Ok(())
}

/// Durably creates a directory that users outside its group cannot enter, or takes their access to
/// an existing one. It protects what a library creates inside. The parent must exist.
#[expect(clippy::disallowed_methods, reason = "env is the only module allowed to call this")]
pub fn restrict_directory(path: &Path) -> io::Result<()> {
    match DirBuilder::new().mode(DIRECTORY_MODE).create(path) {
        Ok(()) => return path.parent().map_or(Ok(()), |parent| Disk.sync_dir(parent)),
        Err(error) if error.kind() == io::ErrorKind::AlreadyExists => {}
        Err(error) => return Err(error),
    }
    let mode = fs::metadata(path)?.permissions().mode();
    if mode & OTHERS != 0 {
        // It may be another user's, or on a file system without modes.
        let _ = fs::set_permissions(path, Permissions::from_mode(mode & !OTHERS));
    }
    Ok(())
}

/// Writes a file for other programs, with the mode that the umask allows. Nothing is synced.
#[expect(clippy::disallowed_methods, reason = "env is the only module allowed to call this")]
pub fn write_public(path: &Path, bytes: &[u8]) -> io::Result<()> {
    fs::write(path, bytes)
}

/// Creates a directory and its parents for other programs, with the mode that the umask allows.
#[expect(clippy::disallowed_methods, reason = "env is the only module allowed to call this")]
pub fn create_public_directory(path: &Path) -> io::Result<()> {
    fs::create_dir_all(path)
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
    fn others_lose_their_access_to_a_restricted_file_that_existed() {
        let directory = tempfile::TempDir::new().unwrap();
        let path = directory.path().join("secret");
        for mode in [OpenMode::Existing, OpenMode::CreateOrKeep, OpenMode::CreateOrTruncate] {
            Disk.open(&path, OpenMode::CreateOrKeep).unwrap();
            rustix::fs::chmod(&path, rustix::fs::Mode::from_raw_mode(0o666)).unwrap();
            Disk.open_restricted(&path, mode).unwrap();
            assert_eq!(path.metadata().unwrap().permissions().mode() & OTHERS, 0, "{mode:?}");
        }
    }

    #[test]
    fn macos_metadata_files_are_not_listed_but_a_topic_with_such_a_name_is() {
        let directory = tempfile::TempDir::new().unwrap();
        for name in [".DS_Store", "._00000000000000000000.log", ".lock"] {
            Disk.open(&directory.path().join(name), OpenMode::CreateNew).unwrap();
        }
        Disk.create_dir_all(&directory.path().join("._topic-0")).unwrap();
        let entries = Disk.list(directory.path()).unwrap();
        let mut names: Vec<_> = entries.into_iter().map(|entry| entry.name).collect();
        names.sort();
        assert_eq!(names, ["._topic-0", ".lock"]);
    }

    #[test]
    fn a_directory_stays_locked_when_its_lock_file_is_removed_or_replaced() {
        let directory = tempfile::TempDir::new().unwrap();
        let path = directory.path().join(DIRECTORY_LOCK_FILE);
        let lock = Disk.lock(&path).unwrap();
        Disk.remove_file(&path).unwrap();
        // The first refused attempt leaves a new file.
        for _ in 0..2 {
            assert!(matches!(Disk.probe_lock(&path), Err(LockError::Held { .. })));
            assert!(matches!(Disk.lock(&path), Err(LockError::Held { .. })));
        }
        Disk.lock(&directory.path().join("other.lock")).unwrap();
        drop(lock);
        Disk.probe_lock(&path).unwrap();
        Disk.lock(&path).unwrap();
    }

    #[test]
    fn dropping_a_lock_releases_it_while_a_duplicate_descriptor_is_open() {
        let file = tempfile::NamedTempFile::new().unwrap();
        platform().try_lock(file.as_file()).unwrap();
        let lock = DiskLock { file: file.as_file().try_clone().unwrap(), directory: None };
        assert!(matches!(Disk.probe_lock(file.path()), Err(LockError::Held { .. })));
        drop(lock);
        assert!(Disk.probe_lock(file.path()).is_ok());
    }
}
