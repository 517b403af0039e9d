//! Writes a transaction marker (a commit or abort control batch) to all partitions of a transaction
//! (Kafka's `KafkaApis.handleWriteTxnMarkersRequest`). Both the coordinator and WriteTxnMarkers
//! requests use it.
//!
//! All markers are appended and their syncs requested before any sync is awaited, so the partitions
//! of a transaction, and of all transactions that end at the same time, share a group commit.
//! Appends that may block run on the blocking pool.
//!
//! While `__transaction_state` has `fsync` durability, markers are synced in every topic. A power
//! failure could otherwise keep a transaction complete and lose its marker, and the producer's next
//! marker would decide its records.

use std::sync::Arc;

use highwater_broker_partitions::internal_topics::CONSUMER_OFFSETS;
use highwater_broker_partitions::partition::{
    Partition, PartitionAppendError, SyncNeed, SyncWaiter,
};
use highwater_broker_partitions::registry::{Lookup, OpenPartitionError};
use highwater_coordinator::Request;
use highwater_coordinator::groups::{GroupCommand, MarkerError, requests};
use highwater_coordinator::runtime::{CallError, ShardRef};
use highwater_env::{BoxFuture, Step, off_thread};
use highwater_log::AppendError;
use highwater_types::{
    LeaderEpoch, Offset, PartitionIndex, Timestamp, TopicPartition, TransactionMarker,
};

use crate::coordinators::Coordinators;
use crate::coordinators::shard_log::marker_sync_need;

/// Why a transaction marker was not written to a partition.
#[derive(Debug, thiserror::Error)]
pub enum WriteMarkerError {
    /// UNKNOWN_TOPIC_OR_PARTITION: there is no transaction left to end.
    #[error("there is no such partition")]
    Gone,
    #[error(transparent)]
    Open(#[from] OpenPartitionError),
    #[error(transparent)]
    Append(#[from] PartitionAppendError),
    #[error(transparent)]
    Refused(#[from] MarkerError),
    /// NOT_LEADER_OR_FOLLOWER: the call to the group coordinator's shard failed.
    #[error(transparent)]
    Shard(#[from] CallError),
    /// UNKNOWN_SERVER_ERROR, as in Kafka: the producer id or epoch is invalid.
    #[error("the producer id is negative or the producer epoch is missing")]
    NoProducer,
    /// KAFKA_STORAGE_ERROR: the marker was appended, but will not be synced.
    #[error("the log directory went offline, or a cluster has fenced this broker")]
    Offline,
    /// NOT_LEADER_OR_FOLLOWER.
    #[error("another broker leads the partition, or soon will")]
    NotLeader,
}

impl WriteMarkerError {
    /// Returns true if the partition exists, and will never accept the marker.
    pub(super) fn is_fenced(&self) -> bool {
        self.is_final() && !self.is_elsewhere()
    }

    /// Returns true if the partition was deleted, or has another leader or soon will.
    pub(super) fn is_elsewhere(&self) -> bool {
        matches!(
            self,
            Self::Gone
                | Self::NotLeader
                | Self::Shard(CallError::GivenUp)
                | Self::Open(OpenPartitionError::NotLeader(_))
                | Self::Append(PartitionAppendError::Retired | PartitionAppendError::NotLeader(_))
        )
    }

    /// Returns true if a retry cannot succeed: the partition is gone, or it has seen a newer
    /// producer or coordinator epoch.
    pub fn is_final(&self) -> bool {
        match self {
            Self::Gone | Self::NoProducer => true,
            Self::Refused(MarkerError::ProducerEpoch | MarkerError::CoordinatorFenced) => true,
            Self::Append(PartitionAppendError::Retired | PartitionAppendError::ReadOnly(_)) => true,
            Self::Append(PartitionAppendError::Log(refusal)) => match refusal {
                AppendError::InvalidProducerEpoch(_) | AppendError::CoordinatorFenced(_) => true,
                AppendError::OutOfOrderSequence(_) | AppendError::InvalidTransactionState(_) => {
                    true
                }
                AppendError::NoRoom(_) | AppendError::Io(_) => false,
            },
            Self::Append(PartitionAppendError::Offline | PartitionAppendError::NotLeader(_))
            | Self::NotLeader
            | Self::Open(_)
            | Self::Shard(_)
            | Self::Offline => false,
        }
    }
}

pub(super) type MarkerResults = Vec<Result<(), WriteMarkerError>>;

/// A partition that is to get a marker.
pub(super) struct MarkerTarget {
    lookup: Lookup,
    /// Set for a partition of `__consumer_offsets`.
    group_shard: Option<PartitionIndex>,
    /// If set, the marker is not appended in a later leader epoch.
    leader_epoch: Option<LeaderEpoch>,
}

impl MarkerTarget {
    pub(super) const UNKNOWN: Self =
        Self { lookup: Lookup::Unknown, group_shard: None, leader_epoch: None };

    pub(super) fn new(
        lookup: Lookup,
        topic: &str,
        index: PartitionIndex,
        leader_epoch: Option<LeaderEpoch>,
    ) -> Self {
        let is_of_groups = topic == CONSUMER_OFFSETS && !matches!(lookup, Lookup::Unknown);
        Self { lookup, group_shard: is_of_groups.then_some(index), leader_epoch }
    }
}

/// A marker, and the least sync that it needs in any partition.
#[derive(Clone, Copy)]
struct MarkerAppend {
    marker: TransactionMarker,
    need: SyncNeed,
}

enum MarkerWrite {
    Done(Result<(), WriteMarkerError>),
    /// The marker is appended, and the log must be synced up to this offset.
    Appended(Arc<Partition>, Offset),
    /// The log is not open or the append may block, so it needs the blocking pool.
    Blocking(MarkerTarget),
    /// The partition belongs to `__consumer_offsets`, whose shard writes the marker itself.
    Group(BoxFuture<Result<(), WriteMarkerError>>),
}

impl Coordinators {
    /// Writes a transaction marker to each partition, including those of `__consumer_offsets`.
    /// Returns one result per partition, in order, once the written markers are durable.
    pub(crate) async fn write_markers(
        self: &Arc<Self>,
        marker: &TransactionMarker,
        partitions: &[TopicPartition],
    ) -> MarkerResults {
        let targets = partitions.iter().map(|TopicPartition { topic, partition }| {
            let lookup = self.partitions.find_by_name(topic.as_str(), *partition);
            MarkerTarget::new(lookup, topic.as_str(), *partition, None)
        });
        let appended = self.append_markers(marker, targets);
        appended.finish().await
    }

    /// Like [`Self::write_markers`]. Nothing is appended once the step is no longer serial.
    pub(super) fn append_markers(
        &self,
        marker: &TransactionMarker,
        targets: impl Iterator<Item = MarkerTarget>,
    ) -> Step<MarkerResults> {
        let marker = MarkerAppend { marker: *marker, need: marker_sync_need(&self.partitions) };
        let mut writes: Vec<_> =
            targets.map(|target| self.start_marker_write(&marker, target)).collect();
        let waiter = SyncWaiter::new();
        wait_for_syncs(&writes, &waiter);
        let blocking = take_blocking(&mut writes);
        if blocking.is_empty() {
            return Step::later(write_results(writes, waiter));
        }
        let env = self.env.clone();
        Step::serial(async move {
            let append_all = move || append_blocking(blocking, &marker, env.clock.wall());
            for (index, write) in off_thread(append_all).await {
                wait_for_syncs(std::slice::from_ref(&write), &waiter);
                writes[index] = write;
            }
            Step::later(write_results(writes, waiter))
        })
    }

    fn start_marker_write(&self, marker: &MarkerAppend, target: MarkerTarget) -> MarkerWrite {
        if let Some(index) = target.group_shard {
            let shard = ShardRef { index, epoch: target.leader_epoch.unwrap_or(LeaderEpoch::NONE) };
            let reply = self.groups.call_in(shard, GroupCommand::EndTransaction(marker.marker));
            let written = async move { Ok(requests::EndTransaction::response(reply.await?)?) };
            return MarkerWrite::Group(Box::pin(written));
        }
        let can_append_inline = match &target.lookup {
            Lookup::Open(open) => open.can_append_inline(0, self.env.clock.monotonic()),
            Lookup::Closed(_) => false,
            Lookup::Unknown => true,
        };
        if can_append_inline {
            append_marker(target, marker, self.env.clock.wall())
        } else {
            MarkerWrite::Blocking(target)
        }
    }
}

/// Blocks.
fn append_blocking(
    targets: Vec<(usize, MarkerTarget)>,
    marker: &MarkerAppend,
    now: Timestamp,
) -> Vec<(usize, MarkerWrite)> {
    let append = |(index, target)| {
        let write = append_marker(target, marker, now);
        if let MarkerWrite::Appended(partition, _) = &write {
            partition.wait_for_descriptors();
        }
        (index, write)
    };
    targets.into_iter().map(append).collect()
}

/// Appends the marker. Blocks if the partition is not open.
fn append_marker(target: MarkerTarget, marker: &MarkerAppend, now: Timestamp) -> MarkerWrite {
    let partition = match target.lookup.ensure_open() {
        Ok(partition) => partition,
        Err(OpenPartitionError::Removed) => return MarkerWrite::Done(Err(WriteMarkerError::Gone)),
        Err(error) => return MarkerWrite::Done(Err(error.into())),
    };
    if target.leader_epoch.is_some_and(|epoch| partition.leader_epoch() > epoch) {
        return MarkerWrite::Done(Err(WriteMarkerError::NotLeader));
    }
    match partition.append_marker(&marker.marker, now) {
        Err(_) if partition.is_released() => MarkerWrite::Done(Err(WriteMarkerError::NotLeader)),
        Err(error) => MarkerWrite::Done(Err(error.into())),
        Ok((appended, need)) => {
            let need = need.max(marker.need);
            if need > SyncNeed::None {
                partition.queue_sync();
            }
            if need < SyncNeed::AcksAll {
                return MarkerWrite::Done(Ok(()));
            }
            MarkerWrite::Appended(partition, appended.end_offset)
        }
    }
}

fn wait_for_syncs(writes: &[MarkerWrite], waiter: &Arc<SyncWaiter>) {
    for write in writes {
        if let MarkerWrite::Appended(partition, end) = write {
            partition.add_sync_waiter(*end, waiter);
        }
    }
}

/// Takes out the partitions that need the blocking pool, with their indexes.
fn take_blocking(writes: &mut [MarkerWrite]) -> Vec<(usize, MarkerTarget)> {
    let take = |(index, write): (usize, &mut MarkerWrite)| match write {
        MarkerWrite::Blocking(target) => {
            Some((index, std::mem::replace(target, MarkerTarget::UNKNOWN)))
        }
        MarkerWrite::Done(_) | MarkerWrite::Appended(..) | MarkerWrite::Group(_) => None,
    };
    writes.iter_mut().enumerate().filter_map(take).collect()
}

async fn write_results(writes: Vec<MarkerWrite>, waiter: Arc<SyncWaiter>) -> MarkerResults {
    waiter.completed().await;
    let mut results = Vec::with_capacity(writes.len());
    for write in writes {
        results.push(match write {
            MarkerWrite::Done(outcome) => outcome,
            MarkerWrite::Appended(partition, end) => check_synced(&partition, end),
            MarkerWrite::Group(result) => result.await,
            MarkerWrite::Blocking(_) => unreachable!("all blocking appends have completed"),
        });
    }
    results
}

fn check_synced(partition: &Partition, end: Offset) -> Result<(), WriteMarkerError> {
    if partition.synced_offset() >= end {
        Ok(())
    } else if partition.is_released() {
        Err(WriteMarkerError::NotLeader)
    } else if partition.is_retired() {
        Err(WriteMarkerError::Gone)
    } else {
        Err(WriteMarkerError::Offline)
    }
}
