//! Covers the offsets whose batches are lost, and ends the transactions that the rest of the log
//! shows to have ended there.

use std::collections::HashMap;
use std::io;
use std::ops::Range;
use std::sync::Arc;

use highwater_records::format::aborted_index::{self, AbortedEntry};
use highwater_records::format::producer_snapshot;
use highwater_records::format::tier_manifest::{ObjectPart, RemoteSegment};
use highwater_records::marker::read_marker;
use highwater_storage::remote::Store;
use highwater_storage::remote::wal::LogState;
use highwater_types::{
    LeaderEpoch, Offset, ProducerEpoch, ProducerIdAndEpoch, Timestamp, TransactionMarker,
    TransactionResult,
};

use super::Survey;
use super::replacement::ReplacementSegment;
use super::replay::{InvalidSegments, ProducerReplay, replay};
use crate::error::invalid_data;
use crate::repair::{Placeholders, SEGMENT_OFFSETS_MAX, marker};
use crate::segment::remote::RemoteFolder;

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

/// What follows the start of a hole.
struct Later<'a> {
    store: &'a Store,
    folder: &'a RemoteFolder,
    /// Their transaction indexes have been verified.
    segments: &'a [Arc<RemoteSegment>],
    holes: &'a [Hole],
    state: &'a LogState<'a>,
}

impl Later<'_> {
    /// Returns those of the transactions that are `open` before `hole` which get a commit marker in
    /// it. Other markers have `taken` some of its offsets. Blocks.
    fn committed_in(
        &self,
        hole: &Hole,
        open: Vec<ProducerIdAndEpoch>,
        taken: usize,
        invalid: &mut InvalidSegments,
    ) -> io::Result<Vec<ProducerIdAndEpoch>> {
        let Range { start, end } = hole.offsets;
        let mut committed = self.without_continued(open, start)?;
        let offsets = end.get().saturating_sub(start.get()) - taken as i64;
        // If there is no room for all markers, leave out those that the next marker makes needless.
        let abort = |entry: &AbortedEntry| (entry.producer_id, TransactionResult::Abort);
        let mut next_outcomes: HashMap<_, _> = self.aborted_in_holes().map(abort).collect();
        for segment in self.segments {
            if committed.len() as i64 <= offsets {
                break;
            }
            replay(self.store, self.folder, segment, invalid, &mut |header, batch| {
                if let Some(marker) = read_marker(header, batch.bytes())
                    && committed.iter().any(|producer| producer.id == header.producer_id)
                {
                    next_outcomes.entry(header.producer_id).or_insert(marker.outcome);
                }
            })?;
            committed
                .retain(|open| next_outcomes.get(&open.id) != Some(&TransactionResult::Commit));
        }
        Ok(committed)
    }

    fn aborted_in_holes(&self) -> impl Iterator<Item = &AbortedEntry> {
        self.holes.iter().flat_map(|hole| &hole.aborted)
    }

    /// Removes those of the transactions that are `open` at `offset` which are aborted later, or
    /// still open after the last segment. A commit marker is right for the others, wherever their
    /// own is.
    fn without_continued(
        &self,
        mut open: Vec<ProducerIdAndEpoch>,
        offset: Offset,
    ) -> io::Result<Vec<ProducerIdAndEpoch>> {
        for producer in producer_snapshot::decode(self.state.producers).unwrap_or_default() {
            if producer.transaction_first_offset.is_some_and(|first| first < offset) {
                open.retain(|open| open.id != producer.producer_id);
            }
        }
        for entry in self.aborted_in_holes().filter(|entry| entry.first_offset < offset) {
            open.retain(|open| open.id != entry.producer_id);
        }
        for segment in self.segments {
            let index = segment.range(ObjectPart::TransactionIndex);
            if open.is_empty() || index.is_empty() {
                continue;
            }
            let object = self.folder.name_of(segment);
            let bytes = self.store.get(&object, index)?;
            let aborted = aborted_index::decode(&bytes, segment.base_offset)
                .map_err(|damage| invalid_data(format!("{object}: {damage}")))?;
            for entry in aborted.iter().filter(|entry| entry.first_offset < offset) {
                open.retain(|open| open.id != entry.producer_id);
            }
            if aborted.last().is_some_and(|last| last.last_stable_offset >= offset) {
                break;
            }
        }
        Ok(open)
    }
}
