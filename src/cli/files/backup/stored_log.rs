//! A restored log that no broker has opened yet: segments without indexes.

use std::collections::BTreeMap;
use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use highwater_env::{File, FileSystem, OpenMode, write_atomically};
use highwater_log::build_marker;
use highwater_records::batch::{HEADER_LEN, set_offset_and_epoch};
use highwater_records::format::leader_epochs;
use highwater_records::format::producer_snapshot::{self, ProducerEntry};
use highwater_records::reader::{RecordReader, STORED_BYTES_MAX};
use highwater_records::scan::StoredBatch;
use highwater_types::{
    LeaderEpoch, Offset, ProducerEpoch, ProducerId, ProducerIdAndEpoch, Timestamp,
    TransactionMarker, TransactionResult, TransactionVersion,
};

use crate::dump::scan::{ScanItem, SegmentScanner};

const EPOCHS_FILE: &str = "leader-epoch-checkpoint";

/// The end position of a batch in a log.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct LogPosition {
    /// Index into the segments of the log.
    pub segment: usize,
    /// Byte position in the segment file.
    pub position: u64,
}

/// The segments of one partition.
#[derive(Debug)]
pub(super) struct RestoredLog<'a> {
    files: &'a dyn FileSystem,
    directory: PathBuf,
    /// Base offsets, ascending.
    segments: Vec<Offset>,
}

#[derive(Clone, Debug, Default)]
pub(super) struct LogEnd {
    pub log_end_offset: Offset,
    /// The byte position of the next batch in the last segment.
    position: u64,
    epoch: LeaderEpoch,
    pub open: BTreeMap<ProducerId, OpenTransaction>,
    last_markers: BTreeMap<ProducerId, Timestamp>,
}

#[derive(Clone, Copy, Debug)]
pub(super) struct OpenTransaction {
    /// The producer, with the epoch of its last batch.
    pub producer: ProducerIdAndEpoch,
    pub previous_marker: Timestamp,
}

impl<'a> RestoredLog<'a> {
    pub fn find(files: &'a dyn FileSystem, directory: &Path) -> io::Result<Self> {
        let entries = files.list(directory)?;
        let mut segments: Vec<Offset> =
            entries.iter().filter_map(|entry| segment_base_offset(&entry.name)).collect();
        segments.sort();
        Ok(Self { files, directory: directory.to_owned(), segments })
    }

    pub fn base_offset(&self) -> Offset {
        self.segments.first().copied().unwrap_or(Offset::ZERO)
    }

    /// Visits all batches in order with their end positions. Like recovery, it stops at the first
    /// invalid batch.
    pub fn for_each_batch<E: From<io::Error>>(
        &self,
        mut visit: impl FnMut(LogPosition, &StoredBatch<'_>) -> Result<(), E>,
    ) -> Result<(), E> {
        for (segment, base) in self.segments.iter().enumerate() {
            let file = self.open(*base, OpenMode::ReadOnly)?;
            let bytes = file.len()?;
            let mut walk = SegmentScanner::new(file, None)?.unverified();
            let mut position = 0;
            while let Some(step) = walk.next()? {
                let ScanItem::Batch { batch, .. } = step else { break };
                position += batch.bytes().len() as u64;
                visit(LogPosition { segment, position }, &batch)?;
            }
            if position < bytes {
                break;
            }
        }
        Ok(())
    }

    /// Truncates the log at `end`, or to zero length for `None`. Segments are deleted newest first.
    pub fn truncate(&self, end: Option<LogPosition>) -> io::Result<()> {
        let end = end.unwrap_or(LogPosition { segment: 0, position: 0 });
        for base in self.segments.iter().skip(end.segment + 1).rev() {
            self.files.remove_file(&self.path(*base))?;
        }
        let Some(last) = self.segments.get(end.segment) else { return Ok(()) };
        self.open(*last, OpenMode::Existing)?.set_len(end.position)
    }

    pub fn read_end(&self) -> io::Result<LogEnd> {
        let mut ending = LogEnd {
            log_end_offset: self.segments.last().copied().unwrap_or(Offset::ZERO),
            ..LogEnd::default()
        };
        let mut last = self.segments.len().saturating_sub(1);
        self.for_each_batch(|end_position, batch| {
            last = end_position.segment;
            ending.log_end_offset = batch.last_offset().plus(1);
            ending.position = end_position.position;
            ending.epoch = batch.leader_epoch();
            let Some(header) = batch.header().filter(|header| header.is_transactional()) else {
                return Ok::<_, io::Error>(());
            };
            let producer =
                ProducerIdAndEpoch { id: header.producer_id, epoch: header.producer_epoch };
            if header.is_control() {
                ending.open.remove(&producer.id);
                ending.last_markers.insert(producer.id, header.max_timestamp);
            } else {
                let previous_marker =
                    ending.last_markers.get(&producer.id).copied().unwrap_or(Timestamp::NONE);
                ending.open.insert(producer.id, OpenTransaction { producer, previous_marker });
            }
            Ok(())
        })?;
        if last + 1 < self.segments.len() {
            // The last segments are empty.
            ending.log_end_offset = self.segments.last().copied().unwrap_or(ending.log_end_offset);
            ending.position = 0;
        }
        Ok(ending)
    }

    /// Appends an abort marker for each of `producers`, as their coordinator would.
    pub fn abort(
        &self,
        ending: &mut LogEnd,
        producers: &[ProducerIdAndEpoch],
        now: Timestamp,
    ) -> io::Result<()> {
        let Some(last) = self.segments.last() else { return Ok(()) };
        let mut bytes = Vec::new();
        let begin = ending.position;
        for producer in producers.iter().copied() {
            let marker = TransactionMarker {
                producer,
                outcome: TransactionResult::Abort,
                coordinator_epoch: 0,
                version: TransactionVersion::V1,
            };
            let mut batch = build_marker(&marker, now)?;
            let epoch = ending.epoch.max(LeaderEpoch::new(0));
            set_offset_and_epoch(&mut batch, ending.log_end_offset, epoch);
            ending.log_end_offset = ending.log_end_offset.plus(1);
            ending.position += batch.len() as u64;
            bytes.extend(batch);
        }
        self.open(*last, OpenMode::Existing)?.write_all_at(&bytes, begin)
    }

    /// Replaces the log with an empty one that starts at `start`, which is beyond its end.
    pub fn reset_to(&self, start: Offset) -> io::Result<()> {
        for base in self.segments.iter().rev() {
            self.files.remove_file(&self.path(*base))?;
        }
        self.files.open(&self.path(start), OpenMode::CreateOrTruncate).map(drop)
    }

    /// Removes the producer snapshots and leader epochs beyond the log end offset `next`.
    pub fn truncate_side_files(&self, next: Offset) -> io::Result<()> {
        for entry in self.files.list(&self.directory)? {
            let of = entry.name.strip_suffix(".snapshot").and_then(|stem| stem.parse::<i64>().ok());
            if of.is_some_and(|of| of > next.get()) {
                self.files.remove_file(&self.directory.join(&entry.name))?;
            }
        }
        let path = self.directory.join(EPOCHS_FILE);
        let Some(bytes) = self.files.read(&path)? else { return Ok(()) };
        // The broker rebuilds a corrupt leader epoch checkpoint from the log.
        let Ok(mut epochs) = leader_epochs::decode(&bytes) else { return Ok(()) };
        epochs.retain(|epoch| epoch.start < next);
        write_atomically(self.files, &path, &leader_epochs::encode(&epochs))
    }

    /// Removes from all snapshots the producers that have a higher epoch than in `issued`.
    pub fn forget_later_epochs(
        &self,
        issued: &BTreeMap<ProducerId, ProducerEpoch>,
    ) -> io::Result<()> {
        if issued.is_empty() {
            return Ok(());
        }
        let is_wanted = |producer: &ProducerEntry| {
            issued.get(&producer.producer_id).is_none_or(|epoch| producer.producer_epoch <= *epoch)
        };
        let entries = self.files.list(&self.directory)?;
        for entry in entries.iter().filter(|entry| entry.name.ends_with(".snapshot")) {
            let path = self.directory.join(&entry.name);
            let bytes = self.files.read(&path)?.unwrap_or_default();
            // The broker deletes a corrupt snapshot.
            let Ok(mut producers) = producer_snapshot::decode(&bytes) else { continue };
            if !producers.iter().all(is_wanted) {
                producers.retain(is_wanted);
                let bytes = producer_snapshot::encode(producers.into_iter());
                write_atomically(self.files, &path, &bytes)?;
            }
        }
        Ok(())
    }

    fn path(&self, base: Offset) -> PathBuf {
        self.directory.join(format!("{:020}.log", base.get()))
    }

    fn open(&self, base: Offset, mode: OpenMode) -> io::Result<Arc<dyn File>> {
        self.files.open(&self.path(base), mode)
    }
}

fn segment_base_offset(name: &str) -> Option<Offset> {
    let base: i64 = name.strip_suffix(".log")?.parse().ok()?;
    (base >= 0).then_some(Offset::new(base))
}

/// Visits the key and value of each readable record in a batch. Control batches are skipped.
pub(super) fn for_each_record(
    batch: &StoredBatch<'_>,
    mut visit: impl FnMut(&[u8], Option<&[u8]>),
) {
    let Some(header) = batch.header().filter(|header| !header.is_control()) else { return };
    let bytes = &batch.bytes()[HEADER_LEN..];
    let Ok(mut records) = RecordReader::new(&header, bytes, STORED_BYTES_MAX) else { return };
    while let Some(Ok(record)) = records.next() {
        visit(record.key.unwrap_or_default(), record.value);
    }
}
