//! SCRAM users. Only salted keys are stored, and nothing returns them.

use std::iter::once;

use highwater_broker::session::Session;
use highwater_env::SystemRandom;
use highwater_metadata::scram::{ScramChange, ScramChangeError};
use highwater_security::Secret;
use highwater_security::acl::{Operation, Resource};
use highwater_security::sasl::scram::{
    InvalidCredential, SaltedPassword, ScramMechanism, ScramUser,
};
use highwater_security::usable::check_user_name;
use serde::Serialize;
use utoipa::ToSchema;

use super::{INVALID, blocking};
use crate::error::ApiError;

#[derive(Clone, Debug, Serialize, ToSchema)]
pub struct User {
    pub name: String,
    pub(crate) credentials: Vec<UserCredential>,
}

#[derive(Clone, Copy, Debug, Serialize, ToSchema)]
pub(crate) struct UserCredential {
    pub(crate) mechanism: &'static str,
    pub(crate) iterations: i32,
}

/// All users, sorted by name.
pub async fn list(session: &Session) -> Result<Vec<User>, ApiError> {
    blocking(session, |session| {
        let users = session.describe_scram_users()?;
        let user = |name: &str| {
            let credentials = users.credentials(name).into_iter();
            let credentials = credentials.map(|(mechanism, iterations)| UserCredential {
                mechanism: mechanism.name(),
                iterations,
            });
            User { name: name.to_owned(), credentials: credentials.collect() }
        };
        Ok(users.names().map(user).collect())
    })
    .await
}

/// Creates or replaces the credential of one mechanism, or by default those of both, one after the
/// other.
pub async fn set_password(
    session: &Session,
    name: &str,
    mechanism: Option<&str>,
    password: Secret,
    iterations: Option<i32>,
) -> Result<(), ApiError> {
    // Hashing is slow, so the right is checked before it.
    session.authorize(Operation::Alter, Resource::CLUSTER)?;
    let name = name.to_owned();
    let mechanisms = mechanisms(mechanism)?;
    if password.expose().is_empty() {
        return Err(ApiError::new(INVALID, InvalidCredential::EmptyPassword));
    }
    let iterations = iterations.unwrap_or(SaltedPassword::DEFAULT_ITERATIONS);
    blocking(session, move |session| {
        if let Err(error) = check_user_name(&name)
            && session.describe_scram_users()?.credentials(&name).is_empty()
        {
            return Err(ApiError::new(INVALID, error));
        }
        for mechanism in mechanisms {
            let SaltedPassword { salt, salted, .. } =
                SaltedPassword::new(mechanism, &password, iterations, &SystemRandom);
            let salt = salt.as_bytes();
            let user = ScramUser::new(&name, mechanism as i8, salt, salted.expose(), iterations);
            apply(session, ScramChange::Upsert { name: &name, user })?;
        }
        Ok(())
    })
    .await
}

/// Deletes the credential of one mechanism, or by default all of the user.
pub async fn delete(
    session: &Session,
    name: &str,
    mechanism: Option<&str>,
) -> Result<(), ApiError> {
    let name = name.to_owned();
    let mechanisms = mechanisms(mechanism)?;
    blocking(session, move |session| {
        let mut result = Err(ApiError::new(404, format_args!("User {name} not found.")));
        for mechanism in mechanisms {
            match apply(session, ScramChange::Delete { name: &name, mechanism: mechanism as i8 }) {
                Ok(()) => result = Ok(()),
                Err(error) if error.error_code == 404 => {}
                Err(error) => return Err(error),
            }
        }
        result
    })
    .await
}

fn apply(session: &Session, change: ScramChange<'_>) -> Result<(), ApiError> {
    use ScramChangeError::*;
    let result: Result<(), _> = session.alter_scram_users(once(change))?.into_values().collect();
    result.map_err(|error| match error {
        NotFound => ApiError::new(404, error),
        Invalid(_) | Duplicate | MetadataVersion | OverLimit(_) => ApiError::new(INVALID, error),
        Storage(_) => ApiError::new(503, error),
    })
}

fn mechanisms(name: Option<&str>) -> Result<Vec<ScramMechanism>, ApiError> {
    let mut mechanisms = ScramMechanism::ALL.to_vec();
    mechanisms.retain(|mechanism| name.is_none_or(|name| name == mechanism.name()));
    if mechanisms.is_empty() {
        return Err(ApiError::new(INVALID, "mechanism must be SCRAM-SHA-256 or SCRAM-SHA-512"));
    }
    Ok(mechanisms)
}
