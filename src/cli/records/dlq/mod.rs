//! `highwater dlq`: lists, redrives and purges the dead letters of a share group.

mod access;

use std::io::Write;
use std::num::NonZeroU32;

use clap::{Args, Subcommand, ValueEnum};
use highwater_broker::redrive::{
    self, Cause, DeadLetter, DeadLetterTopic, Filter, Kept, Letter, ListOptions, PurgeOptions,
    RedriveOptions,
};
use highwater_broker::topics::Mode;
use highwater_cli_base::connect::{self, ConnectionArguments};
use highwater_cli_base::datetime::format_timestamp;
use highwater_cli_base::output::progress::note;
use highwater_cli_base::output::table::{Table, optional};
use highwater_cli_base::output::{OutputArguments, format_count};
use highwater_cli_base::{CommandError, failed};
use highwater_config::share::{DEAD_LETTER_TOPIC, dead_letter_topic, own_dead_letter_topic};
use highwater_kafka::ErrorCode;
use highwater_kafka_client::{Cluster, ConfigResource, Topics};
use highwater_types::TopicId;
use serde_json::{Value, json};

use self::access::ClusterAccess;
use super::produce::CodecName;
use super::record;

/// The most characters of a key or value in the table.
const PREVIEW_CHARS_MAX: usize = 40;

/// With a rate, this many chunks are sent each second.
const CHUNKS_PER_SECOND: u32 = 10;

#[derive(Debug, Subcommand)]
#[command(defer = true)]
pub enum DlqCommand {
    /// List the dead letters of a share group
    #[command(after_help = "\
Examples:
  highwater dlq list workers
  highwater dlq list workers --cause delivery-limit --output json")]
    List(ListArguments),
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
    Redrive(RedriveArguments),
    /// Delete the dead letters of a share group
    #[command(after_help = "\
Records can only be deleted from the start of a partition, so purging stops at
the first record that must stay, such as a dead letter of another group.

Examples:
  highwater dlq purge workers --redriven
  highwater dlq purge workers --dry-run")]
    Purge(PurgeArguments),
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
            DlqCommand::List(arguments) => list(arguments, out).await,
            DlqCommand::Redrive(arguments) => redrive(arguments, out).await,
            DlqCommand::Purge(arguments) => purge(arguments, out).await,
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
        if topic_id(&mut cluster, &of.topic).await?.is_none() {
            if !of.is_created_on_demand() {
                return Err(CommandError::Failed(missing_topic(&of.topic)));
            }
            // A misspelt group would seem to have no dead letters.
            cluster.describe_share_group(group).await?;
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

// A dead letter must meet all conditions.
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

#[derive(Debug, Args)]
pub struct ListArguments {
    #[command(flatten)]
    group: GroupArguments,
    #[command(flatten)]
    filter: FilterArguments,
    /// Show at most this many
    #[arg(long, value_name = "N", default_value_t = 1000)]
    limit: usize,
    #[command(flatten)]
    output: OutputArguments,
}

async fn list(arguments: &ListArguments, out: &mut dyn Write) -> Result<(), CommandError> {
    let (mut access, of) = arguments.group.open().await?;
    let filter = arguments.filter.to_filter();
    // One more tells whether the list is complete.
    let limit = arguments.limit.saturating_add(1);
    let options = ListOptions { filter, state: None, limit, cursor: None };
    let page = redrive::list(&mut access, &of, options, usize::MAX).await?;
    page.error.map_or(Ok(()), Err)?;
    let mut listed = page.dead_letters;
    if listed.len() > arguments.limit {
        listed.truncate(arguments.limit);
        note(&format!("showing the first {}; raise --limit to see more", arguments.limit));
    }
    let mut table = Table::new([
        "time",
        "topic",
        "partition",
        "offset",
        "deliveries",
        "cause",
        "state",
        "key",
        "value",
    ]);
    for DeadLetter { letter, state, .. } in &listed {
        table.push([
            &format_timestamp(letter.record.timestamp),
            &letter.source.topic,
            &letter.source.partition,
            &letter.source.offset,
            &optional(letter.delivery_count),
            &describe_cause(letter),
            &state.name(),
            &preview(letter.record.key.as_deref()),
            &preview(letter.record.value.as_deref()),
        ]);
    }
    Ok(arguments.output.write_list(out, &listed, |listed| to_json(&of.topic, listed), &table)?)
}

fn describe_cause(Letter { cause, reason, .. }: &Letter) -> String {
    match reason {
        Some(reason) => format!("{}: {}", cause.name(), preview(Some(reason.as_bytes()))),
        None => cause.name().to_owned(),
    }
}

fn preview(bytes: Option<&[u8]>) -> String {
    optional(bytes.map(|bytes| {
        let text = String::from_utf8_lossy(bytes);
        match text.char_indices().nth(PREVIEW_CHARS_MAX) {
            Some((end, _)) => format!("{}...", &text[..end]),
            None => text.into_owned(),
        }
    }))
}

fn to_json(topic: &str, DeadLetter { partition, letter, state }: &DeadLetter) -> Value {
    json!({
        "source": letter.source.to_json(),
        "deliveryCount": letter.delivery_count,
        "cause": letter.cause.name(),
        "reason": letter.reason,
        "state": state.name(),
        "record": record::json::encode(topic, *partition, &letter.record),
    })
}

#[derive(Debug, Args)]
pub struct RedriveArguments {
    #[command(flatten)]
    group: GroupArguments,
    #[command(flatten)]
    filter: FilterArguments,
    /// Produce to this topic, instead of the partition that each record came from
    #[arg(long, value_name = "TOPIC")]
    to: Option<String>,
    /// Produce at most this many records per second
    #[arg(long, value_name = "N")]
    rate: Option<NonZeroU32>,
    /// Compression codec
    #[arg(long, value_enum, default_value_t = CodecName::None)]
    codec: CodecName,
    /// Pass over pointers whose record is no longer in its topic, instead of stopping
    #[arg(long)]
    skip_lost: bool,
    /// Only count what would be redriven
    #[arg(long)]
    dry_run: bool,
}

async fn redrive(arguments: &RedriveArguments, out: &mut dyn Write) -> Result<(), CommandError> {
    let (mut access, of) = arguments.group.open().await?;
    access.codec = arguments.codec;
    access.rate = arguments.rate;
    let options = RedriveOptions {
        filter: arguments.filter.to_filter(),
        to: arguments.to.clone(),
        skip_lost: arguments.skip_lost,
        mode: mode(arguments.dry_run),
        limit: u64::MAX,
        chunk_records_max: arguments.rate.map(|rate| (rate.get() / CHUNKS_PER_SECOND) as usize),
        cursor: None,
    };
    let redriven = redrive::redrive(&mut access, &of, options).await?;
    let verb = if arguments.dry_run { "would redrive" } else { "redrove" };
    for (topic, count) in &redriven.by_topic {
        writeln!(out, "{verb} {} to {}", format_count(*count, "record"), topic.escape_debug())?;
    }
    if redriven.by_topic.is_empty() {
        writeln!(out, "{verb} 0 records")?;
    } else if arguments.to.is_none() {
        note("every group on the source topic sees a redriven record again; --to avoids that");
    }
    if redriven.lost > 0 {
        let lost = format_count(redriven.lost, "record");
        writeln!(out, "lost: {lost} deleted from the source topic")?;
    }
    redriven.error.map_or(Ok(()), Err)
}

#[derive(Debug, Args)]
pub struct PurgeArguments {
    #[command(flatten)]
    group: GroupArguments,
    /// Keep the dead letters that have not been redriven
    #[arg(long)]
    redriven: bool,
    /// Only count what would be deleted
    #[arg(long)]
    dry_run: bool,
}

async fn purge(arguments: &PurgeArguments, out: &mut dyn Write) -> Result<(), CommandError> {
    let (mut access, of) = arguments.group.open().await?;
    let mode = mode(arguments.dry_run);
    let options = PurgeOptions { only_redriven: arguments.redriven, mode, cursor: None };
    let purged = redrive::purge(&mut access, &of, options).await?;
    for Kept { partition, offset, reason } in purged.kept {
        writeln!(out, "keeping {}-{partition} from offset {offset}, which is {reason}", of.topic)?;
    }
    let verb = if arguments.dry_run { "would delete" } else { "deleted" };
    writeln!(out, "{verb} {}", format_count(purged.deleted, "dead letter"))?;
    purged.error.map_or(Ok(()), Err)
}
