//! `highwater bench`: measures produce and consume throughput, and prints the results in the
//! formats of `kafka-producer-perf-test` and `kafka-consumer-perf-test`.

mod consume;
mod latencies;
mod produce;

use std::io::Write;

use clap::Subcommand;
use highwater_cli_base::{CommandError, connect};

pub(crate) use self::produce::{Workload, run_workload};

/// Kafka's tools call this many bytes an MB.
const MEBIBYTE: f64 = 1024.0 * 1024.0;

#[derive(Debug, Subcommand)]
pub enum BenchCommand {
    /// Produce generated records and print throughput and latency
    #[command(after_help = "\
Prints the lines of kafka-producer-perf-test: one every five seconds, and a summary with \
percentiles. With --throughput, latency counts from the time at which a record was due.

Examples:
  highwater bench produce load --records 1000000 --record-size 1024
  highwater bench produce load --records 100000 --throughput 10000")]
    Produce(produce::ProduceArguments),
    /// Read a topic from its beginning to its end and print the throughput
    #[command(after_help = "\
Prints the two lines of kafka-consumer-perf-test, with times in UTC. No group is joined, so the \
rebalance time is 0.

Example:
  highwater bench consume load")]
    Consume(consume::ConsumeArguments),
}

pub fn run(command: &BenchCommand, out: &mut dyn Write) -> Result<(), CommandError> {
    connect::run(async {
        match command {
            BenchCommand::Produce(arguments) => produce::run(arguments, out).await,
            BenchCommand::Consume(arguments) => consume::run(arguments, out).await,
        }
    })
}
