//! Topics.

use std::collections::BTreeMap;

use axum::http::StatusCode;
use axum::response::IntoResponse;
use highwater_broker::topics::{Assignment, Mode, TopicSpec};
use highwater_gateway_rest::v3::resource::{Cluster, Relationship, Resource, ResourceList, one};
use highwater_gateway_rest::v3::{Body, Failure, Reply, TopicPath};
use highwater_gateway_service::admin::acls::operation_names;
use highwater_gateway_service::admin::mode;
use highwater_gateway_service::admin::topics::{self, TopicSummary};
use highwater_gateway_service::http::extract::{Path, Query};
use highwater_gateway_service::http::quoted;
use highwater_security::acl;
use highwater_types::{BrokerId, PartitionIndex};
use serde::{Deserialize, Serialize};
use utoipa::{IntoParams, ToSchema};

use super::configs::ConfigValue;

#[derive(Debug, Serialize, ToSchema)]
struct TopicData {
    #[serde(flatten)]
    resource: Resource,
    topic_name: String,
    is_internal: bool,
    replication_factor: usize,
    partitions_count: usize,
    partitions: Relationship,
    configs: Relationship,
    partition_reassignments: Relationship,
    /// Empty unless it was requested.
    authorized_operations: Vec<String>,
}

#[derive(Debug, Deserialize, IntoParams)]
#[into_params(parameter_in = Query)]
pub(super) struct TopicQuery {
    /// Whether to list what the caller may do.
    include_authorized_operations: Option<bool>,
}

#[derive(Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub(super) struct CreateTopicRequestData {
    topic_name: String,
    #[serde(default, deserialize_with = "quoted::optional_integer")]
    partitions_count: Option<i32>,
    #[serde(default, deserialize_with = "quoted::optional_integer")]
    replication_factor: Option<i16>,
    /// The broker ids of each partition. It takes precedence over the two numbers.
    #[schema(value_type = Option<BTreeMap<String, Vec<i32>>>)]
    replicas_assignments: Option<BTreeMap<i32, Vec<i32>>>,
    configs: Option<Vec<TopicConfigEntry>>,
    validate_only: Option<bool>,
}

#[derive(Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
struct TopicConfigEntry {
    name: String,
    value: Option<ConfigValue>,
}

#[derive(Debug, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub(super) struct UpdatePartitionCountRequestData {
    #[serde(deserialize_with = "quoted::integer")]
    partitions_count: i32,
}

/// List topics, without the internal ones
#[utoipa::path(get, path = "/topics", params(TopicQuery),
    responses((status = 200, description = "The topics", body = ResourceList<TopicData>)))]
pub(super) async fn v3_list_topics(cluster: Cluster, Query(query): Query<TopicQuery>) -> Reply {
    let entry = move |cluster: &Cluster, topic: &TopicSummary| query.describe(cluster, topic);
    cluster.list("KafkaTopicList", "/topics", listed(&cluster).await, entry).await
}

/// The topics that Kafka's admin client lists by default.
pub(super) async fn listed(cluster: &Cluster) -> Vec<TopicSummary> {
    let mut topics = topics::list(&cluster.session).await;
    topics.retain(|topic| !topic.is_internal);
    topics
}

/// Get a topic
#[utoipa::path(get, path = "/topics/{topic}", params(TopicQuery),
    responses((status = 200, description = "The topic", body = TopicData)))]
pub(super) async fn v3_get_topic(
    cluster: Cluster,
    Path(path): Path<TopicPath>,
    Query(query): Query<TopicQuery>,
) -> Reply {
    Ok(one(&query.describe(&cluster, &topics::summarize(&cluster.session, &path.topic)?)))
}

/// Create a topic
#[utoipa::path(post, path = "/topics", request_body = CreateTopicRequestData, responses(
    (status = 201, description = "The topic was created", body = TopicData),
    (status = 200, description = "With `validate_only`: the topic could be created", body = TopicData),
))]
pub(super) async fn v3_create_topic(
    cluster: Cluster,
    Body(request): Body<CreateTopicRequestData>,
) -> Reply {
    let mode = mode(request.validate_only == Some(true));
    let mut spec = TopicSpec::with_defaults(&request.topic_name);
    for (partition, replicas) in request.replicas_assignments.into_iter().flatten() {
        let replicas = replicas.into_iter().map(BrokerId::new).collect();
        spec.assignments.push(Assignment { partition: PartitionIndex::new(partition), replicas });
    }
    if spec.assignments.is_empty() {
        spec.partitions = request.partitions_count.unwrap_or(-1);
        spec.replication_factor = request.replication_factor.unwrap_or(-1);
    }
    let configs = request.configs.into_iter().flatten();
    spec.configs.extend(configs.map(|config| (config.name, config.value.map(|value| value.0))));
    let data = TopicData::of(&cluster, &topics::create(&cluster.session, spec, mode).await?);
    let status = if mode == Mode::Apply { StatusCode::CREATED } else { StatusCode::OK };
    Ok((status, data.resource.location(), one(&data)).into_response())
}

/// Increase the number of partitions of a topic
#[utoipa::path(patch, path = "/topics/{topic}", request_body = UpdatePartitionCountRequestData,
    responses((status = 200, description = "The topic afterwards", body = TopicData)))]
pub(super) async fn v3_add_partitions(
    cluster: Cluster,
    Path(path): Path<TopicPath>,
    Body(request): Body<UpdatePartitionCountRequestData>,
) -> Reply {
    topics::add_partitions(&cluster.session, &path.topic, request.partitions_count).await?;
    Ok(one(&TopicData::of(&cluster, &topics::summarize(&cluster.session, &path.topic)?)))
}

/// Delete a topic
#[utoipa::path(delete, path = "/topics/{topic}",
    responses((status = 204, description = "The topic was deleted")))]
pub(super) async fn v3_delete_topic(
    cluster: Cluster,
    Path(path): Path<TopicPath>,
) -> Result<StatusCode, Failure> {
    topics::delete(&cluster.session, &path.topic).await?;
    Ok(StatusCode::NO_CONTENT)
}

impl TopicQuery {
    fn describe(&self, cluster: &Cluster, topic: &TopicSummary) -> TopicData {
        let mut data = TopicData::of(cluster, topic);
        if self.include_authorized_operations == Some(true) {
            let bits = cluster.session.authorized_operations(acl::Resource::topic(&topic.name));
            data.authorized_operations = operation_names(bits);
        }
        data
    }
}

impl TopicData {
    fn of(cluster: &Cluster, topic: &TopicSummary) -> Self {
        let name = &topic.name;
        let path = format!("/topics/{name}");
        Self {
            resource: cluster.resource("KafkaTopic", &path, format_args!("/topic={name}")),
            topic_name: name.clone(),
            is_internal: topic.is_internal,
            replication_factor: topic.replication_factor,
            partitions_count: topic.partitions,
            partitions: cluster.link(format_args!("{path}/partitions")),
            configs: cluster.link(format_args!("{path}/configs")),
            partition_reassignments: cluster.link(format_args!("{path}/partitions/-/reassignment")),
            authorized_operations: Vec::new(),
        }
    }
}
