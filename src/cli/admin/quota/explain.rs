//! `highwater quota explain`: which quotas apply to a client, by the broker's own rules.

use std::io::Write;
use std::net::IpAddr;

use clap::Args;
use highwater_cli_base::CommandError;
use highwater_cli_base::connect::RequestArguments;
use highwater_cli_base::output::table::Table;
use highwater_kafka_client::Route;
use highwater_security::quota::{Entity, EntityType, Match, QuotaKey, QuotaTable};
use serde_json::{Value, json};

use super::{entity_json, format_value};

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

pub(super) async fn explain(
    arguments: &ExplainArguments,
    out: &mut dyn Write,
) -> Result<(), CommandError> {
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
