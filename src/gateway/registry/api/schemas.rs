//! `/schemas`: schemas by id and by GUID, and the list of all of them.

use std::collections::BTreeSet;
use std::sync::Arc;

use axum::response::Response;
use highwater_gateway_schema::Format;
use highwater_gateway_service::error::ApiError;
use highwater_gateway_service::http::extract::{Path, Query};
use highwater_gateway_service::http::reply;
use highwater_log::{Guid, Route, SchemaId};
use serde::{Deserialize, Serialize};
use utoipa::{IntoParams, ToSchema};

use super::listing::{self, Aliases};
use super::shapes::{
    DeletedQuery, Flag, FormatQuery, ITEM_BYTES, PageQuery, PrefixQuery, RegisteredSchema,
    UnusableQuery, V1, is_set, reply_with_names,
};
use super::{Access, ContextPath, GuidPath, IdPath};
use crate::queries::{Deleted, View};
use crate::resolve::IdLookup;
use crate::store::model::SchemaVersion;
use crate::store::names::{self, DEFAULT_CONTEXT};
use crate::{errors, rights};

#[derive(Debug, Deserialize, IntoParams)]
#[into_params(parameter_in = Query)]
#[serde(rename_all = "camelCase")]
pub(super) struct ListQuery {
    /// Only the latest version of each subject.
    #[param(value_type = Option<bool>)]
    latest_only: Option<Flag>,
    /// Only the versions that have a rule of this type.
    rule_type: Option<String>,
    /// Also list the aliases of each subject.
    #[param(value_type = Option<bool>)]
    aliases: Option<Flag>,
    #[param(ignore)]
    resource_type: Option<String>,
    #[param(ignore)]
    association_type: Option<String>,
    #[param(ignore)]
    lifecycle: Option<String>,
}

#[derive(Debug, Deserialize, IntoParams)]
#[into_params(parameter_in = Query)]
#[serde(rename_all = "camelCase")]
pub(super) struct IdQuery {
    /// Selects the context: a context, or the first one in which a subject of this name has the id.
    subject: Option<String>,
    /// The topic for which a dead letter or a scheduled record was serialized. It selects the
    /// context if the topic of `subject` lacks the id.
    origin: Option<String>,
    /// Fail with 42205 if the consumers of a record that is produced to the topic of `subject`
    /// would not find the same schema, also after a schedule has delivered it.
    #[param(value_type = Option<bool>)]
    for_produce: Option<Flag>,
    /// With `forProduce`, the record's header `x-deliver-topic`.
    target: Option<String>,
    /// Also return the highest id.
    #[param(value_type = Option<bool>)]
    fetch_max_id: Option<Flag>,
}

#[derive(Debug, Deserialize)]
pub(super) struct SelectionQuery {
    #[serde(flatten)]
    prefix: PrefixQuery,
    #[serde(flatten)]
    deleted: DeletedQuery,
    #[serde(flatten)]
    unusable: UnusableQuery,
}

#[derive(Debug, Serialize, ToSchema)]
struct SubjectVersion {
    subject: String,
    version: i32,
}

#[derive(Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, ToSchema)]
struct ContextId {
    context: String,
    id: i32,
}

/// List the versions of all subjects
#[utoipa::path(get, path = "/schemas",
    params(PrefixQuery, ListQuery, DeletedQuery, UnusableQuery, PageQuery),
    responses((status = 200, description = "By subject and version",
        body = Vec<RegisteredSchema>)))]
pub(super) async fn list_schemas(
    access: Access,
    Path(path): Path<ContextPath>,
    Query(selection): Query<SelectionQuery>,
    Query(query): Query<ListQuery>,
    Query(page): Query<PageQuery>,
) -> Result<Response, ApiError> {
    let of_associations = [&query.resource_type, &query.association_type, &query.lifecycle];
    if of_associations.into_iter().flatten().any(|filter| !filter.is_empty()) {
        return Err(errors::unsupported("associations"));
    }
    let prefix = selection.prefix.prefix(&path)?;
    let deleted = selection.deleted.filter();
    let found = access.scan(move |view| {
        let versions = view.subjects(&prefix, Deleted::Included).flat_map(|subject| {
            let mut versions =
                view.state.versions(subject).filter(|version| deleted.admits(version));
            let latest = versions.next_back();
            versions.take(if is_set(query.latest_only) { 0 } else { usize::MAX }).chain(latest)
        });
        let aliases = if is_set(query.aliases) { aliases_by_target(view) } else { Aliases::new() };
        let is_listed = |version: &&SchemaVersion| {
            query.has_wanted_rule(version)
                && (selection.unusable.is_wanted() || !version.definition.is_unusable)
        };
        (page.of(versions.filter(is_listed).cloned()), aliases)
    });
    let (found, aliases) = found.await?;
    listing::reply(access.registry, &access.session, found, aliases).await
}

/// List the types of schemas
#[utoipa::path(get, path = "/schemas/types",
    responses((status = 200, description = "The names", body = Vec<String>)))]
pub(super) async fn list_schema_types() -> Response {
    reply::json(V1, &[Format::Json, Format::Protobuf, Format::Avro])
}

/// Get a schema by GUID
#[utoipa::path(get, path = "/schemas/guids/{guid}", params(("guid" = String, Path), FormatQuery),
    responses((status = 200, description = "The schema", body = RegisteredSchema)))]
pub(super) async fn get_schema_by_guid(
    access: Access,
    Path(path): Path<GuidPath>,
    Query(format): Query<FormatQuery>,
) -> Result<Response, ApiError> {
    let guid = parse_guid(&path)?;
    let context = path.context()?;
    let anywhere = IdLookup { id: guid, scope: DEFAULT_CONTEXT, origin: None };
    let find = |view: View<'_>| {
        // The same GUID can refer to other schemas in another context.
        let all = view.state.versions_anywhere(guid);
        let mut own = all.filter(|version| *version.definition.context == *context);
        let own = own.find(|version| view.may_read(version));
        own.map_or_else(|| view.by_id(anywhere), Ok).cloned()
    };
    let found = access.query(find).await?;
    let definition = Arc::clone(&found.definition);
    let adjust = move |schema: &mut RegisteredSchema| {
        schema.qualify_references(&definition.context, &context);
        schema.subject = None;
        schema.version = None;
        schema.id = None;
    };
    format.reply(&access, found, Box::new(adjust)).await
}

/// List the ids that a GUID has
#[utoipa::path(get, path = "/schemas/guids/{guid}/ids", params(("guid" = String, Path)),
    responses((status = 200, description = "By context", body = Vec<ContextId>)))]
pub(super) async fn list_ids_of_guid(
    access: Access,
    Path(path): Path<GuidPath>,
) -> Result<Response, ApiError> {
    let guid = parse_guid(&path)?;
    let shape = |version: &SchemaVersion| ContextId {
        context: names::context_name(&version.definition.context).to_owned(),
        id: version.id,
    };
    let list = move |view: View<'_>| {
        let versions = view.state.versions_anywhere(guid).filter(|version| view.may_read(version));
        BTreeSet::from_iter(versions.map(shape))
    };
    let ids = access.scan(list).await?;
    let bytes = ids.iter().map(|id| ITEM_BYTES + id.context.len()).sum();
    reply::large_json(&access.session, V1, bytes, move || ids).await
}

/// Get a schema by id
#[utoipa::path(get, path = "/schemas/ids/{id}", params(("id" = i32, Path), IdQuery, FormatQuery),
    responses((status = 200, description = "The schema", body = RegisteredSchema)))]
pub(super) async fn get_schema(
    access: Access,
    Path(path): Path<IdPath>,
    Query(query): Query<IdQuery>,
    Query(format): Query<FormatQuery>,
) -> Result<Response, ApiError> {
    let found = query.find(&access, &path).await?;
    let max_id = is_set(query.fetch_max_id)
        .then(|| access.registry.state().ids(&found.definition.context).max_id());
    let scope = path.scope(query.subject.as_deref())?;
    let definition = Arc::clone(&found.definition);
    let adjust = move |schema: &mut RegisteredSchema| {
        schema.qualify_references(&definition.context, names::context_of(&scope));
        schema.id = None;
        schema.max_id = max_id;
    };
    format.reply(&access, found, Box::new(adjust)).await
}

/// Get the text of a schema by id
#[utoipa::path(get, path = "/schemas/ids/{id}/schema",
    params(("id" = i32, Path), IdQuery, FormatQuery),
    responses((status = 200, description = "The text, which for Protobuf is not JSON",
        body = serde_json::Value)))]
pub(super) async fn get_schema_text(
    access: Access,
    Path(path): Path<IdPath>,
    Query(query): Query<IdQuery>,
    Query(format): Query<FormatQuery>,
) -> Result<Response, ApiError> {
    let definition = query.find(&access, &path).await?.definition;
    format.reply_with_text(&access, &definition).await
}

/// List the subjects that have a schema
#[utoipa::path(get, path = "/schemas/ids/{id}/subjects",
    params(("id" = i32, Path), IdQuery, DeletedQuery, PageQuery),
    responses((status = 200, description = "The names", body = Vec<String>)))]
pub(super) async fn list_subjects_of_schema(
    access: Access,
    Path(path): Path<IdPath>,
    Query(query): Query<IdQuery>,
    Query(deleted): Query<DeletedQuery>,
    Query(page): Query<PageQuery>,
) -> Result<Response, ApiError> {
    let mut found = query.versions(&access, &path, deleted.filter()).await?;
    found.dedup_by(|a, b| a.subject == b.subject);
    reply_with_names(&access.session, page.of(found.into_iter().map(|version| version.subject)))
        .await
}

/// List the versions that have a schema
#[utoipa::path(get, path = "/schemas/ids/{id}/versions",
    params(("id" = i32, Path), IdQuery, DeletedQuery, PageQuery),
    responses((status = 200, description = "The versions", body = Vec<SubjectVersion>)))]
pub(super) async fn list_versions_of_schema(
    access: Access,
    Path(path): Path<IdPath>,
    Query(query): Query<IdQuery>,
    Query(deleted): Query<DeletedQuery>,
    Query(page): Query<PageQuery>,
) -> Result<Response, ApiError> {
    let found = query.versions(&access, &path, deleted.filter()).await?;
    let found = page.of(found.into_iter());
    let bytes = found.iter().map(|version| ITEM_BYTES + version.subject.len()).sum();
    let shape = |version: SchemaVersion| SubjectVersion {
        subject: version.subject.to_string(),
        version: version.version,
    };
    reply::large_json(&access.session, V1, bytes, move || {
        found.into_iter().map(shape).collect::<Vec<_>>()
    })
    .await
}

impl ListQuery {
    fn has_wanted_rule(&self, version: &SchemaVersion) -> bool {
        let wanted = self.rule_type.as_deref().unwrap_or_default();
        let contract = &version.definition.contract;
        wanted.is_empty()
            || contract.parse().is_ok_and(|contract| contract.has_rule_of_type(wanted))
    }
}

impl IdQuery {
    async fn find(&self, access: &Access, path: &IdPath) -> Result<SchemaVersion, ApiError> {
        let scope = path.scope(self.subject.as_deref())?;
        let id = SchemaId::Number(path.id);
        let lookup = IdLookup { id, scope: &scope, origin: self.origin.as_deref() };
        let find = |view: View<'_>| {
            let found = view.by_id(lookup)?;
            if is_set(self.for_produce) {
                let route = Route { origin: self.origin.clone(), target: self.target.clone() };
                view.check_readers(&scope, &route, found)?;
            }
            Ok(found.clone())
        };
        access.query(find).await
    }

    async fn versions(
        &self,
        access: &Access,
        path: &IdPath,
        deleted: Deleted,
    ) -> Result<Vec<SchemaVersion>, ApiError> {
        let SchemaVersion { id, definition, .. } = self.find(access, path).await?;
        let collect = move |view: View<'_>| {
            let versions = view.versions_with_id(&definition.context, id);
            versions.filter(|version| deleted.admits(version)).cloned().collect()
        };
        access.scan(collect).await
    }
}

fn parse_guid(GuidPath { guid, .. }: &GuidPath) -> Result<SchemaId, ApiError> {
    Guid::parse(guid).map(SchemaId::Guid).ok_or_else(|| errors::id_not_found(guid))
}

fn aliases_by_target(view: View<'_>) -> Aliases {
    let settings = &view.state.settings;
    let mut aliases = Aliases::new();
    for alias in settings.configs.keys().filter(|alias| rights::may_read(view.session, alias)) {
        if let Some(target) = settings.target_of(alias) {
            aliases.entry(target).or_default().push(alias.clone());
        }
    }
    aliases
}
