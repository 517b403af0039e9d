//! The files of one segment: their names, and the descriptors and memory maps that are kept open.
//!
//! Any thread may use a [`SegmentFiles`]. One lock orders opening against renaming and moving.

use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use highwater_env::{DiskSpace, File, FileSystem, OpenMode};
use highwater_types::{Offset, Timestamp};
use parking_lot::{Mutex, MutexGuard};

use super::findings::Findings;
use super::index_file::{IndexFile, IndexMaps};
use super::remote::RemoteFiles;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum FileKind {
    /// The batches.
    Log,
    /// Offset to position.
    OffsetIndex,
    /// Time to offset.
    TimeIndex,
    /// Aborted transactions.
    TransactionIndex,
    /// Producer state up to the base offset.
    Snapshot,
}

impl FileKind {
    /// The files that belong to a segment, with the `.log` first.
    pub(crate) const SEGMENT_FILES: [Self; 4] =
        [Self::Log, Self::OffsetIndex, Self::TimeIndex, Self::TransactionIndex];
    pub(crate) const ALL: [Self; 5] =
        [Self::Log, Self::OffsetIndex, Self::TimeIndex, Self::TransactionIndex, Self::Snapshot];

    pub(crate) fn extension(self) -> &'static str {
        match self {
            Self::Log => "log",
            Self::OffsetIndex => "index",
            Self::TimeIndex => "timeindex",
            Self::TransactionIndex => "txnindex",
            Self::Snapshot => "snapshot",
        }
    }
}

/// The name of a segment file: the base offset in twenty digits, and the extension.
pub(crate) fn file_name(base_offset: Offset, kind: FileKind) -> String {
    // `{:020}` pads one zero at a time, which was 5% of the time to open a log.
    const ZEROS: &str = "00000000000000000000";
    let digits = base_offset.get().to_string();
    [&ZEROS[digits.len()..], &digits, ".", kind.extension()].concat()
}

/// Parses the base offset at the start of a segment file's name.
pub(crate) fn base_offset_of(name: &String) -> Option<Offset> {
    let digits = name.get(..20)?;
    if !digits.bytes().all(|b| b.is_ascii_digit()) || name.as_bytes().get(20) != Some(&b'.') {
        return None;
    }
    let base_offset = Offset::new(digits.parse().ok()?);
    debug_assert!(name.starts_with(&file_name(base_offset, FileKind::Log)[..20]));
    Some(base_offset)
}

/// The suffix that follows the extension in the names of a segment's files.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Suffix {
    /// The files are part of the log.
    None,
    /// Being written by the cleaner.
    Cleaned,
    /// Completely written by the cleaner, and about to replace other segments.
    Swap,
    /// Removed from the log, and awaiting deletion.
    Deleted,
}

impl Suffix {
    pub(crate) const fn as_str(self) -> &'static str {
        match self {
            Self::None => "",
            Self::Cleaned => ".cleaned",
            Self::Swap => ".swap",
            Self::Deleted => ".deleted",
        }
    }
}

/// The files of one segment, opened on first use.
#[derive(Debug)]
pub(crate) struct SegmentFiles {
    file_system: Arc<dyn FileSystem>,
    base_offset: Offset,
    /// A number that is unique in this run for a segment that the cleaner wrote, and 0 for others.
    /// Several such segments can succeed each other at one base offset, and when both are deleted,
    /// readers of the older one must not find the files of the newer one.
    cleaned: u64,
    opened: Mutex<OpenFiles>,
    pub(crate) findings: Findings,
    /// Set for a segment that has no local files. Its paths only name it in messages.
    remote: Option<RemoteFiles>,
}

/// How many segments the cleaner has written.
static CLEANED: AtomicU64 = AtomicU64::new(0);

/// The location of a segment's files and their open descriptors.
#[derive(Debug)]
pub(crate) struct OpenFiles {
    /// Changes when the log moves to another log directory.
    directory: Arc<Path>,
    suffix: Suffix,
    is_sealed: bool,
    /// Boxed, so that a closed or remote segment pays for one pointer.
    handles: Option<Box<Handles>>,
}

#[derive(Debug, Default)]
struct Handles {
    log: Option<Arc<dyn File>>,
    offset_index: Option<Arc<dyn File>>,
    time_index: Option<Arc<dyn File>>,
    maps: Option<Box<IndexMaps>>,
}

impl SegmentFiles {
    pub(crate) fn new(
        files: Arc<dyn FileSystem>,
        directory: Arc<Path>,
        base_offset: Offset,
    ) -> Self {
        let opened = Mutex::new(OpenFiles {
            directory,
            suffix: Suffix::None,
            is_sealed: false,
            handles: None,
        });
        let findings = Findings::default();
        Self { file_system: files, base_offset, cleaned: 0, opened, findings, remote: None }
    }

    /// For a segment that the cleaner is about to write.
    pub(crate) fn cleaned(
        files: Arc<dyn FileSystem>,
        directory: Arc<Path>,
        base_offset: Offset,
    ) -> Self {
        let mut segment_files = Self::new(files, directory, base_offset);
        segment_files.opened.get_mut().suffix = Suffix::Cleaned;
        segment_files.cleaned = CLEANED.fetch_add(1, Ordering::Relaxed) + 1;
        segment_files
    }

    /// For a remote segment of the same log.
    pub(crate) fn sibling_in_store(&self, remote: RemoteFiles) -> Self {
        let files = Arc::clone(&self.file_system);
        let directory = Arc::clone(&self.opened.lock().directory);
        let local = Self::new(files, directory, remote.entry.base_offset);
        local.inherit_health(self);
        Self { remote: Some(remote), ..local }
    }

    pub(crate) fn remote(&self) -> Option<&RemoteFiles> {
        self.remote.as_ref()
    }

    /// Measures the volume that holds the files.
    pub(super) fn space(&self) -> io::Result<DiskSpace> {
        self.file_system.space(&self.path(FileKind::Log))
    }

    /// The modification time of the `.log`; `None` if it is missing. Blocks.
    pub(crate) fn modified(&self) -> io::Result<Option<Timestamp>> {
        match &self.remote {
            Some(remote) => Ok(Some(remote.entry.modified)),
            None => Ok(self.file_system.stat(&self.path(FileKind::Log))?.map(|stat| stat.modified)),
        }
    }

    pub(crate) fn path(&self, kind: FileKind) -> PathBuf {
        let opened = self.opened.lock();
        self.path_with(kind, &opened, opened.suffix)
    }

    /// The paths that the files may have after a rename to `.deleted` has failed.
    pub(crate) fn possible_paths(&self) -> Vec<PathBuf> {
        let opened = self.opened.lock();
        let paths = |suffix| FileKind::ALL.map(|kind| self.path_with(kind, &opened, suffix));
        [opened.suffix, Suffix::Deleted].into_iter().flat_map(paths).collect()
    }

    /// Blocks all opens until the guard is dropped.
    pub(crate) fn lock(&self) -> MutexGuard<'_, OpenFiles> {
        self.opened.lock()
    }

    fn path_with(&self, kind: FileKind, opened: &OpenFiles, suffix: Suffix) -> PathBuf {
        let name = file_name(self.base_offset, kind);
        let suffix_text = suffix.as_str();
        opened.directory.join(match suffix {
            Suffix::Deleted if self.cleaned > 0 => format!("{name}.{}{suffix_text}", self.cleaned),
            _ => name + suffix_text,
        })
    }

    /// Returns the file, opening it if necessary, which blocks. The handle stays valid if the file
    /// is renamed or deleted.
    pub(crate) fn open(&self, kind: FileKind) -> io::Result<Arc<dyn File>> {
        // A remote file is not kept, because it would keep an evicted block on the disk.
        if let Some(remote) = &self.remote {
            return remote.open(kind);
        }
        let mut opened = self.opened.lock();
        if let Some(file) = opened.get(kind) {
            return Ok(Arc::clone(file));
        }
        let path = self.path_with(kind, &opened, opened.suffix);
        let Some(slot) = opened.slot(kind) else {
            return self.open_existing(&path, OpenMode::ReadOnly);
        };
        Ok(Arc::clone(slot.insert(self.open_existing(&path, OpenMode::Existing)?)))
    }

    /// As [`SegmentFiles::open`], but [`Access::Cached`] returns only a file that is already open.
    pub(super) fn open_for(&self, access: Access, kind: FileKind) -> io::Result<Arc<dyn File>> {
        if access == Access::Blocking {
            return self.open(kind);
        }
        // The lock is held during opens and renames, so do not wait for it.
        let opened = self.opened.try_lock().ok_or(io::ErrorKind::WouldBlock)?;
        opened.get(kind).cloned().ok_or_else(|| io::ErrorKind::WouldBlock.into())
    }

    /// True if the segment is closed; false if that cannot be determined without blocking.
    pub(crate) fn are_closed(&self) -> bool {
        self.opened.try_lock().is_some_and(|opened| opened.get(FileKind::Log).is_none())
    }

    /// Opens a file read-only, without caching the descriptor.
    pub(crate) fn open_once(&self, kind: FileKind) -> io::Result<Arc<dyn File>> {
        if let Some(remote) = &self.remote {
            return remote.open(kind);
        }
        // The lock prevents a concurrent rename.
        let opened = self.opened.lock();
        self.open_existing(&self.path_with(kind, &opened, opened.suffix), OpenMode::ReadOnly)
    }

    /// Opens a file, and names it in the error if it is missing or a dangling symbolic link.
    fn open_existing(&self, path: &Path, mode: OpenMode) -> io::Result<Arc<dyn File>> {
        self.file_system.open(path, mode).map_err(|error| {
            if error.kind() != io::ErrorKind::NotFound {
                return error;
            }
            let target = self.file_system.link_target(path).ok().flatten();
            let link = target.map(|target| format!(" is a symbolic link to {}", target.display()));
            let message = format!("{}{}: {error}", path.display(), link.unwrap_or_default());
            io::Error::new(error.kind(), message)
        })
    }

    /// Records that the indexes no longer change, which allows them to be memory-mapped.
    pub(crate) fn mark_sealed(&self) {
        self.opened.lock().is_sealed = true;
    }

    /// Adds the memory map, if there is one, to the open index `file` of this kind.
    ///
    /// Only a blocking lookup in a sealed segment gets a map: a page fault must not stall an async
    /// thread. A map is kept only while the `.log` is open, so whatever closes the descriptors of
    /// an idle, deleted or moved segment releases its maps too.
    pub(super) fn with_map(
        &self,
        kind: FileKind,
        file: Arc<dyn File>,
        access: Access,
    ) -> IndexFile {
        if access == Access::Cached {
            return IndexFile::unmapped(file, access);
        }
        let mut opened = self.opened.lock();
        let is_sealed = opened.is_sealed;
        match opened.handles.as_mut().filter(|handles| is_sealed && handles.log.is_some()) {
            Some(handles) => handles.maps.get_or_insert_default().attach(kind, file),
            None => IndexFile::unmapped(file, access),
        }
    }

    pub(crate) fn open_or_create(&self, kind: FileKind) -> io::Result<Arc<dyn File>> {
        self.file_system.open(&self.path(kind), OpenMode::CreateOrKeep)
    }

    pub(crate) fn create(&self, kind: FileKind) -> io::Result<Arc<dyn File>> {
        let file = self.file_system.open(&self.path(kind), OpenMode::CreateOrTruncate)?;
        if let Some(slot) = self.opened.lock().slot(kind) {
            *slot = Some(Arc::clone(&file));
        }
        Ok(file)
    }

    /// Drops the cached descriptors and memory maps. Readers keep the ones that they hold.
    pub(crate) fn close(&self) {
        self.opened.lock().handles = None;
    }

    /// Renames the existing files of these kinds, and returns their new paths. The `.log` is
    /// renamed first, as in Kafka; recovery completes the rest after a crash.
    pub(crate) fn rename(&self, kinds: &[FileKind], to: Suffix) -> io::Result<Vec<PathBuf>> {
        let mut renamed = Vec::new();
        // Held across the renames, so that a reader always opens a file by its current name.
        let mut opened = self.opened.lock();
        for kind in kinds {
            let from = self.path_with(*kind, &opened, opened.suffix);
            let to = self.path_with(*kind, &opened, to);
            match self.file_system.rename(&from, &to) {
                Ok(()) => renamed.push(to),
                Err(e) if e.kind() == io::ErrorKind::NotFound => {}
                Err(e) => return Err(e),
            }
        }
        opened.suffix = to;
        Ok(renamed)
    }

    /// Deletes the segment's files under their current names, except the producer snapshot.
    pub(crate) fn remove(&self) -> io::Result<()> {
        self.close();
        for kind in FileKind::SEGMENT_FILES {
            self.file_system.remove_if_there(&self.path(kind))?;
        }
        Ok(())
    }
}

impl OpenFiles {
    /// Records that the files are now in `directory`.
    pub(crate) fn move_to(&mut self, directory: &Arc<Path>) {
        self.handles = None;
        self.directory = Arc::clone(directory);
    }

    fn get(&self, kind: FileKind) -> Option<&Arc<dyn File>> {
        let handles = self.handles.as_ref()?;
        match kind {
            FileKind::Log => handles.log.as_ref(),
            FileKind::OffsetIndex => handles.offset_index.as_ref(),
            FileKind::TimeIndex => handles.time_index.as_ref(),
            FileKind::TransactionIndex | FileKind::Snapshot => None,
        }
    }

    /// `None` for a kind of file that is not kept open.
    fn slot(&mut self, kind: FileKind) -> Option<&mut Option<Arc<dyn File>>> {
        match kind {
            FileKind::Log => Some(&mut self.handles.get_or_insert_default().log),
            FileKind::OffsetIndex => Some(&mut self.handles.get_or_insert_default().offset_index),
            FileKind::TimeIndex => Some(&mut self.handles.get_or_insert_default().time_index),
            FileKind::TransactionIndex | FileKind::Snapshot => None,
        }
    }
}

/// Whether a read may wait for the disk.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Access {
    /// May block; must not be used on an async thread.
    Blocking,
    /// Uses only open files and the page cache, and otherwise fails with
    /// [`io::ErrorKind::WouldBlock`].
    Cached,
}

impl Access {
    /// Reads up to `buffer.len()` bytes. A blocking read is short only at the end of the file; a
    /// cached read must fill the buffer.
    pub(crate) fn read(
        self,
        file: &dyn File,
        buffer: &mut [u8],
        position: u64,
    ) -> io::Result<usize> {
        match self {
            Self::Blocking => file.read_at(buffer, position),
            Self::Cached => match file.read_resident_at(buffer, position)? {
                Some(read) if read == buffer.len() => Ok(read),
                Some(_) | None => Err(io::ErrorKind::WouldBlock.into()),
            },
        }
    }
}

#[cfg(test)]
mod tests {
    use highwater_env::Disk;

    use super::*;

    #[test]
    fn a_dangling_symbolic_link_is_reported_with_its_name_and_target() {
        let directory = tempfile::TempDir::new().unwrap();
        let files = SegmentFiles::new(Arc::new(Disk), directory.path().into(), Offset::new(7));
        std::os::unix::fs::symlink("unmounted/segment", files.path(FileKind::Log)).unwrap();
        for opened in [files.open(FileKind::Log), files.open_once(FileKind::Log)] {
            let error = opened.unwrap_err();
            assert_eq!(error.kind(), io::ErrorKind::NotFound);
            let expected = "00000000000000000007.log is a symbolic link to unmounted/segment";
            assert!(error.to_string().contains(expected), "{error}");
        }
    }
}
