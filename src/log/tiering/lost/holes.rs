//! Covers the offsets whose batches are lost, and ends the transactions that have ended there.

use std::io;
use std::ops::Range;

use highwater_records::format::aborted_index::AbortedEntry;
use highwater_records::format::tier_manifest::RemoteSegment;
use highwater_types::{
    LeaderEpoch, Offset, ProducerEpoch, ProducerIdAndEpoch, Timestamp, TransactionMarker,
    TransactionResult,
};

use super::Survey;
use super::later::Later;
use super::producers::ProducerReplay;
use super::replacement::ReplacementSegment;
use crate::repair::{Placeholders, SEGMENT_OFFSETS_MAX, marker};

pub(super) struct Hole {
    /// The number of `segment` among the damaged ones.
    pub(super) damaged: usize,
    pub(super) segment: RemoteSegment,
    pub(super) offsets: Range<Offset>,
    /// The transactions whose abort marker is known to have been in it.
    pub(super) aborted: Vec<AbortedEntry>,
    /// For its markers.
    pub(super) time: Timestamp,
    /// No transaction that is open at the start of `segment` has begun before this.
    pub(super) since: Timestamp,
}

impl Survey<'_> {
    /// Adds a replacement for each hole. Blocks.
    pub(super) fn cover_holes(&mut self) -> io::Result<()> {
        let store = self.store_with_runs()?;
        let mut replay = ProducerReplay::new(&store, &self.folder);
        let mut replayed_to = 0;
        for (number, hole) in self.holes.iter().enumerate() {
            let at = self.intact.partition_point(|found| found.base_offset < hole.offsets.start);
            let before = &self.intact[std::mem::replace(&mut replayed_to, at)..at];
            replay.add_since(before, hole.since, &mut self.invalid)?;
            let open = replay.open_transactions();
            let (aborted, mut markers): (Vec<_>, Vec<_>) = hole.aborts(&open).unzip();
            let later = Later {
                store: &store,
                folder: &self.folder,
                segments: &self.intact[at..],
                holes: &self.holes[number..],
                state: self.state,
            };
            // An index that is rebuilt after this hole cannot show that a transaction ended in it.
            let lacks_index =
                self.damaged[hole.damaged..].iter().any(|later| later.has_lost_aborts);
            let mut undecided = Vec::from_iter(open.iter().map(|producer| producer.id));
            undecided
                .retain(|id| lacks_index && aborted.iter().all(|entry| entry.producer_id != *id));
            let committed = later.committed_in(hole, open, markers.len(), &mut self.invalid)?;
            let marker_count = markers.len() + committed.len();
            hole.add_commits(&mut markers, &committed);
            let damaged = &mut self.damaged[hole.damaged];
            if markers.len() < marker_count {
                undecided.extend(committed.iter().map(|producer| producer.id));
            }
            damaged.undecided.extend(undecided);
            let placeholders = Placeholders { epochs: self.epochs.clone(), now: hole.time };
            let batches = placeholders.cover(hole.covered(), &markers, LeaderEpoch::NONE)?;
            replay.add_batches(&batches);
            let replacement = ReplacementSegment::of_hole(hole, &self.folder, &batches, &aborted)?;
            damaged.replacements.push(replacement);
        }
        Ok(())
    }
}

impl Hole {
    /// As many of its offsets as one segment can have batches for.
    fn covered(&self) -> Range<Offset> {
        self.offsets.start..self.offsets.end.min(self.offsets.start.plus(SEGMENT_OFFSETS_MAX))
    }

    /// Returns the aborts of the transactions that began before it, each with its marker. No record
    /// of the other aborted ones is left.
    fn aborts(
        &self,
        open: &[ProducerIdAndEpoch],
    ) -> impl Iterator<Item = (AbortedEntry, (Offset, TransactionMarker))> {
        let began_before =
            self.aborted.iter().filter(|entry| entry.first_offset < self.offsets.start);
        began_before.map(|entry| {
            let producer = open.iter().find(|producer| producer.id == entry.producer_id);
            let epoch = producer.map_or(ProducerEpoch::new(0), |producer| producer.epoch);
            let abort = marker(entry.producer_id, epoch, TransactionResult::Abort);
            (*entry, (entry.last_offset, abort))
        })
    }

    /// Adds a commit marker at each offset without a marker, as far as those suffice.
    fn add_commits(
        &self,
        markers: &mut Vec<(Offset, TransactionMarker)>,
        committed: &[ProducerIdAndEpoch],
    ) {
        let commit = |producer: &ProducerIdAndEpoch| {
            marker(producer.id, producer.epoch, TransactionResult::Commit)
        };
        let Range { start, end } = self.covered();
        let offsets = (start.get()..end.get()).map(Offset::new);
        let free = offsets.filter(|offset| markers.iter().all(|(taken, _)| taken != offset));
        let commits = Vec::from_iter(free.zip(committed.iter().map(commit)));
        markers.extend(commits);
        markers.sort_by_key(|(offset, _)| *offset);
    }
}
