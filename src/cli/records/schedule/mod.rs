//! `highwater schedule`: lists and cancels the records of schedule topics.

mod cancel;
pub(super) mod history;
mod list;

use std::io::Write;

use clap::{Args, Subcommand};
use highwater_cli_base::connect::{self, ConnectionArguments};
use highwater_cli_base::output::table::printable;
use highwater_cli_base::{CommandError, failed};
use highwater_config::{Delivery, ScheduleSettings};
use highwater_kafka_client::{Cluster, ConfigResource, Topics};
use highwater_log::{ScheduleSelection, Scheduled};
use highwater_types::Offset;

use self::history::scheduled_records;
pub(super) use self::list::to_json;
use super::consume::consumer::select_partitions;

#[derive(Debug, Subcommand)]
pub enum ScheduleCommand {
    /// List the pending records of a schedule topic in order of due time
    #[command(after_help = "\
The command reads the whole topic.

Examples:
  highwater schedule list reminders
  # also those that were fired, replaced or cancelled
  highwater schedule list reminders --all
  highwater schedule list reminders --all --id order-4711")]
    List(list::ListArguments),
    /// Cancel a pending record
    #[command(after_help = "\
The exit code is 1 if no such record is pending.

Examples:
  highwater schedule cancel reminders --id order-4711
  highwater schedule cancel reminders --partition 0 --offset 17")]
    Cancel(cancel::CancelArguments),
}

/// The options that select records of a schedule topic.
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
            ScheduleCommand::List(arguments) => list::list(arguments, out).await,
            ScheduleCommand::Cancel(arguments) => cancel::cancel(arguments, out).await,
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
        let mut records = Vec::new();
        for partition in select_partitions(&described, topic, &self.partitions)? {
            records.extend(
                scheduled_records(cluster, topic, partition, selection, self.id.as_deref()).await?,
            );
        }
        for record in records.iter_mut().filter(|record| record.target.is_none()) {
            record.target = settings.target.as_ref().map(ToString::to_string);
        }
        records.sort_by_key(|record| (record.due, record.partition, record.offset));
        Ok(records)
    }
}
