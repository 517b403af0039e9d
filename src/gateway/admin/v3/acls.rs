//! ACLs.

use axum::extract::RawQuery;
use axum::http::StatusCode;
use axum::response::IntoResponse;
use highwater_gateway_rest::v3::resource::{Cluster, Resource, ResourceList};
use highwater_gateway_rest::v3::{Body, Failure, Reply};
use highwater_gateway_service::admin::acls::{self, AclBinding, AclSelector};
use highwater_gateway_service::error::ApiError;
use highwater_gateway_service::http::extract::Query;
use highwater_gateway_service::http::reply::{self, Encoded};
use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

#[derive(Debug, Serialize, ToSchema)]
struct AclData {
    #[serde(flatten)]
    resource: Resource,
    #[serde(flatten)]
    binding: AclBinding,
}

#[derive(Debug, Deserialize, ToSchema)]
pub(super) struct CreateAclRequestDataList {
    data: Vec<AclBinding>,
}

#[derive(Debug, Serialize, ToSchema)]
struct DeletedAcls {
    data: Vec<AclData>,
}

/// Search ACLs
#[utoipa::path(get, path = "/acls", params(AclSelector),
    responses((status = 200, description = "The ACLs", body = ResourceList<AclData>)))]
pub(super) async fn v3_search_acls(
    cluster: Cluster,
    Query(selector): Query<AclSelector>,
    RawQuery(query): RawQuery,
) -> Reply {
    let found = acls::list(&cluster.session, without_empty(selector)).await?;
    let url = query.map_or_else(|| "/acls".to_owned(), |query| format!("/acls?{query}"));
    cluster.list("KafkaAclList", &url, found, AclData::of).await
}

/// Create an ACL
#[utoipa::path(post, path = "/acls", request_body = AclBinding,
    responses((status = 201, description = "The ACL is in force")))]
pub(super) async fn v3_create_acl(cluster: Cluster, Body(binding): Body<AclBinding>) -> Reply {
    acls::create(&cluster.session, vec![binding.clone()]).await?;
    Ok((StatusCode::CREATED, AclData::of(&cluster, &binding).resource.location(), ())
        .into_response())
}

/// Create several ACLs
// kafka-rest responds with 204, although its description says 201.
#[utoipa::path(post, path = "/acls:batch", request_body = CreateAclRequestDataList,
    responses((status = 204, description = "The ACLs are in force")))]
pub(super) async fn v3_create_acls(
    cluster: Cluster,
    Body(request): Body<CreateAclRequestDataList>,
) -> Result<StatusCode, Failure> {
    acls::create(&cluster.session, request.data).await?;
    Ok(StatusCode::NO_CONTENT)
}

/// Delete ACLs
///
/// `resource_type`, `pattern_type`, `operation` and `permission` are required; each may be `ANY`.
#[utoipa::path(delete, path = "/acls", params(AclSelector),
    responses((status = 200, description = "The deleted ACLs", body = DeletedAcls)))]
pub(super) async fn v3_delete_acls(cluster: Cluster, Query(selector): Query<AclSelector>) -> Reply {
    let required = [
        ("resource_type", &selector.resource_type),
        ("pattern_type", &selector.pattern_type),
        ("operation", &selector.operation),
        ("permission", &selector.permission),
    ];
    if let Some((name, _)) = required.iter().find(|(_, value)| value.is_none()) {
        let message = format!("{name} cannot be unspecified or UNKNOWN");
        return Err(ApiError::new(400, message).into());
    }
    let names = [("resource_name", &selector.resource_name), ("principal", &selector.principal)];
    if let Some((name, _)) = names.iter().find(|(_, value)| value.as_deref() == Some("")) {
        let message = format!("{name} is empty; leave it out to delete the ACLs with any {name}");
        return Err(ApiError::new(400, message).into());
    }
    let deleted = acls::delete(&cluster.session, selector).await?;
    let data = deleted.iter().map(|binding| AclData::of(&cluster, binding)).collect();
    Ok(reply::measured_json(&cluster.session, DeletedAcls { data }).await?)
}

/// In a search, an empty name, principal or host matches every ACL.
fn without_empty(mut selector: AclSelector) -> AclSelector {
    for text in [&mut selector.resource_name, &mut selector.principal, &mut selector.host] {
        text.take_if(|text| text.is_empty());
    }
    selector
}

impl AclData {
    fn of(cluster: &Cluster, binding: &AclBinding) -> Self {
        let fields = [
            ("resource_type", &binding.resource_type),
            ("resource_name", &binding.resource_name),
            ("pattern_type", &binding.pattern_type),
            ("principal", &binding.principal),
            ("host", &binding.host),
            ("operation", &binding.operation),
            ("permission", &binding.permission),
        ];
        let query = fields.map(|(name, value)| format!("{name}={}", Encoded(value))).join("&");
        let resource = cluster.unnamed_resource("KafkaAcl", format_args!("/acls?{query}"));
        Self { resource, binding: binding.clone() }
    }
}
