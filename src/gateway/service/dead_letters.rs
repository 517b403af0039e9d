//! Runs the operations of [`highwater_broker::redrive`] for a request, within its limits.
//!
//! The transactions of a redrive have version 2 (KIP-890), so each has an epoch of its own.

use std::collections::{BTreeMap, HashMap, HashSet};
use std::ops::Range;
use std::time::Duration;

use highwater_broker::redrive::{
    self, Access, Chunk, DeadLetter, DeadLetterTopic, Filter, ListOptions, Location, Page,
    PurgeOptions, Purged, Read, RedriveOptions, Redriven, Refusal, TRANSACTION_TIMEOUT_MS, Target,
};
use highwater_broker::session::{Session, TopicRef, TransactionRequestError};
use highwater_broker::topics::Mode;
use highwater_broker::{Acks, OffsetQuery};
use highwater_coordinator::groups::admin_requests;
use highwater_coordinator::transactions::TransactionError;
use highwater_env as env;
use highwater_env::{BytePermit, Pool, Shutdown};
use highwater_log::{Isolation, OwnedRecord};
use highwater_security::acl::{Operation, Resource};
use highwater_types::{Offset, PartitionIndex, TopicId, TransactionResult};
use parking_lot::Mutex;

use super::error::ApiError;
use crate::admin::{groups, offsets};
use crate::produce::{NewRecord, TransactionalProducer, produce};
use crate::queue::check_group_id;
use crate::queue::share_groups::{self, visible_groups};
use crate::read::{self, Position, ReadOptions, find_offset, find_offsets};
use crate::transactions::{end_and_wait, init_request};
use crate::{group_client, partition_indexes, reserve, topic_for};

const NO_DEAD_LETTER_TOPIC: u32 = 40411;
const ALREADY_RUNNING: u32 = 40911;
const RECORD_UNAVAILABLE: u32 = 40912;

/// A filter is part of a group id, and is compared with every dead letter.
const CONDITION_BYTES_MAX: usize = 1024;

/// Larger limits are lowered to these.
const LISTED_MAX: usize = 1000;
const REDRIVEN_MAX: u64 = 100_000;

/// A page ends after this many bytes, or this fraction (1/n) of its memory pool.
const PAGE_BYTES: usize = 4 << 20;
const POOL_SHARE: usize = 16;

/// After this time, a request ends with a cursor.
const SCAN_TIME: Duration = Duration::from_secs(5);

const READ_RECORDS_MAX: usize = 1000;
const READ_BYTES_MAX: usize = 256 << 10;

/// The records that a request keeps for further pointers take this fraction (1/n) of their pool.
const CACHE_DIVISOR: usize = 32;

/// Each further attempt takes another open transaction of the id, which the previous one aborts.
const INIT_ATTEMPTS_MAX: usize = 5;

/// Returns the dead-letter topic of a group, which the caller may read. `topic` overrides the
/// group's `errors.deadletterqueue.topic.name`.
pub async fn find_topic(
    session: &Session,
    group: &str,
    topic: Option<String>,
) -> Result<DeadLetterTopic, ApiError> {
    check_group_id(group)?;
    let topic = match topic {
        Some(topic) => topic,
        None => share_groups::dead_letter_topic(session, group)?.ok_or_else(|| {
            let cause = format!("group {group} has no errors.deadletterqueue.topic.name");
            ApiError::new(NO_DEAD_LETTER_TOPIC, format!("{cause}; name the topic with dlq"))
        })?,
    };
    session.authorize(Operation::Read, Resource::topic(&topic))?;
    let of = DeadLetterTopic { group: group.to_owned(), topic };
    if of.is_created_on_demand()
        && topic_for(&session.metadata(), Operation::Read, &of.topic).is_err()
    {
        // A misspelt group would seem to have no dead letters.
        share_groups::members(session, group).await?;
    }
    Ok(of)
}

/// Also returns the memory of the page, which must be dropped after it.
pub async fn list(
    session: &Session,
    of: &DeadLetterTopic,
    mut options: ListOptions,
    stopping: &Shutdown,
) -> Result<(Page<ApiError>, BytePermit), ApiError> {
    check_filter(&options.filter)?;
    options.limit = options.limit.clamp(1, LISTED_MAX);
    let pool_bytes = session.memory_pool(Pool::DecodedRequests).limit_bytes();
    let bytes_max = PAGE_BYTES.min(pool_bytes / POOL_SHARE);
    let mut memory = reserve(session, Pool::DecodedRequests, bytes_max).await?;
    let mut access = SessionAccess::new(session, stopping);
    let page = redrive::list(&mut access, of, options, bytes_max).await?;
    memory.resize(page.dead_letters.iter().map(DeadLetter::memory_bytes).sum());
    Ok((page, memory))
}

pub async fn purge(
    session: &Session,
    of: &DeadLetterTopic,
    options: PurgeOptions,
    stopping: &Shutdown,
) -> Result<Purged<ApiError>, ApiError> {
    session.authorize(Operation::Delete, Resource::topic(&of.topic))?;
    redrive::purge(&mut SessionAccess::new(session, stopping), of, options).await
}

/// The groups with a redrive in progress. A second one is refused, instead of aborting the first.
/// In a cluster, a redrive runs on the coordinator of its group.
#[derive(Debug, Default)]
pub struct Redrives(Mutex<HashSet<String>>);

struct Running<'a>(&'a Redrives, &'a str);

impl Redrives {
    pub async fn redrive(
        &self,
        session: &Session,
        of: &DeadLetterTopic,
        mut options: RedriveOptions,
        stopping: &Shutdown,
    ) -> Result<Redriven<ApiError>, ApiError> {
        check_filter(&options.filter)?;
        options.limit = options.limit.clamp(1, REDRIVEN_MAX);
        session.authorize(Operation::Read, Resource::group(&options.group_id(&of.group)))?;
        let _running = (options.mode == Mode::Apply).then(|| self.start(&of.group)).transpose()?;
        redrive::redrive(&mut SessionAccess::new(session, stopping), of, options).await
    }

    fn start<'a>(&'a self, group: &'a str) -> Result<Running<'a>, ApiError> {
        if !self.0.lock().insert(group.to_owned()) {
            return Err(ApiError::new(ALREADY_RUNNING, "a redrive of this group is in progress"));
        }
        Ok(Running(self, group))
    }
}

impl Drop for Running<'_> {
    fn drop(&mut self) {
        self.0.0.lock().remove(self.1);
    }
}

fn check_filter(
    Filter { topic, key, contains, header, text, .. }: &Filter,
) -> Result<(), ApiError> {
    let mut conditions = [topic, key, contains, header, text].into_iter().flatten();
    if conditions.any(|text| text.len() > CONDITION_BYTES_MAX) {
        let message = format!("a condition of a filter has at most {CONDITION_BYTES_MAX} bytes");
        return Err(ApiError::new(422, message));
    }
    Ok(())
}

impl From<Refusal> for ApiError {
    fn from(refusal: Refusal) -> Self {
        let (code, remedy) = match refusal {
            Refusal::InvalidCursor => (400, ""),
            Refusal::Hidden(_) => (409, ""),
            Refusal::Lost(_) => {
                (RECORD_UNAVAILABLE, "; set skip_lost to continue without such records")
            }
            Refusal::Uncommitted(_) => (RECORD_UNAVAILABLE, ""),
            Refusal::IntoItself(_) => (422, ""),
            Refusal::Compacted(_) | Refusal::MayBeCompacted(_) => {
                (409, "; name it or another topic as the target to go ahead")
            }
            Refusal::Fenced => (ALREADY_RUNNING, ""),
        };
        Self::new(code, format_args!("{refusal}{remedy}"))
    }
}

/// The access of one request to a dead-letter topic and its sources.
struct SessionAccess<'a> {
    session: &'a Session,
    stopping: &'a Shutdown,
    deadline: Duration,
    /// Present between the transactions of a redrive.
    producer: Option<TransactionalProducer>,
}

impl<'a> SessionAccess<'a> {
    fn new(session: &'a Session, stopping: &'a Shutdown) -> Self {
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
        self.producer = Some(init_producer(self.session, id).await?);
        Ok(())
    }

    async fn commit(&mut self, position: redrive::Position, chunk: Chunk) -> Result<(), ApiError> {
        let producer = self.producer.take().expect("a redrive ends at its first failure");
        self.producer = Some(commit_transaction(self.session, producer, position, chunk).await?);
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

async fn init_producer(session: &Session, id: &str) -> Result<TransactionalProducer, ApiError> {
    let found = session.find_transaction_coordinator().finish().await;
    found.map_err(|error| ApiError::new(503, error))?;
    for _ in 0..INIT_ATTEMPTS_MAX {
        let producer = match session
            .init_transactional_producer(init_request(id, TRANSACTION_TIMEOUT_MS))
            .finish()
            .await
        {
            Err(TransactionRequestError::Rejected(TransactionError::ConcurrentTransactions)) => {
                continue;
            }
            result => result?,
        };
        return Ok(TransactionalProducer { id: id.into(), producer, sequences: HashMap::new() });
    }
    Err(TransactionError::ConcurrentTransactions.into())
}

/// Returns the producer for the next transaction.
async fn commit_transaction(
    session: &Session,
    producer: TransactionalProducer,
    position: redrive::Position,
    chunk: Chunk,
) -> Result<TransactionalProducer, ApiError> {
    // A task, because a transaction that a cancelled request left open would hold back consumers.
    let task = env::spawn(run_transaction(session.clone(), producer, position, chunk));
    task.await.map_err(|error| ApiError::new(503, error))?
}

async fn run_transaction(
    session: Session,
    mut producer: TransactionalProducer,
    position: redrive::Position,
    chunk: Chunk,
) -> Result<TransactionalProducer, ApiError> {
    let written = write(&session, &mut producer, position, chunk).await;
    let outcome =
        if written.is_ok() { TransactionResult::Commit } else { TransactionResult::Abort };
    let ended = end_and_wait(&session, producer.id.as_str(), producer.producer, outcome).await;
    if matches!(ended, Err(TransactionRequestError::Rejected(TransactionError::ProducerFenced))) {
        return Err(Refusal::Fenced.into());
    }
    written?;
    Ok(TransactionalProducer { id: producer.id, producer: ended?, sequences: HashMap::new() })
}

async fn write(
    session: &Session,
    producer: &mut TransactionalProducer,
    redrive::Position { group_id, at }: redrive::Position,
    mut chunk: Chunk,
) -> Result<(), ApiError> {
    let client = group_client(session);
    let request = admin_requests::commit_in_transaction(
        &group_id,
        client,
        (producer.id.as_str(), producer.producer),
        (&at.topic, at.partition, at.offset),
    );
    groups::send(session, &group_id, request).await.map_err(|error| {
        ApiError::new(error.error_code, format!("cannot save the position in {group_id}: {error}"))
    })?;
    if chunk.letters.is_empty() {
        return Ok(());
    }
    let _memory = reserve(session, Pool::DecodedRequests, 2 * chunk.bytes).await?;
    let mut sources = Vec::new();
    let mut records = Vec::new();
    for letter in std::mem::take(&mut chunk.letters) {
        let partition = chunk.partition_for(&letter);
        let OwnedRecord { key, value, headers, .. } = letter.record;
        records.push(NewRecord { partition, timestamp: None, key, value, headers });
        sources.push(letter.source);
    }
    let results = produce(session, &chunk.topic, records, Acks::All, Some(producer)).await?;
    for (source, result) in sources.into_iter().zip(results) {
        result.map_err(|error| {
            ApiError::new(error.error_code, format_args!("cannot redrive {source}: {error}"))
        })?;
    }
    Ok(())
}
