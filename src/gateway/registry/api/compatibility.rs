//! `/compatibility`: checks a schema without registering it.

use axum::response::Response;
use highwater_broker::session::Session;
use highwater_gateway_service::error::ApiError;
use highwater_gateway_service::http::extract::{Json, Path, Query};
use highwater_gateway_service::http::reply;
use highwater_security::acl::Operation;
use serde::{Deserialize, Serialize};
use utoipa::{IntoParams, ToSchema};

use super::shapes::{Flag, NormalizeQuery, SchemaRequest, V1, is_set};
use super::{Access, SubjectPath, VersionPath};
use crate::candidate::Submission;
use crate::store::model::SchemaVersion;
use crate::{errors, rights};

#[derive(Debug, Deserialize, IntoParams)]
#[into_params(parameter_in = Query)]
pub(super) struct VerboseQuery {
    /// Give the reasons. An invalid schema is then a reason instead of an error.
    #[param(value_type = Option<bool>)]
    verbose: Option<Flag>,
}

#[derive(Debug, Serialize, ToSchema)]
struct CompatibilityVerdict {
    is_compatible: bool,
    #[serde(skip_serializing_if = "Option::is_none")]
    messages: Option<Vec<String>>,
}

/// Check a schema as registering it would
#[utoipa::path(post, path = "/compatibility/subjects/{subject}/versions",
    params(("subject" = String, Path), NormalizeQuery, VerboseQuery), request_body = SchemaRequest,
    responses((status = 200, description = "The verdict", body = CompatibilityVerdict)))]
pub(super) async fn check_against_subject(
    access: Access,
    Path(path): Path<SubjectPath>,
    Query(normalize): Query<NormalizeQuery>,
    Query(verbose): Query<VerboseQuery>,
    Json(request): Json<SchemaRequest>,
) -> Result<Response, ApiError> {
    let subject = readable(&access, &path).await?;
    let (submission, _) = request.split(&normalize)?;
    let earlier = access.query(|view| Ok(view.state.live_versions(&subject).cloned().collect()));
    let earlier = earlier.await?;
    verbose.reply(&access.session, check(&access, subject, submission, earlier).await).await
}

/// Check a schema against one version of a subject
#[utoipa::path(post, path = "/compatibility/subjects/{subject}/versions/{version}",
    params(VersionPath, NormalizeQuery, VerboseQuery), request_body = SchemaRequest,
    responses((status = 200, description = "The verdict", body = CompatibilityVerdict)))]
pub(super) async fn check_against_version(
    access: Access,
    Path(path): Path<SubjectPath>,
    Query(normalize): Query<NormalizeQuery>,
    Query(verbose): Query<VerboseQuery>,
    Json(request): Json<SchemaRequest>,
) -> Result<Response, ApiError> {
    let subject = readable(&access, &path).await?;
    let (submission, _) = request.split(&normalize)?;
    let version = path.version()?;
    let earlier = access.query(|view| match version {
        None => Ok(view.state.live_versions(&subject).next_back().cloned()),
        Some(version) => {
            let found = view.state.version(&subject, version).filter(|version| !version.is_deleted);
            Ok(Some(found.ok_or_else(|| errors::version_not_found(version))?.clone()))
        }
    });
    let earlier = earlier.await?.into_iter().collect();
    verbose.reply(&access.session, check(&access, subject, submission, earlier).await).await
}

/// Anything is compatible with a missing subject, so a hidden one must not look like one. The error
/// is the same whether or not it exists.
async fn readable(access: &Access, path: &SubjectPath) -> Result<String, ApiError> {
    let subject = path.subject(access).await?;
    rights::authorize(&access.session, Operation::Describe, &subject)?;
    Ok(subject)
}

async fn check(
    access: &Access,
    subject: String,
    submission: Submission,
    earlier: Vec<SchemaVersion>,
) -> Result<Vec<String>, ApiError> {
    let candidate = access.registry.candidate(&access.session, subject, submission).await?;
    access.registry.check_compatibility(candidate, earlier).await
}

impl VerboseQuery {
    async fn reply(
        &self,
        session: &Session,
        checked: Result<Vec<String>, ApiError>,
    ) -> Result<Response, ApiError> {
        let is_verbose = is_set(self.verbose);
        let messages = match checked {
            Err(error) if is_verbose && error.error_code == errors::INVALID_SCHEMA => {
                vec![error.message]
            }
            checked => checked?,
        };
        let bytes = messages.iter().map(String::len).sum();
        reply::large_json(session, V1, bytes, move || CompatibilityVerdict {
            is_compatible: messages.is_empty(),
            messages: is_verbose.then_some(messages),
        })
        .await
    }
}
