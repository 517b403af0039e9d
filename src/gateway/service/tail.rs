//! Follows partitions of a topic. A tail has no task and no buffer: it reads when its consumer asks
//! for more, which is its back pressure.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use highwater_broker::OffsetQuery;
use highwater_broker::session::Session;
use highwater_env::{BytePermit, Shutdown};
use highwater_log::{Isolation, OwnedRecord};
use highwater_types::{LeaderEpoch, Offset, PartitionIndex};

use super::cursor::{Cursor, Selection};
use super::error::ApiError;
use super::filter::RecordFilter;
use super::read::{
    Filter, NextOffset, OFFSET_OUT_OF_RANGE, OVER_QUOTA, Position, ReadOptions, Skipped, Start,
    find_next_offsets, find_offset, find_offsets, read,
};

/// The size of one read. A client that stops reading pins about twice as much.
const READ_BYTES: usize = 128 * 1024;

#[derive(Clone, Debug)]
pub enum Origin {
    /// The same start in each partition.
    New(Start),
    Resume(Cursor<1>),
}

pub struct Tail {
    session: Session,
    selection: Selection,
    /// The next offset of each selected partition.
    cursor: Cursor<1>,
    isolation: Isolation,
    filter: Filter,
    /// The number of reads. Each starts at another partition, so that none is starved.
    turn: usize,
    /// The error of one partition, which follows the events of the others.
    failure: Option<ApiError>,
}

/// The result of one read, in offset order within each partition.
#[derive(Debug, Default)]
pub struct Events {
    pub events: Vec<Event>,
    /// Memory reserved for the records; drop it after them.
    pub memory: Option<BytePermit>,
}

#[derive(Debug)]
pub enum Event {
    Record(PartitionIndex, OwnedRecord),
    Skipped(Skipped),
    /// The log has lost the records from this offset on, and the tail goes back there.
    Truncated(PartitionIndex, Offset),
}

impl Tail {
    pub async fn open(
        session: Session,
        selection: Selection,
        origin: Origin,
        isolation: Isolation,
        filter: RecordFilter,
    ) -> Result<Self, ApiError> {
        let Selection { topic, topic_id, partitions, .. } = &selection;
        let starts: Vec<_> = match origin {
            Origin::New(Start::At(offset)) => vec![offset.into(); partitions.len()],
            Origin::New(Start::Find(query)) => {
                let found = find_offsets(&session, topic, partitions, query, isolation).await?;
                found.into_iter().map(NextOffset::from).collect()
            }
            Origin::Resume(cursor) => partitions.iter().map(|index| cursor.get(*index)).collect(),
        };
        let latest = OffsetQuery::Latest;
        let ends =
            find_next_offsets(&session, topic, partitions, latest, Isolation::ReadUncommitted)
                .await?;
        let mut cursor = Cursor { topic_id: *topic_id, offsets: BTreeMap::new() };
        for ((&partition, start), end) in partitions.iter().zip(starts).zip(ends) {
            cursor.set(partition, check_start(partition, start, end)?);
        }
        let filter: Filter = Arc::new(move |record| filter.matches(record));
        Ok(Self { session, selection, cursor, isolation, filter, turn: 0, failure: None })
    }

    /// The position after the events that have been returned.
    pub fn cursor(&self) -> &Cursor<1> {
        &self.cursor
    }

    /// Waits up to `wait` for events. An error ends the tail.
    pub async fn next(
        &mut self,
        records_max: usize,
        wait: Duration,
        stopping: &Shutdown,
    ) -> Result<Events, ApiError> {
        if let Some(error) = self.failure.take() {
            return Err(error);
        }
        let positions = self.next_positions();
        let filter = Some(Arc::clone(&self.filter));
        let options = ReadOptions {
            records_max,
            bytes_max: READ_BYTES,
            wait,
            isolation: self.isolation,
            filter,
        };
        let read = read(&self.session, &positions, options, stopping).await;
        // The rights or the topic may have changed during the wait.
        self.selection.refresh(&self.session)?;
        let read = match read {
            Err(error) if error.error_code == OVER_QUOTA => return Ok(Events::default()),
            other => other?,
        };
        let mut events = Vec::new();
        for (at, result) in positions.iter().zip(read.partitions) {
            let next = match result {
                Ok(read) => {
                    let next = read.next();
                    if next.offset < at.offset {
                        events.push(Event::Truncated(at.partition, next.offset));
                    }
                    events.extend(
                        read.records.into_iter().map(|record| Event::Record(at.partition, record)),
                    );
                    next
                }
                Err(error) => match self.skip(at, error).await {
                    Ok(skipped) => {
                        events.push(Event::Skipped(skipped.clone()));
                        skipped.offsets.end.into()
                    }
                    Err(error) => {
                        self.failure = Some(error);
                        NextOffset { offset: at.offset, epoch: at.epoch }
                    }
                },
            };
            self.cursor.set(at.partition, next);
        }
        Ok(Events { events, memory: Some(read.memory) })
    }

    fn next_positions(&mut self) -> Vec<Position> {
        let Selection { topic, partitions, .. } = &self.selection;
        let position = |&index| Position::new(Arc::clone(topic), index, self.cursor.get(index));
        let mut positions: Vec<_> = partitions.iter().map(position).collect();
        positions.rotate_left(self.turn % partitions.len().max(1));
        self.turn += 1;
        positions
    }

    /// Finds the way past unreadable or deleted records.
    async fn skip(&self, at: &Position, error: ApiError) -> Result<Skipped, ApiError> {
        let Position { ref topic, partition, offset, .. } = *at;
        if error.error_code != OFFSET_OUT_OF_RANGE {
            return Skipped::of(partition, offset, error);
        }
        let query = OffsetQuery::Earliest;
        let start = find_offset(&self.session, topic, partition, query, self.isolation).await?;
        if start <= offset {
            return Err(error);
        }
        Ok(Skipped { partition, offsets: offset..start, cause: "the records were deleted".into() })
    }
}

/// A start with an epoch may be past `end`: the first read finds where the log was truncated.
fn check_start(
    partition: PartitionIndex,
    start: NextOffset,
    end: NextOffset,
) -> Result<NextOffset, ApiError> {
    let message = match start.epoch {
        LeaderEpoch::NONE if start.offset <= end.offset => {
            return Ok(NextOffset { epoch: end.epoch, ..start });
        }
        LeaderEpoch::NONE => {
            format!(
                "offset {} is past the end of partition {partition}, {}",
                start.offset, end.offset
            )
        }
        epoch if epoch <= end.epoch => return Ok(start),
        epoch => format!(
            "the cursor is from another copy of partition {partition}: its leader epoch is {epoch}, \
             and this one has reached {}",
            end.epoch
        ),
    };
    Err(ApiError::new(OFFSET_OUT_OF_RANGE, message))
}
