//! Visits the records of fetched batches in place, or copies them out within the limits of a read
//! and the memory budget. Blocks on files.

use std::fmt::Display;
use std::io;
use std::ops::ControlFlow;
use std::sync::Arc;
use std::time::Duration;

use highwater_broker::Fetched;
use highwater_env::{ByteBudget, BytePermit, Clock};
use highwater_log::{
    AbortedFilter, Isolation, OwnedHeader, OwnedRecord, ScanEnd, StoredBatch, StoredRecord,
    covers_loss, scan_batches, visit_batch,
};
use highwater_types::Offset;

use super::{Gaps, PartitionRecords, Position, Read, ReadOptions};
use crate::error::ApiError;

/// A read ends once it has filtered for this long. Decoding by schema can be slow at any size.
const FILTER_TIME: Duration = Duration::from_millis(250);

pub(crate) trait Visitor {
    /// `Break` leaves `record` for the next read. An error of kind `OutOfMemory` is temporary; any
    /// other makes the reader skip the record.
    fn visit(&mut self, record: &StoredRecord<'_>) -> io::Result<ControlFlow<()>>;
}

/// How far a walk got.
#[derive(Debug)]
pub(crate) struct Walked {
    pub(crate) next_offset: Offset,
    /// The stored size of the batches that it entered.
    pub(crate) bytes: usize,
    /// What stopped it at `next_offset`.
    pub(crate) error: Option<ApiError>,
    pub(crate) gaps: Gaps,
}

impl Walked {
    pub(super) fn without_batches(next_offset: Offset, error: Option<ApiError>) -> Self {
        Self { next_offset, bytes: 0, error, gaps: Gaps::default() }
    }
}

/// The offset after the last one that a reader may see.
pub(super) fn readable_end(fetched: &Fetched, isolation: Isolation) -> Offset {
    match isolation {
        Isolation::ReadUncommitted => fetched.high_watermark,
        Isolation::ReadCommitted => fetched.last_stable_offset,
    }
}

/// Visits the records from `at` up to `end`, except aborted ones. Decompression is charged to
/// `pool`.
pub(super) fn walk(
    at: &Position,
    end: Offset,
    fetched: &Fetched,
    pool: &Arc<ByteBudget>,
    visitor: &mut impl Visitor,
) -> Walked {
    let gaps = Gaps { log_start_offset: fetched.log_start.get(), ..Gaps::default() };
    let mut walk = Walk { at, end, pool, next_offset: at.offset, bytes: 0, gaps };
    let error = walk.batches(fetched, visitor).err();
    Walked { next_offset: walk.next_offset, bytes: walk.bytes, error, gaps: walk.gaps }
}

struct Walk<'a> {
    at: &'a Position,
    end: Offset,
    pool: &'a Arc<ByteBudget>,
    next_offset: Offset,
    bytes: usize,
    gaps: Gaps,
}

impl Walk<'_> {
    fn batches(&mut self, fetched: &Fetched, visitor: &mut impl Visitor) -> Result<(), ApiError> {
        let bytes = fetched.records.load().map_err(|error| self.error(503, error))?;
        let aborted = fetched
            .aborted
            .iter()
            .flatten()
            .map(|transaction| (transaction.producer_id, transaction.first_offset));
        let mut aborted = AbortedFilter::new(aborted.collect());
        let mut batches = scan_batches(&bytes);
        for (_, batch) in &mut batches {
            self.bytes += batch.bytes().len();
            // The last offset of a corrupt batch can be anything.
            let last = batch.last_offset().min(self.end.plus(-1));
            let batch_end = last.max(self.next_offset).plus(1);
            let is_aborted = batch.header().is_some_and(|header| aborted.is_aborted(&header));
            if !is_aborted && self.records(&batch, batch_end, visitor)?.is_break() {
                return Ok(());
            }
            if let Some(header) = batch.header() {
                let passed = header.base_offset.max(self.next_offset).min(batch_end)..batch_end;
                if is_aborted || header.is_control() || covers_loss(&header) {
                    self.gaps.explained_offsets += passed.end.get() - passed.start.get();
                }
                self.gaps.lost.extend(covers_loss(&header).then_some(passed));
            }
            self.next_offset = batch_end;
            if batch_end >= self.end {
                return Ok(());
            }
        }
        match batches.ending() {
            Some(ScanEnd::Corrupt(error)) => {
                Err(self.error(422, error).continuing_at(self.next_offset.plus(1)))
            }
            _ => Ok(()),
        }
    }

    fn records(
        &mut self,
        batch: &StoredBatch<'_>,
        batch_end: Offset,
        visitor: &mut impl Visitor,
    ) -> Result<ControlFlow<()>, ApiError> {
        let mut last = Ok(ControlFlow::Continue(()));
        let visited = visit_batch(batch, &(self.next_offset..self.end), self.pool, &mut |record| {
            last = visitor.visit(&record);
            let is_consumed = matches!(last, Ok(ControlFlow::Continue(())));
            self.next_offset = record.offset.plus(is_consumed.into());
            if is_consumed { ControlFlow::Continue(()) } else { ControlFlow::Break(()) }
        });
        let _ = visited.map_err(|error| self.unreadable(error, batch_end))?;
        last.map_err(|error| self.unreadable(error, self.next_offset.plus(1)))
    }

    fn unreadable(&self, error: io::Error, next_offset: Offset) -> ApiError {
        match error.kind() {
            io::ErrorKind::OutOfMemory => ApiError::no_memory(),
            io::ErrorKind::ResourceBusy => self.error(503, error),
            _ => self.error(422, error).continuing_at(next_offset),
        }
    }

    fn error(&self, code: u32, cause: impl Display) -> ApiError {
        let Position { topic, partition, .. } = self.at;
        let offset = self.next_offset;
        let message =
            format!("cannot read partition {partition} of {topic} at offset {offset}: {cause}");
        ApiError::new(code, message)
    }
}

/// The size of the key, value and headers of `record`, and what a copy needs on top of that.
pub(crate) fn content_and_overhead(record: &StoredRecord<'_>) -> (usize, usize) {
    let len = |bytes: Option<&[u8]>| bytes.map_or(0, <[u8]>::len);
    let mut content = len(record.key) + len(record.value);
    let mut overhead = size_of::<OwnedRecord>();
    for (name, value) in record.headers() {
        content += name.len() + len(value);
        overhead += size_of::<OwnedHeader>();
    }
    (content, overhead)
}

pub(crate) fn too_large() -> io::Error {
    io::Error::other("the record is too large for highwater.memory.bytes")
}

pub(crate) fn copy(record: &StoredRecord<'_>) -> OwnedRecord {
    let headers = record.headers().map(|(name, value)| {
        (String::from_utf8_lossy(name).into_owned(), value.map(<[u8]>::to_vec))
    });
    OwnedRecord {
        offset: record.offset,
        timestamp: record.timestamp,
        key: record.key.map(<[u8]>::to_vec),
        value: record.value.map(<[u8]>::to_vec),
        headers: headers.collect(),
    }
}

pub(super) struct Decoder {
    options: ReadOptions,
    clock: Arc<dyn Clock>,
    /// Set by the first record, so that each read makes progress.
    filter_deadline: Option<Duration>,
    pool: Arc<ByteBudget>,
    memory: BytePermit,
    /// The number of records so far, the size of their content, and their memory.
    records: usize,
    content_bytes: usize,
    memory_bytes: usize,
    /// The size of the batches that are being decoded.
    batch_bytes: usize,
    is_full: bool,
    /// The records of the partition that is being decoded.
    copies: Vec<OwnedRecord>,
}

impl Decoder {
    /// `memory` is from `pool`.
    pub(super) fn new(
        options: ReadOptions,
        clock: Arc<dyn Clock>,
        pool: Arc<ByteBudget>,
        memory: BytePermit,
    ) -> Self {
        Self {
            options,
            clock,
            filter_deadline: None,
            pool,
            memory,
            records: 0,
            content_bytes: 0,
            memory_bytes: 0,
            batch_bytes: 0,
            is_full: false,
            copies: Vec::new(),
        }
    }

    pub(super) fn decode(
        mut self,
        positions: &[Position],
        fetched: Vec<Result<Fetched, ApiError>>,
    ) -> Read {
        let partitions = positions.iter().zip(fetched);
        let partitions = partitions.map(|(at, fetched)| self.partition(at, fetched?)).collect();
        self.memory.resize(self.memory_bytes);
        Read { partitions, memory: self.memory }
    }

    fn partition(&mut self, at: &Position, fetched: Fetched) -> Result<PartitionRecords, ApiError> {
        let end_offset = readable_end(&fetched, self.options.isolation);
        let epochs = fetched.epochs.clone();
        if self.is_full || fetched.diverging.is_some() {
            return Ok(PartitionRecords {
                records: Vec::new(),
                next_offset: fetched.diverging.map_or(at.offset, |common| common.end),
                epochs,
                end_offset,
                gaps: Gaps::default(),
            });
        }
        self.batch_bytes = fetched.records.len;
        let walked = walk(at, end_offset, &fetched, &Arc::clone(&self.pool), self);
        let records = std::mem::take(&mut self.copies);
        match walked.error {
            Some(error) if records.is_empty() => Err(error),
            // The next read reports an error.
            _ => Ok(PartitionRecords {
                records,
                next_offset: walked.next_offset,
                epochs,
                end_offset,
                gaps: walked.gaps,
            }),
        }
    }

    fn is_out_of_time(&mut self) -> bool {
        let now = self.clock.monotonic();
        *self.filter_deadline.get_or_insert(now + FILTER_TIME) < now
    }

    /// Counts `record`, or sets `is_full`. Fails only for the first record of a read.
    fn admit(&mut self, record: &StoredRecord<'_>) -> io::Result<()> {
        let (content, overhead) = content_and_overhead(record);
        let needed = self.batch_bytes + self.memory_bytes + content + overhead;
        if self.records > 0 {
            self.is_full = self.records == self.options.records_max
                || self.content_bytes + content > self.options.bytes_max
                || !self.memory.try_grow(needed);
        } else if needed > self.pool.limit_bytes() {
            return Err(too_large());
        } else if !self.memory.try_grow(needed) {
            return Err(io::ErrorKind::OutOfMemory.into());
        }
        if !self.is_full {
            self.records += 1;
            self.content_bytes += content;
            self.memory_bytes += content + overhead;
        }
        Ok(())
    }
}

impl Visitor for Decoder {
    fn visit(&mut self, record: &StoredRecord<'_>) -> io::Result<ControlFlow<()>> {
        if self.options.filter.is_some() && self.is_out_of_time() {
            self.is_full = true;
            return Ok(ControlFlow::Break(()));
        }
        if self.options.filter.as_ref().map_or(Ok(true), |filter| filter(record))? {
            self.admit(record)?;
            if self.is_full {
                return Ok(ControlFlow::Break(()));
            }
            self.copies.push(copy(record));
        }
        Ok(ControlFlow::Continue(()))
    }
}
