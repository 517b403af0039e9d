//! The committed offsets of a group, and how far they are behind the high watermarks.

use std::collections::BTreeMap;

use highwater_broker::OffsetQuery;
use highwater_broker::session::{DescribableLogs, MetadataView, Session, Sizes};
use highwater_coordinator::groups::admin_requests;
use highwater_types::lag::{TotalLag, unread};
use highwater_types::{Offset, PartitionIndex};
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
    /// Without the records that have been deleted. Null if either offset is.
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
    let mut owners = BTreeMap::new();
    owners.extend(committed.keys().map(|(topic, partition)| ((topic.as_str(), *partition), None)));
    for member in &group.members {
        let assigned = member.assignment.iter();
        owners.extend(
            assigned.map(|assigned| ((assigned.topic.as_str(), assigned.partition), Some(member))),
        );
    }
    let partitions: Vec<_> = owners.keys().copied().collect();
    let ends = offsets::find(session, &partitions, OffsetQuery::Latest).await;
    let starts = offsets::find(session, &partitions, OffsetQuery::Earliest).await;
    let logs = starts.into_iter().zip(ends);
    let lags = owners.into_iter().zip(logs).map(|(((topic, partition), owner), (start, end))| {
        let key = (topic.to_owned(), partition);
        let committed_offset = committed.get(&key).copied();
        let end_offset = end.ok().flatten();
        let log = start.ok().flatten().map(Offset::new).zip(end_offset.map(Offset::new));
        PartitionLag {
            topic: key.0,
            partition,
            committed_offset,
            end_offset,
            lag: committed_offset.zip(log).map(|(offset, log)| unread(Offset::new(offset), log)),
            member_id: owner.map(|member| member.member_id.clone()),
        }
    });
    Ok(lags.collect())
}

/// The lag in all partitions of the topics in `partitions`, which [`of_group`] has returned.
pub async fn total(session: &Session, partitions: &[PartitionLag]) -> TotalLag {
    let mut offsets = ConsumedTopics::new();
    for PartitionLag { topic, partition, committed_offset, .. } in partitions {
        let committed =
            committed_offset.map(|offset| (PartitionIndex::new(*partition), Offset::new(offset)));
        offsets.entry(topic.clone()).or_default().extend(committed);
    }
    let metadata = session.metadata();
    let topics: Vec<_> =
        offsets.keys().filter_map(|name| topics::find(&metadata, name).ok()).collect();
    let logs = session.logs_for_describe(topics.into_iter(), Sizes::Without).await;
    total_in(&logs, &metadata, &offsets)
}

/// The topics that a group consumes, with the offsets that it has committed in each.
pub(super) type ConsumedTopics = BTreeMap<String, BTreeMap<PartitionIndex, Offset>>;

/// Leaves out the topics that do not exist, or that the caller may not describe.
pub(super) fn total_in(
    logs: &DescribableLogs,
    metadata: &MetadataView,
    offsets: &ConsumedTopics,
) -> TotalLag {
    let mut positions = Vec::new();
    for (name, committed) in offsets {
        let Ok(topic) = topics::find(metadata, name) else { continue };
        positions.extend(logs.positions(topic, committed));
    }
    TotalLag::of_consumer_group(positions)
}

/// The committed offsets in the topics that the caller may describe.
pub(super) async fn committed(
    session: &Session,
    id: &str,
) -> Result<BTreeMap<(String, i32), i64>, ApiError> {
    let fetched = groups::send(session, id, admin_requests::fetch_offsets(id)).await?;
    let metadata = session.metadata();
    let mut committed = BTreeMap::new();
    for (topic, offsets) in
        fetched.iter().filter(|(topic, _)| topics::find(&metadata, topic).is_ok())
    {
        for (partition, offset) in offsets {
            committed.insert((topic.clone(), partition.get()), offset.get());
        }
    }
    Ok(committed)
}
