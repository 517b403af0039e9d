//! Copies the acquired records out of their batches, within the memory budget. Blocks on files.

use std::collections::HashMap;
use std::io;
use std::ops::{ControlFlow, Range};
use std::sync::Arc;

use highwater_broker::share::{
    AcknowledgeType, SharePartitionResponse, ShareResponse, TopicIdPartition,
};
use highwater_env::{ByteBudget, BytePermit, is_resource_exhausted};
use highwater_log::{OwnedRecord, Slice, StoredBatch, scan_batches, visit_batch};
use highwater_types::{Offset, Timestamp, TopicId, Uuid};

use super::receiver::Partitions;
use super::{Delivery, Receipt, Received};
use crate::error::ApiError;
use crate::read::walk::{content_and_overhead, copy, too_large};

pub(super) struct Decoder {
    pub(super) member: Uuid,
    pub(super) topics: HashMap<TopicId, Arc<str>>,
    pub(super) lock_expires_at: Timestamp,
    /// The limit on the memory of the records. A larger first record is returned alone.
    pub(super) bytes_max: usize,
    pub(super) pool: Arc<ByteBudget>,
}

pub(super) struct Decoded {
    pub(super) received: Received,
    /// The acknowledgements for the acquired offsets that are not in `received`. A record that
    /// can never be read is released, so the delivery limit ends its attempts. The deliveries of
    /// the others are revoked.
    pub(super) undelivered: Partitions,
    /// The first failure.
    pub(super) error: Option<ApiError>,
}

/// The memory of the copies so far.
struct Usage {
    permit: BytePermit,
    /// The size of the batches that are being decoded.
    batch_bytes: usize,
    record_bytes: usize,
}

/// What was read from one partition.
#[derive(Default)]
struct Copies {
    /// In ascending order.
    records: Vec<OwnedRecord>,
    /// The offsets that were read in full. Those without a copy have no record.
    complete: Vec<Range<Offset>>,
    /// The offsets that cannot be read, or are too large for the memory budget.
    unreadable: Vec<Range<Offset>>,
    /// The first failure, with the offset at which it occurred.
    failure: Option<(Offset, io::Error)>,
}

impl Decoder {
    pub(super) fn decode(
        self,
        response: ShareResponse,
        memory: Result<BytePermit, ApiError>,
    ) -> Decoded {
        let mut error = memory.as_ref().err().cloned();
        let has_memory = memory.is_ok();
        let permit = memory.unwrap_or_else(|_| self.pool.empty_permit());
        let mut usage = Usage { permit, batch_bytes: 0, record_bytes: 0 };
        let mut deliveries = Vec::new();
        let mut undelivered = Partitions::new();
        for (id, fetched) in response.partitions {
            // The session can still have a topic that was deleted and created again.
            let Some(topic) = self.topics.get(&id.topic_id) else { continue };
            let receipts = self.receipts(id, &fetched);
            let Copies { records, complete, unreadable, failure } = match has_memory {
                true => self.copy_all(&fetched.records, &receipts, &mut usage),
                false => Copies::default(),
            };
            let failure = failure.map(|(offset, cause)| read_failure(topic, id, offset, &cause));
            error = error.or(fetched.fetch_error.map(ApiError::from)).or(failure);
            let mut records = records.into_iter().peekable();
            let mut missing = Vec::new();
            for receipt in receipts {
                match records.next_if(|record| record.offset == receipt.offset) {
                    Some(record) => deliveries.push(self.delivery(topic, receipt, record)),
                    None if covers(&unreadable, receipt.offset) => {
                        missing.push(receipt.acknowledgement(AcknowledgeType::Release));
                    }
                    None if covers(&complete, receipt.offset) => {
                        missing.push(receipt.acknowledgement(AcknowledgeType::Gap));
                    }
                    None => missing.push(receipt.acknowledgement(AcknowledgeType::Revoke)),
                }
            }
            undelivered.extend((!missing.is_empty()).then_some((id, Ok(missing))));
        }
        usage.permit.resize(usage.record_bytes);
        Decoded { received: Received { deliveries, memory: usage.permit }, undelivered, error }
    }

    /// One for each acquired offset, in ascending order.
    fn receipts(&self, id: TopicIdPartition, fetched: &SharePartitionResponse) -> Vec<Receipt> {
        let receipts = fetched.acquired.iter().flat_map(|range| {
            let offsets = (range.offsets.start.get()..range.offsets.end.get()).map(Offset::new);
            offsets.map(move |offset| Receipt {
                member: self.member,
                partition: id,
                offset,
                delivery_count: range.delivery_count,
                load_id: range.load_id,
            })
        });
        receipts.collect()
    }

    fn copy_all(&self, batches: &Slice, receipts: &[Receipt], usage: &mut Usage) -> Copies {
        let mut copies = Copies::default();
        let (Some(first), Some(last)) = (receipts.first(), receipts.last()) else { return copies };
        let bytes = match batches.load() {
            Ok(bytes) => bytes,
            Err(error) => {
                copies.fail(first.offset..last.offset.plus(1), error);
                return copies;
            }
        };
        usage.batch_bytes = bytes.len();
        let mut remaining = first.offset..last.offset.plus(1);
        for (_, batch) in scan_batches(&bytes) {
            let end = batch.last_offset().plus(1).clamp(remaining.start, remaining.end);
            let offsets = remaining.start..end;
            match self.copy_batch(&batch, &offsets, receipts, usage, &mut copies) {
                Ok(()) => copies.complete.push(offsets),
                Err(error) if is_shortage(&error) => {
                    copies.fail(offsets, error);
                    break;
                }
                Err(error) => copies.fail(offsets, error),
            }
            remaining.start = end;
        }
        copies
    }

    fn copy_batch(
        &self,
        batch: &StoredBatch<'_>,
        offsets: &Range<Offset>,
        receipts: &[Receipt],
        usage: &mut Usage,
        copies: &mut Copies,
    ) -> io::Result<()> {
        let mut result = Ok(());
        let _ = visit_batch(batch, offsets, &self.pool, &mut |record| {
            if receipts.binary_search_by_key(&record.offset, |receipt| receipt.offset).is_err() {
                return ControlFlow::Continue(());
            }
            let (content, overhead) = content_and_overhead(&record);
            let bytes = size_of::<Delivery>() + content + overhead;
            if usage.batch_bytes + bytes > self.pool.limit_bytes() {
                copies.fail(record.offset..record.offset.plus(1), too_large());
            } else if self.admit(bytes, usage) {
                copies.records.push(copy(&record));
            } else {
                result = Err(io::ErrorKind::OutOfMemory.into());
                return ControlFlow::Break(());
            }
            ControlFlow::Continue(())
        })?;
        result
    }

    /// Returns false if the response is full, or the pool is.
    fn admit(&self, bytes: usize, usage: &mut Usage) -> bool {
        let total = usage.record_bytes + bytes;
        let is_full = usage.record_bytes > 0 && total > self.bytes_max;
        if is_full || !usage.permit.try_grow(usage.batch_bytes + total) {
            return false;
        }
        usage.record_bytes = total;
        true
    }

    fn delivery(&self, topic: &Arc<str>, receipt: Receipt, record: OwnedRecord) -> Delivery {
        Delivery {
            receipt,
            topic: Arc::clone(topic),
            partition: receipt.partition.partition,
            record,
            delivery_count: receipt.delivery_count,
            lock_expires_at: self.lock_expires_at,
        }
    }
}

impl Copies {
    fn fail(&mut self, offsets: Range<Offset>, cause: io::Error) {
        let first = offsets.start;
        if !is_shortage(&cause) {
            self.unreadable.push(offsets);
        }
        self.failure.get_or_insert((first, cause));
    }
}

/// True if the broker lacks memory or file descriptors, which is not the fault of a record.
fn is_shortage(error: &io::Error) -> bool {
    error.kind() == io::ErrorKind::OutOfMemory || is_resource_exhausted(error)
}

fn covers(ranges: &[Range<Offset>], offset: Offset) -> bool {
    ranges.iter().any(|range| range.contains(&offset))
}

fn read_failure(topic: &str, id: TopicIdPartition, offset: Offset, cause: &io::Error) -> ApiError {
    if is_shortage(cause) {
        return ApiError::no_memory();
    }
    let place = format!("partition {} of {topic} at offset {offset}", id.partition);
    ApiError::new(422, format!("cannot read {place}, so it was released: {cause}"))
}
