//! Follows partitions of a topic. A tail has no task and no buffer: it reads when its consumer asks
//! for more, which is its back pressure.

use std::sync::Arc;
use std::time::Duration;

use highwater_broker::OffsetQuery;
use highwater_broker::session::{Session, TopicRef};
use highwater_env::{BytePermit, Shutdown};
use highwater_log::{Isolation, OwnedRecord};
use highwater_types::{LeaderEpoch, Offset, PartitionIndex};

use super::cursor::{Cursor, Selection};
use super::error::ApiError;
use super::filter::RecordFilter;
use super::read::{
    Filter, NextOffset, OFFSET_OUT_OF_RANGE, OVER_QUOTA, Position, ReadOptions, Skipped, Start,
    add_epochs, find_offset, find_offsets, of_another_copy, read,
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
    /// With the position after the record.
    Record(PartitionIndex, OwnedRecord, NextOffset),
    Skipped(Skipped),
    /// The log has lost the records from this position on, and the tail goes back there.
    Truncated(PartitionIndex, NextOffset),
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
        let find = |query, isolation| find_offsets(&session, topic, partitions, query, isolation);
        let starts: Vec<NextOffset> = match origin {
            Origin::New(Start::At(offset)) => vec![offset.into(); partitions.len()],
            Origin::New(Start::Find(query)) => {
                find(query, isolation).await?.into_iter().map(NextOffset::from).collect()
            }
            Origin::Resume(cursor) => partitions.iter().map(|index| cursor.get(*index)).collect(),
        };
        let position = |(&index, start)| Position::new(Arc::clone(topic), index, start);
        let mut starts = Vec::from_iter(partitions.iter().zip(starts).map(position));
        let ends = find(OffsetQuery::Latest, Isolation::ReadUncommitted).await?;
        starts.iter().zip(ends).try_for_each(|(start, end)| check_start(&session, start, end))?;
        add_epochs(&session, &mut starts).await;
        let offsets = starts.iter().map(|start| (start.partition, ([start.offset], start.epoch)));
        let cursor = Cursor { topic_id: *topic_id, offsets: offsets.collect() };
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
                        events.push(Event::Truncated(at.partition, next));
                    }
                    events.extend(read.records.into_iter().map(|record| {
                        let after = NextOffset::within(read.epochs.as_ref(), record.offset.plus(1));
                        Event::Record(at.partition, record, after)
                    }));
                    next
                }
                Err(error) => match self.skip(at, error).await {
                    Ok(skipped) => {
                        events.push(Event::Skipped(skipped.clone()));
                        skipped.offsets.end.into()
                    }
                    Err(error) => {
                        self.failure = Some(error);
                        at.next()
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

/// A start with an epoch may be past `end`: the first read finds out if the log was truncated, or
/// is a mirror that is behind.
fn check_start(session: &Session, start: &Position, end: Offset) -> Result<(), ApiError> {
    let Position { ref topic, partition, offset, epoch } = *start;
    let metadata = session.metadata();
    let described = metadata.topic_for_describe(TopicRef::Name(topic));
    let state = described.and_then(|topic| topic.partition(partition));
    if offset <= end && state.is_some_and(|state| state.leader_epoch < epoch) {
        return Err(of_another_copy(partition));
    }
    if epoch == LeaderEpoch::NONE && offset > end {
        let message = format!("offset {offset} is past the end of partition {partition}, {end}");
        return Err(ApiError::new(OFFSET_OUT_OF_RANGE, message));
    }
    Ok(())
}
