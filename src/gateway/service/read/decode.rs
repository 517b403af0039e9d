//! Copies the records out of fetched batches, within the limits of a read and the memory budget.
//! Blocks on files.

use std::io;
use std::ops::ControlFlow;
use std::sync::Arc;
use std::time::Duration;

use highwater_broker::Fetched;
use highwater_env::{ByteBudget, BytePermit, Clock};
use highwater_log::{OwnedRecord, StoredRecord};

use super::walk::{Visitor, content_and_overhead, copy, readable_end, too_large, walk};
use super::{Gaps, PartitionRecords, Position, Read, ReadOptions};
use crate::error::ApiError;

/// A read ends once it has filtered for this long. Decoding by schema can be slow at any size.
const FILTER_TIME: Duration = Duration::from_millis(250);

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
