//! EndTxn, and aborts initiated by the coordinator.
//!
//! Transaction version 1 keeps the epoch, so a retry looks like the original request and is
//! recognized by the state. Version 2 bumps the epoch, so a retry carries the previous epoch. The
//! current epoch then refers to the next transaction, which the coordinator may not have seen yet;
//! aborting it is not an error (KIP-890).

use super::add_partitions::check_producer;
use super::metadata::is_last;
use super::{
    End, Refusal, Transaction, TransactionError, TransactionState, TransactionTurn, Transactions,
    markers, own_version,
};
use crate::coordinator::TransactionalId;
use crate::observe::AbortCause;
use crate::types::{Outcome, ProducerId, ProducerIdAndEpoch, TransactionVersion};

/// How a valid EndTxn request is handled.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Verdict {
    /// The transaction is prepared now.
    Prepare,
    /// The request is a retry, and the transaction has already completed with this outcome.
    Done,
}

/// Handles EndTxn. Returns the producer id and epoch for the next transaction.
pub(super) fn end(
    shard: &mut Transactions,
    turn: &mut TransactionTurn<'_>,
    asked: &End,
) -> Result<ProducerIdAndEpoch, Refusal> {
    let known = turn.hard().lookup(asked.id.as_str());
    let known = &known.ok_or(TransactionError::InvalidProducerIdMapping)?;
    if known.state.is_ending() {
        check_may_wait(known, asked)?;
        return Err(Refusal::UntilEnded);
    }
    let verdict = match asked.version {
        TransactionVersion::V1 => judge_v1(known, asked)?,
        TransactionVersion::V2 => judge_v2(known, asked)?,
    };
    if verdict == Verdict::Done {
        return Ok(known.producer);
    }
    let next_id = match asked.version {
        TransactionVersion::V1 => None,
        TransactionVersion::V2 => next_id(shard, known)?,
    };
    let prepared = known.prepared(asked.outcome, asked.version, next_id, turn.now.wall);
    let producer = prepared.settled();
    match asked.outcome {
        Outcome::Commit => shard.metrics.transactions_committed.increment(),
        Outcome::Abort => shard.metrics.transactions_aborted.of(AbortCause::Client).increment(),
    }
    markers::prepare(shard, turn, &asked.id, prepared);
    Ok(producer)
}

/// Aborts an ongoing transaction on the coordinator's initiative, which fences its producer.
pub(super) fn abort(
    shard: &mut Transactions,
    turn: &mut TransactionTurn<'_>,
    id: &TransactionalId,
    cause: AbortCause,
) -> Result<(), TransactionError> {
    let known = &turn.hard().lookup(id.as_str()).ok_or(TransactionError::NotFound)?;
    let now = turn.now.wall;
    let prepared = match own_version(turn) {
        TransactionVersion::V1 => known.fenced(now),
        // Kafka lets the epoch overflow here, and could then return that epoch to a retrying
        // producer.
        TransactionVersion::V2 => {
            let next_id = next_id(shard, known)?;
            known.prepared(Outcome::Abort, TransactionVersion::V2, next_id, now)
        }
    };
    shard.metrics.transactions_aborted.of(cause).increment();
    markers::prepare(shard, turn, id, prepared);
    Ok(())
}

/// Allocates a new producer id if the current one has exhausted its epochs.
fn next_id(
    shard: &Transactions,
    known: &Transaction,
) -> Result<Option<ProducerId>, TransactionError> {
    known.is_exhausted().then(|| shard.new_producer_id()).transpose()
}

/// Only a request that can succeed later may wait for completion: a retry of the request that
/// prepared the transaction, or a request for the next transaction.
fn check_may_wait(known: &Transaction, asked: &End) -> Result<(), TransactionError> {
    let repeats = asked.version == TransactionVersion::V2
        && asked.producer.id == known.producer.id
        && is_before(asked.producer, known.producer);
    if repeats { Ok(()) } else { check_producer(known.settled(), asked.producer) }
}

fn judge_v1(known: &Transaction, asked: &End) -> Result<Verdict, TransactionError> {
    use TransactionState as S;
    check_producer(known.producer, asked.producer)?;
    match (known.state, asked.outcome) {
        (S::Ongoing, _) => Ok(Verdict::Prepare),
        (S::CompleteCommit, Outcome::Commit) | (S::CompleteAbort, Outcome::Abort) => {
            Ok(Verdict::Done)
        }
        _ => Err(TransactionError::InvalidState),
    }
}

fn judge_v2(known: &Transaction, asked: &End) -> Result<Verdict, TransactionError> {
    use TransactionState as S;
    let is_complete = matches!(known.state, S::CompleteCommit | S::CompleteAbort);
    if is_complete && is_retry(known, asked.producer) {
        return match (known.state, asked.outcome) {
            (S::CompleteCommit, Outcome::Commit) | (S::CompleteAbort, Outcome::Abort) => {
                Ok(Verdict::Done)
            }
            _ => Err(TransactionError::InvalidState),
        };
    }
    check_producer(known.producer, asked.producer)?;
    match (known.state, asked.outcome) {
        (S::Ongoing, _) => Ok(Verdict::Prepare),
        (S::Empty | S::CompleteCommit | S::CompleteAbort, Outcome::Abort) => Ok(Verdict::Prepare),
        _ => Err(TransactionError::InvalidState),
    }
}

/// True if the request carries the epoch from before the last bump.
fn is_retry(known: &Transaction, asking: ProducerIdAndEpoch) -> bool {
    let had_last_epoch =
        asking.id == known.previous_id && is_last(asking.epoch) && known.producer.epoch.get() == 0;
    had_last_epoch || asking.id == known.producer.id && is_before(asking, known.producer)
}

fn is_before(asking: ProducerIdAndEpoch, known: ProducerIdAndEpoch) -> bool {
    i32::from(asking.epoch.get()) + 1 == i32::from(known.epoch.get())
}
