//! `highwater dlq`: lists, redrives and purges the dead letters of a share group.

mod access;
mod list;
mod purge;
mod redrive;

use std::io::Write;

use clap::{Args, Subcommand, ValueEnum};
use highwater_broker::redrive::{Cause, DeadLetterTopic, Filter};
use highwater_broker::topics::Mode;
use highwater_cli_base::connect::{self, ConnectionArguments};
use highwater_cli_base::output::progress::note;
use highwater_cli_base::{CommandError, failed};
use highwater_config::share::{DEAD_LETTER_TOPIC, dead_letter_topic, own_dead_letter_topic};
use highwater_kafka::ErrorCode;
use highwater_kafka_client::{Cluster, ConfigResource, Topics};
use highwater_types::TopicId;

use self::access::ClusterAccess;

#[derive(Debug, Subcommand)]
pub enum DlqCommand {
    /// List the dead letters of a share group
    #[command(after_help = "\
Examples:
  highwater dlq list workers
  highwater dlq list workers --cause delivery-limit --output json")]
    List(list::ListArguments),
    /// Produce the records of dead letters again, to their topic or another one
    #[command(after_help = "\
Every group that reads the source topic sees a redriven record again. To avoid
that, use --to with a topic that only this group subscribes to.

A run skips what earlier runs have redriven, and ends at the dead letters that
existed when it started.

Examples:
  highwater dlq redrive workers --dry-run
  highwater dlq redrive workers --header tenant=acme --rate 100
  highwater dlq redrive workers --to jobs-retry")]
    Redrive(redrive::RedriveArguments),
    /// Delete the dead letters of a share group
    #[command(after_help = "\
Records can only be deleted from the start of a partition, so purging stops at
the first record that must stay, such as a dead letter of another group.

Examples:
  highwater dlq purge workers --redriven
  highwater dlq purge workers --dry-run")]
    Purge(purge::PurgeArguments),
}

#[derive(Debug, Args)]
struct GroupArguments {
    /// Share group
    #[arg(value_name = "GROUP", value_parser = clap::builder::NonEmptyStringValueParser::new())]
    #[arg(required_unless_present = "group", conflicts_with = "group")]
    name: Option<String>,
    /// The same, as an option
    #[arg(long, short, value_parser = clap::builder::NonEmptyStringValueParser::new())]
    group: Option<String>,
    /// Dead-letter topic (default: the group's errors.deadletterqueue.topic.name)
    #[arg(long, value_name = "TOPIC")]
    dlq: Option<String>,
    #[command(flatten)]
    address: ConnectionArguments,
}

pub fn run(command: &DlqCommand, out: &mut dyn Write) -> Result<(), CommandError> {
    connect::run(async {
        match command {
            DlqCommand::List(arguments) => list::list(arguments, out).await,
            DlqCommand::Redrive(arguments) => redrive::redrive(arguments, out).await,
            DlqCommand::Purge(arguments) => purge::purge(arguments, out).await,
        }
    })
}

/// Returns the dead-letter topic of a group, if it has one.
pub(super) async fn topic_of(
    cluster: &mut Cluster,
    group: &str,
) -> Result<Option<String>, CommandError> {
    let configs = cluster.config_values(ConfigResource::Group(group)).await?;
    Ok(configs.get(DEAD_LETTER_TOPIC).and_then(|name| dead_letter_topic(group, name)))
}

/// Returns `None` if the topic does not exist.
async fn topic_id(cluster: &mut Cluster, name: &str) -> Result<Option<TopicId>, CommandError> {
    match cluster.describe(Topics::Named(&[name])).await {
        Err(error) if error.code() == Some(ErrorCode::UnknownTopicOrPartition) => Ok(None),
        described => Ok(described?.topics.first().map(|topic| topic.id)),
    }
}

fn mode(dry_run: bool) -> Mode {
    if dry_run { Mode::ValidateOnly } else { Mode::Apply }
}

impl GroupArguments {
    async fn open(&self) -> Result<(ClusterAccess, DeadLetterTopic), CommandError> {
        let mut cluster = self.address.cluster().await?;
        let group =
            self.name.as_ref().or(self.group.as_ref()).expect("the parser requires one").as_str();
        let topic = match &self.dlq {
            Some(topic) => topic.clone(),
            None => topic_of(&mut cluster, group).await?.ok_or_else(|| {
                failed(format!(
                    "group {group:?} has no errors.deadletterqueue.topic.name; name the topic \
                     with --dlq"
                ))
            })?,
        };
        let of = DeadLetterTopic { group: group.to_owned(), topic };
        if !of.is_created_on_demand() && topic_id(&mut cluster, &of.topic).await?.is_none() {
            return Err(CommandError::Failed(missing_topic(&of.topic)));
        }
        Ok((ClusterAccess::new(cluster), of))
    }
}

pub(super) fn missing_topic(topic: &str) -> String {
    let topic = topic.escape_debug();
    format!(
        "the dead-letter topic {topic} does not exist; create it with `highwater topic create \
         {topic} --set errors.deadletterqueue.group.enable=true`"
    )
}

/// Says so if the group's dead letters would have to wait for their topic. Failures are ignored.
pub async fn warn_if_topic_is_missing(cluster: &mut Cluster, group: &str) {
    if let Ok(Some(topic)) = topic_of(cluster, group).await
        && topic != own_dead_letter_topic(group)
        && let Ok(None) = topic_id(cluster, &topic).await
    {
        note(&format!("warning: {}", missing_topic(&topic)));
    }
}

/// A dead letter must meet all conditions.
#[derive(Debug, Args)]
struct FilterArguments {
    /// Only records from this topic
    #[arg(long, value_name = "TOPIC")]
    topic: Option<String>,
    /// Only records with this cause
    #[arg(long, value_enum)]
    cause: Option<CauseName>,
    /// Only records with this key
    #[arg(long, value_name = "TEXT")]
    key: Option<String>,
    /// Only records whose value contains this text
    #[arg(long, value_name = "TEXT", value_parser = clap::builder::NonEmptyStringValueParser::new())]
    contains: Option<String>,
    /// Only records with this header
    #[arg(long, value_name = "NAME[=VALUE]")]
    header: Option<String>,
    /// Only records whose reason or value contains this text
    #[arg(long, value_name = "TEXT", value_parser = clap::builder::NonEmptyStringValueParser::new())]
    text: Option<String>,
}

#[derive(Clone, Copy, Debug, ValueEnum)]
enum CauseName {
    /// A member rejected it
    Rejected,
    /// It reached share.delivery.count.limit
    DeliveryLimit,
}

impl FilterArguments {
    fn to_filter(&self) -> Filter {
        Filter {
            topic: self.topic.clone(),
            cause: self.cause.map(|cause| match cause {
                CauseName::Rejected => Cause::Rejected,
                CauseName::DeliveryLimit => Cause::DeliveryLimit,
            }),
            key: self.key.clone(),
            contains: self.contains.clone(),
            header: self.header.clone(),
            text: self.text.clone(),
            at: None,
        }
    }
}
