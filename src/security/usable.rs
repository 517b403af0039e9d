//! Checks for names and ACLs that people type. Kafka's protocol accepts all of these entries, but
//! none of them would do what it seems to say.

use highwater_types::TopicName;

use crate::acl::{Acl, Operation, PatternType, ResourceType};

/// Why an entry could never apply. The user must correct it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum UnusableEntry {
    #[error("the principal must start with User:, in this case, such as User:alice")]
    PrincipalType,
    #[error("a user's name is given without User:")]
    TypeInName,
    #[error("a user's name must not be empty, or start or end with white space")]
    UserName,
    #[error("* is a wildcard only in User:*, which stands for everyone")]
    PrincipalPattern,
    #[error("an ACL has one principal; create one ACL for each")]
    PrincipalList,
    #[error("a resource of the type {0} has no operation {1}")]
    Operation(ResourceType, Operation),
    #[error("the host must be an IP address, a CIDR range or *; a host name would never match")]
    Host,
    #[error(
        "* is a wildcard only as the whole literal name; for a prefix, use a prefixed ACL without *"
    )]
    NamePattern,
    #[error("no topic can have this name; it has only letters, digits, '.', '_' and '-'")]
    TopicName,
    #[error("the name of a resource must not start or end with white space")]
    ResourceName,
}

/// Checks the name of a new SCRAM user, or of a user who gets a quota.
pub fn check_user_name(name: &str) -> Result<(), UnusableEntry> {
    if name.is_empty() || name.trim() != name {
        return Err(UnusableEntry::UserName);
    }
    if name.split_once(':').is_some_and(|(kind, _)| kind.eq_ignore_ascii_case("User")) {
        return Err(UnusableEntry::TypeInName);
    }
    Ok(())
}

/// Checks that a new ACL can match a request.
pub fn check_acl(acl: &Acl) -> Result<(), UnusableEntry> {
    let fields = acl.fields();
    let user = fields.principal.strip_prefix("User:").ok_or(UnusableEntry::PrincipalType)?;
    check_user_name(user)?;
    if user != "*" && user.ends_with('*') {
        return Err(UnusableEntry::PrincipalPattern);
    }
    // A distinguished name has commas too.
    if user.split([',', ';', ' ']).any(|part| part.starts_with("User:")) {
        return Err(UnusableEntry::PrincipalList);
    }
    let resource_type = acl.pattern.resource_type;
    let operation = acl.operation;
    // Kafka's list lacks this one, although it permits the deletion of any topic.
    let deletes_topics = (resource_type, operation) == (ResourceType::Cluster, Operation::Delete);
    if !deletes_topics && !supported_operations(resource_type).contains(&operation) {
        return Err(UnusableEntry::Operation(resource_type, operation));
    }
    if acl.host.matches_nothing() {
        return Err(UnusableEntry::Host);
    }
    let name = fields.name;
    let is_literal = acl.pattern.pattern_type == PatternType::Literal;
    if is_literal && name == "*" {
        return Ok(());
    }
    if name.starts_with('*') || name.ends_with('*') {
        return Err(UnusableEntry::NamePattern);
    }
    // These two are no names, but can begin one.
    let is_dots = !is_literal && matches!(name, "." | "..");
    if acl.pattern.resource_type == ResourceType::Topic && !is_dots && TopicName::new(name).is_err()
    {
        return Err(UnusableEntry::TopicName);
    }
    if name.trim_start() != name || (is_literal && name.trim_end() != name) {
        return Err(UnusableEntry::ResourceName);
    }
    Ok(())
}

/// Kafka's `AclEntry.supportedOperations`.
pub fn supported_operations(resource_type: ResourceType) -> &'static [Operation] {
    use Operation::*;
    match resource_type {
        ResourceType::Topic => {
            &[Read, Write, Create, Describe, Delete, Alter, DescribeConfigs, AlterConfigs, All]
        }
        ResourceType::Group => &[Describe, AlterConfigs, DescribeConfigs, Read, Delete, All],
        ResourceType::Cluster => &[
            Create,
            ClusterAction,
            DescribeConfigs,
            AlterConfigs,
            IdempotentWrite,
            Alter,
            Describe,
            All,
        ],
        ResourceType::TransactionalId => &[Describe, Write, TwoPhaseCommit, All],
        ResourceType::DelegationToken => &[Describe, All],
        ResourceType::User => &[CreateTokens, DescribeTokens, All],
    }
}
