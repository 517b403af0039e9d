//! `highwater queue`: lists, describes, resets and deletes share groups.

mod delete;
mod describe;
mod list;
mod reset;

use std::io::Write;

use clap::Subcommand;

use super::group::reset::ResetArguments;
use super::{CommandError, connect};

#[derive(Debug, Subcommand)]
pub(super) enum QueueCommand {
    /// List share groups with their member count and total lag
    #[command(after_help = "Example:\n  highwater queue list")]
    List(list::ListArguments),
    /// Show the start offsets, lag or members of a share group
    #[command(after_help = "\
Examples:
  # start offset and lag of each partition
  highwater queue describe workers
  # members and their assignments
  highwater queue describe workers --members")]
    Describe(describe::DescribeArguments),
    /// Set the start offsets of a share group without members; a dry run unless --execute is given
    #[command(after_help = "\
Records from the new start offset on are delivered again, with a delivery count
of 1, even if they were acknowledged.

Examples:
  highwater queue reset workers --topic jobs --to-earliest --execute
  highwater queue reset workers --all-topics --by-duration 15m")]
    Reset(ResetArguments),
    /// Delete share groups without members, or their state for some topics
    #[command(after_help = "\
Examples:
  highwater queue delete workers
  highwater queue delete workers --topic jobs")]
    Delete(delete::DeleteArguments),
}

pub(super) fn run(command: &QueueCommand, out: &mut dyn Write) -> Result<(), CommandError> {
    connect::run(async {
        match command {
            QueueCommand::List(arguments) => list::list(arguments, out).await,
            QueueCommand::Describe(arguments) => describe::describe(arguments, out).await,
            QueueCommand::Reset(arguments) => reset::reset(arguments, out).await,
            QueueCommand::Delete(arguments) => delete::delete(arguments, out).await,
        }
    })
}
