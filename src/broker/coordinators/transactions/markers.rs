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
use crate::broker::partition::{Partition, PartitionAppendError, SyncNeed, SyncWait};
use crate::broker::registry::{Lookup, OpenPartitionError};
use crate::broker::step::{BoxFuture, off_thread};
use crate::coordinator::groups::{GroupCommand, GroupReply, MarkerError};
use crate::coordinator::runtime::CallError;
use crate::log::AppendError;
use crate::types::{Offset, PartitionIndex, Timestamp, TopicPartition, TransactionMarker};

/// Why a transaction marker was not written to a partition.
#[derive(Debug, thiserror::Error)]
pub enum MarkError {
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

impl MarkError {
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
enum Marking {
    /// The result is known.
    Done(Result<(), MarkError>),
    /// The marker is appended, and the log must be synced up to this offset.
    Appended(Arc<Partition>, Offset),
    /// The log is not open or the append may block, so it needs the blocking pool.
    Slow(Lookup),
    /// The partition belongs to `__consumer_offsets`, whose shard writes the marker itself.
    Group(BoxFuture<Result<(), MarkError>>),
}

impl Coordinators {
    /// Writes a transaction marker to each partition, including those of `__consumer_offsets`.
    /// Returns one result per partition, in order, once the written markers are durable.
    pub(in crate::broker) async fn write_markers(
        self: &Arc<Self>,
        marker: &TransactionMarker,
        partitions: &[TopicPartition],
    ) -> Vec<Result<(), MarkError>> {
        let mut markings: Vec<Marking> =
            partitions.iter().map(|partition| self.begin_marking(marker, partition)).collect();
        let wait = SyncWait::new();
        hold(&markings, &wait);
        let slow = take_slow(&mut markings);
        if !slow.is_empty() {
            let (env, marker) = (self.env.clone(), *marker);
            let append_all = move || {
                let now = env.clock.wall();
                let marked = slow.into_iter().map(|(at, lookup)| {
                    let marking = mark(lookup, &marker, now);
                    if let Marking::Appended(partition, _) = &marking {
                        partition.wait_for_descriptors();
                    }
                    (at, marking)
                });
                marked.collect::<Vec<_>>()
            };
            for (at, marking) in off_thread(append_all).await {
                hold(std::slice::from_ref(&marking), &wait);
                markings[at] = marking;
            }
        }
        wait.settled().await;
        let mut verdicts = Vec::with_capacity(markings.len());
        for marking in markings {
            verdicts.push(verdict(marking).await);
        }
        verdicts
    }

    fn begin_marking(&self, marker: &TransactionMarker, partition: &TopicPartition) -> Marking {
        let found = self.partitions.find_by_name(partition.topic.as_str(), partition.partition);
        if partition.topic.as_str() == CONSUMER_OFFSETS && !matches!(found, Lookup::Unknown) {
            return Marking::Group(self.mark_group(marker, partition.partition));
        }
        let is_quick = match &found {
            Lookup::Open(open) => open.takes_inline(0, self.env.clock.monotonic()),
            Lookup::Closed(_) => false,
            Lookup::Unknown => true,
        };
        if is_quick { mark(found, marker, self.env.clock.wall()) } else { Marking::Slow(found) }
    }

    fn mark_group(
        &self,
        marker: &TransactionMarker,
        shard: PartitionIndex,
    ) -> BoxFuture<Result<(), MarkError>> {
        let answer = self.groups.call(shard, GroupCommand::EndTransaction(*marker));
        Box::pin(async move {
            match answer.await? {
                GroupReply::EndTransaction(taken) => Ok(taken?),
                other => unreachable!("the shard's response does not match the command: {other:?}"),
            }
        })
    }
}

/// Appends the marker. Blocks if the partition is not open.
fn mark(found: Lookup, marker: &TransactionMarker, now: Timestamp) -> Marking {
    let partition = match found {
        Lookup::Open(partition) => partition,
        Lookup::Closed(closed) => match closed.open() {
            Ok(partition) => partition,
            Err(OpenPartitionError::Removed) => return Marking::Done(Err(MarkError::Gone)),
            Err(error) => return Marking::Done(Err(error.into())),
        },
        Lookup::Unknown => return Marking::Done(Err(MarkError::Gone)),
    };
    match partition.end_transaction(marker, now) {
        Err(error) => Marking::Done(Err(error.into())),
        Ok((appended, need)) => {
            if need > SyncNeed::None {
                partition.queue_sync();
            }
            if need < SyncNeed::AcksAll {
                return Marking::Done(Ok(()));
            }
            Marking::Appended(partition, appended.end_offset)
        }
    }
}

fn hold(markings: &[Marking], wait: &Arc<SyncWait>) {
    for marking in markings {
        if let Marking::Appended(partition, end) = marking {
            partition.hold_until_synced(*end, wait);
        }
    }
}

/// Takes out the partitions that need the blocking pool, with their indexes.
fn take_slow(markings: &mut [Marking]) -> Vec<(usize, Lookup)> {
    let take = |(at, marking): (usize, &mut Marking)| match marking {
        Marking::Slow(lookup) => Some((at, std::mem::replace(lookup, Lookup::Unknown))),
        Marking::Done(_) | Marking::Appended(..) | Marking::Group(_) => None,
    };
    markings.iter_mut().enumerate().filter_map(take).collect()
}

async fn verdict(marking: Marking) -> Result<(), MarkError> {
    match marking {
        Marking::Done(verdict) => verdict,
        Marking::Appended(partition, end) if partition.synced_end() >= end => Ok(()),
        Marking::Appended(partition, _) if partition.is_retired() => Err(MarkError::Gone),
        Marking::Appended(..) => Err(MarkError::Offline),
        Marking::Group(answer) => answer.await,
        Marking::Slow(_) => unreachable!("all blocking appends have completed"),
    }
}
