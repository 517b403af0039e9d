//! What is known about the transaction index of one segment, and how far the file can be trusted.
//!
//! The appender adds entries; readers and the cleaner verify (`aborted_check`) and search
//! (`unindexed`). The state's lock is never held during I/O.

use std::sync::Arc;
use std::sync::atomic::{AtomicI64, Ordering};

use parking_lot::{Mutex, MutexGuard};

use super::aborted_blocks::Blocks;
use super::format::aborted_index::AbortedEntry;
use super::segment::{FileKind, Segment};
use super::unindexed::{OpenTransactions, Searched};
use crate::types::Offset;

/// The aborted transactions of one segment.
#[derive(Debug)]
pub(super) struct SegmentAborts {
    /// No marker above this offset aborts a transaction.
    last_possible_marker: AtomicI64,
    state: Mutex<AbortState>,
    /// Held during a scan of the segment, so that many readers scan it once.
    pub(super) scanning: Mutex<()>,
}

/// See [`SegmentAborts`].
#[derive(Debug, Default)]
pub(super) struct AbortState {
    /// Of the file.
    pub(super) blocks: Blocks,
    pub(super) trust: Trust,
    /// The last abort marker appended since the log was opened.
    pub(super) last_appended: Option<Offset>,
    /// The transactions open at the end of the sealed segment, once a scan has passed all of it.
    pub(super) open_at_end: Option<Box<OpenTransactions>>,
}

/// Whether the file may answer.
#[derive(Clone, Debug, Default)]
pub(super) enum Trust {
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
pub(super) struct Verified {
    /// The entries of markers from here on are right for readers from here on.
    pub(super) from: Offset,
    /// Markers from here on were appended or recovered since the log was opened.
    pub(super) end: Offset,
    /// No transaction with batches in `from..stable_to` ends in a later segment.
    pub(super) stable_to: Offset,
}

impl Default for SegmentAborts {
    fn default() -> Self {
        let (state, scanning) = Default::default();
        Self { last_possible_marker: AtomicI64::new(i64::MIN), state, scanning }
    }
}

impl SegmentAborts {
    pub(super) fn state(&self) -> MutexGuard<'_, AbortState> {
        self.state.lock()
    }

    fn may_have_marker_at(&self, offset: Offset) {
        self.last_possible_marker.fetch_max(offset.get(), Ordering::AcqRel);
    }
}

impl Segment {
    /// False if no transaction was aborted by a marker at or above `from`.
    pub(super) fn may_have_aborted(&self, from: Offset) -> bool {
        self.aborts.last_possible_marker.load(Ordering::Acquire) >= from.get()
    }

    /// These are the entries of its transaction index.
    pub(super) fn set_aborted(&self, entries: &[AbortedEntry]) {
        self.aborts.state().blocks = Blocks::of(entries);
        if let Some(last) = entries.last() {
            self.aborts.may_have_marker_at(last.last_offset);
        }
    }

    /// The entry is in the file and its marker in the log.
    pub(super) fn add_aborted(&self, entry: &AbortedEntry) {
        let mut state = self.aborts.state();
        state.blocks.push(entry);
        state.last_appended = Some(entry.last_offset);
        self.aborts.may_have_marker_at(entry.last_offset);
    }

    /// It has no transaction index, and any marker below `end` may abort a transaction.
    pub(super) fn set_unindexed(&self, end: Offset) {
        self.aborts.state().trust = Trust::Unusable { searched: None, is_unsaved: false };
        self.aborts.may_have_marker_at(end.plus(-1));
    }

    /// Its transaction index was taken from disk for the markers below `end`.
    pub(super) fn set_unverified(&self, end: Offset) {
        let verified = Verified { from: end, end, stable_to: self.base };
        self.aborts.state().trust = Trust::Preexisting(verified);
        self.aborts.may_have_marker_at(end.plus(-1));
    }

    /// True if it has no usable transaction index.
    pub(super) fn is_unindexed(&self) -> bool {
        matches!(self.aborts.state().trust, Trust::Unusable { .. })
    }

    /// Stops using the file, and says why.
    pub(super) fn distrust_transaction_index(&self, problem: &str) {
        let mut state = self.aborts.state();
        if !matches!(state.trust, Trust::Unusable { .. }) {
            state.trust = Trust::Unusable { searched: None, is_unsaved: false };
            drop(state);
            self.files.report_index(FileKind::TransactionIndex, problem);
        }
    }
}
