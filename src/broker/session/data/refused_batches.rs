//! Keeps a new leader from accepting the middle of a producer's pipelined requests.
//!
//! If it refused the first of them with NOT_LEADER_OR_FOLLOWER, the next would have a gap in its
//! sequence numbers. A log that does not know the producer would accept it out of order. Any other
//! would respond with OUT_OF_ORDER_SEQUENCE_NUMBER, after which librdkafka starts a new epoch and
//! sends all unacknowledged batches again, also those that the previous leader has stored.

use std::collections::VecDeque;

use highwater_records::batch::{BatchHeader, increment_sequence};
use highwater_storage::remote::wal::LogId;
use highwater_types::{PartitionIndex, ProducerEpoch, ProducerId};

use crate::Lookup;
use crate::session::Session;

/// librdkafka has at most five batches in flight on a connection.
const REMEMBERED_MAX: usize = 64;

/// For each producer and partition whose latest batch on this connection was refused, the batch
/// that would follow it. The oldest come first.
#[derive(Debug, Default)]
pub(in crate::session) struct RefusedBatches(VecDeque<BatchStart>);

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct BatchStart {
    log: LogId,
    producer: ProducerId,
    epoch: ProducerEpoch,
    sequence: i32,
}

impl Session {
    /// Returns `found`, or a lookup without a leader if `records` follow a refused batch. A retry
    /// follows none, so it ends the refusals.
    pub(super) fn keep_in_sequence(
        &self,
        found: Lookup,
        partition: PartitionIndex,
        records: &[u8],
    ) -> Lookup {
        let header = BatchHeader::parse(records)
            .filter(|header| header.has_producer_id() && header.base_sequence >= 0);
        let (Some(topic), Some(header)) = (found.topic(), header) else { return found };
        let start = BatchStart {
            log: (topic.id, partition),
            producer: header.producer_id,
            epoch: header.producer_epoch,
            sequence: header.base_sequence,
        };
        let mut refused = self.inner.refused_batches.lock();
        if refused.take(start) != Some(start) && !found.lacks_leader() {
            return found;
        }
        let sequence = increment_sequence(header.last_sequence(), 1);
        refused.push(BatchStart { sequence, ..start });
        self.broker().partitions.find_without_leader(topic.id, partition)
    }
}

impl RefusedBatches {
    /// Removes the entry with the producer and partition of `batch`.
    fn take(&mut self, batch: BatchStart) -> Option<BatchStart> {
        let is_same_stream =
            |entry: &BatchStart| entry.producer == batch.producer && entry.log == batch.log;
        self.0.remove(self.0.iter().position(is_same_stream)?)
    }

    fn push(&mut self, next: BatchStart) {
        if self.0.len() == REMEMBERED_MAX {
            self.0.pop_front();
        }
        self.0.push_back(next);
    }
}
