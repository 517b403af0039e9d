//! The options that name a resource, an operation or a set of ACLs.

use clap::{ArgGroup, Args};
use highwater_cli_base::output::joined;
use highwater_security::acl::{
    ANY, AclFields, Operation, PatternType, Permission, Resource, ResourceType,
};

/// The id of the group of resource options. Commands that need a resource require it.
pub(super) const RESOURCE: &str = "resource";

#[derive(Debug, Args)]
#[command(group = ArgGroup::new(RESOURCE).args(["topic", "group", "transactional_id", "cluster", "delegation_token", "user_principal"]))]
pub(super) struct ResourceArguments {
    /// A topic; '*' stands for all
    #[arg(long, value_name = "NAME")]
    topic: Option<String>,
    /// A group; '*' stands for all
    #[arg(long, value_name = "NAME")]
    group: Option<String>,
    /// A transactional id; '*' stands for all
    #[arg(long, value_name = "ID")]
    transactional_id: Option<String>,
    /// The cluster
    #[arg(long)]
    cluster: bool,
    /// A delegation token; '*' stands for all
    #[arg(long, value_name = "ID")]
    delegation_token: Option<String>,
    /// The owner of delegation tokens, such as User:alice; '*' stands for all
    #[arg(long, value_name = "TYPE:NAME")]
    user_principal: Option<String>,
}

impl ResourceArguments {
    pub(super) fn resource(&self) -> Option<Resource<'_>> {
        let named = [
            (ResourceType::Topic, &self.topic),
            (ResourceType::Group, &self.group),
            (ResourceType::TransactionalId, &self.transactional_id),
            (ResourceType::DelegationToken, &self.delegation_token),
            (ResourceType::User, &self.user_principal),
        ];
        let mut given = named.into_iter().filter_map(|(resource_type, name)| {
            Some(Resource { resource_type, name: name.as_deref()? })
        });
        given.next().or(self.cluster.then_some(Resource::CLUSTER))
    }
}

#[derive(Debug, Args)]
pub(super) struct FilterArguments {
    /// Only the ACLs that name this principal, such as User:alice
    #[arg(long, value_name = "TYPE:NAME")]
    principal: Option<String>,
    #[command(flatten)]
    resource: ResourceArguments,
    /// Only the ACLs for the prefix given as the name
    #[arg(long, requires = RESOURCE)]
    prefixed: bool,
    /// Only the ACLs with this host
    #[arg(long, value_name = "HOST")]
    host: Option<String>,
    /// Only the ACLs with this operation
    #[arg(long, value_name = "OPERATION", value_parser = parse_operation)]
    operation: Option<Operation>,
    /// Only the ACLs that allow
    #[arg(long, conflicts_with = "deny")]
    allow: bool,
    /// Only the ACLs that deny
    #[arg(long)]
    deny: bool,
}

impl FilterArguments {
    /// `by_name` is the pattern type for a resource without `--prefixed`.
    pub(super) fn filter(&self, by_name: i8) -> AclFields<Option<&str>> {
        let resource = self.resource.resource();
        AclFields {
            resource_type: resource.map_or(ANY, |resource| resource.resource_type.code()),
            name: resource.map(|resource| resource.name),
            pattern_type: match resource {
                None => ANY,
                Some(_) if self.prefixed => PatternType::Prefixed.code(),
                Some(_) => by_name,
            },
            principal: self.principal.as_deref(),
            host: self.host.as_deref(),
            operation: self.operation.map_or(ANY, Operation::code),
            permission: match (self.allow, self.deny) {
                (true, _) => Permission::Allow.code(),
                (_, true) => Permission::Deny.code(),
                _ => ANY,
            },
        }
    }
}

/// Accepts `describe-configs`, `DescribeConfigs` and `DESCRIBE_CONFIGS`.
pub(super) fn parse_operation(text: &str) -> Result<Operation, String> {
    let plain = text.replace(['-', '_'], "");
    let known =
        Operation::ALL.iter().find(|operation| operation.to_string().eq_ignore_ascii_case(&plain));
    known.copied().ok_or_else(|| format!("expected one of {}", joined(Operation::ALL, ", ")))
}
