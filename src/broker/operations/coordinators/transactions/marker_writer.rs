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
use highwater_coordinator::runtime::{CallError, ShardRef};
use highwater_coordinator::transactions::{TransactionCommand, TransactionEffect, WriteMarkers};
use highwater_env::{self as env, Backoff};
use parking_lot::Mutex;

use crate::coordinators::Coordinators;

const RETRY_BACKOFF: Backoff = Backoff::new(Duration::from_millis(50), Duration::from_secs(10));

/// The transactional ids whose markers are being written, each with the latest request that arrived
/// in the meantime. Its size is bounded by the transactions that the coordinator is completing.
#[derive(Debug, Default)]
pub(crate) struct MarkerWriter(Mutex<HashMap<TransactionalId, Option<Request>>>);

#[derive(Clone, Debug)]
struct Request {
    shard: ShardRef,
    markers: WriteMarkers,
}

impl MarkerWriter {
    /// Registers a request. Returns true if the caller must start it, or false if it is queued
    /// after the one in progress.
    fn enqueue(&self, request: &Request) -> bool {
        let mut in_progress = self.0.lock();
        let Some(queued) = in_progress.get_mut(&request.markers.id) else {
            in_progress.insert(request.markers.id.clone(), None);
            return true;
        };
        // A shard that has left may emit its request after its successor on this broker.
        if queued.as_ref().is_none_or(|queued| queued.shard.epoch <= request.shard.epoch) {
            *queued = Some(request.clone());
        }
        false
    }

    /// Completes the request in progress for `id`, and returns the queued one, if any.
    fn complete(&self, id: &TransactionalId) -> Option<Request> {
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
        shard: ShardRef,
        effect: TransactionEffect,
    ) {
        let TransactionEffect::WriteMarkers(markers) = effect;
        let request = Request { shard, markers };
        if self.marker_writer.enqueue(&request) {
            // Detached: the task ends when all markers are written, or the shard is gone.
            drop(env::spawn(self.write_queued_markers(request)));
        }
    }

    async fn write_queued_markers(self: Arc<Self>, first: Request) {
        let id = first.markers.id.clone();
        let mut next = Some(first);
        while let Some(Request { shard, markers }) = next {
            if self.send_markers(shard, &markers).await.is_some() {
                self.report_written(shard, markers).await;
            }
            next = self.marker_writer.complete(&id);
        }
    }

    async fn report_written(&self, shard: ShardRef, request: WriteMarkers) {
        let mut backoff = RETRY_BACKOFF;
        loop {
            let WriteMarkers { id, effect_id, partitions, .. } = request.clone();
            let written = TransactionCommand::MarkersWritten { id, effect_id, partitions };
            match self.transactions.call_in(shard, written).await {
                // A shard that was unloaded in the meantime repeats the request when it is
                // reloaded.
                Ok(_) | Err(CallError::GivenUp) => return,
                Err(CallError::NotAvailable | CallError::Overloaded | CallError::NoMemory) => {}
            }
            tokio::select! {
                () = backoff.wait(&*self.env.clock) => {}
                () = self.shutdown.requested() => return,
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use highwater_types::TransactionResult::{Abort, Commit};
    use highwater_types::{
        LeaderEpoch, PartitionIndex, ProducerIdAndEpoch, TransactionResult, TransactionVersion,
        Uuid,
    };

    use super::*;

    fn request(epoch: i32, outcome: TransactionResult) -> Request {
        let markers = WriteMarkers {
            id: TransactionalId::new("t"),
            effect_id: Uuid::from_bytes([1; 16]),
            producer: ProducerIdAndEpoch::NONE,
            outcome,
            version: TransactionVersion::V1,
            partitions: Vec::new(),
        };
        let shard = ShardRef { index: PartitionIndex::new(0), epoch: LeaderEpoch::new(epoch) };
        Request { shard, markers }
    }

    #[test]
    fn an_id_has_one_write_in_progress_and_queues_the_latest_request_of_the_latest_shard() {
        let writer = MarkerWriter::default();
        let id = TransactionalId::new("t");
        assert!(writer.enqueue(&request(1, Commit)));
        assert!(!writer.enqueue(&request(3, Commit)));
        assert!(!writer.enqueue(&request(3, Abort)));
        assert!(!writer.enqueue(&request(1, Commit)));
        assert_eq!(writer.complete(&id).map(|next| next.markers.outcome), Some(Abort));
        assert!(writer.complete(&id).is_none());
        assert!(writer.0.lock().is_empty(), "no entry remains");
        assert!(writer.enqueue(&request(3, Commit)));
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
