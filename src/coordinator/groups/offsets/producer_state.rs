//! A mirror of the producer state of a shard's log (the part of Kafka's `ProducerStateManager` that
//! affects coordinators).
//!
//! The log rejects writes with a stale producer epoch, and a failed append unloads the shard, so
//! the shard must reject them first. This is soft state, initialized from the log on load and
//! updated on every write.
//!
//! It normally knows at least as much as the log, which expires producers earlier. There are two
//! exceptions: shortly after `producer.id.expiration.ms` was raised, and for idle producers that
//! were evicted early because many new ones appeared. The log may then reject a write, and the
//! reload restores the mirror. The transaction coordinator still verifies the commits of such
//! producers.

use std::collections::HashMap;

use highwater_types::{
    ProducerEpoch, ProducerId, ProducerIdAndEpoch, TransactionMarker, TransactionVersion,
};

use crate::groups::{GroupShard, GroupTimer, GroupTurn, MarkerError};
use crate::machine::LogProducer;

const EPOCH_MAX: ProducerEpoch = ProducerEpoch::new(i16::MAX);

/// The size of a producer and its map entry.
const PRODUCER_BYTES: usize = 48;

/// Idle producers are also evicted whenever this many new ones have appeared, so that single-use
/// transactional ids cannot fill the group coordinator's memory.
const NEW_PRODUCERS_PER_SWEEP: usize = 2_048;

#[derive(Debug, Default)]
pub struct ShardProducerState {
    by_id: HashMap<ProducerId, ProducerEntry>,
    /// The number of producers after the last sweep or load.
    swept_len: usize,
}

#[derive(Clone, Copy, Debug)]
struct ProducerEntry {
    epoch: ProducerEpoch,
    /// -1 before the first marker.
    coordinator_epoch: i32,
    in_transaction: bool,
    /// True if the producer has written since the last sweep.
    recently_active: bool,
}

impl ProducerEntry {
    /// The state of an unknown producer, which precedes every epoch.
    const UNKNOWN: Self = Self {
        epoch: ProducerEpoch::NONE,
        coordinator_epoch: -1,
        in_transaction: false,
        recently_active: true,
    };
}

/// How the log would treat a transactional record from a producer.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum ProducerStatus {
    /// It belongs to the producer's open transaction.
    InTransaction,
    /// It would start a transaction, which must be verified first.
    NoTransaction,
    /// It has a stale producer epoch.
    Fenced,
}

impl ShardProducerState {
    pub fn restore(&mut self, producers: &[LogProducer]) {
        for known in producers {
            let LogProducer { producer, coordinator_epoch, in_transaction } = *known;
            let epoch = producer.epoch;
            let known =
                ProducerEntry { epoch, coordinator_epoch, in_transaction, recently_active: true };
            self.by_id.insert(producer.id, known);
        }
        self.swept_len = self.by_id.len();
    }

    pub fn footprint_bytes(&self) -> usize {
        self.by_id.len() * PRODUCER_BYTES
    }

    pub(crate) fn status(&self, producer: ProducerIdAndEpoch) -> ProducerStatus {
        match self.by_id.get(&producer.id) {
            Some(known) if producer.epoch < known.epoch => ProducerStatus::Fenced,
            Some(known) if producer.epoch == known.epoch && known.in_transaction => {
                ProducerStatus::InTransaction
            }
            Some(_) | None => ProducerStatus::NoTransaction,
        }
    }

    /// Returns the producer with the epoch of its open transaction, if it has one.
    pub(crate) fn in_transaction(&self, id: ProducerId) -> Option<ProducerIdAndEpoch> {
        let known = self.by_id.get(&id).filter(|known| known.in_transaction)?;
        Some(ProducerIdAndEpoch { id, epoch: known.epoch })
    }

    pub(crate) fn record_write(&mut self, producer: ProducerIdAndEpoch) {
        let known = self.by_id.entry(producer.id).or_insert(ProducerEntry::UNKNOWN);
        known.epoch = producer.epoch;
        known.in_transaction = true;
        known.recently_active = true;
    }

    /// Validates a marker (Kafka's `ProducerAppendInfo.appendEndTxnMarker`).
    ///
    /// Transaction version 2 bumps the epoch with every marker, so a marker with the current epoch
    /// is late and would end the wrong transaction. It is accepted if no transaction is open,
    /// because it is then a retry, and at the highest epoch, which cannot be bumped.
    pub(crate) fn check_marker(&self, marker: &TransactionMarker) -> Result<(), MarkerError> {
        let known = self.by_id.get(&marker.producer.id).unwrap_or(&ProducerEntry::UNKNOWN);
        let epoch = marker.producer.epoch;
        let is_late = marker.version == TransactionVersion::V2
            && epoch == known.epoch
            && known.in_transaction
            && epoch != EPOCH_MAX;
        if epoch < known.epoch || is_late {
            Err(MarkerError::ProducerEpoch)
        } else if marker.coordinator_epoch < known.coordinator_epoch {
            Err(MarkerError::CoordinatorFenced)
        } else {
            Ok(())
        }
    }

    pub(crate) fn record_marker(&mut self, marker: &TransactionMarker) {
        let known = ProducerEntry {
            epoch: marker.producer.epoch,
            coordinator_epoch: marker.coordinator_epoch,
            in_transaction: false,
            recently_active: true,
        };
        self.by_id.insert(marker.producer.id, known);
        if self.by_id.len() >= self.swept_len + NEW_PRODUCERS_PER_SWEEP {
            self.evict_idle();
        }
    }

    /// Evicts producers that have not written since the last sweep and have no open transaction.
    pub(crate) fn evict_idle(&mut self) {
        self.by_id
            .retain(|_, known| std::mem::take(&mut known.recently_active) || known.in_transaction);
        self.by_id.shrink_to(self.by_id.len() + NEW_PRODUCERS_PER_SWEEP);
        self.swept_len = self.by_id.len();
    }
}

/// The log expires a producer up to this long after its expiration time (Kafka's
/// `producer.id.expiration.check.interval.ms`).
const EXPIRATION_CHECK_INTERVAL_MS: i64 = 600_000;

/// Starts the producer expiration timer if there are producers and it is not running.
pub(super) fn schedule(shard: &GroupShard, turn: &mut GroupTurn<'_>) {
    let timer = GroupTimer::ProducerExpiry;
    if !shard.producers.by_id.is_empty() && !turn.has_timer(&timer) {
        let expiration_ms = shard.settings.producer_id_expiration_ms(turn.image);
        turn.set_timer(timer, expiration_ms.saturating_add(EXPIRATION_CHECK_INTERVAL_MS));
    }
}

/// Evicts the producers that the log has expired by now.
pub(crate) fn expire_producers(shard: &mut GroupShard, turn: &mut GroupTurn<'_>) {
    shard.producers.evict_idle();
    schedule(shard, turn);
}
