//! The ACLs a page at a time, which Confluent's API cannot do.

use axum::Extension;
use axum::response::Response;
use highwater_broker::off_thread;
use highwater_broker::session::Session;
use highwater_gateway_service::admin::acls::{self, AclBinding, AclSelector};
use highwater_gateway_service::admin::page::Page;
use highwater_gateway_service::error::ApiError;
use highwater_gateway_service::http::extract::Query;
use highwater_gateway_service::http::reply;
use serde::{Deserialize, Serialize};
use utoipa::{IntoParams, ToSchema};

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
