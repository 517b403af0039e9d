//! `/config`: the settings of contexts and subjects.

use std::sync::Arc;

use axum::response::Response;
use highwater_broker::session::Session;
use highwater_gateway_service::error::ApiError;
use highwater_gateway_service::http::extract::{Json, Path, Query};
use highwater_gateway_service::http::reply;
use highwater_security::acl::Operation;
use serde::Deserialize;
use utoipa::IntoParams;
use utoipa_axum::router::OpenApiRouter;
use utoipa_axum::routes;

use super::Access;
use super::config_update::RegistryConfigUpdate;
use super::paths::SubjectPath;
use super::shapes::{DefaultQuery, Flag, ITEM_BYTES, V1, is_set};
use crate::changes::{self, Alias};
use crate::queries::check_new_name;
use crate::store::Registry;
use crate::store::settings::Config;
use crate::{errors, rights};

#[derive(Debug, Deserialize, IntoParams)]
#[into_params(parameter_in = Query)]
#[serde(rename_all = "camelCase")]
struct LevelQuery {
    /// Delete the compatibility level, and keep the other settings.
    #[param(value_type = Option<bool>)]
    level_only: Option<Flag>,
}

pub(super) fn routes() -> OpenApiRouter<Arc<Registry>> {
    OpenApiRouter::new()
        .routes(routes!(get_global_config, set_global_config, delete_global_config))
        .routes(routes!(get_subject_config, set_subject_config, delete_subject_config))
}

/// Get the global config
#[utoipa::path(get, path = "/config",
    responses((status = 200, description = "The config", body = Config)))]
async fn get_global_config(
    access: Access,
    path: Path<SubjectPath>,
    query: Query<DefaultQuery>,
) -> Result<Response, ApiError> {
    get_subject_config(access, path, query).await
}

/// Get the config of a subject
#[utoipa::path(get, path = "/config/{subject}", params(("subject" = String, Path), DefaultQuery),
    responses((status = 200, description = "The config", body = Config)))]
async fn get_subject_config(
    access: Access,
    Path(path): Path<SubjectPath>,
    Query(query): Query<DefaultQuery>,
) -> Result<Response, ApiError> {
    let subject = path.scope()?;
    rights::authorize(&access.session, Operation::Describe, &subject)?;
    let config = access.query(|view| match view.state.settings.configs.get(&subject) {
        None if !query.falls_back(&subject) => Err(errors::no_config(&subject)),
        _ => Ok(view.state.settings.effective_config(&subject)),
    });
    reply_with_config(&access.session, config.await?).await
}

/// Change the global config
#[utoipa::path(put, path = "/config", request_body = RegistryConfigUpdate,
    responses((status = 200, description = "The request", body = RegistryConfigUpdate)))]
async fn set_global_config(
    access: Access,
    path: Path<SubjectPath>,
    request: Json<RegistryConfigUpdate>,
) -> Result<Response, ApiError> {
    set_subject_config(access, path, request).await
}

/// Change the config of a subject
#[utoipa::path(put, path = "/config/{subject}", params(("subject" = String, Path)),
    request_body = RegistryConfigUpdate,
    responses((status = 200, description = "The request", body = RegistryConfigUpdate)))]
async fn set_subject_config(
    Access { registry, session }: Access,
    Path(path): Path<SubjectPath>,
    Json(request): Json<RegistryConfigUpdate>,
) -> Result<Response, ApiError> {
    let subject = path.scope()?;
    check_new_name(&subject)?;
    rights::authorize(&session, Operation::AlterConfigs, &subject)?;
    let written = registry.write(&session, move |registry| {
        let alias = if request.alias.is_some() { Alias::Named } else { Alias::Kept };
        let confirmation = if request.compatibility.is_some() {
            registry.state().confirmation_of_level(&subject)
        } else {
            None
        };
        let old = registry.state().settings.configs.get(&subject).cloned();
        let old_bytes = old.as_ref().map(Config::content_bytes);
        let (config, request) = request.apply_to(old.unwrap_or_default())?;
        config.alias.iter().try_for_each(|alias| check_new_name(alias))?;
        let bytes = config.content_bytes();
        if old_bytes.is_none_or(|old_bytes| old_bytes < bytes) {
            registry.check_capacity(subject.len() + bytes)?;
        }
        let (mut records, ()) = changes::set_config(&registry.state(), subject, config, alias)?;
        records.extend(confirmation);
        Ok((records, (request, bytes)))
    });
    let (request, bytes) = written.await?;
    reply::large_json(&session, V1, ITEM_BYTES + bytes, move || request).await
}

/// Delete the global config
#[utoipa::path(delete, path = "/config", params(LevelQuery),
    responses((status = 200, description = "The previous config", body = Config)))]
async fn delete_global_config(
    access: Access,
    path: Path<SubjectPath>,
    query: Query<LevelQuery>,
) -> Result<Response, ApiError> {
    delete_subject_config(access, path, query).await
}

/// Delete the config of a subject
#[utoipa::path(delete, path = "/config/{subject}", params(("subject" = String, Path), LevelQuery),
    responses((status = 200, description = "The previous config", body = Config)))]
async fn delete_subject_config(
    Access { registry, session }: Access,
    Path(path): Path<SubjectPath>,
    Query(query): Query<LevelQuery>,
) -> Result<Response, ApiError> {
    let subject = path.scope()?;
    rights::authorize(&session, Operation::AlterConfigs, &subject)?;
    let delete =
        if is_set(query.level_only) { changes::delete_level } else { changes::delete_config };
    let old = registry.write(&session, move |registry| delete(&registry.state(), subject)).await?;
    reply_with_config(&session, old).await
}

async fn reply_with_config(session: &Session, config: Config) -> Result<Response, ApiError> {
    reply::large_json(session, V1, ITEM_BYTES + config.content_bytes(), move || config).await
}
