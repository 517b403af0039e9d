//! An in-memory disk that loses unsynced changes in a crash.
//!
//! Files: changes before a [`File::sync`] are durable. Of the later writes and truncations, a crash
//! keeps either a prefix, with the last write possibly torn, or any subset, as a page cache may,
//! with zeros in the gaps.
//!
//! Directories: changes before a [`FileSystem::sync_dir`] are durable. Of the later changes, a
//! crash keeps a prefix, independently for each directory. A file that loses its directory entry is
//! gone even if it was synced. A rename between directories is durable at once, so that a crash
//! cannot leave half of it.
//!
//! A failed sync behaves as on Linux: the pages that it could not write are marked clean. Their
//! content stays readable from the page cache, also after [`SimulatedDisk::restarted`], and a later
//! sync succeeds without writing it. Unless it is written again, it is lost after a power cut,
//! [`SimulatedDisk::evict`] or [`File::drop_cache`]; a file that grew reads as zeros there.
//!
//! [`SimulatedDisk::limit`] sets the capacity. [`SimulatedDisk::fail_after`] and
//! [`SimulatedDisk::break_at`] inject errors. [`SimulatedDisk::cut_power_at`] snapshots the state
//! at one operation while the broker keeps running.

use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex, MutexGuard};

use highwater_env::{
    Clock, DirEntry, DiskSpace, EntryKind, Env, File, FileLock, FileStat, FileSystem, LockError,
    ManualClock, OpenMode, Random, SeededRandom,
};
use highwater_types::Timestamp;

use super::logs::NOW;

#[derive(Clone, Debug)]
pub struct SimulatedDisk(Arc<Mutex<State>>);

#[derive(Clone, Debug)]
struct State {
    inodes: Vec<Inode>,
    /// The first one is the root.
    directories: Vec<Directory>,
    /// Capacity for all files together.
    limit_bytes: usize,
    /// Otherwise the volume looks unlimited until a write fails.
    reports_limit: bool,
    /// Writes and syncs left until all of them fail.
    operations_left: Option<usize>,
    fault: Option<Fault>,
    /// How often each kind of [`DiskOp`] occurred.
    counts: [usize; 4],
    handles_max: usize,
    /// The inode whose next sync fails.
    failing_sync: Option<usize>,
    power_cut_at: Option<usize>,
    denied: Option<PathBuf>,
    /// Without boot ids, lock files can be removed, but are not listed and take no space.
    lock_files: BTreeSet<PathBuf>,
    /// The snapshot taken at the power cut.
    at_power_cut: Option<Box<State>>,
    /// See [`SimulatedDisk::fail_after_power_cut`].
    fails_after_power_cut: bool,
    /// The number of power cuts so far, on a machine that has boot ids.
    boot: Option<u64>,
    /// See [`SimulatedDisk::date_writes_by`].
    clock: Option<Arc<ManualClock>>,
}

/// A kind of operation that can fail.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum DiskOp {
    /// A modification or a sync: write, truncate, create, rename, remove, fsync.
    Change,
    /// A descriptor is needed: to open or lock a file, and to list, sync or recursively remove a
    /// directory.
    Open,
    /// A file is read.
    Read,
    /// A file is synced. It counts as a [`DiskOp::Change`] too.
    Sync,
}

/// An error to inject.
#[derive(Clone, Copy, Debug)]
pub struct Fault {
    pub op: DiskOp,
    /// Number of operations of that kind that succeed first.
    pub after: usize,
    /// Whether all later operations of that kind fail too.
    pub persistent: bool,
    pub errno: i32,
}

#[derive(Clone, Debug, Default)]
struct Inode {
    /// The content on the device.
    durable: Vec<u8>,
    /// What reads return. Differs from `durable` plus `pending` where a failed sync left clean but
    /// unwritten pages.
    cached: Vec<u8>,
    /// Dirty: the next successful sync applies these to `durable`.
    pending: Vec<Change>,
    /// Writes update it only on a disk with a clock.
    modified: i64,
}

#[derive(Clone, Debug)]
enum Change {
    Write { at: usize, bytes: Vec<u8> },
    SetLen(usize),
}

#[derive(Clone, Debug, Default)]
struct Directory {
    durable: BTreeMap<String, Entry>,
    cached: BTreeMap<String, Entry>,
    pending: Vec<NameChange>,
}

#[derive(Clone, Copy, Debug)]
enum Entry {
    File(usize),
    Directory(usize),
}

#[derive(Clone, Debug)]
enum NameChange {
    Put(String, Entry),
    Remove(String),
    Rename(String, String),
}

impl Change {
    fn apply(&self, to: &mut Vec<u8>) {
        match self {
            Self::Write { at, bytes } => {
                to.resize(to.len().max(at + bytes.len()), 0);
                to[*at..at + bytes.len()].copy_from_slice(bytes);
            }
            Self::SetLen(len) => to.resize(*len, 0),
        }
    }
}

impl NameChange {
    fn apply(&self, to: &mut BTreeMap<String, Entry>) {
        match self {
            Self::Put(name, entry) => {
                to.insert(name.clone(), *entry);
            }
            Self::Remove(name) => {
                to.remove(name);
            }
            Self::Rename(from, name) => {
                if let Some(entry) = to.remove(from) {
                    to.insert(name.clone(), entry);
                }
            }
        }
    }
}

impl Directory {
    fn change(&mut self, change: NameChange) {
        change.apply(&mut self.cached);
        self.pending.push(change);
    }

    fn make_durable(&mut self) {
        self.durable = self.cached.clone();
        self.pending.clear();
    }
}

impl SimulatedDisk {
    /// Creates a disk with a durable, empty directory `/data`.
    pub fn new() -> Self {
        let mut root = Directory::default();
        root.change(NameChange::Put("data".to_owned(), Entry::Directory(1)));
        root.make_durable();
        Self::with(Vec::new(), vec![root, Directory::default()], None)
    }

    /// From now on a broker can tell a kill from a power cut, and its lock files hold data.
    pub fn enable_boot_ids(&self) {
        self.state().boot = Some(0);
    }

    /// Makes writes set the modification time, until the disk is restarted or crashes.
    pub fn date_writes_by(&self, clock: &Arc<ManualClock>) {
        self.state().clock = Some(Arc::clone(clock));
    }

    fn with(inodes: Vec<Inode>, directories: Vec<Directory>, boot: Option<u64>) -> Self {
        Self(Arc::new(Mutex::new(State {
            inodes,
            directories,
            limit_bytes: usize::MAX,
            reports_limit: false,
            operations_left: None,
            fault: None,
            counts: [0; 4],
            handles_max: 0,
            failing_sync: None,
            clock: None,
            power_cut_at: None,
            denied: None,
            lock_files: BTreeSet::new(),
            at_power_cut: None,
            fails_after_power_cut: false,
            boot,
        })))
    }

    /// Returns an environment with this disk, a stopped clock and seeded randomness.
    pub fn env(&self, seed: u64) -> Env {
        Env {
            clock: Arc::new(ManualClock::new(NOW)),
            random: Arc::new(SeededRandom::new(seed)),
            files: Arc::new(self.clone()),
        }
    }

    /// Sets the capacity for all files together.
    pub fn set_capacity(&self, bytes: usize) {
        self.state().limit_bytes = bytes;
    }

    /// As [`Self::set_capacity`], and the volume reports it.
    pub fn set_volume_size(&self, bytes: usize) {
        let mut state = self.state();
        state.limit_bytes = bytes;
        state.reports_limit = true;
    }

    /// Returns the size of all files that have a directory entry.
    pub fn used_bytes(&self) -> usize {
        self.state().used_bytes()
    }

    /// The number of open files, plus that of the clones of this disk.
    pub fn handles(&self) -> usize {
        Arc::strong_count(&self.0)
    }

    /// The most [`Self::handles`] at any open since the last call.
    pub fn take_handles_max(&self) -> usize {
        std::mem::take(&mut self.state().handles_max)
    }

    /// From the `count`th write or sync on, all of them fail.
    pub fn fail_after(&self, count: usize) {
        self.state().operations_left = Some(count);
    }

    /// Sets or clears the injected fault, and resets the operation counts.
    pub fn inject_fault(&self, fault: Option<Fault>) {
        let mut state = self.state();
        state.counts = [0; 4];
        state.fault = fault;
    }

    /// Returns the number of operations of this kind since [`SimulatedDisk::break_at`].
    pub fn count(&self, what: DiskOp) -> usize {
        self.state().counts[what as usize]
    }

    /// Schedules a power cut after this many more changes. Later changes are not on the disk that
    /// [`SimulatedDisk::after_power_cut`] returns.
    pub fn cut_power_at(&self, changes: usize) {
        let mut state = self.state();
        state.counts = [0; 4];
        state.power_cut_at = Some(changes);
    }

    /// One of the states that the power cut may have left, chosen by `seed`; `None` before it.
    pub fn after_power_cut(&self, seed: u64) -> Option<Self> {
        Some(self.state().at_power_cut.as_ref()?.crashed(seed))
    }

    /// What the next process finds if this one was killed at the moment of
    /// [`SimulatedDisk::cut_power_at`] and the machine stayed up; `None` before that moment.
    pub fn after_kill(&self) -> Option<Self> {
        Some(self.state().at_power_cut.as_ref()?.restarted())
    }

    /// What the next process finds if this one is killed now: the same device and page cache,
    /// without injected faults.
    pub fn restarted(&self) -> Self {
        self.state().restarted()
    }

    /// Makes every operation after a power cut fail. A broker that keeps running on the abandoned
    /// disk then cannot commit anything that would let it change an object store.
    pub fn fail_after_power_cut(&self) {
        self.state().fails_after_power_cut = true;
    }

    /// As [`SimulatedDisk::restarted`], and counts as a power cut on this disk.
    pub fn abandon(&self) -> Self {
        let mut state = self.state();
        state.at_power_cut = Some(Box::new(state.clone()));
        state.restarted()
    }

    /// The next sync of this existing file fails with EIO.
    pub fn fail_next_sync(&self, path: &Path) {
        let mut state = self.state();
        state.failing_sync = Some(state.inode_of(path));
    }

    /// The kernel evicts all clean pages.
    pub fn evict(&self) {
        self.state().inodes.iter_mut().for_each(Inode::drop_clean_pages);
    }

    /// The kernel writes back all dirty pages and directory changes, as `sync(2)` does.
    pub fn write_back_all(&self) {
        let mut state = self.state();
        state.inodes.iter_mut().for_each(Inode::write_back);
        state.directories.iter_mut().for_each(Directory::make_durable);
    }

    /// Flips one bit of an existing file, on the device and in the page cache. Dirty pages are
    /// written back first.
    pub fn flip_bit(&self, path: &Path, position: usize, bit: u8) {
        let mut state = self.state();
        let inode = state.inode_of(path);
        let inode = &mut state.inodes[inode];
        inode.write_back();
        inode.durable[position] ^= 1 << bit;
        inode.cached[position] ^= 1 << bit;
    }

    /// Returns an independent copy of the disk.
    pub fn copy(&self) -> Self {
        Self(Arc::new(Mutex::new(self.state().clone())))
    }

    /// Returns the paths of all files, sorted.
    pub fn all_files(&self) -> Vec<PathBuf> {
        let state = self.state();
        let mut found = Vec::new();
        let mut directories = vec![(PathBuf::from("/"), 0)];
        while let Some((path, number)) = directories.pop() {
            for (name, entry) in &state.directories[number].cached {
                match entry {
                    Entry::File(_) => found.push(path.join(name)),
                    Entry::Directory(number) => directories.push((path.join(name), *number)),
                }
            }
        }
        found.sort();
        found
    }

    /// Makes opening `path` fail with a permission error.
    pub fn deny(&self, path: &Path) {
        self.state().denied = Some(path.to_owned());
    }

    /// False once the power was cut.
    pub fn has_power(&self) -> bool {
        self.state().at_power_cut.is_none()
    }

    /// One of the states that a power cut now may leave, chosen by `seed`.
    pub fn crashed(&self, seed: u64) -> Self {
        self.state().crashed(seed)
    }

    fn remove(&self, path: &Path) -> io::Result<()> {
        let mut state = self.state();
        if state.lock_files.remove(path) && state.entry(path).is_none() {
            return Ok(());
        }
        state.entry(path).ok_or(io::ErrorKind::NotFound)?;
        state.begin_op(DiskOp::Change)?;
        let (parent, name) = split(path);
        state.directory(parent)?.change(NameChange::Remove(name.to_owned()));
        Ok(())
    }

    fn state(&self) -> MutexGuard<'_, State> {
        self.0.lock().expect("no test panics while it holds the disk")
    }
}

impl Inode {
    fn crashed(&self, random: &SeededRandom) -> Self {
        let mut kept = self.durable.clone();
        if random.next_u64().is_multiple_of(3) {
            self.pending.iter().filter(|_| random.next_u64().is_multiple_of(2)).for_each(
                |change| {
                    change.apply(&mut kept);
                },
            );
        } else {
            let count = below(random, self.pending.len() + 1);
            self.pending[..count].iter().for_each(|change| change.apply(&mut kept));
            if let Some(Change::Write { at, bytes }) = self.pending.get(count) {
                let torn = below(random, bytes.len() + 1);
                Change::Write { at: *at, bytes: bytes[..torn].to_vec() }.apply(&mut kept);
            }
        }
        Self { durable: kept.clone(), cached: kept, pending: Vec::new(), modified: self.modified }
    }
}

impl Directory {
    fn crashed(&self, random: &SeededRandom) -> Self {
        let mut kept = self.durable.clone();
        let count = below(random, self.pending.len() + 1);
        self.pending[..count].iter().for_each(|change| change.apply(&mut kept));
        Self { durable: kept.clone(), cached: kept, pending: Vec::new() }
    }
}

/// A number below `bound`.
pub fn below(random: &SeededRandom, bound: usize) -> usize {
    (random.next_u64() % bound as u64) as usize
}

impl State {
    fn crashed(&self, seed: u64) -> SimulatedDisk {
        let random = SeededRandom::new(seed);
        let inodes = self.inodes.iter().map(|inode| inode.crashed(&random)).collect();
        // A directory that loses its entry becomes unreachable with all its content.
        let directories = self.directories.iter().map(|names| names.crashed(&random)).collect();
        SimulatedDisk::with(inodes, directories, self.boot.map(|boot| boot + 1))
    }

    fn restarted(&self) -> SimulatedDisk {
        SimulatedDisk::with(self.inodes.clone(), self.directories.clone(), self.boot)
    }

    fn inode_of(&self, path: &Path) -> usize {
        match self.entry(path) {
            Some(Entry::File(inode)) => inode,
            _ => panic!("{} is not a file", path.display()),
        }
    }

    fn free_bytes(&self) -> usize {
        if self.limit_bytes == usize::MAX {
            // Half of it, so that adding the length of a file cannot overflow.
            return usize::MAX / 2;
        }
        self.limit_bytes.saturating_sub(self.used_bytes())
    }

    fn used_bytes(&self) -> usize {
        let entries = self.directories.iter().flat_map(|directory| directory.cached.values());
        let files = entries.filter_map(|entry| match entry {
            Entry::File(inode) => Some(self.inodes[*inode].cached.len()),
            Entry::Directory(_) => None,
        });
        files.sum()
    }

    fn number_of(&self, path: &Path) -> Option<usize> {
        path.iter().skip(1).try_fold(0, |at, name| {
            match self.directories[at].cached.get(name.to_str().expect("UTF-8"))? {
                Entry::Directory(number) => Some(*number),
                Entry::File(_) => None,
            }
        })
    }

    fn directory(&mut self, path: &Path) -> io::Result<&mut Directory> {
        let number = self.number_of(path).ok_or(io::ErrorKind::NotFound)?;
        Ok(&mut self.directories[number])
    }

    fn entry(&self, path: &Path) -> Option<Entry> {
        let (parent, name) = split(path);
        self.directories[self.number_of(parent)?].cached.get(name).copied()
    }

    /// Counts a write or sync.
    fn operate(&mut self) -> io::Result<()> {
        self.begin_op(DiskOp::Change)?;
        match &mut self.operations_left {
            None => Ok(()),
            Some(0) => Err(io::Error::other("simulated I/O error")),
            Some(left) => {
                *left -= 1;
                Ok(())
            }
        }
    }

    /// Counts an operation and applies the scheduled power cut or fault.
    fn begin_op(&mut self, what: DiskOp) -> io::Result<()> {
        let count = self.counts[what as usize];
        if what == DiskOp::Change && self.power_cut_at == Some(count) && self.at_power_cut.is_none()
        {
            self.at_power_cut = Some(Box::new(self.clone()));
        }
        self.counts[what as usize] += 1;
        if self.fails_after_power_cut && self.at_power_cut.is_some() {
            return Err(io::Error::from_raw_os_error(libc::EIO));
        }
        match self.fault {
            Some(Fault { op: kind, after, persistent: lasting, errno })
                if kind == what && (count == after || (lasting && count > after)) =>
            {
                Err(io::Error::from_raw_os_error(errno))
            }
            _ => Ok(()),
        }
    }
}

fn split(path: &Path) -> (&Path, &str) {
    let parent = path.parent().expect("absolute");
    (parent, path.file_name().expect("a name").to_str().expect("UTF-8"))
}

impl FileSystem for SimulatedDisk {
    fn open(&self, path: &Path, mode: OpenMode) -> io::Result<Arc<dyn File>> {
        let mut state = self.state();
        let (parent, name) = split(path);
        state.begin_op(DiskOp::Open)?;
        state.handles_max = state.handles_max.max(self.handles());
        if state.denied.as_deref() == Some(path) {
            return Err(io::ErrorKind::PermissionDenied.into());
        }
        let inode = match (state.entry(path), mode) {
            (Some(Entry::Directory(_)), _) => return Err(io::ErrorKind::IsADirectory.into()),
            (Some(_), OpenMode::CreateNew) => return Err(io::ErrorKind::AlreadyExists.into()),
            (Some(Entry::File(inode)), _) => inode,
            (None, OpenMode::Existing | OpenMode::ReadOnly) => {
                return Err(io::ErrorKind::NotFound.into());
            }
            (None, _) => {
                let inode = state.inodes.len();
                state.directory(parent)?;
                state.begin_op(DiskOp::Change)?;
                let directory = state.directory(parent)?;
                directory.change(NameChange::Put(name.to_owned(), Entry::File(inode)));
                state.inodes.push(Inode::default());
                inode
            }
        };
        if mode == OpenMode::CreateOrTruncate {
            state.begin_op(DiskOp::Change)?;
            state.inodes[inode].change(Change::SetLen(0));
        }
        Ok(Arc::new(SimulatedFile { disk: self.clone(), inode }))
    }

    fn create_dir_all(&self, path: &Path) -> io::Result<()> {
        let mut state = self.state();
        let missing: Vec<&Path> =
            path.ancestors().filter(|path| state.number_of(path).is_none()).collect();
        for path in missing.into_iter().rev() {
            let (parent, name) = split(path);
            state.begin_op(DiskOp::Change)?;
            let entry = Entry::Directory(state.directories.len());
            state.directory(parent)?.change(NameChange::Put(name.to_owned(), entry));
            state.directories.push(Directory::default());
        }
        Ok(())
    }

    fn rename(&self, from: &Path, to: &Path) -> io::Result<()> {
        let mut state = self.state();
        let entry = state.entry(from).ok_or(io::ErrorKind::NotFound)?;
        state.begin_op(DiskOp::Change)?;
        let (from_parent, from) = split(from);
        let (to_parent, to) = split(to);
        if from_parent == to_parent {
            let change = NameChange::Rename(from.to_owned(), to.to_owned());
            state.directory(from_parent)?.change(change);
            return Ok(());
        }
        state.directory(from_parent)?.change(NameChange::Remove(from.to_owned()));
        state.directory(to_parent)?.change(NameChange::Put(to.to_owned(), entry));
        for directory in [from_parent, to_parent] {
            state.directory(directory)?.make_durable();
        }
        Ok(())
    }

    fn remove_file(&self, path: &Path) -> io::Result<()> {
        self.remove(path)
    }

    fn remove_dir_all(&self, path: &Path) -> io::Result<()> {
        self.state().begin_op(DiskOp::Open)?;
        self.remove(path)
    }

    fn sync_dir(&self, path: &Path) -> io::Result<()> {
        let mut state = self.state();
        state.begin_op(DiskOp::Open)?;
        state.operate()?;
        state.directory(path)?.make_durable();
        Ok(())
    }

    fn list(&self, path: &Path) -> io::Result<Vec<DirEntry>> {
        let mut state = self.state();
        state.begin_op(DiskOp::Open)?;
        let entries = state.directory(path)?.cached.iter().map(|(name, entry)| DirEntry {
            name: name.clone(),
            kind: match entry {
                Entry::File(_) => EntryKind::File,
                Entry::Directory(_) => EntryKind::Directory,
            },
        });
        Ok(entries.collect())
    }

    fn stat(&self, path: &Path) -> io::Result<Option<FileStat>> {
        let state = self.state();
        if state.number_of(path).is_some() {
            return Ok(Some(FileStat { len_bytes: 0, modified: Timestamp::new(0) }));
        }
        let Some(Entry::File(inode)) = state.entry(path) else { return Ok(None) };
        let inode = &state.inodes[inode];
        let modified = Timestamp::new(inode.modified);
        Ok(Some(FileStat { len_bytes: inode.cached.len() as u64, modified }))
    }

    fn lock(&self, path: &Path) -> Result<Box<dyn FileLock>, LockError> {
        #[derive(Debug)]
        struct Lock;
        impl FileLock for Lock {}
        let opened = match self.boot_id() {
            Some(_) => self.open(path, OpenMode::CreateOrKeep).map(drop),
            None => self.state().begin_op(DiskOp::Open),
        };
        opened.map_err(|source| LockError::Io { path: path.to_owned(), source })?;
        self.state().lock_files.insert(path.to_owned());
        Ok(Box::new(Lock))
    }

    fn boot_id(&self) -> Option<String> {
        self.state().boot.map(|boot| boot.to_string())
    }

    fn space(&self, _path: &Path) -> io::Result<DiskSpace> {
        let state = self.state();
        if !state.reports_limit {
            return Ok(DiskSpace { total_bytes: u64::MAX, usable_bytes: u64::MAX });
        }
        let usable = state.limit_bytes.saturating_sub(state.used_bytes());
        Ok(DiskSpace { total_bytes: state.limit_bytes as u64, usable_bytes: usable as u64 })
    }
}

impl Inode {
    fn change(&mut self, change: Change) {
        change.apply(&mut self.cached);
        self.pending.push(change);
    }

    fn write_back(&mut self) {
        self.pending.drain(..).for_each(|change| change.apply(&mut self.durable));
    }

    /// The first half of the dirty writes is unaffected; the others become clean without being
    /// written. The length is metadata, which a later sync still makes durable.
    fn fail_write_back(&mut self) {
        let unaffected = self.pending.len() / 2;
        let mut len = self.durable.len();
        for (index, change) in self.pending.iter_mut().enumerate() {
            len = match change {
                Change::Write { at, bytes } => len.max(*at + bytes.len()),
                Change::SetLen(len) => *len,
            };
            if index >= unaffected {
                *change = Change::SetLen(len);
            }
        }
    }

    fn drop_clean_pages(&mut self) {
        self.cached.clone_from(&self.durable);
        self.pending.iter().for_each(|change| change.apply(&mut self.cached));
    }
}

#[derive(Debug)]
struct SimulatedFile {
    disk: SimulatedDisk,
    inode: usize,
}

impl File for SimulatedFile {
    fn write_all_at(&self, bytes: &[u8], position: u64) -> io::Result<()> {
        let mut state = self.disk.state();
        let at = position as usize;
        let broken = state.operate();
        let free = state.free_bytes();
        let now = state.clock.as_ref().map(|clock| clock.wall().get());
        let inode = &mut state.inodes[self.inode];
        inode.modified = now.unwrap_or(inode.modified);
        let available = (inode.cached.len() + free).saturating_sub(at);
        // A failing write is partial: half of it after an I/O error, and what fits on a full disk.
        let written = if broken.is_err() { bytes.len() / 2 } else { bytes.len().min(available) };
        if written > 0 || bytes.is_empty() {
            inode.change(Change::Write { at, bytes: bytes[..written].to_vec() });
        }
        broken?;
        if written < bytes.len() { Err(io::ErrorKind::StorageFull.into()) } else { Ok(()) }
    }

    fn read_at(&self, buffer: &mut [u8], position: u64) -> io::Result<usize> {
        let mut state = self.disk.state();
        state.begin_op(DiskOp::Read)?;
        let rest = state.inodes[self.inode].cached.get(position as usize..).unwrap_or_default();
        let len = rest.len().min(buffer.len());
        buffer[..len].copy_from_slice(&rest[..len]);
        Ok(len)
    }

    fn read_resident_at(&self, buffer: &mut [u8], position: u64) -> io::Result<Option<usize>> {
        self.read_at(buffer, position).map(Some)
    }

    fn len(&self) -> io::Result<u64> {
        Ok(self.disk.state().inodes[self.inode].cached.len() as u64)
    }

    fn set_len(&self, len_bytes: u64) -> io::Result<()> {
        let mut state = self.disk.state();
        state.begin_op(DiskOp::Change)?;
        state.inodes[self.inode].change(Change::SetLen(len_bytes as usize));
        Ok(())
    }

    fn sync(&self) -> io::Result<()> {
        let mut state = self.disk.state();
        let mut synced = state.operate().and(state.begin_op(DiskOp::Sync));
        if state.failing_sync.take_if(|inode| *inode == self.inode).is_some() {
            synced = Err(io::Error::from_raw_os_error(libc::EIO));
        }
        let inode = &mut state.inodes[self.inode];
        match synced {
            Ok(()) => inode.write_back(),
            Err(_) => inode.fail_write_back(),
        }
        synced
    }

    fn drop_cache(&self) -> io::Result<()> {
        self.disk.state().inodes[self.inode].drop_clean_pages();
        Ok(())
    }

    fn set_modified(&self, to: Timestamp) -> io::Result<()> {
        self.disk.state().begin_op(DiskOp::Change)?;
        self.disk.state().inodes[self.inode].modified = to.get();
        Ok(())
    }

    fn reserve(&self, _position: u64, _len_bytes: u64) -> io::Result<()> {
        Ok(())
    }
}
