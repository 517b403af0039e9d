//! Version 2 of the API of Confluent's REST proxy, with the record headers, timestamps and text
//! format of Strimzi's bridge.

mod consumers;
mod format;
mod metadata;
mod produce;

use std::sync::Arc;

use highwater_gateway_registry::Registry;
use highwater_gateway_service::consumer::Consumers;
use highwater_gateway_service::http::description::{describe, with_media_types};
use highwater_gateway_service::http::{Context, Routes, reply};
use utoipa_axum::router::OpenApiRouter;
use utoipa_axum::routes;

use crate::records::V2;

pub fn routes(
    context: &Arc<Context>,
    consumers: &Arc<Consumers>,
    registry: &Arc<Registry>,
) -> Routes {
    let routes = OpenApiRouter::new()
        .routes(routes!(metadata::list_broker_ids))
        .routes(routes!(metadata::list_topic_names))
        .routes(routes!(metadata::get_topic_metadata, produce::produce_to_topic))
        .routes(routes!(metadata::list_partition_metadata))
        .routes(routes!(metadata::get_partition_metadata, produce::produce_to_partition))
        .routes(routes!(metadata::get_partition_offsets))
        .with_state(Arc::clone(registry))
        .merge(consumers::routes(context, consumers, registry));
    with_media_types(describe(routes, "v2"), V2, reply::JSON)
}
