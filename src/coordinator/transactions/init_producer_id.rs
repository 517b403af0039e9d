//! InitProducerId for transactional producers (KIP-98, KIP-360), and their participation in a two-
//! phase commit that an external coordinator decides (KIP-939).
//!
//! Preparing needs no request: the producer flushes and stores its id and epoch in the external
//! system. The transaction stays `Ongoing`, without a timeout. After a crash, the producer's
//! successor *keeps* the transaction instead of aborting it, and may then only commit or abort it.
//!
//! A kept transaction has two identities. `producer` stays the one that wrote the records, so the
//! successor can compare it with what was stored. `next_id` and `next_epoch` are the successor's,
//! which fences the predecessor at the coordinator. Its partitions learn of that from the markers.

use highwater_observe::AbortCause;
use highwater_types::{ProducerEpoch, ProducerIdAndEpoch, Timestamp};

use super::end_txn::abort;
use super::metadata::is_exhausted_epoch;
use super::{
    InitProducer, Rejection, Transaction, TransactionError, TransactionShard, TransactionState,
    TransactionTimer, TransactionTurn, markers, write,
};

/// Assigns a producer id and epoch. The previous producer of the transactional id is fenced, and
/// its open transaction is aborted first, unless the request keeps it.
pub(super) fn init(
    shard: &mut TransactionShard,
    turn: &mut TransactionTurn<'_>,
    request: &InitProducer,
) -> Result<ProducerIdAndEpoch, Rejection> {
    if request.id.as_str().is_empty() {
        return Err(TransactionError::InvalidRequest.into());
    }
    let is_in_range = (1..=shard.settings.transaction_max_timeout_ms).contains(&request.timeout_ms);
    if !is_in_range && !request.two_phase.is_enabled {
        return Err(TransactionError::InvalidTimeout.into());
    }
    let timeout_ms = if request.two_phase.is_enabled { NO_TIMEOUT_MS } else { request.timeout_ms };
    let metadata = match turn.hard().lookup(request.id.as_str()) {
        Some(metadata) => metadata,
        None => Transaction::new(shard.new_producer_id()?),
    };
    check_expected_producer(&metadata, request.current)?;
    match metadata.state {
        TransactionState::PrepareCommit | TransactionState::PrepareAbort => {
            return Err(Rejection::RetryAfterCompletion);
        }
        TransactionState::Ongoing if request.two_phase.keeps_prepared => {
            return keep(shard, turn, request, &metadata, timeout_ms);
        }
        TransactionState::Ongoing => {
            abort(shard, turn, &request.id, AbortCause::Fenced)?;
            let aborted = turn.hard().lookup(request.id.as_str());
            if !aborted.is_some_and(|transaction| transaction.state.is_idle()) {
                return Err(Rejection::RetryAfterCompletion);
            }
            return init(shard, turn, request);
        }
        _ => {}
    }
    let next = bump_epoch(shard, &metadata, request.current, turn.now.wall)?;
    let next = Transaction { timeout_ms, ..next };
    let producer = next.producer;
    write(turn, &request.id, next);
    Ok(producer)
}

/// Rejects a producer whose claimed id and epoch were fenced. The epoch of an idle transactional id
/// is checked later, in [`bump_epoch`].
///
/// Kafka does not check the epoch while a transaction is open, which lets a fenced producer abort
/// that transaction.
fn check_expected_producer(
    metadata: &Transaction,
    current: Option<ProducerIdAndEpoch>,
) -> Result<(), TransactionError> {
    let Some(current) = current else { return Ok(()) };
    if metadata.producer.epoch == ProducerEpoch::NONE {
        return Ok(());
    }
    let is_current = match metadata.state {
        TransactionState::Ongoing => current == metadata.client(),
        _ => [metadata.producer.id, metadata.next_id].contains(&current.id),
    };
    // The producer exhausted its epochs and missed the response with its new producer id.
    let had_last_epoch = current.id == metadata.previous_id
        && is_exhausted_epoch(current.epoch)
        && !metadata.is_kept();
    if is_current || had_last_epoch { Ok(()) } else { Err(TransactionError::ProducerFenced) }
}

/// The next state of an idle transactional id when its producer initializes.
fn bump_epoch(
    shard: &TransactionShard,
    metadata: &Transaction,
    current: Option<ProducerIdAndEpoch>,
    now: Timestamp,
) -> Result<Transaction, TransactionError> {
    let last_epoch = match current {
        None => ProducerEpoch::NONE,
        Some(_) if metadata.producer.epoch == ProducerEpoch::NONE => ProducerEpoch::NONE,
        Some(current) if current == metadata.producer => current.epoch,
        Some(current) if current.epoch == metadata.last_epoch => {
            return retry_init(shard, metadata, now);
        }
        Some(_) => return Err(TransactionError::ProducerFenced),
    };
    match metadata.is_exhausted() {
        true => Ok(metadata.with_producer_id(shard.new_producer_id()?, last_epoch, now)),
        false => Ok(metadata.with_next_epoch(last_epoch, now)),
    }
}

/// Handles a retry after a lost response by returning the same id and epoch. The reserved highest
/// epoch is never returned, so a new producer id is allocated instead (Kafka fails in this case).
fn retry_init(
    shard: &TransactionShard,
    metadata: &Transaction,
    now: Timestamp,
) -> Result<Transaction, TransactionError> {
    match metadata.has_reserved_epoch() {
        true => Ok(metadata.with_producer_id(shard.new_producer_id()?, metadata.last_epoch, now)),
        false => Ok(metadata.to_empty(now)),
    }
}

/// The timeout by which Kafka's records mark a producer whose transactions never time out.
pub(super) const NO_TIMEOUT_MS: i32 = i32::MAX;

/// The fields that version 6 adds to InitProducerId.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct TwoPhase {
    /// `Enable2Pc`: the producer's transactions have no timeout.
    pub is_enabled: bool,
    /// `KeepPreparedTxn`: an ongoing transaction is not aborted.
    pub keeps_prepared: bool,
}

/// Hands an ongoing transaction to a new producer, and returns that producer's id and epoch. The
/// timeout of the request applies to this transaction too.
fn keep(
    shard: &TransactionShard,
    turn: &mut TransactionTurn<'_>,
    request: &InitProducer,
    ongoing: &Transaction,
    timeout_ms: i32,
) -> Result<ProducerIdAndEpoch, Rejection> {
    if request.current.is_some_and(|current| current != ongoing.client()) {
        return Err(TransactionError::ProducerFenced.into());
    }
    let new_id = ongoing.successor_needs_new_id().then(|| shard.new_producer_id()).transpose()?;
    let kept = Transaction { timeout_ms, ..ongoing.kept(new_id, turn.now.wall) };
    let successor = kept.client();
    write(turn, &request.id, kept);
    turn.cancel_timer(&TransactionTimer::Timeout(request.id.clone()));
    markers::start_timeout(turn, &request.id);
    Ok(successor)
}
