//! Copies one segment into a future log.

use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use highwater_env::{File, FileSystem, OpenMode};
use highwater_types::{Offset, Timestamp};

use super::{CopyError, Unthrottled};
use crate::compaction::Throttler;
use crate::segment::active::IndexTail;
use crate::segment::{FileKind, SegmentFiles, Suffix, file_name};

/// The size of each read and write.
const CHUNK_BYTES: usize = 1 << 20;

#[derive(Debug)]
pub(super) struct SegmentCopy {
    /// The source files, which stay the same when the active segment is sealed.
    source_files: Arc<SegmentFiles>,
    base_offset: Offset,
    target: Target,
    /// The target `.log`, while it may still grow.
    pub(super) log: Option<Arc<dyn File>>,
    pub(super) log_bytes: u64,
    /// The `.log` has been renamed to its final name.
    is_renamed: bool,
    pub(super) is_complete: bool,
}

#[derive(Clone, Debug)]
pub(super) struct Target {
    pub(super) files: Arc<dyn FileSystem>,
    pub(super) directory: Arc<Path>,
}

impl Target {
    fn path(&self, base_offset: Offset, kind: FileKind, suffix: Suffix) -> PathBuf {
        self.directory.join(format!("{}{}", file_name(base_offset, kind), suffix.as_str()))
    }

    pub(super) fn remove(&self, path: &Path) -> Result<(), CopyError> {
        self.files.remove_if_there(path).map_err(CopyError::from_target)
    }

    /// Deletes all files of a segment except its producer snapshot.
    pub(super) fn remove_segment(&self, base_offset: Offset) -> Result<(), CopyError> {
        self.remove(&self.path(base_offset, FileKind::Log, Suffix::Cleaned))?;
        for kind in FileKind::SEGMENT_FILES {
            self.remove(&self.path(base_offset, kind, Suffix::None))?;
        }
        Ok(())
    }

    /// Copies and syncs a producer snapshot. Returns false if it does not exist.
    pub(super) fn copy_snapshot(&self, source: &Path, offset: Offset) -> Result<bool, CopyError> {
        let name = file_name(offset, FileKind::Snapshot);
        let bytes = self.files.read(&source.join(&name)).map_err(CopyError::from_source)?;
        let Some(bytes) = bytes else { return Ok(false) };
        let opened = self.files.open(&self.directory.join(name), OpenMode::CreateOrTruncate);
        let file = opened.map_err(CopyError::from_target)?;
        // Sync at once: there is one snapshot per segment, which is too many to keep open.
        file.write_all_at(&bytes, 0).and_then(|()| file.sync()).map_err(CopyError::from_target)?;
        Ok(true)
    }
}

impl SegmentCopy {
    pub(super) fn begin(
        source_files: Arc<SegmentFiles>,
        base_offset: Offset,
        target: Target,
    ) -> Result<Self, CopyError> {
        let path = target.path(base_offset, FileKind::Log, Suffix::Cleaned);
        let log =
            target.files.open(&path, OpenMode::CreateOrKeep).map_err(CopyError::from_target)?;
        Ok(Self {
            source_files,
            base_offset,
            target,
            log: Some(log),
            log_bytes: 0,
            is_renamed: false,
            is_complete: false,
        })
    }

    pub(super) fn is_copy_of(&self, files: &Arc<SegmentFiles>) -> bool {
        Arc::ptr_eq(&self.source_files, files)
    }

    /// Copies the `.log` up to position `end`, and returns the bytes copied. Blocks.
    pub(super) fn copy_log(
        &mut self,
        end: u64,
        throttler: &dyn Throttler,
    ) -> Result<u64, CopyError> {
        if self.log_bytes >= end {
            return Ok(0);
        }
        let source = self.source_files.open_once(FileKind::Log).map_err(CopyError::from_source)?;
        let target = self.log.as_ref().expect("the file is open until the segment is complete");
        let from = self.log_bytes;
        copy_range(source.as_ref(), target.as_ref(), from..end, throttler)?;
        self.log_bytes = end;
        Ok(end - from)
    }

    /// Copies the rest of a sealed segment, syncs it and gives it its final name. Blocks.
    pub(super) fn complete(
        &mut self,
        len: u64,
        throttler: &dyn Throttler,
    ) -> Result<u64, CopyError> {
        let copied = self.copy_log(len, throttler)?;
        for kind in [FileKind::OffsetIndex, FileKind::TimeIndex, FileKind::TransactionIndex] {
            if let Some(file) = self.copy_whole(kind, throttler)? {
                file.sync().map_err(CopyError::from_target)?;
            }
        }
        self.copy_modified_time()?;
        self.truncate_log()?.sync().map_err(CopyError::from_target)?;
        self.rename_log()?;
        self.log = None;
        self.is_complete = true;
        Ok(copied)
    }

    /// Completes the active segment, whose `.log` has been copied, with its indexes. Returns the
    /// files to sync. Blocks.
    pub(super) fn complete_active(
        &mut self,
        indexes: &[IndexTail],
    ) -> Result<Vec<Arc<dyn File>>, CopyError> {
        let mut unsynced = Vec::new();
        for tail in indexes {
            unsynced.extend(self.copy_index(tail)?);
        }
        unsynced.extend(self.copy_whole(FileKind::TransactionIndex, &Unthrottled)?);
        unsynced.push(self.truncate_log()?);
        self.rename_log()?;
        Ok(unsynced)
    }

    fn copy_index(&self, tail: &IndexTail) -> Result<Option<Arc<dyn File>>, CopyError> {
        let kind = tail.kind;
        let is_empty = tail.on_disk == 0 && tail.entries.is_empty();
        // An existing empty index is copied too: Highwater and Kafka both recover a segment without
        // an index at startup.
        if is_empty && !self.has_source(kind)? {
            self.target.remove(&self.target.path(self.base_offset, kind, Suffix::None))?;
            return Ok(None);
        }
        let target = self.open_target(kind)?;
        if tail.on_disk > 0 {
            let source = self.source_files.open_once(kind).map_err(CopyError::from_source)?;
            copy_range(source.as_ref(), target.as_ref(), 0..tail.on_disk, &Unthrottled)?;
        }
        let end = tail.on_disk + tail.entries.len() as u64;
        let written = target.write_all_at(&tail.entries, tail.on_disk);
        written.and_then(|()| target.set_len(end)).map_err(CopyError::from_target)?;
        Ok(Some(target))
    }

    fn has_source(&self, kind: FileKind) -> Result<bool, CopyError> {
        let stat = self.target.files.stat(&self.source_files.path(kind));
        stat.map(|stat| stat.is_some()).map_err(CopyError::from_source)
    }

    /// Copies a whole file if it exists.
    fn copy_whole(
        &self,
        kind: FileKind,
        throttler: &dyn Throttler,
    ) -> Result<Option<Arc<dyn File>>, CopyError> {
        let source = match self.source_files.open_once(kind) {
            Ok(source) => source,
            Err(error) if error.kind() == io::ErrorKind::NotFound => {
                self.target.remove(&self.target.path(self.base_offset, kind, Suffix::None))?;
                return Ok(None);
            }
            Err(error) => return Err(CopyError::from_source(error)),
        };
        let len = source.len().map_err(CopyError::from_source)?;
        let target = self.open_target(kind)?;
        copy_range(source.as_ref(), target.as_ref(), 0..len, throttler)?;
        target.set_len(len).map_err(CopyError::from_target)?;
        Ok(Some(target))
    }

    fn open_target(&self, kind: FileKind) -> Result<Arc<dyn File>, CopyError> {
        let path = self.target.path(self.base_offset, kind, Suffix::None);
        self.target.files.open(&path, OpenMode::CreateOrKeep).map_err(CopyError::from_target)
    }

    /// Truncates the target `.log` to the copied length.
    fn truncate_log(&self) -> Result<Arc<dyn File>, CopyError> {
        let log = self.log.as_ref().expect("the file is open until the segment is complete");
        log.set_len(self.log_bytes).map_err(CopyError::from_target)?;
        Ok(Arc::clone(log))
    }

    /// Retention uses the modification time for records without timestamps.
    fn copy_modified_time(&self) -> Result<(), CopyError> {
        let stat = self.target.files.stat(&self.source_files.path(FileKind::Log));
        let modified = stat.map_err(CopyError::from_source)?.map(|stat| stat.modified);
        match (modified.filter(|at| *at > Timestamp::NONE), &self.log) {
            (Some(at), Some(log)) => log.set_modified(at).map_err(CopyError::from_target),
            _ => Ok(()),
        }
    }

    fn rename_log(&mut self) -> Result<(), CopyError> {
        if !self.is_renamed {
            let path = |suffix| self.target.path(self.base_offset, FileKind::Log, suffix);
            let renamed = self.target.files.rename(&path(Suffix::Cleaned), &path(Suffix::None));
            renamed.map_err(CopyError::from_target)?;
            self.is_renamed = true;
        }
        Ok(())
    }
}

/// Copies `range` to the same position in the target.
fn copy_range(
    source: &dyn File,
    target: &dyn File,
    range: std::ops::Range<u64>,
    throttler: &dyn Throttler,
) -> Result<(), CopyError> {
    let size = CHUNK_BYTES.min(usize::try_from(range.end - range.start).unwrap_or(CHUNK_BYTES));
    let mut buffer = vec![0; size];
    let mut at = range.start;
    while at < range.end {
        let left = usize::try_from(range.end - at).unwrap_or(usize::MAX);
        let chunk = &mut buffer[..size.min(left)];
        let read = source.read_at(chunk, at).map_err(CopyError::from_source)?;
        if read == 0 {
            return Err(CopyError::Source(io::ErrorKind::UnexpectedEof.into()));
        }
        target.write_all_at(&chunk[..read], at).map_err(CopyError::from_target)?;
        at += read as u64;
        throttler.go_on(read as u64).map_err(|_| CopyError::Stopped)?;
    }
    Ok(())
}
