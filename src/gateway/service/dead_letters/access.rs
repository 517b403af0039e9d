//! The access of one request to a dead-letter topic and its sources.

use std::collections::BTreeMap;
use std::ops::Range;
use std::time::Duration;

use highwater_broker::OffsetQuery;
use highwater_broker::redrive::{self, Access, Chunk, Location, Read, Target};
use highwater_broker::session::{Session, TopicRef};
use highwater_coordinator::groups::admin_requests;
use highwater_env::{Pool, Shutdown};
use highwater_log::Isolation;
use highwater_security::acl::Operation;
use highwater_types::{Offset, PartitionIndex, TopicId};

use super::transaction;
use crate::admin::{groups, offsets};
use crate::error::ApiError;
use crate::produce::TransactionalProducer;
use crate::queue::describe::visible_groups;
use crate::read::{self, Position, ReadOptions, find_offset, find_offsets};
use crate::{partition_indexes, topic_for};

/// After this time, a request ends with a cursor.
const SCAN_TIME: Duration = Duration::from_secs(5);

const READ_RECORDS_MAX: usize = 1000;
const READ_BYTES_MAX: usize = 256 << 10;

/// The records that a request keeps for further pointers take this fraction (1/n) of their pool.
const CACHE_DIVISOR: usize = 32;

pub(super) struct SessionAccess<'a> {
    session: &'a Session,
    stopping: &'a Shutdown,
    deadline: Duration,
    /// Present between the transactions of a redrive.
    producer: Option<TransactionalProducer>,
}

impl<'a> SessionAccess<'a> {
    pub(super) fn new(session: &'a Session, stopping: &'a Shutdown) -> Self {
        let deadline = session.clock().monotonic() + SCAN_TIME;
        Self { session, stopping, deadline, producer: None }
    }

    fn partition_count(&self, operation: Operation, topic: &str) -> Result<usize, ApiError> {
        Ok(topic_for(&self.session.metadata(), operation, topic)?.partitions.len())
    }
}

impl Access for SessionAccess<'_> {
    type Error = ApiError;

    fn cache_bytes_max(&self) -> usize {
        self.session.memory_pool(Pool::DecodedRequests).limit_bytes() / CACHE_DIVISOR
    }

    fn is_out_of_time(&self) -> bool {
        self.stopping.is_requested() || self.deadline <= self.session.clock().monotonic()
    }

    fn offset_after(error: &ApiError) -> Option<Offset> {
        error.next_offset.map(Offset::new)
    }

    async fn topic_id(&mut self, topic: &str) -> Result<Option<TopicId>, ApiError> {
        let metadata = self.session.metadata();
        Ok(metadata.topic_for(Operation::Read, TopicRef::Name(topic))?.map(|topic| topic.id))
    }

    async fn offsets(
        &mut self,
        topic: &str,
    ) -> Result<BTreeMap<PartitionIndex, Range<Offset>>, ApiError> {
        let count = self.partition_count(Operation::Read, topic)?;
        let all: Vec<_> = partition_indexes(count).collect();
        let isolation = Isolation::ReadCommitted;
        let starts =
            find_offsets(self.session, topic, &all, OffsetQuery::Earliest, isolation).await?;
        let ends = find_offsets(self.session, topic, &all, OffsetQuery::Latest, isolation).await?;
        let ranges = starts.into_iter().zip(ends).map(|(start, end)| start..end);
        Ok(all.into_iter().zip(ranges).collect())
    }

    async fn read(&mut self, at: &Location) -> Result<Option<Read>, ApiError> {
        let Location { topic, partition, offset } = at;
        let position = Position::new(topic.as_str().into(), *partition, *offset);
        let options =
            ReadOptions::immediate(READ_RECORDS_MAX, READ_BYTES_MAX, Isolation::ReadCommitted);
        let mut read = read::read(self.session, &[position], options, self.stopping).await?;
        let found = match read.partitions.remove(0) {
            Ok(found) => found,
            Err(error) if matches!(error.status().as_u16(), 404 | 416) => return Ok(None),
            Err(error) => {
                return Err(ApiError { message: format!("cannot read {at}: {error}"), ..error });
            }
        };
        if found.next_offset == *offset {
            let isolation = Isolation::ReadUncommitted;
            let end = find_offset(self.session, topic, *partition, OffsetQuery::Latest, isolation);
            if end.await? <= *offset {
                return Ok(None);
            }
        }
        let memory = Some(read.memory);
        Ok(Some(Read { records: found.records, next_offset: found.next_offset, memory }))
    }

    async fn positions(
        &mut self,
        prefix: &str,
        topic: &str,
    ) -> Result<Vec<(String, BTreeMap<PartitionIndex, Offset>)>, ApiError> {
        let prefix = prefix.to_owned();
        let mut positions = Vec::new();
        for id in visible_groups(self.session, move |id, _| id.starts_with(&prefix)).await? {
            let topics =
                groups::send(self.session, &id, admin_requests::fetch_offsets(&id)).await?;
            if let Some((_, offsets)) = topics.into_iter().find(|(name, _)| name == topic) {
                positions.push((id, offsets.into_iter().collect()));
            }
        }
        Ok(positions)
    }

    async fn target(&mut self, topic: &str) -> Result<Target, ApiError> {
        let partitions = self.partition_count(Operation::Write, topic)?;
        Ok(Target { partitions, is_compacted: Some(self.session.is_compacted(topic)) })
    }

    async fn init_transactions(&mut self, id: &str) -> Result<(), ApiError> {
        self.producer = Some(transaction::init(self.session, id).await?);
        Ok(())
    }

    async fn commit(&mut self, position: redrive::Position, chunk: Chunk) -> Result<(), ApiError> {
        let producer = self.producer.take().expect("a redrive ends at its first failure");
        self.producer = Some(transaction::commit(self.session, producer, position, chunk).await?);
        Ok(())
    }

    async fn delete_records(
        &mut self,
        topic: &str,
        ends: &BTreeMap<PartitionIndex, Offset>,
    ) -> Result<(), ApiError> {
        let ends = Vec::from_iter(ends.iter().map(|(partition, end)| (partition.get(), end.get())));
        let results = offsets::delete_records(self.session, topic, &ends).await?;
        results.into_iter().try_for_each(|result| result.map(drop))
    }
}
