//! Rebuilds the transaction index of a segment that has no usable one, either because nothing was
//! aborted in it or because the file is lost or corrupt.
//!
//! Only the batches can distinguish these cases, so the segment is scanned when a reader or the
//! cleaner first needs its index, on that thread. The result is served from memory while the log is
//! open. The appender persists it for the next startup but never extends it: an abort rolls a new
//! segment. See `docs/internals/decisions/13-lost-transaction-indexes.md`.

use std::io;
use std::ops::Range;
use std::sync::Arc;

use highwater_records::batch::BatchHeader;
use highwater_records::format::aborted_index::AbortedEntry;
use highwater_types::{Offset, TransactionResult};

use super::view::LogView;
use crate::producer_state::snapshots;
use crate::segment::scan::HeaderScan;
use crate::segment::txn_index::{Blocks, OpenTransactions, RebuiltTxnIndex, Trust};
use crate::segment::{Access, FileKind};

impl LogView {
    /// True if any batch in `from..to` is transactional. Intended for a range that a read has just
    /// brought into the page cache. Blocks.
    pub(crate) fn has_transactional(&self, from: Offset, to: Offset) -> io::Result<bool> {
        let segments = self.segments.iter_from(from);
        for (number, segment) in segments.take_while(|(_, segment)| segment.base_offset < to) {
            let range = from.max(segment.base_offset)..to.min(self.log_end);
            if self.has_transactional_in(number, range)? {
                return Ok(true);
            }
        }
        Ok(false)
    }

    fn has_transactional_in(&self, number: usize, range: Range<Offset>) -> io::Result<bool> {
        let segment = &self.segments[number];
        let len = self.segment_len(number);
        if len == 0 || segment.without_transactions.covers(&range) {
            return Ok(false);
        }
        let first = match self.locate(number, range.start, Access::Blocking)? {
            Some(Ok(first)) => first,
            Some(Err(_)) => return Ok(true),
            None => return Ok(false),
        };
        let log = segment.open_log(Access::Blocking)?;
        let mut scan = HeaderScan::with_small_reads(log, first.position, len);
        let mut checked_to = range.start;
        while let Some(start) = scan.next()?.filter(|start| start.base_offset < range.end) {
            if start.header.is_some_and(|header| header.is_transactional()) {
                return Ok(true);
            }
            checked_to = start.last_offset.plus(1);
        }
        segment.without_transactions.add(range.start..checked_to);
        Ok(false)
    }

    /// Returns the rebuilt index of segment `number`, or `None` if its file is usable. Blocks; the
    /// first call scans all batch headers.
    pub(crate) fn rebuilt_txn_index(
        &self,
        number: usize,
    ) -> io::Result<Option<Arc<RebuiltTxnIndex>>> {
        let segment = &self.segments[number];
        let _scan_lock = segment.txn_index().scan_lock.lock();
        let state = segment.txn_index().state();
        let Trust::Unusable { rebuilt, .. } = &state.trust else {
            return Ok(None);
        };
        // An abort may have been appended while the index was found to be damaged.
        let is_current = |known: &&Arc<RebuiltTxnIndex>| {
            state.last_appended < Some(known.end_offset) || known.len >= self.segment_len(number)
        };
        if let Some(known) = rebuilt.as_ref().filter(is_current) {
            return Ok(Some(Arc::clone(known)));
        }
        drop(state);
        let rebuilt = Arc::new(self.scan_for_aborts(number, &mut self.open_before(number)?)?);
        if !rebuilt.aborted.is_empty() {
            segment.files.report_index(FileKind::TransactionIndex, "the index is missing");
        }
        let is_unsaved = rebuilt.corrupt.is_none();
        segment.txn_index().state().trust =
            Trust::Unusable { rebuilt: Some(Arc::clone(&rebuilt)), is_unsaved };
        Ok(Some(rebuilt))
    }

    /// Returns the transactions that are open at the start of segment `number`, scanning forward
    /// from the nearest segment where they are known.
    pub(crate) fn open_before(&self, number: usize) -> io::Result<OpenTransactions> {
        let mut first = number;
        let mut open = loop {
            match self.known_open_before(first)? {
                Some(open) => break open,
                None if first == 0 => break OpenTransactions::default(),
                None => first -= 1,
            }
        };
        for earlier in first..number {
            self.scan_for_aborts(earlier, &mut open)?;
        }
        Ok(open)
    }

    /// Uses the segment's producer snapshot, from which open transactions never expire, or an
    /// earlier scan of the previous segment.
    fn known_open_before(&self, number: usize) -> io::Result<Option<OpenTransactions>> {
        let snapshot = match self.segments[number].files.open_once(FileKind::Snapshot) {
            Ok(file) => snapshots::open_transactions(file.as_ref())?,
            Err(error) if error.kind() == io::ErrorKind::NotFound => None,
            Err(error) => return Err(error),
        };
        Ok(snapshot.or_else(|| {
            let before = self.segments[number.checked_sub(1)?].txn_index().state();
            before.open_at_end.as_deref().cloned()
        }))
    }

    /// Scans segment `number`. `open` holds the open transactions at its start, and afterwards
    /// those at its end.
    fn scan_for_aborts(
        &self,
        number: usize,
        open: &mut OpenTransactions,
    ) -> io::Result<RebuiltTxnIndex> {
        let segment = &self.segments[number];
        let len = self.segment_len(number);
        let mut aborted = Vec::new();
        let mut end = segment.base_offset;
        let mut corrupt = None;
        let mut scan = self.checked_scan(number, segment.scan_once(segment.base_offset, len)?)?;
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
            let is_abort = marker.is_some_and(|marker| marker.outcome == TransactionResult::Abort);
            if let Some(first_offset) = open.remove(producer_id)
                && is_abort
            {
                aborted.push(AbortedEntry {
                    producer_id,
                    first_offset,
                    last_offset: batch.last_offset,
                    last_stable_offset: open.first_offset().unwrap_or(end),
                });
            }
        }
        match corrupt {
            Some(corrupt) => segment.files.report_corruption(&corrupt.to_string()),
            None if number < self.segments.sealed.len() => {
                segment.txn_index().state().open_at_end = Some(Box::new(open.clone()));
            }
            None => {}
        }
        let blocks = Blocks::of(&aborted);
        let stable_to = open.first_offset().unwrap_or(end);
        Ok(RebuiltTxnIndex { aborted, blocks, stable_to, end_offset: end, len, corrupt })
    }
}
