//! Writes a transaction marker (a commit or abort control batch) to all partitions of a transaction
//! (Kafka's `KafkaApis.handleWriteTxnMarkersRequest`). Both the coordinator and WriteTxnMarkers
//! requests use it.
//!
//! All markers are appended and their syncs requested before any sync is awaited, so the partitions
//! of a transaction, and of all transactions that end at the same time, share a group commit.
//! Appends that may block run on the blocking pool.

use std::sync::Arc;

use crate::broker::coordinators::Coordinators;
use crate::broker::internal_topics::CONSUMER_OFFSETS;
use crate::broker::partition::{Partition, PartitionAppendError, SyncNeed, SyncWaiter};
use crate::broker::registry::{Lookup, OpenPartitionError};
use crate::broker::step::{BoxFuture, off_thread};
use crate::coordinator::group_shard::{ShardCommand, ShardReply};
use crate::coordinator::groups::{GroupCommand, GroupReply, MarkerError};
use crate::coordinator::runtime::CallError;
use crate::log::AppendError;
use crate::types::{Offset, PartitionIndex, Timestamp, TopicPartition, TransactionMarker};

/// Why a transaction marker was not written to a partition.
#[derive(Debug, thiserror::Error)]
pub enum WriteMarkerError {
    /// UNKNOWN_TOPIC_OR_PARTITION: there is no transaction left to end.
    #[error("there is no such partition")]
    Gone,
    /// KAFKA_STORAGE_ERROR: the log could not be opened.
    #[error(transparent)]
    Open(#[from] OpenPartitionError),
    /// The append failed.
    #[error(transparent)]
    Append(#[from] PartitionAppendError),
    /// The group coordinator's shard rejected the marker.
    #[error(transparent)]
    Refused(#[from] MarkerError),
    /// NOT_LEADER_OR_FOLLOWER: the call to the group coordinator's shard failed.
    #[error(transparent)]
    Shard(#[from] CallError),
    /// UNKNOWN_SERVER_ERROR, as in Kafka: the producer id or epoch is invalid.
    #[error("the producer id is negative or the producer epoch is missing")]
    NoProducer,
    /// KAFKA_STORAGE_ERROR: the log directory went offline before the marker was synced.
    #[error("the log directory went offline")]
    Offline,
}

impl WriteMarkerError {
    /// Returns true if a retry cannot succeed: the partition is gone, or it has seen a newer
    /// producer or coordinator epoch.
    pub(in crate::broker) fn is_final(&self) -> bool {
        match self {
            Self::Gone | Self::NoProducer | Self::Refused(MarkerError::ProducerEpoch) => true,
            Self::Refused(MarkerError::CoordinatorFenced) => true,
            Self::Append(PartitionAppendError::Retired) => true,
            Self::Append(PartitionAppendError::Log(refusal)) => match refusal {
                AppendError::InvalidProducerEpoch(_) | AppendError::CoordinatorFenced(_) => true,
                AppendError::OutOfOrderSequence(_) | AppendError::InvalidTransactionState(_) => {
                    true
                }
                AppendError::NoRoom(_) | AppendError::Io(_) => false,
            },
            Self::Append(PartitionAppendError::Offline)
            | Self::Open(_)
            | Self::Shard(_)
            | Self::Offline => false,
        }
    }
}

/// The progress of one partition's marker.
enum MarkerWrite {
    /// The result is known.
    Done(Result<(), WriteMarkerError>),
    /// The marker is appended, and the log must be synced up to this offset.
    Appended(Arc<Partition>, Offset),
    /// The log is not open or the append may block, so it needs the blocking pool.
    Blocking(Lookup),
    /// The partition belongs to `__consumer_offsets`, whose shard writes the marker itself.
    Group(BoxFuture<Result<(), WriteMarkerError>>),
}

impl Coordinators {
    /// Writes a transaction marker to each partition, including those of `__consumer_offsets`.
    /// Returns one result per partition, in order, once the written markers are durable.
    pub(in crate::broker) async fn write_markers(
        self: &Arc<Self>,
        marker: &TransactionMarker,
        partitions: &[TopicPartition],
    ) -> Vec<Result<(), WriteMarkerError>> {
        let mut writes: Vec<MarkerWrite> =
            partitions.iter().map(|partition| self.start_marker_write(marker, partition)).collect();
        let waiter = SyncWaiter::new();
        wait_for_syncs(&writes, &waiter);
        let blocking = take_blocking(&mut writes);
        if !blocking.is_empty() {
            let (env, marker) = (self.env.clone(), *marker);
            let append_all = move || {
                let now = env.clock.wall();
                let appended = blocking.into_iter().map(|(index, lookup)| {
                    let write = append_marker(lookup, &marker, now);
                    if let MarkerWrite::Appended(partition, _) = &write {
                        partition.wait_for_descriptors();
                    }
                    (index, write)
                });
                appended.collect::<Vec<_>>()
            };
            for (index, write) in off_thread(append_all).await {
                wait_for_syncs(std::slice::from_ref(&write), &waiter);
                writes[index] = write;
            }
        }
        waiter.completed().await;
        let mut results = Vec::with_capacity(writes.len());
        for write in writes {
            results.push(write_result(write).await);
        }
        results
    }

    fn start_marker_write(
        &self,
        marker: &TransactionMarker,
        partition: &TopicPartition,
    ) -> MarkerWrite {
        let lookup = self.partitions.find_by_name(partition.topic.as_str(), partition.partition);
        if partition.topic.as_str() == CONSUMER_OFFSETS && !matches!(lookup, Lookup::Unknown) {
            return MarkerWrite::Group(self.write_group_marker(marker, partition.partition));
        }
        let can_append_inline = match &lookup {
            Lookup::Open(open) => open.can_append_inline(0, self.env.clock.monotonic()),
            Lookup::Closed(_) => false,
            Lookup::Unknown => true,
        };
        if can_append_inline {
            append_marker(lookup, marker, self.env.clock.wall())
        } else {
            MarkerWrite::Blocking(lookup)
        }
    }

    fn write_group_marker(
        &self,
        marker: &TransactionMarker,
        shard: PartitionIndex,
    ) -> BoxFuture<Result<(), WriteMarkerError>> {
        let result =
            self.groups.call(shard, ShardCommand::Groups(GroupCommand::EndTransaction(*marker)));
        Box::pin(async move {
            match result.await? {
                ShardReply::Groups(GroupReply::EndTransaction(taken)) => Ok(taken?),
                other => unreachable!("the shard's response does not match the command: {other:?}"),
            }
        })
    }
}

/// Appends the marker. Blocks if the partition is not open.
fn append_marker(lookup: Lookup, marker: &TransactionMarker, now: Timestamp) -> MarkerWrite {
    let partition = match lookup {
        Lookup::Open(partition) => partition,
        Lookup::Closed(closed) => match closed.open() {
            Ok(partition) => partition,
            Err(OpenPartitionError::Removed) => {
                return MarkerWrite::Done(Err(WriteMarkerError::Gone));
            }
            Err(error) => return MarkerWrite::Done(Err(error.into())),
        },
        Lookup::Unknown => return MarkerWrite::Done(Err(WriteMarkerError::Gone)),
    };
    match partition.end_transaction(marker, now) {
        Err(error) => MarkerWrite::Done(Err(error.into())),
        Ok((appended, need)) => {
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
fn take_blocking(writes: &mut [MarkerWrite]) -> Vec<(usize, Lookup)> {
    let take = |(index, write): (usize, &mut MarkerWrite)| match write {
        MarkerWrite::Blocking(lookup) => Some((index, std::mem::replace(lookup, Lookup::Unknown))),
        MarkerWrite::Done(_) | MarkerWrite::Appended(..) | MarkerWrite::Group(_) => None,
    };
    writes.iter_mut().enumerate().filter_map(take).collect()
}

async fn write_result(write: MarkerWrite) -> Result<(), WriteMarkerError> {
    match write {
        MarkerWrite::Done(outcome) => outcome,
        MarkerWrite::Appended(partition, end) if partition.synced_offset() >= end => Ok(()),
        MarkerWrite::Appended(partition, _) if partition.is_retired() => {
            Err(WriteMarkerError::Gone)
        }
        MarkerWrite::Appended(..) => Err(WriteMarkerError::Offline),
        MarkerWrite::Group(result) => result.await,
        MarkerWrite::Blocking(_) => unreachable!("all blocking appends have completed"),
    }
}
