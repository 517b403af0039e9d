//! Verifies a preexisting transaction index against the batches of its segment.
//!
//! The file has no checksum, and a truncated one looks like that of a segment without aborts. So
//! before it is used for a reader or the cleaner, it is compared with the batch headers from the
//! reader's offset to the end of the segment, once while the log is open. A consumer near the end
//! of the log therefore pays only for its lag. See
//! `docs/internals/decisions/16-side-files-are-hints.md`.

use std::collections::HashMap;
use std::io;

use highwater_records::batch::BatchHeader;
use highwater_records::format::aborted_index::AbortedEntry;
use highwater_types::{Offset, ProducerId, TransactionResult};

use super::view::LogView;
use crate::segment::findings::is_damage;
use crate::segment::txn_index::{EntryReader, OpenTransactions, Trust, Verified};
use crate::segment::{Access, Segment};

enum Comparison {
    /// The index is correct, and these transactions are open at the end of the segment.
    Matches(OpenTransactions),
    Differs,
    /// A corrupt batch prevents the comparison.
    LogIsCorrupt,
}

impl Segment {
    /// Returns the verified range of the transaction index if it does not cover a reader at `from`.
    pub(crate) fn unverified_for(&self, from: Offset) -> Option<Verified> {
        match self.txn_index().state().trust {
            Trust::Preexisting(verified) if from.max(self.base_offset) < verified.from => {
                Some(verified)
            }
            _ => None,
        }
    }
}

impl LogView {
    /// Verifies the whole transaction index of segment `number`, or rebuilds a missing one.
    pub(crate) fn verify_transaction_index(&self, number: usize) -> io::Result<()> {
        self.verify_aborted(number, self.segments[number].base_offset)?;
        self.rebuilt_txn_index(number).map(drop)
    }

    /// Ensures that the transaction index of segment `number` is either correct for a reader at
    /// `from` or marked unusable. Blocks.
    pub(crate) fn verify_aborted(&self, number: usize, from: Offset) -> io::Result<()> {
        let segment = &self.segments[number];
        let _scan_lock = segment.txn_index().scan_lock.lock();
        let Some(Verified { from: verified_from, end, .. }) = segment.unverified_for(from) else {
            return Ok(());
        };
        // At least double the verified range; otherwise a consumer that seeks backwards causes
        // quadratic work.
        let doubled = verified_from.plus(verified_from.get() - end.get());
        let from = from.min(doubled).max(segment.base_offset);
        let stable_to = match self.compare(number, from, end) {
            Ok(Comparison::Matches(open)) => open.first_offset().unwrap_or(end),
            Ok(Comparison::LogIsCorrupt) => segment.base_offset,
            Ok(Comparison::Differs) if !self.has_valid_checksums(number)? => segment.base_offset,
            Err(error) if !is_damage(&error) => return Err(error),
            Ok(Comparison::Differs) | Err(_) => {
                // This fails if the whole segment was deleted, in which case the index is not at
                // fault.
                segment.open_log(Access::Blocking)?;
                segment
                    .distrust_transaction_index("the index does not match the segment's markers");
                return Ok(());
            }
        };
        if let Trust::Preexisting(verified) = &mut segment.txn_index().state().trust {
            *verified = Verified { from, end, stable_to };
        }
        Ok(())
    }

    fn compare(&self, number: usize, from: Offset, end: Offset) -> io::Result<Comparison> {
        let segment = &self.segments[number];
        let mut replay = self.begin_replay(number, from)?;
        let mut entries = EntryReader::overlapping(segment, from..end);
        let mut next_entry = entries.next()?;
        let mut scan =
            self.checked_scan(number, segment.scan_once(from, self.segment_len(number))?)?;
        let mut scanned_to = segment.base_offset;
        while let Some(batch) = scan.next()? {
            let Ok(batch) = batch else { return Ok(Comparison::LogIsCorrupt) };
            scanned_to = batch.last_offset.plus(1);
            if batch.base_offset >= end {
                break;
            }
            let Some(header) = batch.header.filter(BatchHeader::is_transactional) else { continue };
            if batch.last_offset < from {
                continue;
            }
            if !header.is_control() {
                replay.open.add(header.producer_id, header.base_offset);
                continue;
            }
            let outcome = batch.read_marker(scan.inner().file().as_ref())?.map(|end| end.outcome);
            let entry = next_entry.filter(|entry| entry.last_offset <= batch.last_offset);
            if entry.is_some() {
                next_entry = entries.next()?;
            }
            if !replay.end_transaction(&header, outcome, entry) {
                return Ok(Comparison::Differs);
            }
        }
        if let Some(entry) = next_entry.filter(|entry| entry.last_offset < end) {
            if entry.last_offset < scanned_to {
                return Ok(Comparison::Differs);
            }
            // The file has lost its end, and only the index still has that abort.
            segment.files.report_gap(scanned_to);
            return Ok(Comparison::LogIsCorrupt);
        }
        if from == segment.base_offset
            && self.segments.get(number + 1).is_some_and(|n| n.base_offset == end)
        {
            segment.txn_index().state().open_at_end = Some(Box::new(replay.all_open()));
        }
        Ok(Comparison::Matches(replay.all_open()))
    }

    /// Starts with the transactions that are open at the segment's base offset, because readers of
    /// earlier segments depend on the first offsets of the transactions that end here.
    fn begin_replay(&self, number: usize, from: Offset) -> io::Result<Replay> {
        let mut replay = Replay::default();
        if number == 0 || from > self.segments[number].base_offset {
            return Ok(replay);
        }
        replay.lowest_first_offset = Some(from);
        for (producer, first_offset) in self.open_before(number)?.iter() {
            replay.inherited.insert(producer, first_offset);
            if self.has_first_batch(producer, first_offset)? {
                replay.open.add(producer, first_offset);
            }
        }
        Ok(replay)
    }

    /// False if compaction has removed the first batch of a transaction. It may then have removed
    /// the marker and the index entry too, while a snapshot still lists the transaction as open.
    fn has_first_batch(&self, producer: ProducerId, first_offset: Offset) -> io::Result<bool> {
        if first_offset < self.segments.first_local().base_offset {
            return Ok(first_offset >= self.gaps_below);
        }
        let number = self.segments.number_of(first_offset);
        let mut scan = self.segments[number].scan_once(first_offset, self.segment_len(number))?;
        let batch = crate::segment::advance_to(&mut scan, first_offset)?;
        let header = batch.and_then(|batch| batch.header);
        Ok(header.is_some_and(|h| h.base_offset == first_offset && h.producer_id == producer))
    }

    /// Checked before an index is discarded: a flipped bit in a marker must not remove a correct
    /// entry.
    fn has_valid_checksums(&self, number: usize) -> io::Result<bool> {
        let segment = &self.segments[number];
        let mut scan = segment.scan_once(segment.base_offset, self.segment_len(number))?;
        while let Some(batch) = scan.next()? {
            if !scan.has_valid_checksum(&batch)? {
                return Ok(false);
            }
        }
        Ok(true)
    }
}

/// The open transactions at the current position of a comparison.
#[derive(Debug, Default)]
struct Replay {
    /// Open transactions with batches in the log.
    open: OpenTransactions,
    /// First offsets of the transactions that were open at the start of the segment.
    inherited: HashMap<ProducerId, Offset>,
    /// A lower bound for the first offset of any other transaction, if known.
    lowest_first_offset: Option<Offset>,
    last_markers: HashMap<ProducerId, Offset>,
}

impl Replay {
    /// Applies a control batch. Returns false unless `entry` is what the index must contain for it.
    fn end_transaction(
        &mut self,
        marker: &BatchHeader,
        outcome: Option<TransactionResult>,
        entry: Option<AbortedEntry>,
    ) -> bool {
        let producer = marker.producer_id;
        let offset = marker.last_offset();
        let first_batch = self.open.remove(producer);
        let inherited = self.inherited.remove(&producer);
        let previous_marker = self.last_markers.insert(producer, offset);
        let Some(entry) = entry else {
            return outcome != Some(TransactionResult::Abort) || first_batch.is_none();
        };
        // Compaction removes batches but leaves the first offset, so only bounds are known.
        let lowest = previous_marker.map(|marker| marker.plus(1)).or(self.lowest_first_offset);
        let begins_in_bounds = first_batch.is_none_or(|first| entry.first_offset <= first)
            && (lowest <= Some(entry.first_offset) || inherited == Some(entry.first_offset));
        outcome != Some(TransactionResult::Commit)
            && (entry.producer_id, entry.last_offset) == (producer, offset)
            && begins_in_bounds
            && self.open.first_offset().is_none_or(|first| entry.last_stable_offset <= first)
    }

    fn all_open(&self) -> OpenTransactions {
        let mut all = OpenTransactions::default();
        let inherited = self.inherited.iter().map(|(producer, first)| (*producer, *first));
        inherited.chain(self.open.iter()).for_each(|(producer, first)| all.add(producer, first));
        all
    }
}
