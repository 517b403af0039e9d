//! Produces records with a typed key and value, as a stream or as a batch.
//!
//! `stream` cuts a body into records and sends their reports, and `record` encodes them.

mod record;
mod stream;

use std::collections::HashSet;
use std::sync::Arc;

use axum::extract::{Request, State};
use axum::http::StatusCode;
use axum::response::{IntoResponse, Response};
use highwater_broker::session::{Session, TopicRef};
use highwater_broker::{Acks, off_thread};
use highwater_env::{BytePermit, Pool};
use highwater_gateway_registry::Registry;
use highwater_gateway_service::admin::topics;
use highwater_gateway_service::error::ApiError;
use highwater_gateway_service::http::extract::{Path, media_type};
use highwater_gateway_service::http::{Context, Routes, reply};
use highwater_gateway_service::produce::{NewRecord, Written, produce};
use highwater_log::{RecordPart, Route};
use highwater_security::acl::Operation;
use serde::{Deserialize, Serialize};
use tokio::sync::Semaphore;
use utoipa::ToSchema;
use utoipa_axum::router::OpenApiRouter;
use utoipa_axum::routes;

use self::record::{
    Descriptions, ProduceRequestData, ProduceRequestHeader, ProduceResponseData, RecordToProduce,
    ResolvedRecord, Schemas,
};
use super::resource::Cluster;
use super::{Body, Failure, Reply, TopicPath};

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
    delivery: Delivery,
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

/// Encodes and writes records, each of which can fail alone.
struct Producer {
    cluster: Cluster,
    registry: Arc<Registry>,
    topic: String,
}

/// Where a record was written.
#[derive(Debug, Serialize, ToSchema)]
#[schema(as = v3::Delivery)]
struct Delivery {
    cluster_id: String,
    topic_name: String,
    partition_id: i32,
    offset: i64,
    #[schema(format = DateTime)]
    timestamp: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    key: Option<ProduceResponseData>,
    #[serde(skip_serializing_if = "Option::is_none")]
    value: Option<ProduceResponseData>,
}

/// The result of one record of a stream.
#[derive(Debug, Serialize, ToSchema)]
#[serde(untagged)]
enum ProduceReport {
    Written(WrittenReport),
    Failed(ApiError),
}

#[derive(Debug, Serialize, ToSchema)]
struct WrittenReport {
    /// Always 200.
    error_code: u32,
    #[serde(flatten)]
    delivery: Delivery,
}

type Encoded = Result<(NewRecord, Descriptions), ApiError>;

impl Producer {
    /// Checks the right to write first, so that a caller without it registers no schema.
    fn new(cluster: Cluster, registry: Arc<Registry>, topic: String) -> Result<Self, ApiError> {
        cluster.session.authorize_topic(Operation::Write, TopicRef::Name(&topic))?;
        Ok(Self { cluster, registry, topic })
    }

    fn session(&self) -> &Session {
        &self.cluster.session
    }

    /// Returns one result for each record, in order. The caller has charged twice the size of their
    /// text to the memory budget.
    async fn produce(
        &self,
        records: Vec<Result<RecordToProduce, ApiError>>,
    ) -> Vec<Result<Delivery, ApiError>> {
        let mut schemas = Schemas::new(self.session(), &self.registry, &self.topic);
        let mut resolved = Vec::with_capacity(records.len());
        for record in records {
            resolved.push(async { resolve(&mut schemas, record?).await }.await);
        }
        let mut memory = self.session().memory_pool(Pool::DecodedRequests).empty_permit();
        let (mut encoded, _memory) = off_thread(move || {
            let encoded = resolved.into_iter().map(|record| encode(record?, &mut memory));
            (encoded.collect::<Vec<_>>(), memory)
        })
        .await;
        self.reject_unknown_partitions(&mut encoded).await;
        self.write(encoded).await
    }

    /// [`produce`] would fail all records because of one.
    async fn reject_unknown_partitions(&self, encoded: &mut [Encoded]) {
        if encoded.iter().flatten().all(|(record, _)| record.partition.is_none()) {
            return;
        }
        // This creates the topic if that is automatic. A failure recurs in `write`.
        drop(produce(self.session(), &self.topic, Vec::new(), Acks::All, None).await);
        let Ok(topic) = topics::summarize(self.session(), &self.topic) else { return };
        for result in encoded {
            if let Ok((NewRecord { partition: Some(partition), .. }, _)) = *result
                && !usize::try_from(partition.get()).is_ok_and(|index| index < topic.partitions)
            {
                *result = Err(ApiError::unknown_partition(&self.topic, partition));
            }
        }
    }

    async fn write(&self, encoded: Vec<Encoded>) -> Vec<Result<Delivery, ApiError>> {
        let mut records = Vec::new();
        let mut take_record = |(record, descriptions)| {
            records.push(record);
            descriptions
        };
        let pending: Vec<_> =
            encoded.into_iter().map(|result| result.map(&mut take_record)).collect();
        let written = match records.len() {
            0 => Vec::new(),
            count => produce(self.session(), &self.topic, records, Acks::All, None)
                .await
                .unwrap_or_else(|error| vec![Err(Arc::new(error)); count]),
        };
        let mut written = written.into_iter();
        let complete = |descriptions: Result<Descriptions, ApiError>| {
            let descriptions = descriptions?;
            match written.next().expect("one result for each record") {
                Ok(written) => Ok(self.delivery(written, descriptions)),
                Err(error) => Err(Failure::from(Arc::unwrap_or_clone(error)).0),
            }
        };
        pending.into_iter().map(complete).collect()
    }

    fn delivery(&self, written: Written, [key, value]: Descriptions) -> Delivery {
        let time = jiff::Timestamp::from_millisecond(written.timestamp.get());
        Delivery {
            cluster_id: self.cluster.id().to_owned(),
            topic_name: self.topic.clone(),
            partition_id: written.partition.get(),
            offset: written.offset.get(),
            timestamp: time.ok().map(|time| time.to_string()),
            key,
            value,
        }
    }
}

async fn resolve(
    schemas: &mut Schemas<'_>,
    mut record: RecordToProduce,
) -> Result<ResolvedRecord, ApiError> {
    let mut encodings = [None, None];
    let route = Route::of(record.headers.iter().flatten().map(ProduceRequestHeader::parts));
    let parts = [(RecordPart::Key, &mut record.key), (RecordPart::Value, &mut record.value)];
    for (encoding, (role, part)) in encodings.iter_mut().zip(parts) {
        if let Some(part) = part {
            *encoding = Some(schemas.encoding(role, &route, part).await?);
        }
    }
    Ok(ResolvedRecord { record, encodings })
}

/// The defaults of a schema can make a record larger than its text. `memory` grows by the excess.
fn encode(resolved: ResolvedRecord, memory: &mut BytePermit) -> Encoded {
    let text_bytes = resolved.record.data_bytes();
    let (record, descriptions) = resolved.encode()?;
    let bytes: usize = record.key.iter().chain(&record.value).map(Vec::len).sum();
    if !memory.try_grow(memory.bytes() + 2 * bytes.saturating_sub(text_bytes)) {
        return Err(ApiError::no_memory());
    }
    Ok((record, descriptions))
}

impl ProduceReport {
    fn of(result: Result<Delivery, ApiError>) -> Self {
        match result {
            Ok(delivery) => Self::Written(WrittenReport { error_code: 200, delivery }),
            Err(error) => Self::Failed(error),
        }
    }
}
