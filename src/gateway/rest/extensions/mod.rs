//! The routes for browsing records, which Confluent's REST proxy does not have.

mod browse;
mod produce;
mod read;
mod search;
mod tail;

use std::sync::Arc;

use highwater_gateway_registry::Registry;
use highwater_gateway_service::http::description::describe;
use highwater_gateway_service::http::{Context, Routes};
use highwater_gateway_service::streams::StreamLimit;
use utoipa_axum::router::OpenApiRouter;
use utoipa_axum::routes;

use self::browse::Browser;

pub fn routes(context: &Arc<Context>, registry: &Arc<Registry>) -> Routes {
    let searches = StreamLimit::new(context.layers(), "highwater.gateway.searches.max");
    let browser =
        Browser { context: Arc::clone(context), registry: Arc::clone(registry), searches };
    let browsing = OpenApiRouter::new()
        .routes(routes!(search::search_topic))
        .routes(routes!(tail::tail_topic))
        .routes(routes!(produce::produce_shown_record))
        .routes(routes!(produce::get_example_record))
        .with_state(Arc::new(browser));
    let reading =
        OpenApiRouter::new().routes(routes!(read::read_partition)).with_state(Arc::clone(context));
    describe(reading.merge(browsing), "reading")
}
