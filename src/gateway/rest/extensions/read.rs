//! Reads a partition without a consumer instance, on the path that Redpanda uses.

use std::sync::Arc;
use std::time::Duration;

use axum::Extension;
use axum::extract::State;
use axum::http::{HeaderMap, HeaderValue};
use axum::response::Response;
use highwater_broker::OffsetQuery;
use highwater_broker::session::Session;
use highwater_gateway_service::compute;
use highwater_gateway_service::error::ApiError;
use highwater_gateway_service::http::extract::{Path, Query, negotiate};
use highwater_gateway_service::http::{Context, reply};
use highwater_gateway_service::read::{
    PartitionRecords, Position, Read, ReadOptions, Start, find_offset, read,
};
use highwater_log::Isolation;
use highwater_types::{Offset, PartitionIndex, Timestamp};
use serde::Deserialize;
use utoipa::{IntoParams, ToSchema};

use crate::records::{BINARY_V2, ConsumedRecord, JSON_V2};

#[derive(Debug, Deserialize, IntoParams)]
#[into_params(parameter_in = Query)]
pub(super) struct ReadQuery {
    /// The first offset, `earliest` (the default) or `latest`.
    #[param(pattern = "^([0-9]+|earliest|latest)$")]
    offset: Option<String>,
    /// Instead of `offset`: start at the first record at or after this time, in milliseconds.
    timestamp: Option<u64>,
    /// How long to wait for a first record, in milliseconds: 1000 by default, at most 60000.
    timeout: Option<u64>,
    /// 500 by default, at most 50000.
    max_records: Option<usize>,
    /// The limit on keys, values and headers: 1 MiB by default, at most 16 MiB. A larger first
    /// record is returned alone.
    max_bytes: Option<usize>,
    /// `read_committed` by default.
    #[param(inline)]
    isolation: Option<IsolationLevel>,
}

#[derive(Clone, Copy, Debug, Default, Deserialize, ToSchema)]
#[serde(rename_all = "snake_case")]
pub(super) enum IsolationLevel {
    #[default]
    ReadCommitted,
    ReadUncommitted,
}

/// Read records from a partition
#[utoipa::path(get, path = "/topics/{topic}/partitions/{partition}/records",
    params(("topic" = String, Path), ("partition" = i32, Path), ReadQuery),
    responses(
        (status = 200, description = "The records, possibly none", body = Vec<ConsumedRecord>,
            content_type = "application/vnd.kafka.binary.v2+json",
            headers(
                ("Highwater-Next-Offset" = i64, description = "The offset for the next request"),
                ("Highwater-End-Offset" = i64, description = "The offset after the last readable one"),
            )),
        (status = "default", description = "The partition cannot be read", body = ApiError),
    ))]
pub(super) async fn read_partition(
    Extension(session): Extension<Session>,
    State(context): State<Arc<Context>>,
    Path((topic, partition)): Path<(String, i32)>,
    Query(query): Query<ReadQuery>,
    headers: HeaderMap,
) -> Result<Response, ApiError> {
    let media_type = negotiate(&headers, &[BINARY_V2, reply::JSON])
        .or_else(|_| negotiate(&headers, &[BINARY_V2, reply::JSON, JSON_V2]))?;
    let topic = Arc::<str>::from(topic);
    let partition = PartitionIndex::new(partition);
    let options = query.options();
    let start = parse_start(query.offset.as_deref(), query.timestamp)?;
    let offset = match start.unwrap_or(Start::Find(OffsetQuery::Earliest)) {
        Start::At(offset) => offset,
        Start::Find(query) => {
            find_offset(&session, &topic, partition, query, options.isolation).await?
        }
    };
    let position = [Position::new(Arc::clone(&topic), partition, offset)];
    let Read { mut partitions, memory } =
        read(&session, &position, options, &context.stopping).await?;
    let PartitionRecords { records, next_offset, end_offset, .. } = partitions.remove(0)?;
    let bytes = records.iter().map(|record| ConsumedRecord::json_bytes(&topic, record)).sum();
    let records =
        records.into_iter().map(move |record| ConsumedRecord::new(&topic, partition, record));
    let (records, next_offset) = match media_type {
        JSON_V2 => compute(bytes, move || leading_json(records, next_offset)).await?,
        _ => (records.collect(), next_offset),
    };
    let mut response = reply::large_json(&session, media_type, bytes, move || records).await?;
    drop(memory);
    response.headers_mut().insert("highwater-next-offset", HeaderValue::from(next_offset.get()));
    response.headers_mut().insert("highwater-end-offset", HeaderValue::from(end_offset.get()));
    Ok(response)
}

/// Returns the records before the first that is not JSON, and the offset after them.
fn leading_json(
    records: impl Iterator<Item = ConsumedRecord>,
    next_offset: Offset,
) -> Result<(Vec<ConsumedRecord>, Offset), ApiError> {
    let mut converted = Vec::new();
    for record in records {
        match record.into_json() {
            Ok(record) => converted.push(record),
            Err(offset) if converted.is_empty() => {
                let message = format!("the key or value at offset {offset} is not JSON");
                return Err(ApiError::new(42203, message).continuing_at(offset.plus(1)));
            }
            Err(offset) => return Ok((converted, offset)),
        }
    }
    Ok((converted, next_offset))
}

/// Reads the parameters `offset` and `timestamp`; `None` if there is neither.
pub(super) fn parse_start(
    offset: Option<&str>,
    millis: Option<u64>,
) -> Result<Option<Start>, ApiError> {
    Ok(Some(match (offset, millis) {
        (None, None) => return Ok(None),
        (Some(_), Some(_)) => return Err(ApiError::new(400, "give either offset or timestamp")),
        (None, Some(millis)) => Start::Find(OffsetQuery::At(timestamp(millis))),
        (Some("earliest"), None) => Start::Find(OffsetQuery::Earliest),
        (Some("latest"), None) => Start::Find(OffsetQuery::Latest),
        (Some(text), None) => match text.parse() {
            Ok(offset @ 0..) => Start::At(Offset::new(offset)),
            _ => return Err(ApiError::new(400, "offset must be an offset, earliest or latest")),
        },
    }))
}

/// A time in a query, in milliseconds since the Unix epoch.
pub(super) fn timestamp(millis: u64) -> Timestamp {
    Timestamp::new(i64::try_from(millis).unwrap_or(i64::MAX))
}

impl From<IsolationLevel> for Isolation {
    fn from(level: IsolationLevel) -> Self {
        match level {
            IsolationLevel::ReadCommitted => Self::ReadCommitted,
            IsolationLevel::ReadUncommitted => Self::ReadUncommitted,
        }
    }
}

impl ReadQuery {
    fn options(&self) -> ReadOptions {
        ReadOptions {
            records_max: self.max_records.unwrap_or(500),
            bytes_max: self.max_bytes.unwrap_or(1 << 20),
            wait: Duration::from_millis(self.timeout.unwrap_or(1000)),
            isolation: self.isolation.unwrap_or_default().into(),
            filter: None,
        }
    }
}
