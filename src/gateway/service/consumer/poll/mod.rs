//! Reads the next records of a consumer. Its positions move only when the caller confirms that the
//! records were delivered, so a poll that is cancelled loses nothing.

mod gather;
mod start;

use std::sync::Arc;
use std::time::Duration;

use highwater_broker::session::Session;
use highwater_env::BytePermit;
use highwater_log::OwnedRecord;
use highwater_types::{LeaderEpoch, Offset};
use tokio::sync::OwnedSemaphorePermit;

use self::gather::{Gathered, Source};
use super::positions::Version;
use super::{Consumer, Partition, Shared};
use crate::error::ApiError;
use crate::read::{NextOffset, OFFSET_OUT_OF_RANGE, WAIT_MAX};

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
