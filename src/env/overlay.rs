//! A copy-on-write file system for dry runs: reads go to an underlying file system, and changes
//! stay in memory.
//!
//! `highwater check` runs the real startup code on a stopped node's directories through it, and
//! then reports what startup would have changed. The namespace is under one lock, and handles of
//! the same file share its contents.

use std::collections::BTreeMap;
use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use highwater_types::Timestamp;
use parking_lot::{Mutex, RwLock};

use super::files::{
    DirEntry, DiskSpace, EntryKind, File, FileLock, FileStat, FileSystem, LockError, OpenMode,
};

/// The limit on buffered changes, beyond which the overlay reports a full disk. Startup writes more
/// than a few MiB only when it saves a truncated tail, and skips that on a full disk.
const BUFFERED_BYTES_MAX: u64 = 256 * 1024 * 1024;

const COMPARED_BYTES: usize = 64 * 1024;

#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Change {
    /// A new file of this length.
    Created(u64),
    CreatedDirectory,
    /// The file was truncated; holds the old and new length.
    Cut(u64, u64),
    /// The contents changed; holds the old and new length.
    Rewritten(u64, u64),
    Removed,
    RenamedTo(PathBuf),
}

/// A file system that keeps all changes in memory, on top of a read-only view of another.
#[derive(Debug)]
pub struct Overlay {
    lower: Arc<dyn FileSystem>,
    nodes: Mutex<BTreeMap<PathBuf, Node>>,
    usage: Arc<Usage>,
    /// The caller holds the locks of the underlying directories.
    is_locked: bool,
}

/// An entry that shadows the underlying file system at one path.
#[derive(Clone, Debug)]
enum Node {
    Directory,
    File(Arc<Content>),
    /// Removed, or renamed to a path.
    Removed(Option<PathBuf>),
}

#[derive(Debug, Default)]
struct Usage {
    buffered_bytes: AtomicU64,
}

impl Usage {
    fn take(&self, bytes: usize) -> io::Result<()> {
        let kept = self.buffered_bytes.fetch_add(bytes as u64, Ordering::Relaxed) + bytes as u64;
        if kept > BUFFERED_BYTES_MAX { Err(io::ErrorKind::StorageFull.into()) } else { Ok(()) }
    }
}

impl Overlay {
    /// Creates an overlay that never modifies `lower`.
    pub fn new(lower: Arc<dyn FileSystem>) -> Self {
        Self { lower, nodes: Mutex::new(BTreeMap::new()), usage: Arc::default(), is_locked: false }
    }

    /// Like [`Overlay::new`], for directories whose locks the caller holds.
    pub fn with_locks_held(lower: Arc<dyn FileSystem>) -> Self {
        Self { is_locked: true, ..Self::new(lower) }
    }

    /// Returns the differences from the underlying file system, by path.
    pub fn changes(&self) -> io::Result<BTreeMap<PathBuf, Change>> {
        let nodes = self.nodes.lock();
        let mut changes = BTreeMap::new();
        for (path, node) in nodes.iter() {
            let before = self.lower.stat(path)?;
            let change = match (node, before) {
                (Node::Removed(_), None) => None,
                (Node::Removed(None), Some(_)) => Some(Change::Removed),
                (Node::Removed(Some(to)), Some(_)) => Some(Change::RenamedTo(to.clone())),
                (Node::Directory, None) => Some(Change::CreatedDirectory),
                (Node::Directory, Some(_)) => None,
                (Node::File(content), None) => Some(Change::Created(content.stat().len_bytes)),
                (Node::File(content), Some(before)) => {
                    content.difference(self.lower.as_ref(), path, before)?
                }
            };
            changes.extend(change.map(|change| (path.clone(), change)));
        }
        Ok(changes)
    }

    /// Returns the file at `path`, creating a node for an underlying file on first access.
    fn file(&self, path: &Path) -> io::Result<Option<Arc<Content>>> {
        let mut nodes = self.nodes.lock();
        match nodes.get(path) {
            Some(Node::File(content)) => return Ok(Some(Arc::clone(content))),
            Some(Node::Directory | Node::Removed(_)) => return Ok(None),
            None => {}
        }
        if self.has_removed_ancestor(&nodes, path) {
            return Ok(None);
        }
        let Some(stat) = self.lower.stat(path)? else { return Ok(None) };
        let content = Arc::new(Content::of(path, stat, Arc::clone(&self.usage)));
        nodes.insert(path.to_owned(), Node::File(Arc::clone(&content)));
        Ok(Some(content))
    }

    fn has_removed_ancestor(&self, nodes: &BTreeMap<PathBuf, Node>, path: &Path) -> bool {
        path.ancestors().skip(1).any(|parent| matches!(nodes.get(parent), Some(Node::Removed(_))))
    }

    fn is_directory(&self, nodes: &BTreeMap<PathBuf, Node>, path: &Path) -> bool {
        match nodes.get(path) {
            Some(Node::Directory) => true,
            Some(Node::File(_) | Node::Removed(_)) => false,
            None => !self.has_removed_ancestor(nodes, path) && self.lower.list(path).is_ok(),
        }
    }

    fn put(&self, path: &Path, content: Arc<Content>) {
        self.nodes.lock().insert(path.to_owned(), Node::File(content));
    }

    /// Moves a file, or each file in a directory.
    fn move_all(&self, from: &Path, to: &Path) -> io::Result<()> {
        if !self.is_directory(&self.nodes.lock(), from) {
            let content = self.file(from)?.ok_or(io::ErrorKind::NotFound)?;
            self.put(to, content);
            return Ok(());
        }
        self.create_dir_all(to)?;
        for entry in self.list(from)? {
            self.move_all(&from.join(&entry.name), &to.join(&entry.name))?;
        }
        Ok(())
    }

    fn mark_removed(&self, path: &Path, to: Option<&Path>) {
        let mut nodes = self.nodes.lock();
        let from_here = nodes.range(path.to_owned()..).map(|(other, _)| other);
        let inside: Vec<_> =
            from_here.take_while(|other| other.starts_with(path)).cloned().collect();
        for other in inside {
            nodes.remove(&other);
        }
        nodes.insert(path.to_owned(), Node::Removed(to.map(Path::to_path_buf)));
    }
}

impl FileSystem for Overlay {
    fn open(&self, path: &Path, mode: OpenMode) -> io::Result<Arc<dyn File>> {
        let found = self.file(path)?;
        let content = match (mode, found) {
            (OpenMode::CreateNew, Some(_)) => return Err(io::ErrorKind::AlreadyExists.into()),
            (OpenMode::Existing | OpenMode::ReadOnly, None) => {
                return Err(io::ErrorKind::NotFound.into());
            }
            (OpenMode::CreateOrTruncate, Some(content)) => {
                content.state.write().set_len(0);
                content
            }
            (OpenMode::Existing | OpenMode::ReadOnly | OpenMode::CreateOrKeep, Some(content)) => {
                content
            }
            (OpenMode::CreateNew | OpenMode::CreateOrKeep | OpenMode::CreateOrTruncate, None) => {
                let content = Arc::new(Content::empty(Arc::clone(&self.usage)));
                self.put(path, Arc::clone(&content));
                content
            }
        };
        Ok(Arc::new(Handle::open(self.lower.as_ref(), content)?))
    }

    fn create_dir_all(&self, path: &Path) -> io::Result<()> {
        let mut nodes = self.nodes.lock();
        let missing: Vec<_> = path
            .ancestors()
            .filter(|path| !path.as_os_str().is_empty() && !self.is_directory(&nodes, path))
            .map(Path::to_path_buf)
            .collect();
        nodes.extend(missing.into_iter().map(|path| (path, Node::Directory)));
        Ok(())
    }

    fn rename(&self, from: &Path, to: &Path) -> io::Result<()> {
        self.move_all(from, to)?;
        self.mark_removed(from, Some(to));
        Ok(())
    }

    fn remove_file(&self, path: &Path) -> io::Result<()> {
        self.file(path)?.ok_or(io::ErrorKind::NotFound)?;
        self.mark_removed(path, None);
        Ok(())
    }

    fn remove_dir_all(&self, path: &Path) -> io::Result<()> {
        self.mark_removed(path, None);
        Ok(())
    }

    fn sync_dir(&self, _path: &Path) -> io::Result<()> {
        Ok(())
    }

    fn list(&self, path: &Path) -> io::Result<Vec<DirEntry>> {
        let nodes = self.nodes.lock();
        if !self.is_directory(&nodes, path) {
            return Err(io::ErrorKind::NotFound.into());
        }
        let mut entries = match nodes.get(path) {
            // A directory created in the overlay hides what was previously at the path.
            Some(Node::Directory) => Vec::new(),
            _ => self.lower.list(path)?,
        };
        entries.retain(|entry| !nodes.contains_key(&path.join(&entry.name)));
        let inside =
            nodes.range(path.to_owned()..).take_while(|(child, _)| child.starts_with(path));
        for (child, node) in inside.filter(|(child, _)| child.parent() == Some(path)) {
            let kind = match node {
                Node::Directory => EntryKind::Directory,
                Node::File(_) => EntryKind::File,
                Node::Removed(_) => continue,
            };
            let name = child.file_name().unwrap_or_default().to_string_lossy().into_owned();
            entries.push(DirEntry { name, kind });
        }
        Ok(entries)
    }

    fn stat(&self, path: &Path) -> io::Result<Option<FileStat>> {
        let nodes = self.nodes.lock();
        match nodes.get(path) {
            Some(Node::File(content)) => Ok(Some(content.stat())),
            Some(Node::Directory) => {
                Ok(Some(FileStat { len_bytes: 0, modified: Timestamp::new(0) }))
            }
            Some(Node::Removed(_)) => Ok(None),
            None if self.has_removed_ancestor(&nodes, path) => Ok(None),
            None => self.lower.stat(path),
        }
    }

    fn lock(&self, path: &Path) -> Result<Box<dyn FileLock>, LockError> {
        self.probe_lock(path)?;
        Ok(Box::new(NoLock))
    }

    fn probe_lock(&self, path: &Path) -> Result<(), LockError> {
        if self.is_locked { Ok(()) } else { self.lower.probe_lock(path) }
    }

    fn link_target(&self, path: &Path) -> io::Result<Option<PathBuf>> {
        let is_replaced = self.nodes.lock().contains_key(path);
        if is_replaced { Ok(None) } else { self.lower.link_target(path) }
    }

    fn file_id(&self, path: &Path) -> Option<(u64, u64)> {
        self.lower.file_id(path)
    }

    fn created_ns(&self, path: &Path) -> Option<u64> {
        self.lower.created_ns(path)
    }

    fn boot_id(&self) -> Option<String> {
        self.lower.boot_id()
    }

    fn space(&self, path: &Path) -> io::Result<DiskSpace> {
        self.lower.space(path)
    }
}

/// The overlay never writes, so it needs no lock.
#[derive(Debug)]
struct NoLock;

impl FileLock for NoLock {}

/// The contents of a file: a prefix of the underlying file, with writes layered over it.
#[derive(Debug)]
struct Content {
    /// The path of the underlying file, which each handle opens and closes itself.
    lower: Option<PathBuf>,
    usage: Arc<Usage>,
    state: RwLock<State>,
}

#[derive(Debug)]
struct State {
    /// The length of the underlying prefix that has not been truncated.
    lower_len: u64,
    len: u64,
    modified: Timestamp,
    /// Written ranges by position; no two of them overlap.
    written: BTreeMap<u64, Vec<u8>>,
}

impl Content {
    fn of(lower: &Path, stat: FileStat, usage: Arc<Usage>) -> Self {
        let FileStat { len_bytes: len, modified } = stat;
        let state = State { lower_len: len, len, modified, written: BTreeMap::new() };
        Self { lower: Some(lower.to_owned()), usage, state: RwLock::new(state) }
    }

    fn empty(usage: Arc<Usage>) -> Self {
        let modified = Timestamp::new(0);
        let state = State { lower_len: 0, len: 0, modified, written: BTreeMap::new() };
        Self { lower: None, usage, state: RwLock::new(state) }
    }

    fn stat(&self) -> FileStat {
        let state = self.state.read();
        FileStat { len_bytes: state.len, modified: state.modified }
    }

    /// Compares the contents with the underlying file at `path`.
    fn difference(
        self: &Arc<Self>,
        files: &dyn FileSystem,
        path: &Path,
        before: FileStat,
    ) -> io::Result<Option<Change>> {
        let len = self.stat().len_bytes;
        let same_file = self.lower.as_deref() == Some(path);
        if same_file && self.state.read().written.is_empty() {
            return Ok(match len.cmp(&before.len_bytes) {
                std::cmp::Ordering::Equal => None,
                std::cmp::Ordering::Less => Some(Change::Cut(before.len_bytes, len)),
                std::cmp::Ordering::Greater => Some(Change::Rewritten(before.len_bytes, len)),
            });
        }
        let lower = files.open(path, OpenMode::ReadOnly)?;
        let same = len == before.len_bytes
            && same_bytes(lower.as_ref(), &Handle::open(files, Arc::clone(self))?)?;
        Ok((!same).then_some(Change::Rewritten(before.len_bytes, len)))
    }
}

/// Compares two files of the same length.
fn same_bytes(one: &dyn File, other: &dyn File) -> io::Result<bool> {
    let mut buffers = (vec![0; COMPARED_BYTES], vec![0; COMPARED_BYTES]);
    let mut position = 0;
    loop {
        let read = one.read_at(&mut buffers.0, position)?;
        let other_read = other.read_at(&mut buffers.1, position)?;
        if read != other_read || buffers.0[..read] != buffers.1[..read] {
            return Ok(false);
        }
        if read == 0 {
            return Ok(true);
        }
        position += read as u64;
    }
}

impl State {
    fn write(&mut self, position: u64, bytes: &[u8]) {
        if bytes.is_empty() {
            return;
        }
        let end = position + bytes.len() as u64;
        let before = self
            .written
            .range(..=position)
            .next_back()
            .map(|(start, range)| (*start, range.len() as u64));
        let (start, mut range) = match before {
            Some((start, len)) if start + len >= position => {
                (start, self.written.remove(&start).unwrap_or_default())
            }
            _ => (position, Vec::new()),
        };
        let at =
            usize::try_from(position - start).expect("the position is within a buffered range");
        let rest = range.split_off(at);
        range.extend_from_slice(bytes);
        range.extend_from_slice(rest.get(bytes.len()..).unwrap_or_default());
        let covered: Vec<u64> = self.written.range(start..=end).map(|(start, _)| *start).collect();
        for other in covered {
            let Some(later) = self.written.remove(&other) else { continue };
            let have = usize::try_from(start + range.len() as u64 - other).unwrap_or(usize::MAX);
            range.extend_from_slice(later.get(have..).unwrap_or_default());
        }
        self.written.insert(start, range);
        self.len = self.len.max(end);
    }

    fn set_len(&mut self, len: u64) {
        self.lower_len = self.lower_len.min(len);
        self.len = len;
        self.written.split_off(&len);
        if let Some((start, range)) = self.written.iter_mut().next_back() {
            range.truncate(usize::try_from(len - start).unwrap_or(usize::MAX));
        }
    }

    /// Applies the buffered writes to data read from the underlying file.
    fn apply_writes(&self, buffer: &mut [u8], position: u64) {
        let end = position + buffer.len() as u64;
        for (start, range) in self.written.range(..end).rev() {
            let range_end = start + range.len() as u64;
            if range_end <= position {
                break;
            }
            let from = (*start).max(position);
            let to = range_end.min(end);
            let slice = |base: u64| -> std::ops::Range<usize> {
                let index = |at: u64| usize::try_from(at - base).expect("within a buffer");
                index(from)..index(to)
            };
            buffer[slice(position)].copy_from_slice(&range[slice(*start)]);
        }
    }
}

#[derive(Debug)]
struct Handle {
    content: Arc<Content>,
    lower: Option<Arc<dyn File>>,
}

impl Handle {
    fn open(files: &dyn FileSystem, content: Arc<Content>) -> io::Result<Self> {
        let lower = match &content.lower {
            Some(path) => Some(files.open(path, OpenMode::ReadOnly)?),
            None => None,
        };
        Ok(Self { content, lower })
    }
}

impl File for Handle {
    fn write_all_at(&self, bytes: &[u8], position: u64) -> io::Result<()> {
        self.content.usage.take(bytes.len())?;
        self.content.state.write().write(position, bytes);
        Ok(())
    }

    fn read_at(&self, buffer: &mut [u8], position: u64) -> io::Result<usize> {
        let state = self.content.state.read();
        let left = usize::try_from(state.len.saturating_sub(position)).unwrap_or(usize::MAX);
        let wanted = left.min(buffer.len());
        let buffer = &mut buffer[..wanted];
        let kept = usize::try_from(state.lower_len.saturating_sub(position)).unwrap_or(usize::MAX);
        let (from_below, new) = buffer.split_at_mut(kept.min(wanted));
        if let Some(lower) = &self.lower {
            let read = lower.read_at(from_below, position)?;
            from_below[read..].fill(0);
        }
        new.fill(0);
        state.apply_writes(buffer, position);
        Ok(wanted)
    }

    fn read_resident_at(&self, buffer: &mut [u8], position: u64) -> io::Result<Option<usize>> {
        self.read_at(buffer, position).map(Some)
    }

    fn len(&self) -> io::Result<u64> {
        Ok(self.content.stat().len_bytes)
    }

    fn set_len(&self, len_bytes: u64) -> io::Result<()> {
        self.content.state.write().set_len(len_bytes);
        Ok(())
    }

    fn sync(&self) -> io::Result<()> {
        Ok(())
    }

    fn drop_cache(&self) -> io::Result<()> {
        self.lower.as_ref().map_or(Ok(()), |lower| lower.drop_cache())
    }

    fn set_modified(&self, to: Timestamp) -> io::Result<()> {
        self.content.state.write().modified = to;
        Ok(())
    }

    fn reserve(&self, _position: u64, _len_bytes: u64) -> io::Result<()> {
        Ok(())
    }
}

#[cfg(test)]
#[expect(clippy::disallowed_methods, reason = "tests create the underlying files directly")]
mod tests {
    use std::fs;

    use tempfile::TempDir;

    use super::*;
    use crate::Disk;

    fn overlay() -> (TempDir, Overlay) {
        let root = TempDir::new().unwrap();
        fs::write(root.path().join("a"), b"0123456789").unwrap();
        fs::create_dir(root.path().join("d")).unwrap();
        fs::write(root.path().join("d/x"), b"inside").unwrap();
        (root, Overlay::new(Arc::new(Disk)))
    }

    fn content(files: &Overlay, path: &Path) -> Option<Vec<u8>> {
        files.read(path).unwrap()
    }

    #[test]
    fn writes_are_visible_but_do_not_reach_the_disk() {
        let (root, files) = overlay();
        let path = root.path().join("a");
        let file = files.open(&path, OpenMode::Existing).unwrap();
        file.write_all_at(b"bc", 1).unwrap();
        file.write_all_at(b"XYZ", 2).unwrap();
        file.write_all_at(b"end", 12).unwrap();
        assert_eq!(content(&files, &path).unwrap(), b"0bXYZ56789\0\0end");
        file.set_len(3).unwrap();
        file.set_len(6).unwrap();
        assert_eq!(content(&files, &path).unwrap(), b"0bX\0\0\0");
        assert_eq!(fs::read(&path).unwrap(), b"0123456789");
        assert_eq!(files.changes().unwrap(), [(path, Change::Rewritten(10, 6))].into());
    }

    #[test]
    fn random_writes_match_a_real_file() {
        for seed in 0..200_u64 {
            let (root, files) = overlay();
            let file = files.open(&root.path().join("a"), OpenMode::Existing).unwrap();
            let real = Disk.open(&root.path().join("d/x"), OpenMode::CreateOrTruncate).unwrap();
            real.write_all_at(b"0123456789", 0).unwrap();
            let mut random = seed * 7919 + 1;
            for step in 0..20_u8 {
                random = (random * 6_364_136_223 + 1) % 1_000_003;
                let position = random % 30;
                let bytes = vec![b'a' + step; usize::try_from(random % 9).unwrap()];
                if random.is_multiple_of(5) {
                    file.set_len(position).unwrap();
                    real.set_len(position).unwrap();
                } else {
                    file.write_all_at(&bytes, position).unwrap();
                    real.write_all_at(&bytes, position).unwrap();
                }
                assert_eq!(file.read_all().unwrap(), real.read_all().unwrap(), "seed {seed}");
            }
        }
    }

    #[test]
    fn renames_and_removals_do_not_reach_the_disk() {
        let (root, files) = overlay();
        let at = |name: &str| root.path().join(name);
        files.rename(&at("d"), &at("e")).unwrap();
        files.remove_file(&at("a")).unwrap();
        files.open(&at("n"), OpenMode::CreateNew).unwrap().write_all_at(b"new", 0).unwrap();
        assert_eq!(content(&files, &at("e/x")).unwrap(), b"inside");
        assert_eq!(content(&files, &at("d/x")), None);
        assert_eq!(files.stat(&at("a")).unwrap(), None);
        let mut names: Vec<_> =
            files.list(root.path()).unwrap().into_iter().map(|entry| entry.name).collect();
        names.sort();
        assert_eq!(names, ["e", "n"]);
        let changes = files.changes().unwrap();
        assert_eq!(changes[&at("d")], Change::RenamedTo(at("e")));
        assert_eq!(changes[&at("a")], Change::Removed);
        assert_eq!(changes[&at("n")], Change::Created(3));
        assert!(root.path().join("d/x").exists() && root.path().join("a").exists());
        assert!(!root.path().join("n").exists());
    }

    #[test]
    fn identical_rewrite_is_not_a_change() {
        let (root, files) = overlay();
        let path = root.path().join("a");
        crate::write_atomically(&files, &path, b"0123456789").unwrap();
        assert_eq!(files.changes().unwrap(), BTreeMap::new());
        let file = files.open(&path, OpenMode::Existing).unwrap();
        file.set_len(4).unwrap();
        assert_eq!(file.read_all().unwrap(), b"0123");
    }
}
