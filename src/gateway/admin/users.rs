//! SCRAM users.

use axum::Extension;
use axum::http::StatusCode;
use axum::response::Response;
use highwater_broker::off_thread;
use highwater_broker::session::Session;
use highwater_gateway_service::admin::page::Page;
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
