//! The committed offsets of a group, and how far they are behind the high watermarks.

use std::collections::BTreeMap;

use highwater_broker::OffsetQuery;
use highwater_broker::session::Session;
use highwater_coordinator::groups::admin_requests;
use serde::Serialize;
use utoipa::ToSchema;

use super::groups::{self, GroupDescription};
use super::{offsets, topics};
use crate::error::ApiError;

/// A partition that is assigned to a group, or in which it has committed.
#[derive(Clone, Debug, Serialize, ToSchema)]
pub struct PartitionLag {
    pub topic: String,
    pub partition: i32,
    pub committed_offset: Option<i64>,
    /// The high watermark; null if the partition is offline.
    pub end_offset: Option<i64>,
    /// Null if either offset is.
    pub lag: Option<i64>,
    /// The member to which it is assigned.
    pub member_id: Option<String>,
}

/// Sorted by topic and partition, and without the topics that the caller may not describe.
pub async fn of_group(
    session: &Session,
    group: &GroupDescription,
) -> Result<Vec<PartitionLag>, ApiError> {
    let committed = committed(session, &group.id).await?;
    let mut owners: BTreeMap<_, _> =
        committed.keys().map(|(topic, partition)| ((topic.as_str(), *partition), None)).collect();
    for member in &group.members {
        let assigned = member.assignment.iter();
        owners.extend(
            assigned.map(|assigned| ((assigned.topic.as_str(), assigned.partition), Some(member))),
        );
    }
    let partitions: Vec<_> = owners.keys().copied().collect();
    let ends = offsets::find(session, &partitions, OffsetQuery::Latest).await;
    let lags = owners.into_iter().zip(ends).map(|(((topic, partition), owner), end)| {
        let key = (topic.to_owned(), partition);
        let committed_offset = committed.get(&key).copied();
        let end_offset = end.ok().flatten();
        PartitionLag {
            topic: key.0,
            partition,
            committed_offset,
            end_offset,
            lag: committed_offset.zip(end_offset).map(|(committed, end)| between(committed, end)),
            member_id: owner.map(|member| member.member_id.clone()),
        }
    });
    Ok(lags.collect())
}

/// The lag in all partitions with a committed offset; `None` if there is none, or one is unknown.
pub fn total(partitions: &[PartitionLag]) -> Option<i64> {
    sum(partitions
        .iter()
        .filter(|partition| partition.committed_offset.is_some())
        .map(|partition| partition.lag))
}

/// True if some of the lags are known, and others are not.
pub fn is_partial(mut lags: impl Iterator<Item = Option<i64>> + Clone) -> bool {
    lags.clone().any(|lag| lag.is_some()) && lags.any(|lag| lag.is_none())
}

/// The committed offsets in the topics that the caller may describe.
pub(super) async fn committed(
    session: &Session,
    id: &str,
) -> Result<BTreeMap<(String, i32), i64>, ApiError> {
    let fetched = groups::send(session, id, admin_requests::fetch_offsets(id)).await?;
    let metadata = session.metadata();
    let visible = fetched.iter().filter(|(topic, _)| topics::find(&metadata, topic).is_ok());
    let offsets = visible.flat_map(|(topic, offsets)| {
        offsets.iter().map(|(partition, offset)| ((topic.clone(), partition.get()), offset.get()))
    });
    Ok(offsets.collect())
}

/// Not negative, although a client can commit an offset beyond the end.
pub(super) fn between(committed: i64, end: i64) -> i64 {
    end.saturating_sub(committed).max(0)
}

pub(super) fn sum(lags: impl IntoIterator<Item = Option<i64>>) -> Option<i64> {
    lags.into_iter().reduce(|sum, lag| Some(sum?.saturating_add(lag?))).flatten()
}
