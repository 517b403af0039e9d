//! `highwater quota`: lists, sets, deletes and explains client quotas.

mod arguments;
mod explain;

use std::io::{self, Write};

use clap::{Args, Subcommand};
use highwater_cli_base::connect::{self, RequestArguments};
use highwater_cli_base::output::format_size;
use highwater_cli_base::output::table::Table;
use highwater_cli_base::{CommandError, usage};
use highwater_kafka_client::Route;
use highwater_security::quota::{Entity, EntityType, FilterComponent, Quota, QuotaKey};
use highwater_security::usable::check_user_name;
use serde_json::{Value, json};

use self::arguments::{EntityArguments, parse_key, parse_setting};

#[derive(Debug, Subcommand)]
pub enum QuotaCommand {
    /// List all quotas, or those whose entity has the given parts
    #[command(after_help = "\
Examples:
  highwater quota list
  highwater quota list --user alice")]
    List(ListArguments),
    /// Set quotas of a user, a client id, both, or an IP address, and print them
    #[command(after_help = "\
Keys:
  producer_byte_rate        bytes produced per second, such as 10MiB
  consumer_byte_rate        bytes fetched per second
  request_percentage        thread time; 100 is one thread
  controller_mutation_rate  partitions created or deleted per second
  connection_creation_rate  new connections per second; only for IP addresses

Examples:
  highwater quota set --user alice producer_byte_rate=10MiB
  highwater quota set --default-user request_percentage=50
  highwater quota set --default-ip connection_creation_rate=20")]
    Set(SetArguments),
    /// Delete quotas of an entity, and print them
    #[command(after_help = "\
Examples:
  highwater quota delete --user alice producer_byte_rate
  highwater quota delete --default-ip")]
    Delete(DeleteArguments),
    /// Show which quotas apply to a client, and with whom it shares them
    #[command(after_help = "\
Example:
  highwater quota explain --user alice --client-id importer")]
    Explain(explain::ExplainArguments),
}

#[derive(Debug, Args)]
pub struct ListArguments {
    #[command(flatten)]
    entity: EntityArguments,
    #[command(flatten)]
    request: RequestArguments,
}

#[derive(Debug, Args)]
pub struct SetArguments {
    #[command(flatten)]
    entity: EntityArguments,
    /// The quotas to set
    #[arg(value_name = "KEY=VALUE", required = true, value_parser = parse_setting)]
    settings: Vec<(QuotaKey, f64)>,
    #[command(flatten)]
    request: RequestArguments,
}

#[derive(Debug, Args)]
pub struct DeleteArguments {
    #[command(flatten)]
    entity: EntityArguments,
    /// The quotas to delete; by default all of the entity
    #[arg(value_name = "KEY", value_parser = parse_key)]
    keys: Vec<QuotaKey>,
    #[command(flatten)]
    request: RequestArguments,
}

pub fn run(command: &QuotaCommand, out: &mut dyn Write) -> Result<(), CommandError> {
    connect::run(async {
        let (quotas, request) = match command {
            QuotaCommand::List(arguments) => (list(arguments).await?, &arguments.request),
            QuotaCommand::Set(arguments) => (set(arguments).await?, &arguments.request),
            QuotaCommand::Delete(arguments) => (delete(arguments).await?, &arguments.request),
            QuotaCommand::Explain(arguments) => return explain::explain(arguments, out).await,
        };
        Ok(request.output.write(
            out,
            || quotas.iter().map(quota_json).collect(),
            |out| write_table(out, &quotas),
        )?)
    })
}

fn quota_json(quota: &Quota) -> Value {
    json!({ "entity": entity_json(&quota.entity), "key": quota.key, "value": quota.value })
}

async fn list(arguments: &ListArguments) -> Result<Vec<Quota>, CommandError> {
    let filter: Vec<_> = arguments.entity.parts().map(FilterComponent::exactly).collect();
    let mut cluster = arguments.request.address.cluster().await?;
    Ok(cluster.on(Route::Any, async |client| client.describe_quotas(&filter, false).await).await?)
}

async fn set(arguments: &SetArguments) -> Result<Vec<Quota>, CommandError> {
    let entity = arguments.entity.entity()?;
    if let Some(user) = &arguments.entity.user {
        check_user_name(user).map_err(usage)?;
    }
    let mut quotas = Vec::new();
    for &(key, value) in &arguments.settings {
        if !key.applies_to(&entity) {
            let whom =
                if key == QuotaKey::Connections { "IP addresses" } else { "users and client ids" };
            return Err(usage(format!("{} is a quota of {whom}", key.name())));
        }
        quotas.push(Quota { entity: entity.clone(), key: key.name().to_owned(), value });
    }
    let changes: Vec<_> =
        quotas.iter().map(|quota| (quota.key.as_str(), Some(quota.value))).collect();
    let mut cluster = arguments.request.address.cluster().await?;
    cluster.alter_quotas(&entity, &changes).await?;
    Ok(quotas)
}

async fn delete(arguments: &DeleteArguments) -> Result<Vec<Quota>, CommandError> {
    let entity = arguments.entity.entity()?;
    let keys = &arguments.keys;
    let mut cluster = arguments.request.address.cluster().await?;
    let mut quotas = cluster.quotas_of(&entity).await?;
    quotas.retain(|quota| keys.is_empty() || keys.iter().any(|key| key.name() == quota.key));
    let changes: Vec<_> = quotas.iter().map(|quota| (quota.key.as_str(), None)).collect();
    cluster.alter_quotas(&entity, &changes).await?;
    Ok(quotas)
}

fn write_table(out: &mut dyn Write, quotas: &[Quota]) -> io::Result<()> {
    let mut table = Table::new(["user", "client id", "ip", "key", "value"]);
    for Quota { entity, key, value } in quotas {
        let [user, client_id, ip] = EntityType::ALL.map(|entity_type| {
            entity.get(entity_type).map_or("", |name| name.as_str().unwrap_or("<default>"))
        });
        table.push([&user, &client_id, &ip, key, &format_value(key, *value)]);
    }
    table.write(out)
}

fn format_value(key: &str, value: f64) -> String {
    match QuotaKey::parse(key) {
        // The cast saturates.
        Some(QuotaKey::Produce | QuotaKey::Fetch) => format!("{}/s", format_size(value as i64)),
        Some(QuotaKey::RequestTime) => format!("{value}%"),
        Some(QuotaKey::Mutations | QuotaKey::Connections) => format!("{value}/s"),
        None => value.to_string(),
    }
}

/// The parts of an entity by their type, with `null` for a default.
fn entity_json(entity: &Entity) -> Value {
    let field = |entity_type| if entity_type == "client-id" { "clientId" } else { entity_type };
    entity.parts().map(|(entity_type, name)| (field(entity_type), name)).collect()
}
