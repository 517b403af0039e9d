//! `highwater quota`: lists, sets and deletes client quotas, and explains which apply to a client,
//! by the broker's own rules.

use std::io::{self, Write};
use std::net::IpAddr;

use clap::{Args, Subcommand};
use highwater_cli_base::connect::{self, RequestArguments};
use highwater_cli_base::output::format_size;
use highwater_cli_base::output::table::Table;
use highwater_cli_base::{CommandError, usage};
use highwater_config::parse_bytes;
use highwater_kafka_client::Route;
use highwater_security::quota::{
    Entity, EntityType, FilterComponent, Match, Quota, QuotaKey, QuotaTable,
};
use highwater_security::usable::check_user_name;
use serde_json::{Value, json};

#[derive(Debug, Subcommand)]
#[command(defer = true)]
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
    Explain(ExplainArguments),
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
            QuotaCommand::Explain(arguments) => return explain(arguments, out).await,
        };
        let json = || quotas.iter().map(quota_json).collect();
        Ok(request.output.write(out, json, |out| write_table(out, &quotas))?)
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

#[derive(Debug, Args)]
struct EntityArguments {
    /// A user: the principal's name, without User:
    #[arg(long, value_name = "NAME")]
    user: Option<String>,
    /// Each user that has no quota of its own
    #[arg(long, conflicts_with = "user")]
    default_user: bool,
    /// A client id
    #[arg(long, value_name = "ID")]
    client_id: Option<String>,
    /// Each client id that has no quota of its own
    #[arg(long, conflicts_with = "client_id")]
    default_client_id: bool,
    /// An IP address
    #[arg(long, value_name = "ADDRESS", conflicts_with_all = CLIENT)]
    ip: Option<String>,
    /// Each IP address that has no quota of its own
    #[arg(long, conflicts_with = "ip", conflicts_with_all = CLIENT)]
    default_ip: bool,
}

const CLIENT: [&str; 4] = ["user", "default_user", "client_id", "default_client_id"];

impl EntityArguments {
    fn parts(&self) -> impl Iterator<Item = (&str, Option<&str>)> {
        [
            (EntityType::User, &self.user, self.default_user),
            (EntityType::ClientId, &self.client_id, self.default_client_id),
            (EntityType::Ip, &self.ip, self.default_ip),
        ]
        .into_iter()
        .filter(|(_, name, is_default)| name.is_some() || *is_default)
        .map(|(entity_type, name, _)| (entity_type.name(), name.as_deref()))
    }

    fn entity(&self) -> Result<Entity, CommandError> {
        if self.parts().next().is_none() {
            let text = "select whom the quota is for, with --user, --client-id, --ip or a --default- option";
            return Err(usage(text));
        }
        if self.user.as_deref() == Some("<default>") {
            let text = "--user takes a name; for the default, use --default-user";
            return Err(usage(text));
        }
        Entity::parse(self.parts()).map_err(usage)
    }
}

fn parse_key(text: &str) -> Result<QuotaKey, String> {
    QuotaKey::parse(text)
        .ok_or_else(|| format!("expected one of {}", QuotaKey::ALL.map(QuotaKey::name).join(", ")))
}

/// Parses `KEY=VALUE`. A byte rate may have a unit.
fn parse_setting(text: &str) -> Result<(QuotaKey, f64), String> {
    let (key, value) = text.split_once('=').ok_or("expected KEY=VALUE")?;
    let key = parse_key(key)?;
    let value = match key {
        QuotaKey::Produce | QuotaKey::Fetch => parse_bytes(value)? as f64,
        _ => value.parse().map_err(|_| "expected a number")?,
    };
    Ok((key, value))
}

#[derive(Debug, Args)]
pub struct ExplainArguments {
    /// The principal's name, without User:
    #[arg(long, value_name = "NAME", default_value = "ANONYMOUS")]
    user: String,
    /// The client id; if omitted, one that has no quota of its own
    #[arg(long, value_name = "ID", default_value = "", hide_default_value = true)]
    client_id: String,
    /// The client's IP address; if omitted, one that has no quota of its own
    #[arg(long, value_name = "ADDRESS")]
    ip: Option<IpAddr>,
    #[command(flatten)]
    request: RequestArguments,
}

/// The quota of one kind that applies.
struct Explanation {
    value: f64,
    entity: Entity,
    shared_by: &'static str,
}

async fn explain(arguments: &ExplainArguments, out: &mut dyn Write) -> Result<(), CommandError> {
    let mut cluster = arguments.request.address.cluster().await?;
    let quotas = cluster.on(Route::Any, async |client| client.describe_quotas(&[], false).await);
    let table = QuotaTable::new(quotas.await?);
    let explained = QuotaKey::ALL.map(|key| (key.name(), arguments.explain(&table, key)));
    let mut table = Table::new(["key", "value", "set for", "shared by"]);
    for (key, found) in &explained {
        match found {
            Some(Explanation { value, entity, shared_by }) => {
                table.push([key, &format_value(key, *value), entity, shared_by])
            }
            None => table.push([key, &"unlimited", &"", &""]),
        }
    }
    Ok(arguments.request.output.write_list(out, &explained, explanation_json, &table)?)
}

fn explanation_json((key, found): &(&str, Option<Explanation>)) -> Value {
    json!({
        "key": key,
        "value": found.as_ref().map(|limit| limit.value),
        "entity": found.as_ref().map(|limit| entity_json(&limit.entity)),
        "sharedBy": found.as_ref().map(|limit| limit.shared_by),
    })
}

impl ExplainArguments {
    fn explain(&self, table: &QuotaTable, key: QuotaKey) -> Option<Explanation> {
        if key == QuotaKey::Connections {
            let address = self.ip.map(|ip| ip.to_canonical());
            let (value, matched) = table.for_address(address)?;
            let name = address.map(|address| address.to_string()).unwrap_or_default();
            let entity = Entity::parse(part(EntityType::Ip, matched, &name)).ok()?;
            return Some(Explanation { value, entity, shared_by: "this address" });
        }
        let applied = table.for_client(key, &self.user, &self.client_id)?;
        let parts = [
            part(EntityType::User, applied.user, &self.user),
            part(EntityType::ClientId, applied.client_id, &self.client_id),
        ];
        let shared_by = match (applied.user, applied.client_id) {
            (Match::Absent, _) => "this client id, of any user",
            (_, Match::Absent) => "this user, with any client id",
            _ => "this user with this client id",
        };
        let entity = Entity::parse(parts.into_iter().flatten()).ok()?;
        Some(Explanation { value: applied.value, entity, shared_by })
    }
}

/// The part of the quota's entity that has matched `name`.
fn part(entity_type: EntityType, matched: Match, name: &str) -> Option<(&str, Option<&str>)> {
    match matched {
        Match::Named => Some((entity_type.name(), Some(name))),
        Match::Default => Some((entity_type.name(), None)),
        Match::Absent => None,
    }
}
