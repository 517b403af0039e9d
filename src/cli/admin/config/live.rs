//! `highwater config get`, `set` and `unset`: the settings of a running broker. The topic and queue
//! commands show and change their settings through the same functions.

use std::io::Write;

use clap::Args;
use highwater_cli_base::broker_arguments::parse_key_value;
use highwater_cli_base::connect::ConnectionArguments;
use highwater_cli_base::output::OutputArguments;
use highwater_cli_base::output::table::printable;
use highwater_cli_base::{CommandError, failed};
use highwater_config::{table, without_unit};
use highwater_kafka_client::{Cluster, ConfigChange, ConfigEntry, ConfigResource, ConfigSource};
use serde_json::{Value, json};

use super::{columns, shown_value};

const LOG_LEVEL: &str = "highwater.log.level";

#[derive(Debug, Args)]
pub struct GetArguments {
    #[command(flatten)]
    selection: Selection,
    /// Node id of the broker (default: the lowest)
    #[arg(long, value_name = "ID")]
    node: Option<i32>,
    /// Show log levels instead of settings
    #[arg(long)]
    loggers: bool,
    #[command(flatten)]
    address: ConnectionArguments,
}

#[derive(Debug, Args)]
pub struct SetArguments {
    /// Settings to change; either all are applied or none
    #[arg(required = true, value_name = "KEY=VALUE", value_parser = parse_key_value)]
    settings: Vec<(String, String)>,
    #[command(flatten)]
    target: Target,
}

#[derive(Debug, Args)]
pub struct UnsetArguments {
    /// Settings whose dynamic value is removed
    #[arg(required = true, value_name = "KEY")]
    keys: Vec<String>,
    #[command(flatten)]
    target: Target,
}

#[derive(Debug, Args)]
struct Target {
    /// Change only the broker with this node id (default: the value that all brokers share)
    #[arg(long, value_name = "ID")]
    node: Option<i32>,
    /// Change log levels instead of settings; they last until the broker restarts
    #[arg(long, requires = "node")]
    loggers: bool,
    #[command(flatten)]
    address: ConnectionArguments,
}

// Which settings to show, and how.
#[derive(Debug, Args)]
pub(crate) struct Selection {
    /// Settings to show (default: all)
    #[arg(value_name = "KEY")]
    keys: Vec<String>,
    /// Show only settings that do not have their default value
    #[arg(long)]
    set_only: bool,
    #[command(flatten)]
    output: OutputArguments,
}

// The changes to the settings of a topic or group.
#[derive(Debug, Args)]
#[group(required = true, multiple = true)]
pub(crate) struct Changes {
    /// Set a setting; may be repeated
    #[arg(long, short, value_name = "KEY=VALUE", value_parser = parse_key_value)]
    set: Vec<(String, String)>,
    /// Remove a setting, so that the broker's applies; may be repeated
    #[arg(long, value_name = "KEY")]
    unset: Vec<String>,
    /// Add items to a list setting; may be repeated
    #[arg(long, value_name = "KEY=ITEM,...", value_parser = parse_key_value)]
    append: Vec<(String, String)>,
    /// Remove items from a list setting; may be repeated
    #[arg(long, value_name = "KEY=ITEM,...", value_parser = parse_key_value)]
    subtract: Vec<(String, String)>,
}

impl Changes {
    pub(crate) fn to_vec(&self) -> Vec<ConfigChange> {
        let Changes { set, unset, append, subtract } = self;
        let mut changes: Vec<_> = unset.iter().cloned().map(ConfigChange::Delete).collect();
        changes.extend(set.iter().cloned().map(|(key, value)| ConfigChange::Set(key, value)));
        changes.extend(append.iter().cloned().map(|(key, items)| ConfigChange::Append(key, items)));
        changes.extend(
            subtract.iter().cloned().map(|(key, items)| ConfigChange::Subtract(key, items)),
        );
        changes
    }
}

pub(super) async fn get(arguments: &GetArguments, out: &mut dyn Write) -> Result<(), CommandError> {
    let mut cluster = arguments.address.cluster().await?;
    let node = arguments.node.or(cluster.broker_ids().first().copied());
    let node = node.ok_or_else(|| failed("no broker is alive"))?;
    let resource = match arguments.loggers {
        true => ConfigResource::BrokerLogger(node),
        false => ConfigResource::Broker(node),
    };
    show(&mut cluster, resource, &arguments.selection, out).await
}

pub(super) async fn set(arguments: SetArguments, out: &mut dyn Write) -> Result<(), CommandError> {
    let changes = arguments.settings.into_iter().map(|(key, value)| ConfigChange::Set(key, value));
    arguments.target.change(changes.collect(), out).await
}

pub(super) async fn unset(
    arguments: UnsetArguments,
    out: &mut dyn Write,
) -> Result<(), CommandError> {
    if arguments.keys.iter().any(|key| key == LOG_LEVEL) {
        let remedy = format!("choose a level, as with `highwater config set {LOG_LEVEL}=info`");
        return Err(failed(format!("{LOG_LEVEL} cannot be unset; {remedy}")));
    }
    let changes = arguments.keys.into_iter().map(ConfigChange::Delete);
    arguments.target.change(changes.collect(), out).await
}

impl Target {
    async fn change(
        &self,
        changes: Vec<ConfigChange>,
        out: &mut dyn Write,
    ) -> Result<(), CommandError> {
        if let [ConfigChange::Set(key, level)] = changes.as_slice()
            && key == LOG_LEVEL
        {
            return self.set_log_level(level, out).await;
        }
        let resource = match self.node {
            Some(node) if self.loggers => ConfigResource::BrokerLogger(node),
            Some(node) => ConfigResource::Broker(node),
            None => ConfigResource::ClusterDefault,
        };
        change(&mut self.address.cluster().await?, resource, &changes, out).await
    }

    /// The setting is read at startup. While a broker runs, it is the level of the root logger.
    async fn set_log_level(&self, level: &str, out: &mut dyn Write) -> Result<(), CommandError> {
        let mut cluster = self.address.cluster().await?;
        let root = [ConfigChange::Set("root".to_owned(), level.to_ascii_uppercase())];
        for node in self.node.map_or_else(|| cluster.broker_ids(), |node| vec![node]) {
            cluster.alter_configs(ConfigResource::BrokerLogger(node), &root).await?;
            writeln!(out, "set {LOG_LEVEL} for broker {node}, until it restarts")?;
        }
        Ok(())
    }
}

/// Prints the effective settings of a resource with their sources.
pub async fn show(
    cluster: &mut Cluster,
    resource: ConfigResource<'_>,
    selection: &Selection,
    out: &mut dyn Write,
) -> Result<(), CommandError> {
    let Selection { keys, set_only, output } = selection;
    let mut entries = cluster.describe_configs(resource).await?;
    if let Some(key) = keys.iter().find(|key| entries.iter().all(|entry| entry.name != **key)) {
        let text = format!("{resource}: unknown setting {key}");
        return Err(failed(printable(&text)));
    }
    entries.retain(|entry| keys.is_empty() || keys.contains(&entry.name));
    entries.retain(|entry| !set_only || entry.source != ConfigSource::Default);
    let rows: Vec<[String; 3]> = entries.iter().map(row).collect();
    Ok(output.write(out, || entries.iter().map(json).collect(), |out| columns(out, &rows))?)
}

/// Applies changes and confirms them. Values are not repeated, because they can be secrets.
pub(crate) async fn change(
    cluster: &mut Cluster,
    resource: ConfigResource<'_>,
    changes: &[ConfigChange],
    out: &mut dyn Write,
) -> Result<(), CommandError> {
    let plain = changes.iter().map(|change| match change {
        ConfigChange::Set(key, value) => ConfigChange::Set(key.clone(), without_unit(key, value)),
        other => other.clone(),
    });
    let plain: Vec<_> = plain.collect();
    let altered = cluster.alter_configs(resource, &plain).await;
    altered.map_err(|error| name_dynamic_synonym(error.into(), changes))?;
    for change in changes {
        let (verb, key) = match change {
            ConfigChange::Set(key, _) => ("set", key),
            ConfigChange::Delete(key) => ("unset", key),
            ConfigChange::Append(key, _) | ConfigChange::Subtract(key, _) => ("changed", key),
        };
        writeln!(out, "{verb} {} for {resource}", printable(key))?;
    }
    Ok(())
}

/// Of the settings that differ only in their unit, the one in milliseconds is dynamic.
fn name_dynamic_synonym(error: CommandError, changes: &[ConfigChange]) -> CommandError {
    let in_milliseconds = |change: &ConfigChange| {
        let ConfigChange::Set(key, _) = change else { return None };
        let stem = key.strip_suffix(".hours").or_else(|| key.strip_suffix(".minutes"))?;
        if error.to_string().contains(key) { table::broker(&format!("{stem}.ms")) } else { None }
    };
    match changes.iter().find_map(in_milliseconds) {
        Some(setting) => failed(format!("{error}; set {} instead", setting.name)),
        None => error,
    }
}

fn row(entry: &ConfigEntry) -> [String; 3] {
    let is_hidden = entry.sensitive && entry.source != ConfigSource::Default;
    let value = shown_value(entry.value.as_deref(), is_hidden);
    let source = match entry.source {
        ConfigSource::DynamicTopic => "topic",
        ConfigSource::DynamicGroup => "group",
        ConfigSource::DynamicClientMetrics => "subscription",
        ConfigSource::DynamicBroker | ConfigSource::DynamicBrokerLogger => "dynamic, this broker",
        ConfigSource::DynamicDefaultBroker => "dynamic, all brokers",
        ConfigSource::StaticBroker => "broker startup",
        ConfigSource::Default => "default",
        ConfigSource::Unknown => "unknown",
    };
    [&entry.name, &value, source].map(|text| printable(text).into_owned())
}

fn json(entry: &ConfigEntry) -> Value {
    let synonyms = entry.synonyms.iter().map(
        |(name, value, source)| json!({ "name": name, "value": value, "source": source.name() }),
    );
    json!({
        "name": entry.name,
        "value": entry.value,
        "source": entry.source.name(),
        "readOnly": entry.read_only,
        "sensitive": entry.sensitive,
        "synonyms": synonyms.collect::<Value>(),
    })
}
