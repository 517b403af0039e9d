//! The cluster and its brokers.

use axum::response::Response;
use highwater_gateway_rest::v3::request::{BrokerPath, Failure, Reply};
use highwater_gateway_rest::v3::resource::{Cluster, Relationship, Resource, ResourceList, one};
use highwater_gateway_service::admin::cluster::{self, BrokerNode};
use highwater_gateway_service::admin::configs::unknown_broker;
use highwater_gateway_service::http::extract::Path;
use serde::Serialize;
use utoipa::ToSchema;

#[derive(Debug, Serialize, ToSchema)]
struct ClusterData {
    #[serde(flatten)]
    resource: Resource,
    controller: Relationship,
    acls: Relationship,
    brokers: Relationship,
    broker_configs: Relationship,
    consumer_groups: Relationship,
    topics: Relationship,
    partition_reassignments: Relationship,
}

#[derive(Debug, Serialize, ToSchema)]
struct BrokerData {
    #[serde(flatten)]
    resource: Resource,
    broker_id: i32,
    host: String,
    port: u16,
    rack: Option<String>,
    configs: Relationship,
    partition_replicas: Relationship,
}

/// List clusters
#[utoipa::path(get, path = "/v3/clusters",
    responses((status = 200, description = "This cluster", body = ResourceList<ClusterData>)))]
pub(super) async fn v3_list_clusters(cluster: Cluster) -> Response {
    cluster.list_self(ClusterData::of)
}

/// Get a cluster
#[utoipa::path(get, path = "/v3/clusters/{cluster_id}",
    responses((status = 200, description = "The cluster", body = ClusterData)))]
pub(super) async fn v3_get_cluster(cluster: Cluster) -> Response {
    one(&ClusterData::of(&cluster))
}

/// List brokers
#[utoipa::path(get, path = "/brokers",
    responses((status = 200, description = "The brokers", body = ResourceList<BrokerData>)))]
pub(super) async fn v3_list_brokers(cluster: Cluster) -> Reply {
    let brokers = cluster::describe(&cluster.session).brokers;
    cluster.list("KafkaBrokerList", "/brokers", brokers, BrokerData::of).await
}

/// Get a broker
#[utoipa::path(get, path = "/brokers/{broker_id}",
    responses((status = 200, description = "The broker", body = BrokerData)))]
pub(super) async fn v3_get_broker(cluster: Cluster, Path(path): Path<BrokerPath>) -> Reply {
    Ok(one(&BrokerData::of(&cluster, &find_broker(&cluster, path.broker_id)?)))
}

pub(super) fn find_broker(cluster: &Cluster, id: i32) -> Result<BrokerNode, Failure> {
    let mut brokers = cluster::describe(&cluster.session).brokers.into_iter();
    Ok(brokers.find(|broker| broker.id == id).ok_or_else(|| unknown_broker(id))?)
}

impl ClusterData {
    fn of(cluster: &Cluster) -> Self {
        let controller = cluster::describe(&cluster.session).controller;
        Self {
            resource: cluster.resource("KafkaCluster", "", ""),
            controller: cluster.link(format_args!("/brokers/{controller}")),
            acls: cluster.link("/acls"),
            brokers: cluster.link("/brokers"),
            broker_configs: cluster.link("/broker-configs"),
            consumer_groups: cluster.link("/consumer-groups"),
            topics: cluster.link("/topics"),
            partition_reassignments: cluster.link("/topics/-/partitions/-/reassignment"),
        }
    }
}

impl BrokerData {
    fn of(cluster: &Cluster, broker: &BrokerNode) -> Self {
        let BrokerNode { id, host, port, rack } = broker.clone();
        let path = format!("/brokers/{id}");
        Self {
            resource: cluster.resource("KafkaBroker", &path, format_args!("/broker={id}")),
            broker_id: id,
            host,
            port,
            rack,
            configs: cluster.link(format_args!("{path}/configs")),
            partition_replicas: cluster.link(format_args!("{path}/partition-replicas")),
        }
    }
}
