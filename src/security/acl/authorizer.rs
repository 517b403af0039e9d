//! The authorizer of a running broker. The metadata store publishes the ACLs to it, and any thread
//! reads them without a lock.

use std::sync::Arc;
use std::time::Duration;

use arc_swap::ArcSwap;
use highwater_config::BrokerSettings;
use highwater_observe::{Counter, info};

use super::index::AclIndex;
use super::model::{Operation, Resource};
use super::policy::{Identity, Policy};
use crate::audit::{LineRate, TARGET, truncated};

/// The policy, the current ACLs and the audit log.
#[derive(Debug)]
pub struct Authorizer {
    pub policy: Policy,
    acls: ArcSwap<AclIndex>,
    audit_rate: LineRate,
    denials: Counter,
}

impl Authorizer {
    /// An authorizer without ACLs, or `None` if the settings do not enforce any.
    pub fn configured(settings: &BrokerSettings) -> Option<Self> {
        settings.enforces_acls().then(|| Self {
            policy: Policy::new(&settings.super_users(), settings.allows_everyone_if_no_acl()),
            acls: ArcSwap::default(),
            audit_rate: LineRate::default(),
            denials: Counter::default(),
        })
    }

    pub fn acls(&self) -> Arc<AclIndex> {
        self.acls.load_full()
    }

    pub fn publish(&self, acls: AclIndex) {
        self.acls.store(Arc::new(acls));
    }

    pub fn allows(&self, who: &Identity, operation: Operation, resource: Resource<'_>) -> bool {
        self.policy.decide(&self.acls.load(), who, operation, resource).is_allowed()
    }

    /// Writes a denial to the audit log, with the rule that decides it. `now` is monotonic.
    pub fn audit(&self, denial: Denial<'_>, now: Duration) {
        self.denials.increment();
        let Some(suppressed) = self.audit_rate.admit(now) else { return };
        let Denial { who, operation, resource, api } = denial;
        let acls = self.acls.load();
        let rule = self.policy.decide(&acls, who, operation, resource);
        info!(
            target: TARGET,
            principal = ?truncated(&who.principal),
            host = %who.address,
            %operation,
            resource_type = %resource.resource_type,
            resource = ?truncated(resource.name),
            api = %api,
            rule = ?truncated(&rule.to_string()),
            suppressed,
            "access denied"
        );
    }

    /// The number of denials since startup, including those that got no line.
    pub fn denials(&self) -> u64 {
        self.denials.get()
    }
}

/// An operation that was requested and is not allowed.
#[derive(Clone, Copy, Debug)]
pub struct Denial<'a> {
    pub who: &'a Identity,
    pub operation: Operation,
    pub resource: Resource<'a>,
    pub api: &'a str,
}
