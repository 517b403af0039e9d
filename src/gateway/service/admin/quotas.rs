//! Client quotas.

use std::collections::BTreeMap;
use std::iter::once;

use highwater_broker::session::Session;
use highwater_broker::topics::Mode;
use highwater_metadata::quotas::{QuotaChange, QuotaChangeError};
use highwater_security::quota::Quota;
use highwater_security::usable::check_user_name;
use serde::Serialize;
use utoipa::ToSchema;

use super::{INVALID, blocking, check_length};
use crate::error::ApiError;

/// The quotas of one entity.
#[derive(Clone, Debug, Serialize, ToSchema)]
pub struct EntityQuotas {
    /// The name for `user`, `client-id` or both, or for `ip`. Null is the default entity.
    pub(crate) entity: BTreeMap<String, Option<String>>,
    pub(crate) values: BTreeMap<String, f64>,
}

impl EntityQuotas {
    /// What a search looks in, such as `user alice, client-id (default)`.
    pub fn name(&self) -> String {
        let part = |(kind, name): (&String, &Option<String>)| {
            format!("{kind} {}", name.as_deref().unwrap_or("(default)"))
        };
        Vec::from_iter(self.entity.iter().rev().map(part)).join(", ")
    }
}

pub async fn list(session: &Session) -> Result<Vec<EntityQuotas>, ApiError> {
    blocking(session, |session| {
        let quotas: Vec<Quota> = session.describe_quotas()?.iter().collect();
        let entities = quotas.chunk_by(|a, b| a.entity == b.entity).map(|quotas| {
            let parts = quotas[0].entity.parts();
            EntityQuotas {
                entity: parts.map(|(kind, name)| (kind.into(), name.map(Into::into))).collect(),
                values: quotas.iter().map(|quota| (quota.key.clone(), quota.value)).collect(),
            }
        });
        let mut entities = Vec::from_iter(entities);
        entities.sort_by_cached_key(EntityQuotas::name);
        Ok(entities)
    })
    .await
}

/// Sets the quotas that have a value, and removes the others, atomically.
pub async fn alter(
    session: &Session,
    entity: BTreeMap<String, Option<String>>,
    values: BTreeMap<String, Option<f64>>,
) -> Result<(), ApiError> {
    use QuotaChangeError::*;
    entity.values().flatten().try_for_each(|name| check_length("the name of an entity", name))?;
    // Such a quota can still be removed.
    if let Some(Some(user)) = entity.get("user")
        && values.values().any(Option::is_some)
    {
        check_user_name(user).map_err(|error| ApiError::new(INVALID, error))?;
    }
    blocking(session, move |session| {
        let change = QuotaChange {
            entity: entity.iter().map(|(kind, name)| (kind.as_str(), name.as_deref())).collect(),
            values: values.iter().map(|(key, value)| (key.as_str(), *value)).collect(),
        };
        let results = session.alter_quotas(once(change), Mode::Apply)?;
        results.into_values().collect::<Result<(), _>>().map_err(|error| match error {
            Entity(_) | Value(_) | RepeatedEntity(_) | RepeatedKey(_) | TooMany | OverLimit(_) => {
                ApiError::new(INVALID, error)
            }
            Storage(_) => ApiError::new(503, error),
        })
    })
    .await
}
