//! `highwater acl explain`: makes the broker's decision on the client, from its ACLs and settings.

use std::io::Write;
use std::net::IpAddr;

use clap::Args;
use highwater_broker::session::{as_in_acls, needs_dead_letter_sources};
use highwater_cli_base::connect::RequestArguments;
use highwater_cli_base::output::table::printable;
use highwater_cli_base::{CommandError, failed};
use highwater_config::share::dead_letter_sources;
use highwater_kafka_client::{Cluster, ConfigResource, Route};
use highwater_security::acl::{Acl, AclFields, AclIndex, Identity, Operation, Policy, Resource};
use highwater_types::Uuid;
use highwater_types::error_code::ErrorCode;
use serde_json::json;

use super::arguments::{RESOURCE, ResourceArguments, parse_operation};
use super::{acl_json, write_table};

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

pub(super) async fn explain(
    arguments: &ExplainArguments,
    out: &mut dyn Write,
) -> Result<(), CommandError> {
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
