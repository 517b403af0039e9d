//! The routes for metrics and health.

use std::sync::Arc;

use axum::extract::{Request, State};
use axum::http::{StatusCode, header};
use axum::middleware::{Next, from_fn_with_state, map_request};
use axum::response::{IntoResponse, Response};
use axum::routing::{MethodRouter, get};
use axum::{Extension, Router};
use bytes::Bytes;
use highwater_broker::off_thread;
use highwater_broker::session::{Caller, ListenerId, Session, SessionFactory};
use highwater_config::BrokerSettings;
use highwater_env::{Clock, Pool};
use highwater_observe::TextEncoder;

use super::connections::Peer;
use super::exposition::{self, CoordinatorStats, ScrapeState};
use super::hosts::{self, AllowedHosts};

/// The routes of `--http`, where nobody authenticates.
pub(crate) fn router(sessions: SessionFactory) -> Router {
    let routes = probes().route("/metrics", metrics_route(&**sessions.clock()));
    let settings = Arc::clone(sessions.settings());
    with_host_check(anonymously(routes, sessions), &settings)
}

/// Scrapers and probes may use any name for the broker, so only browsers are checked.
fn with_host_check(routes: Router, settings: &BrokerSettings) -> Router {
    routes.layer(from_fn_with_state(Arc::new(AllowedHosts::of(settings)), check_host))
}

async fn check_host(
    State(allowed): State<Arc<AllowedHosts>>,
    request: Request,
    next: Next,
) -> Response {
    if hosts::is_from_browser(request.headers()) && !allowed.allow(&request, &[]) {
        return (StatusCode::FORBIDDEN, hosts::refusal("this port") + "\n").into_response();
    }
    next.run(request).await
}

/// The probes have the Kubernetes paths and those used by other Kafka-compatible brokers and
/// bridges.
pub fn probes() -> Router {
    Router::new()
        .route("/healthz", get(healthy))
        .route("/healthy", get(healthy))
        .route("/readyz", get(ready))
        .route("/ready", get(ready))
        .route("/status/ready", get(ready))
        .route("/v1/status/ready", get(ready))
}

/// The routes of `--http` while a broker joins its cluster: it is alive, and not ready.
pub(crate) fn startup_router(settings: &BrokerSettings) -> Router {
    let alive = || get(async || probe_response(None));
    let reason = "this broker has not joined its cluster yet";
    let routes = Router::new()
        .route("/healthz", alive())
        .route("/healthy", alive())
        .fallback(async move || probe_response(Some(reason.to_owned())));
    with_host_check(routes, settings)
}

pub fn metrics_route(clock: &dyn Clock) -> MethodRouter {
    get(metrics).layer(Extension(Arc::new(ScrapeState::new(clock))))
}

/// Gives each request for `routes` an anonymous session.
pub fn anonymously(routes: Router, sessions: SessionFactory) -> Router {
    routes.route_layer(map_request(
        move |Extension(peer): Extension<Peer>, mut request: Request| {
            let session = sessions.open(Caller::anonymous(peer.address, ListenerId::Http));
            request.extensions_mut().insert(session);
            std::future::ready(request)
        },
    ))
}

async fn metrics(
    Extension(session): Extension<Session>,
    Extension(peer): Extension<Peer>,
    Extension(state): Extension<Arc<ScrapeState>>,
) -> Response {
    let Some(permit) = peer.begin_scrape().await else {
        return probe_response(Some("too many scrapes are in progress".to_owned())).into_response();
    };
    let content_type = [(header::CONTENT_TYPE, "text/plain; version=0.0.4; charset=utf-8")];
    let coordinator_stats = CoordinatorStats::collect(&session).await;
    // The text is large with many partitions and groups. The job owns the permit, because it cannot
    // be cancelled.
    let body = off_thread(move || {
        let mut text = String::with_capacity(16 * 1024);
        exposition::write(&mut TextEncoder::new(&mut text), &session, &state, &coordinator_stats);
        permit.into_body(text, session.memory_pool(Pool::Responses).empty_permit())
    })
    .await;
    (content_type, Bytes::from_owner(body)).into_response()
}

/// Liveness: the process is running and its log directories are writable.
async fn healthy(Extension(session): Extension<Session>) -> impl IntoResponse {
    probe_response(session.health().why_unhealthy())
}

/// Readiness: every partition is available and the broker is not shutting down. The body also lists
/// the warnings, such as a lack of space, and the notes, such as state that was rebuilt.
async fn ready(Extension(session): Extension<Session>) -> impl IntoResponse {
    let (status, mut body) = probe_response(session.health().why_not_ready());
    if let Some(notes) = session.health().notes_summary() {
        body.push_str(&notes);
        body.push('\n');
    }
    (status, body)
}

fn probe_response(failure: Option<String>) -> (StatusCode, String) {
    match failure {
        None => (StatusCode::OK, "ok\n".to_owned()),
        Some(reason) => (StatusCode::SERVICE_UNAVAILABLE, format!("{reason}\n")),
    }
}
