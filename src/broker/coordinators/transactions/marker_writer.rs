//! Writes the transaction markers that the transaction coordinator requests, retrying until every
//! partition has one (Kafka's `TransactionMarkerChannelManager`). `marker_requests` sends them to
//! the leaders, and `markers` appends them.
//!
//! Each ending transaction has its own task, so that none waits for another's partitions. A
//! transactional id has only one task at a time. A shard that is reloaded repeats a request that
//! may still be in progress, and a late marker of transaction version 1 would end the producer's
//! next transaction. The repeated request therefore waits for the first, whose completion the shard
//! now ignores, so no new transaction can begin in between.

use std::collections::HashMap;
use std::sync::Arc;
use std::time::Duration;

use highwater_coordinator::TransactionalId;
use highwater_coordinator::runtime::CallError;
use highwater_coordinator::transactions::{TransactionCommand, TransactionEffect, WriteMarkers};
use highwater_env::{self as env, Backoff};
use highwater_types::PartitionIndex;
use parking_lot::Mutex;

use crate::coordinators::Coordinators;

const RETRY_BACKOFF: Backoff = Backoff::new(Duration::from_millis(50), Duration::from_secs(10));

/// The transactional ids whose markers are being written, each with the latest request that arrived
/// in the meantime. Its size is bounded by the transactions that the coordinator is completing.
#[derive(Debug, Default)]
pub(crate) struct MarkerWriter(Mutex<HashMap<TransactionalId, Option<WriteMarkers>>>);

impl MarkerWriter {
    /// Registers a request. Returns true if the caller must start it, or false if it is queued
    /// after the one in progress.
    fn enqueue(&self, request: &WriteMarkers) -> bool {
        let mut in_progress = self.0.lock();
        if let Some(queued) = in_progress.get_mut(&request.id) {
            *queued = Some(request.clone());
            return false;
        }
        in_progress.insert(request.id.clone(), None);
        true
    }

    /// Completes the request in progress for `id`, and returns the queued one, if any.
    fn complete(&self, id: &TransactionalId) -> Option<WriteMarkers> {
        let mut in_progress = self.0.lock();
        let next = in_progress.get_mut(id).and_then(Option::take);
        if next.is_none() {
            in_progress.remove(id);
        }
        next
    }
}

impl Coordinators {
    /// Runs an effect of a transaction shard: writes the markers of a transaction.
    pub(crate) fn run_transaction_effect(
        self: Arc<Self>,
        shard: PartitionIndex,
        effect: TransactionEffect,
    ) {
        let TransactionEffect::WriteMarkers(request) = effect;
        if self.marker_writer.enqueue(&request) {
            // Detached: the task ends when all markers are written or the broker shuts down.
            drop(env::spawn(async move { self.write_queued_markers(shard, request).await }));
        }
    }

    async fn write_queued_markers(self: Arc<Self>, shard: PartitionIndex, request: WriteMarkers) {
        let id = request.id.clone();
        self.write_markers_with_retry(shard, request).await;
        while let Some(next) = self.marker_writer.complete(&id) {
            self.write_markers_with_retry(shard, next).await;
        }
    }

    /// Writes the markers, retrying until all are done, then notifies the coordinator.
    async fn write_markers_with_retry(
        self: &Arc<Self>,
        shard: PartitionIndex,
        request: WriteMarkers,
    ) {
        if self.send_markers(shard, &request).await.is_some() {
            self.report_written(shard, request).await;
        }
    }

    async fn report_written(&self, shard: PartitionIndex, request: WriteMarkers) {
        let mut backoff = RETRY_BACKOFF;
        loop {
            let WriteMarkers { id, errand, partitions, .. } = request.clone();
            let written = TransactionCommand::MarkersWritten { id, errand, partitions };
            match self.transactions.call(shard, written.into()).await {
                // A shard that was unloaded in the meantime repeats the request when it is
                // reloaded.
                Ok(_) | Err(CallError::GivenUp) => return,
                Err(CallError::NotAvailable | CallError::Overloaded | CallError::NoMemory) => {}
            }
            if !self.back_off(&mut backoff).await {
                return;
            }
        }
    }

    /// Waits before the next attempt. Returns false if the broker is shutting down.
    async fn back_off(&self, backoff: &mut Backoff) -> bool {
        tokio::select! {
            () = backoff.wait(&*self.env.clock) => true,
            () = self.shutdown.requested() => false,
        }
    }
}

#[cfg(test)]
mod tests {
    use highwater_types::{ProducerIdAndEpoch, TransactionResult, TransactionVersion, Uuid};

    use super::*;

    fn write_markers() -> WriteMarkers {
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
    fn an_id_has_one_write_in_progress_and_queues_only_the_latest_request() {
        let writer = MarkerWriter::default();
        let id = write_markers().id;
        assert!(writer.enqueue(&write_markers()));
        assert!(!writer.enqueue(&write_markers()));
        assert!(
            !writer.enqueue(&WriteMarkers { outcome: TransactionResult::Abort, ..write_markers() })
        );
        assert_eq!(writer.complete(&id).map(|next| next.outcome), Some(TransactionResult::Abort));
        assert!(writer.complete(&id).is_none());
        assert!(writer.0.lock().is_empty(), "no entry remains");
        assert!(writer.enqueue(&write_markers()));
    }

    #[test]
    fn the_backoff_doubles_up_to_its_maximum() {
        let mut backoff = RETRY_BACKOFF;
        let mut next = || {
            let delay = backoff.delay();
            backoff.double();
            delay
        };
        let first: Vec<_> = (0..3).map(|_| next().as_millis()).collect();
        assert_eq!(first, [50, 100, 200]);
        assert_eq!((0..100).map(|_| next()).max(), Some(Duration::from_secs(10)));
    }
}
