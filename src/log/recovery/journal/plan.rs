//! Sorts the batches of a journal by segment, and visits the segments in parallel.

use std::collections::HashMap;
use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use highwater_env::{
    File, FileSystem, OpenMode, is_disk_full, is_out_of_descriptors, is_path_error, map_parallel,
};
use highwater_storage::journal::held::HeldLogs;
use highwater_storage::journal::{BatchLocation, JournalDamage, JournalReader, JournaledBatch};
use highwater_storage::manifest::{Entries, Manifest};
use highwater_types::{Offset, PartitionIndex, TopicId, TopicName, TopicPartition};

use super::DirectoryHistory;
use super::new_log::NewLog;
use super::segment::{Difference, Gaps, compare, restore};
use crate::recovery::partition_directory::{segment_bases, topic_id_in};
use crate::segment::{FileKind, file_name};

/// Batches are sorted this many at a time, which takes a few MiB.
const PLANNED_BATCHES_MAX: usize = 200_000;
/// Each segment waits for two fsyncs, which a disk serves better in parallel.
const THREADS_MAX: usize = 16;
const SEGMENTS_PER_THREAD: usize = 16;

#[derive(Debug, PartialEq, Eq, Hash)]
pub(super) struct SegmentId {
    pub(super) partition: TopicPartition,
    pub(super) topic_id: TopicId,
    pub(super) base_offset: Offset,
}

/// The journaled batches of a segment with their positions in it, in order.
pub(super) type Batches = Vec<(u32, JournaledBatch)>;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Mode {
    Compare,
    Restore(Gaps),
}

/// What was found at the place of a segment.
#[derive(Debug)]
pub(super) enum Found {
    Segment(Difference),
    /// Retention has deleted the segment, or a crash came before its creation was synced and any of
    /// its batches was acknowledged.
    NoSegment,
    /// The partition directory is missing, empty, inaccessible or of another topic.
    NoLog,
    /// The disk is too full for the batches that the segment lacks.
    NoSpace,
}

/// One pass over a journal.
pub(super) struct Pass<'a> {
    pub(super) files: &'a dyn FileSystem,
    pub(super) directory: &'a Path,
    /// The log directories of the partitions that have left `directory`.
    pub(super) moved: &'a HashMap<TopicPartition, PathBuf>,
    pub(super) manifest: &'a Manifest,
    pub(super) history: &'a dyn DirectoryHistory,
    /// The page cache has survived, so no crash explains a missing file.
    pub(super) is_cached: bool,
    /// The new logs that the page cache has kept a record of. A volume can lose that record, and
    /// their directories, while the machine keeps running.
    pub(super) cached_new_logs: Entries,
    pub(super) reader: JournalReader,
    /// If set, the batches of other logs are skipped.
    pub(super) only: Option<&'a HeldLogs>,
}

type Visited = (SegmentId, Batches, Found);

impl Pass<'_> {
    /// Reports each segment to `visit`; one with very many batches, several times. Returns
    /// the first damage of the journal. Blocks.
    pub(super) fn run(
        &self,
        mode: Mode,
        mut visit: impl FnMut(Visited) -> io::Result<()>,
    ) -> io::Result<Option<JournalDamage>> {
        let mut plan: HashMap<SegmentId, Batches> = HashMap::new();
        let mut planned = 0;
        let damage = self.reader.for_each(|location, batch| {
            let is_wanted =
                |segment: &SegmentId| self.only.is_none_or(|logs| logs.contains(&segment.log()));
            let Some(segment) = SegmentId::of(location).filter(is_wanted) else { return Ok(()) };
            plan.entry(segment).or_default().push((location.position, batch));
            planned += 1;
            if planned % PLANNED_BATCHES_MAX == 0 {
                self.visit_all(mode, plan.drain().collect())?
                    .into_iter()
                    .try_for_each(&mut visit)?;
            }
            Ok(())
        })?;
        self.visit_all(mode, plan.into_iter().collect())?.into_iter().try_for_each(visit)?;
        Ok(damage)
    }

    fn visit_all(
        &self,
        mode: Mode,
        segments: Vec<(SegmentId, Batches)>,
    ) -> io::Result<Vec<Visited>> {
        let threads = segments.len().div_ceil(SEGMENTS_PER_THREAD).min(THREADS_MAX);
        let visited = map_parallel("replay", threads, segments, |(segment, batches)| {
            let found =
                self.visit(mode, &segment, &batches).map_err(|error| segment.failed(error))?;
            Ok((segment, batches, found))
        });
        visited.unwrap_or_else(|panic| std::panic::resume_unwind(panic)).into_iter().collect()
    }

    fn visit(&self, mode: Mode, segment: &SegmentId, batches: &Batches) -> io::Result<Found> {
        let opened = match self.complete_new_log(mode, segment, batches) {
            Ok(None) => self.open(mode, segment),
            Ok(Some(found)) => return Ok(found),
            Err(error) => Err(error),
        };
        let file = match opened {
            Ok(Ok(file)) => file,
            Ok(Err(found)) => return Ok(found),
            Err(error) if is_path_error(&error) => return Ok(Found::NoLog),
            Err(error) if is_disk_full(&error) => return Ok(Found::NoSpace),
            Err(error) => return Err(error),
        };
        let difference = match mode {
            Mode::Compare => compare(&file, &self.reader, batches, Gaps::Conflict, |_, _| Ok(())),
            Mode::Restore(gaps) => restore(&file, &self.reader, batches, gaps),
        };
        match difference {
            Err(error) if is_disk_full(&error) => Ok(Found::NoSpace),
            difference => difference.map(Found::Segment),
        }
    }

    /// True if `batches` begin a log whose directory may never have been synced.
    pub(super) fn is_new_log(&self, mode: Mode, segment: &SegmentId, batches: &Batches) -> bool {
        let has_first_batch = batches.first().is_some_and(|(position, _)| *position == 0);
        // A damaged journal may have lost it.
        segment.base_offset == Offset::ZERO
            && (has_first_batch || mode == Mode::Restore(Gaps::Leave))
            && self.manifest.topic_of(&segment.partition) != Some(segment.topic_id)
            && self.history.is_assigned(&segment.partition, segment.topic_id)
    }

    /// Returns what was found, if that is known without opening the segment.
    fn complete_new_log(
        &self,
        mode: Mode,
        segment: &SegmentId,
        batches: &Batches,
    ) -> io::Result<Option<Found>> {
        if !self.is_new_log(mode, segment, batches) {
            return Ok(None);
        }
        let directory = self.directory_of(segment);
        let log = NewLog { files: self.files, directory: &directory, topic: segment.topic_id };
        let was_kept = self.cached_new_logs.get(&segment.partition) == Some(&segment.topic_id);
        let is_lost = !was_kept && log.is_incomplete()?;
        if mode == Mode::Compare {
            let all = Difference { lacking: batches.len() as u64, ..Difference::default() };
            return Ok(is_lost.then_some(Found::Segment(all)));
        }
        if is_lost {
            log.create()?;
        }
        log.persist().map(|()| None)
    }

    fn directory_of(&self, segment: &SegmentId) -> PathBuf {
        let root = self.moved.get(&segment.partition).map_or(self.directory, PathBuf::as_path);
        root.join(segment.partition.to_string())
    }

    fn open(&self, mode: Mode, segment: &SegmentId) -> io::Result<Result<Arc<dyn File>, Found>> {
        let directory = self.directory_of(segment);
        // The manifest can still list a deleted topic whose successor has the directory.
        let is_current = |topic: &TopicId| self.history.is_assigned(&segment.partition, *topic);
        let listed = || self.manifest.topic_of(&segment.partition).filter(is_current);
        if topic_id_in(self.files, &directory)?.or_else(listed) != Some(segment.topic_id) {
            return Ok(Err(Found::NoLog));
        }
        let path = directory.join(file_name(segment.base_offset, FileKind::Log));
        let mode = if mode == Mode::Compare { OpenMode::ReadOnly } else { OpenMode::Existing };
        match self.files.open(&path, mode) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => {
                let is_emptied = segment_bases(self.files, &directory)?.is_empty();
                Ok(Err(if is_emptied { Found::NoLog } else { Found::NoSegment }))
            }
            opened => opened.map(Ok),
        }
    }
}

impl SegmentId {
    /// Returns `None` for a name that is no topic's, and so might lead out of the log directory.
    fn of(location: &BatchLocation<'_>) -> Option<Self> {
        let topic = TopicName::new(location.topic).ok()?;
        Some(Self {
            partition: TopicPartition { topic, partition: location.partition },
            topic_id: location.topic_id,
            base_offset: location.segment_base,
        })
    }

    pub(super) fn log(&self) -> (TopicId, PartitionIndex) {
        (self.topic_id, self.partition.partition)
    }

    pub(super) fn location(&self, position: u32) -> BatchLocation<'_> {
        BatchLocation {
            topic_id: self.topic_id,
            topic: self.partition.topic.as_str(),
            partition: self.partition.partition,
            segment_base: self.base_offset,
            position,
        }
    }

    fn failed(&self, error: io::Error) -> io::Error {
        // Startup recognizes this error by its number.
        if is_out_of_descriptors(&error) {
            return error;
        }
        let text = format!(
            "cannot restore {} from the journal: {error}. The journal is kept; remove the cause and restart",
            self.partition
        );
        io::Error::new(error.kind(), text)
    }
}
