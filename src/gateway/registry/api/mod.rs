//! The REST API of Confluent's schema registry, as of its release 8.3. Where the error codes of
//! 7.9 differ, it has those.
//!
//! Every route also exists below `/contexts/{context}`, where the names in its path are in that
//! context unless they have their own.

mod compatibility;
mod config;
mod contexts;
mod listing;
mod mode;
mod schemas;
mod shapes;
mod subjects;
mod summaries;

use std::sync::Arc;

use axum::Extension;
use axum::extract::{FromRequestParts, Request};
use axum::http::request::Parts;
use axum::http::{HeaderValue, header};
use axum::middleware::{Next, from_fn};
use axum::response::Response;
use axum::routing::{any, get};
use highwater_broker::session::Session;
use highwater_gateway_service::compute;
use highwater_gateway_service::error::ApiError;
use highwater_gateway_service::http::description::{describe, with_media_types};
use highwater_gateway_service::http::extract::{self, Path, negotiate};
use highwater_gateway_service::http::{Routes, reply};
use highwater_log::RecordPart;
use serde::Deserialize;
use utoipa::IntoParams;
use utoipa_axum::router::OpenApiRouter;
use utoipa_axum::routes;

use self::shapes::V1;
use super::store::Registry;
use super::{errors, rights};
use crate::queries::View;
use crate::store::names::{self, DEFAULT_CONTEXT};

/// The registry, and the session of the request.
#[derive(Clone)]
struct Access {
    registry: Arc<Registry>,
    session: Session,
}

pub fn routes(registry: &Arc<Registry>) -> Routes {
    // The description lists each route once.
    let (in_context, _) = routes_of_context().split_for_parts();
    let confluent = routes_of_context()
        .routes(routes!(contexts::list_contexts))
        .routes(routes!(contexts::delete_context))
        .routes(routes!(contexts::get_registry_id))
        .routes(routes!(contexts::get_registry_version))
        .nest("/contexts/{context}", in_context.into())
        .route_layer(from_fn(with_media_type))
        .with_state(Arc::clone(registry));
    let own = OpenApiRouter::new()
        .routes(routes!(summaries::list_subject_summaries))
        .with_state(Arc::clone(registry));
    with_media_types(describe(confluent, "registry"), V1, V1).merge(describe(own, "admin"))
}

fn routes_of_context() -> OpenApiRouter<Arc<Registry>> {
    let refuse_tags = any(async || errors::unsupported("tags"));
    OpenApiRouter::new()
        .routes(routes!(schemas::list_schemas))
        .routes(routes!(schemas::list_schema_types))
        .routes(routes!(schemas::get_schema))
        .routes(routes!(schemas::get_schema_text))
        .routes(routes!(schemas::list_subjects_of_schema))
        .routes(routes!(schemas::list_versions_of_schema))
        .routes(routes!(schemas::get_schema_by_guid))
        .routes(routes!(schemas::list_ids_of_guid))
        .routes(routes!(subjects::list_subjects))
        .routes(routes!(subjects::look_up_schema, subjects::delete_subject))
        .routes(routes!(subjects::list_subject_versions, subjects::register_schema))
        .routes(routes!(subjects::get_subject_version, subjects::delete_subject_version))
        .routes(routes!(subjects::get_subject_version_text))
        .routes(routes!(subjects::list_referrers))
        .routes(routes!(subjects::find_by_metadata))
        .routes(routes!(compatibility::check_against_subject))
        .routes(routes!(compatibility::check_against_version))
        .merge(config::routes())
        .merge(mode::routes())
        .route("/subjects/{subject}/versions/{version}/tags", refuse_tags)
        .route("/associations/resources/{namespace}/{name}", get(refuse_associations))
}

/// Gives every response, including errors, the type that the client accepts.
async fn with_media_type(
    Extension(session): Extension<Session>,
    mut request: Request,
    next: Next,
) -> Response {
    let offers = [V1, "application/vnd.schemaregistry+json", reply::JSON];
    let media_type = match negotiate(request.headers(), &offers) {
        Ok(media_type) => media_type,
        Err(error) => return reply::refuse(request, error, session.clock()),
    };
    // Some clients send their JSON with this type. A browser sends it only after a preflight.
    if extract::media_type(request.headers()) == "application/octet-stream" {
        request.headers_mut().insert(header::CONTENT_TYPE, HeaderValue::from_static(reply::JSON));
    }
    let mut response = next.run(request).await;
    response.headers_mut().insert(header::CONTENT_TYPE, HeaderValue::from_static(media_type));
    response
}

impl Access {
    async fn query<T>(
        &self,
        query: impl FnOnce(View<'_>) -> Result<T, ApiError>,
    ) -> Result<T, ApiError> {
        self.registry.query(&self.session, query).await
    }

    /// Runs a query that may visit every subject.
    async fn scan<T: Send + 'static>(
        &self,
        scan: impl FnOnce(View<'_>) -> T + Send + 'static,
    ) -> Result<T, ApiError> {
        self.registry.catch_up().await?;
        let Self { registry, session } = self.clone();
        let bytes = registry.state().bytes();
        Ok(compute(bytes, move || scan(View { state: &registry.state(), session: &session })).await)
    }
}

impl FromRequestParts<Arc<Registry>> for Access {
    type Rejection = ApiError;

    async fn from_request_parts(
        parts: &mut Parts,
        state: &Arc<Registry>,
    ) -> Result<Self, ApiError> {
        Ok(Self {
            registry: Arc::clone(state),
            session: extract::from_middleware(&parts.extensions)?,
        })
    }
}

#[derive(Debug, Deserialize)]
struct ResourcePath {
    name: String,
}

/// Associations are not supported. Serializers take 404 to mean that a topic has none, and then use
/// another subject.
async fn refuse_associations(
    access: Access,
    Path(ResourcePath { name }): Path<ResourcePath>,
) -> ApiError {
    let is_stored = access.query(|view| Ok(view.state.has_association(&name)));
    match is_stored.await {
        Ok(true) if rights::may_read(&access.session, &RecordPart::Value.subject_of(&name)) => {
            errors::unsupported(&format!("associations, and _schemas has one for '{name}'"))
        }
        Ok(_) => ApiError::new(404, format_args!("'{name}' has no association")),
        Err(error) => error,
    }
}

#[derive(Debug, Deserialize)]
struct ContextPath {
    context: Option<String>,
}

#[derive(Debug, Deserialize)]
struct IdPath {
    context: Option<String>,
    id: i32,
}

#[derive(Debug, Deserialize)]
struct GuidPath {
    context: Option<String>,
    guid: String,
}

/// The parameters that a route lacks are `None`.
#[derive(Debug, Deserialize)]
struct SubjectPath {
    context: Option<String>,
    subject: Option<String>,
    version: Option<String>,
}

#[derive(IntoParams)]
#[into_params(parameter_in = Path)]
#[expect(dead_code, reason = "it only describes the parameters that `SubjectPath` reads")]
struct VersionPath {
    subject: String,
    /// A number, or `latest` or -1
    version: String,
}

impl ContextPath {
    /// Returns `None` outside of `/contexts`.
    fn context(&self) -> Result<Option<String>, ApiError> {
        self.context.as_deref().map(parse_context).transpose()
    }
}

impl GuidPath {
    fn context(&self) -> Result<String, ApiError> {
        scope(self.context.as_deref(), None)
    }
}

impl IdPath {
    fn scope(&self, name: Option<&str>) -> Result<String, ApiError> {
        scope(self.context.as_deref(), name)
    }
}

impl SubjectPath {
    /// Returns `None` outside of `/contexts`.
    fn context(&self) -> Result<Option<String>, ApiError> {
        self.context.as_deref().map(parse_context).transpose()
    }

    /// The owner of a config or a mode: the subject, or without one the context.
    fn scope(&self) -> Result<String, ApiError> {
        scope(self.context.as_deref(), self.subject.as_deref())
    }

    /// Follows an alias.
    async fn subject(&self, access: &Access) -> Result<String, ApiError> {
        access.registry.subject(&access.session, &self.scope()?).await
    }

    /// Returns `None` for the latest version.
    fn version(&self) -> Result<Option<i32>, ApiError> {
        let text = self.version.as_deref().unwrap_or_default();
        match text.parse() {
            _ if text.eq_ignore_ascii_case("latest") => Ok(None),
            Ok(-1) => Ok(None),
            Ok(version @ 1..) => Ok(Some(version)),
            _ => Err(errors::invalid_version(text)),
        }
    }
}

fn scope(context: Option<&str>, name: Option<&str>) -> Result<String, ApiError> {
    let context = context.map(parse_context).transpose()?;
    Ok(names::qualify(context.as_deref().unwrap_or(DEFAULT_CONTEXT), name.unwrap_or_default()))
}

fn parse_context(name: &str) -> Result<String, ApiError> {
    let invalid =
        || ApiError::new(400, format_args!("Context name '{name}' cannot contain a colon"));
    names::parse_context(name).ok_or_else(invalid)
}
