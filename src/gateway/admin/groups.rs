//! Consumer groups with their lag, and changes to their offsets.

use std::collections::HashSet;

use axum::Extension;
use axum::http::StatusCode;
use axum::response::Response;
use highwater_broker::off_thread;
use highwater_broker::session::Session;
use highwater_broker::topics::Mode;
use highwater_gateway_service::admin::acls::operation_names;
use highwater_gateway_service::admin::groups::{self, GroupDescription, GroupListing, GroupMember};
use highwater_gateway_service::admin::lag::{self, PartitionLag};
use highwater_gateway_service::admin::mode;
use highwater_gateway_service::admin::page::{Page, Truncation};
use highwater_gateway_service::admin::reset::{
    OffsetReset, PreviewedReset, ResetTarget, TopicScope, reset_offsets,
};
use highwater_gateway_service::error::ApiError;
use highwater_gateway_service::http::extract::{Json, Path, Query};
use highwater_gateway_service::http::reply;
use highwater_security::acl::Resource;
use serde::{Deserialize, Serialize};
use utoipa::{IntoParams, ToSchema};

#[derive(Debug, Deserialize, IntoParams)]
#[into_params(parameter_in = Query)]
pub(super) struct GroupsQuery {
    /// Only the groups that have committed in this topic, with their lag in it.
    topic: Option<String>,
    /// `name` by default.
    #[param(inline)]
    sort: Option<GroupOrder>,
}

#[derive(Clone, Copy, Debug, Deserialize, ToSchema)]
#[serde(rename_all = "snake_case")]
enum GroupOrder {
    Name,
    Lag,
    Members,
    State,
    Type,
}

#[derive(Debug, Deserialize, IntoParams)]
#[into_params(parameter_in = Query)]
pub(super) struct PartitionsQuery {
    /// The order of the partitions; `name`, which is `TOPIC-PARTITION`, by default.
    #[param(inline)]
    sort: Option<PartitionOrder>,
    /// `members` applies the page to the members, by client id, and lists no partitions.
    /// `partitions` lists only the members that the listed partitions name. By default the page
    /// applies to the partitions, and all members are listed.
    #[param(inline)]
    pub(super) list: Option<Listed>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Deserialize, ToSchema)]
#[serde(rename_all = "snake_case")]
pub(super) enum Listed {
    Members,
    Partitions,
}

#[derive(Clone, Copy, Debug, Deserialize, ToSchema)]
#[serde(rename_all = "snake_case")]
enum PartitionOrder {
    Name,
    Lag,
}

#[derive(Debug, Deserialize, IntoParams)]
#[into_params(parameter_in = Query)]
pub(super) struct GroupId {
    /// Replaces the id in the path, where clients do not preserve `.`, `..` or an empty id.
    id: Option<String>,
}

#[derive(Debug, Serialize, ToSchema)]
struct GroupPage {
    /// The number of matching groups on all pages.
    total: usize,
    groups: Vec<GroupListing>,
}

#[derive(Debug, Serialize, ToSchema)]
struct GroupDetails {
    #[serde(flatten)]
    group: GroupDescription,
    /// Null if it has no committed offset, or a partition is offline.
    lag: Option<i64>,
    /// Present and true if `lag` leaves out partitions that have records but no committed offset.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    is_lag_partial: bool,
    /// Those of all its partitions.
    topics: Vec<String>,
    /// Present if `truncate` has left out this many.
    #[serde(skip_serializing_if = "Option::is_none")]
    omitted_topics: Option<usize>,
    /// What the caller may do with the group, such as `DELETE`.
    authorized_operations: Vec<String>,
    /// Including those that are not listed.
    member_count: usize,
    /// The number of matching partitions on all pages; with `list=members`, that of the members.
    total: usize,
    partitions: Vec<PartitionLag>,
}

#[derive(Debug, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub(super) struct GroupResetRequest {
    #[schema(inline)]
    to: ResetKind,
    /// The offset, the shift, or the time in milliseconds.
    value: Option<i64>,
    /// By default every partition in which the group has committed.
    #[schema(min_items = 1)]
    topics: Option<Vec<TopicScope>>,
    /// For `preview`: the partitions that a dry run has returned. They get exactly those offsets.
    /// If the group has moved since, or an offset has been deleted, the status is 409.
    #[schema(min_items = 1)]
    partitions: Option<Vec<PreviewedReset>>,
    /// Only compute the new offsets.
    dry_run: bool,
}

#[derive(Clone, Copy, Debug, Deserialize, ToSchema)]
#[serde(rename_all = "snake_case")]
enum ResetKind {
    Earliest,
    Latest,
    Offset,
    Shift,
    Timestamp,
    Preview,
}

#[derive(Debug, Serialize, ToSchema)]
pub(super) struct GroupResetResponse {
    dry_run: bool,
    partitions: Vec<OffsetReset>,
    /// The number of further partitions, which `truncate` has left out of the response.
    #[serde(skip_serializing_if = "Option::is_none")]
    omitted_partitions: Option<usize>,
}

/// List consumer groups with their total lag
#[utoipa::path(get, path = "/api/v1/groups", params(GroupsQuery, Page, Truncation),
    responses((status = 200, description = "One page of groups", body = GroupPage)))]
pub(super) async fn list_group_lags(
    Extension(session): Extension<Session>,
    Query(query): Query<GroupsQuery>,
    Query(page): Query<Page>,
    Query(truncation): Query<Truncation>,
) -> Result<Response, ApiError> {
    let matcher = page.matcher();
    let is_wanted = move |group: &GroupListing| matcher.matches_with(&group.id, &group.topics);
    let first = page.with_earlier_pages();
    let best = move |groups: Vec<GroupListing>| match query.sort.unwrap_or(GroupOrder::Name) {
        GroupOrder::Name => first.by_name(groups, |group| &group.id),
        GroupOrder::Lag => first.by_key(groups, |group| group.lag),
        GroupOrder::Members => first.by_key(groups, |group| Some(group.members)),
        GroupOrder::State => first.by_key(groups, |group| Some(group.state.clone())),
        GroupOrder::Type => first.by_key(groups, |group| Some(group.group_type.clone())),
    };
    let selected = groups::select(&session, query.topic, is_wanted, best).await?;
    let listed = off_thread(move || {
        let total = selected.total;
        let mut groups = page.cut(selected.groups);
        for group in &mut groups {
            group.omitted_topics = truncation.apply(&mut group.topics);
        }
        GroupPage { total, groups }
    });
    reply::measured_json(&session, listed.await).await
}

/// Get a consumer group with its members and the lag in each partition
#[utoipa::path(get, path = "/api/v1/groups/{group}",
    params(GroupId, PartitionsQuery, Page, Truncation),
    responses((status = 200, description = "The group", body = GroupDetails)))]
pub(super) async fn get_group_details(
    Extension(session): Extension<Session>,
    Path(id): Path<String>,
    Query(exact): Query<GroupId>,
    Query(query): Query<PartitionsQuery>,
    Query(page): Query<Page>,
    Query(truncation): Query<Truncation>,
) -> Result<Response, ApiError> {
    let mut group = groups::describe(&session, &exact.id.unwrap_or(id)).await?;
    let partitions = lag::of_group(&session, &group).await?;
    let total = lag::total(&session, &partitions).await;
    let lag = total.records;
    let is_lag_partial = total.is_partial;
    let authorized_operations =
        operation_names(session.authorized_operations(Resource::group(&group.id)));
    let details = off_thread(move || {
        let member_count = group.members.len();
        let by_topic = partitions.chunk_by(|a, b| a.topic == b.topic);
        let mut topics = by_topic.map(|partitions| partitions[0].topic.clone()).collect();
        let omitted_topics = truncation.apply(&mut topics);
        let (total, partitions) = query
            .cut(page, &mut group.members, partitions, |row| (&row.topic, row.partition, row.lag));
        if query.list == Some(Listed::Partitions) {
            let named: HashSet<_> = partitions.iter().flat_map(|row| &row.member_id).collect();
            group.members.retain(|member| named.contains(&member.member_id));
        }
        for member in &mut group.members {
            member.omitted_partitions = truncation.apply(&mut member.assignment);
        }
        GroupDetails {
            group,
            lag,
            is_lag_partial,
            topics,
            omitted_topics,
            authorized_operations,
            member_count,
            total,
            partitions,
        }
    });
    reply::measured_json(&session, details.await).await
}

/// Delete a consumer group that has no members
#[utoipa::path(delete, path = "/api/v1/groups/{group}", params(GroupId),
    responses((status = 204, description = "The group and its offsets were deleted")))]
pub(super) async fn delete_group(
    Extension(session): Extension<Session>,
    Path(id): Path<String>,
    Query(exact): Query<GroupId>,
) -> Result<StatusCode, ApiError> {
    groups::delete(&session, &exact.id.unwrap_or(id)).await?;
    Ok(StatusCode::NO_CONTENT)
}

/// Delete the offsets of a consumer group in a topic
#[utoipa::path(delete, path = "/api/v1/groups/{group}/offsets/{topic}", params(GroupId),
    responses((status = 204, description = "The offsets were deleted")))]
pub(super) async fn delete_group_offsets(
    Extension(session): Extension<Session>,
    Path(names): Path<(String, String)>,
    Query(exact): Query<GroupId>,
) -> Result<StatusCode, ApiError> {
    let (id, topic) = names;
    groups::delete_offsets(&session, &exact.id.unwrap_or(id), &topic).await?;
    Ok(StatusCode::NO_CONTENT)
}

/// Reset the offsets of a consumer group that has no members
#[utoipa::path(post, path = "/api/v1/groups/{group}/reset-offsets", params(GroupId, Truncation),
    request_body = GroupResetRequest,
    responses((status = 200, description = "The new offsets", body = GroupResetResponse)))]
pub(super) async fn reset_group_offsets(
    Extension(session): Extension<Session>,
    Path(id): Path<String>,
    Query(exact): Query<GroupId>,
    Query(truncation): Query<Truncation>,
    Json(request): Json<GroupResetRequest>,
) -> Result<Response, ApiError> {
    let id = exact.id.unwrap_or(id);
    let (scopes, target, mode) = request.into_parts()?;
    let partitions = reset_offsets(&session, &id, scopes, target, mode).await?;
    reply::measured_json(&session, GroupResetResponse::new(mode, partitions, truncation)).await
}

impl GroupResetResponse {
    pub(super) fn new(
        mode: Mode,
        mut partitions: Vec<OffsetReset>,
        truncation: Truncation,
    ) -> Self {
        let omitted_partitions = truncation.apply(&mut partitions);
        Self { dry_run: mode != Mode::Apply, partitions, omitted_partitions }
    }
}

impl PartitionsQuery {
    /// Returns the number of matching partitions, and the page of them. `describe` gives the topic,
    /// the partition and the lag of a row. With `list=members`, it cuts `members` instead.
    pub(super) fn cut<T>(
        &self,
        page: Page,
        members: &mut Vec<GroupMember>,
        mut rows: Vec<T>,
        describe: fn(&T) -> (&str, i32, Option<i64>),
    ) -> (usize, Vec<T>) {
        let page = page.unlimited_by_default();
        if self.list == Some(Listed::Members) {
            return (cut_members(&page, members), Vec::new());
        }
        let matcher = page.matcher();
        rows.retain(|row| {
            let (topic, partition, _) = describe(row);
            matcher.matches(&format!("{topic}-{partition}"))
        });
        let total = rows.len();
        match self.sort.unwrap_or(PartitionOrder::Name) {
            PartitionOrder::Name => (total, page.by_name(rows, |row| describe(row).0)),
            PartitionOrder::Lag => (total, page.by_key(rows, |row| describe(row).2)),
        }
    }
}

/// Keeps the page of `members`, and returns the number of matching ones.
fn cut_members(page: &Page, members: &mut Vec<GroupMember>) -> usize {
    fn texts(member: &GroupMember) -> [&String; 3] {
        [&member.client_id, &member.member_id, &member.client_host]
    }
    let matcher = page.matcher();
    members.retain(|member| matcher.matches_with(&member.client_id, texts(member)));
    members.sort_by(|a, b| texts(a).cmp(&texts(b)));
    let total = members.len();
    *members = page.by_name(std::mem::take(members), |member| &member.client_id);
    total
}

impl GroupResetRequest {
    pub(super) fn into_parts(self) -> Result<(Vec<TopicScope>, ResetTarget, Mode), ApiError> {
        let Self { to, value, topics, partitions, dry_run } = self;
        let mode = mode(dry_run);
        let target = match (to, value, partitions) {
            (ResetKind::Preview, None, Some(previewed))
                if !previewed.is_empty() && topics.is_none() =>
            {
                let scopes = previewed.iter().map(|reset| TopicScope {
                    topic: reset.topic.clone(),
                    partitions: Some(vec![reset.partition]),
                });
                let scopes = scopes.collect();
                return Ok((scopes, ResetTarget::Previewed(previewed), mode));
            }
            (ResetKind::Preview, ..) | (.., Some(_)) => {
                Err("preview and partitions need each other, and exclude value and topics")
            }
            (ResetKind::Earliest, None, None) => Ok(ResetTarget::Earliest),
            (ResetKind::Latest, None, None) => Ok(ResetTarget::Latest),
            (ResetKind::Offset, Some(offset), None) => Ok(ResetTarget::Offset(offset)),
            (ResetKind::Shift, Some(by), None) => Ok(ResetTarget::Shift(by)),
            (ResetKind::Timestamp, Some(millis), None) => Ok(ResetTarget::Timestamp(millis)),
            (_, Some(_), None) => Err("earliest and latest take no value"),
            (_, None, None) => Err("offset, shift and timestamp need a value"),
        };
        let target = target.map_err(|cause| ApiError::new(422, cause))?;
        if topics.as_ref().is_some_and(Vec::is_empty) {
            return Err(ApiError::new(422, "topics must not be empty; omit it to reset all"));
        }
        Ok((topics.unwrap_or_default(), target, mode))
    }
}
