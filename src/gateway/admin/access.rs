//! Who may do what and how much: SCRAM users, ACLs and client quotas. ACLs are listed a page at a
//! time, which Confluent's API cannot do.

use std::collections::BTreeMap;

use axum::Extension;
use axum::http::StatusCode;
use axum::response::Response;
use highwater_broker::off_thread;
use highwater_broker::session::Session;
use highwater_gateway_service::admin::acls::{self, AclBinding, AclSelector};
use highwater_gateway_service::admin::page::Page;
use highwater_gateway_service::admin::quotas::{self, EntityQuotas};
use highwater_gateway_service::admin::users::{self, User};
use highwater_gateway_service::error::ApiError;
use highwater_gateway_service::http::extract::{Json, Path, Query};
use highwater_gateway_service::http::reply;
use highwater_security::Secret;
use serde::{Deserialize, Deserializer, Serialize, de};
use serde_json::Value;
use utoipa::{IntoParams, ToSchema};

#[derive(Debug, Serialize, ToSchema)]
struct UserList {
    /// With `limit`: the number of matching users on all pages.
    #[serde(skip_serializing_if = "Option::is_none")]
    total: Option<usize>,
    users: Vec<User>,
}

#[derive(Debug, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub(super) struct NewPassword {
    #[serde(deserialize_with = "secret")]
    #[schema(value_type = String, format = Password, min_length = 1)]
    password: Secret,
    /// SCRAM-SHA-256 or SCRAM-SHA-512; by default both.
    mechanism: Option<String>,
    /// 4096 by default.
    #[schema(minimum = 4096, maximum = 16384)]
    iterations: Option<i32>,
}

// A misspelled parameter must not delete both credentials.
#[derive(Debug, Deserialize, IntoParams)]
#[serde(deny_unknown_fields)]
#[into_params(parameter_in = Query)]
pub(super) struct MechanismQuery {
    /// SCRAM-SHA-256 or SCRAM-SHA-512; by default both.
    mechanism: Option<String>,
}

/// List the SCRAM users
#[utoipa::path(get, path = "/api/v1/users", params(Page),
    responses((status = 200, description = "The users", body = UserList)))]
pub(super) async fn list_users(
    Extension(session): Extension<Session>,
    Query(page): Query<Page>,
) -> Result<Response, ApiError> {
    let users = users::list(&session).await?;
    let listed = off_thread(move || {
        let (total, users) = page.select(users, |user| user.name.clone());
        UserList { total, users }
    });
    reply::measured_json(&session, listed.await).await
}

/// Create a SCRAM user, or change its password
#[utoipa::path(put, path = "/api/v1/users/{user}", request_body = NewPassword,
    responses((status = 204, description = "The password is in force")))]
pub(super) async fn set_user_password(
    Extension(session): Extension<Session>,
    Path(name): Path<String>,
    Json(request): Json<NewPassword>,
) -> Result<StatusCode, ApiError> {
    let NewPassword { password, mechanism, iterations } = request;
    users::set_password(&session, &name, mechanism.as_deref(), password, iterations).await?;
    Ok(StatusCode::NO_CONTENT)
}

/// Delete a SCRAM user, or one of its credentials
#[utoipa::path(delete, path = "/api/v1/users/{user}", params(MechanismQuery),
    responses((status = 204, description = "The credentials were deleted")))]
pub(super) async fn delete_user(
    Extension(session): Extension<Session>,
    Path(name): Path<String>,
    Query(query): Query<MechanismQuery>,
) -> Result<StatusCode, ApiError> {
    users::delete(&session, &name, query.mechanism.as_deref()).await?;
    Ok(StatusCode::NO_CONTENT)
}

/// Serde's own error would quote a password that is a number.
fn secret<'de, D: Deserializer<'de>>(deserializer: D) -> Result<Secret, D::Error> {
    match Value::deserialize(deserializer)? {
        Value::String(text) => Ok(text.into()),
        _ => Err(de::Error::custom("password must be a string")),
    }
}

#[derive(Debug, Deserialize, IntoParams)]
#[into_params(parameter_in = Query)]
pub(super) struct AclsQuery {
    /// Only the ACLs that name exactly this principal.
    principal: Option<String>,
    /// `name`, which is the type and the name of the resource, by default.
    #[param(inline)]
    sort: Option<AclOrder>,
}

#[derive(Clone, Copy, Debug, Deserialize, ToSchema)]
#[serde(rename_all = "snake_case")]
enum AclOrder {
    Name,
    Principal,
    Permission,
    Operation,
    Host,
}

#[derive(Debug, Serialize, ToSchema)]
struct AclPage {
    /// The number of matching ACLs on all pages.
    total: usize,
    acls: Vec<AclBinding>,
}

/// List ACLs
#[utoipa::path(get, path = "/api/v1/acls", params(AclsQuery, Page),
    responses((status = 200, description = "One page of ACLs", body = AclPage)))]
pub(super) async fn list_acls(
    Extension(session): Extension<Session>,
    Query(query): Query<AclsQuery>,
    Query(page): Query<Page>,
) -> Result<Response, ApiError> {
    let AclsQuery { principal, sort } = query;
    let mut all = acls::list(&session, AclSelector { principal, ..AclSelector::default() }).await?;
    let listed = off_thread(move || {
        let matcher = page.matcher();
        all.retain(|acl| {
            let kind = [&acl.resource_type, &acl.pattern_type];
            let rule = [&acl.principal, &acl.host, &acl.operation, &acl.permission];
            matcher.matches_with(&acl.resource_name, kind.into_iter().chain(rule))
        });
        let total = all.len();
        let acls = match sort.unwrap_or(AclOrder::Name) {
            AclOrder::Name => page.by_name(all, |acl| &acl.resource_name),
            AclOrder::Principal => page.by_key(all, |acl| Some(acl.principal.clone())),
            AclOrder::Permission => page.by_key(all, |acl| Some(acl.permission.clone())),
            AclOrder::Operation => page.by_key(all, |acl| Some(acl.operation.clone())),
            AclOrder::Host => page.by_key(all, |acl| Some(acl.host.clone())),
        };
        AclPage { total, acls }
    });
    reply::measured_json(&session, listed.await).await
}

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
