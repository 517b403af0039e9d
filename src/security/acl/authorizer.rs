//! Decides whether an identity may perform an operation on a resource, and by which rule.
//!
//! A [`Policy`] is pure. The [`Authorizer`] of a running broker adds the current ACLs, which the
//! metadata store publishes and any thread reads without a lock, and the audit log.

use std::collections::HashSet;
use std::fmt;
use std::net::IpAddr;
use std::sync::Arc;
use std::time::Duration;

use arc_swap::ArcSwap;
use highwater_config::BrokerSettings;
use highwater_observe::{Counter, info};

use super::index::AclIndex;
use super::model::{ANY_PRINCIPAL, Acl, Operation, Permission, Resource, ResourceType};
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

/// The settings that take part in a decision.
#[derive(Clone, Debug)]
pub struct Policy {
    super_users: HashSet<String>,
    allows_if_no_acl: bool,
}

/// A principal at an address, as one [`Policy`] sees it.
#[derive(Clone, Debug)]
pub struct Identity {
    pub principal: String,
    pub address: IpAddr,
    pub is_super_user: bool,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Decision<'a> {
    SuperUser,
    /// A DENY if any applies, otherwise an ALLOW.
    Acl(&'a Acl),
    /// The resource has no ACL, and `allow.everyone.if.no.acl.found` is set.
    NoAclOnResource,
    NothingAllows,
}

impl Policy {
    /// Takes the values of `super.users` and `allow.everyone.if.no.acl.found`. Super users are
    /// separated by semicolons, because the names in certificates contain commas.
    pub fn new(super_users: &str, allows_if_no_acl: bool) -> Self {
        let super_users = super_users.split(';').map(str::trim).filter(|name| !name.is_empty());
        Self { super_users: super_users.map(str::to_owned).collect(), allows_if_no_acl }
    }

    pub fn identify(&self, principal: String, address: IpAddr) -> Identity {
        let is_super_user = self.super_users.contains(&principal);
        Identity { principal, address: address.to_canonical(), is_super_user }
    }

    pub fn decide<'a>(
        &self,
        acls: &'a AclIndex,
        who: &Identity,
        operation: Operation,
        resource: Resource<'_>,
    ) -> Decision<'a> {
        if who.is_super_user {
            return Decision::SuperUser;
        }
        let mut deciding: Option<&Acl> = None;
        for principal in [who.principal.as_str(), ANY_PRINCIPAL] {
            acls.for_each_on(principal, resource, |acl| {
                let is_denied = deciding.is_some_and(|acl| acl.permission == Permission::Deny);
                if !is_denied && acl.covers(operation) && acl.host.matches(who.address) {
                    deciding = Some(acl);
                }
            });
        }
        match deciding {
            Some(acl) => Decision::Acl(acl),
            None if self.allows_if_no_acl && !acls.has_acl_on(resource) => {
                Decision::NoAclOnResource
            }
            None => Decision::NothingAllows,
        }
    }

    /// Whether `operation` is allowed on some resource of a type, which need not exist (Kafka's
    /// `authorizeByResourceType`).
    pub fn allows_some(
        &self,
        acls: &AclIndex,
        who: &Identity,
        operation: Operation,
        resource_type: ResourceType,
    ) -> bool {
        let allows = |name: &str| {
            self.decide(acls, who, operation, Resource { resource_type, name }).is_allowed()
        };
        // No real name contains NUL, so only the ACLs that cover the whole prefix apply to this.
        let allows_under = |prefix: &str| allows(&format!("{prefix}\0"));
        let principals = [who.principal.as_str(), ANY_PRINCIPAL].into_iter();
        let mut patterns =
            principals.flat_map(|principal| acls.patterns_of(principal, resource_type));
        allows_under("")
            || patterns
                .any(|pattern| pattern.prefix().map_or_else(|| allows(&pattern.name), allows_under))
    }
}

impl Decision<'_> {
    pub fn is_allowed(self) -> bool {
        match self {
            Self::SuperUser | Self::NoAclOnResource => true,
            Self::Acl(acl) => acl.permission == Permission::Allow,
            Self::NothingAllows => false,
        }
    }
}

impl fmt::Display for Decision<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::SuperUser => f.write_str("the principal is in super.users"),
            Self::Acl(acl) => acl.fmt(f),
            Self::NoAclOnResource => {
                f.write_str("the resource has no ACL and allow.everyone.if.no.acl.found is true")
            }
            Self::NothingAllows => f.write_str("no ACL allows it"),
        }
    }
}
