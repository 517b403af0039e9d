//! `/subjects`: subjects and their versions.

use std::sync::Arc;

use axum::response::Response;
use highwater_broker::session::Session;
use highwater_gateway_service::error::ApiError;
use highwater_gateway_service::http::extract::{Json, Path, Query};
use highwater_gateway_service::http::reply;
use highwater_security::acl::Operation;
use serde::Deserialize;
use utoipa::IntoParams;

use super::shapes::{
    DeletedQuery, Flag, FormatQuery, NormalizeQuery, PageQuery, PrefixQuery, RegisteredSchema,
    SchemaRequest, UnusableQuery, V1, is_set, reply_with_names, reply_with_numbers, without_text,
};
use super::{Access, ContextPath, SubjectPath, VersionPath};
use crate::candidate::Purpose;
use crate::changes::{self, Deletion};
use crate::queries::{Deleted, View};
use crate::store::model::SchemaVersion;
use crate::store::names;
use crate::{errors, rights};

// `?version=1` must not delete the whole subject.
#[derive(Debug, Deserialize, IntoParams)]
#[into_params(parameter_in = Query)]
#[serde(deny_unknown_fields)]
pub(super) struct DeleteQuery {
    /// Remove what has been soft-deleted, so that its ids no longer resolve.
    #[param(value_type = Option<bool>)]
    permanent: Option<Flag>,
}

#[derive(Debug, Deserialize, IntoParams)]
#[into_params(parameter_in = Query)]
#[serde(rename_all = "camelCase")]
pub(super) struct VersionsQuery {
    /// Include the soft-deleted versions, as negative numbers.
    #[param(value_type = Option<bool>)]
    deleted_as_negative: Option<Flag>,
}

#[derive(Debug, Deserialize, IntoParams)]
#[into_params(parameter_in = Query)]
#[serde(rename_all = "camelCase")]
pub(super) struct AliasQuery {
    /// Use the subject itself even if it is an alias, as a reference does.
    #[param(value_type = Option<bool>)]
    ignore_alias: Option<Flag>,
}

/// How a version is returned.
#[derive(Debug, Deserialize)]
pub(super) struct ReplyQuery {
    #[serde(flatten)]
    format: FormatQuery,
    #[serde(flatten)]
    unusable: UnusableQuery,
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
#[utoipa::path(get, path = "/subjects", params(PrefixQuery, DeletedQuery, PageQuery),
    responses((status = 200, description = "The names", body = Vec<String>)))]
pub(super) async fn list_subjects(
    access: Access,
    Path(path): Path<ContextPath>,
    Query(prefix): Query<PrefixQuery>,
    Query(deleted): Query<DeletedQuery>,
    Query(page): Query<PageQuery>,
) -> Result<Response, ApiError> {
    let prefix = prefix.prefix(&path)?;
    let list = move |view: View<'_>| page.of(view.subjects(&prefix, deleted.filter()).cloned());
    reply_with_names(&access.session, access.scan(list).await?).await
}

/// Find the version of a subject that has a schema
#[utoipa::path(post, path = "/subjects/{subject}",
    params(("subject" = String, Path), NormalizeQuery, DeletedQuery, FormatQuery),
    request_body = SchemaRequest,
    responses((status = 200, description = "The version", body = RegisteredSchema)))]
pub(super) async fn look_up_schema(
    access: Access,
    Path(path): Path<SubjectPath>,
    Query(normalize): Query<NormalizeQuery>,
    Query(query): Query<LookupQuery>,
    Json(request): Json<SchemaRequest>,
) -> Result<Response, ApiError> {
    let subject = path.subject(&access).await?;
    let deleted = query.deleted.filter();
    let (submission, _) = request.split(&normalize)?;
    let namesakes = access.query(|view| {
        let existing = view.namesakes(&subject).filter(|name| view.versions(name, deleted).is_ok());
        Ok(Vec::from_iter(existing.map(String::from)))
    });
    let attempts = namesakes.await?.into_iter().flat_map(|namesake| {
        let relative = submission.with_relative_references(names::context_of(&namesake));
        let submissions = [Some(submission.clone()), relative].into_iter().flatten();
        Vec::from_iter(submissions.map(|submission| (namesake.clone(), submission)))
    });
    let mut first_error = None;
    for (namesake, submission) in attempts {
        let found = async {
            let candidate =
                access.registry.candidate(&access.session, namesake, submission).await?;
            let found = access.registry.look_up(&candidate, Purpose::LookUp).await?;
            found.filter(|found| deleted.admits(found)).ok_or_else(errors::schema_not_found)
        };
        match found.await {
            Ok(found) => {
                View { state: &access.registry.state(), session: &access.session }
                    .check_context(&subject, &found)?;
                return query.format.reply(&access, found, Box::new(|_| ())).await;
            }
            Err(error) => first_error = first_error.or(Some(error)),
        }
    }
    Err(first_error.unwrap_or_else(|| errors::subject_not_found(&subject)))
}

/// Find the latest version of a subject that has some properties in its metadata
#[utoipa::path(get, path = "/subjects/{subject}/metadata",
    params(
        ("subject" = String, Path),
        ("key" = Option<Vec<String>>, Query, description = "The names of the properties"),
        ("value" = Option<Vec<String>>, Query, description = "Their values, in the same order"),
        DeletedQuery,
        FormatQuery,
    ),
    responses((status = 200, description = "The version", body = RegisteredSchema)))]
pub(super) async fn find_by_metadata(
    access: Access,
    Path(path): Path<SubjectPath>,
    Query(parameters): Query<Vec<(String, String)>>,
    Query(query): Query<LookupQuery>,
) -> Result<Response, ApiError> {
    let subject = path.subject(&access).await?;
    let deleted = query.deleted.filter();
    let find = move |view: View<'_>| {
        let all = |wanted| {
            parameters.iter().filter(move |(name, _)| name == wanted).map(|(_, text)| text)
        };
        let has_properties = |version: &&SchemaVersion| {
            let contract = version.definition.contract.parse().unwrap_or_default();
            contract.metadata.is_some()
                && all("key")
                    .zip(all("value"))
                    .all(|(key, value)| contract.property(key) == Some(value))
        };
        view.versions(&subject, deleted)?
            .rfind(has_properties)
            .cloned()
            .ok_or_else(errors::schema_not_found)
    };
    let found = access.scan(find).await??;
    query.format.reply(&access, found, Box::new(|_| ())).await
}

/// Delete a subject
#[utoipa::path(delete, path = "/subjects/{subject}",
    params(("subject" = String, Path), DeleteQuery),
    responses((status = 200, description = "The deleted versions", body = Vec<i32>)))]
pub(super) async fn delete_subject(
    access: Access,
    Path(path): Path<SubjectPath>,
    Query(query): Query<DeleteQuery>,
) -> Result<Response, ApiError> {
    let subject = path.subject(&access).await?;
    rights::authorize(&access.session, Operation::Delete, &subject)?;
    let deletion = query.deletion();
    let deleted = access.registry.write(&access.session, move |registry| {
        changes::delete_subject(&registry.state(), &subject, deletion)
    });
    reply_with_numbers(&access.session, query.finish(&access.session, deleted.await).await?).await
}

/// List the versions of a subject
#[utoipa::path(get, path = "/subjects/{subject}/versions",
    params(("subject" = String, Path), DeletedQuery, VersionsQuery, PageQuery),
    responses((status = 200, description = "In ascending order", body = Vec<i32>)))]
pub(super) async fn list_subject_versions(
    access: Access,
    Path(path): Path<SubjectPath>,
    Query(deleted): Query<DeletedQuery>,
    Query(query): Query<VersionsQuery>,
    Query(page): Query<PageQuery>,
) -> Result<Response, ApiError> {
    let subject = path.subject(&access).await?;
    let is_signed = is_set(query.deleted_as_negative);
    let deleted = if is_signed { Deleted::Included } else { deleted.filter() };
    let number = |stored: &SchemaVersion| match is_signed && stored.is_deleted {
        true => -stored.version,
        false => stored.version,
    };
    let versions = access.query(|view| Ok(page.of(view.versions(&subject, deleted)?.map(number))));
    reply_with_numbers(&access.session, versions.await?).await
}

/// Register a schema under a subject
#[utoipa::path(post, path = "/subjects/{subject}/versions",
    params(("subject" = String, Path), NormalizeQuery, FormatQuery), request_body = SchemaRequest,
    responses((status = 200, description = "The new or existing version",
        body = RegisteredSchema)))]
pub(super) async fn register_schema(
    access: Access,
    Path(path): Path<SubjectPath>,
    Query(normalize): Query<NormalizeQuery>,
    Query(format): Query<FormatQuery>,
    Json(request): Json<SchemaRequest>,
) -> Result<Response, ApiError> {
    let (submission, wanted) = request.split(&normalize)?;
    let subject = path.subject(&access).await?;
    let candidate =
        access.registry.candidate_as_stored(&access.session, subject, submission).await?;
    let found = access.registry.register(&access.session, candidate, wanted).await?;
    format.reply(&access, found, Box::new(|schema| schema.subject = None)).await
}

/// Get a version of a subject
#[utoipa::path(get, path = "/subjects/{subject}/versions/{version}",
    params(VersionPath, DeletedQuery, AliasQuery, FormatQuery, UnusableQuery),
    responses((status = 200, description = "The version", body = RegisteredSchema)))]
pub(super) async fn get_subject_version(
    access: Access,
    Path(path): Path<SubjectPath>,
    Query(deleted): Query<DeletedQuery>,
    Query(alias): Query<AliasQuery>,
    Query(ReplyQuery { format, unusable }): Query<ReplyQuery>,
) -> Result<Response, ApiError> {
    let scope = path.scope()?;
    let found = if is_set(alias.ignore_alias) {
        let version = path.version()?;
        let find =
            |view: View<'_>| view.version_in_namesakes(&scope, version, deleted.filter()).cloned();
        access.query(find).await?
    } else {
        find(&access, &path, deleted.filter()).await?
    };
    if found.definition.is_unusable && unusable.is_wanted() {
        return Ok(reply::json(V1, &without_text(&found)));
    }
    let definition = Arc::clone(&found.definition);
    let named_context = path.context()?.unwrap_or_else(|| names::context_of(&scope).to_owned());
    let adjust = move |schema: &mut RegisteredSchema| {
        schema.qualify_references(&definition.context, &named_context);
    };
    format.reply(&access, found, Box::new(adjust)).await
}

/// Get the text of a version of a subject
#[utoipa::path(get, path = "/subjects/{subject}/versions/{version}/schema",
    params(VersionPath, DeletedQuery, FormatQuery),
    responses((status = 200, description = "The text, which for Protobuf is not JSON",
        body = serde_json::Value)))]
pub(super) async fn get_subject_version_text(
    access: Access,
    Path(path): Path<SubjectPath>,
    Query(deleted): Query<DeletedQuery>,
    Query(format): Query<FormatQuery>,
) -> Result<Response, ApiError> {
    let found = find(&access, &path, deleted.filter()).await?;
    format.reply_with_text(&access, &found.definition).await
}

/// List the schemas that refer to a version of a subject
#[utoipa::path(get, path = "/subjects/{subject}/versions/{version}/referencedby",
    params(VersionPath, DeletedQuery, PageQuery),
    responses((status = 200, description = "Their ids", body = Vec<i32>)))]
pub(super) async fn list_referrers(
    access: Access,
    Path(path): Path<SubjectPath>,
    Query(deleted): Query<DeletedQuery>,
    Query(page): Query<PageQuery>,
) -> Result<Response, ApiError> {
    let found = find(&access, &path, Deleted::Included).await?;
    let list = move |view: View<'_>| page.of(view.referrers(&found, deleted.filter()).into_iter());
    let ids = access.scan(list).await?;
    reply_with_numbers(&access.session, ids).await
}

/// Delete a version of a subject
#[utoipa::path(delete, path = "/subjects/{subject}/versions/{version}",
    params(VersionPath, DeleteQuery),
    responses((status = 200, description = "The deleted version", body = i32)))]
pub(super) async fn delete_subject_version(
    access: Access,
    Path(path): Path<SubjectPath>,
    Query(query): Query<DeleteQuery>,
) -> Result<Response, ApiError> {
    let subject = path.subject(&access).await?;
    let version = path.version()?;
    rights::authorize(&access.session, Operation::Delete, &subject)?;
    let viewer = access.session.clone();
    let deletion = query.deletion();
    let deleted = access.registry.write(&access.session, move |registry| {
        let view = View { state: &registry.state(), session: &viewer };
        // `latest` must not remove whichever soft-deleted version is the last.
        let is_permanent = deletion == Deletion::Permanent;
        let deleted =
            if version.is_none() && is_permanent { Deleted::Hidden } else { Deleted::Included };
        let old = view.version(&subject, version, deleted)?;
        changes::delete_version(view.state, old, deletion)
    });
    Ok(reply::json(V1, &query.finish(&access.session, deleted.await).await?))
}

async fn find(
    access: &Access,
    path: &SubjectPath,
    deleted: Deleted,
) -> Result<SchemaVersion, ApiError> {
    let subject = path.subject(access).await?;
    let version = path.version()?;
    access.query(|view| view.version_in_namesakes(&subject, version, deleted).cloned()).await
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
