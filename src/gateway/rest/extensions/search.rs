//! Searches a topic, or pages through it.

use std::sync::Arc;
use std::time::Duration;

use axum::Extension;
use axum::extract::State;
use axum::response::Response;
use highwater_broker::session::Session;
use highwater_gateway_service::error::ApiError;
use highwater_gateway_service::filter::RecordFilter;
use highwater_gateway_service::http::extract::{Path, Query};
use highwater_gateway_service::http::reply;
use highwater_gateway_service::search::{Found, Order, Search, StoppedBy, search};
use highwater_types::Offset;
use serde::{Deserialize, Serialize};
use utoipa::{IntoParams, ToSchema};

use super::read::timestamp;
use super::{Browse, BrowseQuery, Browser, CommonQuery};
use crate::renderer::ViewQuery;
use crate::shown::{Presenter, ShownRecord, SkippedOffsets, View};

#[derive(Debug, Deserialize, IntoParams)]
#[into_params(parameter_in = Query)]
pub(super) struct SearchQuery {
    /// Which records come first; `oldest` by default.
    #[param(inline)]
    order: Option<Order>,
    /// The most records on a page: 100 by default, at most 10000.
    limit: Option<usize>,
    /// The offset at which to start in each partition, inclusive in either order.
    offset: Option<u64>,
    /// The earliest timestamp, in milliseconds since the Unix epoch.
    from: Option<u64>,
    /// The latest timestamp, inclusive.
    to: Option<u64>,
    /// A partition is searched up to its first record that is more than this many milliseconds
    /// later than `to`. By default it is searched to its end, since any record may be late.
    lateness: Option<u64>,
    /// How long to scan, in milliseconds: 5000 by default, at most 30000.
    timeout: Option<u64>,
    /// How many stored bytes to scan; 1 GiB by default.
    max_scan_bytes: Option<u64>,
    /// From the previous page, whose other parameters must be repeated.
    cursor: Option<String>,
}

#[derive(Debug, Serialize, ToSchema)]
struct SearchPage {
    records: Vec<ShownRecord>,
    /// Continues the search; null after the last page. A page can be empty and not be the last.
    cursor: Option<String>,
    #[schema(inline)]
    stopped_by: StoppedBy,
    scanned_records: u64,
    scanned_bytes: u64,
    /// The number of offsets that the cursor has left to search.
    remaining_offsets: i64,
    skipped: Vec<SkippedOffsets>,
    /// Present if the filters have seen a key or value as stored, because it cannot be decoded.
    #[serde(skip_serializing_if = "Option::is_none")]
    decode_error: Option<String>,
}

/// Search a topic
#[utoipa::path(get, path = "/api/v1/topics/{topic}/search",
    params(("topic" = String, Path), BrowseQuery, ViewQuery, SearchQuery),
    responses(
        (status = 200, description = "One page of matches", body = SearchPage),
        (status = "default", description = "The topic cannot be searched", body = ApiError),
    ))]
pub(super) async fn search_topic(
    Extension(session): Extension<Session>,
    State(browser): State<Arc<Browser>>,
    Path(topic): Path<String>,
    common: CommonQuery,
    Query(query): Query<SearchQuery>,
) -> Result<Response, ApiError> {
    let browse = browser.resolve(&session, &topic, common).await?;
    let _permit = browser.searches.open()?;
    let view = browse.view.clone();
    let decode_error = Arc::clone(&browse.decode_error);
    let found = search(&session, query.into_search(browse)?, &browser.context.stopping).await?;
    let bytes = found.records.iter().map(|(_, record)| Presenter::estimate(record)).sum();
    let text = reply::build_charged(&session, bytes, move || {
        let page = SearchPage::new(found, view, decode_error.get().cloned());
        serde_json::to_vec(&page).expect("it has only string keys")
    });
    Ok(reply::with_type(reply::JSON, text.await?))
}

impl SearchQuery {
    fn into_search(self, browse: Browse) -> Result<Search, ApiError> {
        let Browse { selection, isolation, filter, .. } = browse;
        let signed = |number: u64| i64::try_from(number).unwrap_or(i64::MAX);
        let from = self.from.map(timestamp);
        let to = self.to.map(timestamp);
        Ok(Search {
            cursor: self.cursor.map(|text| selection.parse_cursor(&text)).transpose()?,
            selection,
            filter: RecordFilter { from, to, ..filter },
            isolation,
            order: self.order.unwrap_or(Order::OldestFirst),
            offset: self.offset.map(|offset| Offset::new(signed(offset))),
            lateness_ms: self.lateness.map(signed),
            records_max: self.limit.unwrap_or(100),
            timeout: Duration::from_millis(self.timeout.unwrap_or(5000)),
            scanned_bytes_max: self.max_scan_bytes.unwrap_or(1 << 30),
        })
    }
}

impl SearchPage {
    fn new(found: Found, view: View, decode_error: Option<String>) -> Self {
        let Found { records, memory: _memory, skipped, cursor, stop, scanned } = found;
        let mut presenter = Presenter::new(view);
        let remaining = cursor.offsets.values().map(|([start, end], _)| end.get() - start.get());
        Self {
            records: records.into_iter().map(|(at, record)| presenter.show(at, record)).collect(),
            cursor: (stop != StoppedBy::End).then(|| cursor.to_string()),
            stopped_by: stop,
            scanned_records: scanned.records,
            scanned_bytes: scanned.bytes,
            remaining_offsets: remaining.fold(0, i64::saturating_add),
            skipped: skipped.into_iter().map(Into::into).collect(),
            decode_error,
        }
    }
}
