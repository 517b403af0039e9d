//! `highwater config`: lists, explains and validates settings.

use std::io::{self, Write};

use clap::{Args, Subcommand};

use super::CommandError;
use super::broker_arguments::{BrokerArguments, SourcesError};
use crate::config::{
    self, BrokerSettings, DescribedConfig, Overrides, Scope, Setting, Source, StaticValue, Update,
    accepted, describe_broker, status_text, table,
};
use crate::env::Disk;

#[derive(Debug, Subcommand)]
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
    broker: BrokerArguments,
}

#[derive(Debug, Args)]
pub struct ExplainArguments {
    /// Name of a broker or topic setting
    key: String,
    #[command(flatten)]
    broker: BrokerArguments,
}

pub(super) fn run(command: ConfigCommand, out: &mut dyn Write) -> Result<(), CommandError> {
    match command {
        ConfigCommand::List(arguments) => list(&arguments, out),
        ConfigCommand::Explain(arguments) => explain(&arguments, out),
        ConfigCommand::Check(arguments) => check(&arguments, out),
    }
}

fn settings(arguments: &BrokerArguments) -> Result<BrokerSettings, CommandError> {
    Ok(arguments.load(&Disk).map_err(usage)?.settings)
}

fn usage(error: SourcesError) -> CommandError {
    CommandError::Usage(error.to_string())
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
    let rows: Vec<[String; 3]> = all
        .iter()
        .filter(|entry| entry.name.contains(pattern))
        .filter(|entry| !arguments.set_only || configured(&settings, entry).is_some())
        .map(|entry| [entry.name.to_string(), value(entry), origin(&settings, entry)])
        .collect();
    Ok(columns(out, &rows)?)
}

fn value(entry: &DescribedConfig) -> String {
    match &entry.value {
        Some(value) if value.is_empty() => "\"\"".to_owned(),
        Some(value) => value.clone(),
        None if entry.sensitive && entry.source != Source::Default => "(hidden)".to_owned(),
        None => "(not set)".to_owned(),
    }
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
    let (name_width, value_width) = (width(0), width(1).min(VALUE_WIDTH_MAX));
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
        return Err(CommandError::Usage(format!("unknown setting {key}{hint}")));
    }
    let settings = settings(&arguments.broker)?;
    let none = Overrides::new();
    let layers = settings.layers(&none, &none);
    for (index, row) in rows.into_iter().flatten().enumerate() {
        let all = match row.scope {
            Scope::Broker(_) => describe_broker(layers),
            Scope::Topic { .. } => config::describe_topic(layers, &none),
            Scope::Group { .. } => config::describe_group(layers, &none),
        };
        if index > 0 {
            writeln!(out)?;
        }
        write_row(out, row)?;
        if let Some(entry) = all.iter().find(|entry| entry.name == row.name) {
            writeln!(out, "  effective {} ({})", value(entry), origin(&settings, entry))?;
        }
    }
    Ok(())
}

fn write_row(out: &mut dyn Write, row: &Setting) -> io::Result<()> {
    writeln!(out, "{}", row.name)?;
    for line in wrapped(row.doc, 96) {
        writeln!(out, "  {line}")?;
    }
    writeln!(out)?;
    writeln!(out, "  accepts   {}", accepted(row))?;
    writeln!(
        out,
        "  default   {}",
        row.default.map_or("(not set)", |text| if text.is_empty() { "\"\"" } else { text })
    )?;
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
    crate::observe::check_log_filter(&loaded.settings.log_level)
        .map_err(|error| CommandError::Usage(format!("highwater.log.level: {error}")))?;
    for note in loaded.notes.iter().filter(|note| !note.is_warning()) {
        writeln!(out, "{note}")?;
    }
    for warning in loaded.all_warnings() {
        writeln!(out, "warning: {warning}")?;
    }
    Ok(writeln!(out, "the configuration is valid")?)
}

/// Wraps text at spaces into lines of at most `width` characters.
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
