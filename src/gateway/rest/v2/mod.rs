//! Version 2 of the API of Confluent's REST proxy.

mod produce;

use utoipa_axum::routes;

use crate::gateway::http::Routes;

pub(in crate::gateway) fn routes() -> Routes {
    Routes::new().routes(routes!(produce::produce_to_topic))
}
