//! Offline repair: finds all corruption in the log of a stopped node (`survey`), and removes it on
//! an operator's command (`rewrite`).
//!
//! Lost offsets are covered by empty batches, like those that compaction leaves. The log therefore
//! stays contiguous, consumers skip the offsets, and no offset is assigned twice.

mod firings;
mod rewrite;
mod survey;

use std::collections::BTreeMap;
use std::ops::Range;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::{fmt, io};

use highwater_env::{FileSystem, OpenMode};
use highwater_records::batch::{BatchHeader, HEADER_LEN};
use highwater_records::scan::StoredBatch;
use highwater_types::{
    LeaderEpoch, Offset, ProducerEpoch, ProducerId, ProducerIdAndEpoch, Timestamp,
    TransactionMarker, TransactionResult,
};

pub use self::firings::LostFirings;
use self::firings::Mentions;
pub(crate) use self::rewrite::Placeholders;
pub(crate) use self::survey::marker;
pub use self::survey::survey;
use crate::loss::encode;
use crate::recovery::damage::DamageRules;
use crate::segment::scan::BatchReader;
use crate::segment::{FileKind, file_name};

/// The offsets that one segment can cover.
pub(crate) const SEGMENT_OFFSETS_MAX: i64 = i32::MAX as i64;
/// More missing offsets than this come from a damaged checkpoint or file name.
pub(crate) const MISSING_OFFSETS_MAX: i64 = 1024 * SEGMENT_OFFSETS_MAX;
pub(crate) const MARKER_BYTES: u64 = 78;

/// Extends the intact log in `directory` to `end` with empty batches. Blocks.
pub fn cover_up_to(files: &dyn FileSystem, directory: &Path, end: Offset) -> io::Result<()> {
    let plan = survey(files, directory, &DamageRules::SEALED.reaching(end))?;
    plan.apply(files, Timestamp::NONE).map(drop)
}

/// The corruption in one log, which is also the plan that removes it and keeps the rest.
#[derive(Clone, Debug)]
pub struct Survey {
    directory: PathBuf,
    /// In log order.
    pub findings: Vec<Finding>,
    /// The log end offset, before and after a repair.
    pub end: Offset,
    /// The last batches are lost, and `end` is only what other files record of them.
    has_lost_end: bool,
    /// Base offsets and lengths.
    segments: Vec<(Offset, u64)>,
    /// Segments that are removed entirely.
    discarded: Vec<Offset>,
}

/// One corrupt or missing range.
#[derive(Clone, Debug)]
pub struct Finding {
    /// The offsets that it held.
    offsets: Range<Offset>,
    /// Producers whose transactions were open there, and may have ended in it with an unknown
    /// outcome.
    transactions_in_doubt: BTreeMap<ProducerId, OpenTransaction>,
    segment: Offset,
    bytes: Range<u64>,
    kind: Kind,
    cause: String,
    /// The leader epoch of the preceding batch.
    leader_epoch: LeaderEpoch,
    /// The markers in it whose outcome is known, by offset.
    markers: Vec<(Offset, TransactionMarker)>,
    /// The later markers that ended the transactions in doubt.
    later_markers: Vec<(Offset, TransactionMarker)>,
    /// The batches of a firing log to write there, at offsets that have no marker.
    events: BTreeMap<Offset, Vec<u8>>,
}

#[derive(Clone, Copy, Debug)]
struct OpenTransaction {
    epoch: ProducerEpoch,
    /// The producer's first offset after its newest known marker.
    began_at: Offset,
    /// Its first offset after the newest loss, where another transaction may have begun.
    resumed_at: Offset,
    last_offset: Offset,
    last_timestamp: Timestamp,
    previous_marker: Option<Timestamp>,
}

/// A transaction that was open before lost offsets, which may have had its marker.
#[derive(Clone, Copy, Debug)]
pub struct TransactionInDoubt {
    pub producer: ProducerIdAndEpoch,
    /// Its first offset that no earlier loss separates from this one.
    pub first_offset: Offset,
    pub last_timestamp: Timestamp,
    /// As [`crate::LogView::previous_marker_time`].
    pub previous_marker: Option<Timestamp>,
    /// The outcome of the producer's next marker, which ends the transaction unless it gets one.
    pub next_outcome: Option<TransactionResult>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Kind {
    /// Only the header is corrupt, and this is its corrected form.
    Header(BatchHeader),
    Invalid,
    /// No file holds these offsets.
    Missing,
}

impl Finding {
    /// False if a repair restores it without loss.
    fn loses_records(&self) -> bool {
        !matches!(self.kind, Kind::Header(_)) && !self.offsets.is_empty()
    }

    /// The transactions that were open before the lost offsets, and have no certain marker there.
    fn undecided(&self) -> Vec<TransactionInDoubt> {
        let in_doubt = |(id, open): (&ProducerId, &OpenTransaction)| {
            let later = self.later_marker(*id);
            let is_own = |entry: &(Offset, TransactionMarker)| {
                entry.1.producer.id == *id && Some(entry) != later
            };
            (!self.markers.iter().any(is_own)).then(|| TransactionInDoubt {
                producer: ProducerIdAndEpoch { id: *id, epoch: open.epoch },
                first_offset: open.resumed_at,
                last_timestamp: open.last_timestamp,
                previous_marker: open.previous_marker,
                next_outcome: later.map(|(_, marker)| marker.outcome),
            })
        };
        self.transactions_in_doubt.iter().filter_map(in_doubt).collect()
    }

    fn later_marker(&self, producer: ProducerId) -> Option<&(Offset, TransactionMarker)> {
        self.later_markers.iter().find(|(_, marker)| marker.producer.id == producer)
    }

    /// Records a marker that follows the lost offsets, unless an earlier one is known. Returns
    /// false if it cannot be the one that ends a transaction in doubt.
    fn add_later_marker(&mut self, offset: Offset, marker: TransactionMarker) -> bool {
        let id = marker.producer.id;
        let is_first = self.transactions_in_doubt.contains_key(&id)
            && self.later_marker(id).is_none_or(|(known, _)| *known > offset);
        if is_first {
            self.later_markers.retain(|(_, known)| known.producer.id != id);
            self.later_markers.push((offset, marker));
            self.later_markers.sort_by_key(|(offset, _)| *offset);
        }
        is_first
    }

    /// Puts a marker for a transaction in doubt at the first lost offset that has none, and returns
    /// both. Returns `None` if there is no such offset, so that its marker cannot have been there.
    fn end(
        &mut self,
        producer: ProducerId,
        outcome: TransactionResult,
    ) -> Option<(Offset, TransactionMarker)> {
        let epoch = self.transactions_in_doubt.get(&producer)?.epoch;
        let is_its_marker = |entry: &&(Offset, TransactionMarker)| entry.1.producer.id == producer;
        let end = self.markers.iter().find(is_its_marker).map_or(self.offsets.end, |entry| entry.0);
        let mut offsets = (self.offsets.start.get()..end.get()).map(Offset::new);
        let free = offsets.find(|offset| self.is_free(*offset))?;
        let marker = survey::marker(producer, epoch, outcome);
        self.markers.push((free, marker));
        self.markers.sort_by_key(|(offset, _)| *offset);
        Some((free, marker))
    }

    fn is_free(&self, offset: Offset) -> bool {
        self.markers.iter().all(|(at, _)| *at != offset) && !self.events.contains_key(&offset)
    }

    /// The offset of the last marker that ends a transaction in doubt, or `log_end` if one stays
    /// open. Returns `None` if there is no such transaction.
    fn last_offset_in_doubt(&self, log_end: Offset) -> Option<Offset> {
        let end_of = |id: &ProducerId| self.later_marker(*id).map_or(log_end, |(at, _)| *at);
        self.transactions_in_doubt.keys().map(end_of).max()
    }
}

/// Records a marker in the findings that precede it.
fn add_later_marker(findings: &mut [Finding], offset: Offset, marker: TransactionMarker) {
    for finding in findings.iter_mut().rev().filter(|finding| finding.loses_records()) {
        if !finding.add_later_marker(offset, marker) {
            return;
        }
    }
}

impl fmt::Display for Finding {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { offsets, bytes, cause, .. } = self;
        let first = offsets.start;
        let last = offsets.end.plus(-1);
        if self.kind == Kind::Missing {
            return write!(f, "offsets {first} to {last} are missing: {cause}");
        }
        let file = file_name(self.segment, FileKind::Log);
        write!(f, "{file}, bytes {} to {}", bytes.start, bytes.end - 1)?;
        match self.kind {
            Kind::Header(_) => write!(f, ": the header of offsets {first} to {last} is damaged"),
            _ if offsets.is_empty() => write!(f, ": no batch, and no offset is missing"),
            _ => write!(f, ": offsets {first} to {last} are damaged"),
        }?;
        write!(f, " ({cause})")
    }
}

impl Survey {
    /// Returns the plan that instead discards all records from the first loss on.
    pub fn truncation_plan(&self) -> Self {
        let Some(at) = self.findings.iter().position(Finding::loses_records) else {
            return self.clone();
        };
        let first = &self.findings[at];
        let mut findings = self.findings[..at].to_vec();
        let from = first.offsets.start;
        let segment = self.segments.iter().find(|(base, _)| *base == first.segment);
        if let (Kind::Invalid, Some((_, len))) = (first.kind, segment) {
            findings.push(Finding {
                bytes: first.bytes.start..*len,
                offsets: from..from,
                transactions_in_doubt: BTreeMap::new(),
                ..first.clone()
            });
        }
        let markers = [&first.markers[..], &first.later_markers].concat();
        let offsets = from..self.end;
        let kind = Kind::Missing;
        findings.push(Finding { offsets, segment: from, kind, markers, ..first.clone() });
        let bases = self.segments.iter().map(|(base, _)| *base);
        let discarded = bases.filter(|base| *base > first.segment).collect();
        Self { findings, discarded, ..self.clone() }
    }

    /// The transactions whose marker may be lost, and whose outcome the log itself does not show.
    pub fn undecided(&self) -> Vec<TransactionInDoubt> {
        self.findings.iter().flat_map(Finding::undecided).collect()
    }

    /// Makes the plan end each undecided transaction with the outcome that `outcome_of` returns.
    /// Returns those that get the opposite one, because other markers have all lost offsets.
    pub fn decide(
        &mut self,
        mut outcome_of: impl FnMut(&TransactionInDoubt) -> Option<TransactionResult>,
    ) -> Vec<TransactionInDoubt> {
        let mut failed: Vec<TransactionInDoubt> = Vec::new();
        // Last first, because a new marker becomes the next one of earlier transactions.
        for number in (0..self.findings.len()).rev() {
            for transaction in self.findings[number].undecided() {
                let Some(outcome) = outcome_of(&transaction) else { continue };
                let TransactionInDoubt { producer, first_offset, next_outcome, .. } = transaction;
                failed.retain(|later| {
                    (later.producer, later.first_offset) != (producer, first_offset)
                });
                if next_outcome != Some(outcome) && !self.end(number, producer.id, outcome) {
                    failed.extend(next_outcome.map(|_| transaction));
                }
            }
        }
        failed
    }

    /// Commits the transactions whose records are mentioned before their later commit marker, at
    /// the last loss before the mention.
    fn commit_early(&mut self, mentions: &Mentions) {
        const COMMIT: TransactionResult = TransactionResult::Commit;
        for number in (0..self.findings.len()).rev() {
            for transaction in self.findings[number].undecided() {
                let finding = &self.findings[number];
                let producer = transaction.producer.id;
                let lost = finding.offsets.start;
                let records = finding.transactions_in_doubt[&producer].began_at..lost;
                let is_too_late = |(offset, marker): &(Offset, TransactionMarker)| {
                    marker.outcome == COMMIT && mentions.has_any(producer, records, lost..*offset)
                };
                if finding.later_marker(producer).is_some_and(is_too_late) {
                    self.end(number, producer, COMMIT);
                }
            }
        }
    }

    /// Ends a transaction in the finding at index `number`. Returns false if no offset is free.
    fn end(&mut self, number: usize, producer: ProducerId, outcome: TransactionResult) -> bool {
        let Some((offset, marker)) = self.findings[number].end(producer, outcome) else {
            return false;
        };
        add_later_marker(&mut self.findings[..number], offset, marker);
        true
    }

    /// The offsets whose records the plan discards.
    pub fn lost_offsets(&self) -> Vec<Range<Offset>> {
        let lost = self.findings.iter().filter(|finding| finding.loses_records());
        lost.map(|finding| finding.offsets.clone()).collect()
    }

    /// True if the log may have ended above `end`, unless it was closed there.
    pub fn has_lost_end(&self) -> bool {
        self.has_lost_end
    }

    /// The corrupt ranges in the segment at `base`.
    fn findings_in(&self, base: Offset) -> impl Iterator<Item = &Finding> {
        let in_segment = self.findings.iter().filter(move |finding| finding.segment == base);
        in_segment.filter(|finding| finding.kind != Kind::Missing)
    }

    fn path(&self, base: Offset, kind: FileKind) -> PathBuf {
        self.directory.join(file_name(base, kind))
    }

    /// Visits the batches that a repair keeps in order, without executing it. Leaves out messages
    /// with magic 0 or 1. Blocks.
    pub(super) fn for_each_kept_batch(
        &self,
        files: &dyn FileSystem,
        mut visit: impl FnMut(&BatchHeader, &StoredBatch<'_>) -> io::Result<()>,
    ) -> io::Result<()> {
        // A torn tail is no finding.
        let mut visit = |batch: &StoredBatch<'_>| match batch.header() {
            Some(header) if header.base_offset < self.end && batch.verify().is_ok() => {
                visit(&header, batch)
            }
            _ => Ok(()),
        };
        for (base, len) in self.segments.iter().filter(|(base, _)| !self.discarded.contains(base)) {
            let file = files.open(&self.path(*base, FileKind::Log), OpenMode::ReadOnly)?;
            let mut position = 0;
            for finding in self.findings_in(*base).map(Some).chain([None]) {
                let end = finding.map_or(*len, |finding| finding.bytes.start);
                let mut reader = BatchReader::new(Arc::clone(&file), position, end);
                while let Some((_, batch)) = reader.next()? {
                    visit(&batch)?;
                }
                let Some(finding) = finding else { break };
                position = finding.bytes.end;
                if let Kind::Header(header) = finding.kind {
                    let mut bytes = vec![0; (position - end) as usize];
                    file.read_at(&mut bytes, end)?;
                    bytes[..HEADER_LEN].copy_from_slice(&encode(&header));
                    StoredBatch::first(&bytes).iter().try_for_each(&mut visit)?;
                }
            }
        }
        Ok(())
    }
}
