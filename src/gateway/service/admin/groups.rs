//! Listing, describing and deleting groups of the classic, consumer and streams protocols.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use futures_util::StreamExt as _;
use highwater_broker::session::{
    Denied, DescribableLogs, GroupRequestError, MetadataView, Session, Sizes, StreamsRequestError,
    TopicRef,
};
use highwater_coordinator::forwarding::listings::{CommittedOffset, ListGroups, ListedGroup};
use highwater_coordinator::groups::GroupCommand;
use highwater_coordinator::groups::admin_requests::{
    self, AdminRequest, DescribedGroup, DescribedMember,
};
use highwater_coordinator::{REDRIVE_GROUP_PREFIX, Request};
use highwater_metadata::Topic;
use highwater_security::acl::{Operation, Resource, ResourceType};
use highwater_types::error_code::ErrorCode;
use highwater_types::lag::TotalLag;
use serde::Serialize;
use utoipa::ToSchema;

use super::lag::ConsumedTopics;
use super::{INVALID, blocking, check_length, lag, topics};
use crate::error::ApiError;

pub const UNKNOWN_GROUP: u32 = 40405;

/// How many groups of a list are described at the same time.
pub(crate) const GROUPS_IN_FLIGHT_MAX: usize = 16;

/// How many groups are collected before the best of them are selected.
const REDUCTION_GROUPS_MIN: usize = 1024;

/// A group in a list.
#[derive(Clone, Debug, Serialize, ToSchema)]
pub struct GroupListing {
    pub id: String,
    /// `classic`, `consumer` or `streams`.
    #[serde(rename = "type")]
    pub group_type: String,
    /// Empty if no member has ever joined.
    pub protocol_type: String,
    pub state: String,
    pub members: usize,
    /// The topics in which it has committed offsets.
    pub topics: Vec<String>,
    /// Present if `truncate` has left out this many.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub omitted_topics: Option<usize>,
    /// Null if it has no committed offset, or the end of a partition is unknown.
    pub lag: Option<i64>,
    /// Present and true if `lag` leaves out partitions that have records but no committed offset.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub is_lag_partial: bool,
}

/// The result of [`select`].
#[derive(Debug, Default)]
pub struct SelectedGroups {
    /// The number of wanted groups, including those that were not kept.
    pub total: usize,
    pub groups: Vec<GroupListing>,
    /// How many the last reduction has left.
    kept: usize,
}

/// A group and its members.
#[derive(Clone, Debug, Serialize, ToSchema)]
pub struct GroupDescription {
    pub id: String,
    /// `classic`, `consumer` or `streams`.
    #[serde(rename = "type")]
    pub group_type: &'static str,
    /// Empty if no member has ever joined.
    pub protocol_type: String,
    pub state: String,
    /// Empty while a classic group is not stable.
    pub assignor: String,
    /// Sorted by id.
    pub members: Vec<GroupMember>,
}

#[derive(Clone, Debug, Serialize, ToSchema)]
pub struct GroupMember {
    pub member_id: String,
    pub instance_id: Option<String>,
    pub client_id: String,
    pub client_host: String,
    /// A group of type `consumer` has such members during an upgrade.
    pub uses_classic_protocol: bool,
    /// Sorted, and without the topics that the caller may not describe.
    pub assignment: Vec<AssignedPartition>,
    /// Present if `truncate` has left out this many.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub omitted_partitions: Option<usize>,
}

#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, ToSchema)]
pub struct AssignedPartition {
    pub topic: String,
    pub partition: i32,
}

/// The groups that the caller may describe, sorted by id, without those that only hold the
/// position of a redrive. Opens no log.
pub async fn list(session: &Session) -> Result<Vec<GroupListing>, ApiError> {
    Ok(select(session, None, |_| true, |all| all).await?.groups)
}

/// Like [`list`], without holding all groups at once. `best` takes groups that are sorted by id,
/// and returns those to keep. With a topic, only the offsets in it count, and groups without any
/// are left out.
pub async fn select(
    session: &Session,
    topic: Option<String>,
    is_wanted: impl Fn(&GroupListing) -> bool + Send + Sync + 'static,
    best: impl Fn(Vec<GroupListing>) -> Vec<GroupListing> + Send + Sync + 'static,
) -> Result<SelectedGroups, ApiError> {
    let metadata = session.metadata();
    let is_read = |listed: &&Topic| topic.as_ref().is_none_or(|name| listed.name.as_str() == name);
    let logs = session.logs_for_describe(metadata.topics().filter(is_read), Sizes::Without).await;
    let logs = Arc::new(logs);
    let all_logs = topic.is_none().then(|| Arc::clone(&logs));
    let is_of_topic = topic.is_some();
    let best = Arc::new(best);
    let best_so_far = Arc::clone(&best);
    let visit = move |selected: &mut SelectedGroups, group: ListedGroup| {
        if group.group_type == "share" || group.id.starts_with(REDRIVE_GROUP_PREFIX) {
            return;
        }
        let listing = listing(&logs, &metadata, group);
        if (!is_of_topic || !listing.topics.is_empty()) && is_wanted(&listing) {
            selected.add(listing, &*best_so_far);
        }
    };
    let request = ListGroups { has_offsets: true, topic };
    let selected = session.fold_groups(request, SelectedGroups::default(), visit).await;
    let mut selected = selected.map_err(|error| ApiError::new(503, error))?;
    let mut selected = blocking(session, move |_| {
        selected.reduce(&*best);
        selected
    })
    .await;
    if let Some(logs) = all_logs {
        mark_topics_without_offsets(session, &logs, &mut selected.groups).await;
    }
    Ok(selected)
}

impl SelectedGroups {
    fn add(&mut self, group: GroupListing, best: &dyn Fn(Vec<GroupListing>) -> Vec<GroupListing>) {
        self.total += 1;
        self.groups.push(group);
        if self.groups.len() >= 2 * self.kept + REDUCTION_GROUPS_MIN {
            self.reduce(best);
        }
    }

    fn reduce(&mut self, best: &dyn Fn(Vec<GroupListing>) -> Vec<GroupListing>) {
        self.groups.sort_by(|a, b| a.id.cmp(&b.id));
        self.groups = best(std::mem::take(&mut self.groups));
        self.kept = self.groups.len();
    }
}

fn listing(logs: &DescribableLogs, metadata: &MetadataView, group: ListedGroup) -> GroupListing {
    let mut consumed = ConsumedTopics::new();
    for CommittedOffset { topic, partition, offset } in group.offsets {
        if offset.get() >= 0 && topics::find(metadata, &topic).is_ok() {
            consumed.entry(topic).or_default().insert(partition, offset);
        }
    }
    let TotalLag { records, is_partial } = lag::total_in(logs, metadata, &consumed);
    GroupListing {
        id: group.id,
        group_type: group.group_type,
        protocol_type: group.protocol_type,
        state: group.state,
        members: group.members.try_into().unwrap_or(0),
        topics: consumed.into_keys().collect(),
        omitted_topics: None,
        lag: records,
        is_lag_partial: is_partial,
    }
}

/// Members can also be assigned a topic in which their group has not committed yet.
async fn mark_topics_without_offsets(
    session: &Session,
    logs: &DescribableLogs,
    listed: &mut [GroupListing],
) {
    let mut candidates = Vec::new();
    for (index, group) in listed.iter().enumerate() {
        if group.members > 0 && group.lag.is_some() && !group.is_lag_partial {
            candidates.push((index, group.id.clone()));
        }
    }
    let described = futures_util::stream::iter(candidates).map(|(index, id)| {
        let session = session.clone();
        async move { (index, describe(&session, &id).await) }
    });
    let mut described = described.buffered(GROUPS_IN_FLIGHT_MAX);
    let metadata = session.metadata();
    while let Some((index, description)) = described.next().await {
        // It may have been deleted after it was listed.
        let Ok(description) = description else { continue };
        let group = &mut listed[index];
        let assigned = description.members.iter().flat_map(|member| &member.assignment);
        let names: BTreeSet<_> = assigned.map(|assigned| &assigned.topic).collect();
        let mut positions = Vec::new();
        for name in names.into_iter().filter(|name| !group.topics.contains(name)) {
            if let Ok(topic) = topics::find(&metadata, name) {
                positions.extend(logs.positions(topic, &BTreeMap::new()));
            }
        }
        group.is_lag_partial = positions.iter().any(|position| position.hides_lag());
    }
}

pub async fn describe(session: &Session, id: &str) -> Result<GroupDescription, ApiError> {
    let (group_type, group) = match send(session, id, admin_requests::describe_classic(id)).await {
        Err(error) if error.error_code == UNKNOWN_GROUP && may_describe(session, id) => {
            match send(session, id, admin_requests::describe_consumer(id)).await {
                Err(error) if error.error_code == UNKNOWN_GROUP => {
                    ("streams", describe_streams(session, id).await?)
                }
                result => ("consumer", result?),
            }
        }
        result => ("classic", result?),
    };
    let DescribedGroup { protocol_type, state, assignor, members } = group;
    let members = blocking(session, |session| {
        let metadata = session.metadata();
        let mut members: Vec<_> =
            members.into_iter().map(|described| member(&metadata, described)).collect();
        members.sort_unstable_by(|a, b| a.member_id.cmp(&b.member_id));
        members
    });
    let members = members.await;
    Ok(GroupDescription { id: id.to_owned(), group_type, protocol_type, state, assignor, members })
}

async fn describe_streams(session: &Session, id: &str) -> Result<DescribedGroup, ApiError> {
    use StreamsRequestError as Error;
    let group = async { session.describe_streams_group(id)?.await }.await;
    let group = group.map_err(|error| match error {
        Error::Disabled | Error::EmptyGroupId => unknown(id),
        Error::Denied(cause) => denied(session, id, cause),
        Error::HiddenTopics => Denied(ResourceType::Topic).into(),
        Error::InvalidTopology(_) | Error::Coordinator(_) => ApiError::new(503, error),
    })?;
    match ErrorCode::from_number(group.error_code).filter(|code| code.is_error()) {
        None => Ok(blocking(session, |_| DescribedGroup::from(group)).await),
        Some(ErrorCode::GroupIdNotFound) => Err(unknown(id)),
        Some(code) => Err(ApiError::new(503, code.text())),
    }
}

/// The leader of a classic group can assign anything, so only partitions that exist are kept.
fn member(metadata: &MetadataView, member: DescribedMember) -> GroupMember {
    let mut partitions = BTreeSet::new();
    for (name, assigned) in &member.assignment {
        let count = topics::find(metadata, name).map_or(0, |topic| topic.partitions.len());
        let exists = |index: &&i32| usize::try_from(**index).is_ok_and(|index| index < count);
        partitions.extend(assigned.iter().filter(exists).map(|index| (name, *index)));
    }
    let assigned =
        |(topic, partition): (&String, i32)| AssignedPartition { topic: topic.clone(), partition };
    GroupMember {
        assignment: partitions.into_iter().map(assigned).collect(),
        omitted_partitions: None,
        member_id: member.member_id,
        instance_id: member.instance_id,
        client_id: member.client_id,
        client_host: member.client_host,
        uses_classic_protocol: member.uses_classic_protocol,
    }
}

/// Deletes a group that has no members, and its offsets.
pub async fn delete(session: &Session, id: &str) -> Result<(), ApiError> {
    // DeleteGroups would also delete a share group.
    describe(session, id).await?;
    send(session, id, admin_requests::delete_group(id)).await
}

/// Deletes the offsets of a group in a topic to which no member subscribes.
pub async fn delete_offsets(session: &Session, id: &str, topic: &str) -> Result<(), ApiError> {
    let partitions = topics::summarize(session, topic)?.partitions;
    session.authorize_topic(Operation::Read, TopicRef::Name(topic))?;
    send(session, id, admin_requests::delete_offsets(id, topic, partitions)).await
}

pub(crate) async fn send<R: Request<GroupCommand>, T>(
    session: &Session,
    id: &str,
    request: AdminRequest<R, T>,
) -> Result<T, ApiError> {
    check_length("the group id", id)?;
    let pending = session.group_request(id, request.request).map_err(|error| match error {
        GroupRequestError::Denied(cause) => denied(session, id, cause),
        GroupRequestError::EmptyGroupId | GroupRequestError::ConsumerProtocolDisabled => {
            unknown(id)
        }
    })?;
    let reply = pending.await.map_err(|error| ApiError::new(503, error))?;
    (request.interpret)(reply).map_err(|code| match code {
        ErrorCode::GroupIdNotFound => unknown(id),
        ErrorCode::NonEmptyGroup | ErrorCode::UnknownMemberId | ErrorCode::RebalanceInProgress => {
            has_members(id)
        }
        ErrorCode::GroupSubscribedToTopic | ErrorCode::UnknownTopicOrPartition => {
            ApiError::new(409, code.text())
        }
        ErrorCode::InvalidGroupId | ErrorCode::InvalidCommitOffsetSize => {
            ApiError::new(INVALID, code.text())
        }
        _ => ApiError::new(503, code.text()),
    })
}

/// The error for an operation on a group that was denied.
pub(super) fn denied(session: &Session, id: &str, cause: Denied) -> ApiError {
    if may_describe(session, id) { cause.into() } else { unknown(id) }
}

pub(super) fn has_members(id: &str) -> ApiError {
    ApiError::new(409, format_args!("Consumer group {id} has members; stop them first."))
}

fn unknown(id: &str) -> ApiError {
    ApiError::new(UNKNOWN_GROUP, format_args!("Consumer group {id} not found."))
}

fn may_describe(session: &Session, id: &str) -> bool {
    session.allows(Operation::Describe, Resource::group(id))
}
