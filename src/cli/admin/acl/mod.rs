//! `highwater acl`: lists, creates, deletes and explains ACLs, like Kafka's `kafka-acls.sh`.

mod arguments;
mod explain;

use std::io::{self, Write};

use clap::{ArgGroup, Args, Subcommand};
use highwater_cli_base::connect::{self, RequestArguments};
use highwater_cli_base::output::table::Table;
use highwater_cli_base::{CommandError, usage};
use highwater_kafka_client::Route;
use highwater_security::acl::{Acl, AclFields, MATCH, Operation, PatternType, Permission};
use highwater_security::usable::check_acl;
use serde_json::{Value, json};

use self::arguments::{FilterArguments, RESOURCE, ResourceArguments, parse_operation};

#[derive(Debug, Subcommand)]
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
    Explain(explain::ExplainArguments),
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
            AclCommand::Explain(arguments) => return explain::explain(arguments, out).await,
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
