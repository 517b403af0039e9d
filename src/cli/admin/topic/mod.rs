//! `highwater topic`: creates, lists, describes, alters and deletes topics.

mod alter;
mod describe;

use std::io::Write;

use clap::{Args, Subcommand};
use highwater_cli_base::broker_arguments::parse_key_value;
use highwater_cli_base::connect::{self, ConnectionArguments};
use highwater_cli_base::{CommandError, failed, usage, whole_name_pattern};
use highwater_config::without_unit;
use highwater_kafka::ErrorCode;
use highwater_kafka_client::{ClientError, Cluster, NewTopic, Topics};
use regex::Regex;

use crate::each::for_each_name;

#[derive(Debug, Subcommand)]
#[command(defer = true)]
pub enum TopicCommand {
    /// Create a topic
    #[command(after_help = "\
Examples:
  highwater topic create orders
  highwater topic create orders --partitions 6 --set retention.ms=86400000
  highwater topic create prices --set cleanup.policy=compact")]
    Create(CreateArguments),
    /// List topics with their partition counts
    #[command(after_help = "\
Examples:
  highwater topic list
  highwater topic list --pattern 'orders.*' --sizes")]
    List(describe::ListArguments),
    /// Show the leader, replicas and offsets of each partition
    #[command(after_help = "Example:\n  highwater topic describe orders")]
    Describe(describe::DescribeArguments),
    /// Show the settings of a topic with their sources
    #[command(after_help = "\
Examples:
  highwater topic configs orders --set-only
  highwater topic configs orders retention.ms cleanup.policy")]
    Configs(alter::ConfigsArguments),
    /// Change the settings of a topic; either all changes are applied or none
    #[command(after_help = "\
Examples:
  highwater topic alter orders --set retention.ms=3600000 --unset segment.ms
  highwater topic alter orders --append cleanup.policy=compact")]
    Alter(alter::AlterArguments),
    /// Add partitions to a topic
    #[command(after_help = "\
Existing records stay where they are, so later records with the same key may go to another \
partition.

Examples:
  highwater topic add-partitions orders --num 2
  highwater topic add-partitions orders --total 12")]
    AddPartitions(alter::AddPartitionsArguments),
    /// Delete the records before an offset or a time; a dry run unless --execute is given
    #[command(after_help = "\
Examples:
  highwater topic trim orders --before 7d
  highwater topic trim orders --partition 0 --before 4711 --execute
  # delete all records and keep the topic
  highwater topic trim orders --before end --execute")]
    Trim(alter::TrimArguments),
    /// Delete topics and all their records
    #[command(after_help = "\
Examples:
  highwater topic delete orders
  highwater topic delete --pattern 'test-.*' --execute")]
    Delete(DeleteArguments),
}

#[derive(Debug, Args)]
pub struct CreateArguments {
    /// Topic name
    name: String,
    /// Number of partitions (default: the broker's num.partitions)
    #[arg(long, short, value_name = "N", value_parser = clap::value_parser!(i32).range(1..))]
    partitions: Option<i32>,
    /// Number of replicas (default: the broker's default.replication.factor)
    #[arg(long, short, value_name = "N", value_parser = clap::value_parser!(i16).range(1..))]
    replication_factor: Option<i16>,
    /// Topic setting; may be repeated
    #[arg(long = "set", short, value_name = "KEY=VALUE", value_parser = parse_key_value)]
    set: Vec<(String, String)>,
    /// Succeed if the topic already exists
    #[arg(long)]
    if_not_exists: bool,
    /// Validate the request without creating the topic
    #[arg(long)]
    validate_only: bool,
    #[command(flatten)]
    address: ConnectionArguments,
}

#[derive(Debug, Args)]
pub struct DeleteArguments {
    /// Topic names
    #[arg(required_unless_present = "pattern")]
    names: Vec<String>,
    /// Select the topics whose whole name matches this regular expression, apart from internal
    /// ones; a dry run unless --execute is given
    #[arg(long, value_name = "REGEX", conflicts_with = "names", value_parser = whole_name_pattern)]
    pattern: Option<Regex>,
    /// Delete the topics that --pattern selects
    #[arg(long, requires = "pattern")]
    execute: bool,
    #[command(flatten)]
    address: ConnectionArguments,
}

pub fn run(command: TopicCommand, out: &mut dyn Write) -> Result<(), CommandError> {
    connect::run(async {
        match command {
            TopicCommand::Create(arguments) => create(&arguments, out).await,
            TopicCommand::List(arguments) => describe::list(&arguments, out).await,
            TopicCommand::Describe(arguments) => describe::describe(&arguments, out).await,
            TopicCommand::Configs(arguments) => alter::configs(&arguments, out).await,
            TopicCommand::Alter(arguments) => alter::alter(&arguments, out).await,
            TopicCommand::AddPartitions(arguments) => alter::add_partitions(&arguments, out).await,
            TopicCommand::Trim(arguments) => alter::trim(&arguments, out).await,
            TopicCommand::Delete(arguments) => delete(&arguments, out).await,
        }
    })
}

async fn create(arguments: &CreateArguments, out: &mut dyn Write) -> Result<(), CommandError> {
    let name = &arguments.name;
    let mut configs: Vec<(String, String)> = Vec::new();
    for (key, value) in &arguments.set {
        let value = without_unit(key, value);
        if configs.iter().any(|(other_key, other)| other_key == key && *other != value) {
            return Err(usage(format!("--set gives {key} two values; keep one")));
        }
        configs.push((key.clone(), value));
    }
    let topic = NewTopic {
        name,
        partitions: arguments.partitions,
        replication_factor: arguments.replication_factor,
        configs: &configs,
        validate_only: arguments.validate_only,
    };
    let mut cluster = arguments.address.cluster().await?;
    match cluster.create_topic(&topic).await {
        Ok(()) if arguments.validate_only => writeln!(out, "{name} can be created")?,
        Ok(()) => writeln!(out, "created {name}")?,
        Err(error) if arguments.if_not_exists && already_exists(&error) => {
            writeln!(out, "{name} exists")?;
        }
        Err(error) => return Err(error.into()),
    }
    Ok(())
}

fn already_exists(error: &ClientError) -> bool {
    error.code() == Some(ErrorCode::TopicAlreadyExists)
}

async fn delete(arguments: &DeleteArguments, out: &mut dyn Write) -> Result<(), CommandError> {
    let mut cluster = arguments.address.cluster().await?;
    let names = match &arguments.pattern {
        Some(pattern) => matching_topics(&mut cluster, pattern).await?,
        None => arguments.names.clone(),
    };
    if arguments.pattern.is_some() && !arguments.execute {
        names.iter().try_for_each(|name| writeln!(out, "{name}"))?;
        writeln!(out, "dry run: nothing was deleted; add --execute to delete these topics")?;
        return Ok(());
    }
    for_each_name(&names, async |name| {
        cluster.delete_topic(name).await?;
        Ok(writeln!(out, "deleted {name}")?)
    })
    .await
}

async fn matching_topics(
    cluster: &mut Cluster,
    pattern: &Regex,
) -> Result<Vec<String>, CommandError> {
    let mut topics = cluster.describe(Topics::All).await?.topics;
    topics.retain(|topic| !topic.internal && pattern.is_match(&topic.name));
    if topics.is_empty() {
        return Err(failed("the pattern matches no topic's whole name"));
    }
    topics.sort_by(|a, b| a.name.cmp(&b.name));
    Ok(topics.into_iter().map(|topic| topic.name).collect())
}
