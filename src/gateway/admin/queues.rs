//! Lists, describes, configures, resets and deletes queues.

use std::collections::BTreeMap;
use std::sync::Arc;

use axum::Extension;
use axum::extract::State;
use axum::http::StatusCode;
use axum::response::Response;
use highwater_broker::off_thread;
use highwater_broker::session::Session;
use highwater_config::share::is_share_config;
use highwater_config::{DescribedConfig, Source};
use highwater_gateway_service::admin::acls::operation_names;
use highwater_gateway_service::admin::configs::{self, ConfigOwner};
use highwater_gateway_service::admin::groups::GroupMember;
use highwater_gateway_service::admin::mode;
use highwater_gateway_service::admin::page::{Page, Truncation};
use highwater_gateway_service::error::ApiError;
use highwater_gateway_service::http::extract::{Json, Path, Query};
use highwater_gateway_service::http::{Context, reply};
use highwater_gateway_service::queue::check_group_id;
use highwater_gateway_service::queue::share_groups::{self, Queue, QueuePartition};
use highwater_security::acl::Resource;
use serde::{Deserialize, Serialize};
use utoipa::{IntoParams, ToSchema};

use super::groups::{GroupResetRequest, GroupResetResponse, Listed, PartitionsQuery};

#[derive(Debug, Deserialize, IntoParams)]
#[into_params(parameter_in = Query)]
pub(super) struct QueuesQuery {
    /// Only the queues that read this topic, with their counts in it.
    topic: Option<String>,
    /// `name` by default.
    #[param(inline)]
    sort: Option<QueueOrder>,
}

#[derive(Clone, Copy, Debug, Deserialize, ToSchema)]
#[serde(rename_all = "snake_case")]
enum QueueOrder {
    Name,
    State,
    Members,
    InFlight,
    Lag,
}

#[derive(Debug, Serialize, ToSchema)]
struct QueueList {
    /// With `limit`: the number of matching queues on all pages.
    #[serde(skip_serializing_if = "Option::is_none")]
    total: Option<usize>,
    queues: Vec<QueueSummary>,
}

/// The counts are sums over the partitions.
#[derive(Debug, Serialize, ToSchema)]
struct QueueSummary {
    group: String,
    /// `Empty` or `Stable`.
    state: String,
    member_count: usize,
    topics: Vec<String>,
    /// Present if `truncate` has left out this many.
    #[serde(skip_serializing_if = "Option::is_none")]
    omitted_topics: Option<usize>,
    /// Null if no partition has a known lag.
    lag: Option<i64>,
    /// Present and true if `lag` leaves out partitions whose lag is unknown.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    is_lag_partial: bool,
    in_flight: i64,
    in_backoff: i64,
    awaiting_dead_letter: i64,
    archived: Option<i64>,
    /// Also null without DescribeConfigs on the group.
    dead_letter_topic: Option<String>,
}

#[derive(Debug, Serialize, ToSchema)]
struct QueueDetails {
    #[serde(flatten)]
    summary: QueueSummary,
    /// What the caller may do with the group, such as `DELETE`.
    authorized_operations: Vec<String>,
    members: Vec<GroupMember>,
    /// The number of matching partitions on all pages; with `list=members`, that of the members.
    total: usize,
    partitions: Vec<QueuePartition>,
}

#[derive(Debug, Deserialize, IntoParams)]
#[into_params(parameter_in = Query)]
pub(super) struct DeleteQuery {
    /// Keeps the group, and deletes only its state for this topic.
    topic: Option<String>,
}

#[derive(Debug, Serialize, ToSchema)]
struct QueueConfigs {
    configs: Vec<QueueConfig>,
}

#[derive(Debug, Serialize, ToSchema)]
struct QueueConfig {
    name: String,
    value: Option<String>,
    /// False if it is set on the group.
    is_default: bool,
    documentation: Option<&'static str>,
}

#[derive(Debug, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub(super) struct QueueConfigChanges {
    /// Null restores the default.
    configs: BTreeMap<String, Option<String>>,
    /// Only checks the changes.
    #[serde(default)]
    dry_run: bool,
}

/// List queues (share groups)
#[utoipa::path(get, path = "/api/v1/queues", params(QueuesQuery, Page, Truncation),
    responses((status = 200, description = "The queues", body = QueueList)))]
pub(super) async fn list_queues(
    Extension(session): Extension<Session>,
    Query(query): Query<QueuesQuery>,
    Query(page): Query<Page>,
    Query(truncation): Query<Truncation>,
) -> Result<Response, ApiError> {
    let matcher = page.matcher();
    let mut queues = share_groups::list_where(&session, move |id| matcher.may_match(id)).await?;
    let listed = off_thread(move || {
        let page = page.unlimited_by_default();
        let matcher = page.matcher();
        if let Some(topic) = &query.topic {
            for queue in &mut queues {
                queue.partitions.retain(|partition| partition.topic == *topic);
            }
            queues.retain(|queue| !queue.partitions.is_empty());
        }
        let mut queues: Vec<_> = queues.iter().map(QueueSummary::of).collect();
        queues.retain(|queue| {
            matcher.matches_with(&queue.group, queue.topics.iter().chain(&queue.dead_letter_topic))
        });
        let total = page.total_if_limited(queues.len());
        let mut queues = match query.sort.unwrap_or(QueueOrder::Name) {
            QueueOrder::Name => page.by_name(queues, |queue| &queue.group),
            QueueOrder::State => page.by_key(queues, |queue| Some(queue.state.clone())),
            QueueOrder::Members => page.by_key(queues, |queue| Some(queue.member_count)),
            QueueOrder::InFlight => page.by_key(queues, |queue| Some(queue.in_flight)),
            QueueOrder::Lag => page.by_key(queues, |queue| queue.lag),
        };
        for queue in &mut queues {
            queue.omitted_topics = truncation.apply(&mut queue.topics);
        }
        QueueList { total, queues }
    });
    reply::measured_json(&session, listed.await).await
}

/// Describe a queue, its members and its partitions
#[utoipa::path(get, path = "/api/v1/queues/{group}", params(PartitionsQuery, Page, Truncation),
    responses((status = 200, description = "The queue", body = QueueDetails)))]
pub(super) async fn get_queue(
    Extension(session): Extension<Session>,
    Path(group): Path<String>,
    Query(query): Query<PartitionsQuery>,
    Query(page): Query<Page>,
    Query(truncation): Query<Truncation>,
) -> Result<Response, ApiError> {
    let queue = share_groups::describe(&session, &group).await?;
    let authorized_operations =
        operation_names(session.authorized_operations(Resource::group(&group)));
    let details = off_thread(move || {
        let mut summary = QueueSummary::of(&queue);
        summary.omitted_topics = truncation.apply(&mut summary.topics);
        let Queue { mut members, partitions, .. } = queue;
        let (total, partitions) =
            query.cut(page, &mut members, partitions, |row| (&row.topic, row.partition, row.lag));
        if query.list == Some(Listed::Partitions) {
            members.clear();
        }
        for member in &mut members {
            member.omitted_partitions = truncation.apply(&mut member.assignment);
        }
        QueueDetails { summary, authorized_operations, members, total, partitions }
    });
    reply::measured_json(&session, details.await).await
}

/// Delete a queue that has no members, and its configs
#[utoipa::path(delete, path = "/api/v1/queues/{group}", params(DeleteQuery),
    responses((status = 204, description = "It is deleted")))]
pub(super) async fn delete_queue(
    Extension(session): Extension<Session>,
    State(context): State<Arc<Context>>,
    Path(group): Path<String>,
    Query(query): Query<DeleteQuery>,
) -> Result<StatusCode, ApiError> {
    share_groups::delete(&session, &context.receivers, &group, query.topic.as_deref()).await?;
    Ok(StatusCode::NO_CONTENT)
}

/// Show the configs of a queue, which need not exist
#[utoipa::path(get, path = "/api/v1/queues/{group}/configs",
    responses((status = 200, description = "The configs, sorted by name", body = QueueConfigs)))]
pub(super) async fn get_queue_configs(
    Extension(session): Extension<Session>,
    Path(group): Path<String>,
) -> Result<Response, ApiError> {
    check_group_id(&group)?;
    let all = configs::describe(&session, &ConfigOwner::Group(group))?.into_iter();
    let configs = all.filter(|config| is_share_config(&config.name)).map(QueueConfig::of);
    reply::measured_json(&session, QueueConfigs { configs: configs.collect() }).await
}

/// Change configs of a queue, which need not exist
#[utoipa::path(patch, path = "/api/v1/queues/{group}/configs", request_body = QueueConfigChanges,
    responses((status = 204, description = "All changes are applied")))]
pub(super) async fn alter_queue_configs(
    Extension(session): Extension<Session>,
    Path(group): Path<String>,
    Json(changes): Json<QueueConfigChanges>,
) -> Result<StatusCode, ApiError> {
    check_group_id(&group)?;
    if let Some(name) = changes.configs.keys().find(|name| !is_share_config(name)) {
        return Err(ApiError::new(422, format_args!("{name} is not a config of share groups")));
    }
    let mode = mode(changes.dry_run);
    let changes = changes.configs.into_iter().collect();
    configs::alter(&session, &ConfigOwner::Group(group), changes, mode).await?;
    Ok(StatusCode::NO_CONTENT)
}

/// Set the start offsets of a queue that has no members, or create a queue
#[utoipa::path(post, path = "/api/v1/queues/{group}/reset-offsets", params(Truncation),
    request_body = GroupResetRequest,
    responses((status = 200, description = "The new offsets", body = GroupResetResponse)))]
pub(super) async fn reset_queue_offsets(
    Extension(session): Extension<Session>,
    State(context): State<Arc<Context>>,
    Path(group): Path<String>,
    Query(truncation): Query<Truncation>,
    Json(request): Json<GroupResetRequest>,
) -> Result<Response, ApiError> {
    let (scopes, target, mode) = request.into_parts()?;
    let receivers = &context.receivers;
    let partitions = share_groups::reset(&session, receivers, &group, scopes, target, mode).await?;
    reply::measured_json(&session, GroupResetResponse::new(mode, partitions, truncation)).await
}

impl QueueSummary {
    fn of(queue: &Queue) -> Self {
        let sum = |field: fn(&QueuePartition) -> Option<i64>| {
            queue.partitions.iter().filter_map(field).reduce(i64::saturating_add)
        };
        let lag = queue.lag();
        Self {
            group: queue.group.clone(),
            state: queue.state.clone(),
            member_count: queue.members.len(),
            topics: queue.topics(),
            omitted_topics: None,
            lag: lag.records,
            is_lag_partial: lag.is_partial,
            in_flight: sum(|partition| Some(partition.in_flight)).unwrap_or(0),
            in_backoff: sum(|partition| Some(partition.in_backoff)).unwrap_or(0),
            awaiting_dead_letter: sum(|partition| Some(partition.awaiting_dead_letter))
                .unwrap_or(0),
            archived: sum(|partition| partition.archived),
            dead_letter_topic: queue.dead_letter_topic.clone(),
        }
    }
}

impl QueueConfig {
    fn of(config: DescribedConfig) -> Self {
        Self {
            name: config.name.into_owned(),
            value: config.value,
            is_default: config.source != Source::Group,
            documentation: config.doc,
        }
    }
}
