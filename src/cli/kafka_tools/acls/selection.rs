//! The resources and entries that the options of `kafka-acls` name, and Kafka's notation for them.

use std::collections::BTreeMap;
use std::fmt;

use highwater_cli_base::kafka_tools::{Failure, Flags};
use highwater_cli_base::output::table::printable;
use highwater_security::acl::{
    Acl, AclFields, InvalidAcl, Operation, PatternType, Permission, Resource, ResourceType,
};
use highwater_security::usable::supported_operations;

/// The names of the pattern types, whose codes begin with 1. The first two only select.
const PATTERN_TYPES: [&str; 4] = ["ANY", "MATCH", "LITERAL", "PREFIXED"];
const RESOURCE_FLAGS: [(&str, ResourceType); 5] = [
    ("topic", ResourceType::Topic),
    ("group", ResourceType::Group),
    ("transactional-id", ResourceType::TransactionalId),
    ("delegation-token", ResourceType::DelegationToken),
    ("user-principal", ResourceType::User),
];

/// The entries that are named for each resource.
pub(super) type Selection<'a> = BTreeMap<Pattern<'a>, Vec<Entry<'a>>>;

#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Pattern<'a> {
    pub(super) resource_type: ResourceType,
    pub(super) name: &'a str,
    /// The code of one of [`PATTERN_TYPES`].
    pub(super) pattern_type: i8,
}

#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Entry<'a> {
    pub(super) principal: &'a str,
    pub(super) host: &'a str,
    pub(super) operation: Operation,
    pub(super) permission: Permission,
}

pub(super) fn select(flags: &Flags) -> Result<Selection<'_>, Failure> {
    check_roles(flags)?;
    let mut resources = BTreeMap::new();
    for pattern in patterns(flags)? {
        resources.insert(pattern, entries(flags, &operations(flags, pattern.resource_type)?)?);
    }
    if resources.is_empty() && !flags.has("list") {
        return Err(Failure::usage(
            "You must provide at least one resource: --topic <topic> or --cluster or --group \
             <group> or --delegation-token <Delegation Token ID>",
        ));
    }
    if flags.has("producer") || flags.has("consumer") {
        // A role has no operation on the other resources, which must not select all their ACLs.
        let has_principal = resources.values().any(|entries| !entries.is_empty());
        resources.retain(|_, entries| !(has_principal && entries.is_empty()));
    }
    if flags.has("add") && resources.values().any(Vec::is_empty) {
        return Err(Failure::usage(
            "You must specify one of: --allow-principal, --deny-principal when trying to add ACLs.",
        ));
    }
    Ok(resources)
}

fn check_roles(flags: &Flags) -> Result<(), Failure> {
    for role in ["producer", "consumer"] {
        flags.exclude(role, &["operation", "deny-principal", "deny-host"])?;
    }
    let has_producer_resource = flags.has("cluster") || flags.has("transactional-id");
    let problem = if flags.has("producer") && !flags.has("topic") {
        "With --producer you must specify a --topic"
    } else if flags.has("idempotent") && !flags.has("producer") {
        "The --idempotent option is only available if --producer is set"
    } else if flags.has("consumer")
        && !(flags.has("topic")
            && flags.has("group")
            && (flags.has("producer") || !has_producer_resource))
    {
        "With --consumer you must specify a --topic and a --group and no --cluster or \
         --transactional-id option should be specified."
    } else {
        return Ok(());
    };
    Err(Failure::usage(problem))
}

fn patterns(flags: &Flags) -> Result<Vec<Pattern<'_>>, Failure> {
    let name = flags.value("resource-pattern-type")?.unwrap_or("literal").to_ascii_uppercase();
    let code = (1..).zip(PATTERN_TYPES).find(|(_, known)| *known == name).map(|(code, _)| code);
    let invalid = |when: &str| {
        let name = printable(&name);
        Failure::usage(format!("A '--resource-pattern-type' value of '{name}' is not valid{when}."))
    };
    let pattern_type = code.ok_or_else(|| invalid(""))?;
    if flags.has("add") && PatternType::from_code(pattern_type).is_err() {
        return Err(invalid(" when adding acls"));
    }
    let mut patterns = Vec::new();
    for (flag, resource_type) in RESOURCE_FLAGS {
        let names = flags.values(flag).into_iter().map(str::trim);
        patterns.extend(names.map(|name| Pattern { resource_type, name, pattern_type }));
    }
    if flags.has("cluster") || flags.has("idempotent") {
        let Resource { resource_type, name } = Resource::CLUSTER;
        patterns.push(Pattern { resource_type, name, pattern_type: PatternType::Literal.code() });
    }
    Ok(patterns)
}

fn operations(flags: &Flags, resource_type: ResourceType) -> Result<Vec<Operation>, Failure> {
    use Operation::{Create, Describe, IdempotentWrite, Read, Write};
    if flags.has("producer") || flags.has("consumer") {
        let of_roles: [(&str, _, &[_]); 5] = [
            ("producer", ResourceType::Topic, &[Write, Describe, Create]),
            ("producer", ResourceType::TransactionalId, &[Write, Describe]),
            ("idempotent", ResourceType::Cluster, &[IdempotentWrite]),
            ("consumer", ResourceType::Topic, &[Read, Describe]),
            ("consumer", ResourceType::Group, &[Read]),
        ];
        let given = of_roles.iter().filter(|(role, of, _)| flags.has(role) && *of == resource_type);
        return Ok(given.flat_map(|(.., operations)| *operations).copied().collect());
    }
    let supported = supported_operations(resource_type);
    let parse = |text: &str| {
        let name = text.trim().replace('_', "");
        let found = supported.iter().find(|known| known.to_string().eq_ignore_ascii_case(&name));
        found.copied().ok_or_else(|| {
            let names = Vec::from_iter(supported.iter().map(upper_snake_case)).join(", ");
            let resource_type = upper_snake_case(&resource_type);
            Failure::usage(format!(
                "ResourceType {resource_type} only supports operations [{names}]"
            ))
        })
    };
    match flags.has("operation") {
        true => flags.values("operation").into_iter().map(parse).collect(),
        false => Ok(vec![Operation::All]),
    }
}

fn entries<'a>(flags: &'a Flags, operations: &[Operation]) -> Result<Vec<Entry<'a>>, Failure> {
    let mut entries = Vec::new();
    for (permission, prefix) in [(Permission::Allow, "allow"), (Permission::Deny, "deny")] {
        let hosts = flags.values(&format!("{prefix}-host"));
        let hosts = if hosts.is_empty() { vec!["*"] } else { hosts };
        for principal in flags.values(&format!("{prefix}-principal")).into_iter().map(str::trim) {
            if !principal.contains(':') {
                let expected = "expected a string in format principalType:principalName";
                return Err(Failure::illegal_argument(format!("{expected} but got {principal}")));
            }
            for host in hosts.iter().map(|host| host.trim()) {
                let entry = |&operation| Entry { principal, host, operation, permission };
                entries.extend(operations.iter().map(entry));
            }
        }
    }
    entries.sort();
    entries.dedup();
    Ok(entries)
}

impl<'a> Pattern<'a> {
    pub(super) fn of(acl: &'a Acl) -> Self {
        let pattern_type = acl.pattern.pattern_type.code();
        Self { resource_type: acl.pattern.resource_type, name: &acl.pattern.name, pattern_type }
    }
}

impl<'a> Entry<'a> {
    pub(super) fn of(acl: &'a Acl) -> Self {
        let Acl { principal, host, operation, permission, .. } = acl;
        Self { principal, host: host.as_str(), operation: *operation, permission: *permission }
    }

    pub(super) fn on(&self, pattern: &Pattern<'_>) -> Result<Acl, InvalidAcl> {
        Acl::from_fields(AclFields {
            resource_type: pattern.resource_type.code(),
            name: pattern.name,
            pattern_type: pattern.pattern_type,
            principal: self.principal,
            host: self.host,
            operation: self.operation.code(),
            permission: self.permission.code(),
        })
    }
}

impl fmt::Display for Pattern<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(
            f,
            "ResourcePattern(resourceType={}, name={}, patternType={})",
            upper_snake_case(&self.resource_type),
            printable(self.name),
            PATTERN_TYPES[usize::from(self.pattern_type.unsigned_abs()) - 1]
        )
    }
}

impl fmt::Display for Entry<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(
            f,
            "(principal={}, host={}, operation={}, permissionType={})",
            printable(self.principal),
            printable(self.host),
            upper_snake_case(&self.operation),
            upper_snake_case(&self.permission)
        )
    }
}

fn upper_snake_case(name: &impl ToString) -> String {
    let mut text = String::new();
    for letter in name.to_string().chars() {
        if letter.is_ascii_uppercase() && !text.is_empty() {
            text.push('_');
        }
        text.push(letter.to_ascii_uppercase());
    }
    text
}
