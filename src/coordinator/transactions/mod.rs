//! The transaction coordinator: the state machine of one `__transaction_state` partition (Kafka's
//! `TransactionCoordinator` and `TransactionStateManager`; KIP-98, KIP-360, KIP-890, KIP-939).
//!
//! The requests of a transaction determine its transaction version. The cluster's
//! `transaction.version` applies only to aborts that the coordinator initiates. A prepared
//! transaction always completes: its markers are requested through an effect, which is emitted
//! again after every load.
//!
//! This module dispatches commands. `metadata` defines the state transitions; `init_producer_id`,
//! `add_partitions` and `end_txn` choose the transition for a request; `markers` completes prepared
//! transactions; `delayed` holds requests until then; `expiry` handles timeouts and unused ids;
//! `outcome` searches the log for a transaction that a partition still has open; `losses` acts on a
//! repair of the log.

mod add_partitions;
mod commands;
mod delayed;
mod describe;
mod end_txn;
mod expiry;
mod hard_state;
mod init_producer_id;
mod losses;
mod markers;
mod metadata;
mod outcome;
mod record;
#[cfg(test)]
mod simulation;
#[cfg(test)]
mod test_coordinator;
#[cfg(test)]
mod tests;

use std::collections::{HashMap, VecDeque};
use std::fmt::Debug;
use std::sync::Arc;

use highwater_config::Layers;
use highwater_observe::Metrics;
use highwater_types::{ProducerEpoch, ProducerId, TransactionVersion};

use self::add_partitions::TopicIds;
use self::delayed::PendingCommand;
use self::expiry::ExpiryRound;
use self::markers::MarkerProgress;
use crate::TransactionalId;
use crate::machine::{Entry, InvalidRecord, KeyValue, Machine, Token, Turn};
pub use commands::{
    End, InitProducer, ListFilter, Partitions, TransactionCommand, TransactionDescription,
    TransactionEffect, TransactionError, TransactionOverview, TransactionReply, WriteMarkers,
    requests,
};
pub use describe::for_each_listed;
pub use hard_state::TransactionsHard;
pub use init_producer_id::TwoPhase;
pub use markers::GATEWAY_TRANSACTIONS;
pub use metadata::{Transaction, TransactionState};
pub use outcome::{OutcomeQuery, OutcomeSearch, RecordedOutcome};
pub use record::{TRANSACTION_VERSION, TransactionRecord, ValueFormat, decode, encode};

pub type TransactionTurn<'a> = Turn<'a, TransactionShard>;

/// The most partitions that a request may add without counting as growth; see [`Machine::grows`].
const GROWTH_PARTITIONS_MAX: usize = 64;

pub trait ProducerIdSource: Debug + Send + Sync + 'static {
    /// Returns an unused id, or `None` after requesting a new block if none is available. Never
    /// blocks.
    fn try_next(&self) -> Option<ProducerId>;
}

/// The soft state and settings of a shard of the transaction coordinator.
#[derive(Debug)]
pub struct TransactionShard {
    settings: Arc<TransactionSettings>,
    /// Allocates ids for new producers and for those that have exhausted their epochs.
    producer_ids: Arc<dyn ProducerIdSource>,
    metrics: Arc<Metrics>,
    /// Prepared transactions whose markers are being written.
    pending_markers: HashMap<TransactionalId, MarkerProgress>,
    /// Commands that wait for a prepared transaction to complete, in arrival order and therefore in
    /// deadline order.
    delayed: HashMap<TransactionalId, VecDeque<PendingCommand>>,
    expiry: ExpiryRound,
    /// The ids of the topics that open transactions wrote to.
    topic_ids: TopicIds,
}

#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub enum TransactionTimer {
    /// The timeout of an ongoing transaction.
    Timeout(TransactionalId),
    /// The deadline of the oldest command that waits for this id's transaction to complete.
    Waiting(TransactionalId),
    /// The next check for expired transactional ids.
    Expiry,
}

impl TransactionShard {
    pub fn new(
        settings: Arc<TransactionSettings>,
        producer_ids: Arc<dyn ProducerIdSource>,
        metrics: Arc<Metrics>,
    ) -> Self {
        Self {
            settings,
            producer_ids,
            metrics,
            pending_markers: HashMap::new(),
            delayed: HashMap::new(),
            expiry: ExpiryRound::default(),
            topic_ids: TopicIds::default(),
        }
    }

    /// Sets the accessor for `transaction.partition.verification.enable`, which is a dynamic
    /// config.
    pub fn with_verification(mut self, is_on: Arc<dyn Fn() -> bool + Send + Sync>) -> Self {
        self.topic_ids.writes_are_verified = is_on;
        self
    }

    fn new_producer_id(&self) -> Result<ProducerId, TransactionError> {
        self.producer_ids.try_next().ok_or(TransactionError::NotAvailable)
    }

    /// Executes a command and responds, or delays it until the prepared transaction has completed.
    fn execute(&mut self, turn: &mut TransactionTurn<'_>, pending: PendingCommand) {
        use TransactionCommand as Command;
        use TransactionReply as Reply;
        let response = match &pending.command {
            Command::InitProducer(request) => {
                unless_delayed(init_producer_id::init(self, turn, request)).map(Reply::InitProducer)
            }
            Command::AddPartitions(request) => {
                unless_delayed(add_partitions::add(self, turn, request)).map(Reply::AddPartitions)
            }
            Command::VerifyPartitions(request) => {
                Some(Reply::VerifyPartitions(add_partitions::verify(self, turn, request)))
            }
            Command::End(request) => {
                unless_delayed(end_txn::end(self, turn, request)).map(Reply::End)
            }
            Command::MarkersWritten { id, effect_id, partitions } => {
                markers::markers_written(self, turn, id, *effect_id, partitions);
                Some(Reply::MarkersWritten)
            }
            Command::Describe(id) => {
                Some(Reply::Describe(describe::describe(self, turn.hard(), id)))
            }
            Command::Overview => Some(Reply::Overview(describe::overview(turn.hard()))),
        };
        match response {
            Some(reply) => turn.respond(pending.token, reply),
            None => delayed::delay(self, turn, pending),
        }
    }
}

/// Why a command cannot be executed now.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Rejection {
    Final(TransactionError),
    RetryAfterCompletion,
}

impl From<TransactionError> for Rejection {
    fn from(error: TransactionError) -> Self {
        Self::Final(error)
    }
}

/// Returns `None` if the command must be delayed.
fn unless_delayed<T>(result: Result<T, Rejection>) -> Option<Result<T, TransactionError>> {
    match result {
        Ok(done) => Some(Ok(done)),
        Err(Rejection::Final(error)) => Some(Err(error)),
        Err(Rejection::RetryAfterCompletion) => None,
    }
}

/// Writes the new state of a transactional id. Panics on an illegal state transition.
fn write(turn: &mut TransactionTurn<'_>, id: &TransactionalId, transaction: Transaction) {
    if let Some(before) = turn.hard().lookup(id.as_str()) {
        let state = transaction.state;
        let before = before.state;
        assert!(
            state.is_valid_transition_from(before),
            "illegal transition of {id:?} from {before:?} to {state:?}"
        );
    }
    // Only version 1 of the record has the second identity of a kept transaction.
    let format = match transaction.next_epoch {
        ProducerEpoch::NONE => ValueFormat::of(turn.image, transaction.version),
        _ => ValueFormat::V1,
    };
    let is_doubtful = turn.hard().doubtful().contains(id) && !transaction.is_exhausted();
    turn.write(TransactionRecord { id: id.clone(), value: Some((transaction, format)) });
    if is_doubtful {
        losses::retire_if_idle(turn, id);
    }
}

/// The transaction version for aborts that the coordinator initiates: the cluster's, as in Kafka.
fn cluster_version(turn: &TransactionTurn<'_>) -> TransactionVersion {
    match turn.image.features.get(TRANSACTION_VERSION) {
        Some(2..) => TransactionVersion::V2,
        _ => TransactionVersion::V1,
    }
}

impl Machine for TransactionShard {
    type Command = TransactionCommand;
    type Reply = TransactionReply;
    type Record = TransactionRecord;
    type Hard = TransactionsHard;
    type Timer = TransactionTimer;
    type Effect = TransactionEffect;

    fn decide(
        &mut self,
        turn: &mut TransactionTurn<'_>,
        command: TransactionCommand,
        token: Token,
    ) {
        self.execute(turn, PendingCommand { command, token, deadline: None });
    }

    fn expired(&mut self, turn: &mut TransactionTurn<'_>, timer: TransactionTimer) {
        match timer {
            TransactionTimer::Timeout(id) => expiry::timed_out(self, turn, &id),
            TransactionTimer::Waiting(id) => delayed::reject_expired(self, turn, id),
            TransactionTimer::Expiry => expiry::expire(self, turn),
        }
    }

    fn loaded(&mut self, turn: &mut TransactionTurn<'_>) {
        markers::loaded(self, turn);
        losses::loaded(self, turn);
        expiry::schedule(self, turn);
    }

    /// Deleted topics are dropped from a transaction when it ends.
    fn image_changed(&mut self, _turn: &mut TransactionTurn<'_>) {}

    fn apply(hard: &mut TransactionsHard, entry: &Entry<TransactionRecord>) {
        hard.apply(entry);
    }

    fn apply_loss(hard: &mut TransactionsHard) {
        hard.apply_loss();
    }

    fn encode(record: &TransactionRecord) -> KeyValue {
        encode(record)
    }

    fn decode(
        key: &[u8],
        value: Option<&[u8]>,
    ) -> Result<Option<TransactionRecord>, InvalidRecord> {
        decode(key, value)
    }

    fn state_bytes(&self, hard: &TransactionsHard) -> usize {
        hard.bytes()
    }

    fn grows(&self, hard: &TransactionsHard, command: &TransactionCommand) -> bool {
        match command {
            TransactionCommand::InitProducer(request) => hard.lookup(request.id.as_str()).is_none(),
            TransactionCommand::AddPartitions(request) => {
                request.partitions.len() > GROWTH_PARTITIONS_MAX
            }
            _ => false,
        }
    }

    /// Each record is a complete state of its transactional id.
    fn may_start_batch(_record: &TransactionRecord) -> bool {
        true
    }

    fn evict_idle(&mut self, turn: &mut TransactionTurn<'_>) -> usize {
        expiry::evict(self, turn)
    }
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct TransactionSettings {
    pub transaction_max_timeout_ms: i32,
    pub transactional_id_expiration_ms: i64,
    pub remove_expired_transaction_cleanup_interval_ms: i64,
}

impl TransactionSettings {
    pub fn of(layers: Layers<'_>) -> Self {
        Self {
            transaction_max_timeout_ms: layers.int("transaction.max.timeout.ms"),
            transactional_id_expiration_ms: layers.number("transactional.id.expiration.ms"),
            remove_expired_transaction_cleanup_interval_ms: layers
                .number("transaction.remove.expired.transaction.cleanup.interval.ms"),
        }
    }
}
