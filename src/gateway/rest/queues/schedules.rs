//! Creates, lists, shows and cancels the records of schedule topics.

use std::sync::Arc;

use axum::Extension;
use axum::extract::State;
use axum::response::Response;
use highwater_broker::off_thread;
use highwater_broker::session::Session;
use highwater_gateway_service::admin::page;
use highwater_gateway_service::compute;
use highwater_gateway_service::error::ApiError;
use highwater_gateway_service::http::extract::{Json, Path, Query};
use highwater_gateway_service::http::reply;
use highwater_gateway_service::schedules::{
    self, Created, Due, Found, ListOptions, NewSchedule, Page, Schedule, ScheduleTopic, Selector,
};
use highwater_log::{OwnedRecord, ScheduleState};
use highwater_types::{Offset, PartitionIndex, Timestamp};
use serde::{Deserialize, Serialize};
use serde_json::value::RawValue;
use utoipa::{IntoParams, ToSchema};

use super::{Services, ViewQuery};
use crate::shown::{Presenter, ShownRecord};
use crate::submitted::{SubmittedFormat, SubmittedHeader, submitted_bytes};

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

#[derive(Debug, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub(super) struct CreateSchedules {
    #[serde(default)]
    format: SubmittedFormat,
    #[schema(max_items = 10000)]
    schedules: Vec<SubmittedSchedule>,
}

/// Exactly one of `at` and `after` is required.
#[derive(Debug, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
struct SubmittedSchedule {
    /// The due time, in Unix milliseconds or RFC 3339. A past time fires at once.
    at: Option<MillisOrText>,
    /// The delay, in milliseconds or as an ISO 8601 duration such as `PT15M`.
    after: Option<MillisOrText>,
    /// Replaces the pending record with this id.
    id: Option<String>,
    /// By default the topic's `highwater.delivery.target.topic`.
    target: Option<String>,
    /// By default the key decides, as in the Java client.
    target_partition: Option<i32>,
    /// A time like `at`. A record that could not be fired by then is dropped.
    expires_at: Option<MillisOrText>,
    #[schema(value_type = Value, required = false)]
    key: Option<Box<RawValue>>,
    /// Null for a tombstone, which cannot have an id.
    #[schema(value_type = Value, required = false)]
    value: Option<Box<RawValue>>,
    #[serde(default)]
    headers: Vec<SubmittedHeader>,
}

#[derive(Debug, Deserialize, ToSchema)]
#[serde(untagged, expecting = "a time must be a number of milliseconds or a string")]
enum MillisOrText {
    Millis(u64),
    Text(String),
}

#[derive(Debug, Serialize, ToSchema)]
struct CreatedSchedules {
    /// The number of results with an error.
    failed: usize,
    /// In the order of the request.
    results: Vec<CreatedSchedule>,
}

#[derive(Debug, Serialize, ToSchema)]
#[serde(untagged)]
enum CreatedSchedule {
    Written {
        partition: i32,
        offset: i64,
        due_at: i64,
    },
    /// The records of a batch share its error.
    Failed {
        #[schema(value_type = ApiError)]
        #[serde(serialize_with = "shared_error")]
        error: Arc<ApiError>,
    },
}

/// Its partition, offset and timestamp are those in the schedule topic.
#[derive(Debug, Serialize, ToSchema)]
struct ShownSchedule {
    id: Option<String>,
    /// Milliseconds since the Unix epoch.
    due_at: i64,
    target: Option<String>,
    /// `uncommitted`, `aborted`, `pending`, `replaced`, `cancelled`, `expired` or `fired`.
    state: &'static str,
    /// The record that has replaced or cancelled it.
    #[serde(skip_serializing_if = "Option::is_none")]
    by_offset: Option<i64>,
    #[serde(skip_serializing_if = "Option::is_none")]
    fired_to: Option<FiredCopy>,
    /// It was already due when this request cancelled it, which may have been too late.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    #[schema(required = false)]
    may_have_fired: bool,
    /// The record has just been deleted or is too large, so its content and timestamp are missing.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    #[schema(required = false)]
    unreadable: bool,
    #[serde(flatten)]
    record: ShownRecord,
}

#[derive(Debug, Serialize, ToSchema)]
struct FiredCopy {
    topic: String,
    partition: i32,
    offset: i64,
}

impl CreateSchedules {
    async fn into_schedules(self) -> Result<Vec<NewSchedule>, ApiError> {
        let Self { format, schedules } = self;
        let sizes = schedules.iter().map(|schedule| {
            submitted_bytes(schedule.key.as_deref(), schedule.value.as_deref(), &schedule.headers)
        });
        let convert = move |(index, schedule): (usize, SubmittedSchedule)| {
            let converted = schedule.convert(format);
            converted.map_err(|cause| ApiError::new(422, format!("schedule {index}: {cause}")))
        };
        compute(sizes.sum(), move || schedules.into_iter().enumerate().map(convert).collect()).await
    }
}

impl SubmittedSchedule {
    fn convert(self, format: SubmittedFormat) -> serde_json::Result<NewSchedule> {
        let due = match (self.at, self.after) {
            (Some(time), None) => Due::At(time.into()),
            (None, Some(delay)) => Due::After(delay.into()),
            _ => return Err(serde::de::Error::custom("give either at or after")),
        };
        Ok(NewSchedule {
            due,
            id: self.id,
            target: self.target,
            target_partition: self.target_partition,
            expires_at: self.expires_at.map(String::from),
            key: format.bytes(self.key)?,
            value: format.bytes(self.value)?,
            headers: format.headers(self.headers)?,
        })
    }
}

impl From<MillisOrText> for String {
    fn from(time: MillisOrText) -> Self {
        match time {
            MillisOrText::Millis(millis) => millis.to_string(),
            MillisOrText::Text(text) => text,
        }
    }
}

impl CreatedSchedules {
    /// Fails if all records have, so that a caller with one need not look beyond the status.
    fn new(results: Vec<Result<Created, Arc<ApiError>>>) -> Result<Self, ApiError> {
        let failed = results.iter().filter(|result| result.is_err()).count();
        if let Some(Err(error)) = results.first()
            && failed == results.len()
        {
            return Err(ApiError::clone(error));
        }
        let results = results.into_iter().map(|result| match result {
            Ok(Created { partition, offset, due }) => CreatedSchedule::Written {
                partition: partition.get(),
                offset: offset.get(),
                due_at: due.get(),
            },
            Err(error) => CreatedSchedule::Failed { error },
        });
        Ok(Self { failed, results: results.collect() })
    }
}

impl ShownSchedule {
    fn new(Schedule { entry, record }: Schedule, presenter: &mut Presenter) -> Self {
        let (by_offset, fired_to) = match &entry.state {
            ScheduleState::Replaced(by) | ScheduleState::Cancelled(by) => (Some(by.get()), None),
            ScheduleState::Fired(to, offset) => {
                let topic = to.topic.to_string();
                let copy = FiredCopy { topic, partition: to.partition.get(), offset: offset.get() };
                (None, Some(copy))
            }
            _ => (None, None),
        };
        let empty = OwnedRecord {
            offset: entry.offset,
            timestamp: Timestamp::NONE,
            key: None,
            value: None,
            headers: Vec::new(),
        };
        let unreadable = record.is_none();
        let record = match &entry.target {
            Some(target) => presenter.show_of(target, entry.partition, record.unwrap_or(empty)),
            None => presenter.show(entry.partition, record.unwrap_or(empty)),
        };
        Self {
            id: entry.id.map(|id| String::from_utf8_lossy(&id).into_owned()),
            due_at: entry.due.get(),
            target: entry.target,
            state: entry.state.name(),
            by_offset,
            fired_to,
            may_have_fired: false,
            unreadable,
            record,
        }
    }
}

fn shared_error<S: serde::Serializer>(error: &Arc<ApiError>, to: S) -> Result<S::Ok, S::Error> {
    ApiError::serialize(error, to)
}
