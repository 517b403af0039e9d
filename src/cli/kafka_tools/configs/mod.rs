//! `kafka-configs`: describes and changes the configs of topics, brokers, loggers, groups and
//! client metrics subscriptions, the quotas of users, clients and ips, and SCRAM credentials.

mod entity;
mod quotas;
mod scram;

use std::collections::{BTreeMap, BTreeSet};
use std::io::{self, Write};
use std::process::ExitCode;

use highwater_cli_base::connect;
use highwater_cli_base::kafka_tools::{
    BOOTSTRAP_SERVER, COMMAND_CONFIG, Exception, Failure, Flag, Flags, Properties, Tool, flag,
    to_stderr, unsupported,
};
use highwater_cli_base::output::table::printable;
use highwater_kafka_client::{
    Client, Cluster, ConfigChange, ConfigEntry, ConfigResource, ConfigSource, Route, Topics,
};

use self::entity::{Entity, Kind};
use self::quotas::Selection;
use super::{ZOOKEEPER, admin_config};

pub(super) const TOOL: Tool = Tool {
    report,
    ..Tool::new("kafka-configs", "Describe or change the configs of an entity.", FLAGS, run)
};

const FLAGS: &[Flag] = &[
    BOOTSTRAP_SERVER,
    COMMAND_CONFIG,
    ZOOKEEPER,
    flag("describe", "", "List the dynamic configs of the entity."),
    flag("all", "", "With --describe, list static and default configs too."),
    flag("alter", "", "Change the configs of the entity."),
    flag("add-config", "<k1=v1,k2=[v2,v3]>", "The configs to set."),
    flag("add-config-file", "<file>", "A properties file with the configs to set."),
    flag("delete-config", "<k1,k2>", "The configs to remove."),
    flag(
        "entity-type",
        "<type>",
        "topics, brokers, broker-loggers, groups, client-metrics, users, clients or ips.",
    ),
    flag("entity-name", "<name>", "The name for the type at the same position."),
    flag("entity-default", "", "The defaults of all brokers, users, clients or ips."),
    flag("topic", "<name>", "Short for the type topics with this name."),
    flag("broker", "<id>", "Short for the type brokers with this name."),
    flag("broker-defaults", "", "Short for the type brokers with --entity-default."),
    flag("broker-logger", "<id>", "Short for the type broker-loggers with this name."),
    flag("group", "<name>", "Short for the type groups with this name."),
    flag("user", "<name>", "Short for the type users with this name."),
    flag("user-defaults", "", "Short for the type users with --entity-default."),
    flag("client", "<id>", "Short for the type clients with this name."),
    flag("client-defaults", "", "Short for the type clients with --entity-default."),
    flag("ip", "<address>", "Short for the type ips with this name."),
    flag("ip-defaults", "", "Short for the type ips with --entity-default."),
    flag("client-metrics", "<name>", "Short for the type client-metrics with this name."),
    unsupported("bootstrap-controller"),
];

const CHANGES: [&str; 3] = ["add-config", "add-config-file", "delete-config"];

fn run(flags: &Flags, out: &mut dyn Write) -> Result<(), Failure> {
    if flags.among(&["describe", "alter"]).len() != 1 {
        return Err(Failure::usage("Command must include exactly one action: --describe, --alter"));
    }
    flags.exclude("describe", &CHANGES)?;
    flags.exclude("alter", &["all"])?;
    if let Some(selection) = Selection::parse(flags)? {
        return run_for_quotas(flags, &selection, out);
    }
    let entity = Entity::parse(flags)?;
    let changes = flags.has("alter").then(|| changes(flags)).transpose()?;
    let config = admin_config(flags)?;
    connect::run(async {
        match (changes, entity.resource) {
            (None, _) => describe(flags, &mut config.connect().await?, entity, out).await,
            (Some(changes), Some(resource)) => {
                alter(&mut config.connect().await?, resource, &changes, out).await
            }
            (Some(_), None) => Err(message(&format!(
                "An entity name must be specified with --alter of {}",
                entity.kind.plural()
            ))),
        }
    })
}

fn run_for_quotas(
    flags: &Flags,
    selection: &Selection,
    out: &mut dyn Write,
) -> Result<(), Failure> {
    let changes = flags.has("alter").then(|| changes(flags)).transpose()?;
    let users = selection.users();
    let credentials = match changes.as_deref() {
        Some(changes) if users.is_some() => scram::parse(changes)?,
        _ => None,
    };
    if let Some(changes) = credentials.as_deref()
        && flags.has("zookeeper")
        && scram::create_at_start(users.flatten(), changes, out)?
    {
        return Ok(());
    }
    let config = admin_config(flags)?;
    connect::run(async {
        let mut cluster = config.connect().await?;
        match (credentials, changes) {
            (Some(changes), _) => scram::alter(&mut cluster, users.flatten(), &changes, out).await,
            (None, Some(changes)) => selection.alter(&mut cluster, &changes, out).await,
            (None, None) => {
                selection.describe(&mut cluster, out).await?;
                let Some(user) = users else { return Ok(()) };
                scram::describe(&mut cluster, user, out).await
            }
        }
    })
}

fn message(text: &str) -> Failure {
    Failure::Message(printable(text).into_owned())
}

fn changes(flags: &Flags) -> Result<Vec<ConfigChange>, Failure> {
    let added = match (flags.value("add-config")?, flags.value("add-config-file")?) {
        (Some(list), None) => parse_configs(list)?,
        (None, Some(file)) => Properties::read(file)?.0,
        (None, None) if flags.has("delete-config") => BTreeMap::new(),
        (None, None) => {
            return Err(message(
                "At least one of --add-config, --add-config-file, or --delete-config must be specified with --alter",
            ));
        }
        (Some(_), Some(_)) => {
            return Err(message("Only one of --add-config or --add-config-file must be specified"));
        }
    };
    let deleted = flags.values("delete-config").into_iter().flat_map(|list| list.split(','));
    let deleted = deleted.map(|name| ConfigChange::Delete(name.trim().to_owned()));
    let added = added.into_iter().map(|(name, value)| ConfigChange::Set(name, value));
    Ok(added.chain(deleted).collect())
}

/// Parses `k1=v1,k2=[v2,v3]`: a comma in square brackets belongs to the value.
fn parse_configs(list: &str) -> Result<BTreeMap<String, String>, Failure> {
    let mut in_brackets = false;
    let pairs = list.trim_end_matches(',').split(|character| {
        in_brackets = character == '[' || in_brackets && character != ']';
        character == ',' && !in_brackets
    });
    pairs.map(parse_pair).collect::<Option<_>>().ok_or_else(|| {
        message(
            "requirement failed: Invalid entity config: all configs to be added must be \
             in the format \"key=val\".",
        )
    })
}

fn parse_pair(pair: &str) -> Option<(String, String)> {
    let (name, value) = pair.split_once('=')?;
    Some((name.trim().to_owned(), value.replace(['[', ']'], "").trim().to_owned()))
}

async fn alter(
    cluster: &mut Cluster,
    resource: ConfigResource<'_>,
    changes: &[ConfigChange],
    out: &mut dyn Write,
) -> Result<(), Failure> {
    if let ConfigResource::BrokerLogger(_) = resource {
        let loggers = cluster.describe_configs(resource).await?;
        let names = changes.iter().filter_map(|change| match change {
            ConfigChange::Set(name, _) | ConfigChange::Delete(name) => Some(name.as_str()),
            ConfigChange::Append(..) | ConfigChange::Subtract(..) => None,
        });
        let unknown: Vec<&str> =
            names.filter(|name| loggers.iter().all(|one| one.name != *name)).collect();
        if !unknown.is_empty() {
            return Err(message(&format!("Invalid broker logger(s): {}", unknown.join(","))));
        }
    }
    cluster.alter_configs(resource, changes).await?;
    match entity::label(resource) {
        Some((kind, name)) => writeln!(out, "Completed updating config for {kind} {name}.")?,
        None => writeln!(out, "Completed updating default config for brokers in the cluster.")?,
    }
    Ok(())
}

async fn describe(
    flags: &Flags,
    cluster: &mut Cluster,
    entity: Entity<'_>,
    out: &mut dyn Write,
) -> Result<(), Failure> {
    let names = existing(cluster, entity.kind).await?;
    let mut resources: Vec<_> =
        names.iter().filter_map(|name| entity.kind.named(name).ok()).collect();
    if entity.kind == Kind::Broker {
        resources.push(ConfigResource::ClusterDefault);
    }
    if let Some(resource) = entity.resource {
        // A group's configs can be set before the group exists.
        let may_be_configured = entity.kind == Kind::Group;
        let exists = resources.contains(&resource)
            || may_be_configured
                && (flags.has("all") || !shown(flags, cluster, resource).await?.is_empty());
        if let Some((kind, name)) = entity::label(resource)
            && !exists
        {
            return Ok(writeln!(
                out,
                "The {kind} '{name}' doesn't exist and doesn't have dynamic config."
            )?);
        }
        resources = vec![resource];
    }
    for resource in resources {
        let configs = shown(flags, cluster, resource).await?;
        let scope = if flags.has("all") { "All" } else { "Dynamic" };
        match entity::label(resource) {
            Some((kind, name)) => writeln!(out, "{scope} configs for {kind} {name} are:")?,
            None => writeln!(out, "Default configs for brokers in the cluster are:")?,
        }
        configs.iter().try_for_each(|config| writeln!(out, "  {}", printable(&line(config))))?;
    }
    Ok(())
}

/// The names of all entities of a kind.
async fn existing(cluster: &mut Cluster, kind: Kind) -> Result<BTreeSet<String>, Failure> {
    let mut names = BTreeSet::new();
    match kind {
        Kind::Topic => names.extend(
            cluster.describe(Topics::All).await?.topics.into_iter().map(|topic| topic.name),
        ),
        Kind::Broker | Kind::BrokerLogger => {
            names.extend(cluster.broker_ids().iter().map(i32::to_string))
        }
        Kind::ClientMetrics => {
            names.extend(cluster.on(Route::Any, Client::client_metrics_subscriptions).await?)
        }
        Kind::Group => {
            names.extend(cluster.on(Route::Any, Client::configured_groups).await?);
            names.extend(
                cluster.list_groups(&[], &[]).await?.into_iter().map(|listed| listed.group),
            );
        }
    }
    Ok(names)
}

/// The configs that are set on the resource itself, or all of them with `--all`.
async fn shown(
    flags: &Flags,
    cluster: &mut Cluster,
    resource: ConfigResource<'_>,
) -> Result<Vec<ConfigEntry>, Failure> {
    let own = match resource {
        ConfigResource::Topic(_) => ConfigSource::DynamicTopic,
        ConfigResource::Broker(_) => ConfigSource::DynamicBroker,
        ConfigResource::ClusterDefault => ConfigSource::DynamicDefaultBroker,
        ConfigResource::BrokerLogger(_) => ConfigSource::DynamicBrokerLogger,
        ConfigResource::Group(_) => ConfigSource::DynamicGroup,
        ConfigResource::ClientMetrics(_) => ConfigSource::DynamicClientMetrics,
    };
    let mut configs = cluster.describe_configs(resource).await?;
    configs.retain(|config| flags.has("all") || config.source == own);
    Ok(configs)
}

fn line(config: &ConfigEntry) -> String {
    let synonyms = config.synonyms.iter();
    let synonyms: Vec<String> = synonyms
        .map(|(name, value, source)| format!("{}:{}", source.name(), format_pair(name, value)))
        .collect();
    let pair = format_pair(&config.name, &config.value);
    format!("{pair} sensitive={} synonyms={{{}}}", config.sensitive, synonyms.join(", "))
}

fn format_pair(name: &str, value: &Option<String>) -> String {
    format!("{name}={}", value.as_deref().unwrap_or("null"))
}

fn report(exception: &Exception, arguments: &[String], _: &mut dyn Write) -> io::Result<ExitCode> {
    let arguments: Vec<_> =
        arguments.iter().map(|argument| scram::without_password(argument)).collect();
    let arguments = arguments.join(" ");
    to_stderr(format_args!(
        "Error while executing config command with args '{}'",
        printable(&arguments)
    ));
    to_stderr(exception.execution_trace());
    Ok(ExitCode::FAILURE)
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    proptest! {
        #[test]
        fn a_bracketed_value_keeps_its_separators(
            value in "[a-z,=]{0,12}",
            noise in "[\\[\\],=a ]{0,12}",
        ) {
            let parsed = parse_configs(&format!("a=[{value}],b=2")).unwrap();
            prop_assert_eq!(parsed, [("a".into(), value), ("b".into(), "2".into())].into());
            let _ = parse_configs(&noise);
        }
    }
}
