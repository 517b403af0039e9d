//! A live tail as server-sent events. The id of an event is the cursor after it.

use std::convert::Infallible;
use std::sync::Arc;
use std::time::Duration;

use axum::Extension;
use axum::body::Body;
use axum::extract::State;
use axum::http::{HeaderMap, header};
use axum::response::{IntoResponse, Response};
use bytes::Bytes;
use futures_util::stream::{self, StreamExt as _};
use highwater_broker::OffsetQuery;
use highwater_broker::session::Session;
use highwater_env::Shutdown;
use highwater_gateway_service::cursor::Cursor;
use highwater_gateway_service::error::ApiError;
use highwater_gateway_service::http::extract::{Path, Query};
use highwater_gateway_service::http::reply;
use highwater_gateway_service::read::Start;
use highwater_gateway_service::streams::{StreamPermit, login_expiry};
use highwater_gateway_service::tail::{Event, Events, Origin, Tail};
use serde::{Deserialize, Serialize};
use serde_json::json;
use utoipa::IntoParams;

use super::read::parse_start;
use super::{Browse, BrowseQuery, Browser, CommonQuery};
use crate::renderer::ViewQuery;
use crate::shown::{Presenter, SkippedOffsets, View};

/// The longest silence. An idle tail also checks its rights this often.
const KEEP_ALIVE_INTERVAL: Duration = Duration::from_secs(10);

/// With more partitions the id is so long that only the last event of each read has one.
const EXACT_ID_PARTITIONS_MAX: usize = 64;

/// The most bytes that a partition adds to an id.
const ID_BYTES_PER_PARTITION: usize = 36;

/// The limit on one read. With ids, events can be far larger than their records.
const READ_RECORDS_MAX: usize = 500;

#[derive(Debug, Deserialize, IntoParams)]
#[into_params(parameter_in = Query)]
pub(super) struct TailQuery {
    /// Where to start in each partition: an offset, `earliest` or `latest` (the default).
    #[param(pattern = "^([0-9]+|earliest|latest)$")]
    offset: Option<String>,
    /// Instead of `offset`: start at the first record at or after this time, in milliseconds.
    timestamp: Option<u64>,
    /// The id of the last event that was received. It overrides `offset` and `timestamp`.
    cursor: Option<String>,
    /// Ends the stream after this many records.
    limit: Option<usize>,
    /// Ends the stream after this many milliseconds.
    timeout: Option<u64>,
}

/// Follow a topic
///
/// The events are `open`, `record`, `skipped`, `truncated`, `end` and `failure`, each with JSON as
/// its data.
#[utoipa::path(get, path = "/api/v1/topics/{topic}/tail",
    params(
        ("topic" = String, Path),
        ("Last-Event-ID" = Option<String>, Header, nullable = false, description = "Overrides `cursor`"),
        BrowseQuery,
        ViewQuery,
        TailQuery,
    ),
    responses(
        (status = 200, description = "Server-sent events", content_type = "text/event-stream"),
        (status = "default", description = "The stream cannot start", body = ApiError),
    ))]
pub(super) async fn tail_topic(
    Extension(session): Extension<Session>,
    State(browser): State<Arc<Browser>>,
    Path(topic): Path<String>,
    common: CommonQuery,
    Query(query): Query<TailQuery>,
    headers: HeaderMap,
) -> Result<Response, ApiError> {
    let Browse { selection, isolation, filter, view, .. } =
        browser.resolve(&session, &topic, common).await?;
    let permit = browser.context.streams.open()?;
    let last_id = headers.get("last-event-id").map(|id| String::from_utf8_lossy(id.as_bytes()));
    let origin = match last_id.as_deref().filter(|id| !id.is_empty()).or(query.cursor.as_deref()) {
        Some(cursor) => Origin::Resume(selection.parse_cursor(cursor)?),
        None => {
            let start = parse_start(query.offset.as_deref(), query.timestamp)?;
            Origin::New(start.unwrap_or(Start::Find(OffsetQuery::Latest)))
        }
    };
    let tail = Tail::open(session.clone(), selection, origin, isolation, filter).await?;
    let opened = event("open", &json!({}), Some(tail.cursor()));
    let timeout = query.timeout.map_or(Duration::MAX, Duration::from_millis);
    let source = Source {
        deadline: session.clock().monotonic().saturating_add(timeout),
        login_expires_at: login_expiry(&session),
        records_left: query.limit.unwrap_or(usize::MAX),
        stopping: browser.context.stopping.clone(),
        session,
        tail,
        view,
        _permit: permit,
    };
    let chunks = stream::unfold(Some(source), async |source| source?.next().await);
    let chunks = stream::iter([opened.into()]).chain(chunks).map(Ok::<Bytes, Infallible>);
    // The second header keeps nginx from buffering the stream.
    let headers =
        [(header::CONTENT_TYPE.as_str(), "text/event-stream"), ("x-accel-buffering", "no")];
    Ok((headers, Body::from_stream(chunks)).into_response())
}

/// Produces the body. The connection polls it only while the client keeps up.
struct Source {
    session: Session,
    tail: Tail,
    view: View,
    /// On the monotonic clock.
    deadline: Duration,
    login_expires_at: Option<Duration>,
    records_left: usize,
    stopping: Shutdown,
    _permit: StreamPermit,
}

impl Source {
    /// Returns the next chunk, and the source unless that is the last one. At shutdown and when
    /// the login expires there is no final event, so that the client reconnects.
    async fn next(mut self) -> Option<(Bytes, Option<Self>)> {
        if self.stopping.is_requested() {
            return None;
        }
        let time_left = self.deadline.saturating_sub(self.session.clock().monotonic());
        if self.records_left == 0 || time_left.is_zero() {
            let reason = if self.records_left == 0 { "limit" } else { "timeout" };
            let end = event("end", &json!({ "reason": reason }), Some(self.tail.cursor()));
            return Some((end.into(), None));
        }
        let read = self.read(time_left.min(KEEP_ALIVE_INTERVAL)).await;
        if self.login_expires_at.is_some_and(|at| at <= self.session.clock().monotonic()) {
            return None;
        }
        Some(match read {
            Ok(chunk) => (chunk, Some(self)),
            Err(error) => (event("failure", &error, None).into(), None),
        })
    }

    async fn read(&mut self, wait: Duration) -> Result<Bytes, ApiError> {
        let before = self.tail.cursor().clone();
        let records_max = self.records_left.min(READ_RECORDS_MAX);
        let Events { events, memory } = self.tail.next(records_max, wait, &self.stopping).await?;
        let after = self.tail.cursor().clone();
        if events.is_empty() {
            // Without data this is no event, but it moves the client past filtered records.
            return Ok(format!(": keep-alive\nid: {after}\n\n").into());
        }
        let mut bytes = events.len()
            * after.offsets.len().min(EXACT_ID_PARTITIONS_MAX)
            * ID_BYTES_PER_PARTITION;
        for event in &events {
            if let Event::Record(_, record, _) = event {
                self.records_left -= 1;
                bytes += Presenter::estimate(record);
            }
        }
        let presenter = Presenter::new(self.view.clone());
        let build = move || {
            let _memory = memory;
            encode(events, presenter, before, &after)
        };
        reply::build_charged(&self.session, bytes, build).await
    }
}

/// `cursor` is the position before `events`.
fn encode(
    events: Vec<Event>,
    mut presenter: Presenter,
    mut cursor: Cursor<1>,
    after: &Cursor<1>,
) -> Vec<u8> {
    let mut text = Vec::new();
    let last = events.len() - 1;
    let has_exact_ids = after.offsets.len() <= EXACT_ID_PARTITIONS_MAX;
    for (index, item) in events.into_iter().enumerate() {
        let (partition, next) = match &item {
            Event::Record(partition, _, next) | Event::Truncated(partition, next) => {
                (*partition, *next)
            }
            Event::Skipped(skipped) => (skipped.partition, skipped.offsets.end.into()),
        };
        cursor.set(partition, next);
        let id = if index == last { Some(after) } else { has_exact_ids.then_some(&cursor) };
        text.extend(match item {
            Event::Record(partition, record, _) => {
                event("record", &presenter.show(partition, record), id)
            }
            Event::Skipped(skipped) => event("skipped", &SkippedOffsets::from(skipped), id),
            Event::Truncated(..) => {
                let position = json!({ "partition": partition.get(), "offset": next.offset.get() });
                event("truncated", &position, id)
            }
        });
    }
    text
}

/// `data` has no line break as JSON.
fn event(name: &str, data: &impl Serialize, id: Option<&Cursor<1>>) -> Vec<u8> {
    let id = id.map(|id| format!("id: {id}\n")).unwrap_or_default();
    let mut text = format!("event: {name}\n{id}data: ").into_bytes();
    serde_json::to_writer(&mut text, data).expect("it has only string keys");
    text.extend_from_slice(b"\n\n");
    text
}
