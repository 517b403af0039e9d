//! `highwater dlq purge`: deletes a group's dead letters from the start of each partition.

use std::io::Write;

use clap::Args;
use highwater_broker::redrive::{self, Kept, PurgeOptions};
use highwater_cli_base::CommandError;
use highwater_cli_base::output::format_count;

use super::{GroupArguments, mode};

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

pub(super) async fn purge(
    arguments: &PurgeArguments,
    out: &mut dyn Write,
) -> Result<(), CommandError> {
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
