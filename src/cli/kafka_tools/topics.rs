//! `kafka-topics`: creates, lists, describes, grows and deletes topics.

use std::io::{self, Write};
use std::process::ExitCode;

use highwater_cli_base::connect;
use highwater_cli_base::kafka_tools::{
    BOOTSTRAP_SERVER, COMMAND_CONFIG, ClientConfig, Exception, Failure, Flag, Flags, Tool, flag,
    log, topic_pattern, unsupported,
};
use highwater_cli_base::output::joined;
use highwater_cli_base::output::table::printable;
use highwater_coordinator::java;
use highwater_kafka::ErrorCode;
use highwater_kafka_client::{
    Cluster, ConfigEntry, ConfigResource, ConfigSource, NewTopic, PartitionDescription,
    TopicDescription, Topics,
};
use highwater_types::Uuid;

use super::{ZOOKEEPER, admin_config, names_zookeeper};

pub(super) const TOOL: Tool = Tool {
    report,
    ..Tool::new("kafka-topics", "Create, delete, describe, or change a topic.", FLAGS, run)
};

const FLAGS: &[Flag] = &[
    BOOTSTRAP_SERVER,
    COMMAND_CONFIG,
    ZOOKEEPER,
    flag("list", "", "List topics."),
    flag("describe", "", "Describe topics."),
    flag("create", "", "Create a topic."),
    flag("alter", "", "Raise the number of partitions."),
    flag("delete", "", "Delete topics."),
    flag("topic", "<topic>", "The topic; a regular expression, except with --create."),
    flag("topic-id", "<id>", "The id of the topic to describe."),
    flag("partitions", "<count>", "The number of partitions."),
    flag("replication-factor", "<count>", "The number of replicas of each partition."),
    flag(
        "replica-assignment",
        "<id:id,id:id,...>",
        "The brokers of each partition of a new topic.",
    ),
    flag("config", "<name=value>", "A config of the new topic; may be repeated."),
    flag("if-exists", "", "Succeed if no topic matches."),
    flag("if-not-exists", "", "Succeed if the topic to create exists."),
    flag("exclude-internal", "", "Leave out internal topics."),
    flag("topics-with-overrides", "", "Describe only topics with non-default configs."),
    flag("under-replicated-partitions", "", "Describe only under-replicated partitions."),
    flag("unavailable-partitions", "", "Describe only partitions without a leader."),
    flag("under-min-isr-partitions", "", "Describe only partitions below min.insync.replicas."),
    flag("at-min-isr-partitions", "", "Describe only partitions at min.insync.replicas."),
    flag("partition-size-limit-per-response", "<count>", "Has no effect."),
    unsupported("delete-config"),
];

const ACTIONS: [&str; 5] = ["list", "describe", "create", "alter", "delete"];

/// With any of these options, only the partitions that match one of them are printed.
const PARTITION_FILTERS: [&str; 4] = [
    "under-replicated-partitions",
    "unavailable-partitions",
    "under-min-isr-partitions",
    "at-min-isr-partitions",
];

/// The options that only some actions take.
const ONLY_WITH: &[(&[&str], &[&str])] = &[
    (&["config", "replication-factor", "replica-assignment", "if-not-exists"], &["create"]),
    (&["partitions"], &["create", "alter"]),
    (&["if-exists"], &["describe", "alter", "delete"]),
    (&["exclude-internal"], &["list", "describe"]),
    (&["topic-id", "topics-with-overrides"], &["describe"]),
    (&PARTITION_FILTERS, &["describe"]),
];

fn run(flags: &Flags, out: &mut dyn Write) -> Result<(), Failure> {
    let action = check(flags)?;
    let config = admin_config(flags)?;
    connect::run(async {
        if action == "create" {
            return create(flags, &config, out).await;
        }
        let partitions = count(flags, "partitions")?;
        let mut cluster = config.connect().await?;
        let topics = select(flags, &mut cluster).await?;
        let names = topics.iter().map(|topic| topic.name.as_str());
        match (action, partitions) {
            ("list", _) => writeln!(out, "{}", names.collect::<Vec<_>>().join("\n"))?,
            ("describe", _) => describe(flags, &mut cluster, &topics, out).await?,
            (_, Some(total)) => {
                for name in names {
                    cluster.create_partitions(name, total).await?;
                }
            }
            (_, None) => {
                for name in names {
                    cluster.delete_topic(name).await?;
                }
            }
        }
        Ok(())
    })
}

/// Returns the action.
fn check(flags: &Flags) -> Result<&'static str, Failure> {
    let [action] = flags.among(&ACTIONS)[..] else {
        return Err(Failure::usage(
            "Command must include exactly one action: --list, --describe, --create, --alter or --delete",
        ));
    };
    if !flags.has("bootstrap-server") && !names_zookeeper(flags) {
        return Err(Failure::usage("--bootstrap-server must be specified"));
    }
    if !matches!(action, "list" | "describe") {
        flags.required("topic")?;
    }
    if action == "alter" {
        if flags.has("replica-assignment") {
            return Err(Failure::unsupported("--replica-assignment with --alter"));
        }
        flags.exclude("config", &["alter"])?;
        flags.required("partitions")?;
    }
    flags.check_actions(action, ONLY_WITH)?;
    flags.exclude("replica-assignment", &["partitions", "replication-factor"])?;
    flags.exclude("topics-with-overrides", &PARTITION_FILTERS)?;
    Ok(action)
}

fn count(flags: &Flags, name: &str) -> Result<Option<i32>, Failure> {
    flags.parsed(name).map_err(|failure| match failure {
        Failure::Usage(text) => {
            Failure::Thrown(Exception::new("joptsimple.OptionArgumentConversionException", &text))
        }
        other => other,
    })
}

async fn create(flags: &Flags, config: &ClientConfig, out: &mut dyn Write) -> Result<(), Failure> {
    let name = flags.required("topic")?;
    let configs: Vec<_> =
        flags.values("config").into_iter().map(key_value).collect::<Result<_, _>>()?;
    let replicas = flags.value("replica-assignment")?.map(replica_assignment).transpose()?;
    let partitions = count(flags, "partitions")?;
    if partitions.is_some_and(|count| count < 1) {
        return Err(Failure::illegal_argument("The partitions must be greater than 0"));
    }
    let in_range = |factor| i16::try_from(factor).ok().filter(|factor| *factor > 0);
    let out_of_range = || {
        Failure::illegal_argument("The replication factor must be between 1 and 32767 inclusive")
    };
    let factor = count(flags, "replication-factor")?;
    let replication_factor = factor.map(|n| in_range(n).ok_or_else(out_of_range)).transpose()?;
    if name.contains(['.', '_']) {
        writeln!(
            out,
            "WARNING: Due to limitations in metric names, topics with a period ('.') or underscore \
             ('_') could collide. To avoid issues it is best to use either, but not both."
        )?;
    }
    let mut cluster = config.connect().await?;
    let topic =
        NewTopic { name, partitions, replication_factor, configs: &configs, validate_only: false };
    let created = match &replicas {
        None => cluster.create_topic(&topic).await,
        Some(replicas) => cluster.create_assigned_topic(&topic, replicas).await,
    };
    match created {
        Ok(()) => Ok(writeln!(out, "Created topic {name}.")?),
        Err(error)
            if error.code() == Some(ErrorCode::TopicAlreadyExists)
                && flags.has("if-not-exists") =>
        {
            Ok(())
        }
        Err(error) => {
            let is_config = error.code() == Some(ErrorCode::InvalidConfig);
            let mut exception = Exception::from(error);
            // Kafka's tool validates values itself.
            if is_config && exception.message.starts_with("Invalid value") {
                "org.apache.kafka.common.config.ConfigException".clone_into(&mut exception.class);
            }
            Err(Failure::Thrown(exception))
        }
    }
}

fn key_value(text: &str) -> Result<(String, String), Failure> {
    let (key, value) = text.split_once('=').ok_or_else(|| {
        Failure::illegal_argument(
            "requirement failed: Invalid topic config: all configs to be added must be in the format \"key=val\".",
        )
    })?;
    Ok((key.trim().to_owned(), value.trim().to_owned()))
}

fn replica_assignment(text: &str) -> Result<Vec<Vec<i32>>, Failure> {
    let node = |id: &str| {
        let message = format!("For input string: \"{id}\"");
        let invalid =
            |_| Failure::Thrown(Exception::new("java.lang.NumberFormatException", &message));
        id.trim().parse().map_err(invalid)
    };
    text.split(',').map(|replicas| replicas.split(':').map(node).collect()).collect()
}

/// The topics that the options select, sorted by name.
async fn select(flags: &Flags, cluster: &mut Cluster) -> Result<Vec<TopicDescription>, Failure> {
    let mut topics = cluster.describe(Topics::All).await?.topics;
    topics.retain(|topic| !(topic.internal && flags.has("exclude-internal")));
    topics.sort_by(|a, b| a.name.cmp(&b.name));
    let id = flags.parsed::<Uuid>("topic-id")?.filter(|id| !id.is_zero());
    let missing = match (id, flags.value("topic")?) {
        (Some(id), _) => {
            topics.retain(|topic| topic.id == id);
            format!("TopicId '{id}' does not exist as expected")
        }
        (None, Some(text)) => {
            // Kafka's `IncludeList` also takes a list, and quotes that a shell has left in place.
            let alternatives = text.replace(',', "|").replace(' ', "");
            let pattern = topic_pattern(alternatives.trim_matches(['"', '\'']))?;
            topics.retain(|topic| pattern.is_match(&topic.name));
            format!("Topic '{text}' does not exist as expected")
        }
        (None, None) => return Ok(topics),
    };
    if topics.is_empty() && !flags.has("if-exists") && !flags.has("list") {
        return Err(Failure::illegal_argument(missing));
    }
    Ok(topics)
}

fn report(exception: &Exception, _: &[String], out: &mut dyn Write) -> io::Result<ExitCode> {
    writeln!(out, "Error while executing topic command : {}", exception.message)?;
    out.flush()?;
    log("ERROR", format_args!("{exception}\n"), "org.apache.kafka.tools.TopicCommand");
    Ok(ExitCode::FAILURE)
}

async fn describe(
    flags: &Flags,
    cluster: &mut Cluster,
    topics: &[TopicDescription],
    out: &mut dyn Write,
) -> Result<(), Failure> {
    let is_filtered = !flags.among(&PARTITION_FILTERS).is_empty();
    for topic in in_java_order(topics, |topic| &topic.name) {
        let configs = cluster.describe_configs(ConfigResource::Topic(&topic.name)).await?;
        let overrides = overrides(&configs);
        if !is_filtered && (!overrides.is_empty() || !flags.has("topics-with-overrides")) {
            write_topic(topic, &overrides, out)?;
        }
        if flags.has("topics-with-overrides") {
            continue;
        }
        let min_isr = configs.iter().find(|config| config.name == "min.insync.replicas");
        let min_isr = min_isr.and_then(|config| config.value.as_ref()?.parse().ok()).unwrap_or(1);
        for partition in &topic.partitions {
            if !is_filtered || matches_filter(flags, partition, min_isr) {
                write_partition(&topic.name, partition, out)?;
            }
        }
    }
    Ok(())
}

fn matches_filter(flags: &Flags, partition: &PartitionDescription, min_isr: usize) -> bool {
    let in_sync = partition.isr.len();
    let is_offline = partition.leader < 0;
    let conditions = [
        in_sync < partition.replicas.len(),
        is_offline,
        is_offline || in_sync < min_isr,
        in_sync == min_isr,
    ];
    PARTITION_FILTERS.iter().zip(conditions).any(|(filter, holds)| holds && flags.has(filter))
}

/// The configs that are not at their default.
fn overrides(configs: &[ConfigEntry]) -> String {
    let all = in_java_order(configs, |config| &config.name).into_iter();
    let pair =
        |one: &ConfigEntry| format!("{}={}", one.name, one.value.as_deref().unwrap_or("null"));
    all.filter(|one| one.source != ConfigSource::Default).map(pair).collect::<Vec<_>>().join(",")
}

/// Kafka's tool prints topics and configs in the order of a `java.util.HashMap` keyed by name.
fn in_java_order<T>(items: &[T], name: fn(&T) -> &String) -> Vec<&T> {
    let mut ordered: Vec<&T> = items.iter().collect();
    ordered.sort_by_cached_key(|item| java::bucket_of(name(item), items.len(), 1));
    ordered
}

fn write_topic(topic: &TopicDescription, overrides: &str, out: &mut dyn Write) -> io::Result<()> {
    write!(out, "Topic: {}", topic.name)?;
    if !topic.id.is_zero() {
        write!(out, "\tTopicId: {}", topic.id)?;
    }
    let factor = topic.partitions.first().map_or(0, |partition| partition.replicas.len());
    write!(out, "\tPartitionCount: {}\tReplicationFactor: {factor}", topic.partitions.len())?;
    writeln!(out, "\tConfigs: {}", printable(overrides))
}

fn write_partition(
    topic: &str,
    partition: &PartitionDescription,
    out: &mut dyn Write,
) -> io::Result<()> {
    let PartitionDescription { index, leader, replicas, isr, .. } = partition;
    let leader = if *leader < 0 { "none".to_owned() } else { leader.to_string() };
    // Metadata responses lack the eligible leader replicas, but a full ISR leaves none.
    let eligible = if isr.len() == replicas.len() { "" } else { "N/A" };
    write!(out, "\tTopic: {topic}\tPartition: {index}\tLeader: {leader}")?;
    write!(out, "\tReplicas: {}\tIsr: {}", joined(replicas, ","), joined(isr, ","))?;
    writeln!(out, "\tElr: {eligible}\tLastKnownElr: {eligible}")
}
