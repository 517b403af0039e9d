//! The administrative routes under `/api/v1`, which cover what Confluent's API lacks.

mod acls;
mod client_metrics;
mod connections;
pub(super) mod groups;
mod history;
mod overview;
mod quotas;
mod topics;
mod users;

use std::sync::Arc;

use highwater_gateway_service::http::{Context, Routes};
use utoipa_axum::router::OpenApiRouter;
use utoipa_axum::routes;

use super::conventions::{complete_description, limit_reads};

pub fn routes(context: &Arc<Context>) -> Routes {
    // These wait for other brokers, so they do not share their turns with the rest.
    let activity = OpenApiRouter::new()
        .routes(routes!(history::get_history))
        .routes(routes!(history::list_busiest))
        .routes(routes!(history::get_lag_history))
        .routes(routes!(connections::list_connections))
        .with_state(Arc::clone(context));
    let resources = Routes::new()
        .routes(routes!(topics::list_topic_usage))
        .routes(routes!(topics::get_topic_usage))
        .routes(routes!(topics::delete_topic_records))
        .routes(routes!(groups::list_group_lags))
        .routes(routes!(groups::get_group_details, groups::delete_group))
        .routes(routes!(groups::reset_group_offsets))
        .routes(routes!(groups::delete_group_offsets))
        .routes(routes!(client_metrics::list_client_metrics))
        .routes(routes!(client_metrics::get_client_metrics))
        .routes(routes!(acls::list_acls))
        .routes(routes!(users::list_users))
        .routes(routes!(users::set_user_password, users::delete_user))
        .routes(routes!(quotas::list_quotas, quotas::alter_quotas));
    let started = overview::Started(context.sessions.clock().monotonic());
    let overview = OpenApiRouter::new().routes(routes!(overview::get_overview)).with_state(started);
    let all = limit_reads(resources).merge(limit_reads(activity)).merge(overview);
    complete_description(all, "admin")
}
