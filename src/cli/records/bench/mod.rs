//! `highwater bench`: measures produce and consume throughput, and prints the results in the
//! formats of `kafka-producer-perf-test` and `kafka-consumer-perf-test`.

mod produce;

use std::collections::BTreeMap;
use std::io::Write;

use clap::{Args, Subcommand};
use highwater_cli_base::CommandError;
use highwater_cli_base::connect::{self, ConnectionArguments};
use highwater_cli_base::datetime::format_timestamp;
use highwater_env::{Clock, SystemClock};
use highwater_kafka_client::{Fetcher, Topics};
use highwater_log::Isolation;
use highwater_types::Timestamp;

pub(crate) use self::produce::{Workload, run_workload};
use super::consume::consumer::{StartPosition, decode, offset_ranges, select_partitions};

/// Kafka's tools call this many bytes an MB.
const MEBIBYTE: f64 = 1024.0 * 1024.0;

#[derive(Debug, Subcommand)]
#[command(defer = true)]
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
    Consume(ConsumeArguments),
}

pub fn run(command: &BenchCommand, out: &mut dyn Write) -> Result<(), CommandError> {
    connect::run(async {
        match command {
            BenchCommand::Produce(arguments) => produce::run(arguments, out).await,
            BenchCommand::Consume(arguments) => measure_consume(arguments, out).await,
        }
    })
}

const HEADING: &str = "start.time, end.time, data.consumed.in.MB, MB.sec, data.consumed.in.nMsg, \
    nMsg.sec, rebalance.time.ms, fetch.time.ms, fetch.MB.sec, fetch.nMsg.sec";

#[derive(Debug, Args)]
pub struct ConsumeArguments {
    /// Topic to read
    topic: String,
    /// Stop after this many records (default: at the end of the topic)
    #[arg(long, short = 'n', alias = "num-records", value_name = "N")]
    records: Option<usize>,
    #[command(flatten)]
    address: ConnectionArguments,
}

async fn measure_consume(
    arguments: &ConsumeArguments,
    out: &mut dyn Write,
) -> Result<(), CommandError> {
    let clock = SystemClock::default();
    let start = clock.wall();
    let (records, bytes) = consume(arguments).await?;
    let elapsed = clock.monotonic();
    let megabytes = bytes as f64 / MEBIBYTE;
    let [megabyte_rate, rate] = [megabytes, records as f64].map(|sum| sum / elapsed.as_secs_f64());
    writeln!(out, "{HEADING}")?;
    Ok(writeln!(
        out,
        "{}, {}, {megabytes:.4}, {megabyte_rate:.4}, {records}, {rate:.4}, 0, {}, \
         {megabyte_rate:.4}, {rate:.4}",
        time(start),
        time(clock.wall()),
        elapsed.as_millis()
    )?)
}

/// Fetches and decodes all partitions of the topic concurrently. Returns the number of records read
/// and the size of their keys and values.
async fn consume(arguments: &ConsumeArguments) -> Result<(usize, usize), CommandError> {
    let topic = &arguments.topic;
    let level = Isolation::ReadUncommitted;
    let mut cluster = arguments.address.cluster().await?;
    let partitions =
        select_partitions(&cluster.describe(Topics::Named(&[topic])).await?, topic, &[])?;
    let mut ranges =
        offset_ranges(&mut cluster, topic, &partitions, StartPosition::Beginning, level).await?;
    ranges.retain(|range| range.start < range.end);
    let ends: BTreeMap<_, _> = ranges.iter().map(|range| (range.partition, range.end)).collect();
    let starts = ranges.iter().map(|range| ((topic.clone(), range.partition), range.start));
    let mut fetcher = Fetcher::new(cluster.fork(), starts.collect(), level);
    let mut records = 0;
    let mut bytes = 0;
    let mut deadline = cluster.deadline();
    let limit = arguments.records.unwrap_or(usize::MAX);
    while records < limit {
        let Some((key, result)) = fetcher.next().await else { break };
        let fetched = match result {
            Err(error) if fetcher.is_transient(&error) && !deadline.has_passed() => continue,
            result => result?,
        };
        deadline = cluster.deadline();
        let decoded = decode(fetched, ends[&key.1]).map_err(CommandError::Failed)?;
        for record in decoded.records.iter().take(limit - records) {
            records += 1;
            bytes += record.key.iter().chain(&record.value).map(Vec::len).sum::<usize>();
        }
        match decoded.next_offset {
            next if next >= ends[&key.1] => fetcher.remove(&key),
            next => fetcher.seek(&key, next),
        }
    }
    Ok((records, bytes))
}

/// Formats a time as Java's `yyyy-MM-dd HH:mm:ss:SSS`.
fn time(time: Timestamp) -> String {
    format_timestamp(time).replace('T', " ").replace('.', ":").replace('Z', "")
}
