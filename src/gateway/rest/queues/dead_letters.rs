//! Lists, redrives and purges the dead letters of a queue.

use std::collections::BTreeMap;

use axum::Extension;
use axum::extract::State;
use axum::response::Response;
use highwater_broker::redrive::{
    Cause, DeadLetter, Filter, Letter, LetterState, ListOptions, Page, PurgeOptions, RedriveOptions,
};
use highwater_broker::session::Session;
use highwater_gateway_service::admin::mode;
use highwater_gateway_service::dead_letters;
use highwater_gateway_service::error::ApiError;
use highwater_gateway_service::http::extract::{Json, Path, Query};
use highwater_gateway_service::http::reply;
use highwater_types::{Offset, PartitionIndex};
use serde::{Deserialize, Serialize};
use utoipa::{IntoParams, ToSchema};

use super::{Services, ViewQuery};
use crate::shown::{Presenter, ShownRecord};

#[derive(Debug, Deserialize, IntoParams)]
#[into_params(parameter_in = Query)]
pub(super) struct DeadLettersQuery {
    /// The dead-letter topic. By default the group's `errors.deadletterqueue.topic.name`.
    dlq: Option<String>,
    /// The source topic.
    topic: Option<String>,
    #[param(inline)]
    cause: Option<DeadLetterCause>,
    /// The key is exactly this text.
    key: Option<String>,
    /// The value contains this text.
    contains: Option<String>,
    /// `NAME` or `NAME=VALUE`.
    header: Option<String>,
    /// The reason or the value contains this text. JSON may have a space after `:` and `,`.
    text: Option<String>,
    #[param(inline)]
    state: Option<DeadLetterState>,
    /// 100 by default, at most 1000.
    limit: Option<usize>,
    /// From the previous page.
    cursor: Option<String>,
}

#[derive(Clone, Copy, Debug, Deserialize, ToSchema)]
#[serde(rename_all = "kebab-case")]
enum DeadLetterCause {
    Rejected,
    DeliveryLimit,
}

#[derive(Clone, Copy, Debug, Deserialize, ToSchema)]
#[serde(rename_all = "snake_case")]
enum DeadLetterState {
    Pending,
    Redriven,
    Lost,
    Uncommitted,
}

#[derive(Debug, Serialize, ToSchema)]
struct DeadLetterPage {
    /// The dead-letter topic.
    topic: String,
    dead_letters: Vec<ShownDeadLetter>,
    /// An error for each batch of the dead-letter topic that cannot be read.
    skipped: Vec<ApiError>,
    /// Null on the last page. An earlier one can be short, or even empty.
    cursor: Option<String>,
}

/// Its partition, offset and timestamp are those in the dead-letter topic.
#[derive(Debug, Serialize, ToSchema)]
struct ShownDeadLetter {
    source: DeadLetterSource,
    delivery_count: Option<i16>,
    #[schema(inline, value_type = DeadLetterCause)]
    cause: &'static str,
    /// In the words of the worker.
    #[serde(skip_serializing_if = "Option::is_none")]
    reason: Option<String>,
    #[schema(inline, value_type = DeadLetterState)]
    state: &'static str,
    #[serde(flatten)]
    record: ShownRecord,
}

#[derive(Debug, Serialize, ToSchema)]
struct DeadLetterSource {
    topic: String,
    partition: i32,
    offset: i64,
}

#[derive(Debug, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub(super) struct RedriveRequest {
    /// The dead-letter topic. By default the group's `errors.deadletterqueue.topic.name`.
    dlq: Option<String>,
    filter: Option<DeadLetterFilter>,
    /// The target topic. By default each record goes to the partition that it came from.
    to: Option<String>,
    /// Passes over pointers whose record is gone, instead of stopping.
    #[serde(default)]
    skip_lost: bool,
    /// Only counts.
    #[serde(default)]
    dry_run: bool,
    /// The most records to redrive: 1000 by default, at most 100000.
    limit: Option<u64>,
    /// From the previous request of the same run.
    cursor: Option<String>,
}

/// A dead letter must meet all conditions.
#[derive(Debug, Default, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
struct DeadLetterFilter {
    /// The source topic.
    topic: Option<String>,
    #[schema(inline)]
    cause: Option<DeadLetterCause>,
    /// The key is exactly this text.
    key: Option<String>,
    /// The value contains this text.
    contains: Option<String>,
    /// `NAME` or `NAME=VALUE`.
    header: Option<String>,
    /// The reason or the value contains this text. JSON may have a space after `:` and `,`.
    text: Option<String>,
    dead_letter: Option<DeadLetterPlace>,
}

/// One dead letter, by its place in the dead-letter topic.
#[derive(Debug, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
struct DeadLetterPlace {
    partition: i32,
    offset: i64,
}

#[derive(Debug, Serialize, ToSchema)]
struct RedriveResponse {
    dry_run: bool,
    redriven: u64,
    by_topic: BTreeMap<String, u64>,
    /// The pointers that were passed over because their record is gone.
    lost: u64,
    /// As the `cursor` of another run, it limits that to the dead letters that this request has
    /// seen. Null if there are none.
    extent: Option<String>,
    /// Null if the run is complete.
    cursor: Option<String>,
    /// What has stopped the request after it had made progress.
    #[serde(skip_serializing_if = "Option::is_none")]
    error: Option<ApiError>,
}

#[derive(Debug, Default, Deserialize, ToSchema)]
#[serde(default, deny_unknown_fields)]
pub(super) struct PurgeRequest {
    /// The dead-letter topic. By default the group's `errors.deadletterqueue.topic.name`.
    dlq: Option<String>,
    /// Stops at the first dead letter that has not been redriven.
    only_redriven: bool,
    /// Only counts.
    dry_run: bool,
    /// From the previous request of the same run.
    cursor: Option<String>,
}

#[derive(Debug, Serialize, ToSchema)]
struct PurgeResponse {
    dry_run: bool,
    deleted: u64,
    kept: Vec<KeptRecord>,
    /// As the `cursor` of another run, it limits that to the dead letters that this request has
    /// seen. Null if there are none.
    extent: Option<String>,
    /// Null if the run is complete.
    cursor: Option<String>,
}

/// The record at which a purge has stopped in a partition.
#[derive(Debug, Serialize, ToSchema)]
struct KeptRecord {
    partition: i32,
    offset: i64,
    reason: &'static str,
}

/// List the dead letters of a queue
#[utoipa::path(get, path = "/api/v1/queues/{group}/dead-letters",
    params(DeadLettersQuery, ViewQuery),
    responses((status = 200, description = "One page", body = DeadLetterPage)))]
pub(super) async fn list_dead_letters(
    Extension(session): Extension<Session>,
    State(services): State<Services>,
    Path(group): Path<String>,
    Query(query): Query<DeadLettersQuery>,
    Query(view): Query<ViewQuery>,
) -> Result<Response, ApiError> {
    let DeadLettersQuery { dlq, topic, cause, key, contains, header, text, state, limit, cursor } =
        query;
    let of = dead_letters::find_topic(&session, &group, dlq).await?;
    let filter =
        DeadLetterFilter { topic, cause, key, contains, header, text, dead_letter: None }.into();
    let options = ListOptions {
        filter,
        state: state.map(LetterState::from),
        limit: limit.unwrap_or(100),
        cursor,
    };
    let (page, _memory) =
        dead_letters::list(&session, &of, options, &services.context.stopping).await?;
    let topic = of.topic.clone();
    let build = move |presenter: &mut Presenter| {
        let Page { dead_letters, skipped, cursor, .. } = page;
        let shown = dead_letters.into_iter().map(|letter| ShownDeadLetter::new(letter, presenter));
        DeadLetterPage { topic: of.topic, dead_letters: shown.collect(), skipped, cursor }
    };
    services.show(&session, &topic, view, build).await
}

/// Produce the records of dead letters again
#[utoipa::path(post, path = "/api/v1/queues/{group}/dead-letters/redrive",
    request_body = RedriveRequest,
    responses((status = 200, description = "What this request has done", body = RedriveResponse)))]
pub(super) async fn redrive_dead_letters(
    Extension(session): Extension<Session>,
    State(Services { context, .. }): State<Services>,
    Path(group): Path<String>,
    Json(request): Json<RedriveRequest>,
) -> Result<Response, ApiError> {
    let RedriveRequest { dlq, filter, to, skip_lost, dry_run, limit, cursor } = request;
    let of = dead_letters::find_topic(&session, &group, dlq).await?;
    let filter = Filter::from(filter.unwrap_or_default());
    if [&filter.contains, &filter.text].iter().any(|text| text.as_deref() == Some("")) {
        let text = "an empty `contains` or `text` matches every dead letter; leave it out";
        return Err(ApiError::new(422, text));
    }
    let limit = limit.unwrap_or(1000);
    let options = RedriveOptions {
        filter,
        to,
        skip_lost,
        mode: mode(dry_run),
        limit,
        chunk_records_max: None,
        cursor,
    };
    let done = context.redrives.redrive(&session, &of, options, &context.stopping).await?;
    let response = RedriveResponse {
        dry_run,
        redriven: done.by_topic.values().sum(),
        by_topic: done.by_topic,
        lost: done.lost,
        extent: done.extent,
        cursor: done.cursor,
        error: done.error,
    };
    reply::measured_json(&session, response).await
}

/// Delete dead letters from the start of each partition
#[utoipa::path(post, path = "/api/v1/queues/{group}/dead-letters/purge",
    request_body = PurgeRequest,
    responses((status = 200, description = "What this request has done", body = PurgeResponse)))]
pub(super) async fn purge_dead_letters(
    Extension(session): Extension<Session>,
    State(services): State<Services>,
    Path(group): Path<String>,
    Json(request): Json<PurgeRequest>,
) -> Result<Response, ApiError> {
    let PurgeRequest { dlq, only_redriven, dry_run, cursor } = request;
    let of = dead_letters::find_topic(&session, &group, dlq).await?;
    let options = PurgeOptions { only_redriven, mode: mode(dry_run), cursor };
    let done = dead_letters::purge(&session, &of, options, &services.context.stopping).await?;
    let kept = done.kept.iter().map(|kept| KeptRecord {
        partition: kept.partition.get(),
        offset: kept.offset.get(),
        reason: kept.reason,
    });
    let kept = kept.collect();
    let response = PurgeResponse {
        dry_run,
        deleted: done.deleted,
        kept,
        extent: done.extent,
        cursor: done.cursor,
    };
    reply::measured_json(&session, response).await
}

impl ShownDeadLetter {
    fn new(DeadLetter { partition, letter, state }: DeadLetter, presenter: &mut Presenter) -> Self {
        let Letter { source, delivery_count, cause, reason, record, .. } = letter;
        let record = presenter.show_of(&source.topic, partition, record);
        Self {
            source: DeadLetterSource {
                topic: source.topic,
                partition: source.partition.get(),
                offset: source.offset.get(),
            },
            delivery_count,
            cause: cause.name(),
            reason,
            state: state.name(),
            record,
        }
    }
}

impl From<DeadLetterFilter> for Filter {
    fn from(filter: DeadLetterFilter) -> Self {
        let DeadLetterFilter { topic, cause, key, contains, header, text, dead_letter } = filter;
        let cause = cause.map(|cause| match cause {
            DeadLetterCause::Rejected => Cause::Rejected,
            DeadLetterCause::DeliveryLimit => Cause::DeliveryLimit,
        });
        let at = dead_letter.map(|position| {
            (PartitionIndex::new(position.partition), Offset::new(position.offset))
        });
        Self { topic, cause, key, contains, header, text, at }
    }
}

impl From<DeadLetterState> for LetterState {
    fn from(state: DeadLetterState) -> Self {
        match state {
            DeadLetterState::Pending => Self::Pending,
            DeadLetterState::Redriven => Self::Redriven,
            DeadLetterState::Lost => Self::Lost,
            DeadLetterState::Uncommitted => Self::Uncommitted,
        }
    }
}
