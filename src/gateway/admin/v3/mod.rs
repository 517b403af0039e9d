//! The administrative routes of Confluent's REST API v3, after
//! `api/v3/openapi.yaml` of kafka-rest.

mod acls;
mod clusters;
mod configs;
mod consumers;
mod groups;
mod partitions;
mod topics;

use highwater_gateway_service::http::Routes;
use highwater_gateway_service::http::description::complete_description;
use utoipa_axum::routes;

use crate::limit_reads;

pub(super) fn routes() -> Routes {
    let of_cluster = Routes::new()
        .routes(routes!(clusters::v3_list_brokers))
        .routes(routes!(clusters::v3_get_broker))
        .routes(routes!(topics::v3_list_topics, topics::v3_create_topic))
        .routes(routes!(topics::v3_get_topic, topics::v3_add_partitions, topics::v3_delete_topic))
        .routes(routes!(acls::v3_search_acls, acls::v3_create_acl, acls::v3_delete_acls))
        .routes(routes!(acls::v3_create_acls))
        .merge(configs::routes())
        .merge(partitions::routes())
        .merge(groups::routes())
        .merge(consumers::routes());
    let routes = Routes::new()
        .routes(routes!(clusters::v3_list_clusters))
        .routes(routes!(clusters::v3_get_cluster))
        .nest("/v3/clusters/{cluster_id}", of_cluster);
    complete_description(limit_reads(routes), "v3")
}
