//! What a caller may do. Without an authorizer everything is allowed, at the cost of one branch.
//!
//! [`Session::authorize`] is for what the caller has asked for by name, and audits a denial.
//! [`Session::allows`] is for filtering and for the first of two alternatives, and is silent.
//!
//! Two rules add to the ACLs. A topic into which the broker has copied dead letters needs Read on
//! their sources too. The transactional id of a redrive has the rights of its group.

use std::sync::Arc;

use highwater_config::share::dead_letter_sources;
use highwater_coordinator::REDRIVE_GROUP_PREFIX;
use highwater_metadata::ConfigResource;
use highwater_security::acl::{Authorizer, Denial, Identity, Operation, Resource, ResourceType};
use highwater_types::error_code::ErrorCode;

use super::{Caller, ListenerId, Session};
use crate::Broker;
use crate::cluster::{CLUSTER_OPERATIONS, GROUP_OPERATIONS, TOPIC_OPERATIONS};

/// The caller lacks a right on a resource of this type.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{0} authorization failed.")]
pub struct Denied(pub ResourceType);

impl From<Denied> for ErrorCode {
    fn from(Denied(resource_type): Denied) -> Self {
        match resource_type {
            ResourceType::Topic => Self::TopicAuthorizationFailed,
            ResourceType::Group => Self::GroupAuthorizationFailed,
            ResourceType::Cluster => Self::ClusterAuthorizationFailed,
            ResourceType::TransactionalId => Self::TransactionalIdAuthorizationFailed,
            ResourceType::DelegationToken | ResourceType::User => {
                Self::DelegationTokenAuthorizationFailed
            }
        }
    }
}

/// The rights that an API checks. Debug builds assert that it checks no others, so that the
/// documentation generated from these declarations stays true.
#[derive(Debug)]
pub struct ApiRights {
    pub api: &'static str,
    pub checks: &'static [(Operation, ResourceType)],
}

/// The outcomes for the allowed items of a request, and the items that were denied.
#[derive(Debug)]
pub struct Screened<Outcome, Item = String> {
    pub outcomes: Vec<Outcome>,
    pub denied: Vec<Item>,
}

/// A caller on a broker that enforces ACLs.
#[derive(Debug)]
pub(super) struct Subject {
    pub(super) authorizer: Arc<Authorizer>,
    pub(super) identity: Identity,
}

impl Subject {
    pub(super) fn of(broker: &Broker, caller: &Caller) -> Option<Self> {
        if caller.listener == ListenerId::Internal {
            return None;
        }
        let authorizer = Arc::clone(broker.metadata.authorizer()?);
        let identity =
            authorizer.policy.identify(caller.principal.to_string(), caller.address.ip());
        Some(Self { authorizer, identity })
    }
}

impl Session {
    /// This handle, for serving one request of an API.
    pub fn for_api(self, rights: &'static ApiRights) -> Self {
        Self { api_rights: Some(rights), ..self }
    }

    pub fn allows(&self, operation: Operation, resource: Resource<'_>) -> bool {
        let Some(subject) = self.subject() else { return true };
        let (operation, resource) = as_in_acls(operation, resource);
        subject.authorizer.allows(&subject.identity, operation, resource)
            && self.unreadable_source(subject, operation, resource).is_none()
    }

    pub fn authorize(&self, operation: Operation, resource: Resource<'_>) -> Result<(), Denied> {
        let check = (operation, resource.resource_type);
        debug_assert!(
            self.api_rights.is_none_or(|rights| rights.checks.contains(&check)),
            "{check:?} is missing from {:?}",
            self.api_rights
        );
        let Some(subject) = self.subject() else { return Ok(()) };
        let denied = Err(Denied(resource.resource_type));
        let (operation, resource) = as_in_acls(operation, resource);
        if !subject.authorizer.allows(&subject.identity, operation, resource) {
            self.audit_denial(subject, operation, resource);
            return denied;
        }
        if let Some(source) = self.unreadable_source(subject, operation, resource) {
            self.audit_denial(subject, Operation::Read, Resource::topic(&source));
            return denied;
        }
        Ok(())
    }

    fn audit_denial(&self, subject: &Subject, operation: Operation, resource: Resource<'_>) {
        let api = self.api_rights.map_or("none", |rights| rights.api);
        let denial = Denial { who: &subject.identity, operation, resource, api };
        subject.authorizer.audit(denial, self.clock().monotonic());
    }

    /// Returns a topic that the caller may not read, and whose records `operation` would expose
    /// through their dead letters.
    fn unreadable_source(
        &self,
        subject: &Subject,
        operation: Operation,
        resource: Resource<'_>,
    ) -> Option<String> {
        if !needs_dead_letter_sources(&subject.identity, operation, resource) {
            return None;
        }
        let image = self.broker().metadata.image();
        let name = image.topic(resource.name)?.name.clone();
        let overrides = image.configs.get(&ConfigResource::Topic(name))?;
        let Subject { authorizer, identity } = subject;
        dead_letter_sources(overrides)
            .find(|source| !authorizer.allows(identity, Operation::Read, Resource::topic(source)))
            .map(str::to_owned)
    }

    /// The operations that the caller may perform, as one bit per `AclOperation` code (KIP-430).
    pub fn authorized_operations(&self, resource: Resource<'_>) -> i32 {
        let supported = match resource.resource_type {
            ResourceType::Topic => TOPIC_OPERATIONS,
            ResourceType::Group => GROUP_OPERATIONS,
            ResourceType::Cluster if self.allows(Operation::Describe, resource) => {
                CLUSTER_OPERATIONS
            }
            _ => 0,
        };
        if self.subject().is_none() {
            return supported;
        }
        let bit = |operation: &Operation| supported & (1 << operation.code());
        let allowed =
            |operation: &&Operation| bit(operation) != 0 && self.allows(**operation, resource);
        Operation::ALL.iter().filter(allowed).map(bit).sum()
    }

    pub fn denials(&self) -> u64 {
        self.subject().map_or(0, |subject| subject.authorizer.denials())
    }

    pub(super) fn subject(&self) -> Option<&Subject> {
        self.inner.subject.as_ref()
    }
}

/// True if `operation` also needs Read on the topics whose dead letters `resource` has. Whoever may
/// alter the configs could remove the list of those.
pub fn needs_dead_letter_sources(
    who: &Identity,
    operation: Operation,
    resource: Resource<'_>,
) -> bool {
    resource.resource_type == ResourceType::Topic
        && matches!(operation, Operation::Read | Operation::AlterConfigs)
        && !who.is_super_user
}

/// Whoever may commit the position of a redrive may also use the transactional id of that name.
pub fn as_in_acls(operation: Operation, resource: Resource<'_>) -> (Operation, Resource<'_>) {
    let is_redrive = resource.resource_type == ResourceType::TransactionalId
        && resource.name.starts_with(REDRIVE_GROUP_PREFIX);
    if is_redrive && operation == Operation::Write {
        return (Operation::Read, Resource::group(resource.name));
    }
    (operation, resource)
}
