//! The transactions of all producers, as an operator sees them.

use std::sync::Arc;

use axum::Extension;
use axum::extract::State;
use axum::response::Response;
use highwater_broker::session::Session;
use highwater_coordinator::transactions::TransactionState;
use highwater_gateway_service::admin::page::Truncation;
use highwater_gateway_service::error::ApiError;
use highwater_gateway_service::http::extract::{Path, Query};
use highwater_gateway_service::http::reply;
use highwater_gateway_service::transactions::{
    ChosenTransaction, Described, ListQuery, Transactions,
};
use highwater_types::Timestamp;
use serde::{Deserialize, Serialize};
use utoipa::{IntoParams, ToSchema};

#[derive(Debug, Deserialize, IntoParams)]
#[into_params(parameter_in = Query)]
pub(super) struct TransactionsQuery {
    /// States as Kafka names them, separated by commas, such as `Ongoing`. All by default.
    state: Option<String>,
    /// The start of the id.
    prefix: Option<String>,
    /// 1000 by default, at most 10000.
    limit: Option<usize>,
}

#[derive(Debug, Serialize, ToSchema)]
struct TransactionList {
    /// Unfinished ones first, then by id.
    transactions: Vec<TransactionSummary>,
    /// The number of matches, including those beyond the limit.
    total: usize,
}

/// A transactional id and its latest transaction.
#[derive(Debug, Serialize, ToSchema)]
struct TransactionSummary {
    id: String,
    /// `Empty`, `Ongoing`, `PrepareCommit`, `PrepareAbort`, `CompleteCommit` or `CompleteAbort`.
    state: &'static str,
    producer_id: i64,
    producer_epoch: i16,
    timeout_ms: i32,
    /// Milliseconds since the Unix epoch; null before the first transaction.
    start_timestamp: Option<i64>,
    partitions: Vec<TransactionPartition>,
    /// The number of further partitions, which `truncate` has left out.
    #[serde(skip_serializing_if = "Option::is_none")]
    omitted_partitions: Option<usize>,
    /// The principal, if this is an open half message.
    #[serde(skip_serializing_if = "Option::is_none")]
    owner: Option<String>,
}

#[derive(Debug, Serialize, ToSchema)]
struct TransactionPartition {
    topic: String,
    partition: i32,
}

/// List the transactions of all producers
#[utoipa::path(get, path = "/api/v1/transactions", params(TransactionsQuery, Truncation), responses(
    (status = 200, description = "Those that the caller may describe", body = TransactionList),
    (status = "default", description = "They cannot be listed", body = ApiError),
))]
pub(super) async fn list_transactions(
    Extension(session): Extension<Session>,
    State(transactions): State<Arc<Transactions>>,
    Query(query): Query<TransactionsQuery>,
    Query(truncation): Query<Truncation>,
) -> Result<Response, ApiError> {
    let states = query.state.iter().flat_map(|names| names.split(',')).map(parse_state);
    let query = ListQuery {
        states: states.collect::<Result<_, _>>()?,
        prefix: query.prefix.unwrap_or_default(),
        limit: query.limit.unwrap_or(1000),
    };
    let listing = transactions.list(&session, query).await?;
    let bytes = listing.transactions.iter().map(json_bytes).sum();
    let summarize = move |described| {
        let mut summary = TransactionSummary::from(described);
        summary.omitted_partitions = truncation.apply(&mut summary.partitions);
        summary
    };
    reply::large_json(&session, reply::JSON, bytes, move || TransactionList {
        transactions: listing.transactions.into_iter().map(summarize).collect(),
        total: listing.total,
    })
    .await
}

/// Describe a transaction
#[utoipa::path(get, path = "/api/v1/transactions/{id}",
    params(("id" = String, Path, description = "The transactional id")),
    responses(
        (status = 200, description = "The transaction", body = TransactionSummary),
        (status = "default", description = "It cannot be described", body = ApiError),
    ))]
pub(super) async fn describe_transaction(
    Extension(session): Extension<Session>,
    State(transactions): State<Arc<Transactions>>,
    Path(id): Path<String>,
) -> Result<Response, ApiError> {
    respond(&session, transactions.describe(&session, &id).await?).await
}

/// Abort an open transaction, and fence its producer
#[utoipa::path(post, path = "/api/v1/transactions/{id}/abort",
    params(("id" = String, Path, description = "The transactional id"), ChosenTransaction),
    responses(
        (status = 200, description = "The aborted transaction", body = TransactionSummary),
        (status = "default", description = "It cannot be aborted", body = ApiError),
    ))]
pub(super) async fn abort_transaction(
    Extension(session): Extension<Session>,
    State(transactions): State<Arc<Transactions>>,
    Path(id): Path<String>,
    Query(chosen): Query<ChosenTransaction>,
) -> Result<Response, ApiError> {
    respond(&session, transactions.abort(&session, &id, chosen).await?).await
}

async fn respond(session: &Session, described: Described) -> Result<Response, ApiError> {
    let bytes = json_bytes(&described);
    reply::large_json(session, reply::JSON, bytes, || TransactionSummary::from(described)).await
}

fn parse_state(name: &str) -> Result<TransactionState, ApiError> {
    let found = TransactionState::ALL.into_iter().find(|state| state.name() == name);
    found.ok_or_else(|| ApiError::new(400, format!("`{name}` is not a transaction state")))
}

fn json_bytes(described: &Described) -> usize {
    let partitions = described.description.partitions.iter();
    200 + described.id.len()
        + partitions.map(|partition| 32 + partition.topic.as_str().len()).sum::<usize>()
}

impl From<Described> for TransactionSummary {
    fn from(Described { id, description, owner }: Described) -> Self {
        let partitions = description.partitions.iter().map(|partition| TransactionPartition {
            topic: partition.topic.to_string(),
            partition: partition.partition.get(),
        });
        Self {
            id,
            state: description.state.name(),
            producer_id: description.producer.id.get(),
            producer_epoch: description.producer.epoch.get(),
            timeout_ms: description.timeout_ms,
            start_timestamp: (description.start != Timestamp::NONE)
                .then_some(description.start.get()),
            partitions: partitions.collect(),
            omitted_partitions: None,
            owner,
        }
    }
}
