//! An ACL and its parts, with the codes that Kafka uses on the wire and in the metadata log, and
//! the filter that selects ACLs.

use std::fmt;

use super::host::Host;

/// As a literal resource name or as a host, this matches everything.
pub(super) const WILDCARD: &str = "*";

/// Matches every principal.
pub(super) const ANY_PRINCIPAL: &str = "User:*";

const CLUSTER_NAME: &str = "kafka-cluster";

/// Declares an enum whose values have a code. The codes for UNKNOWN and ANY are not values.
macro_rules! coded {
    ($(#[$doc:meta])* $name:ident as $what:literal { $($value:ident = $code:literal,)* }) => {
        $(#[$doc])*
        #[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
        pub enum $name {
            $($value = $code,)*
        }

        impl $name {
            pub const ALL: &'static [Self] = &[$(Self::$value),*];

            pub const fn code(self) -> i8 {
                self as i8
            }

            pub fn from_code(code: i8) -> Result<Self, InvalidAcl> {
                let found = Self::ALL.iter().find(|value| value.code() == code);
                found.copied().ok_or(InvalidAcl::Code { what: $what, code })
            }
        }

        impl fmt::Display for $name {
            fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                fmt::Debug::fmt(self, f)
            }
        }
    };
}

coded! {
    /// Kafka's `ResourceType`.
    ResourceType as "resource type" {
        Topic = 2,
        Group = 3,
        Cluster = 4,
        TransactionalId = 5,
        DelegationToken = 6,
        User = 7,
    }
}

coded! {
    /// How the name in an ACL is compared with that of a resource.
    PatternType as "pattern type" {
        Literal = 3,
        Prefixed = 4,
    }
}

coded! {
    /// Kafka's `AclOperation`.
    Operation as "operation" {
        All = 2,
        Read = 3,
        Write = 4,
        Create = 5,
        Delete = 6,
        Alter = 7,
        Describe = 8,
        ClusterAction = 9,
        DescribeConfigs = 10,
        AlterConfigs = 11,
        IdempotentWrite = 12,
        CreateTokens = 13,
        DescribeTokens = 14,
        TwoPhaseCommit = 15,
    }
}

coded! {
    /// Kafka's `AclPermissionType`.
    Permission as "permission type" {
        Deny = 2,
        Allow = 3,
    }
}

/// What an operation acts on. It need not exist.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Resource<'a> {
    pub resource_type: ResourceType,
    pub name: &'a str,
}

impl<'a> Resource<'a> {
    pub const CLUSTER: Self = Self { resource_type: ResourceType::Cluster, name: CLUSTER_NAME };

    pub const fn topic(name: &'a str) -> Self {
        Self { resource_type: ResourceType::Topic, name }
    }

    pub const fn group(name: &'a str) -> Self {
        Self { resource_type: ResourceType::Group, name }
    }

    pub const fn transactional_id(name: &'a str) -> Self {
        Self { resource_type: ResourceType::TransactionalId, name }
    }
}

#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct ResourcePattern {
    pub resource_type: ResourceType,
    pub name: Box<str>,
    pub pattern_type: PatternType,
}

impl ResourcePattern {
    pub(super) fn matches(&self, resource: Resource<'_>) -> bool {
        self.resource_type == resource.resource_type && self.matches_name(resource.name)
    }

    fn matches_name(&self, name: &str) -> bool {
        self.prefix().map_or_else(|| *self.name == *name, |prefix| name.starts_with(prefix))
    }

    /// What all matching names begin with; `None` if only one name matches.
    pub(super) fn prefix(&self) -> Option<&str> {
        match self.pattern_type {
            PatternType::Literal => (*self.name == *WILDCARD).then_some(""),
            PatternType::Prefixed => Some(&self.name),
        }
    }
}

/// Allows or denies an operation on some resources to a principal (Kafka's `AclBinding`).
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct Acl {
    pub pattern: ResourcePattern,
    pub principal: Box<str>,
    pub host: Host,
    pub operation: Operation,
    pub permission: Permission,
}

/// An ACL or a filter as it is encoded. `Text` is optional in a filter.
#[derive(Clone, Copy, Debug)]
pub struct AclFields<Text> {
    pub resource_type: i8,
    pub name: Text,
    pub pattern_type: i8,
    pub principal: Text,
    pub host: Text,
    pub operation: i8,
    pub permission: i8,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum InvalidAcl {
    #[error("Invalid {what} {code}")]
    Code { what: &'static str, code: i8 },
    #[error("Invalid empty resource name")]
    EmptyName,
    #[error("The only valid name for the CLUSTER resource is {CLUSTER_NAME}")]
    ClusterName,
    #[error("The principal must be a type and a name separated by a colon, such as User:alice")]
    Principal,
    #[error("The host must not be empty; * matches every host")]
    EmptyHost,
    #[error("The host is not a valid CIDR range, such as 10.0.0.0/8")]
    Range,
}

impl Acl {
    /// Interprets the fields of a stored ACL.
    pub fn from_fields(fields: AclFields<&str>) -> Result<Self, InvalidAcl> {
        Ok(Self {
            pattern: ResourcePattern {
                resource_type: ResourceType::from_code(fields.resource_type)?,
                name: fields.name.into(),
                pattern_type: PatternType::from_code(fields.pattern_type)?,
            },
            principal: fields.principal.into(),
            host: Host::parse(fields.host),
            operation: Operation::from_code(fields.operation)?,
            permission: Permission::from_code(fields.permission)?,
        })
    }

    /// Like [`Self::from_fields`], with the rules for a new ACL.
    pub fn validated(fields: AclFields<&str>) -> Result<Self, InvalidAcl> {
        let acl = Self::from_fields(fields)?;
        let is_cluster = acl.pattern.resource_type == ResourceType::Cluster;
        let faults = [
            (is_cluster && fields.name != CLUSTER_NAME, InvalidAcl::ClusterName),
            (fields.name.is_empty(), InvalidAcl::EmptyName),
            (!fields.principal.contains(':'), InvalidAcl::Principal),
            (fields.host.is_empty(), InvalidAcl::EmptyHost),
            (fields.host.contains('/') && !acl.host.is_range(), InvalidAcl::Range),
        ];
        faults.into_iter().find(|(is_found, _)| *is_found).map_or(Ok(acl), |(_, fault)| Err(fault))
    }

    pub fn fields(&self) -> AclFields<&str> {
        AclFields {
            resource_type: self.pattern.resource_type.code(),
            name: &self.pattern.name,
            pattern_type: self.pattern.pattern_type.code(),
            principal: &self.principal,
            host: self.host.as_str(),
            operation: self.operation.code(),
            permission: self.permission.code(),
        }
    }

    /// The total length of the strings, for estimating memory.
    pub fn text_len(&self) -> usize {
        self.pattern.name.len() + self.principal.len() + self.host.as_str().len()
    }

    /// Whether the ACL speaks about `operation`. Only an ALLOW implies other operations.
    pub(super) fn covers(&self, operation: Operation) -> bool {
        use Operation::{All, Alter, AlterConfigs, Delete, Describe, DescribeConfigs, Read, Write};
        match (self.operation, operation) {
            (All, _) => true,
            (Read | Write | Delete | Alter, Describe) | (AlterConfigs, DescribeConfigs) => {
                self.permission == Permission::Allow
            }
            (own, _) => own == operation,
        }
    }
}

impl fmt::Display for Acl {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { pattern, principal, host, operation, permission } = self;
        let ResourcePattern { resource_type, name, pattern_type } = pattern;
        write!(f, "{permission} {principal} from {} to {operation} ", host.as_str())?;
        write!(f, "{resource_type}:{pattern_type}:{name}")
    }
}

/// The code that matches every value of a field.
pub const ANY: i8 = 1;

/// The pattern type that selects every ACL that applies to the named resource.
pub const MATCH: i8 = 2;

/// Selects ACLs to describe or delete (Kafka's `AclBindingFilter`). A field that is `None` matches
/// every ACL. The principal and host are compared as text.
#[derive(Clone, Copy, Debug)]
pub struct AclFilter<'a> {
    resource_type: Option<ResourceType>,
    name: Option<&'a str>,
    patterns: Patterns,
    pub(super) principal: Option<&'a str>,
    host: Option<&'a str>,
    operation: Option<Operation>,
    permission: Option<Permission>,
}

#[derive(Clone, Copy, Debug)]
enum Patterns {
    Any,
    Matching,
    Only(PatternType),
}

impl<'a> AclFields<Option<&'a str>> {
    /// The filter for every ACL that applies to `resource`.
    pub fn applying_to(resource: Resource<'a>) -> Self {
        Self {
            resource_type: resource.resource_type.code(),
            name: Some(resource.name),
            pattern_type: MATCH,
            principal: None,
            host: None,
            operation: ANY,
            permission: ANY,
        }
    }
}

impl<'a> AclFilter<'a> {
    pub fn from_fields(fields: AclFields<Option<&'a str>>) -> Result<Self, InvalidAcl> {
        let given = |code: i8| Some(code).filter(|code| *code != ANY);
        Ok(Self {
            resource_type: given(fields.resource_type).map(ResourceType::from_code).transpose()?,
            name: fields.name,
            patterns: match fields.pattern_type {
                ANY => Patterns::Any,
                MATCH => Patterns::Matching,
                code => Patterns::Only(PatternType::from_code(code)?),
            },
            principal: fields.principal,
            host: fields.host,
            operation: given(fields.operation).map(Operation::from_code).transpose()?,
            permission: given(fields.permission).map(Permission::from_code).transpose()?,
        })
    }

    pub(super) fn matches(&self, acl: &Acl) -> bool {
        self.matches_pattern(&acl.pattern)
            && self.principal.is_none_or(|principal| *principal == *acl.principal)
            && self.host.is_none_or(|host| host == acl.host.as_str())
            && self.operation.is_none_or(|operation| operation == acl.operation)
            && self.permission.is_none_or(|permission| permission == acl.permission)
    }

    fn matches_pattern(&self, pattern: &ResourcePattern) -> bool {
        let has_name = || self.name.is_none_or(|name| *name == *pattern.name);
        self.resource_type.is_none_or(|wanted| wanted == pattern.resource_type)
            && match self.patterns {
                Patterns::Any => has_name(),
                Patterns::Matching => self.name.is_none_or(|name| pattern.matches_name(name)),
                Patterns::Only(wanted) => wanted == pattern.pattern_type && has_name(),
            }
    }
}
