//! Segments without a usable transaction index: nothing was aborted in them, or the file is lost
//! or damaged.
//!
//! Only their batches tell which, so such a segment is searched when a reader or the cleaner first needs to know, on that thread. What
//! was found answers from memory while the log is open; the appender writes it down for the next time, and adds nothing to it: an abort
//! begins a new segment. Why: `docs/decisions/13-lost-transaction-indexes.md`.

use std::collections::{BTreeSet, HashMap};
use std::io;
use std::ops::Range;
use std::sync::Arc;

use parking_lot::Mutex;

use super::aborted_txns::overlaps;
use super::view::LogView;
use crate::log::codec::batch::BatchHeader;
use crate::log::format::aborted_index::AbortedEntry;
use crate::log::producer_state::snapshots;
use crate::log::segment::access::Access;
use crate::log::segment::checked_scan::CorruptBatch;
use crate::log::segment::header_scan::StartScan;
use crate::log::segment::txn_index::blocks::Blocks;
use crate::log::segment::txn_index::state::Trust;
use crate::log::segment::{FileKind, Segment, file_name};
use crate::log::write::log::Log;
use crate::types::{Offset, Outcome, ProducerId};

/// What the batches of a segment say.
#[derive(Debug)]
pub(in crate::log) struct Searched {
    /// In the order of their markers. Empty unless the file was lost, and then as large as it was.
    aborted: Vec<AbortedEntry>,
    blocks: Blocks,
    /// No transaction that began below it ends in a later segment.
    pub(in crate::log) stable_to: Offset,
    /// The offset after the last batch that was searched.
    end: Offset,
    /// Bytes of the segment at that time.
    len: u64,
    /// What ended the search early.
    corrupt: Option<CorruptBatch>,
}

impl Searched {
    /// Fails if a corrupt batch hides how a transaction in `range` has ended.
    pub(in crate::log) fn overlapping(
        &self,
        range: &Range<Offset>,
    ) -> io::Result<Vec<AbortedEntry>> {
        if let Some(corrupt) = self.corrupt.filter(|_| self.stable_to < range.end) {
            return Err(corrupt.into());
        }
        let blocks = self.blocks.overlapping(range).into_iter();
        let entries = blocks.flat_map(|block| &self.aborted[block.entries()]);
        Ok(entries.filter(|entry| overlaps(entry, range)).copied().collect())
    }
}

/// The transactions that are open at one point of a log.
#[derive(Clone, Debug, Default)]
pub(in crate::log) struct OpenTransactions {
    by_producer: HashMap<ProducerId, Offset>,
    first_offsets: BTreeSet<Offset>,
}

impl OpenTransactions {
    /// Opens a transaction at `offset`, unless the producer has one.
    pub(in crate::log) fn add(&mut self, producer: ProducerId, offset: Offset) {
        if *self.by_producer.entry(producer).or_insert(offset) == offset {
            self.first_offsets.insert(offset);
        }
    }

    /// Ends the producer's transaction; its first offset.
    pub(in crate::log) fn remove(&mut self, producer: ProducerId) -> Option<Offset> {
        let first_offset = self.by_producer.remove(&producer)?;
        self.first_offsets.remove(&first_offset);
        Some(first_offset)
    }

    /// Where the oldest begins.
    pub(in crate::log) fn first_offset(&self) -> Option<Offset> {
        self.first_offsets.first().copied()
    }

    /// Each with its first offset.
    pub(in crate::log) fn iter(&self) -> impl Iterator<Item = (ProducerId, Offset)> {
        self.by_producer.iter().map(|(producer, first_offset)| (*producer, *first_offset))
    }
}

impl LogView {
    /// Is any batch in `from..to` part of a transaction? Meant for what a read has just brought into the page cache. Blocks.
    pub(in crate::log) fn has_transactional(&self, from: Offset, to: Offset) -> io::Result<bool> {
        for (number, segment) in self.segments.holding(from).take_while(|(_, s)| s.base < to) {
            let range = from.max(segment.base)..to.min(self.log_end);
            if self.has_transactional_in(number, range)? {
                return Ok(true);
            }
        }
        Ok(false)
    }

    fn has_transactional_in(&self, number: usize, range: Range<Offset>) -> io::Result<bool> {
        let (segment, len) = (&self.segments[number], self.len_of(number));
        if len == 0 || segment.without_transactions.covers(&range) {
            return Ok(false);
        }
        let first = match self.locate(number, range.start, Access::Blocking)? {
            Some(Ok(first)) => first,
            Some(Err(_)) => return Ok(true),
            None => return Ok(false),
        };
        let log = segment.open_log(Access::Blocking)?;
        let mut scan = StartScan::of_cached(log, first.position, len);
        let mut seen_to = range.start;
        while let Some(start) = scan.next()?.filter(|start| start.base_offset < range.end) {
            if start.header.is_some_and(|header| header.is_transactional()) {
                return Ok(true);
            }
            seen_to = start.last_offset.plus(1);
        }
        segment.without_transactions.add(range.start..seen_to);
        Ok(false)
    }

    /// What was aborted in segment `number`, if it has no usable index. Blocks; the first time for all its batch headers.
    pub(in crate::log) fn searched(&self, number: usize) -> io::Result<Option<Arc<Searched>>> {
        let segment = &self.segments[number];
        let _one_at_a_time = segment.aborts.scanning.lock();
        let state = segment.aborts.state();
        let Trust::Unusable { searched, .. } = &state.trust else { return Ok(None) };
        // An abort may have been appended while the index was found to be damaged.
        let is_current = |known: &&Arc<Searched>| {
            state.last_appended < Some(known.end) || known.len >= self.len_of(number)
        };
        if let Some(known) = searched.as_ref().filter(is_current) {
            return Ok(Some(Arc::clone(known)));
        }
        drop(state);
        let searched = Arc::new(self.search(number, &mut self.open_before(number)?)?);
        if !searched.aborted.is_empty() {
            segment.files.report_index(FileKind::TransactionIndex, "the index is missing");
        }
        let is_unsaved = searched.corrupt.is_none();
        segment.aborts.state().trust =
            Trust::Unusable { searched: Some(Arc::clone(&searched)), is_unsaved };
        Ok(Some(searched))
    }

    /// The transactions that are open where segment `number` begins: from the nearest base where they are known.
    pub(in crate::log) fn open_before(&self, number: usize) -> io::Result<OpenTransactions> {
        let mut first = number;
        let mut open = loop {
            match self.known_open_before(first)? {
                Some(open) => break open,
                None if first == 0 => break OpenTransactions::default(),
                None => first -= 1,
            }
        };
        for earlier in first..number {
            self.search(earlier, &mut open)?;
        }
        Ok(open)
    }

    /// By the segment's snapshot, from which no open transaction expires, or by a scan of the segment in front of it.
    fn known_open_before(&self, number: usize) -> io::Result<Option<OpenTransactions>> {
        let snapshot = match self.segments[number].files.open_once(FileKind::Snapshot) {
            Ok(file) => snapshots::open_transactions(file.as_ref())?,
            Err(error) if error.kind() == io::ErrorKind::NotFound => None,
            Err(error) => return Err(error),
        };
        Ok(snapshot.or_else(|| {
            let before = self.segments[number.checked_sub(1)?].aborts.state();
            before.open_at_end.as_deref().cloned()
        }))
    }

    /// Goes through segment `number`, at whose start the transactions in `open` are open.
    fn search(&self, number: usize, open: &mut OpenTransactions) -> io::Result<Searched> {
        let (segment, len) = (&self.segments[number], self.len_of(number));
        let (mut aborted, mut end, mut corrupt) = (Vec::new(), segment.base, None);
        let mut scan = self.checked(number, segment.scan_once(segment.base, len)?)?;
        while let Some(batch) = scan.next()? {
            let Ok(batch) = batch.inspect_err(|found| corrupt = Some(*found)) else { break };
            end = batch.last_offset.plus(1);
            let Some(header) = batch.header.filter(BatchHeader::is_transactional) else { continue };
            let producer_id = header.producer_id;
            if !header.is_control() {
                open.add(producer_id, header.base_offset);
                continue;
            }
            let marker = batch.read_marker(scan.inner().file().as_ref())?;
            let is_abort = marker.is_some_and(|marker| marker.outcome == Outcome::Abort);
            if let Some(first_offset) = open.remove(producer_id).filter(|_| is_abort) {
                let (last_offset, last_stable_offset) =
                    (batch.last_offset, open.first_offset().unwrap_or(end));
                aborted.push(AbortedEntry {
                    producer_id,
                    first_offset,
                    last_offset,
                    last_stable_offset,
                });
            }
        }
        match corrupt {
            Some(corrupt) => segment.files.report_corruption(&corrupt.to_string()),
            None if number < self.segments.sealed.len() => {
                segment.aborts.state().open_at_end = Some(Box::new(open.clone()));
            }
            None => {}
        }
        let (blocks, stable_to) = (Blocks::of(&aborted), open.first_offset().unwrap_or(end));
        Ok(Searched { aborted, blocks, stable_to, end, len, corrupt })
    }
}

/// One stretch of offsets or positions, which grows with a reader that goes on in order, so that the next reader is spared its work.
#[derive(Debug, Default)]
pub(in crate::log) struct Stretch<T>(Mutex<Range<T>>);

impl<T: Copy + Ord> Stretch<T> {
    pub(in crate::log) fn empty_at(point: T) -> Self {
        Self(Mutex::new(point..point))
    }

    pub(in crate::log) fn covers(&self, range: &Range<T>) -> bool {
        let known = self.0.lock();
        known.start <= range.start && range.end <= known.end
    }

    /// Of two that do not touch, the lower one stays: readers go upwards.
    pub(in crate::log) fn add(&self, range: Range<T>) {
        let mut known = self.0.lock();
        if known.is_empty() || range.end < known.start {
            *known = range;
        } else if range.start <= known.end {
            *known = known.start.min(range.start)..known.end.max(range.end);
        }
    }
}

impl Log {
    /// True if [`Log::save_searched_indexes`] has something to write.
    pub fn has_searched_indexes(&self) -> bool {
        let has_unsaved = |(_, segment): (usize, &Segment)| {
            segment.has_unsaved_indexes() || unsaved_search(segment).is_some()
        };
        self.failure.is_none() && self.segments.holding(self.log_start).any(has_unsaved)
    }

    /// Writes the indexes that readers have found missing or damaged. A failure costs no more than another search after the
    /// next start. Blocks; for a sync only where an index was lost.
    pub fn save_searched_indexes(&mut self) {
        if let Err(error) = self.rewrite_damaged_indexes().and_then(|()| self.save_searches()) {
            tracing::warn!(directory = %self.directory.display(), %error, "writing a rebuilt index failed; it is used from memory");
        }
    }

    fn save_searches(&self) -> io::Result<()> {
        for (_, segment) in self.segments.holding(self.log_start) {
            let Some(searched) = unsaved_search(segment) else { continue };
            self.write_index(segment, &searched.aborted)?;
            if let Trust::Unusable { is_unsaved, .. } = &mut segment.aborts.state().trust {
                *is_unsaved = false;
            }
        }
        Ok(())
    }

    fn write_index(&self, segment: &Segment, aborted: &[AbortedEntry]) -> io::Result<()> {
        if aborted.is_empty() {
            let file = segment.files.open_or_create(FileKind::TransactionIndex)?;
            return if file.len()? == 0 { Ok(()) } else { file.set_len(0) };
        }
        // Whole or not at all: Kafka trusts one that is there.
        let name = file_name(segment.base, FileKind::TransactionIndex);
        self.write_together(&[(&name, aborted.iter().flat_map(AbortedEntry::encode).collect())])
    }

    /// In a log with transactions, spares the active segment the search after the next start.
    pub(in crate::log) fn spare_search(&self) -> io::Result<()> {
        let segment = &self.active.segment;
        let is_known_empty = !segment.may_have_aborted(segment.base);
        if is_known_empty && self.producers.have_seen_markers() {
            put_empty_index(segment)?;
        }
        Ok(())
    }
}

/// What a search has found, if it is complete and not yet in the file.
fn unsaved_search(segment: &Segment) -> Option<Arc<Searched>> {
    let state = segment.aborts.state();
    let Trust::Unusable { searched: Some(searched), is_unsaved: true } = &state.trust else {
        return None;
    };
    (state.last_appended < Some(searched.end)).then(|| Arc::clone(searched))
}

/// Gives a segment an index that says that nothing was aborted, unless it has one. Not synced: without it the segment is searched.
pub(in crate::log) fn put_empty_index(segment: &Segment) -> io::Result<()> {
    segment.files.open_or_create(FileKind::TransactionIndex).map(drop)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_stretch_covers_nothing_that_was_skipped() {
        let range = |from, to| Offset::new(from)..Offset::new(to);
        for order in [[(0, 5), (5, 9), (10, 20)], [(10, 20), (5, 9), (0, 5)]] {
            let stretch = Stretch::empty_at(Offset::NONE);
            order.into_iter().for_each(|(from, to)| stretch.add(range(from, to)));
            assert!(stretch.covers(&range(0, 9)));
            assert!(!stretch.covers(&range(9, 10)));
        }
    }
}
