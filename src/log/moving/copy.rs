//! A future log: the copy of a log that is being built in another log directory.

use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::path::Path;
use std::sync::Arc;

use highwater_env::{File, FileSystem, write_atomically};
use highwater_records::format::{partition_metadata, tier_manifest};
use highwater_storage::mirrored_file::MirroredFile;
use highwater_types::{Offset, TopicId};

use super::segment_copy::{SegmentCopy, Target};
use super::{CopyError, CopySource};
use crate::compaction::{Throttler, mark_round, unfinished_round_end};
use crate::divergence_mark;
use crate::read::view::LogView;
use crate::recovery::damage::base_offsets_of;
use crate::recovery::lost_segments;
use crate::segment::active::IndexTail;
use crate::segment::{FileKind, Segment, file_name};
use crate::write::append::{LEADER_EPOCH_CHECKPOINT, PARTITION_METADATA};

/// A future log, owned by one thread.
#[derive(Debug)]
pub struct FutureLog {
    target: Target,
    segments: BTreeMap<Offset, SegmentCopy>,
    snapshots: BTreeSet<Offset>,
    unsynced: Vec<Arc<dyn File>>,
    /// The log end offset of the view that the last pass copied.
    end: Offset,
}

impl FutureLog {
    /// Starts a future log in `directory`, discarding any earlier attempt. Blocks.
    pub fn begin(
        files: &Arc<dyn FileSystem>,
        directory: &Path,
        topic: TopicId,
    ) -> Result<Self, CopyError> {
        let copy = Self {
            target: Target { files: Arc::clone(files), directory: directory.into() },
            segments: BTreeMap::new(),
            snapshots: BTreeSet::new(),
            unsynced: Vec::new(),
            end: Offset::ZERO,
        };
        files.create_dir_all(directory).map_err(CopyError::from_target)?;
        copy.remove_leftovers()?;
        // Identifies the topic of the future log after a restart.
        let metadata = directory.join(PARTITION_METADATA);
        write_atomically(files.as_ref(), &metadata, &partition_metadata::encode(topic))
            .map_err(CopyError::from_target)?;
        if let Some(parent) = directory.parent() {
            files.sync_dir(parent).map_err(CopyError::from_target)?;
        }
        Ok(copy)
    }

    /// Nothing from an earlier attempt can be trusted: after a failed sync, the page cache has
    /// bytes that are not on disk and that no later sync writes.
    fn remove_leftovers(&self) -> Result<(), CopyError> {
        let Target { files, directory } = &self.target;
        let entries = files.list(directory).map_err(CopyError::from_target)?;
        let mut leftovers = entries.iter().filter(|entry| entry.name != PARTITION_METADATA);
        leftovers.try_for_each(|entry| self.target.remove(&directory.join(&entry.name)))
    }

    pub fn directory(&self) -> &Arc<Path> {
        &self.target.directory
    }

    /// All offsets below this one have been copied.
    pub fn end(&self) -> Offset {
        self.end
    }

    /// The bytes of `.log` files copied.
    pub fn bytes(&self) -> u64 {
        self.segments.values().map(|copy| copy.log_bytes).sum()
    }

    /// Runs one pass: copies what is new in the source, and deletes what the source no longer has.
    /// Returns the `.log` bytes copied. Blocks.
    pub fn catch_up(
        &mut self,
        source: &CopySource,
        throttler: &dyn Throttler,
    ) -> Result<u64, CopyError> {
        let view = &source.view;
        self.remove_deleted_segments(view)?;
        let mut copied = 0;
        for segment in view.segments.local() {
            let copy = self.copy_of(segment)?;
            if !copy.is_complete {
                copied += copy.complete(segment.sealed_len, throttler)?;
            }
        }
        let active = &view.segments.active;
        if view.active_len > 0 {
            copied += self.copy_of(active)?.copy_log(view.active_len, throttler)?;
        }
        // Later snapshots may be incomplete.
        self.copy_snapshots(&source.directory, Some(active.base_offset))?;
        self.end = view.log_end;
        Ok(copied)
    }

    /// The `.log` bytes that a pass over `source` would copy.
    pub fn missing_bytes(&self, source: &CopySource) -> u64 {
        let segments = &source.view.segments;
        let sealed = segments.local().iter().map(|segment| (segment, segment.sealed_len));
        let all = sealed.chain([(&segments.active, source.view.active_len)]);
        let missing = all.map(|(segment, len)| {
            let copy = self.segments.get(&segment.base_offset);
            let copy = copy.filter(|copy| copy.is_copy_of(&segment.files));
            len.saturating_sub(copy.map_or(0, |copy| copy.log_bytes))
        });
        missing.sum()
    }

    /// Syncs everything that has been copied. Blocks.
    pub fn sync(&mut self) -> Result<(), CopyError> {
        let files = std::mem::take(&mut self.unsynced);
        files.iter().try_for_each(|file| file.sync()).map_err(CopyError::from_target)?;
        let active = self.segments.values().filter(|copy| !copy.is_complete);
        for log in active.filter_map(|copy| copy.log.as_ref()) {
            log.sync().map_err(CopyError::from_target)?;
        }
        self.target.files.sync_dir(&self.target.directory).map_err(CopyError::from_target)
    }

    /// Finishes the future log after the last pass, while the caller holds the log: copies the
    /// active segment's indexes, the snapshots and the leader epochs, and syncs. `indexes` is
    /// `None` if the active segment has no files. Blocks.
    pub(super) fn complete(
        &mut self,
        source: &CopySource,
        indexes: Option<&[IndexTail]>,
        epochs: Option<&[u8]>,
    ) -> Result<(), CopyError> {
        // An empty segment keeps its file, because the file name records the log end offset.
        if let Some(indexes) = indexes {
            let copy = self.copy_of(&source.view.segments.active)?;
            let unsynced = copy.complete_active(indexes)?;
            self.unsynced.extend(unsynced);
        }
        self.copy_snapshots(&source.directory, None)?;
        self.copy_tier_manifest(&source.directory)?;
        self.copy_marks(&source.directory)?;
        let path = self.target.directory.join(LEADER_EPOCH_CHECKPOINT);
        match epochs {
            Some(bytes) => write_atomically(self.target.files.as_ref(), &path, bytes)
                .map_err(CopyError::from_target)?,
            None => self.target.remove(&path)?,
        }
        self.sync()
    }

    fn copy_tier_manifest(&self, source: &Path) -> Result<(), CopyError> {
        let files = self.target.files.as_ref();
        let target = &self.target.directory;
        let found = MirroredFile::read(files, source, tier_manifest::FILE_NAME);
        let Some((mut file, content)) = found.map_err(CopyError::from_source)? else {
            return Ok(());
        };
        file.write(files, target, &content).map_err(CopyError::from_target)
    }

    fn copy_marks(&self, source: &Path) -> Result<(), CopyError> {
        let Target { files, directory } = &self.target;
        let round = unfinished_round_end(files.as_ref(), source).map_err(CopyError::from_source)?;
        if let Some(end) = round {
            mark_round(files.as_ref(), directory, end).map_err(CopyError::from_target)?;
        }
        let listed = files.list(source).map_err(CopyError::from_source)?;
        let diverged = divergence_mark::parse_all(listed.iter().map(|entry| &entry.name));
        divergence_mark::write_all(files.as_ref(), directory, &diverged)
            .map_err(CopyError::from_target)?;
        let lost = listed.iter().find_map(|entry| lost_segments::parse(&entry.name));
        lost_segments::replace(files.as_ref(), directory, [], lost.as_ref())
            .map_err(CopyError::from_target)
    }

    /// Deletes the directory and its contents. Blocks.
    pub fn remove(files: &dyn FileSystem, directory: &Path) -> io::Result<()> {
        match files.remove_dir_all(directory) {
            Err(error) if error.kind() != io::ErrorKind::NotFound => Err(error),
            _ => Ok(()),
        }
    }

    fn remove_deleted_segments(&mut self, view: &LogView) -> Result<(), CopyError> {
        let segments = &view.segments;
        let all = segments.local().iter().chain([&segments.active]);
        let current: BTreeMap<_, _> =
            all.map(|segment| (segment.base_offset, &segment.files)).collect();
        let is_deleted = |(base, copy): &(&Offset, &SegmentCopy)| {
            current.get(base).is_none_or(|files| !copy.is_copy_of(files))
        };
        let deleted = self.segments.iter().filter(is_deleted).map(|(base, _)| *base);
        for base in deleted.collect::<Vec<_>>() {
            self.segments.remove(&base);
            self.target.remove_segment(base)?;
        }
        Ok(())
    }

    fn copy_of(&mut self, segment: &Segment) -> Result<&mut SegmentCopy, CopyError> {
        let base = segment.base_offset;
        if !self.segments.contains_key(&base) {
            let files = Arc::clone(&segment.files);
            let copy = SegmentCopy::begin(files, base, self.target.clone())?;
            self.segments.insert(base, copy);
        }
        Ok(self.segments.get_mut(&base).expect("just inserted"))
    }

    /// Copies new snapshots at or below `up_to`, and deletes those that the log has deleted.
    fn copy_snapshots(&mut self, source: &Path, up_to: Option<Offset>) -> Result<(), CopyError> {
        let listed = self.target.files.list(source).map_err(CopyError::from_source)?;
        let names = listed.into_iter().map(|entry| entry.name).collect();
        let current = base_offsets_of(&names, FileKind::Snapshot);
        for base in self.snapshots.difference(&current).copied().collect::<Vec<_>>() {
            self.target.remove(&self.target.directory.join(file_name(base, FileKind::Snapshot)))?;
            self.snapshots.remove(&base);
        }
        let new = current.difference(&self.snapshots).copied();
        for base in new.filter(|base| up_to.is_none_or(|end| *base <= end)).collect::<Vec<_>>() {
            if self.target.copy_snapshot(source, base)? {
                self.snapshots.insert(base);
            }
        }
        Ok(())
    }
}
