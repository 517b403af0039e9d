//! `highwater queue`: administers share groups, and receives records as a member of one.

mod configs;
mod delete;
mod describe;
mod list;
mod reset;

use std::io::Write;

use clap::Subcommand;
use highwater_cli_base::{CommandError, connect};
use highwater_cli_records::receive;

use super::group::reset::ResetArguments;

#[derive(Debug, Subcommand)]
pub enum QueueCommand {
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
    /// Print records as a member of a share group, and acknowledge them
    #[command(after_help = "\
Without --follow, the command ends when no record is available.

Examples:
  highwater queue receive workers --topic jobs --follow
  # look at one record and hand it back
  highwater queue receive workers --topic jobs --max 1 --ack release")]
    Receive(receive::ReceiveArguments),
    /// Show the settings of a group with their sources
    #[command(after_help = "Example:\n  highwater queue configs workers --set-only")]
    Configs(configs::ConfigsArguments),
    /// Change the settings of a group; either all changes are applied or none
    #[command(
        after_help = "Example:\n  highwater queue alter workers --set share.delivery.count.limit=3"
    )]
    Alter(configs::AlterArguments),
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

pub fn run(command: &QueueCommand, out: &mut dyn Write) -> Result<(), CommandError> {
    match command {
        QueueCommand::List(arguments) => connect::run(list::list(arguments, out)),
        QueueCommand::Describe(arguments) => connect::run(describe::describe(arguments, out)),
        QueueCommand::Receive(arguments) => receive::run(arguments, out),
        QueueCommand::Configs(arguments) => connect::run(configs::configs(arguments, out)),
        QueueCommand::Alter(arguments) => connect::run(configs::alter(arguments, out)),
        QueueCommand::Reset(arguments) => connect::run(reset::reset(arguments, out)),
        QueueCommand::Delete(arguments) => connect::run(delete::delete(arguments, out)),
    }
}
