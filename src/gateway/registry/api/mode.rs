//! `/mode`: whether the registry and its subjects accept new schemas, imports or nothing.

use std::sync::Arc;

use axum::response::Response;
use highwater_gateway_service::error::ApiError;
use highwater_gateway_service::http::extract::{Json, Path, Query};
use highwater_gateway_service::http::reply;
use highwater_security::acl::Operation;
use serde::{Deserialize, Serialize};
use utoipa::{IntoParams, ToSchema};
use utoipa_axum::router::OpenApiRouter;
use utoipa_axum::routes;

use super::shapes::{DefaultQuery, Flag, V1, is_set, parse_name};
use super::{Access, SubjectPath};
use crate::changes::{self, Existing};
use crate::queries::check_new_name;
use crate::store::Registry;
use crate::store::names::{self, DEFAULT_CONTEXT};
use crate::store::settings::Mode;
use crate::{errors, rights};

#[derive(Debug, Deserialize, ToSchema)]
struct ModeUpdate {
    #[schema(value_type = Mode)]
    mode: Option<String>,
}

#[derive(Debug, Serialize, ToSchema)]
struct ModeResponse {
    mode: Mode,
}

#[derive(Debug, Deserialize, IntoParams)]
#[into_params(parameter_in = Query)]
struct ForceQuery {
    /// Enter the mode `IMPORT` although there are schemas.
    #[param(value_type = Option<bool>)]
    force: Option<Flag>,
}

#[derive(Debug, Deserialize, IntoParams)]
#[into_params(parameter_in = Query)]
struct RecursiveQuery {
    /// For a context, also delete the modes of its subjects.
    #[param(value_type = Option<bool>)]
    recursive: Option<Flag>,
}

pub(super) fn routes() -> OpenApiRouter<Arc<Registry>> {
    OpenApiRouter::new()
        .routes(routes!(get_global_mode, set_global_mode, delete_global_mode))
        .routes(routes!(get_subject_mode, set_subject_mode, delete_subject_mode))
}

/// Get the global mode
#[utoipa::path(get, path = "/mode",
    responses((status = 200, description = "The mode", body = ModeResponse)))]
async fn get_global_mode(
    access: Access,
    path: Path<SubjectPath>,
    query: Query<DefaultQuery>,
) -> Result<Response, ApiError> {
    get_subject_mode(access, path, query).await
}

/// Get the mode of a subject
#[utoipa::path(get, path = "/mode/{subject}", params(("subject" = String, Path), DefaultQuery),
    responses((status = 200, description = "The mode", body = ModeResponse)))]
async fn get_subject_mode(
    access: Access,
    Path(path): Path<SubjectPath>,
    Query(query): Query<DefaultQuery>,
) -> Result<Response, ApiError> {
    let subject = path.scope()?;
    rights::authorize(&access.session, Operation::Describe, &subject)?;
    let mode = access.query(|view| {
        let settings = &view.state.settings;
        if query.falls_back(&subject) {
            return Ok(settings.effective_mode(&subject));
        }
        settings.modes.get(&subject).copied().ok_or_else(|| errors::no_mode(&subject))
    });
    Ok(reply::json(V1, &ModeResponse { mode: mode.await? }))
}

/// Set the global mode
#[utoipa::path(put, path = "/mode", params(ForceQuery), request_body = ModeUpdate,
    responses((status = 200, description = "The new mode", body = ModeResponse)))]
async fn set_global_mode(
    access: Access,
    path: Path<SubjectPath>,
    query: Query<ForceQuery>,
    request: Json<ModeUpdate>,
) -> Result<Response, ApiError> {
    set_subject_mode(access, path, query, request).await
}

/// Set the mode of a subject
#[utoipa::path(put, path = "/mode/{subject}", params(("subject" = String, Path), ForceQuery),
    request_body = ModeUpdate,
    responses((status = 200, description = "The new mode", body = ModeResponse)))]
async fn set_subject_mode(
    Access { registry, session }: Access,
    Path(path): Path<SubjectPath>,
    Query(query): Query<ForceQuery>,
    Json(request): Json<ModeUpdate>,
) -> Result<Response, ApiError> {
    let subject = path.scope()?;
    check_new_name(&subject)?;
    rights::authorize(&session, Operation::AlterConfigs, &subject)?;
    let mode = request.mode.as_deref().and_then(parse_name).ok_or_else(errors::invalid_mode)?;
    if mode == Mode::Import {
        rights::authorize_import(&session)?;
    }
    let existing = if is_set(query.force) { Existing::Keep } else { Existing::Refuse };
    let written = registry.write(&session, move |registry| {
        if subject != DEFAULT_CONTEXT && !registry.state().settings.modes.contains_key(&subject) {
            registry.check_capacity(subject.len())?;
        }
        changes::set_mode(&registry.state(), subject, mode, existing)
    });
    written.await.map(|()| reply::json(V1, &ModeResponse { mode }))
}

/// Delete the global mode
#[utoipa::path(delete, path = "/mode", params(RecursiveQuery),
    responses((status = 200, description = "The previous mode", body = ModeResponse)))]
async fn delete_global_mode(
    access: Access,
    path: Path<SubjectPath>,
    query: Query<RecursiveQuery>,
) -> Result<Response, ApiError> {
    delete_subject_mode(access, path, query).await
}

/// Delete the mode of a subject
#[utoipa::path(delete, path = "/mode/{subject}", params(("subject" = String, Path), RecursiveQuery),
    responses((status = 200, description = "The previous mode", body = ModeResponse)))]
async fn delete_subject_mode(
    Access { registry, session }: Access,
    Path(path): Path<SubjectPath>,
    Query(query): Query<RecursiveQuery>,
) -> Result<Response, ApiError> {
    let subject = path.scope()?;
    rights::authorize(&session, Operation::AlterConfigs, &subject)?;
    let caller = session.clone();
    let deleted = registry.write(&session, move |registry| {
        let state = registry.state();
        let mut within = Vec::new();
        if is_set(query.recursive) {
            let scopes = state.settings.modes.keys();
            for scope in
                scopes.filter(|scope| **scope != subject && names::contains(&subject, scope))
            {
                rights::authorize(&caller, Operation::AlterConfigs, scope)?;
                within.push(scope.clone());
            }
        }
        changes::delete_mode(&state, subject, within)
    });
    Ok(reply::json(V1, &ModeResponse { mode: deleted.await? }))
}
