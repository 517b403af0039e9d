//! Collects the aborted transactions of an offset range, for `read_committed` fetches and the
//! cleaner. They come from each segment's `.txnindex`, or from a rebuild of it
//! (`txn_index_rebuild`).
//!
//! A log may have very many, so a query reads only the index blocks that can overlap its range, and
//! stops at the first segment by whose end all relevant transactions have completed.

use std::io;
use std::ops::Range;

use highwater_records::format::aborted_index::AbortedEntry;
use highwater_types::Offset;

use super::view::{AbortedTransaction, LogView};
use crate::segment::findings::is_damage;
use crate::segment::txn_index::{EntryReader, Trust, load_if_remote};
use crate::segment::{Access, FileKind, Segment};

impl LogView {
    /// Returns the aborted transactions that overlap `from..to`, in marker order. Blocks only if a
    /// relevant segment may have any. For a range without transactional batches, no index is
    /// verified or rebuilt.
    pub fn aborted_between(&self, from: Offset, to: Offset) -> io::Result<Vec<AbortedTransaction>> {
        let query = Query { range: from..to, has_transactional: None, found: Vec::new() };
        let found = self.run(query)?.into_iter().map(|entry| AbortedTransaction {
            producer_id: entry.producer_id,
            first_offset: entry.first_offset,
        });
        Ok(found.collect())
    }

    /// Returns the aborted transactions for a read of `len` bytes that started at `from` and
    /// stopped below `end`. May list a few extra, because the upper bound comes from the offset
    /// index (Kafka's `LocalLog.addAbortedTransactions`). Blocks.
    pub fn aborted_in(
        &self,
        from: Offset,
        len: usize,
        end: Offset,
    ) -> io::Result<Vec<AbortedTransaction>> {
        let read = self.offsets_of_read(from, len)?;
        self.aborted_between(read.start, read.end.min(end))
    }

    /// False if no transaction was aborted at or after `from`; [`LogView::aborted_between`] then
    /// returns nothing and does not block.
    pub fn may_have_aborted(&self, from: Offset) -> bool {
        self.segments_with_aborts(from).next().is_some()
    }

    /// Returns the index entries that overlap `from..to`, a range that the caller knows to contain
    /// a transactional batch. Blocks.
    pub(crate) fn aborted_entries(
        &self,
        from: Offset,
        to: Offset,
    ) -> io::Result<Vec<AbortedEntry>> {
        self.run(Query { range: from..to, has_transactional: Some(true), found: Vec::new() })
    }

    fn segments_with_aborts(&self, from: Offset) -> impl Iterator<Item = (usize, &Segment)> {
        self.segments.iter_from(from).filter(move |(_, segment)| segment.may_have_aborted(from))
    }

    /// Collects entries in marker order (Kafka's `TransactionIndex.collectAbortedTxns`).
    fn run(&self, mut query: Query) -> io::Result<Vec<AbortedEntry>> {
        for (number, _) in self.segments_with_aborts(query.range.start) {
            if self.collect(number, &mut query)? >= Some(query.range.end) {
                break;
            }
        }
        Ok(query.found)
    }

    /// Adds the entries of segment `number` to the query. Returns an offset below which no
    /// transaction of the range ends in a later segment, if one is known.
    fn collect(&self, number: usize, query: &mut Query) -> io::Result<Option<Offset>> {
        let segment = &self.segments[number];
        load_if_remote(segment)?;
        if segment.unverified_for(query.range.start).is_some() && query.needs_scan(self)? {
            self.verify_aborted(number, query.range.start)?;
        }
        let found_before = query.found.len();
        match query.collect_from_file(segment) {
            Ok(Some(stable_to)) => return Ok(Some(stable_to)),
            Ok(None) => {}
            Err(error) if is_damage(&error) && segment.files.remote().is_none() => {
                // This fails if the whole segment was deleted, in which case the index is not at
                // fault.
                segment.files.open_once(FileKind::Log)?;
                segment.distrust_transaction_index("the index file changed while the log was open");
                query.found.truncate(found_before);
            }
            Err(error) => return Err(error),
        }
        if !query.needs_scan(self)? {
            return Ok(None);
        }
        let Some(searched) = self.rebuilt_txn_index(number)? else { return Ok(None) };
        query.found.extend(searched.overlapping(&query.range)?);
        Ok(Some(searched.stable_to))
    }

    /// Returns bounds for the offsets in the `len` bytes from the batch that contains `from`. They
    /// lie in one segment: the index of an earlier one may have an abort whose marker is lost,
    /// which would hide its producer's next transaction.
    fn offsets_of_read(&self, from: Offset, len: usize) -> io::Result<Range<Offset>> {
        for (number, segment) in self.segments.iter_from(from) {
            // Compaction may have left nothing at or above `from` in a segment.
            if let Some(first) = self.locate(number, from, Access::Blocking)?.transpose()? {
                let above =
                    segment.offset_above(first.position + len as u64, self.segment_len(number))?;
                let end = above.unwrap_or(self.segment_end_offset(number));
                return Ok(from.max(segment.base_offset)..end);
            }
        }
        Ok(from..self.log_end)
    }
}

/// Collects the entries that overlap a range.
struct Query {
    range: Range<Offset>,
    has_transactional: Option<bool>,
    found: Vec<AbortedEntry>,
}

impl Query {
    /// Segments are scanned only if the range contains a transactional batch.
    fn needs_scan(&mut self, view: &LogView) -> io::Result<bool> {
        if let Some(known) = self.has_transactional {
            return Ok(known);
        }
        let found = view.has_transactional(self.range.start, self.range.end)?;
        Ok(*self.has_transactional.insert(found))
    }

    /// As [`LogView::collect`]; `None` if the segment has no usable file.
    fn collect_from_file(&mut self, segment: &Segment) -> io::Result<Option<Offset>> {
        let state = segment.txn_index().state();
        let stable_to = match state.trust {
            Trust::Preexisting(verified) if self.range.start < verified.end => verified.stable_to,
            Trust::Written | Trust::Preexisting(_) => {
                state.blocks.last_stable_offset().unwrap_or(Offset::NONE)
            }
            Trust::Unusable { .. } => return Ok(None),
        };
        drop(state);
        let mut entries = EntryReader::overlapping(segment, self.range.clone());
        while let Some(entry) = entries.next()? {
            self.found.push(entry);
        }
        Ok(Some(stable_to))
    }
}
