//! Lists, describes, resets and deletes share groups. The last two need a group without members, so
//! the gateway's idle receivers leave it first.

use std::collections::BTreeMap;

use futures_util::StreamExt as _;
use highwater_broker::OffsetQuery;
use highwater_broker::session::{Session, ShareOffsetError, TopicRef};
use highwater_broker::topics::Mode;
use highwater_config::Source;
use highwater_config::share::{self, DEAD_LETTER_TOPIC, is_share_config};
use highwater_coordinator::forwarding::listings::{ListGroups, ListedGroup};
use highwater_coordinator::groups::admin_requests;
use highwater_coordinator::share::requests;
use highwater_security::acl::{Operation, Resource};
use highwater_types::error_code::ErrorCode;
use highwater_types::lag::{TotalLag, between};
use highwater_types::{Offset, PartitionIndex};
use serde::Serialize;
use utoipa::ToSchema;

use super::{Receivers, check_group_id, unknown_queue};
use crate::admin::configs::{self, ConfigOwner};
use crate::admin::groups::{
    self, AssignedPartition, GROUPS_IN_FLIGHT_MAX, GroupMember, UNKNOWN_GROUP,
};
use crate::admin::offsets;
use crate::admin::reset::{OffsetReset, ResetTarget, TopicScope, plan_resets};
use crate::error::ApiError;

/// A share group, without the topics that the caller may not describe.
#[derive(Clone, Debug)]
pub struct Queue {
    pub group: String,
    pub state: String,
    /// Also `None` if the caller may not describe the group's configs.
    pub dead_letter_topic: Option<String>,
    /// Sorted by id.
    pub members: Vec<GroupMember>,
    /// Sorted by topic and partition.
    pub partitions: Vec<QueuePartition>,
}

/// The progress of a share group in one partition.
#[derive(Clone, Debug, Serialize, ToSchema)]
pub struct QueuePartition {
    pub topic: String,
    pub partition: i32,
    /// Every record below it is finished. Null until the first fetch or a reset.
    pub start_offset: Option<i64>,
    /// Null if the partition is offline.
    pub end_offset: Option<i64>,
    /// The records that are not finished, including those in flight.
    pub lag: Option<i64>,
    /// The records that workers have locked.
    pub in_flight: i64,
    pub in_backoff: i64,
    /// The records that the group has given up on, and whose dead letter is not written yet.
    pub awaiting_dead_letter: i64,
    /// The records from the start offset on that were given up on or skipped. Null until the first
    /// fetch or a reset.
    pub archived: Option<i64>,
}

impl Queue {
    pub fn lag(&self) -> TotalLag {
        TotalLag::of(self.partitions.iter().map(|partition| partition.lag))
    }

    pub fn topics(&self) -> Vec<String> {
        let topics = self.partitions.chunk_by(|a, b| a.topic == b.topic);
        topics.map(|partitions| partitions[0].topic.clone()).collect()
    }
}

/// The share groups that the caller may describe, sorted by id.
pub async fn list(session: &Session) -> Result<Vec<Queue>, ApiError> {
    list_where(session, |_| true).await
}

/// Like [`list`], but describes only the groups whose id `is_wanted`.
pub async fn list_where(
    session: &Session,
    is_wanted: impl Fn(&str) -> bool + Send + Sync + 'static,
) -> Result<Vec<Queue>, ApiError> {
    let is_listed = move |id: &str, group_type: &str| group_type == "share" && is_wanted(id);
    let ids = visible_groups(session, is_listed).await?;
    let described = futures_util::stream::iter(ids).map(|id| {
        let session = session.clone();
        async move { describe(&session, &id).await }
    });
    let mut described = described.buffered(GROUPS_IN_FLIGHT_MAX);
    let mut queues = Vec::new();
    while let Some(queue) = described.next().await {
        match queue {
            // It was deleted after it was listed.
            Err(error) if error.error_code == UNKNOWN_GROUP => {}
            queue => queues.push(queue?),
        }
    }
    Ok(queues)
}

pub async fn describe(session: &Session, group: &str) -> Result<Queue, ApiError> {
    let (state, members) = members(session, group).await?;
    let partitions = partitions(session, group).await?;
    let may_see_configs = session.allows(Operation::DescribeConfigs, Resource::group(group));
    let dead_letter_topic = if may_see_configs { dead_letter_topic(session, group)? } else { None };
    Ok(Queue { group: group.to_owned(), state, dead_letter_topic, members, partitions })
}

/// The group need not exist.
pub(crate) fn dead_letter_topic(
    session: &Session,
    group: &str,
) -> Result<Option<String>, ApiError> {
    let configs = configs::describe(session, &ConfigOwner::Group(group.to_owned()))?;
    let entry = configs.into_iter().find(|entry| entry.name == DEAD_LETTER_TOPIC);
    Ok(entry.and_then(|entry| share::dead_letter_topic(group, &entry.value?)))
}

/// The sorted ids of the groups that the caller may describe, selected by their id and type.
pub(crate) async fn visible_groups(
    session: &Session,
    is_wanted: impl Fn(&str, &str) -> bool + Send + Sync + 'static,
) -> Result<Vec<String>, ApiError> {
    let visit = move |ids: &mut Vec<String>, group: ListedGroup| {
        ids.extend(is_wanted(&group.id, &group.group_type).then_some(group.id));
    };
    let ids = session.fold_groups(ListGroups::default(), Vec::new(), visit).await;
    let mut ids = ids.map_err(|error| ApiError::new(503, error))?;
    ids.sort_unstable();
    Ok(ids)
}

/// Also returns the state of the group.
pub(crate) async fn members(
    session: &Session,
    group: &str,
) -> Result<(String, Vec<GroupMember>), ApiError> {
    if session.authorize(Operation::Describe, Resource::group(group)).is_err() {
        return Err(unknown_queue(group));
    }
    let described = session.share_group_request(requests::Describe(group.into()))?.await?;
    match ErrorCode::from_number(described.error_code).filter(|code| code.is_error()) {
        None => {}
        Some(ErrorCode::GroupIdNotFound) => return Err(unknown_queue(group)),
        Some(code) => return Err(ApiError::new(503, code.text())),
    }
    let metadata = session.metadata();
    let mut members = Vec::new();
    for member in &described.members {
        let topics = member.assignment.topic_partitions.iter();
        let topics = topics.filter(|topic| {
            metadata.topic_for_describe(TopicRef::Name(&topic.topic_name)).is_some()
        });
        let assigned = topics.flat_map(|topic| {
            let partitions = topic.partitions.iter();
            partitions.map(|&partition| AssignedPartition {
                topic: topic.topic_name.to_string(),
                partition,
            })
        });
        let mut assignment: Vec<_> = assigned.collect();
        assignment.sort_unstable();
        members.push(GroupMember {
            member_id: member.member_id.to_string(),
            instance_id: None,
            client_id: member.client_id.to_string(),
            client_host: member.client_host.to_string(),
            uses_classic_protocol: false,
            assignment,
            omitted_partitions: None,
        });
    }
    members.sort_unstable_by(|a, b| a.member_id.cmp(&b.member_id));
    Ok((described.group_state.to_string(), members))
}

async fn partitions(session: &Session, group: &str) -> Result<Vec<QueuePartition>, ApiError> {
    let group = session.share_group_for_describe(group)?;
    let known = group.select_all().await?;
    let topics = group.with_added_partitions(&known);
    let mut names = Vec::new();
    for topic in &topics {
        names
            .extend(topic.partitions().iter().map(|index| (topic.topic().0.as_str(), index.get())));
    }
    let positions = group.offsets(&topics).await?;
    let states = group.record_states(&topics).await;
    let ends = offsets::find(session, &names, OffsetQuery::Latest).await;
    let starts_at_earliest = group.starts_at_earliest();
    let is_added = |name: &str, index: i32| {
        let topic = known.iter().find(|topic| topic.topic().0.as_str() == name);
        topic.is_some_and(|topic| {
            topic.partitions().binary_search(&PartitionIndex::new(index)).is_err()
        })
    };
    let mut starts = offsets::find(session, &names, OffsetQuery::Earliest).await.into_iter();
    let rows = names.into_iter().zip(positions).zip(states).zip(ends);
    let rows = rows.map(|((((topic, partition), position), states), end)| {
        let position = position.ok();
        let end_offset = end.ok().flatten();
        // Until a start offset is stored, no record has been finished.
        let is_untouched = position.is_some_and(|position| position.start_offset.is_none())
            && (starts_at_earliest || is_added(topic, partition));
        let start = starts.next().and_then(|start| start.ok().flatten());
        let whole_log =
            start.zip(end_offset).map(|(start, end)| between(Offset::new(start), Offset::new(end)));
        let lag = match position.and_then(|position| position.lag) {
            // A stored start offset follows the log start offset only at the group's next fetch.
            Some(lag) => Some(lag.min(whole_log.unwrap_or(lag))),
            None if is_untouched => whole_log,
            None => None,
        };
        let counts = states.unwrap_or_default();
        QueuePartition {
            topic: topic.to_owned(),
            partition,
            start_offset: position.and_then(|position| position.start_offset).map(Offset::get),
            end_offset,
            lag,
            in_flight: counts.acquired,
            in_backoff: counts.waiting,
            awaiting_dead_letter: counts.archiving,
            archived: states.map(|states| states.archived),
        }
    });
    Ok(rows.collect())
}

/// Sets the start offsets of the partitions in `scopes`, or else of all that have one. With
/// `scopes`, a group that does not exist is created. A dry run makes the same checks.
pub async fn reset(
    session: &Session,
    receivers: &Receivers,
    group: &str,
    scopes: Vec<TopicScope>,
    target: ResetTarget,
    mode: Mode,
) -> Result<Vec<OffsetReset>, ApiError> {
    authorize(session, Operation::Read, group)?;
    match vacate(session, receivers, group).await {
        Err(error) if error.error_code == UNKNOWN_GROUP && !scopes.is_empty() => {
            if groups::describe(session, group).await.is_ok() {
                return Err(ApiError::new(409, format!("Group {group} is not a share group.")));
            }
        }
        vacated => vacated?,
    }
    let mut current = BTreeMap::new();
    for partition in partitions(session, group).await? {
        if let Some(offset) = partition.start_offset {
            current.insert((partition.topic, partition.partition), offset);
        }
    }
    let planned = plan_resets(session, &scopes, &current, target).await?;
    if mode == Mode::Apply {
        let offsets = planned
            .iter()
            .map(|planned| (&*planned.current.topic, planned.current.partition, planned.offset));
        let altered = session.alter_share_offsets(group, offsets)?;
        for (outcome, reset) in altered.await?.into_iter().zip(&planned) {
            outcome.map_err(|error| failure(error, &reset.current.topic))?;
        }
    }
    Ok(planned.into_iter().map(OffsetReset::of).collect())
}

/// Deletes a group with its configs, or only its state for `topic`.
pub async fn delete(
    session: &Session,
    receivers: &Receivers,
    group: &str,
    topic: Option<&str>,
) -> Result<(), ApiError> {
    authorize(session, Operation::Delete, group)?;
    // This also keeps DeleteGroups from deleting a consumer group.
    vacate(session, receivers, group).await?;
    let Some(topic) = topic else {
        remove_configs(session, group, Mode::ValidateOnly).await?;
        groups::send(session, group, admin_requests::delete_group(group)).await?;
        return remove_configs(session, group, Mode::Apply).await;
    };
    let mut outcomes = session.delete_share_offsets(group, [topic].into_iter())?.await?;
    outcomes.remove(0).map(drop).map_err(|error| failure(error, topic))
}

/// DeleteGroups keeps them, so that a new queue of the same name would get them.
async fn remove_configs(session: &Session, group: &str, mode: Mode) -> Result<(), ApiError> {
    if !session.allows(Operation::DescribeConfigs, Resource::group(group)) {
        return Ok(());
    }
    let owner = ConfigOwner::Group(group.to_owned());
    let mut set = configs::describe(session, &owner)?;
    set.retain(|config| config.source == Source::Group && is_share_config(&config.name));
    if set.is_empty() {
        return Ok(());
    }
    let removals = set.into_iter().map(|config| (config.name.into_owned(), None));
    configs::alter(session, &owner, removals.collect(), mode).await
}

fn authorize(session: &Session, operation: Operation, group: &str) -> Result<(), ApiError> {
    check_group_id(group)?;
    let resource = Resource::group(group);
    session.authorize(operation, resource).map_err(|denied| {
        let is_visible = session.allows(Operation::Describe, resource);
        if is_visible { denied.into() } else { super::unknown_queue(group) }
    })
}

/// Fails unless `group` is a share group that has no members but idle receivers.
async fn vacate(session: &Session, receivers: &Receivers, group: &str) -> Result<(), ApiError> {
    receivers.close_idle(group).await;
    receivers.remove_orphans(session, group).await;
    match members(session, group).await?.1.len() {
        0 => Ok(()),
        count => Err(ApiError::new(
            409,
            format!(
                "Share group {group} has {count} member(s); stop its workers, and acknowledge \
                 their records or let the locks expire."
            ),
        )),
    }
}

fn failure(error: ShareOffsetError, topic: &str) -> ApiError {
    match error {
        ShareOffsetError::Denied(denied) => denied.into(),
        ShareOffsetError::UnknownPartition => ApiError::unknown_topic(topic),
        ShareOffsetError::NoOffsets => {
            ApiError::new(404, format_args!("The share group has no state for topic {topic}."))
        }
    }
}
