//! The administrative REST routes: Confluent's API v3, and under `/api/v1` what that lacks.
//!
//! Release builds barely optimize this crate, so a route for records belongs in `gateway/rest`.

#![deny(unsafe_code)]

mod access;
mod clients;
mod groups;
mod history;
mod overview;
mod queues;
mod topics;
mod transactions;
mod v3;

use std::sync::Arc;

use axum::extract::{Request, State};
use axum::http::Method;
use axum::middleware::{Next, from_fn_with_state};
use axum::response::Response;
use highwater_gateway_service::http::description::{complete_description, describe};
use highwater_gateway_service::http::{Context, Routes};
use highwater_gateway_service::transactions::Transactions;
use tokio::sync::Semaphore;
use utoipa_axum::router::OpenApiRouter;
use utoipa_axum::routes;

/// A read copies part of the broker's state before its response is charged to the memory budget.
const READS_MAX: usize = 4;

pub fn routes(context: &Arc<Context>, transactions: &Arc<Transactions>) -> Routes {
    v3::routes()
        .merge(broker_routes(context))
        .merge(queue_routes(context))
        .merge(transaction_routes(transactions))
}

fn broker_routes(context: &Arc<Context>) -> Routes {
    // These wait for other brokers, so they do not share their turns with the rest.
    let activity = OpenApiRouter::new()
        .routes(routes!(history::get_history))
        .routes(routes!(history::list_busiest))
        .routes(routes!(history::get_lag_history))
        .routes(routes!(clients::list_connections))
        .with_state(Arc::clone(context));
    let resources = Routes::new()
        .routes(routes!(topics::list_topic_usage))
        .routes(routes!(topics::get_topic_usage))
        .routes(routes!(topics::delete_topic_records))
        .routes(routes!(groups::list_group_lags))
        .routes(routes!(groups::get_group_details, groups::delete_group))
        .routes(routes!(groups::reset_group_offsets))
        .routes(routes!(groups::delete_group_offsets))
        .routes(routes!(clients::list_client_metrics))
        .routes(routes!(clients::get_client_metrics))
        .routes(routes!(access::list_acls))
        .routes(routes!(access::list_users))
        .routes(routes!(access::set_user_password, access::delete_user))
        .routes(routes!(access::list_quotas, access::alter_quotas));
    let started = overview::Started(context.sessions.clock().monotonic());
    let overview = OpenApiRouter::new().routes(routes!(overview::get_overview)).with_state(started);
    let all = limit_reads(resources).merge(limit_reads(activity)).merge(overview);
    complete_description(all, "admin")
}

fn queue_routes(context: &Arc<Context>) -> Routes {
    let queues = OpenApiRouter::new()
        .routes(routes!(queues::list_queues))
        .routes(routes!(queues::get_queue, queues::delete_queue))
        .routes(routes!(queues::get_queue_configs, queues::alter_queue_configs))
        .routes(routes!(queues::reset_queue_offsets))
        .with_state(Arc::clone(context));
    complete_description(limit_reads(queues), "queues")
}

fn transaction_routes(transactions: &Arc<Transactions>) -> Routes {
    let routes = OpenApiRouter::new()
        .routes(routes!(transactions::list_transactions))
        .routes(routes!(transactions::describe_transaction))
        .routes(routes!(transactions::abort_transaction))
        .with_state(Arc::clone(transactions));
    describe(routes, "transactions")
}

/// Makes GET requests for `routes` wait while `READS_MAX` of them are in progress.
fn limit_reads(routes: Routes) -> Routes {
    routes.route_layer(from_fn_with_state(Arc::new(Semaphore::new(READS_MAX)), take_turn))
}

async fn take_turn(State(turns): State<Arc<Semaphore>>, request: Request, next: Next) -> Response {
    let is_read = matches!(*request.method(), Method::GET | Method::HEAD);
    let _turn = if is_read { turns.acquire().await.ok() } else { None };
    next.run(request).await
}
