//! Rewinds the metadata log of a stopped node to an earlier point in time.
//!
//! Batches carry their append time and the log has one writer, so the truncation offset is that of
//! the first batch appended after the point. Later batches, segments and snapshots are removed. The
//! log cannot be rewound past its first record or its oldest snapshot. A metadata transaction that
//! is open at the point is aborted, as after a crash.

use std::collections::BTreeMap;
use std::io;
use std::path::{Path, PathBuf};

use highwater_env::{Env, FileSystem, OpenMode, SEGMENT_FILE_BYTES_MAX};
use highwater_records::scan::{StoredBatch, scan};
use highwater_types::{BrokerId, DirectoryId, LeaderEpoch, Offset, Timestamp, TopicId};

use super::BatchWriter;
use super::batches;
use super::file_names::{FileKind, SnapshotId, segment};
use super::load::{LoadError, LoadedLog, load};
use super::walk::{Verdict, WalkError, walk};
use crate::image::{Image, PartitionState};
use crate::producer_ids::{allocated_below, next_after_restore};
use crate::records::{ControlRecord, MetadataRecord, PartitionRecord, Versioned};
use crate::schema_ids::gap_record;

/// Why the log cannot be rewound.
#[derive(Debug, thiserror::Error)]
pub enum RewindError {
    /// Loading the log failed, before or after truncation.
    #[error(transparent)]
    Load(#[from] LoadError),
    /// The log no longer contains the state at that time.
    #[error("the metadata log has no history before {from:?}")]
    TooEarly {
        /// The earliest time to which it can be rewound.
        from: Timestamp,
    },
    /// The clock was set back across the point, which makes the point ambiguous.
    #[error("the clock of the node was set back from {before:?} to {after:?}")]
    ClockSetBack { before: Timestamp, after: Timestamp },
    #[error("{}: {source}", .path.display())]
    Io { path: PathBuf, source: io::Error },
}

#[derive(Debug)]
pub struct Rewound {
    /// The state at the point in time.
    pub image: Image,
    /// The state before the rewind.
    pub latest: Image,
    /// The deletion times of the topics deleted after the point.
    pub removed: BTreeMap<TopicId, Timestamp>,
}

/// A smaller backward step is treated as an ordinary clock adjustment.
pub const CLOCK_TOLERANCE_MS: i64 = 1_000;

/// Removes what was appended after `at`. Producer ids and leader epochs are not used again, and
/// partitions stay in their latest log directories. Syncs everything except `directory` itself.
/// Blocks.
pub fn rewind(
    files: &dyn FileSystem,
    directory: &Path,
    cluster_id: &str,
    at: Timestamp,
) -> Result<Rewound, RewindError> {
    let latest = load(files, directory, cluster_id)?;
    let found = LogFiles::read(files, directory)?;
    let mut point =
        PointInTimeScan { at, first_timestamp: None, truncation: None, removed: BTreeMap::new() };
    for base in &found.segments {
        point.segment(files, &directory.join(segment(*base)), *base)?;
    }
    let truncation =
        point.truncation.as_ref().map_or(latest.image.end_offset, |truncation| truncation.offset);
    found.check_reachable(truncation, &point)?;
    if let Some(truncation) = point.truncation {
        truncation.apply(files, directory, &found).map_err(io_error(directory))?;
    }
    let loaded = load(files, directory, cluster_id)?;
    let image = loaded.image.clone();
    let end = latest.image;
    let preserved = preserved_records(&image, &end);
    if !preserved.is_empty() {
        let epoch = loaded.last_epoch.max(latest.last_epoch);
        append(files, directory, loaded, epoch, preserved, at).map_err(io_error(directory))?;
    }
    Ok(Rewound { image, latest: end, removed: point.removed })
}

/// Skips the producer and schema ids that the node may have issued after this copy of its log was
/// made. The records repeat its last timestamp: that of another clock could look like a step to a
/// later rewind. Blocks.
pub fn skip_ids(env: &Env, directory: &Path, cluster_id: &str) -> Result<(), RewindError> {
    let files = env.files.as_ref();
    let loaded = load(files, directory, cluster_id)?;
    let random = env.random.as_ref();
    let records =
        vec![allocated_below(next_after_restore(&loaded.image, random)), gap_record(random)];
    let epoch = loaded.last_epoch;
    let at = LogFiles::read(files, directory)?.last_append_time(files, directory)?;
    append(files, directory, loaded, epoch, records, at).map_err(io_error(directory))
}

/// A missing file counts as empty.
fn read_whole(files: &dyn FileSystem, path: &Path) -> Result<Vec<u8>, RewindError> {
    let bytes = files.read_up_to(path, SEGMENT_FILE_BYTES_MAX).map_err(io_error(path))?;
    Ok(bytes.unwrap_or_default())
}

fn io_error(path: &Path) -> impl FnOnce(io::Error) -> RewindError + '_ {
    move |source| RewindError::Io { path: path.to_owned(), source }
}

/// The segments and snapshots in the directory, in ascending order.
struct LogFiles {
    segments: Vec<Offset>,
    /// Each with the timestamp of its last record.
    snapshots: Vec<(SnapshotId, Timestamp)>,
}

impl LogFiles {
    fn read(files: &dyn FileSystem, directory: &Path) -> Result<Self, RewindError> {
        let mut found = Self { segments: Vec::new(), snapshots: Vec::new() };
        for entry in files.list(directory).map_err(io_error(directory))? {
            match FileKind::parse(&entry.name) {
                FileKind::Segment(base) => found.segments.push(base),
                FileKind::Snapshot(id) => {
                    let bytes = read_whole(files, &directory.join(&entry.name))?;
                    found.snapshots.push((id, last_timestamp(&bytes)));
                }
                FileKind::SegmentSidecar(_) | FileKind::Leftover | FileKind::Other => {}
            }
        }
        found.segments.sort();
        found.snapshots.sort_by_key(|(id, _)| *id);
        Ok(found)
    }

    /// The timestamp of the last batch, or that of the newest snapshot if the segments are empty.
    fn last_append_time(
        &self,
        files: &dyn FileSystem,
        directory: &Path,
    ) -> Result<Timestamp, RewindError> {
        for base in self.segments.iter().rev() {
            let bytes = read_whole(files, &directory.join(segment(*base)))?;
            let intact = scan(&bytes).take_while(|(_, batch)| batch.verify().is_ok());
            let last = intact.map(|(_, batch)| batch.max_timestamp()).last();
            if let Some(time) = last {
                return Ok(time);
            }
        }
        Ok(self.snapshots.last().map_or(Timestamp::NONE, |(_, time)| *time))
    }

    /// The state at `truncation_offset` must be reachable from a snapshot or from offset 0.
    fn check_reachable(
        &self,
        truncation_offset: Offset,
        point: &PointInTimeScan,
    ) -> Result<(), RewindError> {
        let start = self.segments.first().copied();
        let begins_at_zero = start == Some(Offset::ZERO);
        let mut snapshots = self.snapshots.iter().filter(|(id, _)| id.is_replay_base(start));
        let is_base =
            |(id, time): &(SnapshotId, Timestamp)| id.end <= truncation_offset && *time <= point.at;
        if (begins_at_zero && truncation_offset > Offset::ZERO) || snapshots.clone().any(is_base) {
            return Ok(());
        }
        let first = if begins_at_zero { point.first_timestamp } else { None };
        let from = first.or_else(|| snapshots.next().map(|(_, time)| *time));
        Err(RewindError::TooEarly { from: from.unwrap_or(Timestamp::NONE) })
    }
}

/// Returns the timestamp in a snapshot's header, or `NONE` if it has no header.
fn last_timestamp(snapshot: &[u8]) -> Timestamp {
    let first = scan(snapshot).next().and_then(|(_, batch)| {
        let records = batches::records(&batch).ok()?;
        let record = records.first()?;
        ControlRecord::decode(record.key?, record.value?).ok()
    });
    match first {
        Some(ControlRecord::SnapshotHeader { last_contained_log_timestamp }) => {
            last_contained_log_timestamp
        }
        _ => Timestamp::NONE,
    }
}

/// The location of the first batch appended after the point in time.
#[derive(Clone, Copy, Debug)]
struct Truncation {
    segment: Offset,
    position: u64,
    offset: Offset,
    time: Timestamp,
}

struct PointInTimeScan {
    at: Timestamp,
    first_timestamp: Option<Timestamp>,
    truncation: Option<Truncation>,
    removed: BTreeMap<TopicId, Timestamp>,
}

impl PointInTimeScan {
    fn segment(
        &mut self,
        files: &dyn FileSystem,
        path: &Path,
        base: Offset,
    ) -> Result<(), RewindError> {
        let file = files.open(path, OpenMode::ReadOnly).map_err(io_error(path))?;
        let mut position = 0;
        let walked = walk(file.as_ref(), |batch| {
            let begin = position;
            position += batch.bytes().len() as u64;
            match self.batch(batch, base, begin) {
                Ok(()) => Verdict::Valid,
                Err(error) => Verdict::Fatal(error),
            }
        });
        walked.map(drop).map_err(|error| match error {
            WalkError::Io(source) => io_error(path)(source),
            WalkError::Fatal(error) => error,
        })
    }

    fn batch(
        &mut self,
        batch: &StoredBatch<'_>,
        segment: Offset,
        position: u64,
    ) -> Result<(), RewindError> {
        let time = batch.max_timestamp();
        self.first_timestamp.get_or_insert(time);
        match self.truncation {
            None if time > self.at => {
                let offset = batch.offset_field();
                self.truncation = Some(Truncation { segment, position, offset, time });
            }
            None => return Ok(()),
            Some(truncation)
                if time <= self.at && truncation.time.get() - time.get() > CLOCK_TOLERANCE_MS =>
            {
                return Err(RewindError::ClockSetBack { before: truncation.time, after: time });
            }
            Some(_) => {}
        }
        // The log has already been loaded, so a record that does not decode here is irrelevant.
        for record in batches::records(batch).unwrap_or_default() {
            let read = record.value.and_then(|value| Versioned::decode(value).ok());
            if let Some(Versioned { record: MetadataRecord::RemoveTopic(id), .. }) = read {
                self.removed.insert(id, time);
            }
        }
        Ok(())
    }
}

impl Truncation {
    /// Deletes the newest files first, so that a crash leaves no gap.
    fn apply(self, files: &dyn FileSystem, directory: &Path, found: &LogFiles) -> io::Result<()> {
        for (id, _) in found.snapshots.iter().rev().filter(|(id, _)| id.end > self.offset) {
            files.remove_file(&directory.join(id.file_name()))?;
        }
        for base in found.segments.iter().rev().filter(|base| **base > self.segment) {
            files.remove_file(&directory.join(segment(*base)))?;
        }
        let file = files.open(&directory.join(segment(self.segment)), OpenMode::Existing)?;
        file.set_len(self.position)?;
        file.sync()
    }
}

/// Returns the records that restore the next producer id and the leader epochs of `latest`. Clients
/// remember them, and so do the batches that a restore keeps from after its point in time. The log
/// directories are those of `latest` too, because the files are where they were then.
fn preserved_records(image: &Image, latest: &Image) -> Vec<MetadataRecord> {
    let mut records = Vec::new();
    if image.next_producer_id < latest.next_producer_id {
        records.push(allocated_below(latest.next_producer_id));
    }
    for (topic, index, state) in image.sorted_partitions() {
        let later_topic = latest.topic_by_id(topic.id);
        let later = later_topic.and_then(|topic| topic.partition(index)).unwrap_or(state);
        let directories = match later_topic {
            Some(_) if later.replicas == state.replicas => later.directories.clone(),
            Some(_) | None => surviving_directories(state, latest),
        };
        if state.leader_epoch < later.leader_epoch || state.directories != directories {
            records.push(MetadataRecord::Partition(PartitionRecord {
                leader_epoch: later.leader_epoch,
                partition_epoch: later.partition_epoch,
                directories,
                ..state.to_record(topic.id, index)
            }));
        }
    }
    records
}

/// Replaces each directory of a partition that its broker no longer has by one that it has.
fn surviving_directories(state: &PartitionState, latest: &Image) -> Vec<DirectoryId> {
    let surviving = |(replica, id): (&BrokerId, &DirectoryId)| {
        let registered = latest.broker(*replica).map_or(&[][..], |broker| &broker.log_dirs);
        let is_gone = state.directory_of(*replica).is_some() && !registered.contains(id);
        if is_gone { *registered.first().unwrap_or(id) } else { *id }
    };
    state.replicas.iter().zip(&state.directories).map(surviving).collect()
}

fn append(
    files: &dyn FileSystem,
    directory: &Path,
    loaded: LoadedLog,
    epoch: LeaderEpoch,
    mut records: Vec<MetadataRecord>,
    at: Timestamp,
) -> io::Result<()> {
    let level = loaded.image.metadata_version();
    let base = loaded.image.end_offset;
    let active = match loaded.active {
        Some(active) => super::reopen(files, directory, active, base)?,
        None => super::create_segment(files, directory, base)?,
    };
    if loaded.transaction_open {
        // The records would otherwise be aborted with it.
        records.insert(0, MetadataRecord::AbortTransaction { reason: None });
    }
    let values = records.into_iter().map(|record| record.at_level(level).encode());
    let mut batch = BatchWriter::new(base, epoch, at);
    batch.data(&values.collect::<Vec<_>>());
    active.file.write_all_at(batch.bytes(), active.good_bytes)?;
    active.file.sync()?;
    files.sync_dir(directory)
}
