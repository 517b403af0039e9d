//! The metadata of one transactional id, its states and their transitions (Kafka's
//! `TransactionMetadata` and `TransactionState`).
//!
//! Each transition is a pure function that returns the next value, which the caller writes to the
//! log. The caller has already validated the transition.

use std::sync::Arc;

use TransactionState::*;
use highwater_types::{
    ProducerEpoch, ProducerId, ProducerIdAndEpoch, Timestamp, TopicPartition, TransactionResult,
    TransactionVersion,
};

use super::init_producer_id::NO_TIMEOUT_MS;

/// The highest epoch. It is never given to a producer, so every producer can be fenced by a higher
/// epoch.
const EPOCH_MAX: ProducerEpoch = ProducerEpoch::new(i16::MAX);

/// The producer and the latest transaction of a transactional id.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Transaction {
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
    pub timeout_ms: i32,
    pub state: TransactionState,
    /// The sorted partitions of the transaction, each of which gets a marker.
    pub partitions: Arc<[TopicPartition]>,
    pub last_update: Timestamp,
    /// When the latest transaction started; [`Timestamp::NONE`] before the first one.
    pub start: Timestamp,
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
        if self.is_kept() { self.successor().unwrap_or(self.producer) } else { self.producer }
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

    pub(super) fn contains(&self, partition: &TopicPartition) -> bool {
        self.partitions.binary_search(partition).is_ok()
    }

    /// Reinitializes the producer with the next epoch. `last_epoch` is the epoch that may retry.
    pub(super) fn with_next_epoch(&self, last_epoch: ProducerEpoch, now: Timestamp) -> Self {
        Self { producer: bumped(self.producer), last_epoch, ..self.to_empty(now) }
    }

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
        Self { version, producer: bumped(self.producer), next_epoch: client.epoch, ..next }
    }

    /// Prepares a coordinator-initiated abort under transaction version 1, and fences the producer.
    pub(super) fn fenced(&self, now: Timestamp) -> Self {
        let prepared = self.prepared(TransactionResult::Abort, TransactionVersion::V1, None, now);
        Self { producer: bumped(self.producer), last_epoch: ProducerEpoch::NONE, ..prepared }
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

#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum TransactionState {
    /// The producer is initialized and has not started a transaction.
    Empty,
    /// Partitions have been added.
    Ongoing,
    /// The commit is decided, and markers are being written.
    PrepareCommit,
    /// The abort is decided, and markers are being written.
    PrepareAbort,
    /// All commit markers have been written.
    CompleteCommit,
    /// All abort markers have been written.
    CompleteAbort,
    /// The transactional id has expired. Kafka uses this state only in memory; this broker never
    /// enters it.
    Dead,
    /// The producer is being fenced. Kafka uses this state only in memory; this broker never enters
    /// it.
    PrepareEpochFence,
}

impl TransactionState {
    /// All states, ordered by id.
    pub const ALL: [Self; 8] = [
        Empty,
        Ongoing,
        PrepareCommit,
        PrepareAbort,
        CompleteCommit,
        CompleteAbort,
        Dead,
        PrepareEpochFence,
    ];

    /// The name used by DescribeTransactions and ListTransactions.
    pub fn name(self) -> &'static str {
        match self {
            Empty => "Empty",
            Ongoing => "Ongoing",
            PrepareCommit => "PrepareCommit",
            PrepareAbort => "PrepareAbort",
            CompleteCommit => "CompleteCommit",
            CompleteAbort => "CompleteAbort",
            Dead => "Dead",
            PrepareEpochFence => "PrepareEpochFence",
        }
    }

    /// The inverse of [`Self::name`]; case-sensitive, as in Kafka.
    pub(crate) fn from_name(name: &str) -> Option<Self> {
        Self::ALL.into_iter().find(|state| state.name() == name)
    }

    /// The id used in records.
    pub(super) fn id(self) -> i8 {
        self as i8
    }

    /// The inverse of [`Self::id`].
    pub(super) fn of_id(id: i8) -> Option<Self> {
        Self::ALL.into_iter().find(|state| state.id() == id)
    }

    /// True while markers are being written: the outcome is decided and the transaction accepts no
    /// changes.
    pub fn is_ending(self) -> bool {
        matches!(self, PrepareCommit | PrepareAbort)
    }

    /// True if a record may have this state.
    pub(super) fn is_persistent(self) -> bool {
        !matches!(self, Dead | PrepareEpochFence)
    }

    /// True if no transaction is open, so a new one may start and the transactional id may expire.
    pub(super) fn is_idle(self) -> bool {
        matches!(self, Empty | CompleteCommit | CompleteAbort)
    }

    pub(super) fn is_valid_transition_from(self, before: Self) -> bool {
        match self {
            Empty | Dead => before.is_idle(),
            Ongoing => before.is_idle() || before == Ongoing,
            PrepareCommit | PrepareEpochFence => before == Ongoing,
            // Transaction version 2 may abort without an ongoing transaction, because the producer
            // cannot always know whether one started.
            PrepareAbort => before.is_idle() || matches!(before, Ongoing | PrepareEpochFence),
            CompleteCommit => before == PrepareCommit,
            CompleteAbort => before == PrepareAbort,
        }
    }
}
