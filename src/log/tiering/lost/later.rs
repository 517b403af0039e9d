//! Tells from the rest of a log which transactions have ended in a hole.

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
use highwater_types::{Offset, ProducerIdAndEpoch, TransactionResult};

use super::holes::Hole;
use super::producers::{InvalidSegments, replay};
use crate::error::invalid_data;
use crate::segment::remote::RemoteFolder;

/// What follows the start of a hole.
pub(super) struct Later<'a> {
    pub(super) store: &'a Store,
    pub(super) folder: &'a RemoteFolder,
    /// Their transaction indexes have been verified.
    pub(super) segments: &'a [Arc<RemoteSegment>],
    pub(super) holes: &'a [Hole],
    pub(super) state: &'a LogState<'a>,
}

impl Later<'_> {
    /// Returns those of the transactions that are `open` before `hole` which get a commit marker in
    /// it. Other markers have `taken` some of its offsets. Blocks.
    pub(super) fn committed_in(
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
