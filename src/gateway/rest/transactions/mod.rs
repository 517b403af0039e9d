//! The routes for half messages.

mod bodies;
mod half_messages;

use std::sync::Arc;

use highwater_gateway_service::http::Routes;
use highwater_gateway_service::http::description::describe;
use highwater_gateway_service::transactions::Transactions;
use utoipa_axum::router::OpenApiRouter;
use utoipa_axum::routes;

pub fn routes(transactions: &Arc<Transactions>) -> Routes {
    let routes = OpenApiRouter::new()
        .routes(routes!(half_messages::begin_half_message))
        .routes(routes!(half_messages::get_half_message))
        .routes(routes!(half_messages::send_half_message))
        .routes(routes!(half_messages::commit_half_message))
        .routes(routes!(half_messages::roll_back_half_message))
        .with_state(Arc::clone(transactions));
    describe(routes, "transactions")
}
