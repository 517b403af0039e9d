//! The routes for queues, dead letters and schedules.

mod dead_letters;
mod receive;
mod schedules;

use std::sync::Arc;

use axum::response::Response;
use highwater_broker::off_thread;
use highwater_broker::session::Session;
use highwater_gateway_registry::Registry;
use highwater_gateway_service::error::ApiError;
use highwater_gateway_service::http::description::complete_description;
use highwater_gateway_service::http::{Context, Routes, reply};
use serde::Serialize;
use utoipa_axum::router::OpenApiRouter;
use utoipa_axum::routes;

use super::renderer::ViewQuery;
use super::shown::{Presenter, View};

/// The state of all routes.
#[derive(Clone)]
struct Services {
    context: Arc<Context>,
    registry: Arc<Registry>,
}

pub fn routes(context: &Arc<Context>, registry: &Arc<Registry>) -> Routes {
    let services = Services { context: Arc::clone(context), registry: Arc::clone(registry) };
    let records = OpenApiRouter::new()
        .routes(routes!(receive::receive_from_queue))
        .routes(routes!(receive::acknowledge_in_queue))
        .routes(routes!(receive::close_queue_receiver))
        .routes(routes!(dead_letters::list_dead_letters))
        .routes(routes!(dead_letters::redrive_dead_letters))
        .routes(routes!(dead_letters::purge_dead_letters))
        .with_state(services.clone());
    let schedules = OpenApiRouter::new()
        .routes(routes!(schedules::list_schedule_topics))
        .routes(routes!(schedules::list_schedules, schedules::create_schedules))
        .routes(routes!(schedules::get_schedule_by_id, schedules::cancel_schedule_by_id))
        .routes(routes!(schedules::get_schedule_at, schedules::cancel_schedule_at))
        .with_state(services);
    complete_description(records, "queues").merge(complete_description(schedules, "schedules"))
}

impl Services {
    /// Responds with what `build` makes of some records of `topic`. It runs off the async threads.
    async fn show<T: Serialize + Send + 'static>(
        &self,
        session: &Session,
        topic: &str,
        query: ViewQuery,
        build: impl FnOnce(&mut Presenter) -> T + Send + 'static,
    ) -> Result<Response, ApiError> {
        let view = View::new(&self.registry, session, topic, query).await;
        reply::measured_json(session, off_thread(move || build(&mut Presenter::new(view))).await)
            .await
    }
}
