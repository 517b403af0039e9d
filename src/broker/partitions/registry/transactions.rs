//! The open transactions that a partition has inherited, from its log or from a deleted topic.
//!
//! Those that were open in a log when it was opened wait to be reconciled with their coordinator.
//!
//! The coordinator knows partitions only by name, so it would send the markers for a deleted topic
//! to a later one of that name. Such a marker is skipped unless the producer has also written to
//! the new topic. The set is kept only in memory, so after a restart the marker is written, as
//! Kafka always does. It then ends no transaction and merely occupies an offset. In a cluster the
//! set stays empty.

use std::collections::{HashMap, HashSet};
use std::io;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Weak};

use highwater_coordinator::transactions::{
    OutcomeQuery, OutcomeSearch, RecordedOutcome, TransactionRecord, decode,
};
use highwater_log::{ActiveProducer, LogEntryKind, LogView};
use highwater_types::{
    Offset, PartitionIndex, ProducerId, ProducerIdAndEpoch, TopicPartition, TransactionMarker,
    TransactionResult, TransactionVersion,
};
use parking_lot::Mutex;
use tokio::sync::{Notify, watch};

use super::PartitionRegistry;
use crate::internal_topics::TRANSACTION_STATE;
use crate::partition::Partition;

#[derive(Clone, Debug)]
pub struct RecoveredTransaction {
    pub partition: Weak<Partition>,
    pub producer: ProducerId,
    pub first_offset: Offset,
}

/// A queue with one consumer. Its size is bounded by the producer state of the open logs.
#[derive(Debug, Default)]
pub struct RecoveredTransactions {
    queued: Mutex<Vec<RecoveredTransaction>>,
    added: Notify,
    /// Has a receiver for each log directory whose logs are being opened at startup.
    recoveries: watch::Sender<()>,
}

impl RecoveredTransactions {
    pub(super) fn add_those_of(&self, partition: &Arc<Partition>) {
        // No local coordinator knows a mirrored transaction. The promotion aborts it.
        if partition.offsets().view.first_open.is_none() || partition.topic().policy().is_read_only
        {
            return;
        }
        let producers = partition.lock().log.active_producers();
        self.queued.lock().extend(producers.into_iter().filter_map(|producer| {
            Some(RecoveredTransaction {
                partition: Arc::downgrade(partition),
                producer: producer.id,
                first_offset: producer.transaction_start?,
            })
        }));
        self.added.notify_one();
    }

    /// Returns a token that a recovery holds until it has opened its logs.
    pub fn begin_recovery(&self) -> watch::Receiver<()> {
        self.recoveries.subscribe()
    }

    pub fn is_idle(&self) -> bool {
        self.recoveries.is_closed() && self.queued.lock().is_empty()
    }

    /// Waits until no recovery runs, and takes what has been added. Cancel safe.
    pub async fn take_after_recovery(&self) -> Vec<RecoveredTransaction> {
        self.recoveries.closed().await;
        std::mem::take(&mut *self.queued.lock())
    }

    /// Waits until some have been added, and takes them. Cancel safe.
    pub async fn take(&self) -> Vec<RecoveredTransaction> {
        self.added.notified().await;
        std::mem::take(&mut *self.queued.lock())
    }
}

/// Asks about the open transaction of `producer`, without its previous marker.
pub fn query_for(partition: TopicPartition, producer: &ActiveProducer) -> OutcomeQuery {
    OutcomeQuery {
        producer: ProducerIdAndEpoch { id: producer.id, epoch: producer.epoch },
        partition,
        last_timestamp: producer.last_timestamp,
        previous_marker: None,
    }
}

/// With the epochs that the partition already has, the marker fences nobody.
pub fn marker_for(producer: &ActiveProducer, outcome: TransactionResult) -> TransactionMarker {
    TransactionMarker {
        producer: ProducerIdAndEpoch { id: producer.id, epoch: producer.epoch },
        outcome,
        coordinator_epoch: producer.coordinator_epoch.max(0),
        version: TransactionVersion::V1,
    }
}

/// Reads from `__transaction_state` what became of transactions that are open in a partition.
impl PartitionRegistry {
    /// Reads all of `__transaction_state` on a single node. A result is `None` if a partition that
    /// may have it cannot be read. Blocks.
    pub fn read_outcomes(
        self: &Arc<Self>,
        queries: &[OutcomeQuery],
    ) -> Vec<Option<RecordedOutcome>> {
        let shards = self.shards_on_disk(&self.metadata.image(), TRANSACTION_STATE);
        self.read_outcomes_in(&shards, queries)
    }

    /// As [`Self::read_outcomes`], in these partitions only.
    pub fn read_outcomes_in(
        self: &Arc<Self>,
        shards: &[PartitionIndex],
        queries: &[OutcomeQuery],
    ) -> Vec<Option<RecordedOutcome>> {
        let mut found = vec![RecordedOutcome::UnknownProducer; queries.len()];
        let mut has_read_all = true;
        for &shard in shards {
            let Some(of_shard) = self.search_shard(shard, queries) else {
                has_read_all = false;
                continue;
            };
            for (found, of_shard) in found.iter_mut().zip(of_shard) {
                if *found == RecordedOutcome::UnknownProducer
                    || *found == RecordedOutcome::InDoubt
                        && of_shard != RecordedOutcome::UnknownProducer
                {
                    *found = of_shard;
                }
            }
        }
        let outcomes = found.into_iter().map(|found| {
            let is_final = has_read_all || found != RecordedOutcome::UnknownProducer;
            is_final.then_some(found)
        });
        outcomes.collect()
    }

    /// Loading the shard reports why its log cannot be read.
    fn search_shard(
        self: &Arc<Self>,
        shard: PartitionIndex,
        queries: &[OutcomeQuery],
    ) -> Option<Vec<RecordedOutcome>> {
        let partition = self.find_by_name(TRANSACTION_STATE, shard).ensure_open().ok()?;
        let found = search_log(&partition.offsets().view, queries);
        partition.count_read_descriptors();
        found.ok()
    }
}

fn search_log(view: &LogView, queries: &[OutcomeQuery]) -> io::Result<Vec<RecordedOutcome>> {
    let by_producer = by_producer(queries);
    let mut searches: Vec<_> = queries.iter().cloned().map(OutcomeSearch::new).collect();
    // Gaps are counted, so that one does not have to visit every search.
    let mut gaps = 0_u64;
    let mut gaps_seen = vec![0; queries.len()];
    let mut next_offset = Offset::ZERO;
    let mut has_invalid = false;
    view.read_entries(&mut |entry| {
        gaps += u64::from(entry.offset != next_offset);
        next_offset = entry.offset.plus(1);
        let LogEntryKind::Record { key: Some(key), value, .. } = entry.kind else { return };
        let decoded = decode(key, value);
        gaps += u64::from(decoded.is_err());
        has_invalid |= decoded.is_err();
        let Ok(Some(TransactionRecord { value: Some((record, _)), .. })) = decoded else { return };
        let previous_id = Some(record.previous_id).filter(|id| *id != record.producer.id);
        let ids = previous_id.iter().chain([&record.producer.id]);
        for index in ids.filter_map(|id| by_producer.get(id)).flatten() {
            let follows_gap = std::mem::replace(&mut gaps_seen[*index], gaps) != gaps;
            searches[*index].visit(&record, follows_gap);
        }
    })?;
    // A record that cannot be decoded may be the one that is looked for.
    let outcomes = searches.iter().map(|search| match search.finish() {
        RecordedOutcome::NeverEnded | RecordedOutcome::UnknownProducer if has_invalid => {
            RecordedOutcome::InDoubt
        }
        found => found,
    });
    Ok(outcomes.collect())
}

pub fn by_producer(queries: &[OutcomeQuery]) -> HashMap<ProducerId, Vec<usize>> {
    let mut indexes = HashMap::<_, Vec<_>>::new();
    for (index, query) in queries.iter().enumerate() {
        indexes.entry(query.producer.id).or_default().push(index);
    }
    indexes
}

/// Holds at most one entry per open transaction, until that transaction ends.
#[derive(Debug, Default)]
pub struct OrphanedTransactions {
    partitions: Mutex<HashMap<ProducerId, HashSet<TopicPartition>>>,
    /// Lets produce requests skip the lock; modified under the lock.
    has_any: AtomicBool,
}

impl OrphanedTransactions {
    pub(super) fn add(&self, producer: ProducerId, partition: &TopicPartition) {
        let mut partitions = self.partitions.lock();
        partitions.entry(producer).or_default().insert(partition.clone());
        self.has_any.store(true, Ordering::Release);
    }

    /// Records that the producer is about to write to these partitions, so they need its marker
    /// after all.
    pub fn record_write(
        &self,
        producer: ProducerId,
        written: impl Iterator<Item = TopicPartition>,
    ) {
        if self.has_any.load(Ordering::Acquire)
            && let Some(orphaned) = self.partitions.lock().get_mut(&producer)
        {
            written.for_each(|partition| _ = orphaned.remove(&partition));
        }
    }

    /// Removes and returns the partitions that need no marker from this producer.
    pub fn take(&self, producer: ProducerId) -> HashSet<TopicPartition> {
        let mut partitions = self.partitions.lock();
        let orphaned = partitions.remove(&producer).unwrap_or_default();
        self.has_any.store(!partitions.is_empty(), Ordering::Release);
        orphaned
    }
}
