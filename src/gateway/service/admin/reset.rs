//! Resets the committed offsets of a group, by the rules of `highwater group reset-offsets`.

use std::collections::{BTreeMap, BTreeSet};

use highwater_broker::OffsetQuery;
use highwater_broker::session::{Session, TopicRef};
use highwater_broker::topics::Mode;
use highwater_coordinator::groups::admin_requests;
use highwater_coordinator::offset_reset::{PartitionOffsets, PlannedReset, Target, plan};
use highwater_security::acl::{Operation, Resource};
use highwater_types::lag::LogRange;
use highwater_types::{Offset, PartitionIndex, Timestamp};
use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

use super::groups::{self, UNKNOWN_GROUP};
use super::{INVALID, lag, offsets, topics};
use crate::error::ApiError;
use crate::group_client;

/// A topic whose offsets are reset.
#[derive(Clone, Debug, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct TopicScope {
    pub topic: String,
    /// By default all.
    pub partitions: Option<Vec<i32>>,
}

#[derive(Clone, Debug)]
pub enum ResetTarget {
    Earliest,
    Latest,
    Offset(i64),
    /// Relative to the committed offset.
    Shift(i64),
    /// The first record at or after this time, in milliseconds.
    Timestamp(i64),
    /// Exactly what a dry run has returned.
    Previewed(Vec<PreviewedReset>),
}

/// A partition in the response to a dry run. Its other fields are ignored.
#[derive(Clone, Debug, Deserialize, ToSchema)]
pub struct PreviewedReset {
    pub topic: String,
    pub partition: i32,
    committed_offset: Option<i64>,
    new_offset: i64,
}

/// The reset of one partition.
#[derive(Clone, Debug, Serialize, ToSchema)]
pub struct OffsetReset {
    pub topic: String,
    pub partition: i32,
    /// Before the reset.
    pub committed_offset: Option<i64>,
    pub new_offset: i64,
    pub start_offset: i64,
    pub end_offset: i64,
    /// Why the new offset is not the requested one.
    pub warning: Option<String>,
}

/// Resets the partitions in `scopes`, or else all in which the group has committed. With `scopes`,
/// a group that does not exist is created. A dry run makes the same checks.
pub async fn reset_offsets(
    session: &Session,
    id: &str,
    scopes: Vec<TopicScope>,
    target: ResetTarget,
    mode: Mode,
) -> Result<Vec<OffsetReset>, ApiError> {
    let authorized = session.authorize(Operation::Read, Resource::group(id));
    authorized.map_err(|cause| groups::denied(session, id, cause))?;
    match groups::describe(session, id).await {
        Ok(group) if group.members.is_empty() => {}
        Ok(_) => return Err(groups::has_members(id)),
        Err(error) if error.error_code == UNKNOWN_GROUP && !scopes.is_empty() => {}
        Err(error) => return Err(error),
    }
    let committed = lag::committed(session, id).await?;
    let planned = plan_resets(session, &scopes, &committed, target).await?;
    if mode == Mode::Apply {
        commit(session, id, &planned).await?;
    }
    Ok(planned.into_iter().map(OffsetReset::of).collect())
}

/// Plans the reset of the partitions in `scopes`, or else of those in `committed`.
pub(crate) async fn plan_resets(
    session: &Session,
    scopes: &[TopicScope],
    committed: &BTreeMap<(String, i32), i64>,
    target: ResetTarget,
) -> Result<Vec<PlannedReset>, ApiError> {
    let partitions = match scopes {
        [] => committed.keys().map(|(topic, partition)| (topic.as_str(), *partition)).collect(),
        scopes => select(session, scopes)?,
    };
    if partitions.is_empty() {
        let message = "there is no partition to reset; name the topics and partitions";
        return Err(ApiError::new(INVALID, message));
    }
    for topic in partitions.chunk_by(|a, b| a.0 == b.0) {
        session.authorize_topic(Operation::Read, TopicRef::Name(topic[0].0))?;
    }
    plan_all(session, &partitions, committed, target).await
}

/// The partitions in `scopes`, sorted and without duplicates.
fn select<'a>(
    session: &Session,
    scopes: &'a [TopicScope],
) -> Result<Vec<(&'a str, i32)>, ApiError> {
    let metadata = session.metadata();
    let mut selected = BTreeSet::new();
    let mut whole = BTreeSet::new();
    for TopicScope { topic, partitions } in scopes {
        let count = topics::find(&metadata, topic)?.partitions.len();
        let exists = |index: i32| usize::try_from(index).is_ok_and(|index| index < count);
        if let Some(index) = partitions.iter().flatten().find(|index| !exists(**index)) {
            return Err(ApiError::unknown_partition(topic, PartitionIndex::new(*index)));
        }
        let key = |index| (topic.as_str(), index);
        match partitions {
            Some(partitions) => selected.extend(partitions.iter().copied().map(key)),
            None if whole.insert(topic) => selected.extend((0..).take(count).map(key)),
            None => {}
        }
    }
    Ok(selected.into_iter().collect())
}

async fn plan_all(
    session: &Session,
    partitions: &[(&str, i32)],
    committed: &BTreeMap<(String, i32), i64>,
    target: ResetTarget,
) -> Result<Vec<PlannedReset>, ApiError> {
    let starts = find_all(session, partitions, OffsetQuery::Earliest).await?;
    // The end is looked up before a time, so that it is not past a record that arrives in between.
    let ends = find_all(session, partitions, OffsetQuery::Latest).await?;
    let for_all = |target| vec![target; partitions.len()];
    let targets = match target {
        ResetTarget::Earliest => for_all(Target::Earliest),
        ResetTarget::Latest => for_all(Target::Latest),
        ResetTarget::Offset(offset) => for_all(Target::Offset(offset)),
        ResetTarget::Shift(by) => for_all(Target::Shift(by)),
        ResetTarget::Previewed(previewed) => {
            let logs = starts.iter().zip(&ends).map(|(start, end)| start.zip(*end));
            previewed_targets(&previewed, partitions.iter().copied().zip(logs), committed)?
        }
        ResetTarget::Timestamp(..0) => {
            return Err(ApiError::new(INVALID, "the timestamp must not be negative"));
        }
        ResetTarget::Timestamp(millis) => {
            let time = Timestamp::new(millis);
            let checked = time.check_unit(session.clock().wall());
            checked.map_err(|error| ApiError::new(INVALID, error))?;
            let found = find_all(session, partitions, OffsetQuery::At(time)).await?;
            found.into_iter().map(Target::FirstSince).collect()
        }
    };
    let plan_one = |(index, &(topic, partition)): (usize, &(&str, i32))| {
        let key = (topic.to_owned(), partition);
        let current = PartitionOffsets {
            committed: committed.get(&key).copied().map(Offset::new),
            topic: key.0,
            partition: PartitionIndex::new(partition),
            log_start_offset: starts[index].unwrap_or(Offset::ZERO),
            end_offset: ends[index].unwrap_or(Offset::ZERO),
        };
        plan(current, targets[index]).map_err(|error| ApiError::new(INVALID, error))
    };
    partitions.iter().enumerate().map(plan_one).collect()
}

/// Fails if the group has moved since the preview, or if a new offset is no longer in its log.
fn previewed_targets<'a>(
    previewed: &[PreviewedReset],
    logs: impl Iterator<Item = ((&'a str, i32), Option<LogRange>)>,
    committed: &BTreeMap<(String, i32), i64>,
) -> Result<Vec<Target>, ApiError> {
    let mut by_partition = BTreeMap::new();
    by_partition
        .extend(previewed.iter().map(|reset| ((reset.topic.clone(), reset.partition), reset)));
    if by_partition.len() < previewed.len() {
        return Err(ApiError::new(422, "partitions names a partition twice"));
    }
    let mut targets = Vec::new();
    for ((topic, partition), log) in logs {
        let key = (topic.to_owned(), partition);
        let reset = by_partition.get(&key).expect("the scopes are those of the preview");
        let offset = Offset::new(reset.new_offset);
        let cause = if committed.get(&key).copied() != reset.committed_offset {
            "the group's offset has changed"
        } else if !log.is_some_and(|(start, end)| (start..=end).contains(&offset)) {
            "the new offset is no longer in the log"
        } else {
            targets.push(Target::Offset(reset.new_offset));
            continue;
        };
        let summary = "The preview is out of date, so nothing was reset";
        return Err(ApiError::new(409, format!("{summary}: in {topic}-{partition}, {cause}.")));
    }
    Ok(targets)
}

async fn find_all(
    session: &Session,
    partitions: &[(&str, i32)],
    query: OffsetQuery,
) -> Result<Vec<Option<Offset>>, ApiError> {
    let found = offsets::find(session, partitions, query).await;
    found.into_iter().map(|offset| Ok(offset?.map(Offset::new))).collect()
}

async fn commit(session: &Session, id: &str, planned: &[PlannedReset]) -> Result<(), ApiError> {
    let topics = planned.chunk_by(|a, b| a.current.topic == b.current.topic).map(|topic| {
        let offsets = topic.iter().map(|planned| (planned.current.partition, planned.offset));
        (topic[0].current.topic.clone(), offsets.collect())
    });
    let client = group_client(session);
    let request = admin_requests::commit_offsets(id, client, &topics.collect::<Vec<_>>());
    groups::send(session, id, request).await
}

impl OffsetReset {
    pub(crate) fn of(PlannedReset { current, offset, warning }: PlannedReset) -> Self {
        Self {
            topic: current.topic,
            partition: current.partition.get(),
            committed_offset: current.committed.map(Offset::get),
            new_offset: offset.get(),
            start_offset: current.log_start_offset.get(),
            end_offset: current.end_offset.get(),
            warning: warning.map(|warning| warning.to_string()),
        }
    }
}
