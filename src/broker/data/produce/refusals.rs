//! Keeps a producer's pipelined batches from overtaking one that was refused for a passing reason:
//! the partition had no leader here, its log could not be opened, or a resource was exhausted.
//!
//! The next batch would have a gap in its sequence numbers. A log that does not know the producer
//! would accept it out of order. Any other would respond with OUT_OF_ORDER_SEQUENCE_NUMBER, after
//! which librdkafka starts a new epoch and sends all unacknowledged batches again, also those that
//! a previous leader has stored. So it is refused too. A retry follows no refused batch, and ends
//! the refusals.

use std::collections::HashMap;
use std::sync::atomic::{AtomicBool, Ordering};

use highwater_log::{AppendError, BatchRejection};
use highwater_records::batch::{BatchHeader, increment_sequence};
use highwater_storage::remote::wal::LogId;
use highwater_types::{ProducerEpoch, ProducerId};
use parking_lot::Mutex;

use super::{ProduceBatch, ProduceError, Unchecked};
use crate::partition::PartitionAppendError;
use crate::registry::{Lookup, OpenPartitionError};

/// A connection remembers at least this many refusals, and at most twice as many.
const GENERATION_SIZE: usize = 1_024;

/// For each producer and partition whose latest batch on one connection was refused, the batch that
/// would follow it.
#[derive(Debug, Default)]
pub(crate) struct Refusals {
    /// Spares the lock on a connection without refusals.
    has_entries: AtomicBool,
    entries: Mutex<Generations>,
}

#[derive(Debug, Default)]
struct Generations {
    current: HashMap<Stream, Successor>,
    previous: HashMap<Stream, Successor>,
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
    pub(super) fn record(&self, batch: &ProduceBatch, error: Option<&ProduceError>) {
        let cause = error.and_then(Cause::of);
        if cause.is_none() && !self.has_entries.load(Ordering::Relaxed) {
            return;
        }
        let Some((stream, header)) = stream_of(batch) else { return };
        let mut entries = self.entries.lock();
        entries.previous.remove(&stream);
        entries.current.remove(&stream);
        if let Some(cause) = cause {
            if entries.current.len() == GENERATION_SIZE {
                entries.previous = std::mem::take(&mut entries.current);
            }
            let sequence = increment_sequence(header.last_sequence(), 1);
            let next = Successor { epoch: header.producer_epoch, sequence, cause };
            entries.current.insert(stream, next);
        }
        let is_empty = entries.current.is_empty() && entries.previous.is_empty();
        if is_empty {
            *entries = Generations::default();
        }
        self.has_entries.store(!is_empty, Ordering::Relaxed);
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

/// Returns `None` for a batch without sequence numbers or without a partition.
fn stream_of(batch: &ProduceBatch) -> Option<(Stream, BatchHeader)> {
    let header = BatchHeader::parse(&batch.records)
        .filter(|header| header.has_producer_id() && header.base_sequence >= 0)?;
    let index = match &batch.partition {
        Lookup::Open(partition) => partition.index(),
        Lookup::Closed(closed) => closed.name().partition,
        Lookup::Unknown => return None,
    };
    let log = (batch.partition.topic()?.id, index);
    Some((Stream { log, producer: header.producer_id }, header))
}
