//! `highwater topic configs`, `alter`, `add-partitions`, and `trim`, which deletes the records
//! before a position (DeleteRecords).

use std::collections::BTreeMap;
use std::io::Write;

use clap::Args;
use highwater_cli_base::connect::ConnectionArguments;
use highwater_cli_base::output::format_count;
use highwater_cli_base::output::table::{Table, optional, printable};
use highwater_cli_base::{CommandError, failed};
use highwater_cli_records::consume::consumer::{
    OffsetRange, StartPosition, offset_ranges, select_partitions,
};
use highwater_kafka_client::{ConfigResource, Topics};
use highwater_log::Isolation;
use highwater_types::error_code::ErrorCode;

use crate::config::live::{self, Changes, Selection};

#[derive(Debug, Args)]
pub struct ConfigsArguments {
    /// Topic name
    name: String,
    #[command(flatten)]
    selection: Selection,
    #[command(flatten)]
    address: ConnectionArguments,
}

#[derive(Debug, Args)]
pub struct AlterArguments {
    /// Topic name
    name: String,
    #[command(flatten)]
    changes: Changes,
    #[command(flatten)]
    address: ConnectionArguments,
}

#[derive(Debug, Args)]
pub struct AddPartitionsArguments {
    /// Topic name
    name: String,
    #[command(flatten)]
    growth: Growth,
    #[command(flatten)]
    address: ConnectionArguments,
}

#[derive(Debug, Args)]
#[group(required = true, multiple = false)]
struct Growth {
    /// Number of partitions to add
    #[arg(long, short, value_name = "N", value_parser = clap::value_parser!(i32).range(1..))]
    num: Option<i32>,
    /// Number of partitions that the topic should have; succeeds if it has exactly that many
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(i32).range(1..))]
    total: Option<i32>,
}

pub(super) async fn configs(
    arguments: &ConfigsArguments,
    out: &mut dyn Write,
) -> Result<(), CommandError> {
    let mut cluster = arguments.address.cluster().await?;
    live::show(&mut cluster, ConfigResource::Topic(&arguments.name), &arguments.selection, out)
        .await
}

pub(super) async fn alter(
    arguments: &AlterArguments,
    out: &mut dyn Write,
) -> Result<(), CommandError> {
    let changes = arguments.changes.to_vec();
    let mut cluster = arguments.address.cluster().await?;
    live::change(&mut cluster, ConfigResource::Topic(&arguments.name), &changes, out).await
}

pub(super) async fn add_partitions(
    arguments: &AddPartitionsArguments,
    out: &mut dyn Write,
) -> Result<(), CommandError> {
    let name = &arguments.name;
    let Growth { num, total } = &arguments.growth;
    let mut cluster = arguments.address.cluster().await?;
    let described = cluster.describe(Topics::Named(&[name])).await?;
    let current = i32::try_from(described.partitions().count()).unwrap_or(i32::MAX);
    let total = total.unwrap_or(current.saturating_add(num.unwrap_or(0)));
    if total != current {
        cluster.create_partitions(name, total).await?;
    }
    Ok(writeln!(out, "{name} has {}", format_count(total.unsigned_abs().into(), "partition"))?)
}

/// The response of DeleteRecords has no message.
const POLICY_CAUSES: &str = " (the topic is only compacted, or read-only until `highwater mirror \
    stop`, or one of the records is a pending schedule or waits for its dead letter)";

/// The log start offset moves before it is stored.
const UNKNOWN_OUTCOME: &str = " (the records may be deleted all the same; repeat the command)";

#[derive(Debug, Args)]
pub struct TrimArguments {
    /// Topic name
    name: String,
    /// First position to keep: an offset, end, -N to keep the last N offsets, a time such as
    /// 2026-05-01T08:00:00Z, or an age such as 7d
    #[arg(long, value_name = "POSITION", allow_hyphen_values = true)]
    before: StartPosition,
    /// Partitions to trim (default: all)
    #[arg(long = "partition", short, value_name = "N,...", value_delimiter = ',')]
    partitions: Vec<i32>,
    /// Delete the records; without this flag the command is a dry run
    #[arg(long)]
    execute: bool,
    #[command(flatten)]
    address: ConnectionArguments,
}

pub(super) async fn trim(
    arguments: &TrimArguments,
    out: &mut dyn Write,
) -> Result<(), CommandError> {
    let topic = &arguments.name;
    let level = Isolation::ReadUncommitted;
    let mut cluster = arguments.address.cluster().await?;
    let described = cluster.describe(Topics::Named(&[topic])).await?;
    let partitions = select_partitions(&described, topic, &arguments.partitions)?;
    let ranges = offset_ranges(&mut cluster, topic, &partitions, arguments.before, level).await?;
    check_offset(arguments, &ranges)?;
    let mut starts: BTreeMap<_, _> = ranges.iter().map(|one| (one.partition, one.start)).collect();
    let mut failures = Vec::new();
    if arguments.execute {
        for (partition, result) in cluster.delete_records(topic, &starts).await {
            match result {
                Ok(start) => drop(starts.insert(partition, start)),
                Err(error) => {
                    starts.remove(&partition);
                    let causes = match error.code() {
                        Some(ErrorCode::PolicyViolation) => POLICY_CAUSES,
                        Some(ErrorCode::KafkaStorageError) => UNKNOWN_OUTCOME,
                        _ => "",
                    };
                    failures.push(printable(&format!("{error}{causes}")).into_owned());
                }
            }
        }
    }
    let mut table = Table::new(["partition", "first offset", "new first offset", "end offset"]);
    for range in &ranges {
        let OffsetRange { partition, log_start_offset, high_watermark, .. } = range;
        table.push([partition, log_start_offset, &optional(starts.get(partition)), high_watermark]);
    }
    table.write(out)?;
    if !arguments.execute {
        writeln!(out, "dry run: nothing was deleted; add --execute to delete these records")?;
    }
    if failures.is_empty() { Ok(()) } else { Err(CommandError::Failed(failures.join("\n"))) }
}

/// An offset that was meant for another partition must not empty a shorter one.
fn check_offset(arguments: &TrimArguments, ranges: &[OffsetRange]) -> Result<(), CommandError> {
    let StartPosition::Offset(offset) = arguments.before else { return Ok(()) };
    match ranges.iter().find(|range| range.high_watermark.get() < offset) {
        None => Ok(()),
        Some(range) => Err(failed(format!(
            "offset {offset} is out of range: {}-{} ends at {}; select partitions with \
             --partition, or use --before end",
            arguments.name, range.partition, range.high_watermark
        ))),
    }
}
