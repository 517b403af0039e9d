//! Divides the records of one call among partitions and batches, and collects their results.

use std::collections::BTreeMap;
use std::sync::Arc;

use bytes::Bytes;
use highwater_env::{Random, SystemRandom};
use highwater_log::{Appended, BatchBuilder, BatchTemplate, partition_of};
use highwater_types::{PartitionIndex, Timestamp};

use super::{RecordRef, RecordResult, Records, Written};
use crate::error::ApiError;

/// Also for a topic that accepts larger batches, since a consumer must fetch a batch as a whole.
const BATCH_BYTES_MAX: usize = 1024 * 1024;

/// This fraction (1/n) of a topic's limit is left free, since compression can enlarge a batch.
const MARGIN_SHARE: usize = 32;

/// The size of a batch without records.
const BATCH_HEADER_BYTES: usize = 61;

pub(super) struct Work<R> {
    records: R,
    bytes: usize,
    batch_bytes_max: usize,
    now: Timestamp,
    results: Vec<Option<RecordResult>>,
    /// For each partition, the indexes of its records that have no result yet. None is empty.
    queues: BTreeMap<PartitionIndex, Vec<usize>>,
}

/// The first `count` records of a queue.
pub(super) struct Batch {
    pub(super) partition: PartitionIndex,
    pub(super) count: usize,
    pub(super) bytes: Bytes,
}

impl<R: Records> Work<R> {
    /// `bytes` is the size of the records, and `limit` that of the topic's largest batch.
    pub(super) fn new(records: R, bytes: usize, limit: Option<usize>, now: Timestamp) -> Self {
        let limit = limit.map_or(BATCH_BYTES_MAX, |limit| limit - limit / MARGIN_SHARE);
        let batch_bytes_max = limit.min(BATCH_BYTES_MAX);
        Self { records, bytes, batch_bytes_max, now, results: Vec::new(), queues: BTreeMap::new() }
    }

    /// Puts each record into the queue of its partition.
    pub(super) fn assign(&mut self, topic: &str, partitions: usize) -> Result<(), ApiError> {
        let numbered = |index: usize| PartitionIndex::new(index as i32);
        let mut sticky = None;
        for index in 0..self.records.count() {
            let RecordRef { partition, timestamp, key, .. } = self.records.record(index);
            let partition = match (partition, key) {
                (Some(given), _) if (numbered(0)..numbered(partitions)).contains(&given) => given,
                (Some(given), _) => return Err(ApiError::unknown_partition(topic, given)),
                (None, Some(key)) => numbered(partition_of(key, partitions)),
                (None, None) => *sticky.get_or_insert_with(|| {
                    numbered(SystemRandom.next_u64() as usize % partitions.max(1))
                }),
            };
            if timestamp.is_some_and(|timestamp| timestamp.get() < 0) {
                return Err(ApiError::new(422, format!("record {index} has a negative timestamp")));
            }
            timestamp.map_or(Ok(()), |timestamp| timestamp.check_unit(self.now))?;
            self.queues.entry(partition).or_default().push(index);
        }
        self.results.resize(self.records.count(), None);
        Ok(())
    }

    pub(super) fn bytes(&self) -> usize {
        self.bytes
    }

    pub(super) fn partitions(&self) -> impl Iterator<Item = PartitionIndex> {
        self.queues.keys().copied()
    }

    pub(super) fn is_done(&self) -> bool {
        self.queues.is_empty()
    }

    /// Whether `batches` hold all records that have no result yet.
    pub(super) fn ends_with(&self, batches: &[Batch]) -> bool {
        self.queues.values().map(Vec::len).eq(batches.iter().map(|batch| batch.count))
    }

    /// `templates` are in the order of [`Self::partitions`].
    pub(super) fn next_batches(&self, templates: Vec<BatchTemplate>) -> Vec<Batch> {
        let queues = self.queues.iter().zip(templates);
        queues
            .map(|((partition, queue), template)| self.batch(*partition, queue, template))
            .collect()
    }

    fn batch(&self, partition: PartitionIndex, queue: &[usize], template: BatchTemplate) -> Batch {
        let (count, bytes) = self.fitting(queue);
        let mut builder = BatchBuilder::new(template);
        builder.reserve(bytes);
        for &index in &queue[..count] {
            let RecordRef { timestamp, key, value, .. } = self.records.record(index);
            let timestamp = timestamp.unwrap_or(self.now);
            builder.append_with_headers(timestamp, key, value, self.records.headers(index));
        }
        Batch { partition, count, bytes: builder.build().expect("it is not compressed").into() }
    }

    /// The number and the size of the first records that fit into one batch; at least one.
    fn fitting(&self, queue: &[usize]) -> (usize, usize) {
        let mut bytes = 0;
        for (count, index) in queue.iter().enumerate() {
            let with_next = bytes + self.records.bytes_max(*index);
            if count > 0 && BATCH_HEADER_BYTES + with_next > self.batch_bytes_max {
                return (count, bytes);
            }
            bytes = with_next;
        }
        (queue.len(), bytes)
    }

    pub(super) fn complete(&mut self, batches: &[Batch], results: Vec<Result<Appended, ApiError>>) {
        for (batch, result) in batches.iter().zip(results) {
            self.complete_batch(batch, &result.map_err(Arc::new));
        }
    }

    fn complete_batch(&mut self, batch: &Batch, result: &Result<Appended, Arc<ApiError>>) {
        let Batch { partition, count, .. } = *batch;
        let queue = self.queues.get_mut(&partition).expect("the batch came from this queue");
        // Later records must not overtake those that the caller will send again.
        let is_retriable = result.as_ref().is_err_and(|error| error.is_retriable());
        let done = if is_retriable { queue.len() } else { count };
        for (index, delta) in queue.drain(..done).zip(0..) {
            self.results[index] = Some(result.as_ref().map_err(Arc::clone).map(|appended| {
                let timestamp = match appended.log_append_time {
                    Timestamp::NONE => self.records.record(index).timestamp.unwrap_or(self.now),
                    appended_at => appended_at,
                };
                Written { partition, offset: appended.base_offset.plus(delta), timestamp }
            }));
        }
        if queue.is_empty() {
            self.queues.remove(&partition);
        }
    }

    /// # Panics
    /// Unless the work [is done](Self::is_done).
    pub(super) fn into_results(self) -> Vec<RecordResult> {
        self.results.into_iter().map(|result| result.expect("every queue was drained")).collect()
    }
}
