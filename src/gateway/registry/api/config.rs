//! `/config`: the compatibility level and normalization, of the registry and of subjects.

use std::sync::Arc;

use axum::Extension;
use axum::extract::State;
use axum::response::Response;
use highwater_broker::session::Session;
use highwater_gateway_service::error::ApiError;
use highwater_gateway_service::http::extract::{Json, Path, Query};
use highwater_gateway_service::http::reply;
use highwater_security::acl::Operation;
use serde::{Deserialize, Serialize};
use serde_json::{Map, Value};
use utoipa::ToSchema;
use utoipa_axum::router::OpenApiRouter;
use utoipa_axum::routes;

use super::shapes::{DefaultQuery, V1, has_effect, parse_name};
use crate::queries::{new_subject_name, subject_name};
use crate::store::Registry;
use crate::store::model::{CompatibilityLevel, Config, GLOBAL};
use crate::{changes, errors, rights};

/// Settings that are missing keep their values.
#[derive(Debug, Serialize, Deserialize, ToSchema)]
struct RegistryConfigUpdate {
    #[serde(alias = "compatibilityLevel", skip_serializing_if = "Option::is_none")]
    #[schema(value_type = Option<CompatibilityLevel>)]
    compatibility: Option<String>,
    /// Treat every request as if it had `normalize=true`.
    #[serde(skip_serializing_if = "Option::is_none")]
    normalize: Option<bool>,
    #[serde(flatten, skip_serializing)]
    #[schema(ignore, value_type = Object)]
    others: Map<String, Value>,
}

pub(super) fn routes() -> OpenApiRouter<Arc<Registry>> {
    OpenApiRouter::new()
        .routes(routes!(get_global_config, set_global_config, delete_global_config))
        .routes(routes!(get_subject_config, set_subject_config, delete_subject_config))
}

/// Get the global config
#[utoipa::path(
    get,
    path = "/config",
    tag = "registry",
    responses(
        (status = 200, description = "The config", body = Config, content_type = V1),
        (status = "default", description = "An error", body = ApiError, content_type = V1),
    ),
)]
async fn get_global_config(
    Extension(session): Extension<Session>,
    State(registry): State<Arc<Registry>>,
) -> Result<Response, ApiError> {
    get_config(&registry, &session, GLOBAL.into(), DefaultQuery::GLOBAL).await
}

/// Get the config of a subject
#[utoipa::path(
    get,
    path = "/config/{subject}",
    tag = "registry",
    params(("subject" = String, Path), DefaultQuery),
    responses(
        (status = 200, description = "The config", body = Config, content_type = V1),
        (status = "default", description = "An error", body = ApiError, content_type = V1),
    ),
)]
async fn get_subject_config(
    Extension(session): Extension<Session>,
    State(registry): State<Arc<Registry>>,
    Path(subject): Path<String>,
    Query(query): Query<DefaultQuery>,
) -> Result<Response, ApiError> {
    get_config(&registry, &session, subject_name(&subject)?, query).await
}

/// Change the global config
#[utoipa::path(
    put,
    path = "/config",
    tag = "registry",
    request_body(content = RegistryConfigUpdate, content_type = V1),
    responses(
        (status = 200, description = "The request",
            body = RegistryConfigUpdate, content_type = V1),
        (status = "default", description = "An error", body = ApiError, content_type = V1),
    ),
)]
async fn set_global_config(
    Extension(session): Extension<Session>,
    State(registry): State<Arc<Registry>>,
    Json(request): Json<RegistryConfigUpdate>,
) -> Result<Response, ApiError> {
    set_config(&registry, &session, GLOBAL.into(), request).await
}

/// Change the config of a subject
#[utoipa::path(
    put,
    path = "/config/{subject}",
    tag = "registry",
    params(("subject" = String, Path)),
    request_body(content = RegistryConfigUpdate, content_type = V1),
    responses(
        (status = 200, description = "The request",
            body = RegistryConfigUpdate, content_type = V1),
        (status = "default", description = "An error", body = ApiError, content_type = V1),
    ),
)]
async fn set_subject_config(
    Extension(session): Extension<Session>,
    State(registry): State<Arc<Registry>>,
    Path(subject): Path<String>,
    Json(request): Json<RegistryConfigUpdate>,
) -> Result<Response, ApiError> {
    set_config(&registry, &session, new_subject_name(&subject)?, request).await
}

/// Delete the global config
#[utoipa::path(
    delete,
    path = "/config",
    tag = "registry",
    responses(
        (status = 200, description = "The previous config", body = Config, content_type = V1),
        (status = "default", description = "An error", body = ApiError, content_type = V1),
    ),
)]
async fn delete_global_config(
    Extension(session): Extension<Session>,
    State(registry): State<Arc<Registry>>,
) -> Result<Response, ApiError> {
    delete_config(&registry, &session, GLOBAL.into()).await
}

/// Delete the config of a subject
#[utoipa::path(
    delete,
    path = "/config/{subject}",
    tag = "registry",
    params(("subject" = String, Path)),
    responses(
        (status = 200, description = "The previous config", body = Config, content_type = V1),
        (status = "default", description = "An error", body = ApiError, content_type = V1),
    ),
)]
async fn delete_subject_config(
    Extension(session): Extension<Session>,
    State(registry): State<Arc<Registry>>,
    Path(subject): Path<String>,
) -> Result<Response, ApiError> {
    delete_config(&registry, &session, subject_name(&subject)?).await
}

async fn get_config(
    registry: &Arc<Registry>,
    session: &Session,
    subject: String,
    query: DefaultQuery,
) -> Result<Response, ApiError> {
    rights::authorize(session, Operation::Describe, &subject)?;
    let config = registry.query(session, |view| match view.state.config(&subject) {
        None if !query.falls_back() => Err(errors::no_config(&subject)),
        _ => Ok(view.state.effective_config(&subject)),
    });
    Ok(reply::json(V1, &config.await?))
}

async fn set_config(
    registry: &Arc<Registry>,
    session: &Session,
    subject: String,
    mut request: RegistryConfigUpdate,
) -> Result<Response, ApiError> {
    rights::authorize(session, Operation::AlterConfigs, &subject)?;
    let changes_behavior = |(name, value): &(&String, &Value)| match name.as_str() {
        "validateNewSchemas" => **value == Value::Bool(false),
        _ => has_effect(value),
    };
    if let Some((name, _)) = request.others.iter().find(changes_behavior) {
        return Err(errors::unsupported(&format!("the setting {name:?}")));
    }
    let parse = |name| parse_name(name).ok_or_else(errors::invalid_level);
    let level: Option<CompatibilityLevel> =
        request.compatibility.as_deref().map(parse).transpose()?;
    request.compatibility = level.map(|level| level.name().to_owned());
    let change = Config { level, normalize: request.normalize, ..Config::default() };
    let written = registry.write(session, move |registry| {
        if registry.state().config(&subject).is_none() {
            registry.check_capacity(subject.len())?;
        }
        changes::update_config(&registry.state(), subject, &change)
    });
    written.await.map(|()| reply::json(V1, &request))
}

async fn delete_config(
    registry: &Arc<Registry>,
    session: &Session,
    subject: String,
) -> Result<Response, ApiError> {
    rights::authorize(session, Operation::AlterConfigs, &subject)?;
    let old = registry
        .write(session, |registry| changes::delete_config(&registry.state(), subject))
        .await?;
    Ok(reply::json(V1, &old))
}
