//! Scans one partition in either direction.
//!
//! A log can only be read forwards, so a lane goes backwards in windows of offsets. It sizes each
//! window by the records of the last one, and gives up on a window that turns out far too large.

use std::collections::VecDeque;
use std::io;
use std::ops::{ControlFlow, Range};
use std::sync::Arc;

use highwater_env::{ByteBudget, BytePermit, Clock};
use highwater_log::{OwnedRecord, StoredRecord};
use highwater_types::{Offset, PartitionIndex, Timestamp};

use super::{Effort, Order, Search};
use crate::error::ApiError;
use crate::filter::RecordFilter;
use crate::read::scan::Scanner;
use crate::read::walk::{Visitor, content_and_overhead, copy, too_large};
use crate::read::{Position, Skipped};

/// The first fetch assumes records of this size, and is at most `FIRST_FETCH_BYTES_MAX`.
/// Later ones grow to a size that stays in the cache of a processor.
const ASSUMED_RECORD_BYTES: usize = 512;
const FIRST_FETCH_BYTES_MAX: usize = 64 * 1024;
const FETCH_BYTES_MAX: usize = 1 << 20;

/// The size that windows aim for. The last fetch of each is partly wasted.
const WINDOW_BYTES: usize = WORK_BYTES_MAX / 2;

/// A window, a fetch or the matches of a pass are at most this many times the last one.
const GROWTH_MAX: usize = 8;

/// A collector stops after this much work, however well the records were compressed.
const WORK_BYTES_MAX: usize = 16 << 20;

/// What visiting a record costs apart from its content, as a number of bytes.
const RECORD_WORK_BYTES: usize = 16;

/// Decoding by schema and JSON conditions count as one byte of work for this many nanoseconds.
/// Their time does not follow the size of a record: a few bytes can stand for a long array, and
/// each condition may look at each element.
const FILTER_NANOS_PER_BYTE: u128 = 16;

/// What the lanes of a search share.
pub(super) struct Scan<'a> {
    pub(super) search: &'a Search,
    pub(super) scanner: Scanner,
    pub(super) clock: Arc<dyn Clock>,
    pub(super) pool: Arc<ByteBudget>,
    /// The memory for the records of a page.
    pub(super) bytes_max: usize,
    pub(super) effort: Effort,
    /// The work since the search last yielded its thread.
    pub(super) unyielded_bytes: usize,
}

#[derive(Debug)]
pub(super) struct Lane {
    pub(super) partition: PartitionIndex,
    pub(super) remaining: Range<Offset>,
    order: Order,
    /// How far it has come in time. It never falls, even if timestamps are out of order.
    progress: i64,
    /// The number of matches so far.
    matches: u64,
    fetch_bytes: usize,
    window_offsets: i64,
    /// The most matches that the next forward pass keeps.
    matches_max: usize,
}

/// The place of a match on the page; the lowest is first.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Rank(i64, PartitionIndex, u64);

/// The result of one step of a lane.
pub(super) struct Stretch {
    pub(super) matches: Vec<(Rank, OwnedRecord)>,
    pub(super) skipped: Vec<Skipped>,
    pub(super) _memory: BytePermit,
}

/// A forward pass over some offsets.
struct Pass {
    collector: Collector,
    offsets: Range<Offset>,
    skipped: Vec<Skipped>,
    batch_bytes: usize,
}

impl Lane {
    /// `share` is the number of records that it is expected to contribute to the page.
    pub(super) fn new(
        partition: PartitionIndex,
        remaining: Range<Offset>,
        order: Order,
        share: usize,
    ) -> Self {
        // One more shows that the lane has no further place on the page.
        let records = share + 1;
        Self {
            partition,
            remaining,
            order,
            progress: i64::MIN,
            matches: 0,
            fetch_bytes: FIRST_FETCH_BYTES_MAX.min(records * ASSUMED_RECORD_BYTES),
            window_offsets: records as i64,
            matches_max: records,
        }
    }

    /// The lowest rank that its next match can have.
    pub(super) fn next_rank(&self) -> Rank {
        Rank(self.progress, self.partition, self.matches)
    }

    /// Returns `offset` and all after it, in the lane's direction, to what remains.
    pub(super) fn rewind(&mut self, offset: Offset) {
        match self.order {
            Order::OldestFirst => self.remaining.start = self.remaining.start.min(offset),
            Order::NewestFirst => self.remaining.end = self.remaining.end.max(offset.plus(1)),
        }
    }

    /// Leaves out the offsets that are not in the log. Returns false if there are none.
    pub(super) fn confine(&mut self, log: Range<Offset>) -> bool {
        let confined = self.remaining.start.max(log.start)..self.remaining.end.min(log.end);
        std::mem::replace(&mut self.remaining, confined) != self.remaining
    }

    /// Scans a bounded part of what remains. Returns `None` if it must try a smaller part.
    pub(super) async fn advance(
        &mut self,
        scan: &mut Scan<'_>,
    ) -> Result<Option<Stretch>, ApiError> {
        let Range { start, end } = self.remaining;
        if self.order == Order::OldestFirst {
            let pass = self.fetch(scan, Pass::new(scan, start, self.matches_max)).await?;
            self.matches_max = self.matches_max.saturating_mul(GROWTH_MAX);
            self.remaining.start = pass.offsets.end;
            return Ok(Some(self.rank(pass)));
        }
        let mut pass = Pass::new(scan, start.max(end.plus(-self.window_offsets)), usize::MAX);
        while pass.offsets.end < end && pass.work_bytes() < WORK_BYTES_MAX {
            pass = self.fetch(scan, pass).await?;
        }
        self.window_offsets = pass.next_window_offsets();
        if pass.offsets.end < end {
            return Ok(None);
        }
        self.remaining.end =
            pass.collector.dropped.map_or(pass.offsets.start, |offset| offset.plus(1));
        Ok(Some(self.rank(pass)))
    }

    /// Extends `pass` by one fetch.
    async fn fetch(&mut self, scan: &mut Scan<'_>, mut pass: Pass) -> Result<Pass, ApiError> {
        let partition = self.partition;
        let offset = pass.offsets.end;
        let visited = pass.collector.visited;
        let work_bytes = pass.work_bytes();
        let at = Position::new(Arc::clone(&scan.search.selection.topic), partition, offset);
        let walked;
        (pass.collector, walked) =
            scan.scanner.scan(at, self.remaining.end, self.fetch_bytes, pass.collector).await?;
        self.fetch_bytes = FETCH_BYTES_MAX.min(GROWTH_MAX * self.fetch_bytes);
        scan.effort.records += pass.collector.visited - visited;
        scan.effort.bytes += walked.bytes as u64;
        pass.batch_bytes += walked.bytes;
        pass.offsets.end = walked.next_offset;
        if let Some(error) = walked.error {
            let mut skipped = Skipped::of(partition, walked.next_offset, error)?;
            skipped.offsets.end = skipped.offsets.end.min(self.remaining.end);
            pass.offsets.end = skipped.offsets.end;
            pass.skipped.push(skipped);
        }
        scan.unyielded_bytes += pass.work_bytes() - work_bytes;
        if pass.offsets.end <= offset {
            let message = format!("partition {partition} has no whole batch at offset {offset}");
            return Err(ApiError::new(503, message));
        }
        Ok(pass)
    }

    fn rank(&mut self, Pass { collector, skipped, .. }: Pass) -> Stretch {
        let mut records = Vec::from(collector.matches);
        let reached = match self.order {
            Order::OldestFirst => collector.last_timestamp,
            Order::NewestFirst => {
                records.reverse();
                if collector.dropped.is_none() { collector.first_timestamp } else { None }
            }
        };
        let ranked = records.into_iter().map(|record| {
            self.reach(record.timestamp);
            let rank = self.next_rank();
            self.matches += 1;
            (rank, record)
        });
        let matches = ranked.collect();
        if let Some(timestamp) = reached {
            self.reach(timestamp);
        }
        Stretch { matches, skipped, _memory: collector.memory }
    }

    fn reach(&mut self, timestamp: Timestamp) {
        self.progress = self.progress.max(match self.order {
            Order::OldestFirst => timestamp.get(),
            Order::NewestFirst => timestamp.get().saturating_neg(),
        });
    }
}

impl Pass {
    fn new(scan: &Scan<'_>, start: Offset, matches_max: usize) -> Self {
        Self {
            collector: Collector::new(scan, matches_max),
            offsets: start..start,
            skipped: Vec::new(),
            batch_bytes: 0,
        }
    }

    /// An unreadable batch costs a fetch, however small it is.
    fn work_bytes(&self) -> usize {
        self.batch_bytes.max(self.collector.work_bytes) + self.skipped.len() * FIRST_FETCH_BYTES_MAX
    }

    /// After a pass that gave up, this is at most half of the offsets that it covered.
    fn next_window_offsets(&self) -> i64 {
        let covered = self.offsets.end.get() - self.offsets.start.get();
        let fitting = covered as f64 * WINDOW_BYTES as f64 / self.work_bytes().max(1) as f64;
        (fitting as i64).min(covered.saturating_mul(GROWTH_MAX as i64)).max(1)
    }
}

/// Applies the filter to scanned records, and copies the matches that can fit on a page.
///
/// Sees records in offset order. It keeps the first matches for the oldest first, and the last ones
/// for the newest first.
struct Collector {
    filter: RecordFilter,
    clock: Arc<dyn Clock>,
    order: Order,
    records_max: usize,
    bytes_max: usize,
    record_bytes_max: usize,
    matches: VecDeque<OwnedRecord>,
    bytes: usize,
    memory: BytePermit,
    /// The last match that made room for a later one.
    dropped: Option<Offset>,
    /// The timestamps of the first and the last record that it saw.
    first_timestamp: Option<Timestamp>,
    last_timestamp: Option<Timestamp>,
    visited: u64,
    work_bytes: usize,
}

impl Collector {
    fn new(scan: &Scan<'_>, matches_max: usize) -> Self {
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
