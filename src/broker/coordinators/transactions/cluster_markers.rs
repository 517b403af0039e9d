//! Sends transaction markers to the leaders of their partitions, in a cluster.
//!
//! A marker is given up only if the topic's id has left this broker's image, or if the partition
//! has seen a newer producer or coordinator. Everything else is retried.
//!
//! A late marker of transaction version 1 would end the producer's next transaction, so no attempt
//! may be appended after the one that succeeds:
//!
//! - Attempts at one leader start in order, and append before the next one starts.
//! - An attempt names the partition's leader epoch, so it fails if the partition has moved away and
//!   back in the meantime.
//! - A new coordinator repeats the markers with a higher coordinator epoch, which fences those of
//!   its predecessor.

use std::collections::BTreeMap;
use std::time::Duration;

use futures_util::future::join_all;
use highwater_coordinator::transactions::WriteMarkers;
use highwater_env::Backoff;
use highwater_metadata::Image;
use highwater_observe::warn;
use highwater_types::wire::wire_structs;
use highwater_types::{
    BrokerId, LeaderEpoch, PartitionIndex, ProducerEpoch, ProducerId, ProducerIdAndEpoch, TopicId,
    TransactionMarker, TransactionResult, TransactionVersion,
};

use super::markers::{MarkerTarget, WriteMarkerError};
use crate::coordinators::Coordinators;
use crate::coordinators::cluster::Cluster;
use crate::internal_topics::TRANSACTION_STATE;
use crate::peers::PeerRequest;
use crate::step::{BoxFuture, Step};

/// The backoff doubles up to the maximum. A change of the metadata cuts it short.
const RETRY_BACKOFF: Backoff = Backoff::new(Duration::from_millis(10), Duration::from_secs(1));
/// A failover or a reassignment takes less than this, and is not worth a warning.
const DELAY_WARNING: Duration = Duration::from_secs(30);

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
        error: Option<String>,
    }
}

impl PeerRequest for AppendMarkers {
    const KEY: i16 = 0;
    /// One for each partition, in order.
    type Response = Vec<MarkerOutcome>;
}

impl Coordinators {
    /// Returns once no partition needs the marker, or `None` if the broker is shutting down.
    pub(super) async fn write_markers_in_cluster(
        &self,
        cluster: &Cluster,
        shard: PartitionIndex,
        request: &WriteMarkers,
    ) -> Option<()> {
        let clock = cluster.peers.clock();
        let warn_at = clock.monotonic() + DELAY_WARNING;
        let mut changes = cluster.metadata_changes();
        let mut backoff = RETRY_BACKOFF;
        let mut has_warned = false;
        let mut remaining = resolve(&self.metadata.image(), request);
        loop {
            changes.mark_unchanged();
            let mut error = None;
            if let Some(epoch) = self.own_coordinator_epoch(cluster, shard) {
                (remaining, error) = self.attempt(cluster, request, epoch, remaining).await;
            }
            if remaining.is_empty() {
                return Some(());
            }
            if !has_warned && clock.monotonic() >= warn_at {
                has_warned = true;
                let id = request.id.as_str();
                let partitions = remaining.len();
                warn!(id, partitions, error, "failed to write a transaction marker; retrying");
            }
            tokio::select! {
                biased;
                () = self.shutdown.requested() => return None,
                Ok(()) = changes.changed() => backoff = RETRY_BACKOFF,
                () = clock.sleep(backoff.delay()) => backoff.double(),
            }
        }
    }

    /// The shard's leader epoch, but only from an image in which this incarnation leads it. A
    /// deposed coordinator would otherwise use its successor's epoch, and not be fenced.
    fn own_coordinator_epoch(&self, cluster: &Cluster, shard: PartitionIndex) -> Option<i32> {
        let image = self.metadata.image();
        let own_id = self.settings.node_id;
        let state = image.topic(TRANSACTION_STATE)?.partition(shard)?;
        let is_own = state.leader == own_id && cluster.is_own(image.brokers.get(&own_id)?);
        is_own.then_some(state.leader_epoch.get())
    }

    /// Sends one request to each leader. Returns the partitions that still need the marker, and one
    /// of the reasons.
    async fn attempt(
        &self,
        cluster: &Cluster,
        request: &WriteMarkers,
        coordinator_epoch: i32,
        partitions: Vec<MarkedPartition>,
    ) -> (Vec<MarkedPartition>, Option<String>) {
        let leaders = by_leader(&self.metadata.image(), partitions);
        let sent = leaders.iter().map(|(leader, partitions)| {
            let markers = AppendMarkers::new(request, coordinator_epoch, partitions.clone());
            self.send_markers(cluster, *leader, markers)
        });
        let responses = join_all(sent.collect::<Vec<_>>()).await;
        let mut remaining = Vec::new();
        let mut reason = None;
        for (partitions, outcomes) in leaders.into_values().zip(responses) {
            let mut outcomes = outcomes.into_iter();
            for partition in partitions {
                let MarkerOutcome { is_done, error } = outcomes.next().unwrap_or_default();
                if !is_done {
                    remaining.push(partition);
                    reason = reason.or(error);
                } else if let Some(error) = error {
                    let id = request.id.as_str();
                    let topic_id = partition.topic;
                    warn!(id, %topic_id, partition = %partition.index, error, "the partition rejected a transaction marker; not retrying");
                }
            }
        }
        (remaining, reason)
    }

    /// A missing outcome stands for a failure.
    fn send_markers(
        &self,
        cluster: &Cluster,
        leader: BrokerId,
        markers: AppendMarkers,
    ) -> BoxFuture<Vec<MarkerOutcome>> {
        if leader == self.settings.node_id {
            return Box::pin(self.serve_markers(markers).finish());
        }
        let response = cluster.peers.call(leader, markers);
        Box::pin(async move {
            response.await.unwrap_or_else(|error| {
                let error = Some(format!("leader {leader}: {error}"));
                vec![MarkerOutcome { is_done: false, error }]
            })
        })
    }

    /// Appends the markers to the partitions that this broker leads in the given epochs.
    pub(crate) fn serve_markers(&self, request: AppendMarkers) -> Step<Vec<MarkerOutcome>> {
        let image = self.metadata.image();
        let target = |&MarkedPartition { topic, index, leader_epoch }: &MarkedPartition| {
            let topic = image.topic_by_id(topic)?;
            (topic.partition(index)?.leader_epoch == leader_epoch).then(|| {
                let lookup = self.partitions.find(topic, index);
                MarkerTarget::new(lookup, topic.name.as_str(), index, Some(leader_epoch))
            })
        };
        let targets = request
            .partitions
            .iter()
            .map(|partition| target(partition).unwrap_or(MarkerTarget::UNKNOWN));
        let appended = self.append_markers(&request.marker(), targets);
        appended.map(|results| results.into_iter().map(MarkerOutcome::of).collect())
    }
}

/// Fixes the topic ids, so that a retry does not reach a later topic of the same name.
fn resolve(image: &Image, request: &WriteMarkers) -> Vec<MarkedPartition> {
    let resolved = request.partitions.iter().filter_map(|name| {
        let topic = image.topic(name.topic.as_str())?.id;
        Some(MarkedPartition { topic, index: name.partition, leader_epoch: LeaderEpoch::NONE })
    });
    resolved.collect()
}

/// Omits the partitions that no longer exist. Those without a leader have the leader -1, to which
/// every call fails.
fn by_leader(
    image: &Image,
    partitions: Vec<MarkedPartition>,
) -> BTreeMap<BrokerId, Vec<MarkedPartition>> {
    let mut leaders = BTreeMap::<_, Vec<_>>::new();
    for partition in partitions {
        let topic = image.topic_by_id(partition.topic);
        if let Some(state) = topic.and_then(|topic| topic.partition(partition.index)) {
            let current = MarkedPartition { leader_epoch: state.leader_epoch, ..partition };
            leaders.entry(state.leader).or_default().push(current);
        }
    }
    leaders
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
        let is_done = result.as_ref().err().is_none_or(WriteMarkerError::is_fenced);
        Self { is_done, error: result.err().map(|error| error.to_string()) }
    }
}
