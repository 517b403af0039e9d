//! Keeps a producer's pipelined batches from overtaking one that was refused for a passing reason:
//! the partition had no leader here, its log could not be opened, or a resource was exhausted.
//!
//! The next batch would have a gap in its sequence numbers. A log that does not know the producer
//! would accept it out of order. Any other would respond with OUT_OF_ORDER_SEQUENCE_NUMBER, after
//! which librdkafka starts a new epoch and sends all unacknowledged batches again, also those that
//! a previous leader has stored. So it is refused too. A retry follows no refused batch, and ends
//! the refusals.
//!
//! The refusal may also have been the previous leader's. So shortly after an adoption, a producer
//! that the log does not know is refused once if it does not begin with sequence number 0.

use std::collections::HashMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use highwater_broker_partitions::partition::{Partition, PartitionAppendError};
use highwater_broker_partitions::registry::OpenPartitionError;
use highwater_env::{ByteBudget, BytePermit, Pool};
use highwater_log::{AppendError, BatchRejection};
use highwater_records::batch::{BatchHeader, increment_sequence};
use highwater_storage::remote::wal::LogId;
use highwater_types::{ProducerEpoch, ProducerId, Timestamp};
use parking_lot::Mutex;

use super::{ProduceBatch, ProduceError, Unchecked};

/// Bounds the refusals after an adoption for a producer whose state has expired, and that opens a
/// new connection for each retry.
const ADOPTION_WINDOW_MS: u64 = 10_000;

/// A connection remembers this many refusals, and at most twice as many.
const GENERATION_SIZE: usize = 1_024;

/// It remembers this many even if other connections have used up the [`RefusalMemory`].
const RESERVED_ENTRIES: usize = 7;

/// The memory for each entry that a table has room for, with the table's spare slots.
const ENTRY_BYTES: usize = (size_of::<(Stream, Successor)>() + 1) * 4 / 3;

/// The memory of the refusals of all connections: an eighth of the pool for producer state, even
/// if that is full, since a full pool is a reason for refusals. Beyond it, a refusal is forgotten,
/// as every refusal is by Kafka.
#[derive(Debug)]
pub struct RefusalMemory {
    limit_bytes: usize,
    permit: Mutex<BytePermit>,
}

impl RefusalMemory {
    pub fn new(budget: &ByteBudget) -> Arc<Self> {
        let pool = budget.pool(Pool::ProducerState);
        let limit_bytes = pool.limit_bytes() / 8;
        Arc::new(Self { limit_bytes, permit: Mutex::new(pool.empty_permit()) })
    }

    fn has_room(&self) -> bool {
        self.permit.lock().bytes() < self.limit_bytes
    }

    fn replace(&self, old_bytes: usize, new_bytes: usize) {
        let mut permit = self.permit.lock();
        let total = permit.bytes() - old_bytes + new_bytes;
        permit.resize(total);
    }
}

/// For each producer and partition whose latest batch on one connection was refused, the batch that
/// would follow it.
#[derive(Debug)]
pub struct Refusals {
    /// Spares the lock on a connection without refusals.
    has_entries: AtomicBool,
    entries: Mutex<Generations>,
    memory: Arc<RefusalMemory>,
}

#[derive(Debug, Default)]
struct Generations {
    current: HashMap<Stream, Successor>,
    previous: HashMap<Stream, Successor>,
    /// The highest capacity of both tables, which report less after removals.
    capacity: usize,
}

/// The batches of one producer for one partition.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
struct Stream {
    log: LogId,
    producer: ProducerId,
}

#[derive(Clone, Copy, Debug)]
struct Successor {
    epoch: ProducerEpoch,
    sequence: i32,
    cause: Cause,
}

#[derive(Clone, Copy, Debug)]
enum Cause {
    Leadership,
    Storage,
}

impl Refusals {
    pub fn new(memory: &Arc<RefusalMemory>) -> Arc<Self> {
        let memory = Arc::clone(memory);
        Arc::new(Self { has_entries: AtomicBool::new(false), entries: Mutex::default(), memory })
    }

    /// Returns the error for `batch` if it follows a refused one.
    pub(super) fn check(&self, batch: &ProduceBatch) -> Option<ProduceError> {
        if !self.has_entries.load(Ordering::Relaxed) {
            return None;
        }
        let (stream, header) = stream_of(batch)?;
        let entries = self.entries.lock();
        let next = entries.current.get(&stream).or_else(|| entries.previous.get(&stream))?;
        let follows = next.epoch == header.producer_epoch && next.sequence == header.base_sequence;
        follows.then(|| match next.cause {
            Cause::Leadership => ProduceError::NoLeader,
            Cause::Storage => Unchecked::Predecessor.into(),
        })
    }

    /// Records the result of `batch`. Must precede the connection's next request.
    pub fn record(&self, batch: &ProduceBatch, error: Option<&ProduceError>) {
        let cause = error.and_then(Cause::of);
        if cause.is_none() && !self.has_entries.load(Ordering::Relaxed) {
            return;
        }
        let Some((stream, header)) = stream_of(batch) else { return };
        let sequence = increment_sequence(header.last_sequence(), 1);
        let epoch = header.producer_epoch;
        self.set(stream, cause.map(|cause| Successor { epoch, sequence, cause }));
    }

    fn set(&self, stream: Stream, next: Option<Successor>) {
        let mut entries = self.entries.lock();
        let old_bytes = entries.bytes();
        entries.previous.remove(&stream);
        let has_slot = entries.current.remove(&stream).is_some();
        let count = entries.current.len() + entries.previous.len();
        if let Some(next) = next
            && (has_slot || count < RESERVED_ENTRIES || self.memory.has_room())
        {
            if entries.current.len() == GENERATION_SIZE {
                entries.previous = std::mem::take(&mut entries.current);
            }
            entries.current.insert(stream, next);
        }
        debug_assert!(entries.current.len() <= GENERATION_SIZE, "a full generation is replaced");
        let is_empty = entries.current.is_empty() && entries.previous.is_empty();
        if is_empty {
            *entries = Generations::default();
        }
        let capacity = entries.current.capacity() + entries.previous.capacity();
        entries.capacity = entries.capacity.max(capacity);
        self.memory.replace(old_bytes, entries.bytes());
        self.has_entries.store(!is_empty, Ordering::Relaxed);
    }
}

impl Drop for Refusals {
    fn drop(&mut self) {
        if *self.has_entries.get_mut() {
            self.memory.replace(self.entries.get_mut().bytes(), 0);
        }
    }
}

impl Generations {
    fn bytes(&self) -> usize {
        self.capacity * ENTRY_BYTES
    }
}

impl Cause {
    /// Returns `None` unless the batch was not appended, and a retry may be.
    fn of(error: &ProduceError) -> Option<Self> {
        match error {
            ProduceError::NoLeader
            | ProduceError::Open(OpenPartitionError::NotLeader(_))
            | ProduceError::Append(PartitionAppendError::NotLeader(_)) => Some(Self::Leadership),
            ProduceError::Open(_)
            | ProduceError::Unchecked(_)
            | ProduceError::Rejected(BatchRejection::NoMemory)
            | ProduceError::Append(
                PartitionAppendError::Offline
                | PartitionAppendError::Log(AppendError::NoRoom(_) | AppendError::Io(_)),
            ) => Some(Self::Storage),
            _ => None,
        }
    }
}

/// True if `batch` may follow one that the previous leader has refused. librdkafka counts a request
/// as done before it queues the retry, so its thread for the new leader can send the next batch
/// first. It would then take the retry's OUT_OF_ORDER_SEQUENCE_NUMBER for a success.
pub(super) fn may_have_overtaken(
    batch: &ProduceBatch,
    partition: &Partition,
    adopted_at: Timestamp,
    now: Timestamp,
) -> bool {
    let Some(refusals) = batch.refusals.as_ref() else { return false };
    if now.get().abs_diff(adopted_at.get()) >= ADOPTION_WINDOW_MS {
        return false;
    }
    let Some((stream, header)) = stream_of(batch) else { return false };
    if header.base_sequence <= 0 || partition.lock().log.has_producer(stream.producer) {
        return false;
    }
    let entries = refusals.entries.lock();
    let is_retry = entries.current.contains_key(&stream) || entries.previous.contains_key(&stream);
    !is_retry
}

/// Returns `None` for a batch without sequence numbers or without a partition.
fn stream_of(batch: &ProduceBatch) -> Option<(Stream, BatchHeader)> {
    let header = BatchHeader::parse(&batch.records)
        .filter(|header| header.has_producer_id() && header.base_sequence >= 0)?;
    let log = batch.partition.log_id()?;
    Some((Stream { log, producer: header.producer_id }, header))
}

#[cfg(test)]
mod tests {
    use highwater_types::{PartitionIndex, TopicId};

    use super::*;

    fn refuse(refusals: &Refusals, producers: i64) -> usize {
        let next = Successor { epoch: ProducerEpoch::new(0), sequence: 1, cause: Cause::Storage };
        for producer in (0..producers).map(ProducerId::new) {
            let log = (TopicId::ZERO, PartitionIndex::new(0));
            refusals.set(Stream { log, producer }, Some(next));
        }
        let entries = refusals.entries.lock();
        entries.current.len() + entries.previous.len()
    }

    #[test]
    fn many_connections_stay_within_their_share_and_leave_room_for_another() {
        let budget = ByteBudget::new(16 << 20);
        let pool = budget.pool(Pool::ProducerState);
        let memory = RefusalMemory::new(&budget);
        let connections: Vec<_> = (0..100).map(|_| Refusals::new(&memory)).collect();
        let remembered: Vec<_> = connections.iter().map(|each| refuse(each, 2_000)).collect();
        assert_eq!((remembered[0], remembered[99]), (2_000, RESERVED_ENTRIES));
        let share = pool.limit_bytes() / 8;
        assert!((share..share * 3 / 2).contains(&pool.used_bytes()), "{}", pool.used_bytes());
        drop(connections);
        assert_eq!(pool.used_bytes(), 0);
    }
}
