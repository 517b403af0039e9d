//! `highwater config`: lists, explains and validates settings, and changes those of a running
//! broker.

pub(super) mod live;

use std::io::{self, Write};

use clap::{Args, Subcommand};
use highwater_app as app;
use highwater_cli_base::broker_arguments::BrokerArguments;
use highwater_cli_base::output::OutputArguments;
use highwater_cli_base::{CommandError, connect, usage};
use highwater_config::{
    self as config, BrokerSettings, DescribedConfig, Layers, Overrides, Scope, Setting, Source,
    StaticValue, Update, accepted, describe_broker, status_text, table,
};
use highwater_env::{Disk, Env};
use highwater_security::sasl::SaslListeners;
use highwater_security::tls::TlsListeners;
use serde_json::{Value, json};

#[derive(Debug, Subcommand)]
#[command(defer = true)]
pub enum ConfigCommand {
    /// List settings with their effective values and sources
    #[command(after_help = "\
Examples:
  # all settings
  highwater config list
  # settings with 'retention' in their name
  highwater config list retention
  # the settings in a file
  highwater config list --set-only -c server.properties")]
    List(ListArguments),
    /// Show the description, valid values and effective value of a setting
    #[command(after_help = "Example:\n  highwater config explain log.retention.hours")]
    Explain(ExplainArguments),
    /// Validate a configuration without starting a broker
    #[command(after_help = "Example:\n  highwater config check -c server.properties")]
    Check(BrokerArguments),
    /// Show the settings of a running broker with their sources
    #[command(after_help = "\
Examples:
  highwater config get --set-only
  highwater config get log.retention.ms --node 2")]
    Get(live::GetArguments),
    /// Change settings of a running broker; the values are stored and outlast a restart
    #[command(after_help = "\
Examples:
  highwater config set log.retention.ms=86400000
  highwater config set log.cleaner.threads=2 --node 2")]
    Set(live::SetArguments),
    /// Remove values that `config set` has stored
    #[command(after_help = "Example:\n  highwater config unset log.retention.ms")]
    Unset(live::UnsetArguments),
}

#[derive(Debug, Args)]
pub struct ListArguments {
    /// Show only settings whose name contains this text
    pattern: Option<String>,
    /// Show only settings that are set explicitly
    #[arg(long)]
    set_only: bool,
    /// Show topic settings instead of broker settings
    #[arg(long)]
    topic: bool,
    #[command(flatten)]
    output: OutputArguments,
    #[command(flatten)]
    broker: BrokerArguments,
}

#[derive(Debug, Args)]
pub struct ExplainArguments {
    /// Name of a broker or topic setting
    key: String,
    #[command(flatten)]
    output: OutputArguments,
    #[command(flatten)]
    broker: BrokerArguments,
}

pub fn run(command: ConfigCommand, out: &mut dyn Write) -> Result<(), CommandError> {
    match command {
        ConfigCommand::List(arguments) => list(&arguments, out),
        ConfigCommand::Explain(arguments) => explain(&arguments, out),
        ConfigCommand::Check(arguments) => check(&arguments, out),
        ConfigCommand::Get(arguments) => connect::run(live::get(&arguments, out)),
        ConfigCommand::Set(arguments) => connect::run(live::set(arguments, out)),
        ConfigCommand::Unset(arguments) => connect::run(live::unset(arguments, out)),
    }
}

fn settings(arguments: &BrokerArguments) -> Result<BrokerSettings, CommandError> {
    Ok(arguments.load(&Disk).map_err(usage)?.settings)
}

fn list(arguments: &ListArguments, out: &mut dyn Write) -> Result<(), CommandError> {
    let settings = settings(&arguments.broker)?;
    let none = Overrides::new();
    let layers = settings.layers(&none, &none);
    let all = if arguments.topic {
        config::describe_topic(layers, &none)
    } else {
        describe_broker(layers)
    };
    let pattern = arguments.pattern.as_deref().unwrap_or_default();
    let entries: Vec<&DescribedConfig> = all
        .iter()
        .filter(|entry| entry.name.contains(pattern))
        .filter(|entry| !arguments.set_only || configured(&settings, entry).is_some())
        .collect();
    let row =
        |entry: &&DescribedConfig| [entry.name.to_string(), value(entry), origin(&settings, entry)];
    let rows: Vec<[String; 3]> = entries.iter().map(row).collect();
    let json = || entries.iter().map(|entry| json(&settings, entry)).collect();
    Ok(arguments.output.write(out, json, |out| columns(out, &rows))?)
}

fn value(entry: &DescribedConfig) -> String {
    shown_value(entry.value.as_deref(), entry.sensitive && entry.source != Source::Default)
}

fn shown_value(value: Option<&str>, is_hidden: bool) -> String {
    let missing = if is_hidden { "(hidden)" } else { "(not set)" };
    value.map_or(missing, |value| if value.is_empty() { "\"\"" } else { value }).to_owned()
}

fn json(settings: &BrokerSettings, entry: &DescribedConfig) -> Value {
    json!({
        "name": entry.name,
        "value": entry.value,
        "origin": origin(settings, entry),
        "sensitive": entry.sensitive,
    })
}

/// The explicitly configured value of a setting. For a topic or group setting, that of its
/// broker-level synonym.
fn configured<'a>(
    settings: &'a BrokerSettings,
    entry: &DescribedConfig,
) -> Option<&'a StaticValue> {
    let row = table::topic(&entry.name).or_else(|| table::group(&entry.name));
    let synonyms = row.map(Setting::synonyms).unwrap_or_default();
    let mut names = std::iter::once(&*entry.name).chain(synonyms.iter().copied());
    names.find_map(|name| settings.statics.get(name))
}

fn origin(settings: &BrokerSettings, entry: &DescribedConfig) -> String {
    configured(settings, entry)
        .map_or_else(|| "default".to_owned(), |configured| configured.origin.to_string())
}

/// Writes columns two spaces apart. An overlong value shifts only its own row.
fn columns(out: &mut dyn Write, rows: &[[String; 3]]) -> io::Result<()> {
    const VALUE_WIDTH_MAX: usize = 32;
    let width = |column: usize| rows.iter().map(|row| row[column].len()).max().unwrap_or(0);
    let name_width = width(0);
    let value_width = width(1).min(VALUE_WIDTH_MAX);
    for [name, value, origin] in rows {
        writeln!(out, "{name:name_width$}  {value:value_width$}  {origin}")?;
    }
    Ok(())
}

fn explain(arguments: &ExplainArguments, out: &mut dyn Write) -> Result<(), CommandError> {
    let key = arguments.key.as_str();
    let rows = [table::broker(key), table::topic(key), table::group(key)];
    if rows == [None, None, None] {
        let hint =
            config::similar(key).map(|name| format!("; did you mean {name}?")).unwrap_or_default();
        return Err(usage(format!("unknown setting {key}{hint}")));
    }
    let settings = settings(&arguments.broker)?;
    let none = Overrides::new();
    let layers = settings.layers(&none, &none);
    let with_entry = |row: &'static Setting| {
        let all = match row.scope {
            Scope::Broker(_) => describe_broker(layers),
            Scope::Topic { .. } => config::describe_topic(layers, &none),
            Scope::Group { .. } => config::describe_group(layers, &none),
        };
        (row, all.into_iter().find(|entry| entry.name == row.name))
    };
    let rows: Vec<_> = rows.into_iter().flatten().map(with_entry).collect();
    let json = || {
        let effective = |entry: &Option<_>| entry.as_ref().map(|entry| json(&settings, entry));
        rows.iter().map(|(row, entry)| row_json(row, effective(entry))).collect()
    };
    Ok(arguments.output.write(out, json, |out| {
        for (index, (row, entry)) in rows.iter().enumerate() {
            if index > 0 {
                writeln!(out)?;
            }
            write_row(out, row)?;
            if let Some(entry) = entry {
                writeln!(out, "  effective {} ({})", value(entry), origin(&settings, entry))?;
            }
        }
        Ok(())
    })?)
}

fn row_json(row: &Setting, effective: Option<Value>) -> Value {
    let scope = match row.scope {
        Scope::Broker(_) => "broker",
        Scope::Topic { .. } => "topic",
        Scope::Group { .. } => "group",
    };
    json!({
        "name": row.name,
        "scope": scope,
        "description": row.doc,
        "accepts": accepted(row),
        "default": row.default,
        "support": status_text(row),
        "effective": effective,
    })
}

fn write_row(out: &mut dyn Write, row: &Setting) -> io::Result<()> {
    writeln!(out, "{}", row.name)?;
    for line in wrapped(row.doc, 96) {
        writeln!(out, "  {line}")?;
    }
    writeln!(out)?;
    writeln!(out, "  accepts   {}", accepted(row))?;
    writeln!(out, "  default   {}", shown_value(row.default, false))?;
    writeln!(out, "  set on    {}", scope_text(row))?;
    writeln!(out, "  support   {}", status_text(row))
}

fn scope_text(row: &Setting) -> String {
    match row.scope {
        Scope::Broker(Update::ReadOnly | Update::PerBroker) => "the broker, at startup".to_owned(),
        Scope::Broker(Update::ClusterWide) => {
            "the broker, at startup or dynamically, per broker or cluster-wide".to_owned()
        }
        Scope::Topic { synonyms: [] } => "topics".to_owned(),
        Scope::Group { synonyms: [] } => "groups".to_owned(),
        Scope::Group { synonyms } => {
            format!("groups; defaults to the broker's {}", synonyms.join(", then "))
        }
        Scope::Topic { synonyms } => {
            format!("topics; defaults to the broker's {}", synonyms.join(", then "))
        }
    }
}

fn check(arguments: &BrokerArguments, out: &mut dyn Write) -> Result<(), CommandError> {
    let loaded = arguments.load(&Disk).map_err(usage)?;
    highwater_observe::check_log_filter(&loaded.settings.log_level)
        .map_err(|error| usage(format!("highwater.log.level: {error}")))?;
    check_security(&loaded.settings)?;
    for note in loaded.notes.iter().filter(|note| !note.is_warning()) {
        writeln!(out, "{note}")?;
    }
    for warning in loaded.all_warnings() {
        writeln!(out, "warning: {warning}")?;
    }
    Ok(writeln!(out, "the configuration is valid")?)
}

/// Loads the key and trust stores, the JAAS configuration and the initial SCRAM users.
fn check_security(settings: &BrokerSettings) -> Result<(), CommandError> {
    let env = Env::system();
    let layers = Layers::from_statics(&settings.statics);
    app::sasl::check_users(&env, settings).map_err(CommandError::Usage)?;
    let prepared = TlsListeners::new(settings, env.clock).prepare(layers, |_| true);
    prepared.and_then(|_| SaslListeners::load(settings, layers)).map(drop).map_err(
        |(index, error)| usage(format!("listener {}: {error}", settings.listeners[index].name)),
    )
}

fn wrapped(text: &str, width: usize) -> Vec<String> {
    let mut lines = vec![String::new()];
    for word in text.split_whitespace() {
        let last = lines.last_mut().expect("there is always a line");
        if !last.is_empty() && last.len() + 1 + word.len() > width {
            lines.push(word.to_owned());
            continue;
        }
        if !last.is_empty() {
            last.push(' ');
        }
        last.push_str(word);
    }
    lines
}
