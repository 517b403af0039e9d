//! Adds and verifies the partitions of a transaction (AddPartitionsToTxn, AddOffsetsToTxn, and the
//! first write to a partition).

use super::{
    Partitions, Refusal, Transaction, TransactionError, TransactionState, TransactionTurn,
    Transactions, markers, write,
};
use crate::coordinator::TransactionalId;
use crate::types::{ProducerIdAndEpoch, TopicPartition};

/// The most bytes that a transaction's partitions may take in a record: Kafka's record size limit
/// for `__transaction_state` less the other fields. A record that the log rejected would force a
/// reload of the shard.
const RECORD_BYTES_MAX: usize = 1_000_000;

/// The size of a topic in a record, excluding its name.
const TOPIC_OVERHEAD: usize = 16;

/// Adds partitions to a transaction. The first partition starts the transaction.
pub(super) fn add(
    shard: &mut Transactions,
    turn: &mut TransactionTurn<'_>,
    asked: &Partitions,
) -> Result<(), Refusal> {
    let known = turn.hard().lookup(asked.id.as_str()).ok_or_else(|| unknown(&asked.id))?;
    check_producer(known.settled(), asked.producer)?;
    if known.state.is_ending() {
        return Err(Refusal::UntilEnded);
    }
    let is_open = known.state == TransactionState::Ongoing;
    if is_open && asked.partitions.iter().all(|partition| known.contains(partition)) {
        shard.topic_ids.bind(turn.image, &asked.id, &known.partitions, &asked.partitions);
        return Ok(());
    }
    let next = known.with_partitions(&asked.partitions, asked.version, turn.now.wall);
    if bytes_of(&next.partitions) > RECORD_BYTES_MAX {
        return Err(TransactionError::InvalidRequest.into());
    }
    shard.topic_ids.bind(turn.image, &asked.id, &known.partitions, &asked.partitions);
    write(turn, &asked.id, next);
    if !is_open {
        markers::watch(turn, &asked.id);
    }
    Ok(())
}

/// Checks which partitions are part of the ongoing transaction (KIP-890, part 1).
pub(super) fn verify(
    shard: &mut Transactions,
    turn: &TransactionTurn<'_>,
    asked: &Partitions,
) -> Vec<Result<(), TransactionError>> {
    let known = turn.hard().lookup(asked.id.as_str());
    let known = known.as_ref().ok_or_else(|| unknown(&asked.id));
    let known = known.and_then(|known| check_open(known, asked.producer));
    if let Ok(open) = known
        && open.state == TransactionState::Ongoing
    {
        let verified = asked.partitions.iter().filter(|partition| open.contains(partition));
        shard.topic_ids.bind(turn.image, &asked.id, &open.partitions, verified);
    }
    let verdict = |partition| match known {
        Ok(known) if known.contains(partition) => Ok(()),
        Ok(_) => Err(TransactionError::Abortable),
        Err(error) => Err(error),
    };
    asked.partitions.iter().map(verdict).collect()
}

/// The error for an unknown transactional id.
fn unknown(id: &TransactionalId) -> TransactionError {
    match id.as_str() {
        "" => TransactionError::InvalidRequest,
        _ => TransactionError::InvalidProducerIdMapping,
    }
}

/// A write to a prepared transaction is too late. It is not delayed, because transaction version 1
/// does not reveal whether it is meant for the next transaction.
fn check_open(
    known: &Transaction,
    producer: ProducerIdAndEpoch,
) -> Result<&Transaction, TransactionError> {
    check_producer(known.producer, producer)?;
    match known.state.is_ending() {
        true => Err(TransactionError::ConcurrentTransactions),
        false => Ok(known),
    }
}

/// Checks that the request comes from the current producer of the transactional id.
pub(super) fn check_producer(
    known: ProducerIdAndEpoch,
    asking: ProducerIdAndEpoch,
) -> Result<(), TransactionError> {
    if known.id != asking.id {
        return Err(TransactionError::InvalidProducerIdMapping);
    }
    if known.epoch != asking.epoch {
        return Err(TransactionError::ProducerFenced);
    }
    Ok(())
}

fn bytes_of(partitions: &[TopicPartition]) -> usize {
    let topics = partitions.chunk_by(|a, b| a.topic == b.topic);
    topics
        .map(|of_topic| {
            TOPIC_OVERHEAD + of_topic[0].topic.as_str().len() + of_topic.len() * size_of::<i32>()
        })
        .sum()
}
