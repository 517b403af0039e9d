//! Adds and verifies the partitions of a transaction (AddPartitionsToTxn, AddOffsetsToTxn, and the
//! first write to a partition), and tracks which incarnation of each topic it wrote to.
//!
//! Transaction records name topics but not their ids. If a topic is deleted and created again while
//! a transaction is open, the new topic gets a marker only in partitions that the producer has
//! added or verified since. This is soft state: a reload binds each transaction to the topics that
//! exist at that time.

use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::fmt;
use std::sync::Arc;

use highwater_metadata::Image;
use highwater_types::{ProducerIdAndEpoch, TopicId, TopicName, TopicPartition};

use super::{
    Partitions, Rejection, Transaction, TransactionError, TransactionShard, TransactionState,
    TransactionTurn, markers, write,
};
use crate::TransactionalId;

/// The most bytes that a transaction's partitions may take in a record: Kafka's record size limit
/// for `__transaction_state` less the other fields. A record that the log rejected would force a
/// reload of the shard.
const RECORD_BYTES_MAX: usize = 1_000_000;

/// The size of a topic in a record, excluding its name.
const TOPIC_OVERHEAD: usize = 16;

/// Adds partitions to a transaction. The first partition starts the transaction.
pub(super) fn add(
    shard: &mut TransactionShard,
    turn: &mut TransactionTurn<'_>,
    request: &Partitions,
) -> Result<(), Rejection> {
    let metadata =
        turn.hard().lookup(request.id.as_str()).ok_or_else(|| unknown_id_error(&request.id))?;
    check_not_kept(&metadata, request.producer)?;
    check_producer(metadata.producer_after_completion(), request.producer)?;
    if metadata.state.is_ending() {
        return Err(Rejection::RetryAfterCompletion);
    }
    let is_open = metadata.state == TransactionState::Ongoing;
    if is_open && request.partitions.iter().all(|partition| metadata.contains(partition)) {
        shard.topic_ids.bind(turn.image, &request.id, &metadata.partitions, &request.partitions);
        return Ok(());
    }
    let next = metadata.with_partitions(&request.partitions, request.version, turn.now.wall);
    if bytes_of(&next.partitions) > RECORD_BYTES_MAX {
        return Err(TransactionError::InvalidRequest.into());
    }
    shard.topic_ids.bind(turn.image, &request.id, &metadata.partitions, &request.partitions);
    write(turn, &request.id, next);
    if !is_open {
        markers::start_timeout(turn, &request.id);
    }
    Ok(())
}

/// Checks which partitions are part of the ongoing transaction (KIP-890, part 1).
pub(super) fn verify(
    shard: &mut TransactionShard,
    turn: &TransactionTurn<'_>,
    request: &Partitions,
) -> Vec<Result<(), TransactionError>> {
    let metadata = turn.hard().lookup(request.id.as_str());
    let metadata = metadata.as_ref().ok_or_else(|| unknown_id_error(&request.id));
    let metadata = metadata.and_then(|metadata| check_open(metadata, request.producer));
    if let Ok(open) = metadata
        && open.state == TransactionState::Ongoing
    {
        let verified = request.partitions.iter().filter(|partition| open.contains(partition));
        shard.topic_ids.bind(turn.image, &request.id, &open.partitions, verified);
    }
    let result_of = |partition| match metadata {
        Ok(metadata) if metadata.contains(partition) => Ok(()),
        Ok(_) => Err(TransactionError::Abortable),
        Err(error) => Err(error),
    };
    request.partitions.iter().map(result_of).collect()
}

fn unknown_id_error(id: &TransactionalId) -> TransactionError {
    match id.as_str() {
        "" => TransactionError::InvalidRequest,
        _ => TransactionError::InvalidProducerIdMapping,
    }
}

/// A write to a prepared transaction is too late. It is not delayed, because transaction version 1
/// does not reveal whether it is meant for the next transaction.
fn check_open(
    metadata: &Transaction,
    producer: ProducerIdAndEpoch,
) -> Result<&Transaction, TransactionError> {
    check_not_kept(metadata, producer)?;
    check_producer(metadata.producer, producer)?;
    match metadata.state.is_ending() {
        true => Err(TransactionError::ConcurrentTransactions),
        false => Ok(metadata),
    }
}

/// Nobody may add to a kept transaction, because its outcome may have been decided already.
fn check_not_kept(
    metadata: &Transaction,
    producer: ProducerIdAndEpoch,
) -> Result<(), TransactionError> {
    match metadata.is_kept() {
        true => check_client(metadata, producer).and(Err(TransactionError::InvalidState)),
        false => Ok(()),
    }
}

/// Like [`check_producer`]. The writer of a kept transaction is fenced, whichever id its successor
/// has.
pub(super) fn check_client(
    metadata: &Transaction,
    producer: ProducerIdAndEpoch,
) -> Result<(), TransactionError> {
    if metadata.is_kept() && producer == metadata.producer {
        return Err(TransactionError::ProducerFenced);
    }
    check_producer(metadata.client(), producer)
}

/// Checks that the request comes from the current producer of the transactional id.
pub(super) fn check_producer(
    expected: ProducerIdAndEpoch,
    producer: ProducerIdAndEpoch,
) -> Result<(), TransactionError> {
    if expected.id != producer.id {
        return Err(TransactionError::InvalidProducerIdMapping);
    }
    if expected.epoch != producer.epoch {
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

/// The topic ids of the open transactions of a shard.
pub(super) struct TopicIds {
    by_transaction: HashMap<TransactionalId, Bindings>,
    /// True while every transactional write is verified with the coordinator first.
    pub(super) writes_are_verified: Arc<dyn Fn() -> bool + Send + Sync>,
}

#[derive(Debug, Default)]
struct Bindings {
    /// Zero for a topic that did not exist.
    topics: BTreeMap<TopicName, TopicId>,
    /// Partitions that were added for an earlier topic than the one in `topics`.
    deleted: BTreeSet<TopicPartition>,
}

impl TopicIds {
    /// Records the topic ids for a write to `used`, in a transaction that already has the
    /// partitions `existing`.
    pub(super) fn bind<'a>(
        &mut self,
        image: &Image,
        id: &TransactionalId,
        existing: &[TopicPartition],
        used: impl IntoIterator<Item = &'a TopicPartition>,
    ) {
        let bindings = self.by_transaction.entry(id.clone()).or_default();
        for partition in used {
            let topic = &partition.topic;
            let current = id_of(image, topic);
            if bindings.topics.insert(topic.clone(), current).is_some_and(|old| old != current) {
                bindings
                    .deleted
                    .extend(existing.iter().filter(|partition| partition.topic == *topic).cloned());
            }
            bindings.deleted.remove(partition);
        }
    }

    /// Removes from an ending transaction the partitions whose topic was deleted after they were
    /// added.
    pub(super) fn drop_deleted(
        &mut self,
        image: &Image,
        id: &TransactionalId,
        ending: &mut Transaction,
    ) {
        let Some(Bindings { topics, deleted }) = self.by_transaction.remove(id) else { return };
        let is_deleted = |partition: &TopicPartition| {
            let topic = &partition.topic;
            deleted.contains(partition)
                || topics.get(topic).is_some_and(|id| *id != id_of(image, topic))
        };
        // An unverified write may have opened the transaction in the new topic, which needs its
        // marker.
        if ending.partitions.iter().any(is_deleted) && (self.writes_are_verified)() {
            let kept = ending.partitions.iter().filter(|partition| !is_deleted(partition));
            ending.partitions = kept.cloned().collect();
        }
    }
}

fn id_of(image: &Image, topic: &TopicName) -> TopicId {
    image.topic(topic.as_str()).map_or(TopicId::ZERO, |topic| topic.id)
}

impl Default for TopicIds {
    fn default() -> Self {
        Self { by_transaction: HashMap::new(), writes_are_verified: Arc::new(|| true) }
    }
}

impl fmt::Debug for TopicIds {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.by_transaction.fmt(f)
    }
}
