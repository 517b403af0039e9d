//! Producing with Confluent's REST API v3, and what its administrative routes share with that.

mod produce;
pub mod request;
pub mod resource;

use std::sync::Arc;

use highwater_gateway_registry::Registry;
use highwater_gateway_service::http::description::complete_description;
use highwater_gateway_service::http::{Context, Routes};

pub fn routes(context: &Arc<Context>, registry: &Arc<Registry>) -> Routes {
    let of_cluster = produce::routes(context, registry);
    complete_description(Routes::new().nest("/v3/clusters/{cluster_id}", of_cluster), "v3")
}
