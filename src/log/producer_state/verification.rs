//! Transaction verification state (KIP-890; Kafka's `VerificationStateEntry`).
//!
//! Before the first batch of a transaction is appended to a partition, the coordinator must confirm
//! that the partition is part of it. That response can be stale: if the transaction is aborted and
//! its marker written in the meantime, the batch would open a hanging transaction. So a guard is
//! issued before the request, the append must present it, and any marker or transactional batch of
//! the producer invalidates it.
//!
//! Owned by the log's appender and not persisted. An entry is removed when the producer writes,
//! when it is definitively rejected, or when it expires like an idle producer.

use std::collections::HashMap;

use crate::log::validation::verification_guard::JoinGuard;
use crate::types::{ProducerEpoch, ProducerId, ProducerIdAndEpoch, Timestamp, TransactionVersion};

/// Verification is pointless, because the partition has seen a newer epoch of the producer.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("the partition has seen a newer epoch of this producer")]
pub struct StaleEpoch;

/// The pending verifications of one partition.
#[derive(Clone, Debug, Default)]
pub(in crate::log) struct Joins {
    by_id: HashMap<ProducerId, Join>,
}

/// The pending verification of one producer.
#[derive(Clone, Copy, Debug)]
pub(in crate::log) struct Join {
    pub(in crate::log) guard: JoinGuard,
    /// The lowest sequence announced in this epoch. A higher one must not be appended first, or the
    /// lower one could never follow.
    pub(in crate::log) lowest_sequence: i32,
    pub(in crate::log) version: TransactionVersion,
    epoch: ProducerEpoch,
    since: Timestamp,
}

impl Joins {
    /// Returns the producer's guard, reusing the existing one if it is still valid.
    pub(in crate::log) fn begin(
        &mut self,
        producer: ProducerIdAndEpoch,
        sequence: i32,
        version: TransactionVersion,
        now: Timestamp,
    ) -> JoinGuard {
        let join = self.by_id.entry(producer.id).or_insert_with(|| Join {
            guard: JoinGuard::new(),
            lowest_sequence: sequence,
            version,
            epoch: producer.epoch,
            since: now,
        });
        if producer.epoch > join.epoch {
            join.epoch = producer.epoch;
            join.lowest_sequence = sequence;
        } else if producer.epoch == join.epoch {
            join.lowest_sequence = join.lowest_sequence.min(sequence);
        }
        join.guard
    }

    pub(in crate::log) fn get(&self, id: ProducerId) -> Option<&Join> {
        self.by_id.get(&id)
    }

    /// Removes the entry after a definitive rejection, unless it has a newer guard.
    pub(in crate::log) fn give_up(&mut self, id: ProducerId, guard: JoinGuard) {
        if self.by_id.get(&id).is_some_and(|join| join.guard == guard) {
            self.by_id.remove(&id);
        }
    }

    /// Removes the entry once the producer's transaction has opened or ended.
    pub(in crate::log) fn end(&mut self, id: ProducerId) {
        self.by_id.remove(&id);
    }

    /// Removes entries that are older than `expiration_ms`.
    pub(in crate::log) fn expire(&mut self, now: Timestamp, expiration_ms: i64) {
        self.by_id.retain(|_, join| now.get().saturating_sub(join.since.get()) < expiration_ms);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const NOW: Timestamp = Timestamp::new(1_000);

    fn producer(epoch: i16) -> ProducerIdAndEpoch {
        ProducerIdAndEpoch { id: ProducerId::new(7), epoch: ProducerEpoch::new(epoch) }
    }

    fn begin(joins: &mut Joins, epoch: i16, sequence: i32) -> JoinGuard {
        joins.begin(producer(epoch), sequence, TransactionVersion::V1, NOW)
    }

    fn lowest(joins: &Joins) -> Option<i32> {
        joins.get(ProducerId::new(7)).map(|join| join.lowest_sequence)
    }

    #[test]
    fn batches_that_are_sent_together_share_a_guard_until_one_is_in() {
        let mut joins = Joins::default();
        let first = begin(&mut joins, 0, 0);
        assert_eq!(begin(&mut joins, 0, 10), first);
        joins.end(ProducerId::new(7));
        assert_ne!(begin(&mut joins, 0, 10), first);
    }

    #[test]
    fn the_lowest_sequence_of_the_newest_epoch_counts() {
        let mut joins = Joins::default();
        begin(&mut joins, 1, 5);
        begin(&mut joins, 1, 9);
        begin(&mut joins, 1, 3);
        assert_eq!(lowest(&joins), Some(3));
        begin(&mut joins, 0, 0);
        assert_eq!(lowest(&joins), Some(3), "an older epoch");
        begin(&mut joins, 2, 8);
        assert_eq!(lowest(&joins), Some(8));
    }

    #[test]
    fn who_is_refused_leaves_nothing_behind() {
        let mut joins = Joins::default();
        let refused = begin(&mut joins, 0, 0);
        joins.give_up(ProducerId::new(7), refused);
        assert_eq!(lowest(&joins), None);
        begin(&mut joins, 0, 0);
        joins.give_up(ProducerId::new(7), refused);
        assert_eq!(lowest(&joins), Some(0), "a newer verification is kept");
    }

    #[test]
    fn who_never_writes_is_forgotten() {
        let mut joins = Joins::default();
        begin(&mut joins, 0, 0);
        joins.expire(Timestamp::new(1_099), 100);
        assert_eq!(lowest(&joins), Some(0));
        joins.expire(Timestamp::new(1_100), 100);
        assert_eq!(lowest(&joins), None);
    }
}
