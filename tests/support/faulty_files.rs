//! Wraps the real or a simulated disk and injects faults: a full disk, failing syncs and blocked
//! syncs.

use std::io;
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicBool, AtomicU64, AtomicUsize, Ordering};
use std::sync::{Arc, Condvar, Mutex};
use std::time::Duration;

use tokio::sync::watch;

use highwater_env::{
    DirEntry, Disk, DiskSpace, File, FileLock, FileStat, FileSystem, LockError, ManualClock,
    OpenMode,
};
use highwater_types::Timestamp;

/// A hook that runs inside a disk operation.
struct Hook(Box<dyn FnOnce() + Send>);

impl std::fmt::Debug for Hook {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("Meanwhile")
    }
}

/// The wrapped file system.
#[derive(Debug)]
struct Inner(Arc<dyn FileSystem>);

impl Default for Inner {
    fn default() -> Self {
        Self(Arc::new(Disk))
    }
}

/// The switches that inject faults.
#[derive(Debug, Default)]
pub struct Faults {
    inner: Inner,
    /// Writes to `.log` files fail with ENOSPC.
    pub full: AtomicBool,
    /// The cleaner's writes fail with ENOSPC.
    pub full_when_cleaning: AtomicBool,
    /// Syncs of `.log` files fail.
    pub sync_fails: AtomicBool,
    /// Whatever needs a descriptor fails with EMFILE: opening or locking a file, and listing,
    /// syncing or recursively removing a directory.
    pub no_descriptors: AtomicBool,
    /// Only directory syncs fail with EMFILE.
    pub no_descriptor_for_directory_sync: AtomicBool,
    /// The mode of an existing file cannot be changed, as if another user owned it.
    pub chmod_fails: AtomicBool,
    /// The machine has a boot id, so a crash is not taken for a power failure.
    pub has_boot_id: AtomicBool,
    /// Number of syncs of `.log` files.
    pub syncs: AtomicUsize,
    /// Runs before the next read of a `.log` file, which then fails.
    before_failed_read: Mutex<Option<Hook>>,
    /// Runs before the next removal of a `.deleted` file.
    before_removal: Mutex<Option<Hook>>,
    /// Runs when the cleaner has created its next segment.
    on_cleaned_segment: Mutex<Option<Hook>>,
    /// Each hook runs before the next sync of the directory with its name.
    before_directory_sync: Mutex<Vec<(String, Hook)>>,
    /// A clock, and the milliseconds by which each write to a `.log` file advances it.
    slow_writes: Mutex<Option<(Arc<ManualClock>, i64)>>,
    /// Number of times that the cleaner's checkpoint was written.
    pub cleaner_checkpoints: watch::Sender<usize>,
    /// Number of times that the write-back of a `.log` file was started.
    pub write_backs: watch::Sender<usize>,
    /// The reported size of the volume, if it is not 0.
    pub volume_bytes: AtomicU64,
    /// Number of log directories that are locked.
    pub locked: watch::Sender<usize>,
    /// Modifications left until all further ones fail, as if the process had been killed.
    changes_left: Mutex<Option<usize>>,
    /// All operations under this path fail, as if its disk had failed.
    broken: Mutex<Option<PathBuf>>,
    held: Mutex<bool>,
    released: Condvar,
}

impl Faults {
    /// Injects faults into `disk` instead of the real file system.
    pub fn of(disk: Arc<dyn FileSystem>) -> Self {
        Self { inner: Inner(disk), ..Self::default() }
    }

    /// Returns the wrapped file system, which has no injected faults.
    pub fn inner(&self) -> &dyn FileSystem {
        self.inner.0.as_ref()
    }

    /// Blocks syncs of `.log` files until [`Faults::release_syncs`].
    pub fn hold_syncs(&self) {
        *self.held.lock().unwrap() = true;
    }

    pub fn release_syncs(&self) {
        *self.held.lock().unwrap() = false;
        self.released.notify_all();
    }

    /// Makes the next read of a `.log` file run a hook and then fail.
    pub fn fail_next_read(&self, hook: impl FnOnce() + Send + 'static) {
        *self.before_failed_read.lock().unwrap() = Some(Hook(Box::new(hook)));
    }

    /// Runs a hook just before the next removal of a `.deleted` file.
    pub fn before_removal(&self, hook: impl FnOnce() + Send + 'static) {
        *self.before_removal.lock().unwrap() = Some(Hook(Box::new(hook)));
    }

    /// Runs a hook when the cleaner has created its next segment.
    pub fn on_cleaned_segment(&self, hook: impl FnOnce() + Send + 'static) {
        *self.on_cleaned_segment.lock().unwrap() = Some(Hook(Box::new(hook)));
    }

    /// Runs a hook just before the next sync of the directory `name`. A name that ends with a dot
    /// is a prefix, which matches a partition's directory while it is being created.
    pub fn before_directory_sync(&self, name: &str, hook: impl FnOnce() + Send + 'static) {
        let hook = Hook(Box::new(hook));
        self.before_directory_sync.lock().unwrap().push((name.to_owned(), hook));
    }

    fn directory_sync(&self, path: &Path) {
        let mut waiting = self.before_directory_sync.lock().unwrap();
        let is_of = |name: &str| match name.strip_suffix('.') {
            Some(_) => {
                path.file_name().is_some_and(|file| file.to_string_lossy().starts_with(name))
            }
            None => path.ends_with(name),
        };
        let place = waiting.iter().position(|(name, _)| is_of(name));
        let hook = place.map(|place| waiting.remove(place));
        drop(waiting);
        if let Some((_, Hook(hook))) = hook {
            hook();
        }
    }

    /// Fails all operations under `directory`. `None` clears the fault.
    pub fn fail_directory(&self, directory: Option<&Path>) {
        *self.broken.lock().unwrap() = directory.map(Path::to_owned);
    }

    /// Simulates a kill after this many modifications of the disk. `None` clears the fault.
    pub fn kill_after(&self, changes: Option<usize>) {
        *self.changes_left.lock().unwrap() = changes;
    }

    /// Returns false after the simulated kill.
    pub fn is_alive(&self) -> bool {
        *self.changes_left.lock().unwrap() != Some(0)
    }

    /// Called before every modification of the disk.
    fn change(&self, path: &Path) -> io::Result<()> {
        match &mut *self.changes_left.lock().unwrap() {
            Some(0) => return Err(io::Error::other("injected kill of the process")),
            Some(left) => *left -= 1,
            None => {}
        }
        self.check_reachable(path)
    }

    fn check_reachable(&self, path: &Path) -> io::Result<()> {
        match &*self.broken.lock().unwrap() {
            Some(broken) if path.starts_with(broken) => {
                Err(io::Error::other("injected failure of the disk"))
            }
            _ => Ok(()),
        }
    }

    fn take_descriptor(&self) -> io::Result<()> {
        exhausted_if(&self.no_descriptors)
    }

    fn read(&self) -> io::Result<()> {
        let hook = self.before_failed_read.lock().unwrap().take();
        let Some(Hook(hook)) = hook else { return Ok(()) };
        hook();
        Err(io::Error::other("injected read error"))
    }

    /// Makes each write to a `.log` file advance `clock` by `step_ms`.
    pub fn slow_writes(&self, clock: &Arc<ManualClock>, step_ms: i64) {
        *self.slow_writes.lock().unwrap() = Some((Arc::clone(clock), step_ms));
    }

    fn write(&self) {
        if let Some((clock, step_ms)) = &*self.slow_writes.lock().unwrap() {
            clock.advance_ms(*step_ms);
            // Yield the CPU, as a thread that waits for a disk does.
            std::thread::sleep(Duration::from_micros(10));
        }
    }

    fn sync(&self) -> io::Result<()> {
        let mut held = self.held.lock().unwrap();
        while *held {
            held = self.released.wait(held).unwrap();
        }
        self.syncs.fetch_add(1, Ordering::SeqCst);
        if self.sync_fails.load(Ordering::SeqCst) {
            return Err(io::Error::other("injected sync error"));
        }
        Ok(())
    }
}

fn exhausted_if(switch: &AtomicBool) -> io::Result<()> {
    if switch.load(Ordering::SeqCst) {
        return Err(io::Error::from_raw_os_error(libc::EMFILE));
    }
    Ok(())
}

/// A disk with [`Faults`].
#[derive(Debug)]
pub struct FaultyFiles(pub Arc<Faults>);

impl FileSystem for FaultyFiles {
    fn open(&self, path: &Path, mode: OpenMode) -> io::Result<Arc<dyn File>> {
        self.0.check_reachable(path)?;
        self.0.take_descriptor()?;
        let file = self.0.inner().open(path, mode)?;
        // The files that the cleaner writes, and the journal, count as `.log` files too.
        let name = path.file_name().unwrap_or_default().to_string_lossy();
        let cleaning = name.ends_with(".log.cleaned");
        let hook = self.0.on_cleaned_segment.lock().unwrap().take_if(|_| cleaning);
        if let Some(Hook(hook)) = hook {
            hook();
        }
        if name.ends_with(".log") || cleaning || name.starts_with("highwater-journal.") {
            return Ok(Arc::new(FaultyFile {
                file,
                cleaning,
                path: path.to_owned(),
                faults: Arc::clone(&self.0),
            }));
        }
        Ok(file)
    }

    fn open_restricted(&self, path: &Path, mode: OpenMode) -> io::Result<Arc<dyn File>> {
        if mode == OpenMode::Existing && self.0.chmod_fails.load(Ordering::SeqCst) {
            return Err(io::Error::from_raw_os_error(libc::EPERM));
        }
        self.open(path, mode)
    }

    fn create_dir_all(&self, path: &Path) -> io::Result<()> {
        self.0.change(path)?;
        self.0.inner().create_dir_all(path)
    }

    fn rename(&self, from: &Path, to: &Path) -> io::Result<()> {
        self.0.change(from)?;
        self.0.inner().rename(from, to)?;
        if to.ends_with("cleaner-offset-checkpoint") {
            self.0.cleaner_checkpoints.send_modify(|count| *count += 1);
        }
        Ok(())
    }

    fn remove_file(&self, path: &Path) -> io::Result<()> {
        let is_deleted = path.extension().is_some_and(|extension| extension == "deleted");
        let hook = self.0.before_removal.lock().unwrap().take_if(|_| is_deleted);
        if let Some(Hook(hook)) = hook {
            hook();
        }
        self.0.change(path)?;
        self.0.inner().remove_file(path)
    }

    fn remove_dir_all(&self, path: &Path) -> io::Result<()> {
        self.0.take_descriptor()?;
        self.0.change(path)?;
        self.0.inner().remove_dir_all(path)
    }

    fn sync_dir(&self, path: &Path) -> io::Result<()> {
        self.0.directory_sync(path);
        self.0.take_descriptor()?;
        exhausted_if(&self.0.no_descriptor_for_directory_sync)?;
        self.0.change(path)?;
        self.0.inner().sync_dir(path)
    }

    fn list(&self, path: &Path) -> io::Result<Vec<DirEntry>> {
        self.0.check_reachable(path)?;
        self.0.take_descriptor()?;
        self.0.inner().list(path)
    }

    fn stat(&self, path: &Path) -> io::Result<Option<FileStat>> {
        self.0.check_reachable(path)?;
        self.0.inner().stat(path)
    }

    fn lock(&self, path: &Path) -> Result<Box<dyn FileLock>, LockError> {
        let io = |source| LockError::Io { path: path.to_owned(), source };
        self.0.check_reachable(path).map_err(io)?;
        self.0.take_descriptor().map_err(io)?;
        let lock = self.0.inner().lock(path)?;
        self.0.locked.send_modify(|locked| *locked += 1);
        Ok(Box::new(ObservedLock { lock: Some(lock), faults: Arc::clone(&self.0) }))
    }

    fn link_target(&self, path: &Path) -> io::Result<Option<PathBuf>> {
        self.0.inner().link_target(path)
    }

    fn boot_id(&self) -> Option<String> {
        self.0.inner().boot_id().filter(|_| self.0.has_boot_id.load(Ordering::SeqCst))
    }

    fn space(&self, path: &Path) -> io::Result<DiskSpace> {
        self.0.check_reachable(path)?;
        let space = self.0.inner().space(path)?;
        Ok(match self.0.volume_bytes.load(Ordering::SeqCst) {
            0 => space,
            total_bytes => DiskSpace { total_bytes, ..space },
        })
    }
}

#[derive(Debug)]
struct FaultyFile {
    file: Arc<dyn File>,
    /// Opened by the cleaner for writing.
    cleaning: bool,
    path: PathBuf,
    faults: Arc<Faults>,
}

impl FaultyFile {
    fn is_full(&self) -> bool {
        self.faults.full.load(Ordering::SeqCst)
            || (self.cleaning && self.faults.full_when_cleaning.load(Ordering::SeqCst))
    }
}

impl File for FaultyFile {
    fn write_all_at(&self, bytes: &[u8], position: u64) -> io::Result<()> {
        self.faults.change(&self.path)?;
        self.faults.write();
        if self.is_full() {
            // A real disk may also complete part of the write.
            self.file.write_all_at(&bytes[..bytes.len() / 2], position)?;
            return Err(io::ErrorKind::StorageFull.into());
        }
        self.file.write_all_at(bytes, position)
    }

    fn read_at(&self, buffer: &mut [u8], position: u64) -> io::Result<usize> {
        self.faults.check_reachable(&self.path)?;
        self.faults.read()?;
        self.file.read_at(buffer, position)
    }

    fn read_resident_at(&self, buffer: &mut [u8], position: u64) -> io::Result<Option<usize>> {
        self.file.read_resident_at(buffer, position)
    }

    fn len(&self) -> io::Result<u64> {
        self.file.len()
    }

    fn set_len(&self, len_bytes: u64) -> io::Result<()> {
        self.file.set_len(len_bytes)
    }

    fn begin_sync(&self) {
        self.faults.write_backs.send_modify(|count| *count += 1);
    }

    fn sync(&self) -> io::Result<()> {
        self.faults.check_reachable(&self.path)?;
        self.faults.sync()?;
        self.file.sync()
    }

    fn drop_cache(&self) -> io::Result<()> {
        self.file.drop_cache()
    }

    fn set_modified(&self, to: Timestamp) -> io::Result<()> {
        self.file.set_modified(to)
    }

    fn reserve(&self, position: u64, len_bytes: u64) -> io::Result<()> {
        if self.is_full() {
            return Err(io::ErrorKind::StorageFull.into());
        }
        self.file.reserve(position, len_bytes)
    }
}

/// Reports when the lock is released, which is the last thing that a dropped broker does.
#[derive(Debug)]
struct ObservedLock {
    lock: Option<Box<dyn FileLock>>,
    faults: Arc<Faults>,
}

impl FileLock for ObservedLock {}

impl Drop for ObservedLock {
    fn drop(&mut self) {
        self.lock = None;
        self.faults.locked.send_modify(|locked| *locked -= 1);
    }
}
