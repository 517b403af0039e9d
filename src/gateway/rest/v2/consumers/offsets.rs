//! The committed offsets and the positions of a consumer instance.
//!
//! Confluent's convention is asymmetric: a commit gives the offset of the last record that was
//! consumed, while committed offsets and positions are those of the next record.

use axum::http::{HeaderMap, StatusCode};
use axum::response::Response;
use highwater_broker::OffsetQuery;
use highwater_gateway_service::consumer::{Commit, SeekTarget};
use highwater_gateway_service::error::ApiError;
use highwater_gateway_service::http::extract::Json;
use highwater_gateway_service::http::{quoted, reply};
use highwater_types::{Offset, Timestamp};
use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

use super::{ConsumerPartitions, InUse, InstancePath, PARTITION_BYTES, partition};
use crate::v2::response_type;

// A misspelled `offsets` must not commit everything.
#[derive(Debug, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub(super) struct ConsumerCommitRequest {
    /// The last record that was consumed from each partition. By default, all returned records.
    offsets: Option<Vec<ConsumerOffset>>,
}

#[derive(Debug, Serialize, ToSchema)]
struct ConsumerCommittedOffsets {
    /// The next record to consume from each partition.
    offsets: Vec<ConsumerOffset>,
}

#[derive(Debug, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub(super) struct ConsumerSeekRequest {
    /// The next record to return from each partition.
    offsets: Option<Vec<ConsumerOffset>>,
    timestamps: Option<Vec<ConsumerTimestamp>>,
}

#[derive(Debug, Deserialize, Serialize, ToSchema)]
#[serde(deny_unknown_fields)]
struct ConsumerOffset {
    topic: String,
    #[serde(deserialize_with = "quoted::integer")]
    partition: i32,
    #[serde(deserialize_with = "quoted::integer")]
    offset: i64,
    /// Text that is stored with a committed offset.
    metadata: Option<String>,
}

/// The first record at or after a time, or else the end of the partition.
#[derive(Debug, Deserialize, ToSchema)]
struct ConsumerTimestamp {
    topic: String,
    #[serde(deserialize_with = "quoted::integer")]
    partition: i32,
    #[schema(format = DateTime)]
    timestamp: String,
}

/// Commit offsets
#[utoipa::path(post, path = "/consumers/{group}/instances/{instance}/offsets", params(InstancePath),
    request_body = Option<ConsumerCommitRequest>,
    responses(
        (status = 200, description = "The offsets are durable. The array is empty.",
            body = Vec<ConsumerOffset>),
        (status = "default", description = "40903 if the group refuses it", body = ApiError),
    ))]
pub(super) async fn commit_consumer_offsets(
    instance: InUse,
    headers: HeaderMap,
    request: Option<Json<ConsumerCommitRequest>>,
) -> Result<Response, ApiError> {
    let media_type = response_type(&headers)?;
    match request.and_then(|Json(request)| request.offsets) {
        None => instance.consumer.commit_positions(&instance.session).await?,
        Some(offsets) => {
            let commits = offsets.into_iter().map(|consumed| Commit {
                partition: partition(consumed.topic, consumed.partition),
                next: Offset::new(consumed.offset.saturating_add(1)).into(),
                metadata: consumed.metadata.unwrap_or_default(),
            });
            instance.consumer.commit(&instance.session, commits.collect()).await?;
        }
    }
    Ok(reply::json(media_type, &Vec::<ConsumerOffset>::new()))
}

/// Get the committed offsets of the group
///
/// Without a body, for the assigned partitions.
#[utoipa::path(get, path = "/consumers/{group}/instances/{instance}/offsets", params(InstancePath),
    request_body = Option<ConsumerPartitions>,
    responses(
        (status = 200, description = "The offsets of those partitions that have one",
            body = ConsumerCommittedOffsets),
        (status = "default", description = "40403 for an unknown instance", body = ApiError),
    ))]
pub(super) async fn get_consumer_offsets(
    instance: InUse,
    headers: HeaderMap,
    request: Option<Json<ConsumerPartitions>>,
) -> Result<Response, ApiError> {
    let media_type = response_type(&headers)?;
    let requested = request.map(|Json(request)| request.into_partitions());
    let partitions = requested.unwrap_or_else(|| instance.consumer.assignment());
    let commits = instance.consumer.committed(&instance.session, partitions).await?;
    let size = |commit: &Commit| {
        2 * PARTITION_BYTES + commit.partition.topic.len() + commit.metadata.len()
    };
    reply::large_json(&instance.session, media_type, commits.iter().map(size).sum(), || {
        let offsets = commits.into_iter().map(|commit| ConsumerOffset {
            topic: commit.partition.topic.to_string(),
            partition: commit.partition.index.get(),
            offset: commit.next.offset.get(),
            metadata: Some(commit.metadata),
        });
        ConsumerCommittedOffsets { offsets: offsets.collect() }
    })
    .await
}

/// Seek to offsets or times
#[utoipa::path(post, path = "/consumers/{group}/instances/{instance}/positions",
    params(InstancePath), request_body = ConsumerSeekRequest,
    responses(
        (status = 204, description = "The next poll starts there"),
        (status = "default", description = "40903 for an unassigned partition", body = ApiError),
    ))]
pub(super) async fn seek_consumer(
    instance: InUse,
    Json(request): Json<ConsumerSeekRequest>,
) -> Result<StatusCode, ApiError> {
    let by_offset = request.offsets.into_iter().flatten().map(|at| {
        Ok((partition(at.topic, at.partition), SeekTarget::Offset(Offset::new(at.offset))))
    });
    let by_time = request.timestamps.into_iter().flatten().map(|at| {
        let query = OffsetQuery::At(parse_time(&at.timestamp)?);
        Ok((partition(at.topic, at.partition), SeekTarget::Query(query)))
    });
    let targets = by_offset.chain(by_time).collect::<Result<_, ApiError>>()?;
    instance.consumer.seek(&instance.session, targets).await?;
    Ok(StatusCode::NO_CONTENT)
}

/// Seek to the beginning
///
/// An empty list stands for all assigned partitions.
#[utoipa::path(post, path = "/consumers/{group}/instances/{instance}/positions/beginning",
    params(InstancePath), request_body = ConsumerPartitions,
    responses(
        (status = 204, description = "The next poll starts there"),
        (status = "default", description = "40903 for an unassigned partition", body = ApiError),
    ))]
pub(super) async fn seek_consumer_to_beginning(
    instance: InUse,
    Json(request): Json<ConsumerPartitions>,
) -> Result<StatusCode, ApiError> {
    seek_all(&instance, request, OffsetQuery::Earliest).await
}

/// Seek to the end
///
/// An empty list stands for all assigned partitions.
#[utoipa::path(post, path = "/consumers/{group}/instances/{instance}/positions/end",
    params(InstancePath), request_body = ConsumerPartitions,
    responses(
        (status = 204, description = "The next poll starts there"),
        (status = "default", description = "40903 for an unassigned partition", body = ApiError),
    ))]
pub(super) async fn seek_consumer_to_end(
    instance: InUse,
    Json(request): Json<ConsumerPartitions>,
) -> Result<StatusCode, ApiError> {
    seek_all(&instance, request, OffsetQuery::Latest).await
}

async fn seek_all(
    instance: &InUse,
    request: ConsumerPartitions,
    query: OffsetQuery,
) -> Result<StatusCode, ApiError> {
    let mut partitions = request.into_partitions();
    if partitions.is_empty() {
        partitions = instance.consumer.assignment();
    }
    let targets = partitions.into_iter().map(|partition| (partition, SeekTarget::Query(query)));
    instance.consumer.seek(&instance.session, targets.collect()).await?;
    Ok(StatusCode::NO_CONTENT)
}

fn parse_time(text: &str) -> Result<Timestamp, ApiError> {
    let time = text.parse::<jiff::Timestamp>().map_err(|error| {
        ApiError::new(422, format_args!("a timestamp is like 2025-01-31T12:00:00Z: {error}"))
    })?;
    Ok(Timestamp::new(time.as_millisecond().max(0)))
}
