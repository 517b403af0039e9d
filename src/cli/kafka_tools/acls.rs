//! `kafka-acls`: lists, adds and removes ACLs, and prints them in Kafka's notation.

use std::collections::BTreeMap;
use std::fmt;
use std::io::{self, IsTerminal, Write};
use std::process::ExitCode;

use highwater_cli_base::connect;
use highwater_cli_base::kafka_tools::{
    BOOTSTRAP_SERVER, COMMAND_CONFIG, Exception, Failure, Flag, Flags, Tool, flag, unsupported,
};
use highwater_cli_base::output::table::printable;
use highwater_kafka_client::{Cluster, Route};
use highwater_security::acl::{
    ANY, Acl, AclFields, InvalidAcl, Operation, PatternType, Permission, Resource, ResourceType,
};
use highwater_security::usable::supported_operations;

use super::admin_config;

pub(super) const TOOL: Tool =
    Tool { report, ..Tool::new("kafka-acls", "List, add and remove ACLs.", FLAGS, run) };

const FLAGS: &[Flag] = &[
    BOOTSTRAP_SERVER,
    COMMAND_CONFIG,
    flag("list", "", "List the ACLs of the resources, or all."),
    flag("add", "", "Add ACLs."),
    flag("remove", "", "Remove ACLs; without a principal, all those of the resources."),
    flag("force", "", "Remove without asking."),
    flag("topic", "<topic>", "A topic, or * for all."),
    flag("group", "<group>", "A group, or * for all."),
    flag("cluster", "", "The cluster."),
    flag("transactional-id", "<id>", "A transactional id, or * for all."),
    flag("delegation-token", "<id>", "A delegation token, or * for all."),
    flag("user-principal", "<principal>", "A user, as the owner of delegation tokens."),
    flag("resource-pattern-type", "<type>", "literal or prefixed; to select, also any or match."),
    flag("operation", "<operation>", "An operation; All by default."),
    flag("allow-principal", "<principal>", "A principal to allow, such as User:alice."),
    flag("deny-principal", "<principal>", "A principal to deny."),
    flag("allow-host", "<host>", "A host of the allowed principals; * by default."),
    flag("deny-host", "<host>", "A host of the denied principals; * by default."),
    flag("principal", "<principal>", "List only the ACLs of this principal."),
    flag("producer", "", "The operations of a producer on its topics and transactional ids."),
    flag("idempotent", "", "With --producer, also IdempotentWrite on the cluster."),
    flag("consumer", "", "The operations of a consumer on its topics and groups."),
    flag("authorizer-properties", "<name=value>", "Connect to the broker of this container."),
    flag("authorizer", "<class>", "Has no effect."),
    unsupported("bootstrap-controller|zk-tls-config-file"),
];

fn run(flags: &Flags, out: &mut dyn Write) -> Result<(), Failure> {
    let [action] = flags.among(&["list", "add", "remove"])[..] else {
        let message = "Command must include exactly one action: --list, --add, --remove. ";
        return Err(Failure::usage(message));
    };
    let of_changes =
        ["producer", "consumer", "allow-host", "allow-principal", "deny-host", "deny-principal"];
    flags.exclude("list", &of_changes)?;
    flags.exclude("principal", &["add", "remove"])?;
    let selection = select(flags)?;
    let config = admin_config(flags)?;
    connect::run(async {
        let cluster = &mut config.connect().await?;
        match action {
            "list" => list(cluster, &selection, &flags.values("principal"), out).await,
            "add" => add(cluster, &selection, out).await,
            _ => remove(cluster, &selection, flags.has("force"), out).await,
        }
    })
}

async fn list(
    cluster: &mut Cluster,
    selection: &Selection<'_>,
    principals: &[&str],
    out: &mut dyn Write,
) -> Result<(), Failure> {
    let mut acls = Vec::new();
    for pattern in selection.keys().map(Some).chain(selection.is_empty().then_some(None)) {
        acls.extend(describe(cluster, pattern).await?);
    }
    if principals.is_empty() {
        return Ok(write_current(acls.iter(), out)?);
    }
    for principal in principals.iter().map(|principal| principal.trim()) {
        writeln!(out, "ACLs for principal `{}`", printable(principal))?;
        write_current(acls.iter().filter(|acl| *acl.principal == *principal), out)?;
    }
    Ok(())
}

fn write_current<'a>(acls: impl Iterator<Item = &'a Acl>, out: &mut dyn Write) -> io::Result<()> {
    let mut by_resource = BTreeMap::<_, Vec<_>>::new();
    for acl in acls {
        by_resource.entry(Pattern::of(acl)).or_default().push(Entry::of(acl));
    }
    for (pattern, mut entries) in by_resource {
        entries.sort();
        entries.dedup();
        writeln!(out, "Current ACLs for resource `{pattern}`:\n{}\n", indented(&entries))?;
    }
    Ok(())
}

async fn add(
    cluster: &mut Cluster,
    selection: &Selection<'_>,
    out: &mut dyn Write,
) -> Result<(), Failure> {
    for (pattern, entries) in selection {
        let existing = describe(cluster, Some(pattern)).await?;
        let exists = |entry: &Entry<'_>| existing.iter().any(|acl| Entry::of(acl) == *entry);
        let (present, new): (Vec<_>, Vec<_>) = entries.iter().copied().partition(exists);
        for entry in present {
            writeln!(out, "Acl (pattern={pattern}, entry={entry}) already exists.")?;
        }
        if !new.is_empty() {
            writeln!(out, "Adding ACLs for resource `{pattern}`: \n {}\n", indented(&new))?;
            let acls: Result<Vec<_>, _> = new.iter().map(|entry| entry.on(pattern)).collect();
            let acls = acls.map_err(|error| Failure::illegal_argument(error.to_string()))?;
            cluster.create_acls(&acls).await?;
        }
    }
    Ok(())
}

async fn remove(
    cluster: &mut Cluster,
    selection: &Selection<'_>,
    is_forced: bool,
    out: &mut dyn Write,
) -> Result<(), Failure> {
    for (pattern, entries) in selection {
        let what = match entries.is_empty() {
            true => "delete all ACLs for".to_owned(),
            false => format!("remove ACLs: \n {}\n from", indented(entries)),
        };
        if !is_forced && !confirm(&format!("{what} resource filter `{pattern}`"), out)? {
            continue;
        }
        for entry in entries.iter().map(Some).chain(entries.is_empty().then_some(None)) {
            let filter = filter(Some(pattern), entry);
            cluster.delete_acls(filter).await?;
        }
    }
    Ok(())
}

fn confirm(action: &str, out: &mut dyn Write) -> Result<bool, Failure> {
    writeln!(out, "Are you sure you want to {action}? (y/n)")?;
    out.flush()?;
    if !io::stdin().is_terminal() {
        return Err(Failure::illegal_argument("there is no terminal to ask; use --force"));
    }
    let mut answer = String::new();
    io::stdin().read_line(&mut answer)?;
    Ok(answer.trim().eq_ignore_ascii_case("y"))
}

async fn describe(
    cluster: &mut Cluster,
    pattern: Option<&Pattern<'_>>,
) -> Result<Vec<Acl>, Failure> {
    let filter = filter(pattern, None);
    Ok(cluster.on(Route::Any, async |client| client.describe_acls(filter).await).await?)
}

fn filter<'a>(
    pattern: Option<&Pattern<'a>>,
    entry: Option<&Entry<'a>>,
) -> AclFields<Option<&'a str>> {
    AclFields {
        resource_type: pattern.map_or(ANY, |pattern| pattern.resource_type.code()),
        name: pattern.map(|pattern| pattern.name),
        pattern_type: pattern.map_or(ANY, |pattern| pattern.pattern_type),
        principal: entry.map(|entry| entry.principal),
        host: entry.map(|entry| entry.host),
        operation: entry.map_or(ANY, |entry| entry.operation.code()),
        permission: entry.map_or(ANY, |entry| entry.permission.code()),
    }
}

fn indented(entries: &[Entry<'_>]) -> String {
    Vec::from_iter(entries.iter().map(|entry| format!("\t{entry}"))).join("\n")
}

fn report(exception: &Exception, _: &[String], out: &mut dyn Write) -> io::Result<ExitCode> {
    writeln!(out, "Error while executing ACL command: {}\n{exception}\n", exception.message)?;
    Ok(ExitCode::FAILURE)
}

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
type Selection<'a> = BTreeMap<Pattern<'a>, Vec<Entry<'a>>>;

#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
struct Pattern<'a> {
    resource_type: ResourceType,
    name: &'a str,
    /// The code of one of [`PATTERN_TYPES`].
    pattern_type: i8,
}

#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
struct Entry<'a> {
    principal: &'a str,
    host: &'a str,
    operation: Operation,
    permission: Permission,
}

fn select(flags: &Flags) -> Result<Selection<'_>, Failure> {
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
    fn of(acl: &'a Acl) -> Self {
        let pattern_type = acl.pattern.pattern_type.code();
        Self { resource_type: acl.pattern.resource_type, name: &acl.pattern.name, pattern_type }
    }
}

impl<'a> Entry<'a> {
    fn of(acl: &'a Acl) -> Self {
        let Acl { principal, host, operation, permission, .. } = acl;
        Self { principal, host: host.as_str(), operation: *operation, permission: *permission }
    }

    fn on(&self, pattern: &Pattern<'_>) -> Result<Acl, InvalidAcl> {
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
