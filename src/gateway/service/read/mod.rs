//! Reads records from partitions, doing the work of a Kafka consumer without its group.

mod corruption;
mod epochs;
pub(super) mod scan;
pub(super) mod walk;

use std::ops::Range;
use std::slice;
use std::sync::Arc;
use std::time::Duration;

use highwater_broker::fetch_sessions::{
    PartitionFetchParams, SessionPartition, SessionRequest, SessionTopic,
};
use highwater_broker::session::{Denied, FetchOptions, Session, TopicRef};
use highwater_broker::{FetchError, Fetched, OffsetQuery, Reader, off_thread};
use highwater_env::{BytePermit, Pool, Shutdown};
use highwater_log::{Isolation, LeaderEpochs, OwnedRecord, StoredRecord};
use highwater_security::acl::{Operation, ResourceType};
use highwater_types::{LeaderEpoch, Offset, PartitionIndex};

pub use self::epochs::NextOffset;
pub(crate) use self::epochs::{add_epochs, check_epoch, of_another_copy};
use self::epochs::{check_unverified, resolve_missing_epochs};
use self::walk::Decoder;
use super::error::ApiError;
use super::{open_session, quotas, reserve};

/// The error code for an offset outside the log.
pub const OFFSET_OUT_OF_RANGE: u32 = 41601;

/// The error code for a caller who is over the fetch quota for the whole wait.
pub(crate) const OVER_QUOTA: u32 = 42901;

/// Larger values of [`ReadOptions`] are lowered to these.
pub(super) const WAIT_MAX: Duration = Duration::from_secs(60);
const BYTES_MAX: usize = 16 << 20;
pub(super) const RECORDS_MAX: usize = 50_000;

/// One read asks for at most this fraction (1/n) of its memory pool.
const POOL_SHARE: usize = 8;

/// The size of one read, unless its first batch is larger.
const READ_BYTES: usize = 1 << 20;

/// Where to read one partition.
#[derive(Clone, Debug)]
pub struct Position {
    pub topic: Arc<str>,
    pub partition: PartitionIndex,
    pub offset: Offset,
    /// See [`NextOffset::epoch`].
    pub epoch: LeaderEpoch,
}

/// Where a caller wants to start reading.
#[derive(Clone, Copy, Debug)]
pub enum Start {
    At(Offset),
    Find(OffsetQuery),
}

/// Selects records before they are copied. It runs on the blocking pool.
pub type Filter = Arc<dyn Fn(&StoredRecord<'_>) -> std::io::Result<bool> + Send + Sync>;

/// The limits apply to all partitions together.
#[derive(Clone)]
pub struct ReadOptions {
    pub records_max: usize,
    /// The limit on keys, values and headers. A larger first record is returned alone.
    pub bytes_max: usize,
    /// How long to wait for a first record.
    pub wait: Duration,
    pub isolation: Isolation,
    pub filter: Option<Filter>,
}

#[derive(Debug)]
pub struct Read {
    /// In the order of the positions. A batch that cannot be decoded gives an error with a
    /// `next_offset`, once the records before it have been returned.
    pub partitions: Vec<Result<PartitionRecords, ApiError>>,
    /// Memory reserved for the records; drop it after them.
    pub memory: BytePermit,
}

#[derive(Debug)]
pub struct PartitionRecords {
    pub records: Vec<OwnedRecord>,
    /// Where to continue. It moves past markers and aborted or filtered records. If the log has
    /// been truncated, it moves back to that point, and there are no records.
    pub next_offset: Offset,
    /// They give [`NextOffset::epoch`] for `next_offset`, and for the offset after each record.
    pub epochs: Option<LeaderEpochs>,
    /// The high watermark or the last stable offset, depending on the isolation level.
    pub end_offset: Offset,
    pub gaps: Gaps,
}

/// Why offsets have no record. Compaction has removed those that nothing here explains. A read that
/// waits reports only the gaps of its last fetch.
#[derive(Debug, Default)]
pub struct Gaps {
    pub log_start_offset: i64,
    /// The offsets that a repair has covered with empty batches, in ascending order.
    pub lost: Vec<Range<Offset>>,
    /// The number of offsets in `lost`, in markers and in aborted batches.
    pub explained_offsets: i64,
}

/// Offsets that a reader passed over, because their records are unreadable or deleted.
#[derive(Clone, Debug)]
pub struct Skipped {
    pub partition: PartitionIndex,
    pub offsets: Range<Offset>,
    pub cause: String,
}

impl Position {
    pub fn new(topic: Arc<str>, partition: PartitionIndex, next: impl Into<NextOffset>) -> Self {
        let NextOffset { offset, epoch } = next.into();
        Self { topic, partition, offset, epoch }
    }

    pub(crate) fn next(&self) -> NextOffset {
        NextOffset { offset: self.offset, epoch: self.epoch }
    }
}

impl ReadOptions {
    /// A read without a filter that does not wait.
    pub fn immediate(records_max: usize, bytes_max: usize, isolation: Isolation) -> Self {
        Self { records_max, bytes_max, wait: Duration::ZERO, isolation, filter: None }
    }
}

impl PartitionRecords {
    pub(crate) fn next(&self) -> NextOffset {
        NextOffset::within(self.epochs.as_ref(), self.next_offset)
    }
}

impl Skipped {
    /// Returns `error` itself if a reader at `offset` cannot get past it.
    pub(super) fn of(
        partition: PartitionIndex,
        offset: Offset,
        error: ApiError,
    ) -> Result<Self, ApiError> {
        let Some(next_offset) = error.next_offset else { return Err(error) };
        Ok(Self { partition, offsets: offset..Offset::new(next_offset), cause: error.message })
    }
}

/// Reads from distinct partitions, waiting for a first record until the time is up or `stopping` is
/// requested. Earlier positions are served first, so rotate them between calls. Cancel safe.
pub async fn read(
    session: &Session,
    positions: &[Position],
    mut options: ReadOptions,
    stopping: &Shutdown,
) -> Result<Read, ApiError> {
    options.bytes_max = options.bytes_max.clamp(1, bytes_max(session));
    options.records_max = options.records_max.clamp(1, RECORDS_MAX);
    let deadline = session.clock().monotonic() + options.wait.min(WAIT_MAX);
    let time_left = || deadline.saturating_sub(session.clock().monotonic());
    let mut positions = positions.to_vec();
    // A session is served once after each refusal, so it must not outlive an unfinished pause.
    let session = &open_session(session, session.caller().principal.clone());
    loop {
        if let Some(caught_up) = session.catch_up_if_outdated() {
            caught_up.await.map_err(|deposed| ApiError::new(503, deposed))?;
        }
        let fetched = tokio::select! {
            biased;
            fetched = fetch(session, &positions, &options, time_left()) => fetched,
            () = stopping.requested() => fetch(session, &positions, &options, Duration::ZERO).await,
        };
        let Some(mut fetched) = fetched? else {
            await_quota(session, time_left(), stopping).await?;
            continue;
        };
        if resolve_missing_epochs(session, &mut positions, &mut fetched).await {
            continue;
        }
        let read = decode(session, &positions, fetched, &options).await?;
        let mut has_advanced = false;
        for (position, result) in positions.iter_mut().zip(&read.partitions) {
            let Ok(empty) = result else { return Ok(read) };
            if !empty.records.is_empty() || empty.next_offset < position.offset {
                return Ok(read);
            }
            has_advanced |= position.offset != empty.next_offset;
            position.offset = empty.next_offset;
            if position.epoch != LeaderEpoch::NONE {
                position.epoch = empty.next().epoch;
            }
        }
        if !has_advanced || time_left().is_zero() || stopping.is_requested() {
            return Ok(read);
        }
    }
}

/// The largest effective [`ReadOptions::bytes_max`].
pub(super) fn bytes_max(session: &Session) -> usize {
    (session.memory_pool(Pool::DecodedRequests).limit_bytes() / POOL_SHARE).clamp(1, BYTES_MAX)
}

/// Looks up an offset. A time after the last record gives the end of the partition.
pub async fn find_offset(
    session: &Session,
    topic: &str,
    partition: PartitionIndex,
    query: OffsetQuery,
    isolation: Isolation,
) -> Result<Offset, ApiError> {
    Ok(find_offsets(session, topic, &[partition], query, isolation).await?[0])
}

/// [`find_offset`] for several partitions, in their order.
pub(crate) async fn find_offsets(
    session: &Session,
    topic: &str,
    partitions: &[PartitionIndex],
    query: OffsetQuery,
    isolation: Isolation,
) -> Result<Vec<Offset>, ApiError> {
    if let OffsetQuery::At(time) = query {
        time.check_unit(session.clock().wall())?;
    }
    let described = session.topic_for_offsets(topic)?;
    // The end is looked up first, so that it is not past a record that arrives in between.
    let lookups = partitions.iter().flat_map(|partition| {
        let queries = [OffsetQuery::Latest, query];
        queries.map(|query| described.offset_lookup(*partition, LeaderEpoch::NONE, query))
    });
    let listed = session.list_offsets(lookups.collect(), isolation).finish().await;
    let mut offsets = vec![Offset::NONE; partitions.len()];
    for (index, listed) in listed.into_iter().enumerate() {
        let listed =
            listed.map_err(|error| failure(session, topic, partitions[index / 2], error))?;
        if listed.offset != Offset::NONE {
            offsets[index / 2] = listed.offset;
        }
    }
    Ok(offsets)
}

/// Waits until a throttled caller may fetch again, for at most `wait`.
async fn await_quota(
    session: &Session,
    wait: Duration,
    stopping: &Shutdown,
) -> Result<(), ApiError> {
    let paused = session.clock().timeout(wait, quotas::pause(session, stopping)).await;
    paused.map_err(|_| ApiError::new(OVER_QUOTA, "consumer_byte_rate is exceeded"))
}

/// Returns `None` if the caller is throttled.
async fn fetch(
    session: &Session,
    positions: &[Position],
    options: &ReadOptions,
    max_wait: Duration,
) -> Result<Option<Vec<Result<Fetched, ApiError>>>, ApiError> {
    let session = &quotas::metered(session, 0);
    let fetched = fetch_stored(session, positions, options, max_wait).await?;
    if fetched.len() < positions.len() {
        return Ok(None);
    }
    let mut results = Vec::with_capacity(positions.len());
    for (result, at) in fetched.into_iter().zip(positions) {
        results.push(match check_unverified(session, at, result).await {
            Err(FetchError::Corrupt) => {
                Box::pin(corruption::fetch_past(session, at, options.isolation)).await
            }
            result => result.map_err(|error| fetch_failure(session, at, error)),
        });
    }
    Ok(Some(results))
}

/// Makes one fetch. Its result is shorter than `positions` if the caller is throttled.
async fn fetch_stored(
    session: &Session,
    positions: &[Position],
    options: &ReadOptions,
    max_wait: Duration,
) -> Result<Vec<Result<Fetched, FetchError>>, ApiError> {
    let reader = Reader::Consumer;
    let isolation = options.isolation;
    let max_bytes = options.bytes_max;
    let asked = positions.iter().map(|Position { topic, partition, offset, epoch }| {
        let topic = SessionTopic::Name(Arc::clone(topic));
        let params = PartitionFetchParams {
            offset: *offset,
            current_leader_epoch: LeaderEpoch::NONE,
            last_fetched_epoch: *epoch,
            bytes_max: i32::try_from(max_bytes).unwrap_or(i32::MAX),
        };
        (SessionPartition { topic, partition: *partition }, params)
    });
    let sessionless = SessionRequest {
        session_id: 0,
        epoch: -1,
        uses_topic_ids: false,
        asked: asked.collect(),
        forgotten: Vec::new(),
    };
    let unexpected = |error| ApiError::new(500, error);
    let begun = session.begin_fetch(sessionless, reader, Some(isolation)).map_err(unexpected)?;
    let options = FetchOptions { max_wait, min_bytes: 1, max_bytes, reader, isolation };
    let fetched = session.fetch(begun, options).finish().await.map_err(unexpected)?;
    Ok(fetched.partitions.into_iter().map(|(_, result)| result).collect())
}

async fn decode(
    session: &Session,
    positions: &[Position],
    fetched: Vec<Result<Fetched, ApiError>>,
    options: &ReadOptions,
) -> Result<Read, ApiError> {
    let bytes: usize = fetched.iter().flatten().map(|fetched| fetched.records.len).sum();
    let pool = session.memory_pool(Pool::DecodedRequests);
    let memory = match bytes {
        0 => pool.empty_permit(),
        // The batches and the copies of their records.
        _ => reserve(session, Pool::DecodedRequests, pool.limit_bytes().min(2 * bytes)).await?,
    };
    let decoder = Decoder::new(options.clone(), Arc::clone(session.clock()), pool, memory);
    let positions = positions.to_vec();
    let work = move || decoder.decode(&positions, fetched);
    Ok(if bytes == 0 { work() } else { off_thread(work).await })
}

fn fetch_failure(session: &Session, at: &Position, error: FetchError) -> ApiError {
    let Position { ref topic, partition, .. } = *at;
    if !session.allows_topic(Operation::Read, TopicRef::Name(topic)) {
        return Denied(ResourceType::Topic).into();
    }
    failure(session, topic, partition, error)
}

fn failure(
    session: &Session,
    topic: &str,
    partition: PartitionIndex,
    error: FetchError,
) -> ApiError {
    let code = match error {
        FetchError::UnknownPartition => {
            return match session.metadata().topic_for_describe(TopicRef::Name(topic)) {
                Some(_) => ApiError::unknown_partition(topic, partition),
                None => ApiError::unknown_topic(topic),
            };
        }
        FetchError::OutOfRange => OFFSET_OUT_OF_RANGE,
        FetchError::NotLeader => {
            let cause = "has no leader, or is a mirror that is behind";
            return ApiError::new(503, format_args!("partition {partition} of {topic} {cause}"));
        }
        FetchError::FencedLeaderEpoch
        | FetchError::UnknownLeaderEpoch
        | FetchError::UnknownReplica
        | FetchError::Storage
        | FetchError::Corrupt => 503,
    };
    ApiError::new(code, format_args!("cannot read partition {partition} of {topic}: {error}"))
}

/// Reads the stored batches of a partition, for a caller that also needs its control batches.
///
/// Returns the batches at `position` with their memory; the last may be partial. It waits for the
/// caller's quota for up to `wait`, but not for records.
pub(crate) async fn read_batches(
    session: &Session,
    position: &Position,
    wait: Duration,
    stopping: &Shutdown,
) -> Result<(Vec<u8>, BytePermit), ApiError> {
    let pool_bytes = session.memory_pool(Pool::DecodedRequests).limit_bytes();
    let bytes_max = READ_BYTES.min(pool_bytes / POOL_SHARE);
    let options = ReadOptions::immediate(usize::MAX, bytes_max, Isolation::ReadUncommitted);
    let session = &open_session(session, session.caller().principal.clone());
    let fetched = loop {
        match fetch(session, slice::from_ref(position), &options, Duration::ZERO).await? {
            Some(mut fetched) => break fetched.remove(0)?,
            None => await_quota(session, wait, stopping).await?,
        }
    };
    let memory = reserve(session, Pool::DecodedRequests, fetched.records.len).await?;
    let batches = off_thread(move || fetched.records.load()).await;
    let failure = |error| ApiError::new(503, format!("cannot read {}: {error}", position.topic));
    Ok((batches.map_err(failure)?, memory))
}
