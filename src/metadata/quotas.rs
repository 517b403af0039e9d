//! The client quotas of an image, and the rules for changing them (Kafka's
//! `ClientQuotaControlManager`).

use std::collections::btree_map::Entry;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use highwater_security::quota::{Entity, InvalidEntity, InvalidQuota, Quota, QuotaKey};

use super::change::{ChangeError, SizeLimitExceeded};
use super::image::Image;
use super::records::{MetadataRecord, OpaqueKey, quotas};

/// The name of each type in an entity, before validation. `None` is the default.
pub type EntityParts<'a> = BTreeMap<&'a str, Option<&'a str>>;

/// The changes to one entity, before validation.
#[derive(Debug)]
pub struct QuotaChange<'a> {
    pub entity: EntityParts<'a>,
    /// A key without a value is removed.
    pub values: Vec<(&'a str, Option<f64>)>,
}

/// One quota before and after a change; `None` where it does not exist.
#[derive(Debug)]
pub struct QuotaUpdate {
    pub before: Option<Quota>,
    pub after: Option<Quota>,
}

pub type QuotaListener = Box<dyn Fn(&[QuotaUpdate]) + Send + Sync>;

#[derive(Clone, Debug, thiserror::Error)]
pub enum QuotaChangeError {
    #[error(transparent)]
    Entity(#[from] InvalidEntity),
    #[error(transparent)]
    Value(#[from] InvalidQuota),
    #[error("Ignoring duplicate entity {0}")]
    RepeatedEntity(Entity),
    #[error("Duplicate quota key {0}")]
    RepeatedKey(String),
    #[error("Unable to perform excessively large batch operation.")]
    TooMany,
    #[error(transparent)]
    OverLimit(SizeLimitExceeded),
    #[error(transparent)]
    Storage(Arc<ChangeError>),
}

impl From<ChangeError> for QuotaChangeError {
    fn from(error: ChangeError) -> Self {
        match error {
            ChangeError::OverLimit(limit) => Self::OverLimit(limit),
            other => Self::Storage(Arc::new(other)),
        }
    }
}

impl Image {
    /// Every quota. Those of one entity are adjacent, and sorted by key.
    pub fn quotas(&self) -> impl Iterator<Item = Quota> {
        self.quota_records().filter_map(quotas::decode)
    }

    pub fn quota_records(&self) -> impl Iterator<Item = &[u8]> {
        let from_first = self.opaque.range(OpaqueKey::Quota(Vec::new(), String::new())..);
        let entries = from_first.take_while(|(key, _)| matches!(key, OpaqueKey::Quota(..)));
        entries.map(|(_, record)| &**record)
    }

    /// How the quotas with these keys differ in the `next` image.
    pub(super) fn quota_updates(&self, next: &Self, keys: &[OpaqueKey]) -> Vec<QuotaUpdate> {
        let find = |image: &Self, key: &OpaqueKey| quotas::decode(image.opaque.get(key)?);
        let update = |key| QuotaUpdate { before: find(self, key), after: find(next, key) };
        keys.iter().map(update).collect()
    }

    /// Returns the records for each entity. An entity that is listed twice is not changed.
    pub fn plan_quota_changes<'a>(
        &self,
        changes: impl Iterator<Item = QuotaChange<'a>>,
    ) -> BTreeMap<EntityParts<'a>, Result<Vec<MetadataRecord>, QuotaChangeError>> {
        let mut planned = BTreeMap::new();
        for QuotaChange { entity: parts, values } in changes {
            let entity = Entity::parse(parts.clone()).map_err(QuotaChangeError::from);
            match planned.entry(parts) {
                Entry::Vacant(entry) => {
                    entry
                        .insert(entity.and_then(|entity| self.plan_quota_change(&entity, &values)));
                }
                Entry::Occupied(mut entry) => {
                    *entry.get_mut() =
                        entity.and_then(|entity| Err(QuotaChangeError::RepeatedEntity(entity)));
                }
            }
        }
        planned
    }

    /// A removal is not validated, so that a stored quota that cannot be enforced can be removed.
    fn plan_quota_change(
        &self,
        entity: &Entity,
        values: &[(&str, Option<f64>)],
    ) -> Result<Vec<MetadataRecord>, QuotaChangeError> {
        let mut keys = BTreeSet::new();
        let mut records = Vec::new();
        for &(key, value) in values {
            if !keys.insert(key) {
                return Err(QuotaChangeError::RepeatedKey(key.to_owned()));
            }
            if let Some(value) = value {
                QuotaKey::validate(entity, key, value)?;
            }
            let stored = self.opaque.get(&quotas::image_key(entity.parts().collect(), key));
            if stored.and_then(|record| quotas::decode(record)).map(|quota| quota.value) != value {
                records.push(quotas::change(entity, key, value));
            }
        }
        Ok(records)
    }
}
