//! Creates, lists, shows and cancels the records of schedule topics.

use axum::Extension;
use axum::extract::State;
use axum::response::Response;
use highwater_broker::off_thread;
use highwater_broker::session::Session;
use highwater_gateway_service::admin::page;
use highwater_gateway_service::error::ApiError;
use highwater_gateway_service::http::extract::{Json, Path, Query};
use highwater_gateway_service::http::reply;
use highwater_gateway_service::schedules::{
    self, Found, ListOptions, Page, ScheduleTopic, Selector,
};
use highwater_types::{Offset, PartitionIndex};
use serde::{Deserialize, Serialize};
use utoipa::{IntoParams, ToSchema};

use super::schedule_bodies::{CreateSchedules, CreatedSchedules, ShownSchedule};
use super::{Services, ViewQuery};
use crate::shown::Presenter;

#[derive(Debug, Deserialize, IntoParams)]
#[into_params(parameter_in = Query)]
pub(super) struct ScheduleTopicsQuery {
    /// `name` by default.
    #[param(inline)]
    sort: Option<ScheduleTopicOrder>,
}

#[derive(Clone, Copy, Debug, Deserialize, ToSchema)]
#[serde(rename_all = "snake_case")]
enum ScheduleTopicOrder {
    Name,
    Pending,
}

#[derive(Debug, Serialize, ToSchema)]
struct ScheduleTopics {
    /// With `limit`: the number of matching topics on all pages.
    #[serde(skip_serializing_if = "Option::is_none")]
    total: Option<usize>,
    topics: Vec<ScheduleTopic>,
}

#[derive(Debug, Deserialize, IntoParams)]
#[into_params(parameter_in = Query)]
pub(super) struct SchedulesQuery {
    /// `pending` by default.
    #[param(inline)]
    state: Option<ListedStates>,
    /// 100 by default, at most 1000.
    limit: Option<usize>,
    /// From the previous page.
    cursor: Option<String>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Deserialize, ToSchema)]
#[serde(rename_all = "snake_case")]
enum ListedStates {
    Pending,
    All,
}

#[derive(Debug, Serialize, ToSchema)]
struct SchedulePage {
    schedules: Vec<ShownSchedule>,
    /// Null on the last page. An earlier one can be short, or even empty.
    cursor: Option<String>,
}

/// List schedule topics
#[utoipa::path(get, path = "/api/v1/schedules", params(ScheduleTopicsQuery, page::Page),
    responses((status = 200, description = "The topics", body = ScheduleTopics)))]
pub(super) async fn list_schedule_topics(
    Extension(session): Extension<Session>,
    Query(query): Query<ScheduleTopicsQuery>,
    Query(page): Query<page::Page>,
) -> Result<Response, ApiError> {
    let mut topics = schedules::topics(&session).await;
    let listed = off_thread(move || {
        let page = page.unlimited_by_default();
        let matcher = page.matcher();
        topics.retain(|listed| matcher.matches_with(&listed.topic, &listed.target));
        let total = page.total_if_limited(topics.len());
        let topics = match query.sort.unwrap_or(ScheduleTopicOrder::Name) {
            ScheduleTopicOrder::Name => page.by_name(topics, |listed| &listed.topic),
            ScheduleTopicOrder::Pending => page.by_key(topics, |listed| listed.pending),
        };
        ScheduleTopics { total, topics }
    });
    reply::measured_json(&session, listed.await).await
}

/// List the records of a schedule topic in order of due time
#[utoipa::path(get, path = "/api/v1/schedules/{topic}", params(SchedulesQuery, ViewQuery),
    responses((status = 200, description = "One page", body = SchedulePage)))]
pub(super) async fn list_schedules(
    Extension(session): Extension<Session>,
    State(services): State<Services>,
    Path(topic): Path<String>,
    Query(SchedulesQuery { state, limit, cursor }): Query<SchedulesQuery>,
    Query(view): Query<ViewQuery>,
) -> Result<Response, ApiError> {
    let only_pending = state != Some(ListedStates::All);
    let options = ListOptions { only_pending, limit: limit.unwrap_or(100), cursor };
    let Page { schedules, cursor, memory: _memory } =
        schedules::list(&session, &topic, options, &services.context.stopping).await?;
    let build = |presenter: &mut Presenter| {
        let shown = schedules.into_iter().map(|schedule| ShownSchedule::new(schedule, presenter));
        SchedulePage { schedules: shown.collect(), cursor }
    };
    services.show(&session, &topic, view, build).await
}

/// Schedule records
#[utoipa::path(post, path = "/api/v1/schedules/{topic}", request_body = CreateSchedules,
    responses((status = 200, description = "A result for each record; at least one was written",
        body = CreatedSchedules)))]
pub(super) async fn create_schedules(
    Extension(session): Extension<Session>,
    Path(topic): Path<String>,
    Json(request): Json<CreateSchedules>,
) -> Result<Response, ApiError> {
    let results = schedules::create(&session, &topic, request.into_schedules().await?).await?;
    reply::measured_json(&session, CreatedSchedules::new(results)?).await
}

/// Show the pending record with an id, or else the last one that had it
#[utoipa::path(get, path = "/api/v1/schedules/{topic}/ids/{id}", params(ViewQuery),
    responses((status = 200, description = "The record", body = ShownSchedule)))]
pub(super) async fn get_schedule_by_id(
    Extension(session): Extension<Session>,
    State(services): State<Services>,
    Path((topic, id)): Path<(String, String)>,
    Query(view): Query<ViewQuery>,
) -> Result<Response, ApiError> {
    let stopping = &services.context.stopping;
    let found = schedules::get(&session, &topic, &Selector::Id(id), stopping).await?;
    show(&services, &session, &topic, view, found).await
}

/// Cancel the pending record with an id
#[utoipa::path(delete, path = "/api/v1/schedules/{topic}/ids/{id}", params(ViewQuery),
    responses((status = 200, description = "The cancelled record", body = ShownSchedule)))]
pub(super) async fn cancel_schedule_by_id(
    Extension(session): Extension<Session>,
    State(services): State<Services>,
    Path((topic, id)): Path<(String, String)>,
    Query(view): Query<ViewQuery>,
) -> Result<Response, ApiError> {
    let stopping = &services.context.stopping;
    let found = schedules::cancel(&session, &topic, &Selector::Id(id), stopping).await?;
    show(&services, &session, &topic, view, found).await
}

/// Show the record at an offset of a schedule topic
#[utoipa::path(get, path = "/api/v1/schedules/{topic}/partitions/{partition}/offsets/{offset}",
    params(ViewQuery), responses((status = 200, description = "The record", body = ShownSchedule)))]
pub(super) async fn get_schedule_at(
    Extension(session): Extension<Session>,
    State(services): State<Services>,
    Path(place): Path<(String, i32, i64)>,
    Query(view): Query<ViewQuery>,
) -> Result<Response, ApiError> {
    let found = schedules::get(&session, &place.0, &at(&place), &services.context.stopping).await?;
    show(&services, &session, &place.0, view, found).await
}

/// Cancel the pending record at an offset
#[utoipa::path(delete, path = "/api/v1/schedules/{topic}/partitions/{partition}/offsets/{offset}",
    params(ViewQuery),
    responses((status = 200, description = "The cancelled record", body = ShownSchedule)))]
pub(super) async fn cancel_schedule_at(
    Extension(session): Extension<Session>,
    State(services): State<Services>,
    Path(place): Path<(String, i32, i64)>,
    Query(view): Query<ViewQuery>,
) -> Result<Response, ApiError> {
    let stopping = &services.context.stopping;
    let found = schedules::cancel(&session, &place.0, &at(&place), stopping).await?;
    show(&services, &session, &place.0, view, found).await
}

fn at((_, partition, offset): &(String, i32, i64)) -> Selector {
    Selector::At(PartitionIndex::new(*partition), Offset::new(*offset))
}

async fn show(
    services: &Services,
    session: &Session,
    topic: &str,
    view: ViewQuery,
    found: Found,
) -> Result<Response, ApiError> {
    let Found { schedule, may_have_fired, memory: _memory } = found;
    let build = move |presenter: &mut Presenter| {
        let mut shown = ShownSchedule::new(schedule, presenter);
        shown.may_have_fired = may_have_fired;
        shown
    };
    services.show(session, topic, view, build).await
}
