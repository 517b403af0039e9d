//! Writes the transaction markers that the transaction coordinator requests, retrying until every
//! partition has one (Kafka's `TransactionMarkerChannelManager`). `markers` appends them.
//!
//! Each ending transaction has its own task, so that none waits for another's partitions. A marker
//! is given up only if the topic's id has left this broker's image, or if the partition has seen a
//! newer producer or coordinator.
//!
//! A late marker of transaction version 1 would end the producer's next transaction, so no attempt
//! may be appended after the one that succeeds:
//!
//! - A transactional id has only one task at a time. A shard that is reloaded repeats a request
//!   that may still be in progress. The repeated request waits for the first, whose completion the
//!   shard now ignores, so no new transaction can begin in between.
//! - Attempts at one leader start in order, and append before the next one starts.
//! - An attempt names the partition's leader epoch, so it fails if the partition has moved away and
//!   back in the meantime.
//! - A new coordinator repeats the markers with a higher coordinator epoch, which fences those of
//!   its predecessor. That is the leader epoch in which the shard was loaded, never a later one.

use std::collections::HashMap;
use std::sync::Arc;
use std::time::Duration;

use highwater_broker_partitions::internal_topics::TRANSACTION_STATE;
use highwater_broker_partitions::partition::PartitionAppendError;
use highwater_broker_peers::peer_requests;
use highwater_broker_peers::router::PartitionRef;
use highwater_coordinator::TransactionalId;
use highwater_coordinator::runtime::{CallError, ShardRef};
use highwater_coordinator::transactions::{TransactionCommand, TransactionEffect, WriteMarkers};
use highwater_env::{self as env, Backoff, Mistake, Step};
use highwater_metadata::Image;
use highwater_observe::warn;
use highwater_types::wire::wire_structs;
use highwater_types::{
    LeaderEpoch, PartitionIndex, ProducerEpoch, ProducerId, ProducerIdAndEpoch, TopicId,
    TransactionMarker, TransactionResult, TransactionVersion,
};
use parking_lot::Mutex;

use super::markers::{MarkerTarget, WriteMarkerError};
use crate::coordinators::Coordinators;

const REPORT_BACKOFF: Backoff = Backoff::new(Duration::from_millis(50), Duration::from_secs(10));

/// The backoff doubles up to the maximum. A change of the metadata cuts it short.
const RETRY_BACKOFF: Backoff = Backoff::new(Duration::from_millis(10), Duration::from_secs(1));
/// A failover or a reassignment takes less than this, and is not worth a warning.
const DELAY_WARNING: Duration = Duration::from_secs(30);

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
        let mut backoff = REPORT_BACKOFF;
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

wire_structs! {
    /// The marker of one transaction, for the partitions of one leader.
    struct AppendMarkers {
        producer_id: ProducerId,
        producer_epoch: ProducerEpoch,
        is_commit: bool,
        is_version_2: bool,
        coordinator_epoch: i32,
        partitions: Vec<MarkedPartition>,
    }

    struct MarkedPartition {
        topic: TopicId,
        index: PartitionIndex,
        leader_epoch: LeaderEpoch,
    }

    struct MarkerOutcome {
        /// The marker is durable, or a newer producer or coordinator has made it obsolete.
        is_done: bool,
        /// Not set if the partition has left the broker.
        error: Option<String>,
    }
}

peer_requests! {
    /// One for each partition, in order.
    0 AppendMarkers -> Vec<MarkerOutcome>;
}

/// Why a partition still needs its marker.
enum Delay {
    /// The leader is changing, or cannot be reached.
    Leadership(String),
    /// The leader has failed to write it.
    Failure(String),
}

impl Coordinators {
    /// Returns once no partition needs the marker, or `None` if the shard has left or the broker is
    /// shutting down.
    async fn send_markers(&self, shard: ShardRef, request: &WriteMarkers) -> Option<()> {
        let clock = self.router.clock();
        let warn_at = clock.monotonic() + DELAY_WARNING;
        let mut changes = self.router.metadata_changes();
        let mut backoff = RETRY_BACKOFF;
        let mut has_warned = false;
        let mut remaining = self.resolve(request);
        loop {
            changes.mark_unchanged();
            let epoch = self.coordinator_epoch(shard)?;
            let delay = self.attempt(epoch, request, &mut remaining).await;
            if remaining.is_empty() {
                // Discard the entries of topics that were deleted in the meantime.
                self.partitions.orphaned_transactions.take(request.producer.id);
                return Some(());
            }
            let error = match delay {
                Some(Delay::Failure(error)) => Some(error),
                Some(Delay::Leadership(error)) if clock.monotonic() >= warn_at => Some(error),
                Some(Delay::Leadership(_)) | None => None,
            };
            // Only once, because a failed disk stays offline.
            if !has_warned && let Some(error) = error {
                has_warned = true;
                warn!(id = request.id.as_str(), partitions = remaining.len(), %error, "failed to write a transaction marker; retrying");
            }
            tokio::select! {
                biased;
                () = self.shutdown.requested() => return None,
                Ok(()) = changes.changed() => backoff = RETRY_BACKOFF,
                () = clock.sleep(backoff.delay()) => backoff.double(),
            }
        }
    }

    /// Fixes the topic ids, so that a retry does not reach a later topic of the same name.
    fn resolve(&self, request: &WriteMarkers) -> Vec<PartitionRef> {
        let image = self.metadata.image();
        let orphaned = self.partitions.orphaned_transactions.take(request.producer.id);
        let names = request.partitions.iter().filter(|name| !orphaned.contains(name));
        let resolved = names.filter_map(|name| {
            let topic_id = image.topic(name.topic.as_str())?.id;
            Some(PartitionRef { topic_id, index: name.partition })
        });
        resolved.collect()
    }

    /// Sends one request to each leader, and keeps the partitions that still need the marker.
    /// Returns the gravest of their reasons.
    async fn attempt(
        &self,
        coordinator_epoch: i32,
        request: &WriteMarkers,
        partitions: &mut Vec<PartitionRef>,
    ) -> Option<Delay> {
        let image = self.metadata.image();
        let items: Vec<_> = partitions.iter().filter_map(|at| current(&image, *at)).collect();
        *partitions = items.iter().map(|(partition, _)| *partition).collect();
        let markers = |partitions| AppendMarkers::new(request, coordinator_epoch, partitions);
        let results = self.router.call_leaders(&image, items, markers).await;
        let mut delay = None;
        for (partition, result) in std::mem::take(partitions).into_iter().zip(results) {
            let name = || name_of(&image, partition);
            let reason = match result {
                Ok(MarkerOutcome { is_done: true, error: None }) => continue,
                Ok(MarkerOutcome { is_done: true, error: Some(error) }) => {
                    warn!(id = request.id.as_str(), partition = %name(), %error, "the partition rejected a transaction marker; not retrying");
                    continue;
                }
                Ok(MarkerOutcome { error: Some(error), .. }) => {
                    Delay::Failure(format!("{}: {error}", name()))
                }
                Ok(MarkerOutcome { error: None, .. }) => {
                    Delay::Leadership(format!("{}: the leader is changing", name()))
                }
                Err(error) => Delay::Leadership(format!("{}: {error}", name())),
            };
            partitions.push(partition);
            if !matches!(delay, Some(Delay::Failure(_))) {
                delay = Some(reason);
            }
        }
        delay
    }

    /// Returns `None` if the shard has left. With the epoch of a successor, on this broker or
    /// another, its markers would not be fenced.
    fn coordinator_epoch(&self, shard: ShardRef) -> Option<i32> {
        let image = self.metadata.image();
        let state = image.topic(TRANSACTION_STATE)?.partition(shard.index)?;
        let is_current = [state.leader_epoch, LeaderEpoch::NONE].contains(&shard.epoch);
        (is_current || Mistake::MarkerWithNewestEpoch.is_planted())
            .then_some(state.leader_epoch.get())
    }

    /// Appends the markers to the partitions that this broker leads in the given epochs.
    pub(crate) fn serve_markers(&self, request: AppendMarkers) -> Step<Vec<MarkerOutcome>> {
        let image = self.metadata.image();
        let target = |&MarkedPartition { topic, index, leader_epoch }: &MarkedPartition| {
            let topic = image.topic_by_id(topic)?;
            let own_epoch = topic.partition(index)?.leader_epoch;
            let is_unchecked = Mistake::MarkerWithoutLeaderEpoch.is_planted();
            let leader_epoch = if is_unchecked { own_epoch } else { leader_epoch };
            (own_epoch == leader_epoch).then(|| {
                let lookup = self.partitions.find(topic, index);
                MarkerTarget::new(lookup, topic.name.as_str(), index, Some(leader_epoch))
            })
        };
        let targets =
            request.partitions.iter().map(|at| target(at).unwrap_or(MarkerTarget::UNKNOWN));
        let appended = self.append_markers(&request.marker(), targets);
        let metadata = Arc::clone(&self.metadata);
        let outcome = move |(result, partition): (_, MarkedPartition)| match result {
            // Without this marker, the producer's next one would decide the transaction.
            Err(WriteMarkerError::Append(PartitionAppendError::ReadOnly(_)))
                if !stays_read_only(&metadata.image(), partition.topic) =>
            {
                MarkerOutcome::of(Err(WriteMarkerError::NotLeader))
            }
            result => MarkerOutcome::of(result),
        };
        appended.map(|results| results.into_iter().zip(request.partitions).map(outcome).collect())
    }
}

fn stays_read_only(image: &Image, topic: TopicId) -> bool {
    let state = image.topic_by_id(topic).and_then(|topic| image.mirror_state(&topic.name));
    state.is_some_and(|state| state.stays_read_only())
}

/// Adds the leader epoch. Returns `None` if the partition no longer exists.
fn current(image: &Image, partition: PartitionRef) -> Option<(PartitionRef, MarkedPartition)> {
    let PartitionRef { topic_id: topic, index } = partition;
    let leader_epoch = partition.state(image)?.leader_epoch;
    Some((partition, MarkedPartition { topic, index, leader_epoch }))
}

fn name_of(image: &Image, partition: PartitionRef) -> String {
    let topic = image.topic_by_id(partition.topic_id).map_or("", |topic| topic.name.as_str());
    format!("{topic}-{}", partition.index)
}

impl AppendMarkers {
    fn new(
        request: &WriteMarkers,
        coordinator_epoch: i32,
        partitions: Vec<MarkedPartition>,
    ) -> Self {
        Self {
            producer_id: request.producer.id,
            producer_epoch: request.producer.epoch,
            is_commit: request.outcome == TransactionResult::Commit,
            is_version_2: request.version == TransactionVersion::V2,
            coordinator_epoch,
            partitions,
        }
    }

    fn marker(&self) -> TransactionMarker {
        use TransactionResult::{Abort, Commit};
        use TransactionVersion::{V1, V2};
        TransactionMarker {
            producer: ProducerIdAndEpoch { id: self.producer_id, epoch: self.producer_epoch },
            outcome: if self.is_commit { Commit } else { Abort },
            coordinator_epoch: self.coordinator_epoch,
            version: if self.is_version_2 { V2 } else { V1 },
        }
    }
}

impl MarkerOutcome {
    /// A partition that seems to be gone may only have moved. The sender's image decides.
    fn of(result: Result<(), WriteMarkerError>) -> Self {
        let Err(error) = result else { return Self { is_done: true, error: None } };
        let error_text = (!error.is_elsewhere()).then(|| error.to_string());
        Self { is_done: error.is_fenced(), error: error_text }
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
        let mut backoff = REPORT_BACKOFF;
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
