//! Produces records with a typed key and value, as a stream or as a batch.
//!
//! `splitter` and `reader` cut a body into records, `record` encodes them with the help of
//! `schemas`, `producer` writes them, and `stream` sends their reports.

mod producer;
mod reader;
mod record;
mod schemas;
mod stream;

use std::collections::HashSet;
use std::sync::Arc;

use axum::extract::{Request, State};
use axum::http::StatusCode;
use axum::response::{IntoResponse, Response};
use highwater_gateway_registry::Registry;
use highwater_gateway_service::error::ApiError;
use highwater_gateway_service::http::extract::{Path, media_type};
use highwater_gateway_service::http::{Context, Routes, reply};
use serde::{Deserialize, Serialize};
use tokio::sync::Semaphore;
use utoipa::ToSchema;
use utoipa_axum::router::OpenApiRouter;
use utoipa_axum::routes;

use self::producer::{ProduceReport, Producer};
use self::record::{ProduceRequestData, ProduceRequestHeader, RecordToProduce};
use super::request::{Body, Reply, TopicPath};
use super::resource::Cluster;

/// The most responses that are streamed at a time.
const STREAMS_MAX: usize = 256;

/// The most records that are written together, and the most entries of a batch.
const RECORDS_MAX: usize = 1000;

const ID_CHARACTERS_MAX: usize = 80;
const INVALID_BATCH: u32 = 42208;

pub(super) fn routes(context: &Arc<Context>, registry: &Arc<Registry>) -> Routes {
    let shared = Shared {
        context: Arc::clone(context),
        registry: Arc::clone(registry),
        streams: Arc::new(Semaphore::new(STREAMS_MAX)),
    };
    OpenApiRouter::new()
        .routes(routes!(v3_produce_records))
        .routes(routes!(v3_produce_batch))
        .with_state(shared)
}

#[derive(Clone)]
struct Shared {
    context: Arc<Context>,
    registry: Arc<Registry>,
    streams: Arc<Semaphore>,
}

#[derive(Debug, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
struct ProduceBatchRequest {
    #[schema(min_items = 1, max_items = 1000)]
    entries: Vec<ProduceBatchRequestEntry>,
}

/// A record, with an id that is unique in its batch.
#[derive(Debug, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
struct ProduceBatchRequestEntry {
    #[schema(min_length = 1, max_length = 80)]
    id: String,
    partition_id: Option<i32>,
    headers: Option<Vec<ProduceRequestHeader>>,
    key: Option<ProduceRequestData>,
    value: Option<ProduceRequestData>,
    #[schema(format = DateTime)]
    timestamp: Option<String>,
}

#[derive(Debug, Default, Serialize, ToSchema)]
struct ProduceBatchResponse {
    successes: Vec<ProduceBatchSuccess>,
    failures: Vec<ProduceBatchFailure>,
}

#[derive(Debug, Serialize, ToSchema)]
struct ProduceBatchSuccess {
    id: String,
    #[serde(flatten)]
    delivery: producer::Delivery,
}

#[derive(Debug, Serialize, ToSchema)]
struct ProduceBatchFailure {
    id: String,
    error_code: u32,
    message: String,
}

/// Produce a stream of records
///
/// The body is one or more JSON objects without separators. The response has one report for each,
/// in order, and they are sent while the request is still open.
#[utoipa::path(post, path = "/topics/{topic}/records", request_body = RecordToProduce,
    responses((status = 200, description = "A report for each record", body = ProduceReport)))]
async fn v3_produce_records(
    cluster: Cluster,
    State(shared): State<Shared>,
    Path(path): Path<TopicPath>,
    request: Request,
) -> Response {
    let clock = Arc::clone(cluster.session.clock());
    if media_type(request.headers()) != reply::JSON {
        let error = ApiError::new(415, "Content-Type must be application/json");
        return reply::refuse(request, error, &clock);
    }
    match Producer::new(cluster, Arc::clone(&shared.registry), path.topic) {
        Ok(producer) => {
            stream::respond(producer, &shared, request.into_body()).await.into_response()
        }
        Err(error) => reply::refuse(request, error, &clock),
    }
}

/// Produce a batch of records
#[utoipa::path(post, path = "/topics/{topic}/records:batch", request_body = ProduceBatchRequest,
    responses((status = 207, description = "The result of each entry", body = ProduceBatchResponse)))]
async fn v3_produce_batch(
    cluster: Cluster,
    State(shared): State<Shared>,
    Path(path): Path<TopicPath>,
    Body(request): Body<ProduceBatchRequest>,
) -> Reply {
    let session = cluster.session.clone();
    let producer = Producer::new(cluster, shared.registry, path.topic)?;
    check_batch(&request.entries).map_err(|cause| ApiError::new(INVALID_BATCH, cause))?;
    let split = |entry| {
        let ProduceBatchRequestEntry { id, partition_id, headers, key, value, timestamp } = entry;
        (id, Ok(RecordToProduce { partition_id, headers, key, value, timestamp }))
    };
    let (ids, records): (Vec<_>, Vec<_>) = request.entries.into_iter().map(split).unzip();
    let mut response = ProduceBatchResponse::default();
    for (id, result) in ids.into_iter().zip(producer.produce(records).await) {
        match result {
            Ok(delivery) => response.successes.push(ProduceBatchSuccess { id, delivery }),
            Err(ApiError { error_code, message, .. }) => {
                response.failures.push(ProduceBatchFailure { id, error_code, message });
            }
        }
    }
    let text = serde_json::to_vec(&response).expect("it has only string keys");
    let response = reply::with_type(reply::JSON, reply::charged_results(&session, text));
    Ok((StatusCode::MULTI_STATUS, response).into_response())
}

fn check_batch(entries: &[ProduceBatchRequestEntry]) -> Result<(), String> {
    if !(1..=RECORDS_MAX).contains(&entries.len()) {
        return Err(format!("a batch must have 1 to {RECORDS_MAX} entries"));
    }
    let mut ids = HashSet::new();
    for ProduceBatchRequestEntry { id, .. } in entries {
        if id.is_empty() || id.chars().nth(ID_CHARACTERS_MAX).is_some() {
            return Err(format!("an id must have 1 to {ID_CHARACTERS_MAX} characters"));
        }
        if !ids.insert(id) {
            return Err(format!("the id {id} is not unique in the batch"));
        }
    }
    Ok(())
}
