//! Transactions as half messages: send, then commit or roll back.

use std::sync::Arc;
use std::time::Duration;

use axum::Extension;
use axum::extract::State;
use axum::response::Response;
use highwater_broker::session::Session;
use highwater_gateway_service::compute;
use highwater_gateway_service::error::ApiError;
use highwater_gateway_service::http::description::describe;
use highwater_gateway_service::http::extract::{Json, Path};
use highwater_gateway_service::http::{Routes, reply};
use highwater_gateway_service::produce::NewRecord;
use highwater_gateway_service::transactions::{
    self, Begin, CheckBack, Sent, Status, TopicRecord, Transactions,
};
use highwater_types::{PartitionIndex, Timestamp};
use serde::{Deserialize, Serialize};
use serde_json::value::RawValue;
use utoipa::ToSchema;
use utoipa_axum::router::OpenApiRouter;
use utoipa_axum::routes;

use crate::submitted::{SubmittedFormat, SubmittedHeader, submitted_bytes};

pub fn routes(transactions: &Arc<Transactions>) -> Routes {
    let routes = OpenApiRouter::new()
        .routes(routes!(begin_half_message))
        .routes(routes!(get_half_message))
        .routes(routes!(send_half_message))
        .routes(routes!(commit_half_message))
        .routes(routes!(roll_back_half_message))
        .with_state(Arc::clone(transactions));
    describe(routes, "transactions")
}

/// Begin a transaction, optionally with records
#[utoipa::path(post, path = "/api/v1/half-messages", request_body = BeginHalfMessage, responses(
    (status = 200, description = "The transaction is open", body = HalfMessageSent),
    (status = "default", description = "It has not begun, or is rolled back", body = ApiError),
))]
async fn begin_half_message(
    Extension(session): Extension<Session>,
    State(transactions): State<Arc<Transactions>>,
    Json(request): Json<BeginHalfMessage>,
) -> Result<Response, ApiError> {
    let (begin, records) = request.into_parts().await?;
    sent(&session, transactions.begin(&session, begin, records).await?).await
}

/// Add records to a transaction
#[utoipa::path(post, path = "/api/v1/half-messages/{id}/records", request_body = SendHalfMessage,
    responses(
        (status = 200, description = "All records are stored", body = HalfMessageSent),
        (status = "default", description = "None will be delivered", body = ApiError),
    ))]
async fn send_half_message(
    Extension(session): Extension<Session>,
    State(transactions): State<Arc<Transactions>>,
    Path(id): Path<String>,
    Json(request): Json<SendHalfMessage>,
) -> Result<Response, ApiError> {
    let records = request.into_records().await?;
    sent(&session, transactions.send(&session, &id, records).await?).await
}

/// Commit a transaction
#[utoipa::path(post, path = "/api/v1/half-messages/{id}/commit", responses(
    (status = 200, description = "It is committed, now or earlier", body = HalfMessageStatus),
    (status = "default", description = "40902 if it was rolled back", body = ApiError),
))]
async fn commit_half_message(
    Extension(session): Extension<Session>,
    State(transactions): State<Arc<Transactions>>,
    Path(id): Path<String>,
) -> Result<Response, ApiError> {
    transactions.commit(&session, &id).await.map(status)
}

/// Roll a transaction back
#[utoipa::path(post, path = "/api/v1/half-messages/{id}/rollback", responses(
    (status = 200, description = "It is rolled back, now or earlier", body = HalfMessageStatus),
    (status = "default", description = "40903 if it was committed", body = ApiError),
))]
async fn roll_back_half_message(
    Extension(session): Extension<Session>,
    State(transactions): State<Arc<Transactions>>,
    Path(id): Path<String>,
) -> Result<Response, ApiError> {
    transactions.roll_back(&session, &id).await.map(status)
}

/// Get the state of a transaction
#[utoipa::path(get, path = "/api/v1/half-messages/{id}", responses(
    (status = 200, description = "The state", body = HalfMessageStatus),
    (status = "default", description = "It is not known", body = ApiError),
))]
async fn get_half_message(
    Extension(session): Extension<Session>,
    State(transactions): State<Arc<Transactions>>,
    Path(id): Path<String>,
) -> Result<Response, ApiError> {
    transactions.status(&session, &id).await.map(status)
}

fn status(status: Status) -> Response {
    reply::json(reply::JSON, &HalfMessageStatus::from(status))
}

async fn sent(session: &Session, sent: Sent) -> Result<Response, ApiError> {
    let bytes = 64 * sent.written.len();
    reply::large_json(session, reply::JSON, bytes, || HalfMessageSent::from(sent)).await
}

#[derive(Debug, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
struct BeginHalfMessage {
    /// The transactional id, which must be new. By default a random one.
    #[schema(pattern = "^[A-Za-z0-9._:-]{1,255}$")]
    id: Option<String>,
    /// It is rolled back after this time. By default 60000, or the time for all check-backs; at
    /// most `transaction.max.timeout.ms`.
    #[schema(minimum = 1)]
    timeout_ms: Option<u64>,
    /// Where to ask for the outcome if the producer goes silent. It must be on the allow-list.
    check_url: Option<String>,
    /// The silence before each check-back; 30000 by default.
    #[schema(minimum = 100)]
    check_interval_ms: Option<u64>,
    /// It is rolled back after this many check-backs without a decision; 15 by default.
    #[schema(minimum = 1, maximum = 1000)]
    max_checks: Option<u32>,
    #[serde(default)]
    format: SubmittedFormat,
    #[serde(default)]
    records: Vec<HalfMessageRecord>,
}

#[derive(Debug, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
struct SendHalfMessage {
    #[serde(default)]
    format: SubmittedFormat,
    /// A send without records only postpones the check-backs.
    records: Vec<HalfMessageRecord>,
}

#[derive(Debug, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
struct HalfMessageRecord {
    topic: String,
    #[schema(value_type = Value, required = false)]
    key: Option<Box<RawValue>>,
    /// Null for a tombstone.
    #[schema(value_type = Value, required = false)]
    value: Option<Box<RawValue>>,
    /// By default the key decides, as in the Java client.
    partition: Option<i32>,
    /// Milliseconds since the Unix epoch; by default the current time.
    #[schema(minimum = 0)]
    timestamp: Option<i64>,
    #[serde(default)]
    headers: Vec<SubmittedHeader>,
}

#[derive(Debug, Serialize, ToSchema)]
struct HalfMessageStatus {
    id: String,
    #[schema(inline)]
    state: transactions::State,
    /// While it is open: the number of records that have been sent.
    #[serde(skip_serializing_if = "Option::is_none")]
    records: Option<u64>,
    /// While it is open: the check-backs since the last send.
    #[serde(skip_serializing_if = "Option::is_none")]
    checks: Option<u32>,
    /// While it is open: when it times out, in milliseconds since the Unix epoch.
    #[serde(skip_serializing_if = "Option::is_none")]
    deadline: Option<i64>,
}

#[derive(Debug, Serialize, ToSchema)]
struct HalfMessageSent {
    #[serde(flatten)]
    status: HalfMessageStatus,
    /// One for each record of the request, in order.
    offsets: Vec<HalfMessageOffset>,
}

#[derive(Debug, Serialize, ToSchema)]
struct HalfMessageOffset {
    partition: i32,
    offset: i64,
    timestamp: i64,
}

impl BeginHalfMessage {
    async fn into_parts(self) -> Result<(Begin, Vec<TopicRecord>), ApiError> {
        let interval = self.check_interval_ms.map(Duration::from_millis);
        let checks_max = self.max_checks;
        if self.check_url.is_none() && (interval.is_some() || checks_max.is_some()) {
            return Err(ApiError::new(422, "check_interval_ms and max_checks need check_url"));
        }
        let check = self.check_url.map(|url| CheckBack { url, interval, checks_max });
        let begin =
            Begin { id: self.id, timeout: self.timeout_ms.map(Duration::from_millis), check };
        let send = SendHalfMessage { format: self.format, records: self.records };
        Ok((begin, send.into_records().await?))
    }
}

impl SendHalfMessage {
    async fn into_records(self) -> Result<Vec<TopicRecord>, ApiError> {
        let Self { format, records } = self;
        let bytes = records.iter().map(HalfMessageRecord::bytes).sum();
        let convert = move |(index, record): (usize, HalfMessageRecord)| {
            let converted = record.convert(format);
            converted.map_err(|error| ApiError::new(422, format!("record {index}: {error}")))
        };
        compute(bytes, move || records.into_iter().enumerate().map(convert).collect()).await
    }
}

impl HalfMessageRecord {
    fn bytes(&self) -> usize {
        submitted_bytes(self.key.as_deref(), self.value.as_deref(), &self.headers)
    }

    fn convert(self, format: SubmittedFormat) -> serde_json::Result<TopicRecord> {
        let record = NewRecord {
            partition: self.partition.map(PartitionIndex::new),
            timestamp: self.timestamp.map(Timestamp::new),
            key: format.bytes(self.key)?,
            value: format.bytes(self.value)?,
            headers: format.headers(self.headers)?,
        };
        Ok(TopicRecord { topic: self.topic.into(), record })
    }
}

impl From<Status> for HalfMessageStatus {
    fn from(Status { id, state, progress }: Status) -> Self {
        Self {
            id,
            state,
            records: progress.map(|progress| progress.records),
            checks: progress.map(|progress| progress.checks),
            deadline: progress.map(|progress| progress.deadline.get()),
        }
    }
}

impl From<Sent> for HalfMessageSent {
    fn from(Sent { status, written }: Sent) -> Self {
        let offsets = written.into_iter().map(|record| HalfMessageOffset {
            partition: record.partition.get(),
            offset: record.offset.get(),
            timestamp: record.timestamp.get(),
        });
        Self { status: status.into(), offsets: offsets.collect() }
    }
}
