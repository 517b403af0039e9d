//! One fetch session: the partitions that the client and the broker have agreed on.
//!
//! A partition is *active* or *idle*. Fetches read the active ones in rank order. An idle one had
//! nothing to read, and holds a watch that reactivates it. Idle partitions are visited only when
//! the session is created or its [`ReadConditions`] change.

use std::collections::{BTreeMap, HashMap};
use std::sync::Arc;
use std::time::Duration;

use super::{
    Answer, Conditions, MustSend, Readings, SessionAsk, SessionPartition, SessionTopic, next_epoch,
};
use crate::broker::partition::{Changes, Watch, Watcher};
use crate::env::BytePermit;
use crate::types::{Offset, TopicId};

/// The memory charged for a session without partitions.
const SESSION_BYTES: usize = 1024;

/// The memory charged per partition: its entry, the two indexes, its watch, and the spare capacity
/// of each.
const PARTITION_BYTES: usize = 384;

/// The broker's state for one client's session.
#[derive(Debug)]
pub(super) struct Session {
    /// Assigned by the cache.
    pub(super) id: i32,
    /// The epoch that the next request must carry.
    pub(super) epoch: i32,
    pub(super) uses_topic_ids: bool,
    pub(super) created: Duration,
    pub(super) last_used: Duration,
    pub(super) changes: Arc<Changes>,
    /// Grown before partitions are added.
    pub(super) memory: BytePermit,
    conditions: Conditions,
    /// The positions in `cached` of the active partitions, by rank.
    active: BTreeMap<u64, u32>,
    next_rank: u64,
    places: HashMap<SessionPartition, u32>,
    cached: Vec<Option<Cached>>,
    free: Vec<u32>,
    name_bytes: usize,
}

#[derive(Debug)]
struct Cached {
    partition: SessionPartition,
    ask: SessionAsk,
    /// The value last sent, or -1.
    high_watermark: Offset,
    log_start: Offset,
    /// The id of the topic that was last read.
    topic_id: Option<TopicId>,
    /// The client has sent `params` since that read.
    is_restated: bool,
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

impl Session {
    pub(super) fn new(
        uses_topic_ids: bool,
        conditions: Conditions,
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
            places: HashMap::new(),
            cached: Vec::new(),
            free: Vec::new(),
            name_bytes: 0,
        }
    }

    pub(super) fn is_empty(&self) -> bool {
        self.places.is_empty()
    }

    pub(super) fn len(&self) -> usize {
        self.places.len()
    }

    /// Returns the session's memory after adding `requested`.
    pub(super) fn bytes_with(&self, asked: &[(SessionPartition, SessionAsk)]) -> usize {
        let (mut places, mut name_bytes) = (self.len(), self.name_bytes);
        for (partition, _) in asked.iter().filter(|(asked, _)| !self.places.contains_key(asked)) {
            places += 1;
            name_bytes += name_len(partition);
        }
        SESSION_BYTES + places.max(self.cached.len()) * PARTITION_BYTES + name_bytes
    }

    /// Applies the partition changes of a request.
    pub(super) fn update(
        &mut self,
        asked: &[(SessionPartition, SessionAsk)],
        forgotten: &[SessionPartition],
    ) {
        if self.cached.is_empty() {
            self.places.reserve(asked.len());
            self.cached.reserve_exact(asked.len());
        }
        for (partition, ask) in asked {
            let known = self.places.get(partition).copied();
            let place = known.unwrap_or_else(|| self.add(partition, *ask));
            if let Some(cached) = self.activate(place) {
                cached.ask = *ask;
                cached.is_restated = true;
            }
        }
        forgotten.iter().for_each(|partition| self.forget(partition));
    }

    /// Activates all partitions if the conditions have changed, because idleness depends on them.
    pub(super) fn set_conditions(&mut self, conditions: Conditions) {
        if std::mem::replace(&mut self.conditions, conditions) != conditions {
            for place in (0..).take(self.cached.len()) {
                self.activate(place);
            }
        }
    }

    /// Activates the partitions that have reported a change. Returns true if there were any.
    pub(super) fn activate_changed(&mut self) -> bool {
        let changed = self.changes.take();
        for &place in &changed {
            self.activate(place);
        }
        !changed.is_empty()
    }

    /// Returns the partitions to read, in order.
    pub(super) fn active(&self) -> impl ExactSizeIterator<Item = (SessionPartition, SessionAsk)> {
        self.active.values().map(|&place| {
            let cached =
                self.cached[place as usize].as_ref().expect("an active position is occupied");
            (cached.partition.clone(), cached.ask)
        })
    }

    /// Returns which results are new to the client, and records them as sent. Partitions for which
    /// `goes_last` holds move to the end of the read order.
    pub(super) fn take_note(
        &mut self,
        partitions: &[(SessionPartition, SessionAsk)],
        answers: &[Answer],
        readings: &dyn Readings,
        goes_last: impl Fn(&Answer) -> bool,
    ) -> Result<Vec<bool>, TopicRecreated> {
        let mut included = Vec::with_capacity(answers.len());
        for (index, ((partition, _), answer)) in partitions.iter().zip(answers).enumerate() {
            let place = self.places.get(partition).copied();
            let cached = place.and_then(|place| self.cached[place as usize].as_mut());
            let (Some(place), Some(cached)) = (place, cached) else {
                included.push(false);
                continue;
            };
            cached.read_from(readings.topic_id(index))?;
            included.push(cached.is_new(answer));
            let watcher = || Watcher { changes: Arc::clone(&self.changes), place };
            cached.watch = None;
            cached.watch = readings.watch_if_idle(index, &watcher);
            self.active.remove(&cached.rank);
            if goes_last(answer) {
                cached.rank = self.next_rank;
                self.next_rank += 1;
            }
            if cached.watch.is_none() {
                self.active.insert(cached.rank, place);
            }
        }
        Ok(included)
    }

    fn activate(&mut self, place: u32) -> Option<&mut Cached> {
        let cached = self.cached.get_mut(place as usize)?.as_mut()?;
        if cached.watch.take().is_some() {
            self.active.insert(cached.rank, place);
        }
        Some(cached)
    }

    fn add(&mut self, partition: &SessionPartition, ask: SessionAsk) -> u32 {
        let place = self.free.pop().unwrap_or_else(|| {
            self.cached.push(None);
            u32::try_from(self.cached.len() - 1).expect("a budget holds fewer than 2^32 partitions")
        });
        self.cached[place as usize] = Some(Cached {
            partition: partition.clone(),
            ask,
            high_watermark: Offset::NONE,
            log_start: Offset::NONE,
            topic_id: None,
            is_restated: true,
            rank: self.next_rank,
            watch: None,
        });
        self.places.insert(partition.clone(), place);
        self.active.insert(self.next_rank, place);
        self.next_rank += 1;
        self.name_bytes += name_len(partition);
        place
    }

    fn forget(&mut self, partition: &SessionPartition) {
        let Some(place) = self.places.remove(partition) else { return };
        if let Some(cached) = self.cached[place as usize].take() {
            self.active.remove(&cached.rank);
        }
        self.free.push(place);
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

impl Cached {
    /// Records the topic that was read. Nothing from a deleted topic applies to a new topic of the
    /// same name: neither what the client was sent, nor a fetch offset that the client has not sent
    /// again.
    fn read_from(&mut self, topic_id: Option<TopicId>) -> Result<(), TopicRecreated> {
        let is_restated = std::mem::take(&mut self.is_restated);
        let Some(topic_id) = topic_id else { return Ok(()) };
        if self.topic_id.replace(topic_id).is_none_or(|before| before == topic_id) {
            return Ok(());
        }
        self.high_watermark = Offset::NONE;
        if is_restated { Ok(()) } else { Err(TopicRecreated) }
    }

    /// Returns true if the result must be sent (Kafka's `maybeUpdateResponseData`).
    fn is_new(&mut self, answer: &Answer) -> bool {
        let moved =
            self.high_watermark != answer.high_watermark || self.log_start != answer.log_start;
        self.high_watermark = answer.high_watermark;
        self.log_start = answer.log_start;
        if answer.must_send == MustSend::Error {
            // Ensure that the first result after the error counts as changed.
            self.high_watermark = Offset::NONE;
        }
        moved || answer.bytes > 0 || answer.must_send != MustSend::IfNew
    }
}
