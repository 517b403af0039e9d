//! The in-memory state of one segment's transaction index, including how far the file is trusted.
//!
//! The appender adds entries. Readers and the cleaner verify the file (`read::txn_index_check`) or
//! rebuild it (`read::txn_index_rebuild`). The state's lock is never held during I/O.

use std::sync::Arc;
use std::sync::atomic::{AtomicI64, Ordering};

use highwater_records::format::aborted_index::AbortedEntry;
use highwater_types::Offset;
use parking_lot::{Mutex, MutexGuard};

use super::blocks::Blocks;
use super::open_transactions::OpenTransactions;
use super::reader::RebuiltTxnIndex;
use crate::segment::{FileKind, Segment};

#[derive(Debug)]
pub(crate) struct TxnIndex {
    /// No marker above this offset aborts a transaction.
    last_possible_marker: AtomicI64,
    state: Mutex<TxnIndexState>,
    /// Held during a scan of the segment, so that concurrent readers share one scan.
    pub(crate) scan_lock: Mutex<()>,
}

/// The mutable part of a [`TxnIndex`].
#[derive(Debug, Default)]
pub(crate) struct TxnIndexState {
    /// The summary of the file.
    pub(crate) blocks: Blocks,
    pub(crate) trust: Trust,
    /// The last abort marker appended since the log was opened.
    pub(crate) last_appended: Option<Offset>,
    /// The transactions open at the end of the sealed segment, once a scan has passed all of it.
    pub(crate) open_at_end: Option<Box<OpenTransactions>>,
}

/// Whether the file may be used for queries.
#[derive(Clone, Debug, Default)]
pub(crate) enum Trust {
    /// Every entry was written since the log was opened.
    #[default]
    Written,
    /// The file predates this run, and has no checksum.
    Preexisting(Verified),
    /// The file is missing or wrong; queries use an index that is rebuilt from the batches.
    Unusable {
        rebuilt: Option<Arc<RebuiltTxnIndex>>,
        /// The appender has yet to write the rebuilt index.
        is_unsaved: bool,
    },
}

/// How much of a preexisting file has been compared with the batches.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Verified {
    /// The entries for markers at or above this offset are correct for reads that start there or
    /// later.
    pub(crate) from: Offset,
    /// Markers at or above this offset were appended or recovered in this run.
    pub(crate) end: Offset,
    /// No transaction with batches in `from..stable_to` ends in a later segment.
    pub(crate) stable_to: Offset,
}

impl Default for TxnIndex {
    fn default() -> Self {
        Self {
            last_possible_marker: AtomicI64::new(i64::MIN),
            state: Mutex::default(),
            scan_lock: Mutex::default(),
        }
    }
}

impl TxnIndex {
    pub(crate) fn state(&self) -> MutexGuard<'_, TxnIndexState> {
        self.state.lock()
    }

    pub(crate) fn may_have_marker_at(&self, offset: Offset) {
        self.last_possible_marker.fetch_max(offset.get(), Ordering::AcqRel);
    }
}

impl Segment {
    /// False if no transaction was aborted by a marker at or above `from`.
    pub(crate) fn may_have_aborted(&self, from: Offset) -> bool {
        let index = self.verification.get().map(|verification| &verification.txn_index);
        index.is_some_and(|index| index.last_possible_marker.load(Ordering::Acquire) >= from.get())
    }

    /// Loads the entries of the transaction index file.
    pub(crate) fn set_aborted(&self, entries: &[AbortedEntry]) {
        self.txn_index().state().blocks = Blocks::of(entries);
        if let Some(last) = entries.last() {
            self.txn_index().may_have_marker_at(last.last_offset);
        }
    }

    /// Adds an entry that is in the file and whose marker is in the log.
    pub(crate) fn add_aborted(&self, entry: &AbortedEntry) {
        let mut state = self.txn_index().state();
        state.blocks.push(entry);
        state.last_appended = Some(entry.last_offset);
        self.txn_index().may_have_marker_at(entry.last_offset);
    }

    /// Marks the transaction index as missing: any marker below `end` may be an abort.
    pub(crate) fn set_txn_index_missing(&self, end: Offset) {
        self.txn_index().state().trust = Trust::Unusable { rebuilt: None, is_unsaved: false };
        self.txn_index().may_have_marker_at(end.plus(-1));
    }

    /// Marks the entries for markers below `end` as loaded from disk and unverified.
    pub(crate) fn set_txn_index_unverified(&self, end: Offset) {
        let verified = Verified { from: end, end, stable_to: self.base_offset };
        self.txn_index().state().trust = Trust::Preexisting(verified);
        self.txn_index().may_have_marker_at(end.plus(-1));
    }

    /// True if it has no usable transaction index.
    pub(crate) fn is_txn_index_unusable(&self) -> bool {
        matches!(self.txn_index().state().trust, Trust::Unusable { .. })
    }

    /// Stops using the file, and reports `problem`.
    pub(crate) fn distrust_transaction_index(&self, problem: &str) {
        let mut state = self.txn_index().state();
        if !matches!(state.trust, Trust::Unusable { .. }) {
            state.trust = Trust::Unusable { rebuilt: None, is_unsaved: false };
            drop(state);
            self.files.report_index(FileKind::TransactionIndex, problem);
        }
    }
}
