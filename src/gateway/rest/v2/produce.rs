//! Produces records in the binary format.

use axum::http::HeaderMap;
use axum::response::Response;
use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

use crate::broker::Acks;
use crate::broker::session::Session;
use crate::gateway::http::extract::{Json, Path, media_type, negotiate};
use crate::gateway::http::reply;
use crate::gateway::rest::records::{BINARY_V2, Base64, RecordHeader, V2};
use crate::gateway::service::compute;
use crate::gateway::service::error::ApiError;
use crate::gateway::service::produce::{NewRecord, RecordResult, produce};
use crate::types::{PartitionIndex, Timestamp};

/// Confluent's codes for a record that failed.
const NOT_AUTHORIZED: u32 = 40301;
const NOT_RETRIABLE: u32 = 50002;
const RETRIABLE: u32 = 50003;

/// The approximate size of a [`RecordOffset`] as JSON, without an error message.
const OFFSET_BYTES: usize = 96;

#[derive(Debug, Deserialize, ToSchema)]
pub(super) struct ProduceRequest {
    #[schema(min_items = 1)]
    records: Vec<ProduceRecord>,
}

// A misspelled `value` must not write a tombstone.
#[derive(Debug, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
struct ProduceRecord {
    key: Option<Base64>,
    /// Null for a tombstone.
    value: Option<Base64>,
    /// By default the key decides, as in the Java client.
    partition: Option<i32>,
    /// Milliseconds since the Unix epoch; by default the current time.
    #[schema(minimum = 0)]
    timestamp: Option<i64>,
    headers: Option<Vec<RecordHeader>>,
}

#[derive(Debug, Serialize, ToSchema)]
struct ProduceResponse {
    /// One for each record, in order.
    offsets: Vec<RecordOffset>,
    key_schema_id: Option<i32>,
    value_schema_id: Option<i32>,
}

/// Where a record was written, or why it was not.
#[derive(Debug, Default, Serialize, ToSchema)]
struct RecordOffset {
    partition: Option<i32>,
    offset: Option<i64>,
    /// 50003 if a retry may succeed, 40301 if a right is missing, otherwise 50002.
    error_code: Option<u32>,
    error: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    timestamp: Option<i64>,
}

/// Produce records to a topic
#[utoipa::path(
    post,
    path = "/topics/{topic}",
    tag = "v2",
    params(("topic" = String, Path)),
    request_body(content = ProduceRequest, content_type = "application/vnd.kafka.binary.v2+json"),
    responses(
        (status = 200, description = "The result of each record", body = ProduceResponse,
            content_type = "application/vnd.kafka.v2+json"),
        (status = "default", description = "No record was written", body = ApiError),
    ),
)]
pub(super) async fn produce_to_topic(
    session: Session,
    Path(topic): Path<String>,
    headers: HeaderMap,
    Json(request): Json<ProduceRequest>,
) -> Result<Response, ApiError> {
    if media_type(&headers) != BINARY_V2 {
        return Err(ApiError::new(415, format!("Content-Type must be {BINARY_V2}")));
    }
    let response_type = negotiate(&headers, &[V2, reply::JSON])?;
    if request.records.is_empty() {
        return Err(ApiError::new(422, "records must not be empty"));
    }
    let bytes = request.records.len() * size_of::<NewRecord>();
    let records = compute(bytes, || request.records.into_iter().map(Into::into).collect()).await;
    let results = produce(&session, &topic, records, Acks::All, None).await?;
    let message_bytes =
        |result: &RecordResult| result.as_ref().err().map_or(0, |it| it.message.len());
    let bytes = results.iter().map(|result| OFFSET_BYTES + message_bytes(result)).sum();
    reply::large_json(&session, response_type, bytes, move || ProduceResponse {
        offsets: results.into_iter().map(RecordOffset::of).collect(),
        key_schema_id: None,
        value_schema_id: None,
    })
    .await
}

impl From<ProduceRecord> for NewRecord {
    fn from(record: ProduceRecord) -> Self {
        Self {
            partition: record.partition.map(PartitionIndex::new),
            timestamp: record.timestamp.map(Timestamp::new),
            key: record.key.map(|key| key.0),
            value: record.value.map(|value| value.0),
            headers: record.headers.into_iter().flatten().map(Into::into).collect(),
        }
    }
}

impl RecordOffset {
    fn of(result: RecordResult) -> Self {
        match result {
            Ok(written) => Self {
                partition: Some(written.partition.get()),
                offset: Some(written.offset.get()),
                timestamp: Some(written.timestamp.get()),
                ..Self::default()
            },
            Err(error) => {
                let code = match error.error_code {
                    NOT_AUTHORIZED => NOT_AUTHORIZED,
                    _ if error.is_retriable() => RETRIABLE,
                    _ => NOT_RETRIABLE,
                };
                Self {
                    error_code: Some(code),
                    error: Some(error.message.clone()),
                    ..Self::default()
                }
            }
        }
    }
}
