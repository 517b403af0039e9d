//! What is known about the transaction index of one segment, and how far the file can be trusted.
//!
//! The appender adds entries; readers and the cleaner verify (`aborted_check`) and search
//! (`unindexed`). The state's lock is never held during I/O.

use std::sync::Arc;
use std::sync::atomic::{AtomicI64, Ordering};

use parking_lot::{Mutex, MutexGuard};

use super::blocks::Blocks;
use super::open_transactions::OpenTransactions;
use super::rebuilt::Searched;
use crate::log::format::aborted_index::AbortedEntry;
use crate::log::segment::{FileKind, Segment};
use crate::types::Offset;

/// The aborted transactions of one segment.
#[derive(Debug)]
pub(in crate::log) struct SegmentAborts {
    /// No marker above this offset aborts a transaction.
    last_possible_marker: AtomicI64,
    state: Mutex<AbortState>,
    /// Held during a scan of the segment, so that many readers scan it once.
    pub(in crate::log) scanning: Mutex<()>,
}

/// See [`SegmentAborts`].
#[derive(Debug, Default)]
pub(in crate::log) struct AbortState {
    /// Of the file.
    pub(in crate::log) blocks: Blocks,
    pub(in crate::log) trust: Trust,
    /// The last abort marker appended since the log was opened.
    pub(in crate::log) last_appended: Option<Offset>,
    /// The transactions open at the end of the sealed segment, once a scan has passed all of it.
    pub(in crate::log) open_at_end: Option<Box<OpenTransactions>>,
}

/// Whether the file may answer.
#[derive(Clone, Debug, Default)]
pub(in crate::log) enum Trust {
    /// Every entry was written since the log was opened.
    #[default]
    Written,
    /// It was there before, and has no checksum.
    Preexisting(Verified),
    /// It is missing or wrong; a search of the batches answers.
    Unusable {
        searched: Option<Arc<Searched>>,
        /// The appender has yet to write what was found.
        is_unsaved: bool,
    },
}

/// How much of a preexisting file has been compared with the batches.
#[derive(Clone, Copy, Debug)]
pub(in crate::log) struct Verified {
    /// The entries of markers from here on are right for readers from here on.
    pub(in crate::log) from: Offset,
    /// Markers from here on were appended or recovered since the log was opened.
    pub(in crate::log) end: Offset,
    /// No transaction with batches in `from..stable_to` ends in a later segment.
    pub(in crate::log) stable_to: Offset,
}

impl Default for SegmentAborts {
    fn default() -> Self {
        let (state, scanning) = Default::default();
        Self { last_possible_marker: AtomicI64::new(i64::MIN), state, scanning }
    }
}

impl SegmentAborts {
    pub(in crate::log) fn state(&self) -> MutexGuard<'_, AbortState> {
        self.state.lock()
    }

    fn may_have_marker_at(&self, offset: Offset) {
        self.last_possible_marker.fetch_max(offset.get(), Ordering::AcqRel);
    }
}

impl Segment {
    /// False if no transaction was aborted by a marker at or above `from`.
    pub(in crate::log) fn may_have_aborted(&self, from: Offset) -> bool {
        self.aborts.last_possible_marker.load(Ordering::Acquire) >= from.get()
    }

    /// These are the entries of its transaction index.
    pub(in crate::log) fn set_aborted(&self, entries: &[AbortedEntry]) {
        self.aborts.state().blocks = Blocks::of(entries);
        if let Some(last) = entries.last() {
            self.aborts.may_have_marker_at(last.last_offset);
        }
    }

    /// The entry is in the file and its marker in the log.
    pub(in crate::log) fn add_aborted(&self, entry: &AbortedEntry) {
        let mut state = self.aborts.state();
        state.blocks.push(entry);
        state.last_appended = Some(entry.last_offset);
        self.aborts.may_have_marker_at(entry.last_offset);
    }

    /// It has no transaction index, and any marker below `end` may abort a transaction.
    pub(in crate::log) fn set_unindexed(&self, end: Offset) {
        self.aborts.state().trust = Trust::Unusable { searched: None, is_unsaved: false };
        self.aborts.may_have_marker_at(end.plus(-1));
    }

    /// Its transaction index was taken from disk for the markers below `end`.
    pub(in crate::log) fn set_unverified(&self, end: Offset) {
        let verified = Verified { from: end, end, stable_to: self.base };
        self.aborts.state().trust = Trust::Preexisting(verified);
        self.aborts.may_have_marker_at(end.plus(-1));
    }

    /// True if it has no usable transaction index.
    pub(in crate::log) fn is_unindexed(&self) -> bool {
        matches!(self.aborts.state().trust, Trust::Unusable { .. })
    }

    /// Stops using the file, and says why.
    pub(in crate::log) fn distrust_transaction_index(&self, problem: &str) {
        let mut state = self.aborts.state();
        if !matches!(state.trust, Trust::Unusable { .. }) {
            state.trust = Trust::Unusable { searched: None, is_unsaved: false };
            drop(state);
            self.files.report_index(FileKind::TransactionIndex, problem);
        }
    }
}
