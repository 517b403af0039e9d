//! Describing and changing client quotas. `throttling` applies them.

mod mutations;
pub(super) mod throttling;

use std::collections::BTreeMap;

use highwater_metadata::Addition;
use highwater_metadata::quotas::{EntityParts, QuotaChange, QuotaChangeError};
use highwater_security::acl::{Operation, Resource};
use highwater_security::quota::Quota;

use super::{Denied, MetadataView, Session};
use crate::quotas::QuotaStats;
use crate::topics::{BATCH_RECORDS_MAX, Mode};

impl Session {
    pub fn describe_quotas(&self) -> Result<StoredQuotas, Denied> {
        self.authorize(Operation::DescribeConfigs, Resource::CLUSTER)?;
        Ok(StoredQuotas(self.metadata()))
    }

    /// Returns one result for each entity. The valid changes are written as one atomic change, and
    /// are in force when this returns. Blocks until the metadata log is synced.
    pub fn alter_quotas<'a>(
        &self,
        changes: impl Iterator<Item = QuotaChange<'a>>,
        mode: Mode,
    ) -> Result<BTreeMap<EntityParts<'a>, Result<(), QuotaChangeError>>, Denied> {
        self.authorize(Operation::AlterConfigs, Resource::CLUSTER)?;
        let _changes = self.broker().admin.lock_changes();
        let planned = self.broker().metadata.image().plan_quota_changes(changes);
        let records: Vec<_> = planned.values().flatten().flatten().cloned().collect();
        let written = match records.len() {
            count if count > BATCH_RECORDS_MAX => Err(QuotaChangeError::TooMany),
            0 => Ok(()),
            _ if mode == Mode::Apply => {
                self.broker().metadata.change_quotas(records).map_err(QuotaChangeError::from)
            }
            _ => {
                let admitted = self.broker().metadata.dry_run().admit(Addition::Quotas(&records));
                admitted.map_err(QuotaChangeError::OverLimit)
            }
        };
        if mode == Mode::Apply && written.is_ok() {
            let changed = planned.iter().filter(|(_, plan)| plan.iter().flatten().next().is_some());
            changed.for_each(|(entity, _)| self.audit("changed quotas", describe_entity(entity)));
        }
        Ok(planned.into_iter().map(|(entity, plan)| (entity, plan.and(written.clone()))).collect())
    }

    pub fn quota_stats(&self) -> QuotaStats {
        self.quotas().stats()
    }
}

fn describe_entity(entity: &EntityParts<'_>) -> String {
    let parts = entity.iter().map(|(kind, name)| format!("{kind}={}", name.unwrap_or("<default>")));
    parts.collect::<Vec<_>>().join(",")
}

/// The quotas at one point in time.
#[derive(Debug)]
pub struct StoredQuotas(MetadataView);

impl StoredQuotas {
    /// Those of one entity are adjacent.
    pub fn iter(&self) -> impl Iterator<Item = Quota> {
        self.0.image.quotas()
    }

    /// An estimate of the memory needed to decode them all and to encode them again.
    pub fn bytes(&self) -> usize {
        self.0.image.quota_records().map(|record| size_of::<Quota>() + 4 * record.len()).sum()
    }
}
