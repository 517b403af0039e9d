//! Copies the records out of fetched batches, within the limits of a read and the memory budget.
//! Blocks on files.

use std::io;
use std::ops::ControlFlow;
use std::sync::Arc;

use super::{PartitionRecords, Position, Read, ReadOptions};
use crate::broker::Fetched;
use crate::env::{ByteBudget, BytePermit};
use crate::gateway::service::error::ApiError;
use crate::log::{
    AbortedFilter, Isolation, OwnedHeader, OwnedRecord, Part, Slice, StoredBatch, StoredRecord,
    scan_batches, visit_batch,
};
use crate::types::Offset;

pub(super) struct Decoder {
    options: ReadOptions,
    pool: Arc<ByteBudget>,
    memory: BytePermit,
    /// The number of records so far, the size of their content, and their memory.
    records: usize,
    content_bytes: usize,
    memory_bytes: usize,
    /// The size of the batches that are being decoded.
    batch_bytes: usize,
    is_full: bool,
}

impl Decoder {
    /// `memory` is from `pool`.
    pub(super) fn new(options: ReadOptions, pool: Arc<ByteBudget>, memory: BytePermit) -> Self {
        let (records, content_bytes, memory_bytes, batch_bytes) = (0, 0, 0, 0);
        let is_full = false;
        Self { options, pool, memory, records, content_bytes, memory_bytes, batch_bytes, is_full }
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
        let end_offset = match self.options.isolation {
            Isolation::ReadUncommitted => fetched.high_watermark,
            Isolation::ReadCommitted => fetched.last_stable_offset,
        };
        let mut read = PartitionRecords { records: Vec::new(), next_offset: at.offset, end_offset };
        if self.is_full {
            return Ok(read);
        }
        let describe = |offset, error| {
            let Position { topic, partition, .. } = at;
            format!("cannot read partition {partition} of {topic} at offset {offset}: {error}")
        };
        let bytes = load(&fetched.records);
        let bytes = bytes.map_err(|error| ApiError::new(503, describe(at.offset, error)))?;
        self.batch_bytes = bytes.len();
        let aborted = fetched.aborted.iter().flatten().map(|it| (it.producer_id, it.first_offset));
        let mut aborted = AbortedFilter::new(aborted.collect());
        for (_, batch) in scan_batches(&bytes) {
            let is_aborted = batch.header().is_some_and(|header| aborted.is_aborted(&header));
            // The last offset of a corrupt batch can be anything.
            let last = batch.last_offset().min(end_offset.plus(-1));
            let batch_end = last.max(read.next_offset).plus(1);
            match if is_aborted { Ok(()) } else { self.batch(&batch, &mut read) } {
                Ok(()) if self.is_full => break,
                Ok(()) => read.next_offset = batch_end,
                // The next read reports it.
                Err(_) if !read.records.is_empty() => break,
                Err(error) if error.kind() == io::ErrorKind::OutOfMemory => {
                    return Err(ApiError::no_memory());
                }
                Err(error) => {
                    let error = ApiError::new(422, describe(read.next_offset, error));
                    return Err(error.continuing_at(batch_end));
                }
            }
        }
        Ok(read)
    }

    fn batch(&mut self, batch: &StoredBatch<'_>, read: &mut PartitionRecords) -> io::Result<()> {
        let (pool, mut result) = (Arc::clone(&self.pool), Ok(()));
        let _ =
            visit_batch(batch, &(read.next_offset..Offset::new(i64::MAX)), &pool, &mut |record| {
                if self.options.filter.as_ref().is_none_or(|filter| filter(&record)) {
                    result = self.admit(&record);
                    if result.is_err() || self.is_full {
                        return ControlFlow::Break(());
                    }
                    read.records.push(copy(&record));
                }
                read.next_offset = record.offset.plus(1);
                ControlFlow::Continue(())
            })?;
        result
    }

    /// Counts `record`, or sets `is_full`. Fails only for the first record of a read.
    fn admit(&mut self, record: &StoredRecord<'_>) -> io::Result<()> {
        let len = |bytes: Option<&[u8]>| bytes.map_or(0, <[u8]>::len);
        let (mut content, mut overhead) =
            (len(record.key) + len(record.value), size_of::<OwnedRecord>());
        for (name, value) in record.headers() {
            content += name.len() + len(value);
            overhead += size_of::<OwnedHeader>();
        }
        let needed = self.batch_bytes + self.memory_bytes + content + overhead;
        if self.records > 0 {
            self.is_full = self.records == self.options.records_max
                || self.content_bytes + content > self.options.bytes_max
                || !self.memory.try_grow(needed);
        } else if needed > self.pool.limit_bytes() {
            return Err(io::Error::other("the record is too large for highwater.memory.bytes"));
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

fn copy(record: &StoredRecord<'_>) -> OwnedRecord {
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

fn load(slice: &Slice) -> io::Result<Vec<u8>> {
    let mut bytes = Vec::with_capacity(slice.len);
    for part in &slice.parts {
        match part {
            Part::Shared(shared) => bytes.extend_from_slice(shared),
            Part::File { file, position, len } => {
                let start = bytes.len();
                bytes.resize(start + len, 0);
                if file.read_at(&mut bytes[start..], *position)? < *len {
                    return Err(io::ErrorKind::UnexpectedEof.into());
                }
            }
        }
    }
    Ok(bytes)
}
