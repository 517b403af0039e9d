//! `highwater acl`: lists, creates, deletes and explains ACLs, like Kafka's `kafka-acls.sh`.
//! `explain` makes the broker's decision on the client, from its ACLs and settings.

use std::io::{self, Write};
use std::net::IpAddr;

use clap::{ArgGroup, Args, Subcommand};
use highwater_broker::session::{as_in_acls, needs_dead_letter_sources};
use highwater_cli_base::connect::{self, RequestArguments};
use highwater_cli_base::output::joined;
use highwater_cli_base::output::table::{Table, printable};
use highwater_cli_base::{CommandError, failed, usage};
use highwater_config::share::dead_letter_sources;
use highwater_kafka_client::{Cluster, ConfigResource, Route};
use highwater_security::acl::{
    ANY, Acl, AclFields, AclIndex, Identity, MATCH, Operation, PatternType, Permission, Policy,
    Resource, ResourceType,
};
use highwater_security::usable::check_acl;
use highwater_types::Uuid;
use highwater_types::error_code::ErrorCode;
use serde_json::{Value, json};

#[derive(Debug, Subcommand)]
#[command(defer = true)]
pub enum AclCommand {
    /// List ACLs; for a resource, all that apply to it, including prefixes and the wildcard
    #[command(after_help = "\
Examples:
  highwater acl list
  highwater acl list --principal User:alice
  highwater acl list --topic orders")]
    List(ListArguments),
    /// Allow or deny operations on a resource, and print the ACLs
    #[command(after_help = "\
Examples:
  # a producer
  highwater acl create --principal User:shop --operation write --topic orders
  # a consumer of all topics that begin with sales.
  highwater acl create --principal User:bi --operation read \\
    --topic sales. --prefixed
  highwater acl create --principal User:bi --operation read --group bi")]
    Create(CreateArguments),
    /// Delete the ACLs of a principal or with exactly a resource name, and print them
    #[command(after_help = "\
Examples:
  highwater acl delete --principal User:shop --topic orders
  highwater acl delete --principal User:bi --dry-run")]
    Delete(DeleteArguments),
    /// Show whether a principal may perform an operation, and which rule decides it
    #[command(after_help = "\
The exit code is 0 whether the operation is allowed or denied.

Example:
  highwater acl explain --principal User:bi --operation read --topic sales.eu")]
    Explain(ExplainArguments),
}

#[derive(Debug, Args)]
pub struct ListArguments {
    #[command(flatten)]
    filter: FilterArguments,
    #[command(flatten)]
    request: RequestArguments,
}

#[derive(Debug, Args)]
pub struct CreateArguments {
    /// The principal, such as User:alice, or User:* for everyone; can be repeated
    #[arg(long, value_name = "TYPE:NAME", required = true, requires = RESOURCE)]
    principal: Vec<String>,
    /// The operations: all, read, write, create, delete, alter, describe, describe-configs,
    /// alter-configs, cluster-action, idempotent-write, create-tokens, describe-tokens
    #[arg(long, value_name = "OPERATION,...", required = true, value_delimiter = ',', value_parser = parse_operation)]
    operation: Vec<Operation>,
    #[command(flatten)]
    resource: ResourceArguments,
    /// Apply to all resources whose name begins with the given one
    #[arg(long)]
    prefixed: bool,
    /// The client's IP address or CIDR range
    #[arg(long, value_name = "HOST", default_value = "*")]
    host: String,
    /// Deny the operations instead of allowing them
    #[arg(long)]
    deny: bool,
    #[command(flatten)]
    request: RequestArguments,
}

#[derive(Debug, Args)]
#[command(group = ArgGroup::new("scope").required(true).multiple(true)
    .args(["principal", "topic", "group", "transactional_id", "cluster", "delegation_token", "user_principal"]))]
pub struct DeleteArguments {
    #[command(flatten)]
    filter: FilterArguments,
    /// Only print the ACLs that would be deleted
    #[arg(long)]
    dry_run: bool,
    #[command(flatten)]
    request: RequestArguments,
}

pub fn run(command: &AclCommand, out: &mut dyn Write) -> Result<(), CommandError> {
    connect::run(async {
        let (acls, request) = match command {
            AclCommand::List(arguments) => (
                list(arguments.filter.filter(MATCH), &arguments.request).await?,
                &arguments.request,
            ),
            AclCommand::Create(arguments) => (create(arguments).await?, &arguments.request),
            AclCommand::Delete(arguments) => (delete(arguments).await?, &arguments.request),
            AclCommand::Explain(arguments) => return explain(arguments, out).await,
        };
        let json = || acls.iter().map(acl_json).collect();
        Ok(request.output.write(out, json, |out| write_table(out, &acls))?)
    })
}

async fn list(
    filter: AclFields<Option<&str>>,
    request: &RequestArguments,
) -> Result<Vec<Acl>, CommandError> {
    let mut cluster = request.address.cluster().await?;
    Ok(cluster.on(Route::Any, async |client| client.describe_acls(filter).await).await?)
}

async fn create(arguments: &CreateArguments) -> Result<Vec<Acl>, CommandError> {
    let resource = arguments.resource.resource().expect("the parser requires a resource");
    let pattern_type =
        if arguments.prefixed { PatternType::Prefixed } else { PatternType::Literal };
    let permission = if arguments.deny { Permission::Deny } else { Permission::Allow };
    let mut acls = Vec::new();
    for principal in &arguments.principal {
        for operation in &arguments.operation {
            let acl = Acl::validated(AclFields {
                resource_type: resource.resource_type.code(),
                name: resource.name,
                pattern_type: pattern_type.code(),
                principal,
                host: &arguments.host,
                operation: operation.code(),
                permission: permission.code(),
            });
            acls.push(acl.map_err(usage)?);
        }
    }
    acls.iter().try_for_each(check_acl).map_err(usage)?;
    let mut cluster = arguments.request.address.cluster().await?;
    cluster.create_acls(&acls).await?;
    Ok(acls)
}

async fn delete(arguments: &DeleteArguments) -> Result<Vec<Acl>, CommandError> {
    let filter = arguments.filter.filter(PatternType::Literal.code());
    if arguments.dry_run {
        return list(filter, &arguments.request).await;
    }
    let mut cluster = arguments.request.address.cluster().await?;
    Ok(cluster.delete_acls(filter).await?)
}

fn write_table(out: &mut dyn Write, acls: &[Acl]) -> io::Result<()> {
    let mut table =
        Table::new(["permission", "principal", "host", "operation", "type", "pattern", "name"]);
    for Acl { permission, principal, host, operation, pattern } in acls {
        let host = host.as_str();
        table.push([
            permission,
            principal,
            &host,
            operation,
            &pattern.resource_type,
            &pattern.pattern_type,
            &pattern.name,
        ]);
    }
    table.write(out)
}

fn acl_json(acl: &Acl) -> Value {
    json!({
        "permission": acl.permission.to_string(),
        "principal": *acl.principal,
        "host": acl.host.as_str(),
        "operation": acl.operation.to_string(),
        "resourceType": acl.pattern.resource_type.to_string(),
        "patternType": acl.pattern.pattern_type.to_string(),
        "resourceName": *acl.pattern.name,
    })
}

/// The id of the group of resource options. Commands that need a resource require it.
const RESOURCE: &str = "resource";

#[derive(Debug, Args)]
#[command(group = ArgGroup::new(RESOURCE).args(["topic", "group", "transactional_id", "cluster", "delegation_token", "user_principal"]))]
struct ResourceArguments {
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
    fn resource(&self) -> Option<Resource<'_>> {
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
struct FilterArguments {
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
    fn filter(&self, by_name: i8) -> AclFields<Option<&str>> {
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
fn parse_operation(text: &str) -> Result<Operation, String> {
    let plain = text.replace(['-', '_'], "");
    let known =
        Operation::ALL.iter().find(|operation| operation.to_string().eq_ignore_ascii_case(&plain));
    known.copied().ok_or_else(|| format!("expected one of {}", joined(Operation::ALL, ", ")))
}

#[derive(Debug, Args)]
pub struct ExplainArguments {
    /// The client's principal, such as User:alice
    #[arg(long, value_name = "TYPE:NAME", requires = RESOURCE)]
    principal: String,
    /// The operation, such as read
    #[arg(long, value_name = "OPERATION", value_parser = parse_operation)]
    operation: Operation,
    #[command(flatten)]
    resource: ResourceArguments,
    /// The client's IP address
    #[arg(long, value_name = "ADDRESS", default_value = "127.0.0.1")]
    host: IpAddr,
    #[command(flatten)]
    request: RequestArguments,
}

struct Verdict {
    is_allowed: bool,
    rule: String,
    /// Those that apply to the resource.
    acls: Vec<Acl>,
}

async fn explain(arguments: &ExplainArguments, out: &mut dyn Write) -> Result<(), CommandError> {
    let ExplainArguments { principal, operation, host, request, .. } = arguments;
    let resource = arguments.resource.resource().expect("the parser requires a resource");
    let (operation, resource) = as_in_acls(*operation, resource);
    let mut cluster = request.address.cluster().await?;
    let policy = policy(&mut cluster).await?;
    let who = policy.identify(principal.clone(), *host);
    let mut verdict = decide(&mut cluster, &policy, &who, operation, resource).await?;
    if verdict.is_allowed && needs_dead_letter_sources(&who, operation, resource) {
        for source in sources_of(&mut cluster, resource.name).await? {
            let topic = Resource::topic(&source);
            let read = decide(&mut cluster, &policy, &who, Operation::Read, topic).await?;
            if !read.is_allowed {
                verdict.is_allowed = false;
                verdict.rule =
                    format!("it has dead letters of {source}, and for Read on that: {}", read.rule);
                break;
            }
        }
    }
    let Verdict { is_allowed, rule, acls } = verdict;
    let json = || {
        let acls: Vec<_> = acls.iter().map(acl_json).collect();
        json!({ "allowed": is_allowed, "rule": rule, "acls": acls })
    };
    Ok(request.output.write(out, json, |out| {
        let verdict = if is_allowed { "allowed" } else { "denied" };
        writeln!(out, "{verdict}: {}", printable(&rule))?;
        if acls.is_empty() {
            return Ok(());
        }
        writeln!(out, "\nACLs that apply to the resource:")?;
        write_table(out, &acls)
    })?)
}

async fn decide(
    cluster: &mut Cluster,
    policy: &Policy,
    who: &Identity,
    operation: Operation,
    resource: Resource<'_>,
) -> Result<Verdict, CommandError> {
    let filter = AclFields::applying_to(resource);
    let acls = cluster.on(Route::Any, async |client| client.describe_acls(filter).await).await?;
    let mut index = AclIndex::default();
    acls.iter().for_each(|acl| index.insert(Uuid::ZERO, acl.clone()));
    let decision = policy.decide(&index, who, operation, resource);
    Ok(Verdict { is_allowed: decision.is_allowed(), rule: decision.to_string(), acls })
}

/// The topics whose dead letters the broker has copied into `topic`, which need not exist.
async fn sources_of(cluster: &mut Cluster, topic: &str) -> Result<Vec<String>, CommandError> {
    let configs = match cluster.config_values(ConfigResource::Topic(topic)).await {
        Err(error) if error.code() == Some(ErrorCode::UnknownTopicOrPartition) => {
            return Ok(Vec::new());
        }
        configs => configs?,
    };
    Ok(dead_letter_sources(&configs).map(str::to_owned).collect())
}

/// The authorizer's settings on one broker. Fails if it hides them, as Kafka does.
async fn policy(cluster: &mut Cluster) -> Result<Policy, CommandError> {
    let broker = cluster.broker_ids().first().copied().unwrap_or_default();
    let configs = cluster.describe_configs(ConfigResource::Broker(broker)).await?;
    let value = |name: &str| match configs.iter().find(|config| config.name == name) {
        Some(config) => config.value.as_deref().ok_or_else(|| {
            failed(format!("the broker does not disclose {name}, on which the decision depends"))
        }),
        None => Ok(""),
    };
    Ok(Policy::new(value("super.users")?, value("allow.everyone.if.no.acl.found")? == "true"))
}
