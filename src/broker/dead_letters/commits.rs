//! Tells whether the records of a source partition are committed. A group that reads uncommitted
//! records can give up on one that must never become visible through a redrive.

use crate::log::{BatchQuery, BatchSpan, Isolation, LogView, ReadLimit, StoredRecord};
use crate::types::Offset;

pub(super) struct Commits<'a> {
    view: &'a LogView,
    last_stable_offset: Offset,
    /// The last batch that was looked up.
    batch: Option<BatchSpan>,
}

impl<'a> Commits<'a> {
    pub(super) fn new(view: &'a LogView, last_stable_offset: Offset) -> Self {
        Self { view, last_stable_offset, batch: None }
    }

    /// False if the transaction of `record` is aborted, may still be open, or cannot be looked up.
    /// Blocks.
    pub(super) fn is_committed(&mut self, record: &StoredRecord<'_>) -> bool {
        !record.is_transactional
            || (record.offset < self.last_stable_offset && !self.may_be_aborted(record.offset))
    }

    fn may_be_aborted(&mut self, from: Offset) -> bool {
        if !self.view.may_have_aborted(from) {
            return false;
        }
        if !self.batch.as_ref().is_some_and(|batch| batch.offsets.contains(&from)) {
            let limit =
                ReadLimit { end: self.last_stable_offset, bytes_max: 1, first_batch_whole: true };
            let query =
                BatchQuery { from, offsets_max: 1, limit, isolation: Isolation::ReadCommitted };
            let read = self.view.read_batches(query).ok();
            self.batch = read.and_then(|read| read.batches.into_iter().next());
        }
        self.batch.as_ref().is_none_or(|batch| batch.is_skipped)
    }
}
