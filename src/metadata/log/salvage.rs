//! Repairs a corrupt metadata log for `highwater repair`: replays the valid records, writes the
//! result as a snapshot at the end of the log, and quarantines the old files.
//!
//! The snapshot is durable before any file is moved. After a crash the log therefore either loads
//! or is still rejected, and running the command again finishes the repair.

use std::io;
use std::ops::Range;
use std::path::{Path, PathBuf};

use highwater_env::{File, FileSystem, OpenMode};
use highwater_records::batch::{BatchHeader, HEADER_LEN};
use highwater_records::scan::StoredBatch;
use highwater_records::scan::resync::{BadRange, examine};
use highwater_storage::{CleanShutdown, quarantine};
use highwater_types::{LeaderEpoch, Offset, ProducerId, Timestamp, TopicName};

use super::file_names::{SnapshotId, segment};
use super::load::{LoadError, LogFiles, clean_shutdown, load_snapshot};
use super::walk::{Verdict, WalkError, lacks_clean_shutdown, walk_from};
use super::{
    batches, create_segment, delete_below_snapshot, snapshot, synced_offset, write_snapshot_file,
};
use crate::apply::{ApplyError, ImageBuilder};
use crate::image::Image;
use crate::records::{ControlRecord, MetadataRecord, PRODUCER_ID_BLOCK, Versioned};

/// The minimum record size, which bounds the number of offsets in a corrupt tail without a readable
/// header.
const RECORD_BYTES_MIN: u64 = 10;
/// The number of records assumed lost when the real number is unknown.
const UNKNOWN_RECORDS: i64 = 10_000;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum LaterRecords {
    Keep,
    Discard,
}

/// The recoverable state of a metadata log.
#[derive(Debug)]
pub struct Salvage {
    /// A description of each corrupt or missing range.
    pub findings: Vec<String>,
    /// The offsets whose records are lost. At the end of the log the range is an upper bound.
    pub lost: Vec<Range<Offset>>,
    /// Valid records that refer to something whose creation is lost.
    pub orphaned_records: usize,
    pub image: Image,
    epoch: LeaderEpoch,
    names: LogFiles,
}

impl Salvage {
    /// Reads the log in `directory`; changes nothing. Blocks.
    pub fn read(
        files: &dyn FileSystem,
        directory: &Path,
        later: LaterRecords,
    ) -> Result<Self, LoadError> {
        let names = LogFiles::list(files, directory)?;
        let base = load_snapshot(files, directory, "", &names)?;
        let snapshot_end = base.image.end_offset;
        let mut reader = SalvageReader {
            builder: ImageBuilder::new(base.image),
            later,
            snapshot_end,
            next: names.segments.first().map_or(snapshot_end, |first| snapshot_end.min(*first)),
            epoch: base.last_epoch,
            previous_epoch: LeaderEpoch::new(0),
            transaction: None,
            findings: Vec::new(),
            lost: Vec::new(),
            orphaned_records: 0,
        };
        for (number, base) in names.segments.iter().enumerate() {
            let path = directory.join(segment(*base));
            reader.check_gap_below(*base);
            let file = files.open(&path, OpenMode::ReadOnly).map_err(io_error(&path))?;
            reader.segment(file.as_ref(), &path, names.segments.get(number + 1).copied())?;
        }
        if let Some(marker) = clean_shutdown(files, directory)? {
            reader.check_shutdown_records(marker);
        }
        reader.check_reaches(synced_offset::read(files, directory).map_err(io_error(directory))?);
        reader.finish(directory, names)
    }

    /// Replaces the log by the salvaged state. Returns the files that hold the old log. Blocks.
    pub fn apply(
        &self,
        files: &dyn FileSystem,
        directory: &Path,
        now: Timestamp,
    ) -> io::Result<Vec<PathBuf>> {
        let id = SnapshotId { end: self.image.end_offset, epoch: self.epoch };
        write_snapshot_file(
            files,
            directory,
            id,
            &snapshot::encode(&self.image, id.epoch, now, now),
        )?;
        let segments = self.names.segments.iter().map(|base| segment(*base));
        let snapshots = self.names.snapshots.iter().filter(|old| **old != id);
        // The log will no longer end with the records of that shutdown.
        files.remove_if_there(&directory.with_file_name(CleanShutdown::FILE_NAME))?;
        directory.parent().map_or(Ok(()), |parent| files.sync_dir(parent))?;
        let mut saved = Vec::new();
        for name in segments.chain(snapshots.map(|old| old.file_name())) {
            saved.extend(quarantine::move_file(files, &directory.join(name))?);
        }
        delete_below_snapshot(files, directory, id)?;
        create_segment(files, directory, id.end)?;
        files.sync_dir(directory)?;
        Ok(saved)
    }
}

struct SalvageReader {
    builder: ImageBuilder,
    later: LaterRecords,
    snapshot_end: Offset,
    next: Offset,
    epoch: LeaderEpoch,
    /// The epoch of the last batch, even if it is implausible.
    previous_epoch: LeaderEpoch,
    /// The records of the metadata transaction that is open.
    transaction: Option<Vec<MetadataRecord>>,
    findings: Vec<String>,
    lost: Vec<Range<Offset>>,
    orphaned_records: usize,
}

impl SalvageReader {
    fn segment(
        &mut self,
        file: &dyn File,
        path: &Path,
        next_base: Option<Offset>,
    ) -> Result<(), LoadError> {
        let unusable = |reason| LoadError::Unusable { path: path.to_owned(), reason };
        let mut position = 0;
        loop {
            let walked = walk_from(file, position, |batch| self.batch(batch));
            let walked = walked.map_err(|error| match error {
                WalkError::Io(source) => io_error(path)(source),
                WalkError::Fatal(reason) => unusable(reason),
            })?;
            let Some(damage) = walked.damage else { return Ok(()) };
            let rest = walked.valid_bytes..walked.file_bytes;
            let bad = examine(file, rest, self.next).map_err(io_error(path))?;
            let name = path.file_name().unwrap_or_default().to_string_lossy();
            let first = bad.bytes.start;
            let last = bad.bytes.end - 1;
            self.findings.push(format!("{name}, bytes {first} to {last}: {damage}"));
            match bad.intact {
                Some(header) => {
                    let bytes = self.restore(file, &bad, header).map_err(io_error(path))?;
                    let batch = StoredBatch::first(&bytes).expect("its length was corrected");
                    self.replay(&batch).map_err(unusable)?;
                }
                None => self.mark_lost_below(
                    bad.resumes_at.or(next_base).unwrap_or(self.end_offset_bound(&bad)),
                ),
            }
            position = bad.bytes.end;
        }
    }

    /// Reads an intact batch and corrects its header.
    fn restore(&self, file: &dyn File, bad: &BadRange, header: BatchHeader) -> io::Result<Vec<u8>> {
        let mut bytes = vec![0; header.size()];
        file.read_at(&mut bytes, bad.bytes.start)?;
        let head = bytes.first_chunk_mut::<HEADER_LEN>().expect("an intact batch has a header");
        BatchHeader { base_offset: self.next, ..header }.write(head);
        Ok(bytes)
    }

    /// Returns an upper bound for the end offset of a corrupt tail.
    fn end_offset_bound(&self, bad: &BadRange) -> Offset {
        let most = ((bad.bytes.end - bad.bytes.start) / RECORD_BYTES_MIN).max(1) as i64;
        let confirmed =
            |header: &BatchHeader| header.records_count == header.last_offset_delta.wrapping_add(1);
        let count = bad.framed().filter(confirmed).map(|header| i64::from(header.records_count));
        self.next.plus(count.unwrap_or(most).clamp(1, most))
    }

    fn batch(&mut self, batch: &StoredBatch<'_>) -> Verdict<String> {
        if let Err(damage) = batch.verify() {
            return Verdict::Damaged(damage.to_string());
        }
        let Some(header) = batch.header().filter(|header| header.base_offset == self.next) else {
            return Verdict::Damaged(format!("no batch at offset {} begins here", self.next));
        };
        let epoch = header.partition_leader_epoch;
        self.note_falling_epoch(epoch);
        // Every startup soon writes its epoch to `quorum-state`, so a batch is at most a few epochs
        // ahead.
        if epoch.get() <= self.epoch.get().saturating_add(1024) {
            self.epoch = self.epoch.max(epoch);
        }
        self.replay(batch).map_or_else(Verdict::Fatal, |()| Verdict::Valid)
    }

    /// The checksum does not cover the epoch. Loading rejects a decreasing epoch, also in
    /// batches below the snapshot, which an interrupted repair leaves behind. No record is lost.
    fn note_falling_epoch(&mut self, epoch: LeaderEpoch) {
        let previous = std::mem::replace(&mut self.previous_epoch, epoch);
        let at = self.next;
        if epoch < previous {
            self.findings
                .push(format!("the epoch falls from {previous} to {epoch} at offset {at}"));
        }
    }

    fn replay(&mut self, batch: &StoredBatch<'_>) -> Result<(), String> {
        let base = std::mem::replace(&mut self.next, batch.last_offset().plus(1));
        let is_discarded = self.later == LaterRecords::Discard && !self.lost.is_empty();
        if base < self.snapshot_end || is_discarded {
            return Ok(());
        }
        let unreadable = |error: &dyn std::fmt::Display| format!("at offset {base}: {error}");
        let is_control = batch.header().is_some_and(|header| header.is_control());
        for record in batches::records(batch).map_err(|e| unreadable(&e))? {
            let key = record.key.unwrap_or_default();
            let value = record.value.unwrap_or_default();
            if is_control {
                let record = ControlRecord::decode(key, value).map_err(|e| unreadable(&e))?;
                self.builder.apply_control(record);
            } else {
                self.record(Versioned::decode(value).map_err(|e| unreadable(&e))?.record);
            }
        }
        Ok(())
    }

    fn record(&mut self, record: MetadataRecord) {
        match (record, &mut self.transaction) {
            (MetadataRecord::BeginTransaction { .. }, open) => *open = Some(Vec::new()),
            (MetadataRecord::AbortTransaction { .. }, open) => *open = None,
            (MetadataRecord::EndTransaction, _) => self.commit(),
            (record, Some(pending)) => pending.push(record),
            (record, None) => self.apply(&record),
        }
    }

    fn commit(&mut self) {
        self.transaction.take().unwrap_or_default().iter().for_each(|record| self.apply(record));
    }

    fn apply(&mut self, record: &MetadataRecord) {
        let is_applicable = match record {
            // If the name is in use, the record that deleted the earlier topic was lost.
            MetadataRecord::Topic(topic) => TopicName::new(&topic.name)
                .ok()
                .and_then(|name| self.builder.topic_id(&name))
                .is_none_or(|old| self.builder.apply(&MetadataRecord::RemoveTopic(old)).is_ok()),
            MetadataRecord::Partition(partition) => {
                self.builder.partition_count(partition.topic_id).is_some_and(|count| {
                    usize::try_from(partition.partition.get()).is_ok_and(|at| at <= count)
                })
            }
            _ => true,
        };
        // A record that refers to something unknown is rejected before it changes anything.
        if !is_applicable || self.builder.apply(record).is_err() {
            self.orphaned_records += 1;
        }
    }

    /// Detects a log truncated at a batch boundary, where the number of lost records is unknown.
    fn check_shutdown_records(&mut self, marker: CleanShutdown) {
        if self.findings.is_empty()
            && lacks_clean_shutdown(self.builder.image_without_topic_changes(), marker)
        {
            let next = self.next;
            self.findings.push(format!("an unknown number of offsets from {next} on is missing"));
            let reached = next.max(Offset::new(marker.broker_epoch.unwrap_or(0)));
            self.mark_lost_below(reached.plus(UNKNOWN_RECORDS));
        }
    }

    /// At least one more append, of unknown size, followed the synced offset.
    fn check_reaches(&mut self, synced: Offset) {
        let lost_tail = self.lost.last().filter(|lost| lost.end == self.next);
        let end = lost_tail.map_or(self.next.max(self.snapshot_end), |lost| lost.start);
        if end < synced {
            self.findings.push(format!("offsets from {end} to at least {synced} are missing"));
            self.mark_lost_below(synced.plus(UNKNOWN_RECORDS));
        }
    }

    fn check_gap_below(&mut self, offset: Offset) {
        let next = self.next;
        if next < offset {
            self.findings.push(format!("offsets {next} to {} are missing", offset.plus(-1)));
            self.mark_lost_below(offset);
        }
    }

    fn mark_lost_below(&mut self, offset: Offset) {
        let lost = self.next.max(self.snapshot_end)..offset;
        if !lost.is_empty() {
            self.lost.push(lost);
            // The end of an open transaction may be lost, and it must not absorb all later records.
            if self.later == LaterRecords::Keep {
                self.commit();
            }
        }
        self.next = self.next.max(offset);
    }

    fn finish(mut self, directory: &Path, names: LogFiles) -> Result<Salvage, LoadError> {
        let end = self.next.max(self.snapshot_end);
        if let (LaterRecords::Discard, Some(first)) = (self.later, self.lost.first()) {
            self.lost = Vec::from([first.start..end]);
        }
        let count = self.lost.iter().map(|lost| lost.end.get() - lost.start.get()).sum();
        let image = self.builder.finish(end).and_then(|image| skip_ahead(image, count));
        let image = image.map_err(|error| LoadError::Unusable {
            path: directory.to_owned(),
            reason: format!("{error}; restore the directory from a backup"),
        })?;
        let Self { findings, lost, orphaned_records, epoch, .. } = self;
        Ok(Salvage { findings, lost, orphaned_records, image, epoch, names })
    }
}

/// Each lost record may have bumped a leader epoch or allocated a block of producer ids. Skips past
/// both, since neither may be reused.
fn skip_ahead(mut image: Image, lost_records: i64) -> Result<Image, ApplyError> {
    let ids = lost_records.saturating_mul(PRODUCER_ID_BLOCK);
    image.next_producer_id = ProducerId::new(image.next_producer_id.get().saturating_add(ids));
    let epochs = lost_records.min(1 << 20) as i32;
    let records = snapshot::records_of(&image);
    let end = image.end_offset;
    let mut builder = ImageBuilder::new(image);
    for Versioned { record, .. } in records {
        if let MetadataRecord::Partition(mut partition) = record {
            partition.leader_epoch =
                LeaderEpoch::new(partition.leader_epoch.get().saturating_add(epochs));
            builder.apply(&MetadataRecord::Partition(partition))?;
        }
    }
    builder.finish(end)
}

fn io_error(path: &Path) -> impl FnOnce(io::Error) -> LoadError + '_ {
    move |source| LoadError::Io { path: path.to_owned(), source }
}
