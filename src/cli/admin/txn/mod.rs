//! `highwater txn`: inspects and aborts transactions, like Kafka's `kafka-transactions.sh`.

mod describe;
mod hanging;
mod producers;

use std::io::Write;

use clap::{Args, Subcommand};
use highwater_cli_base::{CommandError, connect};
use highwater_types::PartitionIndex;

#[derive(Debug, Subcommand)]
#[command(defer = true)]
pub enum TransactionCommand {
    /// List transactional ids with their producer ids and states
    #[command(after_help = "\
Examples:
  highwater txn list
  # transactions that are open or committing
  highwater txn list --state ongoing,prepare-commit
  # transactions that have been open for more than a minute
  highwater txn list --longer-than PT1M
  # transactional ids that match a regular expression
  highwater txn list --pattern 'shipping-.*'")]
    List(describe::ListArguments),
    /// Show the producer, start time and partitions of transactions
    #[command(after_help = "Example:\n  highwater txn describe shipping-1 shipping-2")]
    Describe(describe::DescribeArguments),
    /// Show the active producers of a partition and the start offsets of their open transactions
    #[command(after_help = "Example:\n  highwater txn producers --topic orders --partition 0")]
    Producers(producers::ProducersArguments),
    /// Find transactions that are open in a partition but unknown to their coordinator
    #[command(after_help = "\
A hanging transaction blocks read_committed consumers indefinitely. \
The exit code is 0 whether or not any are found.

Examples:
  # in every partition
  highwater txn find-hanging
  highwater txn find-hanging --topic orders --partition 0
  # if transactions may stay open for an hour
  highwater txn find-hanging --max-transaction-timeout 60")]
    FindHanging(hanging::HangingArguments),
    /// Abort a hanging transaction in one partition, bypassing its coordinator
    #[command(after_help = "\
Do not use this for a transaction that its coordinator still tracks: the producer would continue \
and assume that the transaction is intact.

Examples:
  highwater txn abort --topic orders --partition 0 --start-offset 4711
  highwater txn abort --topic orders --partition 0 --producer-id 1002 \\
    --producer-epoch 7 --coordinator-epoch 0")]
    Abort(producers::AbortArguments),
}

// The options that select one partition.
#[derive(Debug, Args)]
pub struct PartitionArguments {
    /// Topic name
    #[arg(long, value_name = "TOPIC")]
    topic: String,
    /// Partition number
    #[arg(long, value_name = "N", value_parser = parse_partition)]
    partition: PartitionIndex,
}

fn parse_partition(text: &str) -> Result<PartitionIndex, String> {
    let number = text.parse().ok().filter(|number| *number >= 0);
    number.map(PartitionIndex::new).ok_or_else(|| "expected a partition number".to_owned())
}

pub fn run(command: TransactionCommand, out: &mut dyn Write) -> Result<(), CommandError> {
    connect::run(async {
        match command {
            TransactionCommand::List(arguments) => describe::list(arguments, out).await,
            TransactionCommand::Describe(arguments) => describe::describe(&arguments, out).await,
            TransactionCommand::Producers(arguments) => producers::list(&arguments, out).await,
            TransactionCommand::FindHanging(arguments) => hanging::find(&arguments, out).await,
            TransactionCommand::Abort(arguments) => producers::abort(&arguments, out).await,
        }
    })
}
