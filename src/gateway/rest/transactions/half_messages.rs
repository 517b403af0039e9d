//! Transactions as half messages: send, then commit or roll back.

use std::sync::Arc;

use axum::Extension;
use axum::extract::State;
use axum::response::Response;
use highwater_broker::session::Session;
use highwater_gateway_service::error::ApiError;
use highwater_gateway_service::http::extract::{Json, Path};
use highwater_gateway_service::http::reply;
use highwater_gateway_service::transactions::{Sent, Status, Transactions};

use super::bodies::{BeginHalfMessage, HalfMessageSent, HalfMessageStatus, SendHalfMessage};

/// Begin a transaction, optionally with records
#[utoipa::path(post, path = "/api/v1/half-messages", request_body = BeginHalfMessage, responses(
    (status = 200, description = "The transaction is open", body = HalfMessageSent),
    (status = "default", description = "It has not begun, or is rolled back", body = ApiError),
))]
pub(super) async fn begin_half_message(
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
pub(super) async fn send_half_message(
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
pub(super) async fn commit_half_message(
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
pub(super) async fn roll_back_half_message(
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
pub(super) async fn get_half_message(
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
