//! Tells whether the records of a source partition are committed. A group that reads uncommitted
//! records can give up on one that must never become visible through a redrive.

use std::io;

use highwater_log::{
    BatchQuery, BatchSpan, Isolation, LogView, ReadError, ReadLimit, StoredRecord,
};
use highwater_storage::remote::is_store_error;
use highwater_types::Offset;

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
    /// A failure of the object store is an error, because it passes. Blocks.
    pub(super) fn is_committed(&mut self, record: &StoredRecord<'_>) -> io::Result<bool> {
        Ok(!record.is_transactional
            || (record.offset < self.last_stable_offset && !self.may_be_aborted(record.offset)?))
    }

    fn may_be_aborted(&mut self, from: Offset) -> io::Result<bool> {
        if !self.view.may_have_aborted(from) {
            return Ok(false);
        }
        if !self.batch.as_ref().is_some_and(|batch| batch.offsets.contains(&from)) {
            let limit =
                ReadLimit { end: self.last_stable_offset, bytes_max: 1, first_batch_whole: true };
            let query =
                BatchQuery { from, offsets_max: 1, limit, isolation: Isolation::ReadCommitted };
            let read = match self.view.read_batches(query) {
                Err(ReadError::Io(error)) if is_store_error(&error) => return Err(error),
                read => read.ok(),
            };
            self.batch = read.and_then(|read| read.batches.into_iter().next());
        }
        Ok(self.batch.as_ref().is_none_or(|batch| batch.is_skipped))
    }
}
