//! `kafka-acls`: lists, adds and removes ACLs.

mod selection;

use std::collections::BTreeMap;
use std::io::{self, IsTerminal, Write};
use std::process::ExitCode;

use highwater_cli_base::connect;
use highwater_cli_base::kafka_tools::{
    BOOTSTRAP_SERVER, COMMAND_CONFIG, Exception, Failure, Flag, Flags, Tool, flag, unsupported,
};
use highwater_cli_base::output::table::printable;
use highwater_kafka_client::{Cluster, Route};
use highwater_security::acl::{ANY, Acl, AclFields};

use self::selection::{Entry, Pattern, Selection, select};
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
