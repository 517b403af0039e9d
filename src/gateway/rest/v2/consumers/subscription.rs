//! The subscription and the assignment of a consumer instance.

use axum::http::{HeaderMap, StatusCode};
use axum::response::Response;
use highwater_gateway_service::consumer::{ILLEGAL_STATE, Subscription};
use highwater_gateway_service::error::ApiError;
use highwater_gateway_service::http::extract::Json;
use highwater_gateway_service::http::reply;
use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

use super::{ConsumerPartitions, InUse, InstancePath, PARTITION_BYTES, TopicAndPartition};
use crate::v2::response_type;

/// It has one of its two fields.
#[derive(Debug, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub(super) struct SubscriptionRequest {
    topics: Option<Vec<String>>,
    /// A regular expression in RE2 syntax that matches whole topic names.
    topic_pattern: Option<String>,
}

#[derive(Debug, Serialize, ToSchema)]
struct SubscribedTopics {
    topics: Vec<String>,
}

/// Subscribe to topics
///
/// The instance joins its group. This replaces a previous subscription of the same kind.
#[utoipa::path(post, path = "/consumers/{group}/instances/{instance}/subscription",
    params(InstancePath), request_body = SubscriptionRequest,
    responses(
        (status = 204, description = "The instance is a member of its group"),
        (status = "default", description = "40903 after a manual assignment", body = ApiError),
    ))]
pub(super) async fn subscribe_consumer(
    instance: InUse,
    Json(request): Json<SubscriptionRequest>,
) -> Result<StatusCode, ApiError> {
    let subscription = match (request.topics, request.topic_pattern) {
        (Some(topics), None) => Subscription::Topics(topics),
        (None, Some(pattern)) => Subscription::Pattern(pattern),
        (None, None) => return Err(ApiError::new(422, "give either topics or topic_pattern")),
        (Some(_), Some(_)) => {
            let message = "topics and topic_pattern are mutually exclusive";
            return Err(ApiError::new(ILLEGAL_STATE, message));
        }
    };
    instance.consumer.subscribe(&instance.session, subscription).await?;
    Ok(StatusCode::NO_CONTENT)
}

/// Get the subscribed topics
#[utoipa::path(get, path = "/consumers/{group}/instances/{instance}/subscription",
    params(InstancePath),
    responses(
        (status = 200, description = "The named topics, or those that match the pattern",
            body = SubscribedTopics),
        (status = "default", description = "40403 for an unknown instance", body = ApiError),
    ))]
pub(super) async fn get_consumer_subscription(
    instance: InUse,
    headers: HeaderMap,
) -> Result<Response, ApiError> {
    let media_type = response_type(&headers)?;
    let topics = instance.consumer.subscribed_topics(&instance.session).await?;
    let bytes = topics.iter().map(|name| name.len() + r#""","#.len()).sum();
    reply::large_json(&instance.session, media_type, bytes, || SubscribedTopics { topics }).await
}

/// Unsubscribe
///
/// The instance leaves its group, or gives up its manual assignment.
#[utoipa::path(delete, path = "/consumers/{group}/instances/{instance}/subscription",
    params(InstancePath),
    responses(
        (status = 204, description = "The instance has no partitions"),
        (status = "default", description = "40403 for an unknown instance", body = ApiError),
    ))]
pub(super) async fn unsubscribe_consumer(instance: InUse) -> Result<StatusCode, ApiError> {
    instance.consumer.unsubscribe(&instance.session).await?;
    Ok(StatusCode::NO_CONTENT)
}

/// Assign partitions manually
///
/// The instance reads them without joining its group. This replaces a previous assignment.
#[utoipa::path(post, path = "/consumers/{group}/instances/{instance}/assignments",
    params(InstancePath), request_body = ConsumerPartitions,
    responses(
        (status = 204, description = "The partitions are assigned"),
        (status = "default", description = "40903 after a subscription", body = ApiError),
    ))]
pub(super) async fn assign_consumer(
    instance: InUse,
    Json(request): Json<ConsumerPartitions>,
) -> Result<StatusCode, ApiError> {
    instance.consumer.assign(&instance.session, request.into_partitions()).await?;
    Ok(StatusCode::NO_CONTENT)
}

/// Get the assigned partitions
#[utoipa::path(get, path = "/consumers/{group}/instances/{instance}/assignments",
    params(InstancePath),
    responses(
        (status = 200, description = "The partitions, assigned manually or by the group",
            body = ConsumerPartitions),
        (status = "default", description = "40403 for an unknown instance", body = ApiError),
    ))]
pub(super) async fn get_consumer_assignment(
    instance: InUse,
    headers: HeaderMap,
) -> Result<Response, ApiError> {
    let media_type = response_type(&headers)?;
    let assignment = instance.consumer.assignment();
    let bytes = assignment.iter().map(|partition| PARTITION_BYTES + partition.topic.len()).sum();
    reply::large_json(&instance.session, media_type, bytes, move || {
        let partitions = assignment.iter().map(|partition| TopicAndPartition {
            topic: partition.topic.to_string(),
            partition: partition.index.get(),
        });
        ConsumerPartitions { partitions: partitions.collect() }
    })
    .await
}
