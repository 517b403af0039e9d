//! Reads the next records of a consumer. Its positions move only when the caller confirms that the
//! records were delivered, so a poll that is cancelled loses nothing.
//!
//! A poll decides which partitions it reads, in which order and from which offsets. It then gathers
//! records until it has its minimum of bytes, which changes no state of the consumer.

use std::sync::Arc;
use std::time::Duration;

use highwater_broker::OffsetQuery;
use highwater_broker::session::{Session, TopicRef};
use highwater_coordinator::groups::plain_member::FetchedOffset;
use highwater_env::BytePermit;
use highwater_log::OwnedRecord;
use highwater_types::{LeaderEpoch, Offset, TopicId};
use tokio::sync::OwnedSemaphorePermit;

use super::positions::{Assigned, Cursor, Mode, Version};
use super::{Consumer, ILLEGAL_STATE, OffsetReset, Partition, Shared};
use crate::error::ApiError;
use crate::read::{
    NextOffset, OFFSET_OUT_OF_RANGE, PartitionRecords, Position, RECORDS_MAX, ReadOptions,
    WAIT_MAX, bytes_max, read,
};

/// The time between checks whether a transaction that commits offsets has ended. The coordinator
/// does not announce that.
const UNSTABLE_OFFSET_BACKOFF: Duration = Duration::from_millis(100);

/// The limits apply to all partitions together.
#[derive(Clone, Copy, Debug)]
pub struct PollOptions {
    pub records_max: usize,
    /// The limit on keys, values and headers. A larger first record is returned alone.
    pub bytes_max: usize,
    /// The poll waits for this many bytes. It always waits for one record.
    pub bytes_min: usize,
    pub wait: Duration,
}

#[derive(Debug, Default)]
pub struct Polled {
    pub partitions: Vec<PolledPartition>,
    /// Memory reserved for the records; drop it after them.
    pub memory: Vec<BytePermit>,
    pub delivery: Delivery,
}

#[derive(Debug)]
pub struct PolledPartition {
    pub partition: Partition,
    /// Never empty.
    pub records: Vec<OwnedRecord>,
}

/// The records of a poll on their way to the client. If it is dropped without a confirmation, the
/// next poll returns them again. Until then, other polls wait.
#[derive(Debug, Default)]
pub struct Delivery {
    /// The next position of each polled partition.
    moves: Vec<(Partition, Version, NextOffset)>,
    consumer: Option<(Arc<Shared>, OwnedSemaphorePermit)>,
}

enum Attempt {
    Done(Polled),
    /// Positions have changed, or have yet to be found.
    Again,
}

impl Consumer {
    /// Waits for an assignment and for records. A batch that cannot be decoded fails one poll with
    /// an error that has a `next_offset`, and is then skipped.
    pub async fn poll(&self, session: &Session, options: PollOptions) -> Result<Polled, ApiError> {
        let clock = session.clock();
        let shared = &self.shared;
        let deadline = clock.monotonic() + options.wait.min(WAIT_MAX);
        let is_over = || clock.monotonic() >= deadline || shared.stopping.is_requested();
        let turn = tokio::select! {
            biased;
            Ok(turn) = Arc::clone(&self.poll_turn).acquire_owned() => turn,
            () = clock.sleep_until(deadline) => return Ok(Polled::default()),
        };
        loop {
            let mut changes = self.changes();
            let is_last = is_over();
            let attempt = tokio::select! {
                biased;
                attempt = shared.attempt(session, options, deadline) => attempt?,
                _ = changes.changed(), if !is_last => Attempt::Again,
            };
            match attempt {
                Attempt::Done(mut polled) => {
                    polled.delivery.consumer = Some((Arc::clone(shared), turn));
                    return Ok(polled);
                }
                Attempt::Again if is_last => return Ok(Polled::default()),
                Attempt::Again => {}
            }
        }
    }
}

impl Shared {
    async fn attempt(
        &self,
        session: &Session,
        options: PollOptions,
        mut deadline: Duration,
    ) -> Result<Attempt, ApiError> {
        let (sources, has_unstable) = self.sources(session).await?;
        if has_unstable {
            deadline = deadline.min(session.clock().monotonic() + UNSTABLE_OFFSET_BACKOFF);
        }
        if sources.is_empty() {
            tokio::select! {
                () = session.clock().sleep_until(deadline) => {}
                () = self.stopping.requested() => {}
            }
            return Ok(Attempt::Again);
        }
        let Gathered { mut sources, memory } =
            self.gather(session, sources, options, deadline).await?;
        let mut is_incomplete = has_unstable;
        for source in &mut sources {
            is_incomplete |= self.recover(session, source).await?;
        }
        let (partitions, moves) = self.accept(sources, &mut is_incomplete)?;
        if partitions.is_empty() && is_incomplete {
            return Ok(Attempt::Again);
        }
        let delivery = Delivery { moves, consumer: None };
        Ok(Attempt::Done(Polled { partitions, memory, delivery }))
    }

    /// Handles an error that the client need not see, and returns true if there was one.
    async fn recover(&self, session: &Session, source: &mut Source) -> Result<bool, ApiError> {
        let Some(error) = &source.error else { return Ok(false) };
        if error.error_code == OFFSET_OUT_OF_RANGE && source.next.epoch != LeaderEpoch::NONE {
            // Any client can commit an epoch that the partition never had. The offset decides.
            source.next.epoch = LeaderEpoch::NONE;
        } else if error.error_code == OFFSET_OUT_OF_RANGE {
            let Some(query) = self.options.offset_reset.query() else { return Ok(false) };
            source.next = self.find(session, &source.partition, query).await?.into();
        } else if !self.has_lost_topic(session, source.topic_id) {
            return Ok(false);
        }
        source.error = None;
        Ok(true)
    }

    /// Drops what a seek or a rebalance has made stale, and sets `is_incomplete` if it does, or if
    /// a position goes back. The error of a partition is returned unless an earlier partition has
    /// records.
    #[expect(clippy::type_complexity, reason = "the two halves of a poll")]
    fn accept(
        &self,
        sources: Vec<Source>,
        is_incomplete: &mut bool,
    ) -> Result<(Vec<PolledPartition>, Vec<(Partition, Version, NextOffset)>), ApiError> {
        let mut positions = self.positions.lock();
        let mut partitions = Vec::<PolledPartition>::new();
        let mut moves = Vec::new();
        for Source { partition, version, next, records, error, .. } in sources {
            let Some(cursor) =
                positions.unchanged(&partition, version).filter(|cursor| cursor.is_active())
            else {
                *is_incomplete = true;
                continue;
            };
            match (records.last(), error) {
                (Some(last), _) => {
                    cursor.processing_until = Some(last.offset.plus(1));
                    moves.push((partition.clone(), version, next));
                    partitions.push(PolledPartition { partition, records });
                }
                (None, Some(error)) if partitions.is_empty() => {
                    let skipped = error.next_offset.map(|offset| Offset::new(offset).into());
                    cursor.position = skipped.or(cursor.position);
                    positions.served_first = Some(partition);
                    return Err(error);
                }
                (None, Some(_)) => {}
                (None, None) => *is_incomplete |= cursor.move_to(next),
            }
        }
        if let Some(first) = partitions.first() {
            positions.served_first = Some(first.partition.clone());
        }
        Ok((partitions, moves))
    }

    /// Also returns whether a partition is missing because a transaction is committing its offset.
    async fn sources(&self, session: &Session) -> Result<(Vec<Source>, bool), ApiError> {
        self.check_state()?;
        self.follow_recreated_topics(session);
        let has_unstable = self.find_positions(session).await?;
        let metadata = session.metadata();
        let positions = self.positions.lock();
        let is_manual = matches!(positions.mode, Mode::Manual);
        let active =
            positions.active().filter(|entry| is_manual || metadata.has_topic_id(entry.1.topic_id));
        let mut sources: Vec<_> =
            active.filter_map(|(at, cursor)| Source::of(at, cursor)).collect();
        let served = positions.served_first.as_ref();
        let first = sources.partition_point(|source| Some(&source.partition) <= served);
        sources.rotate_left(first);
        Ok((sources, has_unstable))
    }

    /// Whether a subscribed topic was deleted. The next heartbeat then revokes its partitions.
    fn has_lost_topic(&self, session: &Session, id: TopicId) -> bool {
        self.positions.lock().subscription().is_some() && !session.metadata().has_topic_id(id)
    }

    fn check_state(&self) -> Result<(), ApiError> {
        let positions = self.positions.lock();
        match (&positions.failure, &positions.mode) {
            (Some(failure), _) => Err(failure.clone()),
            (None, Mode::Unsubscribed) if !self.stopping.is_requested() => {
                let message = "the consumer has no subscription and no assigned partitions";
                Err(ApiError::new(ILLEGAL_STATE, message))
            }
            (None, _) => Ok(()),
        }
    }

    /// A manual assignment names topics, so it starts over in a new topic with the same name.
    fn follow_recreated_topics(&self, session: &Session) {
        let metadata = session.metadata();
        let mut positions = self.positions.lock();
        if !matches!(positions.mode, Mode::Manual) {
            return;
        }
        let deleted = positions.active().filter(|entry| !metadata.has_topic_id(entry.1.topic_id));
        let recreated = deleted.filter_map(|(partition, _)| {
            let topic_id = metadata.topic_for_describe(TopicRef::Name(&partition.topic))?.id;
            Some((partition.clone(), Assigned { topic_id, initial_end: None }))
        });
        for (partition, assigned) in recreated.collect::<Vec<_>>() {
            positions.add(partition, &assigned);
        }
    }

    /// Starts each new partition at its committed offset, or else as `auto.offset.reset` says.
    /// Returns true if an offset is unstable.
    async fn find_positions(&self, session: &Session) -> Result<bool, ApiError> {
        let new: Vec<(Partition, Version, Option<Offset>)> = {
            let positions = self.positions.lock();
            let new = positions.active().filter(|(_, cursor)| cursor.position.is_none());
            new.map(|(at, cursor)| (at.clone(), cursor.version, cursor.initial_end)).collect()
        };
        if new.is_empty() {
            return Ok(false);
        }
        let partitions = new.iter().map(|entry| entry.0.clone()).collect();
        let mut fetched =
            self.group(session).stable_offsets(partitions).await?.into_iter().peekable();
        let mut has_unstable = false;
        for (partition, version, initial_end) in new {
            match fetched.next_if(|entry| entry.0 == partition).map(|entry| entry.1) {
                Some(FetchedOffset::Unstable) => has_unstable = true,
                Some(FetchedOffset::Committed { offset, epoch, .. }) => {
                    if let Some(cursor) = self.positions.lock().unchanged(&partition, version) {
                        cursor.resume_at(NextOffset { offset, epoch });
                    }
                }
                // The topic was deleted, or is hidden.
                None if self.positions.lock().subscription().is_some() => {}
                None => return Err(ApiError::unknown_topic(&partition.topic)),
                Some(FetchedOffset::Absent) => {
                    let offset = self.first_offset(session, &partition, initial_end).await?;
                    if let Some(cursor) = self.positions.lock().unchanged(&partition, version) {
                        cursor.position = Some(offset.into());
                    }
                }
            }
        }
        Ok(has_unstable)
    }

    async fn first_offset(
        &self,
        session: &Session,
        partition: &Partition,
        initial_end: Option<Offset>,
    ) -> Result<Offset, ApiError> {
        match (initial_end, self.options.offset_reset.query()) {
            (Some(end), _) => Ok(end),
            (None, Some(query)) => self.find(session, partition, query).await,
            (None, None) => {
                let message =
                    format!("{partition} has no committed offset, and auto.offset.reset is none");
                Err(ApiError::new(ILLEGAL_STATE, message))
            }
        }
    }

    async fn gather(
        &self,
        session: &Session,
        mut sources: Vec<Source>,
        options: PollOptions,
        deadline: Duration,
    ) -> Result<Gathered, ApiError> {
        let records_max = options.records_max.clamp(1, RECORDS_MAX);
        let bytes_max = options.bytes_max.clamp(1, bytes_max(session));
        let mut records = 0;
        let mut bytes = 0;
        let mut memory = Vec::new();
        loop {
            let positions: Vec<_> = sources.iter().map(Source::position).collect();
            let remaining = ReadOptions {
                records_max: records_max - records,
                bytes_max: bytes_max - bytes,
                wait: deadline.saturating_sub(session.clock().monotonic()),
                isolation: self.options.isolation,
                filter: None,
            };
            let is_last = remaining.wait.is_zero();
            let read = match read(session, &positions, remaining, &self.stopping).await {
                Ok(read) => read,
                Err(_) if records > 0 => break,
                Err(error) => return Err(error),
            };
            let new = || read.partitions.iter().flatten().flat_map(|partition| &partition.records);
            let new_records = new().count();
            let new_bytes = new().map(content_bytes).sum::<usize>();
            if records > 0 && bytes + new_bytes > bytes_max {
                break;
            }
            let has_failed = read.partitions.iter().any(Result::is_err);
            records += new_records;
            bytes += new_bytes;
            sources.iter_mut().zip(read.partitions).for_each(|(source, read)| source.add(read));
            memory.push(read.memory);
            let is_enough = bytes >= options.bytes_min.min(bytes_max) || records >= records_max;
            if is_enough || is_last || has_failed || new_records == 0 {
                break;
            }
        }
        Ok(Gathered { sources, memory })
    }
}

impl Delivery {
    /// Delivers the partition at `index` of the poll only up to `next_offset`.
    pub fn truncate(&mut self, index: usize, next_offset: Offset) {
        self.moves[index].2.offset = next_offset;
    }

    /// Moves the positions behind the records.
    pub fn confirm(self) {
        let Some((shared, _turn)) = self.consumer else { return };
        let mut positions = shared.positions.lock();
        for (partition, version, next) in self.moves {
            if let Some(cursor) = positions.unchanged(&partition, version) {
                cursor.position = Some(next);
                cursor.processing_until =
                    cursor.processing_until.map(|offset| offset.min(next.offset));
            }
        }
    }
}

impl OffsetReset {
    fn query(self) -> Option<OffsetQuery> {
        match self {
            Self::Earliest => Some(OffsetQuery::Earliest),
            Self::Latest => Some(OffsetQuery::Latest),
            Self::None => None,
        }
    }
}

/// One partition of a poll.
#[derive(Debug)]
struct Source {
    partition: Partition,
    topic_id: TopicId,
    version: Version,
    /// The offset behind `records`.
    next: NextOffset,
    records: Vec<OwnedRecord>,
    /// Why not even one record could be read.
    error: Option<ApiError>,
}

#[derive(Debug)]
struct Gathered {
    sources: Vec<Source>,
    memory: Vec<BytePermit>,
}

impl Source {
    /// `None` if the cursor has no position yet.
    fn of(partition: &Partition, cursor: &Cursor) -> Option<Self> {
        Some(Self {
            partition: partition.clone(),
            topic_id: cursor.topic_id,
            version: cursor.version,
            next: cursor.position?,
            records: Vec::new(),
            error: None,
        })
    }

    fn position(&self) -> Position {
        Position::new(Arc::clone(&self.partition.topic), self.partition.index, self.next)
    }

    fn add(&mut self, read: Result<PartitionRecords, ApiError>) {
        match read {
            Ok(read) if self.records.is_empty() => {
                self.next = read.next();
                self.records = read.records;
            }
            Ok(read) if read.next_offset >= self.next.offset => {
                self.next = read.next();
                self.records.extend(read.records);
            }
            Err(error) if self.records.is_empty() => self.error = Some(error),
            // The next poll meets the truncation or the error again.
            Ok(_) | Err(_) => {}
        }
    }
}

fn content_bytes(record: &OwnedRecord) -> usize {
    let len = |bytes: &Option<Vec<u8>>| bytes.as_ref().map_or(0, Vec::len);
    let headers = record.headers.iter().map(|(name, value)| name.len() + len(value));
    len(&record.key) + len(&record.value) + headers.sum::<usize>()
}
