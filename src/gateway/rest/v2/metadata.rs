//! Describes brokers, topics and partitions.

use std::collections::BTreeMap;

use axum::Extension;
use axum::http::HeaderMap;
use axum::response::Response;
use highwater_broker::OffsetQuery;
use highwater_broker::session::Session;
use highwater_broker::topics::is_internal;
use highwater_gateway_service::admin::configs::{self, ConfigOwner};
use highwater_gateway_service::admin::describe_cluster;
use highwater_gateway_service::admin::topics::{self, PartitionDescription};
use highwater_gateway_service::error::ApiError;
use highwater_gateway_service::http::extract::Path;
use highwater_gateway_service::http::reply;
use highwater_gateway_service::read::find_offset;
use highwater_log::Isolation;
use highwater_types::PartitionIndex;
use serde::Serialize;
use utoipa::ToSchema;

use super::response_type;

/// The approximate size of a [`PartitionMetadata`] as JSON.
const PARTITION_BYTES: usize = 96;

#[derive(Debug, Serialize, ToSchema)]
struct BrokerIds {
    brokers: Vec<i32>,
}

#[derive(Debug, Serialize, ToSchema)]
struct TopicMetadata {
    name: String,
    /// All configs, with their defaults.
    configs: BTreeMap<String, Option<String>>,
    partitions: Vec<PartitionMetadata>,
}

#[derive(Debug, Serialize, ToSchema)]
struct PartitionMetadata {
    partition: i32,
    /// -1 if the partition is offline.
    leader: i32,
    replicas: Vec<ReplicaMetadata>,
}

#[derive(Debug, Serialize, ToSchema)]
struct ReplicaMetadata {
    broker: i32,
    leader: bool,
    in_sync: bool,
}

#[derive(Debug, Serialize, ToSchema)]
struct PartitionOffsetRange {
    beginning_offset: i64,
    /// The high watermark.
    end_offset: i64,
}

/// List the brokers
#[utoipa::path(get, path = "/brokers",
    responses((status = 200, description = "The broker ids", body = BrokerIds)))]
pub(super) async fn list_broker_ids(
    Extension(session): Extension<Session>,
    headers: HeaderMap,
) -> Result<Response, ApiError> {
    let brokers = describe_cluster(&session).brokers.iter().map(|broker| broker.id).collect();
    Ok(reply::json(response_type(&headers)?, &BrokerIds { brokers }))
}

/// List the topics
#[utoipa::path(get, path = "/topics",
    responses((status = 200, description = "The sorted names, without internal topics",
        body = Vec<String>)))]
pub(super) async fn list_topic_names(
    Extension(session): Extension<Session>,
    headers: HeaderMap,
) -> Result<Response, ApiError> {
    let media_type = response_type(&headers)?;
    let mut names = topics::names(&session).await;
    names.retain(|name| !is_internal(name));
    let bytes = names.iter().map(|name| name.len() + r#""","#.len()).sum();
    reply::large_json(&session, media_type, bytes, || names).await
}

/// Describe a topic
#[utoipa::path(get, path = "/topics/{topic}", responses(
    (status = 200, description = "Its configs and partitions", body = TopicMetadata),
    (status = "default", description = "40401 for an unknown topic", body = ApiError),
))]
pub(super) async fn get_topic_metadata(
    Extension(session): Extension<Session>,
    Path(name): Path<String>,
    headers: HeaderMap,
) -> Result<Response, ApiError> {
    let media_type = response_type(&headers)?;
    let partitions = topics::describe(&session, &name)?.partitions;
    let configs = configs::describe(&session, &ConfigOwner::Topic(name.clone()))?;
    reply::large_json(&session, media_type, partitions.len() * PARTITION_BYTES, move || {
        let mut values = BTreeMap::new();
        values.extend(configs.into_iter().map(|config| (config.name.to_string(), config.value)));
        let partitions = partitions.iter().map(PartitionMetadata::of).collect();
        TopicMetadata { name, configs: values, partitions }
    })
    .await
}

/// Describe the partitions of a topic
#[utoipa::path(get, path = "/topics/{topic}/partitions", responses(
    (status = 200, description = "The partitions", body = Vec<PartitionMetadata>),
    (status = "default", description = "40401 for an unknown topic", body = ApiError),
))]
pub(super) async fn list_partition_metadata(
    Extension(session): Extension<Session>,
    Path(topic): Path<String>,
    headers: HeaderMap,
) -> Result<Response, ApiError> {
    let media_type = response_type(&headers)?;
    let partitions = topics::describe(&session, &topic)?.partitions;
    let bytes = partitions.len() * PARTITION_BYTES;
    let build = move || partitions.iter().map(PartitionMetadata::of).collect::<Vec<_>>();
    reply::large_json(&session, media_type, bytes, build).await
}

/// Describe a partition
#[utoipa::path(get, path = "/topics/{topic}/partitions/{partition}", responses(
    (status = 200, description = "Its leader and replicas", body = PartitionMetadata),
    (status = "default", description = "40402 for an unknown partition", body = ApiError),
))]
pub(super) async fn get_partition_metadata(
    Extension(session): Extension<Session>,
    Path((topic, partition)): Path<(String, i32)>,
    headers: HeaderMap,
) -> Result<Response, ApiError> {
    let media_type = response_type(&headers)?;
    let partition = topics::describe_partition(&session, &topic, partition)?;
    Ok(reply::json(media_type, &PartitionMetadata::of(&partition)))
}

/// Get the first and the end offset of a partition
#[utoipa::path(get, path = "/topics/{topic}/partitions/{partition}/offsets", responses(
    (status = 200, description = "The offsets", body = PartitionOffsetRange),
    (status = "default", description = "40402 for an unknown partition", body = ApiError),
))]
pub(super) async fn get_partition_offsets(
    Extension(session): Extension<Session>,
    Path((topic, partition)): Path<(String, i32)>,
    headers: HeaderMap,
) -> Result<Response, ApiError> {
    let media_type = response_type(&headers)?;
    // This makes a hidden topic look like a missing one.
    topics::describe_partition(&session, &topic, partition)?;
    let partition = PartitionIndex::new(partition);
    let find = |query| find_offset(&session, &topic, partition, query, Isolation::ReadUncommitted);
    let beginning_offset = find(OffsetQuery::Earliest).await?.get();
    let end_offset = find(OffsetQuery::Latest).await?.get();
    Ok(reply::json(media_type, &PartitionOffsetRange { beginning_offset, end_offset }))
}

impl PartitionMetadata {
    fn of(partition: &PartitionDescription) -> Self {
        let replicas = partition.replicas.iter().map(|&broker| ReplicaMetadata {
            broker,
            leader: partition.leader == Some(broker),
            in_sync: partition.isr.contains(&broker),
        });
        let leader = partition.leader.unwrap_or(-1);
        Self { partition: partition.partition, leader, replicas: replicas.collect() }
    }
}
