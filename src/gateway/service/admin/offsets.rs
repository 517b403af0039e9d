//! The offsets and sizes of partitions, and the deletion of records.

use std::fmt::Display;
use std::iter::once;
use std::time::Duration;

use highwater_broker::session::{LeaderError, RecordDeletion, Session, Sizes};
use highwater_broker::{DeleteRecordsError, FetchError, OffsetQuery};
use highwater_log::Isolation;
use highwater_security::acl::{Operation, Resource};
use highwater_types::{LeaderEpoch, Offset, PartitionIndex};

use super::{INVALID, blocking, topic_denied, topics};
use crate::error::ApiError;

/// The longest wait for a new log start offset to be durable.
const DELETE_TIMEOUT: Duration = Duration::from_secs(30);

/// A value is `None` if the partition is offline.
#[derive(Clone, Copy, Debug)]
pub struct PartitionOffsets {
    pub partition: i32,
    pub start_offset: Option<i64>,
    pub last_stable_offset: Option<i64>,
    /// The high watermark.
    pub end_offset: Option<i64>,
    pub size_bytes: Option<u64>,
}

/// One entry for each partition, in order. Opens the logs.
pub async fn of_topic(session: &Session, name: &str) -> Result<Vec<PartitionOffsets>, ApiError> {
    let metadata = session.metadata();
    let count = topics::find(&metadata, name)?.partitions.len();
    let partitions: Vec<_> = (0..).take(count).map(|partition| (name, partition)).collect();
    // Offsets only grow, so this order keeps them sorted.
    let starts = find(session, &partitions, OffsetQuery::Earliest).await;
    let stable = list(session, &partitions, OffsetQuery::Latest, Isolation::ReadCommitted).await;
    let ends = find(session, &partitions, OffsetQuery::Latest).await;
    let logs = session.logs_for_describe(once(topics::find(&metadata, name)?), Sizes::With).await;
    let name = name.to_owned();
    blocking(session, move |_| {
        let topic = topics::find(&metadata, &name)?;
        let known = |result: &Found| result.as_ref().ok().copied().flatten();
        let describe = |(index, partition): (usize, i32)| PartitionOffsets {
            partition,
            start_offset: known(&starts[index]),
            last_stable_offset: known(&stable[index]),
            end_offset: known(&ends[index]),
            size_bytes: logs.size_bytes(topic, PartitionIndex::new(partition)),
        };
        Ok((0..count).zip(0..).map(describe).collect())
    })
    .await
}

/// `None` if no record matches the query.
pub type Found = Result<Option<i64>, ApiError>;

/// Looks up an offset in each partition, including records of open transactions.
pub async fn find(session: &Session, partitions: &[(&str, i32)], query: OffsetQuery) -> Vec<Found> {
    list(session, partitions, query, Isolation::ReadUncommitted).await
}

async fn list(
    session: &Session,
    partitions: &[(&str, i32)],
    query: OffsetQuery,
    isolation: Isolation,
) -> Vec<Found> {
    let lookup = |(topic, partition): &(&str, i32)| {
        let topic = session.topic_for_offsets(topic).ok()?;
        Some(topic.offset_lookup(PartitionIndex::new(*partition), LeaderEpoch::NONE, query))
    };
    let lookups: Vec<_> = partitions.iter().map(lookup).collect();
    let allowed: Vec<bool> = lookups.iter().map(Option::is_some).collect();
    let listed = session.list_offsets(lookups.into_iter().flatten().collect(), isolation);
    let mut listed = listed.finish().await.into_iter();
    let mut results = Vec::with_capacity(partitions.len());
    for (&(topic, partition), is_allowed) in partitions.iter().zip(allowed) {
        let listed = if is_allowed { listed.next() } else { None };
        results.push(match listed {
            Some(Ok(found)) => Ok((found.offset != Offset::NONE).then(|| found.offset.get())),
            Some(Err(FetchError::UnknownPartition)) | None => {
                Err(unknown(session, topic, partition))
            }
            Some(Err(FetchError::NotLeader)) => Err(offline(topic, partition, "it has no leader")),
            Some(Err(error)) => Err(offline(topic, partition, error)),
        });
    }
    results
}

/// Deletes the records of each partition below its offset, or all for -1. Returns the new log start
/// offsets.
pub async fn delete_records(
    session: &Session,
    topic: &str,
    partitions: &[(i32, i64)],
) -> Result<Vec<Result<i64, ApiError>>, ApiError> {
    let count = topics::summarize(session, topic)?.partitions;
    let authorized = session.authorize(Operation::Delete, Resource::topic(topic));
    authorized.map_err(|_| topic_denied(session, topic))?;
    if partitions.len() > count {
        return Err(ApiError::new(INVALID, format!("{topic} has only {count} partition(s)")));
    }
    let deletions = partitions.iter().map(|&(partition, before)| RecordDeletion {
        topic,
        partition: PartitionIndex::new(partition),
        before: Offset::new(before),
    });
    let results = session.delete_records(deletions, DELETE_TIMEOUT).finish().await;
    let failure = |error, partition| {
        use DeleteRecordsError::*;
        match error {
            LeaderError::Denied(denied) => denied.into(),
            LeaderError::NotLeader | LeaderError::Failed(NotLeader) => {
                ApiError::new(503, "the partition has no leader")
            }
            LeaderError::Failed(UnknownPartition) => unknown(session, topic, partition),
            LeaderError::Failed(
                error @ (InternalTopic | Policy | PendingSchedule | WaitingDeadLetter | OutOfRange),
            ) => ApiError::new(INVALID, error),
            LeaderError::Failed(error @ ReadOnly) => ApiError::new(403, error),
            LeaderError::Failed(error @ (Storage | TimedOut | Held)) => ApiError::new(503, error),
        }
    };
    let results = results.into_iter().zip(partitions);
    Ok(results
        .map(|(result, at)| result.map(Offset::get).map_err(|error| failure(error, at.0)))
        .collect())
}

fn unknown(session: &Session, topic: &str, partition: i32) -> ApiError {
    match topics::find(&session.metadata(), topic) {
        Ok(_) => ApiError::unknown_partition(topic, PartitionIndex::new(partition)),
        Err(error) => error,
    }
}

fn offline(topic: &str, partition: i32, cause: impl Display) -> ApiError {
    ApiError::new(503, format_args!("{topic}-{partition} is offline: {cause}"))
}
