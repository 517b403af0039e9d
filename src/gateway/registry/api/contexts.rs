//! `/contexts`, and what the registry tells about itself.

use std::sync::Arc;

use axum::Extension;
use axum::http::StatusCode;
use axum::response::Response;
use highwater_broker::session::Session;
use highwater_gateway_service::error::ApiError;
use highwater_gateway_service::http::extract::{Path, Query};
use highwater_gateway_service::http::reply;
use highwater_security::acl::Operation;
use serde::Deserialize;
use serde_json::json;
use utoipa::IntoParams;

use super::shapes::{PageQuery, V1, reply_with_names};
use super::{Access, ContextPath};
use crate::queries::View;
use crate::store::names::{DEFAULT_CONTEXT, context_name};
use crate::{changes, rights};

#[derive(Debug, Deserialize, IntoParams)]
#[into_params(parameter_in = Query)]
#[serde(rename_all = "camelCase")]
pub(super) struct ContextQuery {
    /// Only the contexts that start with this.
    context_prefix: Option<String>,
}

/// List the contexts
#[utoipa::path(get, path = "/contexts", params(ContextQuery, PageQuery),
    responses((status = 200, description = "The names, such as `.lab`; the default context is `.`",
        body = Vec<String>)))]
pub(super) async fn list_contexts(
    access: Access,
    Query(query): Query<ContextQuery>,
    Query(page): Query<PageQuery>,
) -> Result<Response, ApiError> {
    let prefix = query.context_prefix.unwrap_or_default();
    let list = move |view: View<'_>| {
        let names = [DEFAULT_CONTEXT].into_iter().chain(view.contexts()).map(context_name);
        page.of(names.filter(|name| name.starts_with(&prefix)).map(Arc::from))
    };
    reply_with_names(&access.session, access.scan(list).await?).await
}

/// Delete a context that has no subjects
#[utoipa::path(delete, path = "/contexts/{context}", params(("context" = String, Path)),
    responses((status = 204, description = "It is no longer listed")))]
pub(super) async fn delete_context(
    Access { registry, session }: Access,
    Path(path): Path<ContextPath>,
) -> Result<StatusCode, ApiError> {
    let context = path.context()?.unwrap_or_default();
    rights::authorize(&session, Operation::Delete, &context)?;
    registry
        .write(&session, |registry| changes::delete_context(&registry.state(), context))
        .await?;
    Ok(StatusCode::NO_CONTENT)
}

/// Get the id of the cluster that stores the registry
#[utoipa::path(get, path = "/v1/metadata/id",
    responses((status = 200, description = "The id is `scope.clusters.kafka-cluster`",
        body = serde_json::Value)))]
pub(super) async fn get_registry_id(Extension(session): Extension<Session>) -> Response {
    let metadata = session.metadata();
    let clusters = json!({ "kafka-cluster": metadata.cluster_id(), "schema-registry-cluster": "schema-registry" });
    reply::json(V1, &json!({ "scope": { "path": [], "clusters": clusters } }))
}

/// Get the version of the broker
#[utoipa::path(get, path = "/v1/metadata/version",
    responses((status = 200, description = "Highwater's `version`", body = serde_json::Value)))]
pub(super) async fn get_registry_version() -> Response {
    reply::json(V1, &json!({ "version": env!("CARGO_PKG_VERSION") }))
}
