//! Client quotas.

use std::collections::BTreeMap;

use axum::Extension;
use axum::http::StatusCode;
use axum::response::Response;
use highwater_broker::off_thread;
use highwater_broker::session::Session;
use highwater_gateway_service::admin::page::Page;
use highwater_gateway_service::admin::quotas::{self, EntityQuotas};
use highwater_gateway_service::error::ApiError;
use highwater_gateway_service::http::extract::{Json, Query};
use highwater_gateway_service::http::reply;
use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

#[derive(Debug, Serialize, ToSchema)]
struct QuotaList {
    /// With `limit`: the number of matching entities on all pages.
    #[serde(skip_serializing_if = "Option::is_none")]
    total: Option<usize>,
    quotas: Vec<EntityQuotas>,
}

#[derive(Debug, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub(super) struct QuotaChanges {
    /// The name for `user`, `client-id` or both, or for `ip`. Null is the default entity.
    #[schema(example = json!({"user": "alice"}))]
    entity: BTreeMap<String, Option<String>>,
    /// Null removes a quota.
    #[schema(example = json!({"producer_byte_rate": 1048576}))]
    values: BTreeMap<String, Option<f64>>,
}

/// List the client quotas
#[utoipa::path(get, path = "/api/v1/quotas", params(Page),
    responses((status = 200, description = "The quotas by entity", body = QuotaList)))]
pub(super) async fn list_quotas(
    Extension(session): Extension<Session>,
    Query(page): Query<Page>,
) -> Result<Response, ApiError> {
    let quotas = quotas::list(&session).await?;
    let listed = off_thread(move || {
        let (total, quotas) = page.select(quotas, EntityQuotas::name);
        QuotaList { total, quotas }
    });
    reply::measured_json(&session, listed.await).await
}

/// Set or remove quotas of one entity
#[utoipa::path(patch, path = "/api/v1/quotas", request_body = QuotaChanges,
    responses((status = 204, description = "The changes are in force")))]
pub(super) async fn alter_quotas(
    Extension(session): Extension<Session>,
    Json(request): Json<QuotaChanges>,
) -> Result<StatusCode, ApiError> {
    quotas::alter(&session, request.entity, request.values).await?;
    Ok(StatusCode::NO_CONTENT)
}
