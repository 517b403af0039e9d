//! `highwater dlq redrive`: produces the records of dead letters again.

use std::io::Write;
use std::num::NonZeroU32;

use clap::Args;
use highwater_broker::redrive::{self, RedriveOptions};
use highwater_cli_base::CommandError;
use highwater_cli_base::output::format_count;
use highwater_cli_base::output::progress::note;

use super::{FilterArguments, GroupArguments, mode};
use crate::produce::CodecName;

/// With a rate, this many chunks are sent each second.
const CHUNKS_PER_SECOND: u32 = 10;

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

pub(super) async fn redrive(
    arguments: &RedriveArguments,
    out: &mut dyn Write,
) -> Result<(), CommandError> {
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
