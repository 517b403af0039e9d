//! The released view of the command line, which has only some of the commands.

use std::io::Write;

use clap::{Parser, Subcommand};

use crate::command_line::{Action, EXAMPLES};
use crate::{
    AnyCommand, BrokerArguments, CommandError, backup, check, config, consume, dirs, dump, group,
    produce, topic, txn,
};

/// A Kafka-compatible broker in one binary.
///
/// Without a command, runs a broker. By default it listens on 127.0.0.1:9092 and stores its data in
/// ./highwater-data.
#[derive(Debug, Parser)]
#[command(
    name = "highwater",
    version,
    max_term_width = 100,
    args_conflicts_with_subcommands = true,
    after_help = EXAMPLES
)]
pub struct Arguments {
    /// The subcommand; `None` to run a broker.
    #[command(subcommand)]
    pub command: Option<Command>,
    /// The options of the broker.
    #[command(flatten)]
    pub broker: BrokerArguments,
}

/// A subcommand.
#[derive(Debug, Subcommand)]
pub enum Command {
    /// Verify the log directories of a stopped node and report what startup would do; read-only
    Check(check::CheckArguments),
    /// List, explain and validate settings, and change those of a running broker
    #[command(subcommand)]
    Config(config::ConfigCommand),
    /// Create, list, describe, alter and delete topics
    #[command(subcommand)]
    Topic(topic::TopicCommand),
    /// List, describe, reset and delete consumer groups
    #[command(subcommand)]
    Group(group::GroupCommand),
    /// List, describe and abort transactions
    #[command(subcommand)]
    Txn(txn::TransactionCommand),
    /// List and describe log directories, and move partitions between them
    #[command(subcommand)]
    Dirs(dirs::DirsCommand),
    /// Produce each line of standard input as a record
    Produce(produce::ProduceArguments),
    /// Print the records of a topic
    Consume(consume::ConsumeArguments),
    /// Print and verify segments, indexes, snapshots and checkpoints
    Dump(dump::DumpArguments),
    /// Write a consistent snapshot of a node to an archive while the broker runs
    Backup(backup::BackupArguments),
    /// Restore log directories from an archive, optionally to a point in time
    Restore(backup::restore::RestoreArguments),
}

/// Runs a subcommand and writes its output to `out`.
pub fn run(command: Command, out: &mut dyn Write) -> Result<(), CommandError> {
    let action = match command {
        Command::Check(arguments) => Action::Check(arguments),
        Command::Config(arguments) => Action::Config(arguments),
        Command::Topic(arguments) => Action::Topic(arguments),
        Command::Group(arguments) => Action::Group(arguments),
        Command::Txn(arguments) => Action::Txn(arguments),
        Command::Dirs(arguments) => Action::Dirs(arguments),
        Command::Produce(arguments) => Action::Produce(arguments),
        Command::Consume(arguments) => Action::Consume(arguments),
        Command::Dump(arguments) => Action::Dump(arguments),
        Command::Backup(arguments) => Action::Backup(arguments),
        Command::Restore(arguments) => Action::Restore(arguments),
    };
    AnyCommand::new(action).run(out)
}
