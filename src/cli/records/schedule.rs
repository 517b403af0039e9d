//! `highwater schedule`: lists and cancels the records of schedule topics. It finds out what has
//! become of them by consuming their partitions, and cancels one by producing a record.

use std::collections::BTreeMap;
use std::io::Write;
use std::ops::Range;

use clap::{ArgGroup, Args, Subcommand};
use highwater_cli_base::connect::{self, ConnectionArguments};
use highwater_cli_base::datetime::format_timestamp;
use highwater_cli_base::output::OutputArguments;
use highwater_cli_base::output::table::{Table, optional, printable};
use highwater_cli_base::{CommandError, failed};
use highwater_config::{Delivery, ScheduleSettings};
use highwater_env::{Clock, SystemClock};
use highwater_kafka_client::{Acks, Cluster, ConfigResource, FetchFrom, Producer, Topics};
use highwater_log::schedule::headers::SCHEDULE_OFFSET;
use highwater_log::{ScheduleHistory, ScheduleSelection, ScheduleState, ScheduleWindow, Scheduled};
use highwater_types::{Offset, PartitionIndex};
use serde_json::{Value, json};

use super::consume::consumer::{RangeReader, select_partitions};
use super::produce::{CodecName, new_batch};

const FETCH_BYTES: i32 = 4 << 20;

#[derive(Debug, Subcommand)]
#[command(defer = true)]
pub enum ScheduleCommand {
    /// List the pending records of a schedule topic in order of due time
    #[command(after_help = "\
The command reads the whole topic.

Examples:
  highwater schedule list reminders
  # also those that were fired, replaced or cancelled
  highwater schedule list reminders --all
  highwater schedule list reminders --all --id order-4711")]
    List(ListArguments),
    /// Cancel a pending record
    #[command(after_help = "\
The exit code is 1 if no such record is pending.

Examples:
  highwater schedule cancel reminders --id order-4711
  highwater schedule cancel reminders --partition 0 --offset 17")]
    Cancel(CancelArguments),
}

// The options that select records of a schedule topic.
#[derive(Debug, Args)]
struct RecordArguments {
    /// Schedule topic
    topic: String,
    /// Partitions to search (default: all)
    #[arg(long = "partition", short, value_name = "N,...", value_delimiter = ',')]
    partitions: Vec<i32>,
    /// The records with this x-schedule-id
    #[arg(long, value_name = "ID")]
    id: Option<String>,
    /// The record at this offset
    #[arg(long, value_name = "N", requires = "partitions", conflicts_with = "id", value_parser = clap::value_parser!(i64).range(0..))]
    offset: Option<i64>,
    #[command(flatten)]
    address: ConnectionArguments,
}

pub fn run(command: &ScheduleCommand, out: &mut dyn Write) -> Result<(), CommandError> {
    connect::run(async {
        match command {
            ScheduleCommand::List(arguments) => list(arguments, out).await,
            ScheduleCommand::Cancel(arguments) => cancel(arguments, out).await,
        }
    })
}

/// Returns the settings of a schedule topic, or `None` for another topic.
pub(super) async fn schedule_settings(
    cluster: &mut Cluster,
    topic: &str,
) -> Result<Option<ScheduleSettings>, CommandError> {
    let configs = cluster.config_values(ConfigResource::Topic(topic)).await?;
    Ok(Delivery::of(&configs).schedule().cloned())
}

impl RecordArguments {
    /// Returns the matching records in order of due time, each with its target. An offset overrides
    /// `selection`.
    async fn find(
        &self,
        cluster: &mut Cluster,
        selection: ScheduleSelection,
    ) -> Result<Vec<Scheduled>, CommandError> {
        let topic = self.topic.as_str();
        let described = cluster.describe(Topics::Named(&[topic])).await?;
        let Some(settings) = schedule_settings(cluster, topic).await? else {
            let topic = printable(topic);
            return Err(failed(format!(
                "{topic} is not a schedule topic: it lacks highwater.delivery.mode=schedule"
            )));
        };
        let selection =
            self.offset.map_or(selection, |offset| ScheduleSelection::At(Offset::new(offset)));
        let id = self.id.as_deref();
        let mut records = Vec::new();
        for partition in select_partitions(&described, topic, &self.partitions)? {
            records.extend(scheduled_records(cluster, topic, partition, selection, id).await?);
        }
        for record in records.iter_mut().filter(|record| record.target.is_none()) {
            record.target = settings.target.as_ref().map(ToString::to_string);
        }
        records.sort_by_key(|record| (record.due, record.partition, record.offset));
        Ok(records)
    }
}

#[derive(Debug, Args)]
pub struct ListArguments {
    #[command(flatten)]
    records: RecordArguments,
    /// Also show the records that are not pending
    #[arg(long)]
    all: bool,
    /// Show only the first N records
    #[arg(long, value_name = "N")]
    limit: Option<usize>,
    #[command(flatten)]
    output: OutputArguments,
}

async fn list(arguments: &ListArguments, out: &mut dyn Write) -> Result<(), CommandError> {
    let mut cluster = arguments.records.address.cluster().await?;
    let selection = if arguments.all { ScheduleSelection::All } else { ScheduleSelection::Pending };
    let mut records = arguments.records.find(&mut cluster, selection).await?;
    records.truncate(arguments.limit.unwrap_or(usize::MAX));
    let mut table = Table::new(["due", "partition", "offset", "id", "target", "state"]);
    for record in &records {
        table.push([
            &format_timestamp(record.due),
            &record.partition,
            &record.offset,
            &optional(record.id.as_deref().map(String::from_utf8_lossy)),
            &optional(record.target.as_ref()),
            &record.state,
        ]);
    }
    Ok(arguments.output.write_list(out, &records, to_json, &table)?)
}

pub(crate) fn to_json(record: &Scheduled) -> Value {
    let mut json = json!({
        "partition": record.partition.get(),
        "offset": record.offset.get(),
        "dueAt": record.due.get(),
        "id": record.id.as_deref().map(String::from_utf8_lossy),
        "target": record.target,
        "state": record.state.name(),
    });
    match &record.state {
        ScheduleState::Replaced(by) | ScheduleState::Cancelled(by) => {
            json["byOffset"] = by.get().into()
        }
        ScheduleState::Fired(to, offset) => {
            json["firedTo"] = json!({"topic": to.topic.as_str(), "partition": to.partition.get(), "offset": offset.get()});
        }
        ScheduleState::Uncommitted
        | ScheduleState::Aborted
        | ScheduleState::Pending
        | ScheduleState::Expired => {}
    }
    json
}

#[derive(Debug, Args)]
#[command(group(ArgGroup::new("record").args(["id", "offset"]).required(true)))]
pub struct CancelArguments {
    #[command(flatten)]
    records: RecordArguments,
}

async fn cancel(arguments: &CancelArguments, out: &mut dyn Write) -> Result<(), CommandError> {
    let topic = &arguments.records.topic;
    let arguments = &arguments.records;
    let mut cluster = arguments.address.cluster().await?;
    let found = arguments.find(&mut cluster, ScheduleSelection::Pending).await?;
    let (pending, others): (Vec<_>, Vec<_>) =
        found.into_iter().partition(|record| record.state == ScheduleState::Pending);
    if pending.is_empty() {
        let detail = others
            .first()
            .map_or_else(String::new, |record| format!(" (its state: {})", record.state));
        return Err(failed(format!("no such record is pending in {topic}{detail}")));
    }
    let mut producer = Producer::new(cluster, topic, Acks::All).await?;
    for record in pending {
        send_cancellation(&mut producer, &record).await?;
        let partition = record.partition;
        let offset = record.offset;
        let due = format_timestamp(record.due);
        writeln!(out, "cancelled {topic}-{partition} offset {offset}, due {due}")?;
        if record.due <= SystemClock::default().wall() {
            writeln!(
                out,
                "it was already due and may have fired meanwhile; check with `highwater schedule list {topic} --partition {partition} --offset {offset}`"
            )?;
        }
    }
    Ok(())
}

/// Cancels by offset, so that a record that has replaced this one meanwhile stays.
async fn send_cancellation(
    producer: &mut Producer,
    record: &Scheduled,
) -> Result<(), CommandError> {
    let mut batch = new_batch(CodecName::None, producer.sequence(record.partition));
    let offset = record.offset.to_string();
    let header = (SCHEDULE_OFFSET.as_bytes(), Some(offset.as_bytes()));
    batch.append_with_headers(SystemClock::default().wall(), None, None, [header]);
    let batches = BTreeMap::from([(record.partition, (batch.build()?.into(), 1))]);
    Ok(producer.send(&batches).await.into_iter().try_for_each(|(_, result)| result)?)
}

/// Returns the selected records of a schedule partition in offset order. Cancellations, journal
/// entries and deleted records are not among them.
pub(crate) async fn scheduled_records(
    cluster: &mut Cluster,
    topic: &str,
    partition: PartitionIndex,
    selection: ScheduleSelection,
    id: Option<&str>,
) -> Result<Vec<Scheduled>, CommandError> {
    let RangeReader { remaining: Range { start, end }, isolation, .. } =
        RangeReader::open(cluster, topic, partition).await?;
    let window = ScheduleWindow { id: id.map(Into::into), ..ScheduleWindow::default() };
    let mut history = ScheduleHistory::new(partition, start, selection).within(window);
    while history.next_offset() < end {
        let offset = history.next_offset();
        let from = FetchFrom { topic, partition, offset, bytes_max: FETCH_BYTES, isolation };
        let fetched = cluster.fetch(from).await?.fetched;
        // The broker delays the next request of a client that it has throttled.
        let is_throttled = fetched.high_watermark.get() < 0;
        if fetched.records.is_empty() && !is_throttled {
            break;
        }
        history.read(&fetched.records)?;
    }
    Ok(history.into_records())
}
