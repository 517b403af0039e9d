//! Offline repair: finds all corruption in the log of a stopped node (`survey`), and removes it on
//! an operator's command (`rewrite`).
//!
//! Lost offsets are covered by empty batches, like those that compaction leaves. The log therefore
//! stays contiguous, consumers skip the offsets, and no offset is assigned twice.

mod rewrite;
mod survey;

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::ops::Range;
use std::path::PathBuf;

use highwater_records::batch::BatchHeader;
use highwater_types::{
    LeaderEpoch, Offset, ProducerEpoch, ProducerId, TransactionMarker, TransactionResult,
};

use super::segment::{FileKind, file_name};
pub use survey::survey;

/// The corruption in one log, which is also the plan that removes it and keeps the rest.
#[derive(Clone, Debug)]
pub struct Survey {
    directory: PathBuf,
    /// In log order.
    pub findings: Vec<Finding>,
    /// The log end offset, before and after a repair.
    pub end: Offset,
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
    transactions_in_doubt: BTreeMap<ProducerId, ProducerEpoch>,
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

    /// Puts a commit marker for a transaction in doubt at the first lost offset that has none.
    fn commit(&mut self, producer: ProducerId) {
        let Some(epoch) = self.transactions_in_doubt.get(&producer) else { return };
        if self.markers.iter().any(|(_, marker)| marker.producer.id == producer) {
            return;
        }
        let mut offsets = (self.offsets.start.get()..self.offsets.end.get()).map(Offset::new);
        if let Some(free) = offsets.find(|offset| self.markers.iter().all(|(at, _)| at != offset)) {
            self.markers.push((free, survey::marker(producer, *epoch, TransactionResult::Commit)));
            self.markers.sort_by_key(|(offset, _)| *offset);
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
            let transactions_in_doubt = BTreeMap::new();
            findings.push(Finding {
                bytes: first.bytes.start..*len,
                offsets: from..from,
                transactions_in_doubt,
                ..first.clone()
            });
        }
        let markers = [&first.markers[..], &first.later_markers].concat();
        let offsets = from..self.end;
        findings.push(Finding {
            offsets,
            segment: from,
            kind: Kind::Missing,
            markers,
            ..first.clone()
        });
        let bases = self.segments.iter().map(|(base, _)| *base);
        let discarded = bases.filter(|base| *base > first.segment).collect();
        Self { findings, discarded, ..self.clone() }
    }

    /// Makes the plan commit the producer's first transaction in doubt.
    #[doc(hidden)]
    pub fn commit(&mut self, producer: ProducerId) {
        let is_in_doubt =
            |finding: &&mut Finding| finding.transactions_in_doubt.contains_key(&producer);
        if let Some(finding) = self.findings.iter_mut().find(is_in_doubt) {
            finding.commit(producer);
        }
    }

    /// The producers whose transaction the plan may leave without its marker.
    pub fn transactions_in_doubt(&self) -> BTreeSet<ProducerId> {
        let of_one = |finding: &Finding| {
            let mut producers: Vec<_> = finding.transactions_in_doubt.keys().copied().collect();
            producers
                .retain(|id| finding.markers.iter().all(|(_, ended)| ended.producer.id != *id));
            producers
        };
        self.findings.iter().flat_map(of_one).collect()
    }

    /// The offsets whose records the plan discards.
    pub fn lost_offsets(&self) -> Vec<Range<Offset>> {
        let lost = self.findings.iter().filter(|finding| finding.loses_records());
        lost.map(|finding| finding.offsets.clone()).collect()
    }
}
