//! The administrative routes of Confluent's REST API v3, after
//! `api/v3/openapi.yaml` of kafka-rest.
//!
//! This file has those of the cluster and its brokers.

mod acls;
mod configs;
mod groups;
mod partitions;
mod topics;

use axum::response::Response;
use highwater_gateway_rest::v3::resource::{Cluster, Relationship, Resource, ResourceList, one};
use highwater_gateway_rest::v3::{BrokerPath, Failure, Reply};
use highwater_gateway_service::admin::configs::unknown_broker;
use highwater_gateway_service::admin::{BrokerNode, describe_cluster};
use highwater_gateway_service::http::Routes;
use highwater_gateway_service::http::description::complete_description;
use highwater_gateway_service::http::extract::Path;
use serde::Serialize;
use utoipa::ToSchema;
use utoipa_axum::routes;

use crate::limit_reads;

pub(super) fn routes() -> Routes {
    let of_cluster = Routes::new()
        .routes(routes!(v3_list_brokers))
        .routes(routes!(v3_get_broker))
        .routes(routes!(topics::v3_list_topics, topics::v3_create_topic))
        .routes(routes!(topics::v3_get_topic, topics::v3_add_partitions, topics::v3_delete_topic))
        .routes(routes!(acls::v3_search_acls, acls::v3_create_acl, acls::v3_delete_acls))
        .routes(routes!(acls::v3_create_acls))
        .merge(configs::routes())
        .merge(partitions::routes())
        .merge(groups::routes());
    let routes = Routes::new()
        .routes(routes!(v3_list_clusters))
        .routes(routes!(v3_get_cluster))
        .nest("/v3/clusters/{cluster_id}", of_cluster);
    complete_description(limit_reads(routes), "v3")
}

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
async fn v3_list_clusters(cluster: Cluster) -> Response {
    cluster.list_self(ClusterData::of)
}

/// Get a cluster
#[utoipa::path(get, path = "/v3/clusters/{cluster_id}",
    responses((status = 200, description = "The cluster", body = ClusterData)))]
async fn v3_get_cluster(cluster: Cluster) -> Response {
    one(&ClusterData::of(&cluster))
}

/// List brokers
#[utoipa::path(get, path = "/brokers",
    responses((status = 200, description = "The brokers", body = ResourceList<BrokerData>)))]
async fn v3_list_brokers(cluster: Cluster) -> Reply {
    let brokers = describe_cluster(&cluster.session).brokers;
    cluster.list("KafkaBrokerList", "/brokers", brokers, BrokerData::of).await
}

/// Get a broker
#[utoipa::path(get, path = "/brokers/{broker_id}",
    responses((status = 200, description = "The broker", body = BrokerData)))]
async fn v3_get_broker(cluster: Cluster, Path(path): Path<BrokerPath>) -> Reply {
    Ok(one(&BrokerData::of(&cluster, &find_broker(&cluster, path.broker_id)?)))
}

fn find_broker(cluster: &Cluster, id: i32) -> Result<BrokerNode, Failure> {
    let mut brokers = describe_cluster(&cluster.session).brokers.into_iter();
    Ok(brokers.find(|broker| broker.id == id).ok_or_else(|| unknown_broker(id))?)
}

impl ClusterData {
    fn of(cluster: &Cluster) -> Self {
        let controller = describe_cluster(&cluster.session).controller;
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
