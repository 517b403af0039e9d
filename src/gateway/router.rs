//! The routes of the gateway, and the middleware in front of them.

use std::future::ready;
use std::sync::{Arc, OnceLock};

use axum::extract::Request;
use axum::http::header;
use axum::middleware::{Next, from_fn, from_fn_with_state};
use axum::response::{IntoResponse, Response};
use axum::routing::{MethodRouter, get};
use axum::{Extension, Router};
use bytes::Bytes;
use highwater_broker::off_thread;
use highwater_broker::session::Session;
use highwater_gateway_admin as admin;
use highwater_gateway_grpc as grpc;
use highwater_gateway_registry as registry;
use highwater_gateway_registry::Registry;
use highwater_gateway_rest as rest;
use highwater_gateway_service::consumer::Consumers;
use highwater_gateway_service::error::ApiError;
use highwater_gateway_service::http::authentication::{Authenticator, authenticate};
use highwater_gateway_service::http::browsers::{self, Policy};
use highwater_gateway_service::http::{Connection, Context, Routes, reply, scope};
use highwater_gateway_service::transactions::Transactions;
use highwater_monitoring::routes;
use highwater_security::acl::{Operation, Resource};
use tokio::sync::Mutex as AsyncMutex;
use utoipa::openapi::security::{Http, HttpAuthScheme, SecurityRequirement, SecurityScheme};
use utoipa::openapi::{Info, OpenApi};

use super::console;
use super::forwarding::{forward_to_controller, forward_to_coordinator};
use super::known_parameters::{KnownParameters, refuse_unknown};
use super::telemetry::{self, Meter, measure};

/// What the APIs keep between requests, and their routes.
pub(crate) struct Services {
    context: Arc<Context>,
    transactions: Arc<Transactions>,
    registry: Arc<Registry>,
    consumers: Arc<Consumers>,
    metrics: MethodRouter,
    meter: Arc<Meter>,
    /// Built for the first connection, because that takes longer than the startup of a broker.
    router: OnceLock<Router>,
    /// Lets only one blocking thread wait for `router`.
    building: Arc<AsyncMutex<()>>,
}

impl Services {
    pub(crate) fn start(context: &Arc<Context>) -> Arc<Self> {
        let Context { sessions, stopping, tasks, .. } = &**context;
        Arc::new(Self {
            context: Arc::clone(context),
            transactions: Transactions::new(sessions, context.layers(), stopping, tasks),
            registry: Registry::start(context),
            consumers: Consumers::new(context.layers(), tasks, stopping),
            metrics: routes::metrics_route(&**sessions.clock()),
            meter: Meter::start(context),
            router: OnceLock::new(),
            building: Arc::default(),
        })
    }

    /// This broker must be the controller.
    pub(crate) fn resume_transactions(&self) {
        self.transactions.resume();
    }

    pub(crate) async fn router(self: &Arc<Self>) -> Router {
        if let Some(router) = self.router.get() {
            return router.clone();
        }
        let building = Arc::clone(&self.building).lock_owned().await;
        let this = Arc::clone(self);
        off_thread(move || {
            let _building = building;
            this.router.get_or_init(|| this.build_router()).clone()
        })
        .await
    }

    /// A request passes the layers from the last to the first.
    fn build_router(&self) -> Router {
        let context = &self.context;
        let (apis, description) = self.apis().split_for_parts();
        let parameters = Arc::new(KnownParameters::of(&description));
        let description = ([(header::CONTENT_TYPE, reply::JSON)], describe(description));
        let guard = from_fn_with_state(Policy::new(context), browsers::guard);
        let authenticated = apis
            .route_layer(from_fn_with_state(parameters, refuse_unknown))
            .route("/openapi.json", get(move || ready(description.clone())))
            .route("/metrics", self.metrics.clone().layer(from_fn(may_monitor)))
            .fallback(async || ApiError::new(404, "HTTP 404 Not Found"))
            .method_not_allowed_fallback(async || ApiError::new(405, "HTTP 405 Method Not Allowed"))
            .layer(from_fn_with_state(Arc::clone(context), scope::enter))
            .layer(from_fn(telemetry::trace))
            .layer(from_fn_with_state(Arc::clone(context), forward_to_coordinator))
            .layer(from_fn_with_state(Authenticator::new(context), authenticate))
            .layer(from_fn(forward_to_controller))
            .layer(guard.clone())
            .layer(from_fn_with_state(Arc::clone(&self.meter), measure));
        let probes =
            routes::probes().route_layer(from_fn(hide_causes)).merge(grpc::health_routes(context));
        let public = routes::anonymously(probes, context.sessions.clone());
        authenticated.merge(public.layer(guard))
    }

    /// Every request for these routes is authenticated.
    fn apis(&self) -> Routes {
        let Self { context, transactions, registry, consumers, .. } = self;
        let apis = [
            rest::v2::routes(context, consumers, registry),
            rest::v3::routes(context, registry),
            admin::routes(context, transactions),
            rest::extensions::routes(context, registry),
            console::routes(),
            rest::queues::routes(context, registry),
            rest::transactions::routes(transactions),
            registry::routes(registry),
            grpc::routes(context, consumers, transactions),
        ];
        apis.into_iter().fold(Routes::new(), Routes::merge)
    }
}

/// Metrics name every topic and group.
async fn may_monitor(
    Extension(session): Extension<Session>,
    request: Request,
    next: Next,
) -> Result<Response, ApiError> {
    session.authorize(Operation::Describe, Resource::CLUSTER)?;
    Ok(next.run(request).await)
}

/// A probe needs no login, but its causes and notes name topics and groups.
async fn hide_causes(
    Extension(Connection { session, .. }): Extension<Connection>,
    request: Request,
    next: Next,
) -> Response {
    let response = next.run(request).await;
    if session.sasl_listener().is_none() && session.allows(Operation::Describe, Resource::CLUSTER) {
        return response;
    }
    let body = match response.status().is_success() {
        true => "ok\n",
        false => "unavailable; /api/v1/overview names the cause\n",
    };
    (response.status(), body).into_response()
}

fn describe(mut api: OpenApi) -> Bytes {
    api.info = Info::new("Highwater", env!("CARGO_PKG_VERSION"));
    // Whether a login is needed depends on the configuration.
    let mut alternatives = vec![SecurityRequirement::default()];
    for (name, scheme) in [("basic", HttpAuthScheme::Basic), ("bearer", HttpAuthScheme::Bearer)] {
        let scheme = SecurityScheme::Http(Http::new(scheme));
        api.components.get_or_insert_default().add_security_scheme(name, scheme);
        alternatives.push(SecurityRequirement::new(name, Vec::<String>::new()));
    }
    api.security = Some(alternatives);
    api.to_json().expect("the description has only string keys").into()
}
