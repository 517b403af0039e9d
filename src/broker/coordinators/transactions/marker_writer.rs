//! Writes the transaction markers that the transaction coordinator requests, retrying until every
//! partition has one (Kafka's `TransactionMarkerChannelManager`, without the network). The appends
//! themselves are in `markers`.
//!
//! Each ending transaction has its own task, so that none waits for another's partitions. A
//! transactional id has only one task at a time. A shard that is reloaded repeats a request that
//! may still be in progress, and a late marker of transaction version 1 would end the producer's
//! next transaction. The repeated request therefore waits for the first, whose completion the shard
//! now ignores, so no new transaction can begin in between.

use std::collections::HashMap;
use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;

use super::markers::MarkError;
use crate::broker::coordinators::Coordinators;
use crate::coordinator::TransactionalId;
use crate::coordinator::runtime::CallError;
use crate::coordinator::transactions::{TransactionCommand, TransactionEffect, WriteMarkers};
use crate::env;
use crate::types::{PartitionIndex, TopicName, TopicPartition, TransactionMarker};

/// The initial retry backoff, which doubles after each attempt.
const RETRY_AFTER_MIN: Duration = Duration::from_millis(50);

/// The maximum retry backoff.
const RETRY_AFTER_MAX: Duration = Duration::from_secs(10);

/// The transactional ids whose markers are being written, each with the latest request that arrived
/// in the meantime. Its size is bounded by the transactions that the coordinator is completing.
#[derive(Debug, Default)]
pub(in crate::broker) struct Errands(Mutex<HashMap<TransactionalId, Option<WriteMarkers>>>);

impl Errands {
    /// Registers a request. Returns true if the caller must start it, or false if it is queued
    /// after the one in progress.
    fn take_on(&self, asked: &WriteMarkers) -> bool {
        let mut errands = self.0.lock();
        if let Some(under_way) = errands.get_mut(&asked.id) {
            *under_way = Some(asked.clone());
            return false;
        }
        errands.insert(asked.id.clone(), None);
        true
    }

    /// Completes the request in progress for `id`, and returns the queued one, if any.
    fn done(&self, id: &TransactionalId) -> Option<WriteMarkers> {
        let mut errands = self.0.lock();
        let next = errands.get_mut(id).and_then(Option::take);
        if next.is_none() {
            errands.remove(id);
        }
        next
    }
}

impl Coordinators {
    /// Runs an effect of a transaction shard: writes the markers of a transaction.
    pub(in crate::broker) fn run_transaction_errand(
        self: Arc<Self>,
        shard: PartitionIndex,
        errand: TransactionEffect,
    ) {
        let TransactionEffect::WriteMarkers(asked) = errand;
        if self.marker_writer.take_on(&asked) {
            // Detached: the task ends when all markers are written or the broker shuts down.
            drop(env::spawn(async move { self.end_transactions(shard, asked).await }));
        }
    }

    async fn end_transactions(self: Arc<Self>, shard: PartitionIndex, asked: WriteMarkers) {
        let id = asked.id.clone();
        self.end_transaction(shard, asked).await;
        while let Some(next) = self.marker_writer.done(&id) {
            self.end_transaction(shard, next).await;
        }
    }

    /// Writes the markers, retrying until all are done, then notifies the coordinator.
    async fn end_transaction(self: &Arc<Self>, shard: PartitionIndex, asked: WriteMarkers) {
        let marker = TransactionMarker {
            producer: asked.producer,
            outcome: asked.outcome,
            coordinator_epoch: self.coordinator_epoch(shard),
            version: asked.version,
        };
        let mut pauses = Pauses::default();
        let mut left = asked.partitions.clone();
        let orphaned = self.partitions.orphaned_transactions.take(asked.producer.id);
        left.retain(|partition| !orphaned.contains(partition));
        let topic_id =
            |name: &TopicName| self.metadata.image().topic(name.as_str()).map(|it| it.id);
        let topics: HashMap<_, _> =
            left.iter().map(|it| (it.topic.clone(), topic_id(&it.topic))).collect();
        while !left.is_empty() {
            let verdicts = self.write_markers(&marker, &left).await;
            left = left_over(&asked.id, left, verdicts, &pauses);
            if !left.is_empty() && !self.pause(&mut pauses).await {
                return;
            }
            // A retry must not reach a later topic of the same name.
            left.retain(|it| topics.get(&it.topic) == Some(&topic_id(&it.topic)));
        }
        // Discard the entries of topics that were deleted in the meantime.
        self.partitions.orphaned_transactions.take(asked.producer.id);
        self.report_written(shard, asked).await;
    }

    async fn report_written(&self, shard: PartitionIndex, asked: WriteMarkers) {
        let mut pauses = Pauses::default();
        loop {
            let WriteMarkers { id, errand, partitions, .. } = asked.clone();
            let written = TransactionCommand::MarkersWritten { id, errand, partitions };
            match self.transactions.call(shard, written).await {
                // A shard that was unloaded in the meantime repeats the request when it is
                // reloaded.
                Ok(_) | Err(CallError::GivenUp) => return,
                Err(CallError::NotAvailable | CallError::Overloaded | CallError::NoMemory) => {}
            }
            if !self.pause(&mut pauses).await {
                return;
            }
        }
    }

    /// Waits before the next attempt. Returns false if the broker is shutting down.
    async fn pause(&self, pauses: &mut Pauses) -> bool {
        tokio::select! {
            () = self.env.clock.sleep(pauses.next()) => true,
            () = self.shutdown.requested() => false,
        }
    }

    /// Returns the coordinator epoch, which is the leader epoch of the shard's partition.
    fn coordinator_epoch(&self, shard: PartitionIndex) -> i32 {
        let image = self.metadata.image();
        let topic = image.topic(super::TRANSACTION_STATE);
        let partition = topic.and_then(|topic| topic.partition(shard));
        partition.map_or(-1, |partition| partition.leader_epoch.get())
    }
}

/// Exponential backoff.
#[derive(Debug, Default)]
struct Pauses {
    taken: u32,
}

impl Pauses {
    fn next(&mut self) -> Duration {
        let pause = RETRY_AFTER_MIN.saturating_mul(1 << self.taken.min(16)).min(RETRY_AFTER_MAX);
        self.taken += 1;
        pause
    }
}

/// Returns the partitions in which writing the marker must be retried.
fn left_over(
    id: &TransactionalId,
    asked: Vec<TopicPartition>,
    verdicts: Vec<Result<(), MarkError>>,
    pauses: &Pauses,
) -> Vec<TopicPartition> {
    let mut left = Vec::new();
    for (partition, verdict) in asked.into_iter().zip(verdicts) {
        let Err(error) = verdict else { continue };
        if error.is_final() {
            if !matches!(error, MarkError::Gone) {
                tracing::warn!(id = id.as_str(), %partition, %error, "the partition rejected a transaction marker; not retrying");
            }
            continue;
        }
        // Log only the first attempt of each transaction, because a failed disk stays offline.
        if pauses.taken == 0 {
            tracing::warn!(id = id.as_str(), %partition, %error, "failed to write a transaction marker; retrying");
        }
        left.push(partition);
    }
    left
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::types::{ProducerIdAndEpoch, TransactionResult, TransactionVersion, Uuid};

    fn errand() -> WriteMarkers {
        WriteMarkers {
            id: TransactionalId::new("t"),
            errand: Uuid::from_bytes([1; 16]),
            producer: ProducerIdAndEpoch::NONE,
            outcome: TransactionResult::Commit,
            version: TransactionVersion::V1,
            partitions: Vec::new(),
        }
    }

    #[test]
    fn an_id_has_one_errand_at_a_time_and_the_newest_that_waits() {
        let errands = Errands::default();
        let id = errand().id;
        assert!(errands.take_on(&errand()));
        assert!(!errands.take_on(&errand()));
        assert!(!errands.take_on(&WriteMarkers { outcome: TransactionResult::Abort, ..errand() }));
        assert_eq!(errands.done(&id).map(|next| next.outcome), Some(TransactionResult::Abort));
        assert!(errands.done(&id).is_none());
        assert!(errands.0.lock().is_empty(), "no entry remains");
        assert!(errands.take_on(&errand()));
    }

    #[test]
    fn pauses_grow_up_to_a_bound() {
        let mut pauses = Pauses::default();
        let first: Vec<_> = (0..3).map(|_| pauses.next().as_millis()).collect();
        assert_eq!(first, [50, 100, 200]);
        assert_eq!((0..100).map(|_| pauses.next()).max(), Some(RETRY_AFTER_MAX));
    }
}
