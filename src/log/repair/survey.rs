//! Reads every batch of a log and lists the corruption. A torn tail, which recovery truncates by
//! itself, is not listed.

use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::ops::Range;
use std::path::Path;
use std::sync::Arc;

use highwater_env::{File, FileSystem, OpenMode};
use highwater_records::batch::BatchHeader;
use highwater_records::marker::read_marker;
use highwater_records::scan::StoredBatch;
use highwater_records::scan::resync::BadRange;
use highwater_types::{
    LeaderEpoch, Offset, ProducerEpoch, ProducerId, ProducerIdAndEpoch, TransactionMarker,
    TransactionResult, TransactionVersion,
};

use super::rewrite::leader_epochs_in;
use super::{
    Finding, Kind, MARKER_BYTES, OpenTransaction, SEGMENT_OFFSETS_MAX, Survey, add_later_marker,
};
use crate::compaction::unfinished_round_end;
use crate::error::invalid_data;
use crate::leader_epochs::LeaderEpochCache;
use crate::read::previous_marker::LastMarkers;
use crate::recovery::complete_swaps::complete_swaps;
use crate::recovery::damage::{DamageRules, base_offsets_of};
use crate::recovery::discover::overtaken_segments;
use crate::recovery::lost_segments::IndexFiles;
use crate::segment::scan::BatchReader;
use crate::segment::{FileKind, file_name};

/// A leader epoch that exceeds the previous batch's by more than this is treated as corrupt.
const EPOCH_STEP_MAX: i32 = 1 << 16;

/// Surveys the log in `directory`. Like recovery, it first completes an interrupted swap, so pass
/// an overlay to leave the files unchanged. Blocks.
pub fn survey(files: &dyn FileSystem, directory: &Path, rules: &DamageRules) -> io::Result<Survey> {
    let names = files.list(directory)?.into_iter().map(|entry| entry.name).collect();
    let rules =
        &rules.compacted_to(unfinished_round_end(files, directory)?.unwrap_or(Offset::ZERO));
    let lost_start = rules.lost_start(files, directory, &names);
    let names = complete_swaps(files, directory, names)?;
    let mut bases: Vec<Offset> = base_offsets_of(&names, FileKind::Log).into_iter().collect();
    let epochs = leader_epochs_in(files, directory)?;
    let indexes = base_offsets_of(&names, FileKind::OffsetIndex);
    let mut surveyor = Surveyor {
        files,
        directory,
        rules,
        orphans: &indexes - &base_offsets_of(&names, FileKind::Log),
        indexes,
        lost_listed: rules.lost_listed(files, directory, &names)?,
        findings: Vec::new(),
        log_end_offset: bases.first().copied().unwrap_or(Offset::ZERO),
        leader_epoch: LeaderEpoch::new(0),
        learns_epochs: epochs.entries().is_empty() || rules.may_lack_epochs(),
        epochs,
        open: BTreeMap::new(),
        last_markers: LastMarkers::new(),
        has_gaps: false,
        has_lost_end: false,
        segment: None,
    };
    if let Some(lost) = lost_start {
        surveyor.log_end_offset = lost.start;
        surveyor.add_missing(lost.end, "the oldest segments are gone")?;
    }
    let mut segments = Vec::new();
    for base in &bases {
        let stat = files.stat(&directory.join(file_name(*base, FileKind::Log)))?;
        segments.push((*base, stat.map_or(0, |stat| stat.len_bytes)));
    }
    let overtaken = overtaken_segments(files, directory, segments.iter().copied())?;
    segments.retain(|(base, _)| !overtaken.contains(base));
    bases.retain(|base| !overtaken.contains(base));
    for (number, (base, len)) in segments.iter().enumerate() {
        if !surveyor.advance_to_segment(*base)?
            || !surveyor.survey_segment(*base, *len, bases.get(number + 1).copied())?
        {
            break;
        }
    }
    if !bases.is_empty() {
        surveyor.check_end(&names)?;
    }
    let Surveyor { findings, log_end_offset: end, has_lost_end, .. } = surveyor;
    let directory = directory.to_owned();
    Ok(Survey { directory, findings, end, has_lost_end, segments, discarded: Vec::new() })
}

struct Surveyor<'a> {
    files: &'a dyn FileSystem,
    directory: &'a Path,
    rules: &'a DamageRules,
    /// The base offsets of the offset indexes.
    indexes: BTreeSet<Offset>,
    /// Those of them that have no `.log`.
    orphans: BTreeSet<Offset>,
    /// The offsets of the segments in the manifest that are missing or too short.
    lost_listed: Vec<Range<Offset>>,
    findings: Vec<Finding>,
    log_end_offset: Offset,
    leader_epoch: LeaderEpoch,
    /// The leader epoch cache as recovery builds it.
    epochs: LeaderEpochCache,
    /// The batches may have epochs that the checkpoint lacks.
    learns_epochs: bool,
    open: BTreeMap<ProducerId, OpenTransaction>,
    last_markers: LastMarkers,
    /// Offsets were skipped inside a segment, so compaction got further than any file records.
    has_gaps: bool,
    has_lost_end: bool,
    /// The base offset of the segment that was surveyed last.
    segment: Option<Offset>,
}

impl Surveyor<'_> {
    /// Advances to the segment at `base`. Returns false if recovery would drop it after a power
    /// failure.
    fn advance_to_segment(&mut self, base: Offset) -> io::Result<bool> {
        if base < self.log_end_offset {
            return Err(invalid_data(format!(
                "the segment {base} overlaps the one before it, which ends at offset {}: move one \
                 of them away",
                self.log_end_offset
            )));
        }
        let gap = self.log_end_offset..base;
        let is_listed =
            self.lost_listed.iter().any(|lost| lost.start < gap.end && gap.start < lost.end);
        let has_orphan = self.orphans.range(gap.clone()).next().is_some();
        if has_orphan && !self.rules.is_deleted_below(base) {
            self.add_missing(base, "a segment is gone")?;
        } else if is_listed && !gap.is_empty() {
            self.add_missing(base, "a segment is gone or has lost its end")?;
        } else if base > self.log_end_offset && self.rules.is_unexplained_gap(base) {
            let has_index = self.indexes.range(self.log_end_offset..base).next().is_some();
            if !has_index && self.rules.may_be_unwritten(self.log_end_offset) {
                return Ok(false);
            }
            if has_index || !self.has_gaps || base > self.rules.synced_offset() {
                self.add_missing(base, "a segment is gone or has lost its end")?;
            }
        }
        if self.has_lost_indexed_batches(base)? {
            self.add_missing(base, "a segment has lost its end, which its indexes name")?;
        }
        self.log_end_offset = base;
        self.segment = Some(base);
        Ok(true)
    }

    /// Adds what is missing after the last segment.
    fn check_end(&mut self, names: &BTreeSet<String>) -> io::Result<()> {
        if self.rules.ends_early(self.log_end_offset) {
            self.add_lost_end(self.rules.synced_offset(), "the log ends below its recovery point")?;
        }
        let indexed = self.rules.missing_last_segment(names).map(|base| base.plus(1));
        let listed = self.lost_listed.last().map(|lost| lost.end);
        match indexed.max(listed).filter(|end| *end > self.log_end_offset) {
            Some(end) => self
                .add_lost_end(end, "the newest segment is gone, and it may have had more offsets"),
            None => Ok(()),
        }
    }

    fn has_lost_indexed_batches(&self, next_base: Offset) -> io::Result<bool> {
        let gap = self.log_end_offset..next_base;
        match self.segment {
            Some(segment) if !gap.is_empty() => {
                Ok(self.rules.is_indexed_loss(gap, &self.index_files().last_offsets(segment)?))
            }
            _ => Ok(false),
        }
    }

    /// False if the log ends in this segment with a torn tail.
    fn survey_segment(
        &mut self,
        base: Offset,
        len: u64,
        next_base: Option<Offset>,
    ) -> io::Result<bool> {
        let path = self.directory.join(file_name(base, FileKind::Log));
        let file = self.files.open(&path, OpenMode::ReadOnly)?;
        let mut position = 0;
        while let Some((at, cause)) = self.valid_batches(&file, position..len, next_base)? {
            let bad = self.rules.examine(file.as_ref(), at..len, self.log_end_offset, next_base)?;
            // Recovery may truncate synced records that are all deleted, but it may also resume
            // from a snapshot after them and append, which turns them into damage in mid-log.
            let was_synced =
                self.log_end_offset < self.rules.synced_offset() && !bad.looks_unwritten;
            if !was_synced && self.rules.is_torn(&bad, self.log_end_offset, next_base) {
                return Ok(next_base == Some(self.log_end_offset) && !bad.hides_valid_data());
            }
            position = bad.bytes.end;
            self.on_damaged_range(file.as_ref(), base, &bad, next_base, cause)?;
        }
        Ok(true)
    }

    /// Reads up to the first invalid batch, and returns its position and defect.
    fn valid_batches(
        &mut self,
        file: &Arc<dyn File>,
        bytes: Range<u64>,
        next_base: Option<Offset>,
    ) -> io::Result<Option<(u64, String)>> {
        let mut reader = BatchReader::new(Arc::clone(file), bytes.start, bytes.end);
        while let Some((position, batch)) = reader.next()? {
            let end = self.log_end_offset;
            let defect = self.rules.defect(file.as_ref(), position, &batch, end, next_base)?;
            if let Some(defect) = defect {
                return Ok(Some((position, defect)));
            }
            self.on_valid_batch(position, &batch);
        }
        let position = reader.position();
        Ok((position < bytes.end).then(|| (position, "no whole batch begins here".to_owned())))
    }

    fn on_valid_batch(&mut self, position: u64, batch: &StoredBatch<'_>) {
        if let Some(stored) = batch.header() {
            self.has_gaps |= stored.base_offset > self.log_end_offset
                && self.rules.is_unexplained_gap(stored.base_offset);
            let header = self.with_corrected_epoch(stored);
            self.track(&header, batch.bytes());
            if let Some(segment) = self.segment
                && header != stored
            {
                let bytes = position..position + batch.bytes().len() as u64;
                let offsets = header.base_offset..header.last_offset().plus(1);
                let cause = format!(
                    "its leader epoch is {} instead of {}",
                    stored.partition_leader_epoch, header.partition_leader_epoch
                );
                self.add(self.finding(segment, bytes, offsets, Kind::Header(header), cause));
            }
        }
        self.log_end_offset = batch.last_offset().plus(1);
    }

    /// Returns the header with the leader epoch that a read expects.
    fn with_corrected_epoch(&mut self, header: BatchHeader) -> BatchHeader {
        let stored = header.partition_leader_epoch;
        if self.learns_epochs {
            self.epochs.observe(stored, header.base_offset, self.rules.leader_epoch());
        }
        let partition_leader_epoch = self.epochs.corrected(stored, header.last_offset());
        BatchHeader { partition_leader_epoch, ..header }
    }

    fn track(&mut self, header: &BatchHeader, batch: &[u8]) {
        self.leader_epoch = self.leader_epoch.max(header.partition_leader_epoch);
        self.last_markers.visit(header);
        let id = header.producer_id;
        if !header.is_control() {
            if header.is_transactional() {
                self.track_records(header);
            }
            return;
        }
        if self.open.remove(&id).is_some()
            && let Some(ended) = read_marker(header, batch)
        {
            self.close(header.base_offset, marker(id, header.producer_epoch, ended.outcome));
        }
    }

    /// Ends an open transaction with the marker at `offset`.
    fn close(&mut self, offset: Offset, marker: TransactionMarker) {
        self.open.remove(&marker.producer.id);
        add_later_marker(&mut self.findings, offset, marker);
    }

    fn track_records(&mut self, header: &BatchHeader) {
        let open = self.open.get(&header.producer_id);
        let loss = self.findings.iter().rfind(|finding| finding.loses_records());
        let unbroken =
            open.filter(|open| loss.is_none_or(|loss| loss.offsets.end <= open.resumed_at));
        let open = OpenTransaction {
            epoch: header.producer_epoch,
            began_at: open.map_or(header.base_offset, |open| open.began_at),
            resumed_at: unbroken.map_or(header.base_offset, |open| open.resumed_at),
            last_offset: header.last_offset(),
            last_timestamp: header.max_timestamp,
            // After a loss this is unknown: the records may belong to the next transaction.
            previous_marker: self.last_markers.time_of(header.producer_id),
        };
        self.open.insert(header.producer_id, open);
    }

    fn on_damaged_range(
        &mut self,
        file: &dyn File,
        segment: Offset,
        bad: &BadRange,
        next_base: Option<Offset>,
        cause: String,
    ) -> io::Result<()> {
        let synced_offset =
            Some(self.rules.synced_offset()).filter(|synced| *synced > self.log_end_offset);
        let following = bad.resumes_at.or(next_base).or(synced_offset);
        let mut bytes = vec![0; MARKER_BYTES.min(bad.bytes.end - bad.bytes.start) as usize];
        file.read_at(&mut bytes, bad.bytes.start)?;
        if let Some(header) = bad.intact.and_then(|intact| self.restore_header(intact, following)) {
            let header = self.with_corrected_epoch(header);
            self.track(&header, &bytes);
            let offsets = header.base_offset..header.last_offset().plus(1);
            let kind = Kind::Header(header);
            self.add(self.finding(segment, bad.bytes.clone(), offsets, kind, cause));
            return Ok(());
        }
        self.has_lost_end |= bad.resumes_at.or(next_base).is_none() && bad.framed().is_none();
        let end = match following {
            Some(next) => next,
            None => self
                .log_end_offset
                .plus(bad.offset_count(file)?)
                .min(segment.plus(SEGMENT_OFFSETS_MAX)),
        };
        let offsets = self.log_end_offset..end.max(self.log_end_offset);
        let mut finding = self.finding(segment, bad.bytes.clone(), offsets, Kind::Invalid, cause);
        finding.markers = self.aborts_in([segment].into_iter(), &finding.offsets)?;
        let len = bad.bytes.end - bad.bytes.start;
        if finding.markers.is_empty()
            && len == MARKER_BYTES
            && finding.loses_records()
            && let Some(marker) = self.marker_in(&mut bytes)
        {
            finding.markers.push((self.log_end_offset, marker));
        }
        self.add(finding);
        Ok(())
    }

    /// Restores the header of an intact batch, if its neighbours determine its offsets.
    fn restore_header(
        &self,
        intact: BatchHeader,
        following: Option<Offset>,
    ) -> Option<BatchHeader> {
        let step = intact.partition_leader_epoch.get().saturating_sub(self.leader_epoch.get());
        let intact = match (0..=EPOCH_STEP_MAX).contains(&step) {
            true => intact,
            false => BatchHeader { partition_leader_epoch: self.leader_epoch, ..intact },
        };
        let contiguous = BatchHeader { base_offset: self.log_end_offset, ..intact };
        match following {
            Some(next) if contiguous.last_offset().plus(1) == next => Some(contiguous),
            Some(next) => Some(intact).filter(|header| {
                header.base_offset >= self.log_end_offset && header.last_offset() < next
            }),
            None => Some(contiguous),
        }
    }

    /// Returns the aborts among `offsets` from the transaction indexes of some segments, which are
    /// written before the markers.
    fn aborts_in(
        &self,
        bases: impl Iterator<Item = Offset>,
        offsets: &Range<Offset>,
    ) -> io::Result<Vec<(Offset, TransactionMarker)>> {
        let mut entries = Vec::new();
        for base in bases {
            entries.extend(self.index_files().aborted(base)?.unwrap_or_default());
        }
        let lost = entries.iter().filter(|entry| offsets.contains(&entry.last_offset));
        let abort = lost.filter_map(|entry| {
            // An aborted transaction that starts after the producer's records is a different one.
            let open = self.open.get(&entry.producer_id)?;
            let marker = marker(entry.producer_id, open.epoch, TransactionResult::Abort);
            (entry.first_offset <= open.last_offset).then_some((entry.last_offset, marker))
        });
        // Only a producer's first abort ends its open transaction.
        let mut seen = BTreeSet::new();
        Ok(abort.filter(|(_, marker)| seen.insert(marker.producer.id)).collect())
    }

    fn index_files(&self) -> IndexFiles<'_> {
        IndexFiles { files: self.files, directory: self.directory }
    }

    /// Recognizes a corrupt marker of an open transaction, if its checksum restores it.
    fn marker_in(&self, bytes: &mut [u8]) -> Option<TransactionMarker> {
        // A changed producer id may be that of another open transaction.
        if !correct_one_byte(bytes) {
            return None;
        }
        let header = BatchHeader::parse(bytes)?;
        let epoch = self.open.get(&header.producer_id)?.epoch;
        let outcome = read_marker(&header, bytes)?.outcome;
        Some(marker(header.producer_id, epoch, outcome))
    }

    fn add_lost_end(&mut self, up_to: Offset, cause: &str) -> io::Result<()> {
        self.has_lost_end = true;
        self.add_missing(up_to, cause)
    }

    fn add_missing(&mut self, up_to: Offset, cause: &str) -> io::Result<()> {
        let base = self.log_end_offset;
        let offsets = self.log_end_offset..up_to;
        let mut finding = self.finding(base, 0..0, offsets, Kind::Missing, cause.to_owned());
        // In a compacted log the lost segment may begin after a gap.
        let orphans = self.orphans.range(base.plus(1)..).take_while(|orphan| **orphan < up_to);
        let lost = self.segment.into_iter().chain([base]).chain(orphans.copied());
        finding.markers = self.aborts_in(lost, &finding.offsets)?;
        self.add(finding);
        Ok(())
    }

    fn finding(
        &self,
        segment: Offset,
        bytes: Range<u64>,
        offsets: Range<Offset>,
        kind: Kind,
        cause: String,
    ) -> Finding {
        Finding {
            offsets,
            transactions_in_doubt: BTreeMap::new(),
            segment,
            bytes,
            kind,
            cause,
            leader_epoch: self.leader_epoch,
            markers: Vec::new(),
            later_markers: Vec::new(),
            events: BTreeMap::new(),
        }
    }

    fn add(&mut self, mut finding: Finding) {
        for (offset, marker) in &finding.markers {
            self.close(*offset, *marker);
        }
        if finding.loses_records() {
            finding.transactions_in_doubt = self.open.clone();
        }
        self.log_end_offset = finding.offsets.end;
        self.findings.push(finding);
    }
}

/// Uses coordinator epoch 0, so that the marker fences no coordinator.
pub(crate) fn marker(
    id: ProducerId,
    epoch: ProducerEpoch,
    outcome: TransactionResult,
) -> TransactionMarker {
    let producer = ProducerIdAndEpoch { id, epoch };
    let version = TransactionVersion::default();
    TransactionMarker { producer, outcome, coordinator_epoch: 0, version }
}

/// Undoes the change of one byte in a batch as small as a marker, if its checksum identifies one.
/// Returns false if the batch is still invalid.
fn correct_one_byte(batch: &mut [u8]) -> bool {
    for position in 0..batch.len() {
        for change in 1..=u8::MAX {
            batch[position] ^= change;
            if StoredBatch::first(batch).is_some_and(|batch| batch.verify().is_ok()) {
                return true;
            }
            batch[position] ^= change;
        }
    }
    false
}
