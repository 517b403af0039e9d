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

use highwater_types::{
    ProducerEpoch, ProducerId, ProducerIdAndEpoch, Timestamp, TransactionVersion,
};

use crate::validation::VerificationGuard;

/// Verification is pointless, because the partition has seen a newer epoch of the producer.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("the partition has seen a newer epoch of this producer")]
pub struct StaleEpoch;

#[derive(Clone, Debug, Default)]
pub(crate) struct Verifications {
    by_id: HashMap<ProducerId, VerificationEntry>,
}

#[derive(Clone, Copy, Debug)]
pub(crate) struct VerificationEntry {
    pub(crate) guard: VerificationGuard,
    /// The lowest sequence announced in this epoch. A higher one must not be appended first, or the
    /// lower one could never follow.
    pub(crate) lowest_sequence: i32,
    pub(crate) version: TransactionVersion,
    epoch: ProducerEpoch,
    started_at: Timestamp,
}

impl Verifications {
    /// Returns the producer's guard, reusing the existing one if it is still valid.
    pub(crate) fn start(
        &mut self,
        producer: ProducerIdAndEpoch,
        sequence: i32,
        version: TransactionVersion,
        now: Timestamp,
    ) -> VerificationGuard {
        let entry = self.by_id.entry(producer.id).or_insert_with(|| VerificationEntry {
            guard: VerificationGuard::new(),
            lowest_sequence: sequence,
            version,
            epoch: producer.epoch,
            started_at: now,
        });
        if producer.epoch > entry.epoch {
            entry.epoch = producer.epoch;
            entry.lowest_sequence = sequence;
        } else if producer.epoch == entry.epoch {
            entry.lowest_sequence = entry.lowest_sequence.min(sequence);
        }
        entry.guard
    }

    pub(crate) fn get(&self, id: ProducerId) -> Option<&VerificationEntry> {
        self.by_id.get(&id)
    }

    /// Removes the entry after a definitive rejection, unless it has a newer guard.
    pub(crate) fn cancel(&mut self, id: ProducerId, guard: VerificationGuard) {
        if self.by_id.get(&id).is_some_and(|entry| entry.guard == guard) {
            self.by_id.remove(&id);
        }
    }

    /// Removes the entry once the producer's transaction has opened or ended.
    pub(crate) fn clear(&mut self, id: ProducerId) {
        self.by_id.remove(&id);
    }

    /// Removes entries that are older than `expiration_ms`.
    pub(crate) fn expire(&mut self, now: Timestamp, expiration_ms: i64) {
        self.by_id
            .retain(|_, entry| now.get().saturating_sub(entry.started_at.get()) < expiration_ms);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const NOW: Timestamp = Timestamp::new(1_000);

    fn producer(epoch: i16) -> ProducerIdAndEpoch {
        ProducerIdAndEpoch { id: ProducerId::new(7), epoch: ProducerEpoch::new(epoch) }
    }

    fn begin(verifications: &mut Verifications, epoch: i16, sequence: i32) -> VerificationGuard {
        verifications.start(producer(epoch), sequence, TransactionVersion::V1, NOW)
    }

    fn lowest(verifications: &Verifications) -> Option<i32> {
        verifications.get(ProducerId::new(7)).map(|entry| entry.lowest_sequence)
    }

    #[test]
    fn concurrent_batches_share_a_guard_until_one_is_appended() {
        let mut verifications = Verifications::default();
        let first = begin(&mut verifications, 0, 0);
        assert_eq!(begin(&mut verifications, 0, 10), first);
        verifications.clear(ProducerId::new(7));
        assert_ne!(begin(&mut verifications, 0, 10), first);
    }

    #[test]
    fn the_lowest_sequence_of_the_newest_epoch_counts() {
        let mut verifications = Verifications::default();
        begin(&mut verifications, 1, 5);
        begin(&mut verifications, 1, 9);
        begin(&mut verifications, 1, 3);
        assert_eq!(lowest(&verifications), Some(3));
        begin(&mut verifications, 0, 0);
        assert_eq!(lowest(&verifications), Some(3), "an older epoch");
        begin(&mut verifications, 2, 8);
        assert_eq!(lowest(&verifications), Some(8));
    }

    #[test]
    fn a_rejected_verification_is_removed() {
        let mut verifications = Verifications::default();
        let refused = begin(&mut verifications, 0, 0);
        verifications.cancel(ProducerId::new(7), refused);
        assert_eq!(lowest(&verifications), None);
        begin(&mut verifications, 0, 0);
        verifications.cancel(ProducerId::new(7), refused);
        assert_eq!(lowest(&verifications), Some(0), "a newer verification is kept");
    }

    #[test]
    fn an_unused_verification_expires() {
        let mut verifications = Verifications::default();
        begin(&mut verifications, 0, 0);
        verifications.expire(Timestamp::new(1_099), 100);
        assert_eq!(lowest(&verifications), Some(0));
        verifications.expire(Timestamp::new(1_100), 100);
        assert_eq!(lowest(&verifications), None);
    }
}
