//! Describing, creating and deleting ACLs. Changes block until the metadata log is synced, and are
//! in force when they return.

use std::collections::HashSet;
use std::sync::Arc;

use highwater_metadata::records::cidr_acls_supported;
use highwater_metadata::{ChangeError, SizeLimitExceeded};
use highwater_security::acl::{
    Acl, AclFilter, AclIndex, Authorizer, InvalidAcl, Operation, Resource, StoredAcl,
};

use super::{Denied, Session};

/// The most ACLs that one request may create or delete, as in Kafka.
const CHANGES_MAX: usize = 10_000;

/// Why ACLs were not described, created or deleted.
#[derive(Clone, Debug, thiserror::Error)]
pub enum AclError {
    #[error(transparent)]
    Denied(#[from] Denied),
    #[error("No Authorizer is configured on the broker")]
    NoAuthorizer,
    #[error(transparent)]
    Invalid(#[from] InvalidAcl),
    #[error(
        "CIDR hosts need metadata.version 4.4-IV1 or later, because older Kafka releases would \
         ignore the ACL"
    )]
    RangesUnsupported,
    #[error(
        "One request can change at most {CHANGES_MAX} ACLs, and no more than fit in its response"
    )]
    TooMany,
    #[error(transparent)]
    OverLimit(SizeLimitExceeded),
    #[error(
        "The filter matches an ACL that is mirrored from another cluster. Delete it there, or add \
         an ACL that denies the access"
    )]
    Mirrored,
    #[error("The change was not applied: {0}")]
    Storage(Arc<str>),
}

/// The right to read the ACLs, and a snapshot of them.
#[derive(Debug)]
pub struct AclReader(pub Arc<AclIndex>);

/// The right to change the ACLs.
#[derive(Debug)]
pub struct AclEditor {
    session: Session,
    authorizer: Arc<Authorizer>,
}

impl Session {
    pub fn read_acls(&self) -> Result<AclReader, AclError> {
        Ok(AclReader(self.authorizer_for(Operation::Describe)?.acls()))
    }

    pub fn edit_acls(&self) -> Result<AclEditor, AclError> {
        let authorizer = Arc::clone(self.authorizer_for(Operation::Alter)?);
        Ok(AclEditor { session: self.clone(), authorizer })
    }

    fn authorizer_for(&self, operation: Operation) -> Result<&Arc<Authorizer>, AclError> {
        self.authorize(operation, Resource::CLUSTER)?;
        Ok(&self.subject().ok_or(AclError::NoAuthorizer)?.authorizer)
    }
}

impl AclEditor {
    /// Creates the valid ACLs in one change; one result for each. An ACL that exists succeeds.
    pub fn create(&self, requested: Vec<Result<Acl, InvalidAcl>>) -> Vec<Result<(), AclError>> {
        if requested.len() > CHANGES_MAX {
            return vec![Err(AclError::TooMany); requested.len()];
        }
        let broker = self.session.broker();
        let _changes = broker.admin.lock_changes();
        let has_ranges = cidr_acls_supported(broker.metadata.image().metadata_version());
        let checked = requested.into_iter().map(|acl| match acl? {
            acl if acl.host.is_range() && !has_ranges => Err(AclError::RangesUnsupported),
            acl => Ok(acl),
        });
        let checked: Vec<_> = checked.collect();
        let existing = self.authorizer.acls();
        let mut seen = HashSet::new();
        let valid = checked.iter().flatten();
        let new: Vec<_> =
            valid.filter(|acl| !existing.contains(acl) && seen.insert(*acl)).collect();
        let written = broker.metadata.create_acls(&new).map_err(|error| match error {
            ChangeError::OverLimit(limit) => AclError::OverLimit(limit),
            error => storage(error),
        });
        if written.is_ok() {
            new.iter().for_each(|acl| self.session.audit("created an ACL", acl));
        }
        checked.into_iter().map(|acl| acl.and_then(|_| written.clone())).collect()
    }

    /// Deletes the ACLs that match any filter in one change, and returns those of each filter.
    pub fn delete(
        &self,
        filters: Vec<Result<AclFilter<'_>, InvalidAcl>>,
    ) -> Vec<Result<Vec<Arc<StoredAcl>>, AclError>> {
        if filters.len() > CHANGES_MAX {
            return vec![Err(AclError::TooMany); filters.len()];
        }
        let broker = self.session.broker();
        // The lock guarantees that the selected ACLs still exist when their removal is written.
        let _changes = broker.admin.lock_changes();
        let acls = self.authorizer.acls();
        let image = broker.metadata.image();
        let is_mirroring = broker.admin.mirror.get().is_some_and(|rules| rules.copies_acls());
        let mut remaining = CHANGES_MAX;
        let mut remaining_bytes = self.session.response_memory().response_bytes_max();
        let select = |filter: Result<AclFilter<'_>, InvalidAcl>| -> Result<Vec<_>, AclError> {
            let selected: Vec<_> = acls.select(filter?).take(remaining + 1).cloned().collect();
            if is_mirroring && selected.iter().any(|stored| image.is_copied_acl(stored.id)) {
                return Err(AclError::Mirrored);
            }
            remaining = remaining.checked_sub(selected.len()).ok_or(AclError::TooMany)?;
            let bytes = selected.iter().map(|stored| stored.acl.text_len()).sum();
            remaining_bytes = remaining_bytes.checked_sub(bytes).ok_or(AclError::TooMany)?;
            Ok(selected)
        };
        let selected: Vec<_> = filters.into_iter().map(select).collect();
        let mut seen = HashSet::new();
        let all = selected.iter().flatten().flatten();
        let distinct: Vec<_> = all.filter(|stored| seen.insert(stored.id)).collect();
        let ids: Vec<_> = distinct.iter().map(|stored| stored.id).collect();
        let written = broker.metadata.delete_acls(&ids).map_err(storage);
        if written.is_ok() {
            distinct.iter().for_each(|stored| self.session.audit("deleted an ACL", &stored.acl));
        }
        selected.into_iter().map(|acls| written.clone().and(acls)).collect()
    }

    /// An upper bound on the memory of the deleted ACLs, if each takes `fixed_bytes` plus its
    /// strings and no two filters overlap.
    pub fn deleted_bytes_max(&self, fixed_bytes: usize) -> usize {
        let acls = self.authorizer.acls();
        acls.bytes(fixed_bytes).min(CHANGES_MAX * fixed_bytes + acls.bytes(0))
    }
}

fn storage(error: impl std::fmt::Display) -> AclError {
    AclError::Storage(error.to_string().into())
}
