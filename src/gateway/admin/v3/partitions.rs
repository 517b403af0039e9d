//! Partitions, their offsets and their replicas. A reassignment is never in progress.

use highwater_broker::OffsetQuery;
use highwater_gateway_rest::v3::resource::{Cluster, Relationship, Resource, ResourceList, one};
use highwater_gateway_rest::v3::{BrokerPath, Failure, PartitionPath, Reply, TopicPath, not_found};
use highwater_gateway_service::admin::offsets;
use highwater_gateway_service::admin::topics::{self, PartitionDescription};
use highwater_gateway_service::error::ApiError;
use highwater_gateway_service::http::Routes;
use highwater_gateway_service::http::extract::{Path, Query};
use serde::{Deserialize, Serialize};
use utoipa::{IntoParams, ToSchema};
use utoipa_axum::routes;

use super::find_broker;

pub(super) fn routes() -> Routes {
    Routes::new()
        .routes(routes!(v3_list_partitions))
        .routes(routes!(v3_get_partition))
        .routes(routes!(v3_get_partition_offsets))
        .routes(routes!(v3_list_replicas))
        .routes(routes!(v3_get_replica))
        .routes(routes!(v3_list_broker_replicas))
        .routes(routes!(v3_list_reassignments))
        .routes(routes!(v3_list_topic_reassignments))
        .routes(routes!(v3_get_reassignment))
}

#[derive(Debug, Serialize, ToSchema)]
struct PartitionData {
    #[serde(flatten)]
    resource: Resource,
    topic_name: String,
    partition_id: i32,
    /// Absent while the partition is offline.
    #[serde(skip_serializing_if = "Option::is_none")]
    leader: Option<Relationship>,
    replicas: Relationship,
    reassignment: Relationship,
}

#[derive(Debug, Serialize, ToSchema)]
struct PartitionWithOffsetsData {
    #[serde(flatten)]
    resource: Resource,
    topic_name: String,
    partition_id: i32,
    earliest_offset: i64,
    latest_offset: i64,
}

#[derive(Debug, Serialize, ToSchema)]
struct ReplicaData {
    #[serde(flatten)]
    resource: Resource,
    topic_name: String,
    partition_id: i32,
    broker_id: i32,
    is_leader: bool,
    is_in_sync: bool,
    broker: Relationship,
}

#[derive(Debug, Deserialize, IntoParams)]
#[into_params(parameter_in = Query)]
struct OffsetsQuery {
    #[param(inline)]
    offset_type: Option<OffsetType>,
}

#[derive(Debug, Deserialize, ToSchema)]
#[serde(rename_all = "snake_case")]
enum OffsetType {
    EarliestAndLatest,
}

/// List the partitions of a topic
#[utoipa::path(get, path = "/topics/{topic}/partitions",
    responses((status = 200, description = "The partitions", body = ResourceList<PartitionData>)))]
async fn v3_list_partitions(cluster: Cluster, Path(path): Path<TopicPath>) -> Reply {
    let partitions = topics::describe(&cluster.session, &path.topic)?.partitions;
    let url = format!("/topics/{}/partitions", path.topic);
    let entry =
        move |cluster: &Cluster, partition: &_| PartitionData::of(cluster, &path.topic, partition);
    cluster.list("KafkaPartitionList", &url, partitions, entry).await
}

/// Get a partition
#[utoipa::path(get, path = "/topics/{topic}/partitions/{partition}",
    responses((status = 200, description = "The partition", body = PartitionData)))]
async fn v3_get_partition(cluster: Cluster, Path(path): Path<PartitionPath>) -> Reply {
    Ok(one(&PartitionData::of(&cluster, &path.topic, &find(&cluster, &path)?)))
}

/// Get the log start offset and the high watermark of a partition
#[utoipa::path(get, path = "/topics/{topic}/partitions/{partition}/offset", params(OffsetsQuery),
    responses((status = 200, description = "The offsets", body = PartitionWithOffsetsData)))]
async fn v3_get_partition_offsets(
    cluster: Cluster,
    Path(path): Path<PartitionPath>,
    Query(query): Query<OffsetsQuery>,
) -> Reply {
    let (None | Some(OffsetType::EarliestAndLatest)) = query.offset_type;
    let PartitionPath { topic, partition } = path;
    let partitions = [(topic.as_str(), partition)];
    let earliest = offsets::find(&cluster.session, &partitions, OffsetQuery::Earliest).await;
    let latest = offsets::find(&cluster.session, &partitions, OffsetQuery::Latest).await;
    let [earliest, latest] = [earliest, latest].map(|mut found| found.remove(0));
    let (url, name) = locate(&topic, partition);
    let name = format!("{name}/offset_type=earliest_and_latest");
    Ok(one(&PartitionWithOffsetsData {
        resource: cluster.resource("KafkaPartitionWithOffsets", url + "/offset", name),
        topic_name: topic,
        partition_id: partition,
        earliest_offset: earliest?.unwrap_or_default(),
        latest_offset: latest?.unwrap_or_default(),
    }))
}

/// List the replicas of a partition
#[utoipa::path(get, path = "/topics/{topic}/partitions/{partition}/replicas",
    responses((status = 200, description = "The replicas", body = ResourceList<ReplicaData>)))]
async fn v3_list_replicas(cluster: Cluster, Path(path): Path<PartitionPath>) -> Reply {
    let partition = find(&cluster, &path)?;
    let url = locate(&path.topic, path.partition).0;
    let replicas = partition.replicas.clone();
    let entry =
        move |cluster: &Cluster, id: &i32| ReplicaData::of(cluster, &path.topic, &partition, *id);
    cluster.list("KafkaReplicaList", &(url + "/replicas"), replicas, entry).await
}

/// Get a replica
#[utoipa::path(get, path = "/topics/{topic}/partitions/{partition}/replicas/{broker_id}",
    responses((status = 200, description = "The replica", body = ReplicaData)))]
async fn v3_get_replica(
    cluster: Cluster,
    Path(path): Path<PartitionPath>,
    Path(broker): Path<BrokerPath>,
) -> Reply {
    let partition = find(&cluster, &path)?;
    let id = broker.broker_id;
    if !partition.replicas.contains(&id) {
        return Err(not_found(format_args!("Replica {id}")));
    }
    Ok(one(&ReplicaData::of(&cluster, &path.topic, &partition, id)))
}

/// List the replicas on a broker, without those of internal topics
#[utoipa::path(get, path = "/brokers/{broker_id}/partition-replicas",
    responses((status = 200, description = "The replicas", body = ResourceList<ReplicaData>)))]
async fn v3_list_broker_replicas(cluster: Cluster, Path(path): Path<BrokerPath>) -> Reply {
    let id = find_broker(&cluster, path.broker_id)?.id;
    let entries = move |cluster: &Cluster, topic: &topics::TopicSummary| {
        // The topic may have been deleted since it was listed.
        let described = topics::describe(&cluster.session, &topic.name);
        let partitions = described.iter().flat_map(|topic| &topic.partitions);
        let hosted = partitions.filter(|partition| partition.replicas.contains(&id));
        hosted.map(|partition| ReplicaData::of(cluster, &topic.name, partition, id)).collect()
    };
    let url = format!("/brokers/{id}/partition-replicas");
    let listed = super::topics::listed(&cluster).await;
    cluster.flat_list("KafkaReplicaList", &url, listed, entries).await
}

/// List the reassignments in progress
#[utoipa::path(get, path = "/topics/-/partitions/-/reassignment",
    responses((status = 200, description = "An empty list", body = ResourceList<Resource>)))]
async fn v3_list_reassignments(cluster: Cluster) -> Reply {
    no_reassignments(&cluster, "-").await
}

/// List the reassignments in progress of a topic
#[utoipa::path(get, path = "/topics/{topic}/partitions/-/reassignment",
    responses((status = 200, description = "An empty list", body = ResourceList<Resource>)))]
async fn v3_list_topic_reassignments(cluster: Cluster, Path(path): Path<TopicPath>) -> Reply {
    no_reassignments(&cluster, &topics::summarize(&cluster.session, &path.topic)?.name).await
}

/// Get the reassignment in progress of a partition
#[utoipa::path(get, path = "/topics/{topic}/partitions/{partition}/reassignment",
    responses((status = 404, description = "There is none", body = ApiError)))]
async fn v3_get_reassignment(cluster: Cluster, Path(path): Path<PartitionPath>) -> Reply {
    find(&cluster, &path)?;
    Err(not_found(format_args!("A reassignment of {}-{}", path.topic, path.partition)))
}

async fn no_reassignments(cluster: &Cluster, topic: &str) -> Reply {
    let url = format!("/topics/{topic}/partitions/-/reassignment");
    cluster.list("KafkaReassignmentList", &url, Vec::new(), |_, (): &()| ()).await
}

fn find(cluster: &Cluster, path: &PartitionPath) -> Result<PartitionDescription, Failure> {
    Ok(topics::describe_partition(&cluster.session, &path.topic, path.partition)?)
}

/// The path and the resource name of a partition.
pub(super) fn locate(topic: &str, partition: i32) -> (String, String) {
    (
        format!("/topics/{topic}/partitions/{partition}"),
        format!("/topic={topic}/partition={partition}"),
    )
}

impl PartitionData {
    fn of(cluster: &Cluster, topic: &str, partition: &PartitionDescription) -> Self {
        let (path, name) = locate(topic, partition.partition);
        Self {
            resource: cluster.resource("KafkaPartition", &path, name),
            topic_name: topic.to_owned(),
            partition_id: partition.partition,
            leader: partition.leader.map(|id| cluster.link(format_args!("{path}/replicas/{id}"))),
            replicas: cluster.link(format_args!("{path}/replicas")),
            reassignment: cluster.link(format_args!("{path}/reassignment")),
        }
    }
}

impl ReplicaData {
    fn of(cluster: &Cluster, topic: &str, partition: &PartitionDescription, id: i32) -> Self {
        let (path, name) = locate(topic, partition.partition);
        let path = format!("{path}/replicas/{id}");
        let name = format!("{name}/replica={id}");
        Self {
            resource: cluster.resource("KafkaReplica", path, name),
            topic_name: topic.to_owned(),
            partition_id: partition.partition,
            broker_id: id,
            is_leader: partition.leader == Some(id),
            is_in_sync: partition.isr.contains(&id),
            broker: cluster.link(format_args!("/brokers/{id}")),
        }
    }
}
