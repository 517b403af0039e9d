//! `highwater schedule list`.

use std::io::Write;

use clap::Args;
use highwater_cli_base::CommandError;
use highwater_cli_base::datetime::format_timestamp;
use highwater_cli_base::output::OutputArguments;
use highwater_cli_base::output::table::{Table, optional};
use highwater_log::{ScheduleSelection, ScheduleState, Scheduled};
use serde_json::{Value, json};

use super::RecordArguments;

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

pub(super) async fn list(
    arguments: &ListArguments,
    out: &mut dyn Write,
) -> Result<(), CommandError> {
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
