//! Encodes the records of a burst and appends them in batches of bounded size.
//!
//! Each record repeats its group id, so its encoded form can be a thousand times larger than it is
//! in memory. Only one batch is therefore encoded at a time. The records of a turn stay in one
//! batch, which makes them atomic. There are two exceptions: independent records
//! (`Machine::may_start_batch`) in a turn that exceeds [`BATCH_BYTES_TARGET`], and a turn too large
//! for the memory budget to encode at once.

use super::log::{Append, LogBatch, ShardLogError};
use super::shard::Shard;
use super::{Host, Written};
use crate::machine::{
    DEFAULT_MESSAGE_BYTES_MAX, Effects, KeyValue, Machine, RECORD_OVERHEAD_BYTES, Write,
};

/// A batch of this size is appended at the next turn boundary.
const BATCH_BYTES_TARGET: usize = BATCH_BYTES_MAX / 2;

/// Only records that must be atomic form a larger batch. The rest of Kafka's limit is left for the
/// batch header.
const BATCH_BYTES_MAX: usize = DEFAULT_MESSAGE_BYTES_MAX - 1024;

/// The output of turns that have run but are not yet appended.
pub(super) struct TurnOutput<M: Machine> {
    pub(super) effects: Effects<M>,
    /// The number of writes after each turn, ascending.
    pub(super) turn_ends: Vec<usize>,
}

impl<M: Machine> Default for TurnOutput<M> {
    fn default() -> Self {
        Self { effects: Effects::default(), turn_ends: Vec::new() }
    }
}

/// The encoded writes for one call to the log. Consecutive records of one producer share a batch.
#[derive(Default)]
struct Chunk {
    batches: Vec<LogBatch>,
    records: u64,
    bytes: usize,
}

impl Chunk {
    fn push(&mut self, batch: LogBatch, bytes: usize) {
        self.records += 1;
        self.bytes += bytes;
        match (self.batches.last_mut(), batch) {
            (Some(LogBatch::Records(last, all)), LogBatch::Records(producer, records))
                if *last == producer =>
            {
                all.extend(records);
            }
            (_, batch) => self.batches.push(batch),
        }
    }
}

impl<M: Machine> Shard<M> {
    /// Appends `writes`, which must not be empty. After an error, a prefix may be in the log.
    pub(super) async fn append(
        &self,
        writes: Vec<Write<M::Record>>,
        turn_ends: &[usize],
    ) -> Result<Written, ShardLogError> {
        let mut chunk = Chunk::default();
        let mut must_sync = false;
        let atomic_bytes_max = self.shared.parts.memory.record_bytes_max().max(BATCH_BYTES_MAX);
        for (index, write) in writes.into_iter().enumerate() {
            let starts_turn = turn_ends.binary_search(&index).is_ok();
            let bytes_max = match &write {
                Write::Record(record) | Write::Pending(_, record)
                    if !starts_turn && !M::may_start_batch(record) =>
                {
                    atomic_bytes_max
                }
                _ => BATCH_BYTES_MAX,
            };
            let (batch, bytes) = encode::<M>(write);
            let is_full =
                chunk.bytes + bytes > bytes_max || starts_turn && chunk.bytes >= BATCH_BYTES_TARGET;
            if is_full && chunk.records > 0 {
                must_sync |= self.append_chunk(std::mem::take(&mut chunk)).await?.must_sync;
            }
            chunk.push(batch, bytes);
        }
        let written = self.append_chunk(chunk).await?;
        Ok(Written { must_sync: must_sync || written.must_sync, ..written })
    }

    async fn append_chunk(&self, chunk: Chunk) -> Result<Written, ShardLogError> {
        let Host { metrics, coordinates, .. } = &self.shared.parts;
        let appended = match self.log().append(chunk.batches, self.now().wall) {
            Append::Done(result) => result,
            Append::Blocking(append) => append.await,
        };
        if appended.is_ok() {
            metrics.coordinator_batches.of(*coordinates).increment();
            metrics.coordinator_records.of(*coordinates).add(chunk.records);
        } else if self.log().is_served() {
            metrics.coordinator_append_failures.of(*coordinates).increment();
        }
        appended
    }
}

/// Encodes a write as a single-entry batch, and returns an upper bound on its size within a batch.
fn encode<M: Machine>(write: Write<M::Record>) -> (LogBatch, usize) {
    let (producer, record) = match write {
        Write::Marker(marker) => return (LogBatch::Marker(marker), RECORD_OVERHEAD_BYTES),
        Write::Record(record) => (None, M::encode(&record)),
        Write::Pending(producer, record) => (Some(producer), M::encode(&record)),
    };
    let KeyValue { key, value } = &record;
    let bytes = RECORD_OVERHEAD_BYTES + key.len() + value.as_ref().map_or(0, Vec::len);
    (LogBatch::Records(producer, vec![record]), bytes)
}
