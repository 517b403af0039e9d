//! One fetch session: the partitions that the client and the broker have agreed on.
//!
//! A partition is *active* or *idle*. Fetches read the active ones in rank order. An idle one had
//! nothing to read, and holds a watch that reactivates it. Idle partitions are visited only when
//! the session is created or its [`ReadConditions`] change.

use std::collections::{BTreeMap, HashMap};
use std::sync::Arc;
use std::time::Duration;

use highwater_broker_partitions::partition::{SessionChanges, Watch, Watcher};
use highwater_env::BytePermit;
use highwater_types::{Offset, TopicId};

use super::{
    MustSend, PartitionFetchParams, PartitionReads, ReadConditions, ReadSummary, SessionPartition,
    SessionTopic, next_epoch,
};

/// The memory charged for a session without partitions.
const SESSION_BYTES: usize = 1024;

/// The memory charged per partition: its entry, the two indexes, its watch, and the spare capacity
/// of each.
const PARTITION_BYTES: usize = 384;

/// The broker's state for one client's session.
#[derive(Debug)]
pub(super) struct FetchSession {
    /// Assigned by the cache.
    pub(super) id: i32,
    /// The epoch that the next request must carry.
    pub(super) epoch: i32,
    pub(super) uses_topic_ids: bool,
    pub(super) created: Duration,
    pub(super) last_used: Duration,
    pub(super) changes: Arc<SessionChanges>,
    /// Grown before partitions are added.
    pub(super) memory: BytePermit,
    pub(super) conditions: ReadConditions,
    /// The positions in `cached` of the active partitions, by rank.
    active: BTreeMap<u64, u32>,
    next_rank: u64,
    positions: HashMap<SessionPartition, u32>,
    cached: Vec<Option<CachedPartition>>,
    free: Vec<u32>,
    name_bytes: usize,
}

#[derive(Debug)]
struct CachedPartition {
    partition: SessionPartition,
    params: PartitionFetchParams,
    /// The value last sent, or -1.
    high_watermark: Offset,
    log_start_offset: Offset,
    /// The id of the topic that was last read.
    topic_id: Option<TopicId>,
    /// The client has sent `params` since that read.
    params_resent: bool,
    /// A partition that returns records gets the highest rank, so that a small size limit starves
    /// no partition.
    rank: u64,
    /// Set while the partition is idle.
    watch: Option<Watch>,
}

/// A topic name in the session now refers to a different topic than the one that its fetch offset
/// belongs to.
#[derive(Debug)]
pub(super) struct TopicRecreated;

impl FetchSession {
    pub(super) fn new(
        uses_topic_ids: bool,
        conditions: ReadConditions,
        memory: BytePermit,
        now: Duration,
    ) -> Self {
        Self {
            id: super::NO_SESSION,
            epoch: next_epoch(super::INITIAL_EPOCH),
            uses_topic_ids,
            created: now,
            last_used: now,
            changes: Arc::default(),
            memory,
            conditions,
            active: BTreeMap::new(),
            next_rank: 0,
            positions: HashMap::new(),
            cached: Vec::new(),
            free: Vec::new(),
            name_bytes: 0,
        }
    }

    pub(super) fn is_empty(&self) -> bool {
        self.positions.is_empty()
    }

    pub(super) fn len(&self) -> usize {
        self.positions.len()
    }

    /// Returns the session's memory after adding `requested`.
    pub(super) fn bytes_with(
        &self,
        requested: &[(SessionPartition, PartitionFetchParams)],
    ) -> usize {
        let mut positions = self.len();
        let mut name_bytes = self.name_bytes;
        for (partition, _) in
            requested.iter().filter(|(requested, _)| !self.positions.contains_key(requested))
        {
            positions += 1;
            name_bytes += name_len(partition);
        }
        SESSION_BYTES + positions.max(self.cached.len()) * PARTITION_BYTES + name_bytes
    }

    /// Applies the partition changes of a request.
    pub(super) fn update(
        &mut self,
        requested: &[(SessionPartition, PartitionFetchParams)],
        forgotten: &[SessionPartition],
    ) {
        if self.cached.is_empty() {
            self.positions.reserve(requested.len());
            self.cached.reserve_exact(requested.len());
        }
        for (partition, params) in requested {
            let existing = self.positions.get(partition).copied();
            let position = existing.unwrap_or_else(|| self.add(partition, *params));
            if let Some(cached) = self.activate(position) {
                cached.params = *params;
                cached.params_resent = true;
            }
        }
        forgotten.iter().for_each(|partition| self.forget(partition));
    }

    /// Activates all partitions if the conditions have changed, because idleness depends on them.
    pub(super) fn set_conditions(&mut self, conditions: ReadConditions) {
        if std::mem::replace(&mut self.conditions, conditions) != conditions {
            for position in (0..).take(self.cached.len()) {
                self.activate(position);
            }
        }
    }

    /// Activates the partitions that have reported a change. Returns true if there were any.
    pub(super) fn activate_changed(&mut self) -> bool {
        let changed = self.changes.take();
        for &position in &changed {
            self.activate(position);
        }
        !changed.is_empty()
    }

    /// Returns the partitions to read, in order.
    pub(super) fn active(
        &self,
    ) -> impl ExactSizeIterator<Item = (SessionPartition, PartitionFetchParams)> {
        self.active.values().map(|&position| {
            let cached =
                self.cached[position as usize].as_ref().expect("an active position is occupied");
            (cached.partition.clone(), cached.params)
        })
    }

    /// Returns which results are new to the client, and records them as sent. Partitions for which
    /// `moves_to_end` holds move to the end of the read order.
    pub(super) fn record_results(
        &mut self,
        partitions: &[(SessionPartition, PartitionFetchParams)],
        summaries: &[ReadSummary],
        partition_reads: &dyn PartitionReads,
        moves_to_end: impl Fn(&ReadSummary) -> bool,
    ) -> Result<Vec<bool>, TopicRecreated> {
        let mut included = Vec::with_capacity(summaries.len());
        for (index, ((partition, _), summary)) in partitions.iter().zip(summaries).enumerate() {
            let position = self.positions.get(partition).copied();
            let cached = position.and_then(|position| self.cached[position as usize].as_mut());
            let (Some(position), Some(cached)) = (position, cached) else {
                included.push(false);
                continue;
            };
            cached.record_topic_id(partition_reads.topic_id(index))?;
            included.push(cached.update_response_data(summary));
            let watcher = || Watcher { changes: Arc::clone(&self.changes), position };
            cached.watch = None;
            cached.watch = partition_reads.watch_if_idle(index, &watcher);
            self.active.remove(&cached.rank);
            if moves_to_end(summary) {
                cached.rank = self.next_rank;
                self.next_rank += 1;
            }
            if cached.watch.is_none() {
                self.active.insert(cached.rank, position);
            }
        }
        Ok(included)
    }

    fn activate(&mut self, position: u32) -> Option<&mut CachedPartition> {
        let cached = self.cached.get_mut(position as usize)?.as_mut()?;
        if cached.watch.take().is_some() {
            self.active.insert(cached.rank, position);
        }
        Some(cached)
    }

    fn add(&mut self, partition: &SessionPartition, params: PartitionFetchParams) -> u32 {
        let position = self.free.pop().unwrap_or_else(|| {
            self.cached.push(None);
            u32::try_from(self.cached.len() - 1).expect("a budget holds fewer than 2^32 partitions")
        });
        self.cached[position as usize] = Some(CachedPartition {
            partition: partition.clone(),
            params,
            high_watermark: Offset::NONE,
            log_start_offset: Offset::NONE,
            topic_id: None,
            params_resent: true,
            rank: self.next_rank,
            watch: None,
        });
        self.positions.insert(partition.clone(), position);
        self.active.insert(self.next_rank, position);
        self.next_rank += 1;
        self.name_bytes += name_len(partition);
        position
    }

    fn forget(&mut self, partition: &SessionPartition) {
        let Some(position) = self.positions.remove(partition) else { return };
        if let Some(cached) = self.cached[position as usize].take() {
            self.active.remove(&cached.rank);
        }
        self.free.push(position);
        self.name_bytes -= name_len(partition);
    }
}

/// Charged per partition, because partitions that are added separately do not share the name.
fn name_len(partition: &SessionPartition) -> usize {
    match &partition.topic {
        SessionTopic::Name(name) => name.len(),
        SessionTopic::Id(_) => 0,
    }
}

impl CachedPartition {
    /// Records the topic that was read. Nothing from a deleted topic applies to a new topic of the
    /// same name: neither what the client was sent, nor a fetch offset that the client has not sent
    /// again.
    fn record_topic_id(&mut self, topic_id: Option<TopicId>) -> Result<(), TopicRecreated> {
        let params_resent = std::mem::take(&mut self.params_resent);
        let Some(topic_id) = topic_id else { return Ok(()) };
        if self.topic_id.replace(topic_id).is_none_or(|before| before == topic_id) {
            return Ok(());
        }
        self.high_watermark = Offset::NONE;
        if params_resent { Ok(()) } else { Err(TopicRecreated) }
    }

    /// Returns true if the result must be sent (Kafka's `maybeUpdateResponseData`).
    fn update_response_data(&mut self, summary: &ReadSummary) -> bool {
        let offsets_changed = self.high_watermark != summary.high_watermark
            || self.log_start_offset != summary.log_start;
        self.high_watermark = summary.high_watermark;
        self.log_start_offset = summary.log_start;
        if summary.must_send == MustSend::Error {
            // Ensure that the first result after the error counts as changed.
            self.high_watermark = Offset::NONE;
        }
        offsets_changed || summary.bytes > 0 || summary.must_send != MustSend::IfNew
    }
}
