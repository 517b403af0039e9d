//! `/subjects`: subjects and their versions.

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
use utoipa::{IntoParams, ToSchema};

use super::shapes::{
    DeletedQuery, Flag, FormatQuery, NormalizeQuery, PageQuery, PrefixQuery, RegisteredSchema,
    SchemaRequest, V1, is_set, parse_version, reply_with_names, reply_with_numbers,
    reply_with_text, reply_with_version,
};
use crate::changes::{self, Deletion};
use crate::queries::{Deleted, View, new_subject_name, subject_name};
use crate::store::Registry;
use crate::store::model::SchemaVersion;
use crate::{errors, rights};

#[derive(Debug, Deserialize, IntoParams)]
#[into_params(parameter_in = Query)]
pub(super) struct DeleteQuery {
    /// Remove what has been soft-deleted, so that its ids no longer resolve.
    #[param(value_type = Option<bool>)]
    permanent: Option<Flag>,
}

#[derive(Debug, Serialize, ToSchema)]
struct SchemaId {
    id: i32,
}

/// The lookup's parameters that are not about the schema in the request.
#[derive(Debug, Deserialize)]
pub(super) struct LookupQuery {
    #[serde(flatten)]
    deleted: DeletedQuery,
    #[serde(flatten)]
    format: FormatQuery,
}

/// List the subjects
#[utoipa::path(
    get,
    path = "/subjects",
    tag = "registry",
    params(PrefixQuery, DeletedQuery, PageQuery),
    responses(
        (status = 200, description = "The names", body = Vec<String>, content_type = V1),
        (status = "default", description = "An error", body = ApiError, content_type = V1),
    ),
)]
pub(super) async fn list_subjects(
    Extension(session): Extension<Session>,
    State(registry): State<Arc<Registry>>,
    Query(prefix): Query<PrefixQuery>,
    Query(deleted): Query<DeletedQuery>,
    Query(page): Query<PageQuery>,
) -> Result<Response, ApiError> {
    let prefix = prefix.prefix()?;
    let list = move |view: View<'_>| page.of(view.subjects(&prefix, deleted.filter()).cloned());
    reply_with_names(&session, registry.scan(&session, list).await?).await
}

/// Find the version of a subject that has a schema
#[utoipa::path(
    post,
    path = "/subjects/{subject}",
    tag = "registry",
    params(("subject" = String, Path), NormalizeQuery, DeletedQuery, FormatQuery),
    request_body(content = SchemaRequest, content_type = V1),
    responses(
        (status = 200, description = "The version", body = RegisteredSchema, content_type = V1),
        (status = "default", description = "An error", body = ApiError, content_type = V1),
    ),
)]
pub(super) async fn look_up_schema(
    Extension(session): Extension<Session>,
    State(registry): State<Arc<Registry>>,
    Path(subject): Path<String>,
    Query(normalize): Query<NormalizeQuery>,
    Query(query): Query<LookupQuery>,
    Json(request): Json<SchemaRequest>,
) -> Result<Response, ApiError> {
    let subject = subject_name(&subject)?;
    let deleted = query.deleted.filter();
    let (submission, _) = request.split(&normalize)?;
    registry.query(&session, |view| view.versions(&subject, deleted).map(drop)).await?;
    let candidate = registry.candidate(&session, subject, submission).await?;
    let found =
        registry.look_up(&candidate, deleted).await?.ok_or_else(errors::schema_not_found)?;
    let text = query.format.text(&registry, &found.definition).await?;
    reply_with_version(&session, found, text).await
}

/// Delete a subject
#[utoipa::path(
    delete,
    path = "/subjects/{subject}",
    tag = "registry",
    params(("subject" = String, Path), DeleteQuery),
    responses(
        (status = 200, description = "The deleted versions", body = Vec<i32>, content_type = V1),
        (status = "default", description = "An error", body = ApiError, content_type = V1),
    ),
)]
pub(super) async fn delete_subject(
    Extension(session): Extension<Session>,
    State(registry): State<Arc<Registry>>,
    Path(subject): Path<String>,
    Query(query): Query<DeleteQuery>,
) -> Result<Response, ApiError> {
    let subject = subject_name(&subject)?;
    rights::authorize(&session, Operation::Delete, &subject)?;
    let deletion = query.deletion();
    let deleted = registry.write(&session, move |registry| {
        changes::delete_subject(&registry.state(), &subject, deletion)
    });
    reply_with_numbers(&session, query.finish(&session, deleted.await).await?).await
}

/// List the versions of a subject
#[utoipa::path(
    get,
    path = "/subjects/{subject}/versions",
    tag = "registry",
    params(("subject" = String, Path), DeletedQuery, PageQuery),
    responses(
        (status = 200, description = "In ascending order", body = Vec<i32>, content_type = V1),
        (status = "default", description = "An error", body = ApiError, content_type = V1),
    ),
)]
pub(super) async fn list_subject_versions(
    Extension(session): Extension<Session>,
    State(registry): State<Arc<Registry>>,
    Path(subject): Path<String>,
    Query(deleted): Query<DeletedQuery>,
    Query(page): Query<PageQuery>,
) -> Result<Response, ApiError> {
    let subject = subject_name(&subject)?;
    let versions = registry.query(&session, |view| {
        Ok(page.of(view.versions(&subject, deleted.filter())?.map(|version| version.version)))
    });
    reply_with_numbers(&session, versions.await?).await
}

/// Register a schema under a subject
#[utoipa::path(
    post,
    path = "/subjects/{subject}/versions",
    tag = "registry",
    params(("subject" = String, Path), NormalizeQuery),
    request_body(content = SchemaRequest, content_type = V1),
    responses(
        (status = 200, description = "The new or existing id", body = SchemaId, content_type = V1),
        (status = "default", description = "An error", body = ApiError, content_type = V1),
    ),
)]
pub(super) async fn register_schema(
    Extension(session): Extension<Session>,
    State(registry): State<Arc<Registry>>,
    Path(subject): Path<String>,
    Query(normalize): Query<NormalizeQuery>,
    Json(request): Json<SchemaRequest>,
) -> Result<Response, ApiError> {
    let (submission, wanted) = request.split(&normalize)?;
    let candidate = registry.candidate(&session, new_subject_name(&subject)?, submission).await?;
    let id = registry.register(&session, candidate, wanted).await?.id;
    Ok(reply::json(V1, &SchemaId { id }))
}

/// Get a version of a subject
#[utoipa::path(
    get,
    path = "/subjects/{subject}/versions/{version}",
    tag = "registry",
    params(
        ("subject" = String, Path),
        ("version" = String, Path, description = "A number, or `latest` or -1"),
        DeletedQuery,
        FormatQuery,
    ),
    responses(
        (status = 200, description = "The version", body = RegisteredSchema, content_type = V1),
        (status = "default", description = "An error", body = ApiError, content_type = V1),
    ),
)]
pub(super) async fn get_subject_version(
    Extension(session): Extension<Session>,
    State(registry): State<Arc<Registry>>,
    Path(path): Path<(String, String)>,
    Query(deleted): Query<DeletedQuery>,
    Query(format): Query<FormatQuery>,
) -> Result<Response, ApiError> {
    let found = find(&registry, &session, &path, deleted.filter()).await?;
    let text = format.text(&registry, &found.definition).await?;
    reply_with_version(&session, found, text).await
}

/// Get the text of a version of a subject
#[utoipa::path(
    get,
    path = "/subjects/{subject}/versions/{version}/schema",
    tag = "registry",
    params(
        ("subject" = String, Path),
        ("version" = String, Path, description = "A number, or `latest` or -1"),
        DeletedQuery,
        FormatQuery,
    ),
    responses(
        (status = 200, description = "The text, which for Protobuf is not JSON",
            body = serde_json::Value, content_type = V1),
        (status = "default", description = "An error", body = ApiError, content_type = V1),
    ),
)]
pub(super) async fn get_subject_version_text(
    Extension(session): Extension<Session>,
    State(registry): State<Arc<Registry>>,
    Path(path): Path<(String, String)>,
    Query(deleted): Query<DeletedQuery>,
    Query(format): Query<FormatQuery>,
) -> Result<Response, ApiError> {
    let found = find(&registry, &session, &path, deleted.filter()).await?;
    Ok(reply_with_text(format.text(&registry, &found.definition).await?))
}

/// List the schemas that refer to a version of a subject
#[utoipa::path(
    get,
    path = "/subjects/{subject}/versions/{version}/referencedby",
    tag = "registry",
    params(
        ("subject" = String, Path),
        ("version" = String, Path, description = "A number, or `latest` or -1"),
        PageQuery,
    ),
    responses(
        (status = 200, description = "Their ids", body = Vec<i32>, content_type = V1),
        (status = "default", description = "An error", body = ApiError, content_type = V1),
    ),
)]
pub(super) async fn list_referrers(
    Extension(session): Extension<Session>,
    State(registry): State<Arc<Registry>>,
    Path(path): Path<(String, String)>,
    Query(page): Query<PageQuery>,
) -> Result<Response, ApiError> {
    let found = find(&registry, &session, &path, Deleted::Included).await?;
    let ids = registry.scan(&session, move |view| page.of(view.referrers(&found))).await?;
    reply_with_numbers(&session, ids).await
}

/// Delete a version of a subject
#[utoipa::path(
    delete,
    path = "/subjects/{subject}/versions/{version}",
    tag = "registry",
    params(
        ("subject" = String, Path),
        ("version" = String, Path, description = "A number, or `latest` or -1"),
        DeleteQuery,
    ),
    responses(
        (status = 200, description = "The deleted version", body = i32, content_type = V1),
        (status = "default", description = "An error", body = ApiError, content_type = V1),
    ),
)]
pub(super) async fn delete_subject_version(
    Extension(session): Extension<Session>,
    State(registry): State<Arc<Registry>>,
    Path((subject, version)): Path<(String, String)>,
    Query(query): Query<DeleteQuery>,
) -> Result<Response, ApiError> {
    let subject = subject_name(&subject)?;
    let version = parse_version(&version)?;
    rights::authorize(&session, Operation::Delete, &subject)?;
    let viewer = session.clone();
    let deletion = query.deletion();
    let deleted = registry.write(&session, move |registry| {
        let view = View { state: &registry.state(), session: &viewer };
        let old = view.version(&subject, version, Deleted::Included)?;
        changes::delete_version(view.state, old, deletion)
    });
    Ok(reply::json(V1, &query.finish(&session, deleted.await).await?))
}

async fn find(
    registry: &Arc<Registry>,
    session: &Session,
    (subject, version): &(String, String),
    deleted: Deleted,
) -> Result<SchemaVersion, ApiError> {
    let subject = subject_name(subject)?;
    let version = parse_version(version)?;
    registry.query(session, |view| view.version(&subject, version, deleted).cloned()).await
}

impl DeleteQuery {
    fn deletion(&self) -> Deletion {
        if is_set(self.permanent) { Deletion::Permanent } else { Deletion::Soft }
    }

    /// A client that repeats a deletion takes "not found" for success. So that response, too, waits
    /// until no broker accepts the id.
    async fn finish<T>(
        &self,
        session: &Session,
        result: Result<T, ApiError>,
    ) -> Result<T, ApiError> {
        if result.is_err() && self.deletion() == Deletion::Permanent {
            session.forget_schema_ids().await;
        }
        result
    }
}
