//! Applies the filter to scanned records, and copies the matches that can fit on a page.

use std::collections::VecDeque;
use std::io;
use std::ops::ControlFlow;
use std::sync::Arc;

use highwater_env::{BytePermit, Clock};
use highwater_log::{OwnedRecord, StoredRecord};
use highwater_types::{Offset, Timestamp};

use super::Order;
use super::lane::Scan;
use crate::filter::RecordFilter;
use crate::read::walk::{Visitor, content_and_overhead, copy, too_large};

/// A collector stops after this much work, however well the records were compressed.
pub(super) const WORK_BYTES_MAX: usize = 16 << 20;

/// What visiting a record costs apart from its content, as a number of bytes.
const RECORD_WORK_BYTES: usize = 16;

/// Decoding by schema and JSON conditions count as one byte of work for this many nanoseconds.
/// Their time does not follow the size of a record: a few bytes can stand for a long array, and
/// each condition may look at each element.
const FILTER_NANOS_PER_BYTE: u128 = 16;

/// Sees records in offset order. It keeps the first matches for the oldest first, and the last ones
/// for the newest first.
pub(super) struct Collector {
    filter: RecordFilter,
    clock: Arc<dyn Clock>,
    order: Order,
    records_max: usize,
    bytes_max: usize,
    record_bytes_max: usize,
    pub(super) matches: VecDeque<OwnedRecord>,
    bytes: usize,
    pub(super) memory: BytePermit,
    /// The last match that made room for a later one.
    pub(super) dropped: Option<Offset>,
    /// The timestamps of the first and the last record that it saw.
    pub(super) first_timestamp: Option<Timestamp>,
    pub(super) last_timestamp: Option<Timestamp>,
    pub(super) visited: u64,
    pub(super) work_bytes: usize,
}

impl Collector {
    pub(super) fn new(scan: &Scan<'_>, matches_max: usize) -> Self {
        Self {
            filter: scan.search.filter.clone(),
            clock: Arc::clone(&scan.clock),
            order: scan.search.order,
            records_max: scan.search.records_max.min(matches_max),
            bytes_max: scan.bytes_max,
            // The rest of the pool is for its batch and the page.
            record_bytes_max: scan.pool.limit_bytes() / 3,
            matches: VecDeque::new(),
            bytes: 0,
            memory: scan.pool.empty_permit(),
            dropped: None,
            first_timestamp: None,
            last_timestamp: None,
            visited: 0,
            work_bytes: 0,
        }
    }

    fn is_full(&self) -> bool {
        self.matches.len() >= self.records_max || self.bytes >= self.bytes_max
    }

    fn is_match(&mut self, record: &StoredRecord<'_>) -> io::Result<bool> {
        if self.filter.decode.is_none() && self.filter.json.is_empty() {
            return self.filter.matches(record);
        }
        let start = self.clock.monotonic();
        let is_match = self.filter.matches(record);
        let elapsed = self.clock.monotonic().saturating_sub(start);
        self.work_bytes += (elapsed.as_nanos() / FILTER_NANOS_PER_BYTE) as usize;
        is_match
    }

    fn keep(&mut self, record: &StoredRecord<'_>, bytes: usize) -> io::Result<()> {
        if bytes > self.record_bytes_max {
            return Err(too_large());
        }
        while self.is_full()
            && let Some(oldest) = self.matches.pop_front()
        {
            self.bytes -= oldest.memory_bytes();
            self.dropped = Some(oldest.offset);
        }
        if !self.memory.try_grow(self.bytes + bytes) {
            return Err(io::ErrorKind::OutOfMemory.into());
        }
        let record = copy(record);
        self.bytes += record.memory_bytes();
        self.matches.push_back(record);
        Ok(())
    }
}

impl Visitor for Collector {
    fn visit(&mut self, record: &StoredRecord<'_>) -> io::Result<ControlFlow<()>> {
        if self.work_bytes >= WORK_BYTES_MAX || self.order == Order::OldestFirst && self.is_full() {
            return Ok(ControlFlow::Break(()));
        }
        let (content, overhead) = content_and_overhead(record);
        self.visited += 1;
        self.work_bytes += content + RECORD_WORK_BYTES;
        self.first_timestamp.get_or_insert(record.timestamp);
        self.last_timestamp = Some(record.timestamp);
        if self.is_match(record)? {
            self.keep(record, content + overhead)?;
        }
        Ok(ControlFlow::Continue(()))
    }
}
