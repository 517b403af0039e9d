//! Receives records from a queue, and acknowledges them.

use std::time::Duration;

use axum::Extension;
use axum::extract::State;
use axum::http::StatusCode;
use axum::response::Response;
use highwater_broker::session::Session;
use highwater_gateway_schema::payload::PayloadFormat;
use highwater_gateway_service::error::ApiError;
use highwater_gateway_service::http::extract::{Json, Path, Query};
use highwater_gateway_service::http::reply;
use highwater_gateway_service::queue::{Delivery, Receive, Received, Verdict, failure};
use highwater_security::acl::{Operation, Resource};
use highwater_types::Timestamp;
use serde::{Deserialize, Serialize};
use utoipa::{IntoParams, ToSchema};

use super::{Services, ViewQuery};
use crate::shown::{Presenter, ShownRecord};

/// The approximate size of the result of one acknowledgement.
const RESULT_BYTES: usize = 300;

#[derive(Debug, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub(super) struct QueueReceiveRequest {
    #[schema(min_items = 1, max_items = 100)]
    topics: Vec<String>,
    /// 1 by default, at most 1000.
    max_records: Option<usize>,
    /// The limit on the stored batches that contain the records: 1 MiB by default, at most 16 MiB.
    /// A larger first batch is used alone.
    max_bytes: Option<usize>,
    /// How long to wait for a first record, in milliseconds: 1000 by default, at most 60000.
    timeout: Option<u64>,
    /// A name of at most 255 bytes for a group member of its own. By default, all requests of a
    /// user share one.
    receiver: Option<String>,
    /// How keys, values and headers are shown; `auto` by default.
    #[schema(inline)]
    format: Option<PayloadFormat>,
}

#[derive(Debug, Serialize, ToSchema)]
struct QueueRecords {
    records: Vec<QueueRecord>,
}

#[derive(Debug, Serialize, ToSchema)]
struct QueueRecord {
    /// Acknowledges this delivery of the record.
    receipt: String,
    /// 1 for the first delivery.
    delivery_count: i16,
    /// Milliseconds since the Unix epoch.
    lock_expires_at: i64,
    topic: String,
    #[serde(flatten)]
    record: ShownRecord,
}

/// Receipts, at most 1000 in all.
#[derive(Debug, Default, Deserialize, ToSchema)]
#[serde(default, deny_unknown_fields)]
pub(super) struct QueueAcknowledgeRequest {
    /// The records are finished.
    accept: Vec<String>,
    /// The records are delivered again, up to the delivery limit.
    release: Vec<String>,
    /// The group gives up on the records, which go to its dead-letter topic if it has one.
    reject: Vec<String>,
    /// The locks start again.
    renew: Vec<String>,
    /// Why the released and rejected records have failed, in at most 1024 bytes. Their dead letters
    /// show it, if the group gives up on them now.
    reason: Option<String>,
    /// How long the released records wait, instead of the group's back-off. At most 7 days.
    delay_ms: Option<u64>,
}

#[derive(Debug, Serialize, ToSchema)]
struct QueueAcknowledgeResponse {
    /// The number of results with an error.
    failed: usize,
    /// For `accept`, `release`, `reject` and `renew`, in that order.
    results: Vec<QueueAcknowledgeResult>,
}

#[derive(Debug, Serialize, ToSchema)]
struct QueueAcknowledgeResult {
    receipt: String,
    /// After a renewal.
    #[serde(skip_serializing_if = "Option::is_none")]
    lock_expires_at: Option<i64>,
    #[serde(skip_serializing_if = "Option::is_none")]
    error: Option<ApiError>,
}

#[derive(Debug, Deserialize, IntoParams)]
#[into_params(parameter_in = Query)]
pub(super) struct ReceiverQuery {
    /// By default, the receiver without a name.
    receiver: Option<String>,
}

/// Lock and return available records
#[utoipa::path(post, path = "/api/v1/queues/{group}/receive", request_body = QueueReceiveRequest,
    responses((status = 200, description = "The records, possibly none", body = QueueRecords)))]
pub(super) async fn receive_from_queue(
    Extension(session): Extension<Session>,
    State(services): State<Services>,
    Path(group): Path<String>,
    Json(request): Json<QueueReceiveRequest>,
) -> Result<Response, ApiError> {
    let QueueReceiveRequest { topics, max_records, max_bytes, timeout, receiver, format } = request;
    let receive = Receive {
        group,
        topics,
        receiver,
        records_max: max_records.unwrap_or(1),
        bytes_max: max_bytes.unwrap_or(1 << 20),
        wait: Duration::from_millis(timeout.unwrap_or(1000)),
    };
    let Received { deliveries, memory: _memory } =
        services.context.receivers.receive(&session, receive).await?;
    let Some(topic) = deliveries.first().map(|delivery| delivery.topic.clone()) else {
        return Ok(reply::json(reply::JSON, &QueueRecords { records: Vec::new() }));
    };
    let build = |presenter: &mut Presenter| {
        let records = deliveries.into_iter().map(|delivery| QueueRecord::new(delivery, presenter));
        QueueRecords { records: records.collect() }
    };
    services.show(&session, &topic, ViewQuery::of_format(format), build).await
}

/// Accept, release, reject or renew records
#[utoipa::path(post, path = "/api/v1/queues/{group}/acknowledge",
    request_body = QueueAcknowledgeRequest,
    responses((status = 200, description = "A result for each receipt; at least one has counted",
        body = QueueAcknowledgeResponse)))]
pub(super) async fn acknowledge_in_queue(
    Extension(session): Extension<Session>,
    State(services): State<Services>,
    Path(group): Path<String>,
    Json(request): Json<QueueAcknowledgeRequest>,
) -> Result<Response, ApiError> {
    let mut acknowledgements = Vec::new();
    if request.delay_ms.is_some() && request.release.is_empty() {
        return Err(ApiError::new(422, "delay_ms applies only to receipts in release"));
    }
    if request.reason.is_some() && request.release.is_empty() && request.reject.is_empty() {
        return Err(ApiError::new(422, "reason applies only to receipts in release or reject"));
    }
    let failure = failure(request.reason.as_deref(), request.delay_ms)?;
    for (receipts, verdict) in [
        (request.accept, Verdict::Accept),
        (request.release, Verdict::Release(failure.clone())),
        (request.reject, Verdict::Reject(failure)),
        (request.renew, Verdict::Renew),
    ] {
        for receipt in receipts {
            acknowledgements.push((receipt.parse()?, verdict.clone()));
        }
    }
    let outcomes =
        services.context.receivers.acknowledge(&session, &group, &acknowledgements).await?;
    let failed = outcomes.iter().filter(|outcome| outcome.is_err()).count();
    // A caller with one receipt need not look beyond the status.
    if let Some(Err(error)) = outcomes.first()
        && failed == outcomes.len()
    {
        return Err(error.clone());
    }
    let bytes = outcomes.len() * RESULT_BYTES;
    let build = move || {
        let results = acknowledgements.iter().zip(outcomes).map(|((receipt, _), outcome)| {
            let lock_expires_at = outcome.as_ref().ok().copied().flatten().map(Timestamp::get);
            QueueAcknowledgeResult {
                receipt: ToString::to_string(receipt),
                lock_expires_at,
                error: outcome.err(),
            }
        });
        QueueAcknowledgeResponse { failed, results: results.collect() }
    };
    reply::large_json(&session, reply::JSON, bytes, build).await
}

/// Close a receiver of the caller, which releases its records
#[utoipa::path(delete, path = "/api/v1/queues/{group}/receivers", params(ReceiverQuery),
    responses((status = 204, description = "It has left the group, or did not exist")))]
pub(super) async fn close_queue_receiver(
    Extension(session): Extension<Session>,
    State(services): State<Services>,
    Path(group): Path<String>,
    Query(query): Query<ReceiverQuery>,
) -> Result<StatusCode, ApiError> {
    session.authorize(Operation::Read, Resource::group(&group))?;
    services.context.receivers.close(&session, &group, query.receiver.as_deref()).await;
    Ok(StatusCode::NO_CONTENT)
}

impl QueueRecord {
    fn new(delivery: Delivery, presenter: &mut Presenter) -> Self {
        Self {
            receipt: delivery.receipt.to_string(),
            delivery_count: delivery.delivery_count,
            lock_expires_at: delivery.lock_expires_at.get(),
            topic: delivery.topic.to_string(),
            record: presenter.show_of(&delivery.topic, delivery.partition, delivery.record),
        }
    }
}
