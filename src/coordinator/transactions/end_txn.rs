//! EndTxn, and aborts initiated by the coordinator.
//!
//! Transaction version 1 keeps the epoch, so a retry looks like the original request and is
//! recognized by the state. Version 2 bumps the epoch, so a retry carries the previous epoch. The
//! current epoch then refers to the next transaction, which the coordinator may not have seen yet;
//! aborting it is not an error (KIP-890).

use highwater_observe::AbortCause;
use highwater_types::{ProducerId, ProducerIdAndEpoch, TransactionResult, TransactionVersion};

use super::add_partitions::{check_client, check_producer};
use super::{
    End, Rejection, Transaction, TransactionError, TransactionShard, TransactionState,
    TransactionTurn, cluster_version, markers,
};
use crate::TransactionalId;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum EndAction {
    Prepare,
    /// The request is a retry, and the transaction has already completed with this outcome.
    AlreadyComplete,
}

/// Handles EndTxn. Returns the producer id and epoch for the next transaction.
pub(super) fn end(
    shard: &mut TransactionShard,
    turn: &mut TransactionTurn<'_>,
    request: &End,
) -> Result<ProducerIdAndEpoch, Rejection> {
    let metadata = turn.hard().lookup(request.id.as_str());
    let metadata = &metadata.ok_or(TransactionError::InvalidProducerIdMapping)?;
    if metadata.state.is_ending() {
        check_can_delay(metadata, request)?;
        return Err(Rejection::RetryAfterCompletion);
    }
    let action = match request.version {
        TransactionVersion::V1 => validate_v1(metadata, request)?,
        TransactionVersion::V2 => validate_v2(metadata, request)?,
    };
    if action == EndAction::AlreadyComplete {
        return Ok(metadata.producer);
    }
    let next_id = match request.version {
        TransactionVersion::V1 => None,
        TransactionVersion::V2 => next_id(shard, metadata)?,
    };
    let prepared = metadata.prepared(request.outcome, request.version, next_id, turn.now.wall);
    let producer = prepared.producer_after_completion();
    match request.outcome {
        TransactionResult::Commit => shard.metrics.transactions_committed.increment(),
        TransactionResult::Abort => {
            shard.metrics.transactions_aborted.of(AbortCause::Client).increment()
        }
    }
    markers::prepare(shard, turn, &request.id, prepared);
    Ok(producer)
}

/// Aborts an ongoing transaction on the coordinator's initiative, which fences its producer.
pub(super) fn abort(
    shard: &mut TransactionShard,
    turn: &mut TransactionTurn<'_>,
    id: &TransactionalId,
    cause: AbortCause,
) -> Result<(), TransactionError> {
    let metadata = &turn.hard().lookup(id.as_str()).ok_or(TransactionError::NotFound)?;
    let now = turn.now.wall;
    let prepared = match cluster_version(turn) {
        TransactionVersion::V1 if !metadata.is_kept() => metadata.fenced(now),
        // Kafka lets the epoch overflow here, and could then return that epoch to a retrying
        // producer.
        TransactionVersion::V1 | TransactionVersion::V2 => {
            let next_id = next_id(shard, metadata)?;
            metadata.prepared(TransactionResult::Abort, TransactionVersion::V2, next_id, now)
        }
    };
    shard.metrics.transactions_aborted.of(cause).increment();
    markers::prepare(shard, turn, id, prepared);
    Ok(())
}

/// Allocates a new producer id if the current one has exhausted its epochs.
fn next_id(
    shard: &TransactionShard,
    metadata: &Transaction,
) -> Result<Option<ProducerId>, TransactionError> {
    metadata.is_exhausted().then(|| shard.new_producer_id()).transpose()
}

/// Only a request that can succeed later may wait for completion: a retry of the request that
/// prepared the transaction, or a request for the next transaction.
fn check_can_delay(metadata: &Transaction, request: &End) -> Result<(), TransactionError> {
    let repeats = request.version == TransactionVersion::V2
        && [metadata.producer, metadata.producer_after_completion()].into_iter().any(|bumped| {
            request.producer.id == bumped.id && is_previous_epoch(request.producer, bumped)
        });
    if repeats {
        Ok(())
    } else {
        check_producer(metadata.producer_after_completion(), request.producer)
    }
}

fn validate_v1(metadata: &Transaction, request: &End) -> Result<EndAction, TransactionError> {
    check_client(metadata, request.producer)?;
    match metadata.state {
        TransactionState::Ongoing => Ok(EndAction::Prepare),
        _ => validate_retry(metadata, request),
    }
}

fn validate_v2(metadata: &Transaction, request: &End) -> Result<EndAction, TransactionError> {
    use TransactionState as S;
    let is_complete = matches!(metadata.state, S::CompleteCommit | S::CompleteAbort);
    if is_complete && is_retry(metadata, request.producer) {
        return validate_retry(metadata, request);
    }
    check_client(metadata, request.producer)?;
    match (metadata.state, request.outcome) {
        (S::Ongoing, _) => Ok(EndAction::Prepare),
        (S::Empty | S::CompleteCommit | S::CompleteAbort, TransactionResult::Abort) => {
            Ok(EndAction::Prepare)
        }
        _ => Err(TransactionError::InvalidState),
    }
}

/// A retry must ask for the outcome with which the transaction has completed.
fn validate_retry(metadata: &Transaction, request: &End) -> Result<EndAction, TransactionError> {
    match (metadata.state, request.outcome) {
        (TransactionState::CompleteCommit, TransactionResult::Commit)
        | (TransactionState::CompleteAbort, TransactionResult::Abort) => {
            Ok(EndAction::AlreadyComplete)
        }
        _ => Err(TransactionError::InvalidState),
    }
}

/// True if the request carries the epoch from before the last bump.
fn is_retry(metadata: &Transaction, requester: ProducerIdAndEpoch) -> bool {
    let had_last_epoch = requester.id == metadata.previous_id
        && requester.epoch.get() == i16::MAX - 1
        && metadata.producer.epoch.get() == 0;
    had_last_epoch
        || requester.id == metadata.producer.id && is_previous_epoch(requester, metadata.producer)
}

fn is_previous_epoch(requester: ProducerIdAndEpoch, current: ProducerIdAndEpoch) -> bool {
    i32::from(requester.epoch.get()) + 1 == i32::from(current.epoch.get())
}
