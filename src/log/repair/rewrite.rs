//! Executes the plan of a [`Survey`].
//!
//! Removed bytes are quarantined first. A segment is replaced by a rename, after one of its
//! indexes was deleted so that the next startup rebuilds all. After a crash every segment is either
//! the old or the new one, and the same command completes the repair.

use std::io;
use std::ops::Range;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use highwater_env::{File, FileSystem, OpenMode};
use highwater_records::batch::{HEADER_LEN, set_offset_and_epoch};
use highwater_records::format::leader_epochs;
use highwater_records::marker::build_marker;
use highwater_storage::quarantine;
use highwater_types::{LeaderEpoch, Offset, Timestamp, TransactionMarker};

use super::{Finding, Kind, MISSING_OFFSETS_MAX, SEGMENT_OFFSETS_MAX, Survey};
use crate::error::invalid_data;
use crate::leader_epochs::LeaderEpochCache;
use crate::loss::{empty_batch, encode};
use crate::recovery::damage::base_offsets_of;
use crate::schedule;
use crate::segment::{FileKind, Suffix, file_name};
use crate::write::append::LEADER_EPOCH_CHECKPOINT;

const COPY_BYTES: u64 = 1 << 20;

impl Survey {
    /// Syncs the whole log and makes the next startup rebuild the indexes above `recovery_point`,
    /// so that the recovery point may be raised to the log end offset. Blocks.
    pub fn sync(&self, files: &dyn FileSystem, recovery_point: Offset) -> io::Result<()> {
        let first = self.segments.partition_point(|(base, _)| *base < recovery_point);
        for (base, _) in &self.segments[first.saturating_sub(1)..] {
            files.open(&self.path(*base, FileKind::Log), OpenMode::ReadOnly)?.sync()?;
            files.remove_if_there(&self.path(*base, FileKind::OffsetIndex))?;
        }
        files.sync_dir(&self.directory)
    }

    /// Repairs the log. Returns the files that hold what was removed. Blocks.
    pub fn apply(&self, files: &dyn FileSystem, now: Timestamp) -> io::Result<Vec<PathBuf>> {
        let mut spans = self
            .lost_offsets()
            .into_iter()
            .map(|lost| lost.end.get().saturating_sub(lost.start.get()));
        if let Some(span) = spans.find(|span| *span > MISSING_OFFSETS_MAX) {
            let text = format!("{span} offsets cannot be missing: check the recovery point");
            return Err(invalid_data(text));
        }
        let placeholders = Placeholders { epochs: leader_epochs_in(files, &self.directory)?, now };
        if !self.lost_offsets().is_empty() {
            // The index of a schedule partition must not remember what its log has lost.
            files.remove_if_there(&self.directory.join(schedule::CHECKPOINT_FILE))?;
        }
        let names = files.list(&self.directory)?.into_iter().map(|entry| entry.name).collect();
        let newest_index = base_offsets_of(&names, FileKind::OffsetIndex).last().copied();
        self.invalidate_transaction_state(files)?;
        let mut saved = Vec::new();
        for base in self.discarded.iter().rev() {
            for kind in &FileKind::ALL[1..] {
                files.remove_if_there(&self.path(*base, *kind))?;
            }
            saved.extend(quarantine::move_file(files, &self.path(*base, FileKind::Log))?);
        }
        for (base, len) in &self.segments {
            let findings: Vec<&Finding> = self.findings_in(*base).collect();
            if !findings.is_empty() {
                saved.extend(self.rewrite(files, *base, *len, &findings, &placeholders)?);
            }
        }
        for finding in self.findings.iter().filter(|finding| finding.kind == Kind::Missing) {
            let mut base = finding.offsets.start;
            while base < finding.offsets.end {
                let end = finding.offsets.end.min(base.plus(SEGMENT_OFFSETS_MAX));
                // An index beyond the last segment would still show a loss, so it gets a segment.
                let end = newest_index.filter(|index| *index > base).map_or(end, |at| at.min(end));
                let batches = placeholders.batches(finding, base..end)?;
                self.replace(files, base, |output| output.write(&batches))?;
                base = end;
            }
        }
        Ok(saved)
    }

    /// Makes the next startup derive the transaction indexes and producer snapshots again, from
    /// each loss up to the markers of its transactions in doubt. They describe the markers that the
    /// log had, and a repair may join two transactions or divide one. Consumers know only the
    /// index.
    fn invalidate_transaction_state(&self, files: &dyn FileSystem) -> io::Result<()> {
        // A segment that has lost its end still has index entries for it. This comes first, because
        // it keeps the log offline until the repair is complete.
        for finding in self.findings.iter().filter(|finding| finding.kind == Kind::Missing) {
            if let Some((base, _)) = self.segments.iter().rfind(|(base, _)| *base < finding.segment)
            {
                files.remove_if_there(&self.path(*base, FileKind::OffsetIndex))?;
            }
        }
        files.sync_dir(&self.directory)?;
        let in_doubt = |finding: &Finding| {
            Some(finding.segment.plus(1)..=finding.last_offset_in_doubt(self.end)?)
        };
        let ranges: Vec<_> = self.findings.iter().filter_map(in_doubt).collect();
        let bases = self.segments.iter().map(|(base, _)| *base);
        for base in bases.filter(|base| ranges.iter().any(|range| range.contains(base))) {
            // The transaction index stays, as evidence for a repair that is interrupted.
            for kind in [FileKind::OffsetIndex, FileKind::Snapshot] {
                files.remove_if_there(&self.path(base, kind))?;
            }
        }
        files.sync_dir(&self.directory)
    }

    fn rewrite(
        &self,
        files: &dyn FileSystem,
        base: Offset,
        len: u64,
        findings: &[&Finding],
        placeholders: &Placeholders,
    ) -> io::Result<Vec<PathBuf>> {
        let path = self.path(base, FileKind::Log);
        let mut saved = Vec::new();
        for finding in findings {
            saved.extend(quarantine::save(files, &path, finding.bytes.clone())?);
        }
        let old = files.open(&path, OpenMode::ReadOnly)?;
        self.replace(files, base, |output| {
            let mut position = 0;
            for finding in findings {
                output.copy(old.as_ref(), position..finding.bytes.start)?;
                position = if let Kind::Header(header) = finding.kind {
                    output.write(&encode(&header))?;
                    finding.bytes.start + HEADER_LEN as u64
                } else {
                    output.write(&placeholders.batches(finding, finding.offsets.clone())?)?;
                    finding.bytes.end
                };
            }
            output.copy(old.as_ref(), position..len)
        })?;
        Ok(saved)
    }

    /// Writes the `.log` at `base` under a temporary name that a startup deletes, then renames it.
    fn replace(
        &self,
        files: &dyn FileSystem,
        base: Offset,
        write: impl FnOnce(&mut Output) -> io::Result<()>,
    ) -> io::Result<()> {
        let temporary =
            self.directory.join(file_name(base, FileKind::Log) + Suffix::Cleaned.as_str());
        let mut output =
            Output { file: files.open(&temporary, OpenMode::CreateOrTruncate)?, len: 0 };
        if let Err(error) = write(&mut output).and_then(|()| output.file.sync()) {
            // If this fails, the next startup deletes the file.
            let _ = files.remove_file(&temporary);
            return Err(error);
        }
        // The offset index of a lost segment may be all that shows the loss, so it stays for now.
        let exists = self.segments.iter().any(|(existing, _)| *existing == base);
        let first = if exists { FileKind::OffsetIndex } else { FileKind::TimeIndex };
        files.remove_if_there(&self.path(base, first))?;
        files.sync_dir(&self.directory)?;
        files.rename(&temporary, &self.path(base, FileKind::Log))?;
        files.sync_dir(&self.directory)?;
        // Last: until the rename the transaction index is the evidence for lost abort markers.
        for kind in [FileKind::OffsetIndex, FileKind::TimeIndex, FileKind::TransactionIndex] {
            files.remove_if_there(&self.path(base, kind))?;
        }
        files.sync_dir(&self.directory)
    }
}

/// Empty if the checkpoint is missing or damaged, since the next startup then rebuilds it.
pub(super) fn leader_epochs_in(
    files: &dyn FileSystem,
    directory: &Path,
) -> io::Result<LeaderEpochCache> {
    let bytes = files.read(&directory.join(LEADER_EPOCH_CHECKPOINT))?;
    let entries = bytes.and_then(|bytes| leader_epochs::decode(&bytes).ok());
    Ok(LeaderEpochCache::new(entries.unwrap_or_default()))
}

struct Output {
    file: Arc<dyn File>,
    len: u64,
}

impl Output {
    fn write(&mut self, bytes: &[u8]) -> io::Result<()> {
        self.file.write_all_at(bytes, self.len)?;
        self.len += bytes.len() as u64;
        Ok(())
    }

    fn copy(&mut self, from: &dyn File, bytes: Range<u64>) -> io::Result<()> {
        for position in bytes.clone().step_by(COPY_BYTES as usize) {
            let mut block = vec![0; COPY_BYTES.min(bytes.end - position) as usize];
            if from.read_at(&mut block, position)? < block.len() {
                return Err(io::ErrorKind::UnexpectedEof.into());
            }
            self.write(&block)?;
        }
        Ok(())
    }
}

pub(crate) struct Placeholders {
    pub(crate) epochs: LeaderEpochCache,
    /// The timestamp of markers.
    pub(crate) now: Timestamp,
}

impl Placeholders {
    fn batches(&self, finding: &Finding, offsets: Range<Offset>) -> io::Result<Vec<u8>> {
        let cover = |offsets| self.cover(offsets, &finding.markers, finding.leader_epoch);
        let mut batches = Vec::new();
        let mut next = offsets.start;
        for (offset, event) in finding.events.range(offsets.clone()) {
            batches.extend(cover(next..*offset)?);
            next = offset.plus(1);
            let mut batch = event.clone();
            let epoch = self.epoch_before(next, finding.leader_epoch);
            set_offset_and_epoch(&mut batch, *offset, epoch);
            batches.extend(batch);
        }
        batches.extend(cover(next..offsets.end)?);
        Ok(batches)
    }

    /// A consumer validates its position with the epoch of the batch before it.
    fn epoch_before(&self, end: Offset, epoch_min: LeaderEpoch) -> LeaderEpoch {
        self.epochs.epoch_at(end.plus(-1)).map_or(epoch_min, |known| known.max(epoch_min))
    }

    /// Builds the batches that cover lost `offsets`: the `markers` among them, and empty batches
    /// around those.
    pub(crate) fn cover(
        &self,
        offsets: Range<Offset>,
        markers: &[(Offset, TransactionMarker)],
        epoch_min: LeaderEpoch,
    ) -> io::Result<Vec<u8>> {
        let epoch_before = |end| self.epoch_before(end, epoch_min);
        let mut batches = Vec::new();
        let mut next = offsets.start;
        for (offset, marker) in markers.iter().filter(|(at, _)| offsets.contains(at)) {
            batches.extend(empty_batch(next..*offset, epoch_before(*offset))?);
            next = offset.plus(1);
            let mut batch = build_marker(marker, self.now)?;
            set_offset_and_epoch(&mut batch, *offset, epoch_before(next));
            batches.extend(batch);
        }
        batches.extend(empty_batch(next..offsets.end, epoch_before(offsets.end))?);
        Ok(batches)
    }
}
