//! InitProducerId for transactional producers (KIP-98, KIP-360).

use super::end_txn::abort;
use super::metadata::is_last;
use super::{
    InitProducer, Refusal, Transaction, TransactionError, TransactionState, TransactionTurn,
    Transactions, write,
};
use crate::observe::AbortCause;
use crate::types::{ProducerEpoch, ProducerIdAndEpoch, Timestamp};

/// Assigns a producer id and epoch. The previous producer of the transactional id is fenced, and
/// its open transaction is aborted first.
pub(super) fn init(
    shard: &mut Transactions,
    turn: &mut TransactionTurn<'_>,
    asked: &InitProducer,
) -> Result<ProducerIdAndEpoch, Refusal> {
    if asked.id.as_str().is_empty() {
        return Err(TransactionError::InvalidRequest.into());
    }
    if !(1..=shard.settings.transaction_max_timeout_ms).contains(&asked.timeout_ms) {
        return Err(TransactionError::InvalidTimeout.into());
    }
    let known = match turn.hard().lookup(asked.id.as_str()) {
        Some(known) => known,
        None => Transaction::new(shard.new_producer_id()?),
    };
    check_claim(&known, asked.current)?;
    match known.state {
        TransactionState::PrepareCommit | TransactionState::PrepareAbort => {
            return Err(Refusal::UntilEnded);
        }
        TransactionState::Ongoing => {
            abort(shard, turn, &asked.id, AbortCause::Fenced)?;
            let has_ended =
                turn.hard().lookup(asked.id.as_str()).is_some_and(|it| it.state.is_idle());
            return if has_ended { init(shard, turn, asked) } else { Err(Refusal::UntilEnded) };
        }
        _ => {}
    }
    let next = returned(shard, &known, asked.current, turn.now.wall)?;
    let next = Transaction { timeout_ms: asked.timeout_ms, ..next };
    let producer = next.producer;
    write(turn, &asked.id, next);
    Ok(producer)
}

/// Rejects a producer whose claimed id and epoch were fenced. The epoch of an idle transactional id
/// is checked later, in [`bump_epoch`].
///
/// Kafka does not check the epoch while a transaction is open, which lets a fenced producer abort
/// that transaction.
fn check_claim(
    known: &Transaction,
    current: Option<ProducerIdAndEpoch>,
) -> Result<(), TransactionError> {
    let Some(current) = current.filter(|_| known.producer.epoch != ProducerEpoch::NONE) else {
        return Ok(());
    };
    let is_itself = match known.state {
        TransactionState::Ongoing => current == known.producer,
        _ => current.id == known.producer.id,
    };
    // The producer exhausted its epochs and missed the response with its new producer id.
    let had_last_epoch = current.id == known.previous_id && is_last(current.epoch);
    match is_itself || had_last_epoch {
        true => Ok(()),
        false => Err(TransactionError::ProducerFenced),
    }
}

/// The next state of an idle transactional id when its producer initializes.
fn returned(
    shard: &Transactions,
    known: &Transaction,
    current: Option<ProducerIdAndEpoch>,
    now: Timestamp,
) -> Result<Transaction, TransactionError> {
    let last_epoch = match current {
        None => ProducerEpoch::NONE,
        Some(_) if known.producer.epoch == ProducerEpoch::NONE => ProducerEpoch::NONE,
        Some(current) if current == known.producer => current.epoch,
        Some(current) if current.epoch == known.last_epoch => {
            return asked_again(shard, known, now);
        }
        Some(_) => return Err(TransactionError::ProducerFenced),
    };
    match known.is_exhausted() {
        true => Ok(known.with_producer_id(shard.new_producer_id()?, last_epoch, now)),
        false => Ok(known.with_next_epoch(last_epoch, now)),
    }
}

/// Handles a retry after a lost response by returning the same id and epoch. The reserved highest
/// epoch is never returned, so a new producer id is allocated instead (Kafka fails in this case).
fn asked_again(
    shard: &Transactions,
    known: &Transaction,
    now: Timestamp,
) -> Result<Transaction, TransactionError> {
    match known.is_beyond_last() {
        true => Ok(known.with_producer_id(shard.new_producer_id()?, known.last_epoch, now)),
        false => Ok(known.emptied(now)),
    }
}
