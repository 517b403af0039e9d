//! The metadata of one transactional id and its transitions (Kafka's `TransactionMetadata`).
//!
//! Each transition is a pure function that returns the next value, which the caller writes to the
//! log. The caller has already validated the transition.

use std::sync::Arc;

use highwater_types::{
    ProducerEpoch, ProducerId, ProducerIdAndEpoch, Timestamp, TopicPartition, TransactionResult,
    TransactionVersion,
};

use super::TransactionState;
use super::two_phase::NO_TIMEOUT_MS;

/// The highest epoch. It is never given to a producer, so every producer can be fenced by a higher
/// epoch.
const EPOCH_MAX: ProducerEpoch = ProducerEpoch::new(i16::MAX);

/// The producer and the latest transaction of a transactional id.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Transaction {
    /// The current producer id and epoch.
    pub producer: ProducerIdAndEpoch,
    /// The producer id before the last transition, which is almost always the same.
    pub previous_id: ProducerId,
    /// The producer id that applies after completion, if the current one has exhausted its epochs.
    /// In a kept transaction (KIP-939), the id of the producer that has taken it over.
    pub next_id: ProducerId,
    /// The epoch that goes with `next_id`, if the transaction is or was kept.
    pub next_epoch: ProducerEpoch,
    /// The previous epoch if the same producer bumped it, so that it can retry; otherwise
    /// [`ProducerEpoch::NONE`]. Not persisted, but derived on load where the state implies it.
    pub last_epoch: ProducerEpoch,
    /// The transaction timeout.
    pub timeout_ms: i32,
    pub state: TransactionState,
    /// The sorted partitions of the transaction, each of which gets a marker.
    pub partitions: Arc<[TopicPartition]>,
    /// The time of the last transition.
    pub last_update: Timestamp,
    /// When the latest transaction started; [`Timestamp::NONE`] before the first one.
    pub start: Timestamp,
    /// The transaction version of the latest transaction.
    pub version: TransactionVersion,
}

impl Transaction {
    /// The metadata of a new transactional id, whose producer has no epoch yet.
    pub(super) fn new(id: ProducerId) -> Self {
        Self {
            producer: ProducerIdAndEpoch { id, epoch: ProducerEpoch::NONE },
            previous_id: ProducerId::NONE,
            next_id: ProducerId::NONE,
            next_epoch: ProducerEpoch::NONE,
            last_epoch: ProducerEpoch::NONE,
            timeout_ms: 0,
            state: TransactionState::Empty,
            partitions: Arc::default(),
            last_update: Timestamp::NONE,
            start: Timestamp::NONE,
            version: TransactionVersion::V1,
        }
    }

    /// True if no higher epoch may be given to a producer.
    pub(super) fn is_exhausted(&self) -> bool {
        is_exhausted_epoch(self.client().epoch)
    }

    /// True if the epoch is the reserved highest one, which no producer receives.
    pub(super) fn has_reserved_epoch(&self) -> bool {
        self.producer.epoch == EPOCH_MAX
    }

    /// True if a new producer has taken over the ongoing transaction, and may only end it.
    pub(super) fn is_kept(&self) -> bool {
        self.state == TransactionState::Ongoing && self.successor().is_some()
    }

    /// The id and epoch that requests must carry.
    pub(super) fn client(&self) -> ProducerIdAndEpoch {
        self.successor().filter(|_| self.is_kept()).unwrap_or(self.producer)
    }

    /// Whether [`Self::kept`] needs a new producer id. A successor never gets the last epoch of an
    /// id, so that ending the transaction can always bump its epoch.
    pub(super) fn successor_needs_new_id(&self) -> bool {
        is_exhausted_epoch(bumped(self.client()).epoch)
    }

    /// The producer id and epoch that apply once the current transaction has completed.
    pub(super) fn producer_after_completion(&self) -> ProducerIdAndEpoch {
        if let Some(successor) = self.successor() {
            return successor;
        }
        if self.version == TransactionVersion::V2 && self.next_id != ProducerId::NONE {
            return with_epoch_zero(self.next_id);
        }
        self.producer
    }

    /// When the ongoing transaction times out; `None` if it has no timeout (KIP-939).
    pub fn deadline(&self) -> Option<Timestamp> {
        (self.timeout_ms != NO_TIMEOUT_MS)
            .then(|| Timestamp::new(self.start.get().saturating_add(self.timeout_ms.into())))
    }

    /// True if the partition is part of the transaction.
    pub(super) fn contains(&self, partition: &TopicPartition) -> bool {
        self.partitions.binary_search(partition).is_ok()
    }

    /// Reinitializes the producer with the next epoch. `last_epoch` is the epoch that may retry.
    pub(super) fn with_next_epoch(&self, last_epoch: ProducerEpoch, now: Timestamp) -> Self {
        Self { producer: self.bumped_producer(), last_epoch, ..self.to_empty(now) }
    }

    /// Reinitializes the producer with a new producer id.
    pub(super) fn with_producer_id(
        &self,
        id: ProducerId,
        last_epoch: ProducerEpoch,
        now: Timestamp,
    ) -> Self {
        Self { producer: with_epoch_zero(id), last_epoch, ..self.to_empty(now) }
    }

    /// Transitions to `Empty` with no epochs left, so that the next producer gets a new id.
    pub(super) fn exhausted(&self, now: Timestamp) -> Self {
        let epoch = self.producer.epoch.max(ProducerEpoch::new(EPOCH_MAX.get() - 1));
        let producer = ProducerIdAndEpoch { id: self.producer.id, epoch };
        Self { producer, last_epoch: ProducerEpoch::NONE, ..self.to_empty(now) }
    }

    /// True if this is what [`Self::exhausted`] has made of `before`.
    pub(super) fn retires(&self, before: &Self) -> bool {
        self.state == TransactionState::Empty
            && self.producer.id == before.producer.id
            && self.is_exhausted()
            && !is_exhausted_epoch(bumped(before.producer).epoch)
    }

    /// Transitions to `Empty`, keeping the producer id and epoch.
    pub(super) fn to_empty(&self, now: Timestamp) -> Self {
        Self {
            partitions: Arc::default(),
            start: Timestamp::NONE,
            ..self.transition(TransactionState::Empty, now)
        }
    }

    /// Adds partitions, starting a transaction if none is ongoing.
    pub(super) fn with_partitions(
        &self,
        more: &[TopicPartition],
        version: TransactionVersion,
        now: Timestamp,
    ) -> Self {
        let start = if self.state == TransactionState::Ongoing { self.start } else { now };
        let mut partitions = self.partitions.to_vec();
        partitions.extend_from_slice(more);
        partitions.sort_unstable();
        partitions.dedup();
        let transition = self.transition(TransactionState::Ongoing, now);
        Self { partitions: partitions.into(), start, version, ..transition }
    }

    /// Hands the ongoing transaction to a producer with the next epoch, or with `new_id`.
    pub(super) fn kept(&self, new_id: Option<ProducerId>, now: Timestamp) -> Self {
        let successor = new_id.map_or_else(|| bumped(self.client()), with_epoch_zero);
        Self {
            next_id: successor.id,
            next_epoch: successor.epoch,
            last_epoch: ProducerEpoch::NONE,
            ..self.transition(TransactionState::Ongoing, now)
        }
    }

    /// Transitions to `PrepareCommit` or `PrepareAbort`. Transaction version 2 bumps the epoch; if
    /// the epochs are exhausted, `next_id` takes over on completion.
    pub(super) fn prepared(
        &self,
        outcome: TransactionResult,
        version: TransactionVersion,
        next_id: Option<ProducerId>,
        now: Timestamp,
    ) -> Self {
        let state = match outcome {
            TransactionResult::Commit => TransactionState::PrepareCommit,
            TransactionResult::Abort => TransactionState::PrepareAbort,
        };
        let mut next = self.transition(state, now);
        let mut client = self.client();
        if version == TransactionVersion::V2 {
            next.last_epoch = client.epoch;
            client = bumped(client);
        }
        if self.state != TransactionState::Ongoing {
            next.start = now;
        }
        if client.id == self.producer.id {
            return Self {
                version,
                producer: client,
                next_id: next_id.unwrap_or(ProducerId::NONE),
                next_epoch: ProducerEpoch::NONE,
                ..next
            };
        }
        // The successor has another producer id, but the markers need that of the records.
        Self { version, producer: self.bumped_producer(), next_epoch: client.epoch, ..next }
    }

    /// Prepares a coordinator-initiated abort under transaction version 1, and fences the producer.
    pub(super) fn fenced(&self, now: Timestamp) -> Self {
        let prepared = self.prepared(TransactionResult::Abort, TransactionVersion::V1, None, now);
        Self { producer: self.bumped_producer(), last_epoch: ProducerEpoch::NONE, ..prepared }
    }

    /// Transitions to `CompleteCommit` or `CompleteAbort` once all markers are written.
    pub(super) fn completed(&self, now: Timestamp) -> Self {
        let state = match self.state {
            TransactionState::PrepareCommit => TransactionState::CompleteCommit,
            _ => TransactionState::CompleteAbort,
        };
        Self {
            producer: self.producer_after_completion(),
            next_id: ProducerId::NONE,
            next_epoch: ProducerEpoch::NONE,
            partitions: Arc::default(),
            ..self.transition(state, now)
        }
    }

    fn transition(&self, state: TransactionState, now: Timestamp) -> Self {
        Self { previous_id: self.producer.id, state, last_update: now, ..self.clone() }
    }

    fn bumped_producer(&self) -> ProducerIdAndEpoch {
        bumped(self.producer)
    }

    fn successor(&self) -> Option<ProducerIdAndEpoch> {
        let is_set = self.next_id != ProducerId::NONE && self.next_epoch != ProducerEpoch::NONE;
        is_set.then_some(ProducerIdAndEpoch { id: self.next_id, epoch: self.next_epoch })
    }
}

fn bumped(ProducerIdAndEpoch { id, epoch }: ProducerIdAndEpoch) -> ProducerIdAndEpoch {
    ProducerIdAndEpoch { id, epoch: ProducerEpoch::new(epoch.get().saturating_add(1)) }
}

/// True for the highest epoch that a producer may receive, and above.
pub(super) fn is_exhausted_epoch(epoch: ProducerEpoch) -> bool {
    epoch.get() >= EPOCH_MAX.get() - 1
}

fn with_epoch_zero(id: ProducerId) -> ProducerIdAndEpoch {
    ProducerIdAndEpoch { id, epoch: ProducerEpoch::new(0) }
}
