//! The logs of read-only topics.

use std::collections::HashSet;
use std::io;
use std::ops::Range;
use std::sync::Arc;

use highwater_broker_partitions::partition::{Partition, SyncWaiter};
use highwater_broker_partitions::registry::Lookup;
use highwater_broker_partitions::registry::transactions::marker_for;
use highwater_log::compaction::unfinished_round_end;
use highwater_log::schedule::reading::{read_batches, whole_batches};
use highwater_log::{Origin, StoredBatch, VerifiedBatches, build_marker};
use highwater_metadata::Topic;
use highwater_types::{
    LeaderEpoch, Offset, PartitionIndex, ProducerId, TopicId, TopicPartition, TransactionResult,
};

use super::{Destination, DestinationError};

/// The log of a partition. One that does not exist yet is empty.
#[derive(Debug)]
pub struct LocalLog(pub(super) Option<Arc<Partition>>);

/// An open transaction that a promotion has aborted in one partition.
#[derive(Debug)]
pub struct AbortedTransaction {
    pub partition: TopicPartition,
    pub producer: ProducerId,
    pub first_offset: Offset,
}

impl LocalLog {
    /// From the log start offset to the log end offset.
    pub fn offsets(&self) -> Range<Offset> {
        let view = self.0.as_ref().map(|partition| partition.offsets().view);
        view.map_or(Offset::ZERO..Offset::ZERO, |view| view.log_start..view.log_end)
    }

    /// The log end offset, or that which a log that is being copied anew will reach again.
    pub fn known_end(&self) -> Offset {
        let view = self.0.as_ref().map(|partition| partition.offsets().view);
        view.map_or(Offset::ZERO, |view| view.known_end())
    }

    pub fn synced_offset(&self) -> Offset {
        self.0.as_ref().map_or(Offset::ZERO, |partition| partition.synced_offset())
    }

    /// The first offset of the oldest open transaction.
    pub fn first_open(&self) -> Option<Offset> {
        self.0.as_ref()?.offsets().view.first_open
    }

    /// The first offset of the oldest transaction that a marker at or after `offset` has aborted.
    pub fn first_aborted_from(&self, offset: Offset) -> io::Result<Option<Offset>> {
        let Some(partition) = &self.0 else { return Ok(None) };
        let aborted = partition.offsets().view.aborted_between(offset, offset.plus(1));
        partition.files_were_read();
        Ok(aborted?.iter().map(|transaction| transaction.first_offset).min())
    }

    /// True if a transaction may span `offsets`: begin before them, and have its marker after them.
    pub fn may_have_transaction_across(&self, offsets: Range<Offset>) -> io::Result<bool> {
        let Some(partition) = &self.0 else { return Ok(false) };
        let mut began_later = HashSet::new();
        let mut is_found = false;
        for_each_batch(partition, offsets.start, |batch| {
            let Some(header) = batch.header().filter(|header| header.is_transactional()) else {
                return Ok(());
            };
            if header.is_control() || header.base_sequence == 0 {
                let is_first = began_later.insert(header.producer_id);
                is_found |= is_first && header.is_control() && header.base_offset >= offsets.end;
            }
            Ok(())
        })?;
        Ok(is_found)
    }

    /// Describes damage that is known to keep consumers from reading a record.
    pub fn damage(&self) -> Option<String> {
        self.0.as_ref()?.lock().log.known_damage()
    }

    /// Lets the local cleaner compact the records below `offset`. Until then, it leaves a log of a
    /// read-only topic alone.
    pub fn allow_cleaning_to(&self, offset: Offset) {
        if let Some(partition) = &self.0
            && partition.cleaning().confirm_to(offset)
        {
            partition.request_cleaning_check();
        }
    }

    /// The largest epoch with records at or below `epoch`, and its end offset.
    pub fn end_of_epoch(&self, epoch: LeaderEpoch) -> Option<(LeaderEpoch, Offset)> {
        self.0.as_ref()?.offsets().view.end_of_epoch(epoch)
    }

    pub fn epoch_at(&self, offset: Offset) -> Option<LeaderEpoch> {
        self.0.as_ref()?.offsets().view.epoch_at(offset)
    }

    /// Visits the batch that contains `offset`, or else the next one.
    pub fn with_batch<T>(
        &self,
        offset: Offset,
        visit: impl FnOnce(&StoredBatch<'_>) -> T,
    ) -> io::Result<Option<T>> {
        let Some(partition) = &self.0 else { return Ok(None) };
        if !self.offsets().contains(&offset) {
            return Ok(None);
        }
        let view = partition.offsets().view;
        let bytes = read_batches(&view, offset..view.log_end);
        partition.files_were_read();
        Ok(StoredBatch::first(&bytes?).map(|batch| visit(&batch)))
    }
}

impl Destination {
    /// Opens the log, but creates none.
    pub fn log(&self, topic: TopicId, index: PartitionIndex) -> Result<LocalLog, DestinationError> {
        Ok(LocalLog(self.0.partitions.find_by_id(topic, index).open_existing()?))
    }

    /// Opens the log only if no checkpoint has the offset.
    pub fn high_watermark(
        &self,
        topic: &Topic,
        index: PartitionIndex,
    ) -> Result<Offset, DestinationError> {
        let lookup = self.0.partitions.find(topic, index);
        if let Lookup::Closed(closed) = &lookup
            && let Some(offset) = closed.checkpointed_high_watermark()
        {
            return Ok(offset);
        }
        Ok(lookup.open_existing()?.map_or(Offset::ZERO, |partition| partition.high_watermark()))
    }

    /// A cleaner, here or at an earlier source, may have removed records for the sake of any record
    /// below this offset.
    pub fn compacted_to(&self, log: &LocalLog) -> io::Result<Option<Offset>> {
        let Some(partition) = &log.0 else { return Ok(None) };
        let marked = unfinished_round_end(self.0.env.files.as_ref(), &partition.path())?;
        Ok(marked.max(partition.cleaning().cleaned_to()))
    }

    /// Appends the source's batches, and follows its log start offset. If that is above the log end
    /// offset, the log starts anew, and the offsets that it has missed are returned.
    ///
    /// The batches must not start below the log end offset. Without any, no batch of the source may
    /// contain a log start offset that the log has not reached.
    pub fn append(
        &self,
        (topic, index): (TopicId, PartitionIndex),
        batches: VerifiedBatches<'_>,
        log_start: Offset,
    ) -> Result<Range<Offset>, DestinationError> {
        let partition = self.followed(topic, index)?;
        let now = self.0.env.clock.wall();
        let log_end = partition.offsets().view.log_end;
        let first = batches.first().map_or(log_start, |batch| batch.offset_field().min(log_start));
        partition.follow_log_start(log_start);
        if log_end < first {
            // Otherwise a crash could bring back records without the state of their transactions.
            if log_end > Offset::ZERO {
                self.0.partitions.persist_log_start_offsets(&partition.directory())?;
            }
            partition.restart_at(first, now)?;
        }
        partition.append_followed(batches, log_start, now)?;
        Ok(log_end..log_start.max(log_end))
    }

    /// Raises the log end offset to `end`, below which the source has no further batch.
    pub fn skip_to(
        &self,
        (topic, index): (TopicId, PartitionIndex),
        end: Offset,
    ) -> Result<(), DestinationError> {
        Ok(self.followed(topic, index)?.skip_to(end, self.0.env.clock.wall())?)
    }

    /// Creates the log if it does not exist yet.
    fn followed(
        &self,
        topic: TopicId,
        index: PartitionIndex,
    ) -> Result<Arc<Partition>, DestinationError> {
        let partition = self.0.partitions.find_by_id(topic, index).ensure_open()?;
        assert!(partition.topic().policy().is_read_only, "only a read-only topic is mirrored");
        Ok(partition)
    }

    /// Removes the batches that reach `end` or beyond, and saves them beside the log. Below the log
    /// start offset, that leaves an empty log at offset 0.
    /// Consumers check their positions when the leader epoch changes, so `leader_epoch` takes
    /// effect together with the truncation.
    pub fn truncate(
        &self,
        log: LocalLog,
        end: Offset,
        leader_epoch: LeaderEpoch,
    ) -> Result<(), DestinationError> {
        let Some(partition) = log.0 else { return Ok(()) };
        let _requests = self.0.moves.lock_requests();
        self.check_not_moving(&partition)?;
        let raised = [(partition.topic().id, partition.index(), leader_epoch)];
        self.0.metadata.raise_leader_epochs(&raised)?;
        let truncated = self.0.partitions.truncate(&partition, end, leader_epoch);
        // If the log is unchanged, it is served in the new epoch too.
        partition.set_leader_epoch(leader_epoch);
        Ok(truncated?)
    }

    /// Lets consumers that have read beyond `offset` find out that the source has other records
    /// there, and makes the others wait until the log has reached it again. The leader epochs from
    /// `own_from` on are not the source's. [`Self::truncate`] must follow.
    pub fn mark_divergence(
        &self,
        log: &LocalLog,
        offset: Offset,
        own_from: LeaderEpoch,
    ) -> Result<(), DestinationError> {
        let Some(partition) = &log.0 else { return Ok(()) };
        let current = partition.leader_epoch();
        // The source may reach an epoch that is not our own, so that is marked only if it must be.
        let is_needed = own_from <= current || offset < log.offsets().end;
        let none = LeaderEpoch::new(current.get().saturating_add(1));
        let first = if is_needed { own_from.min(current) } else { none };
        Ok(partition.lock().log.mark_divergence(offset, first..=current)?)
    }

    /// Gives up the records that a log which is being copied anew does not have again.
    pub fn end_refill(&self, log: &LocalLog) -> Result<(), DestinationError> {
        Ok(log.0.iter().try_for_each(Partition::end_refill)?)
    }

    /// Completes a restart of the log at a higher offset, whose new log start offset a crash has
    /// lost. A consumer would wait in vain for the offsets before it.
    pub fn skip_empty_start(&self, log: &LocalLog) {
        let offsets = log.offsets();
        let has_no_batch = |offset| matches!(log.with_batch(offset, |_| ()), Ok(None));
        let Some(partition) = &log.0 else { return };
        // Compaction leaves empty segments too, and their offsets are valid positions.
        let is_compacted = partition.topic().policy().settings.cleanup_policy.compact;
        if has_no_batch(offsets.end.plus(-1)) && has_no_batch(offsets.start) {
            partition.follow_log_start(offsets.end);
        } else if !is_compacted
            && partition.cleaning().cleaned_to().is_none()
            && let Ok(Some(first)) = log.with_batch(offsets.start, |batch| batch.offset_field())
        {
            let base_offset = partition.lock().log.base_offset_for(first);
            partition.follow_log_start(base_offset);
        }
    }

    /// Fails if [`Self::truncate`] cannot remove these batches.
    pub fn check_truncation(&self, log: &LocalLog, end: Offset) -> Result<(), DestinationError> {
        let Some(partition) = &log.0 else { return Ok(()) };
        self.check_not_moving(partition)?;
        Ok(partition.lock().log.plan_truncation(end).map(drop)?)
    }

    fn check_not_moving(&self, partition: &Partition) -> io::Result<()> {
        match self.0.moves.of(&partition.name()) {
            Some(_) => Err(io::Error::other("it is being moved to another log directory")),
            None => Ok(()),
        }
    }

    /// Appends an abort marker for each open transaction, unless its marker is `pending`.
    pub fn abort_transactions(
        &self,
        log: &LocalLog,
        pending: &HashSet<(TopicPartition, ProducerId)>,
    ) -> Result<Vec<AbortedTransaction>, DestinationError> {
        let (Some(partition), Some(_)) = (&log.0, log.first_open()) else {
            return Ok(Vec::new());
        };
        let now = self.0.env.clock.wall();
        let producers = partition.lock().log.active_producers();
        let mut aborted = Vec::new();
        for producer in producers {
            if pending.contains(&(partition.name(), producer.id)) {
                continue;
            }
            let Some(first_offset) = producer.transaction_start else { continue };
            let marker = marker_for(&producer, TransactionResult::Abort);
            let origin = Origin::Marker(marker.version);
            partition.append_for_promotion(build_marker(&marker, now)?, origin, now)?;
            let partition = partition.name();
            aborted.push(AbortedTransaction { partition, producer: producer.id, first_offset });
        }
        Ok(aborted)
    }

    /// Requests a sync of everything that has been appended, whatever the topic's durability.
    pub fn request_sync(&self, log: &LocalLog) {
        log.0.iter().for_each(Partition::queue_sync);
    }

    /// Makes the open logs of `topics` durable, whatever their durability. Cancel safe.
    pub async fn sync(&self, topics: &[Arc<Topic>]) -> Result<(), DestinationError> {
        let waiter = SyncWaiter::new();
        let mut waiting = Vec::new();
        for partition in topics.iter().flat_map(|topic| self.open_partitions(topic)) {
            let end = partition.offsets().view.log_end;
            if partition.synced_offset() < end {
                partition.add_sync_waiter(end, &waiter);
                partition.queue_sync();
                waiting.push((partition, end));
            }
        }
        waiter.completed().await;
        match waiting.iter().find(|(partition, end)| partition.synced_offset() < *end) {
            Some((log, _)) => {
                Err(io::Error::other(format!("{} cannot be synced", log.name())).into())
            }
            None => Ok(()),
        }
    }

    pub fn persist_log_start_offsets(&self) -> Result<(), DestinationError> {
        let registry = &self.0.partitions;
        let mut online = registry.directories().iter().filter(|directory| !directory.is_offline());
        Ok(online.try_for_each(|directory| registry.persist_log_start_offsets(directory))?)
    }

    fn open_partitions(&self, topic: &Topic) -> impl Iterator<Item = Arc<Partition>> {
        let indexes = (0..).take(topic.partitions.len()).map(PartitionIndex::new);
        indexes.filter_map(|index| match self.0.partitions.find(topic, index) {
            Lookup::Open(partition) if !partition.is_offline() => Some(partition),
            _ => None,
        })
    }
}

pub(super) fn for_each_batch(
    partition: &Partition,
    from: Offset,
    mut visit: impl FnMut(&StoredBatch<'_>) -> io::Result<()>,
) -> io::Result<()> {
    let view = partition.offsets().view;
    let mut next = from.max(view.log_start);
    while next < view.log_end {
        let bytes = read_batches(&view, next..view.log_end)?;
        partition.files_were_read();
        next = view.log_end;
        for (_, batch) in whole_batches(&bytes)? {
            next = batch.last_offset().plus(1);
            visit(&batch)?;
        }
    }
    Ok(())
}
