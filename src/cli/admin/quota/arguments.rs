//! The entity and the values on a `highwater quota` command line.

use clap::Args;
use highwater_cli_base::{CommandError, usage};
use highwater_config::parse_bytes;
use highwater_security::quota::{Entity, EntityType, QuotaKey};

#[derive(Debug, Args)]
pub(super) struct EntityArguments {
    /// A user: the principal's name, without User:
    #[arg(long, value_name = "NAME")]
    pub(super) user: Option<String>,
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
    pub(super) fn parts(&self) -> impl Iterator<Item = (&str, Option<&str>)> {
        [
            (EntityType::User, &self.user, self.default_user),
            (EntityType::ClientId, &self.client_id, self.default_client_id),
            (EntityType::Ip, &self.ip, self.default_ip),
        ]
        .into_iter()
        .filter(|(_, name, is_default)| name.is_some() || *is_default)
        .map(|(entity_type, name, _)| (entity_type.name(), name.as_deref()))
    }

    pub(super) fn entity(&self) -> Result<Entity, CommandError> {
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

pub(super) fn parse_key(text: &str) -> Result<QuotaKey, String> {
    QuotaKey::parse(text)
        .ok_or_else(|| format!("expected one of {}", QuotaKey::ALL.map(QuotaKey::name).join(", ")))
}

/// Parses `KEY=VALUE`. A byte rate may have a unit.
pub(super) fn parse_setting(text: &str) -> Result<(QuotaKey, f64), String> {
    let (key, value) = text.split_once('=').ok_or("expected KEY=VALUE")?;
    let key = parse_key(key)?;
    let value = match key {
        QuotaKey::Produce | QuotaKey::Fetch => parse_bytes(value)? as f64,
        _ => value.parse().map_err(|_| "expected a number")?,
    };
    Ok((key, value))
}
