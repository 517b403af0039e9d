//! `highwater topic trim`: deletes the records before a position (DeleteRecords).

use std::collections::BTreeMap;
use std::io::Write;

use clap::Args;
use highwater_cli_base::connect::ConnectionArguments;
use highwater_cli_base::output::table::{Table, optional, printable};
use highwater_cli_base::{CommandError, failed};
use highwater_cli_records::consume::consumer::{
    OffsetRange, StartPosition, offset_ranges, select_partitions,
};
use highwater_kafka_client::Topics;
use highwater_log::Isolation;
use highwater_types::error_code::ErrorCode;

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
