//! `highwater consume`: prints records as lines. Partitions are read one after another, each up to
//! the end offset it had when the command started; `--follow` then waits for new records.

mod aborted;
mod follow;
mod format;
mod position;

use std::io::Write;
use std::time::Duration;

use clap::{Args, ValueEnum};

use self::aborted::AbortedFilter;
use self::follow::follow;
use self::format::LineFormat;
use self::position::StartPosition;
use super::CommandError;
use super::connect;
use super::connect::{ConnectionArguments, command_error};
use super::datetime::ago;
use super::output::progress::{Progress, note};
use super::record;
use super::record::Record;
use crate::kafka::client::{Client, ClientError, FetchFrom, OffsetAt, Topics};
use crate::log::Isolation;
use crate::log::scan::scan;
use crate::types::{Offset, PartitionIndex};

/// The maximum size of a fetch response.
const FETCH_BYTES: i32 = 8 * 1024 * 1024;

/// How long the broker may delay a fetch when there are no new records.
const FETCH_WAIT: Duration = Duration::from_secs(5);

#[derive(Clone, Debug, Args)]
#[command(after_help = "\
Examples:
  # print all records, then exit
  highwater consume orders
  # print all records, then wait for new ones
  highwater consume orders --follow
  # the last ten records of each partition
  highwater consume orders --from -10
  # the records of the last 15 minutes
  highwater consume orders --from @15m
  highwater consume orders --partition 0 --from 4711 --max 1 \\
    --print key,offset,headers
  highwater consume orders --json | jq .value")]
pub struct ConsumeArguments {
    /// Topic to read
    topic: String,
    /// Read only this partition; may be repeated
    #[arg(long = "partition", short, value_name = "N")]
    partitions: Vec<i32>,
    /// Start position: beginning (or earliest), end (or latest), an offset, -N for the last N
    /// offsets of each partition, a time such as 2026-05-01T08:00:00Z or @MILLISECONDS, or an age
    /// such as 15m, 2h, 7d or PT15M
    #[arg(
        long,
        short,
        value_name = "POSITION",
        default_value = "beginning",
        allow_hyphen_values = true
    )]
    from: StartPosition,
    /// Stop after this many records
    #[arg(long, short, value_name = "N")]
    max: Option<u64>,
    /// Isolation level for transactional records
    #[arg(
        long,
        alias = "isolation-level",
        value_name = "LEVEL",
        value_enum,
        default_value_t = IsolationName::Committed
    )]
    isolation: IsolationName,
    /// Keep waiting for new records, and reconnect if the broker restarts
    #[arg(long, short = 'F')]
    follow: bool,
    #[command(flatten)]
    format: LineFormat,
    #[command(flatten)]
    address: ConnectionArguments,
}

/// An isolation level, named as in Kafka's `isolation.level`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
enum IsolationName {
    /// Skip aborted transactions, and stop before the first open one
    #[value(name = "read_committed", alias = "read-committed")]
    Committed,
    /// Include aborted and open transactions
    #[value(name = "read_uncommitted", alias = "read-uncommitted")]
    Uncommitted,
}

impl IsolationName {
    fn level(self) -> Isolation {
        match self {
            Self::Committed => Isolation::ReadCommitted,
            Self::Uncommitted => Isolation::ReadUncommitted,
        }
    }
}

pub(super) fn run(arguments: &ConsumeArguments, out: &mut dyn Write) -> Result<(), CommandError> {
    connect::run(consume(arguments, out))
}

/// Writes the requested records to `out`.
pub(super) async fn consume(
    arguments: &ConsumeArguments,
    out: &mut dyn Write,
) -> Result<(), CommandError> {
    let mut client = arguments.address.connect().await?;
    let mut ranges = Vec::new();
    for partition in partitions(&mut client, arguments).await? {
        ranges.push(range(&mut client, arguments, partition).await?);
    }
    check_start(arguments, &ranges)?;
    let progress = Progress::for_output();
    let mut printer = Printer { arguments, out, remaining: arguments.max, progress };
    let mut positions = Vec::new();
    for range in &ranges {
        positions.push((range.partition, catch_up(&mut client, &mut printer, range).await?));
        if range.end < range.high_watermark && !arguments.follow && printer.wants_more() {
            printer.out.flush()?;
            note(&format!(
                "{}-{}: stopped before an open transaction at offset {}; --isolation \
                 read_uncommitted shows the rest",
                arguments.topic, range.partition, range.end
            ));
        }
    }
    printer.out.flush()?;
    if arguments.follow && printer.wants_more() {
        follow(&mut printer, positions).await?;
    }
    printer.progress.finish();
    Ok(printer.out.flush()?)
}

async fn partitions(
    client: &mut Client,
    arguments: &ConsumeArguments,
) -> Result<Vec<PartitionIndex>, CommandError> {
    let topic = arguments.topic.as_str();
    let cluster =
        client.describe(Topics::Named(&[topic])).await.map_err(|error| command_error(&error))?;
    let existing: Vec<i32> =
        cluster.topics.iter().flat_map(|t| &t.partitions).map(|p| p.index).collect();
    if let Some(unknown) = arguments.partitions.iter().find(|p| !existing.contains(p)) {
        let count = existing.len();
        let text = format!(
            "partition {unknown} does not exist: {topic} has {count} partitions, numbered from 0"
        );
        return Err(CommandError::Usage(text));
    }
    let chosen =
        if arguments.partitions.is_empty() { existing } else { arguments.partitions.clone() };
    Ok(chosen.into_iter().map(PartitionIndex::new).collect())
}

/// The offset range to read from a partition.
struct OffsetRange {
    partition: PartitionIndex,
    start: Offset,
    /// The end offset at the requested isolation level: the last stable offset for
    /// `read_committed`.
    end: Offset,
    /// The high watermark, which includes open transactions.
    high_watermark: Offset,
}

async fn range(
    client: &mut Client,
    arguments: &ConsumeArguments,
    partition: PartitionIndex,
) -> Result<OffsetRange, CommandError> {
    let mut found = async |at, isolation| {
        let listed =
            client.list_offset_with_isolation(&arguments.topic, partition, at, isolation).await;
        listed.map(|listed| listed.offset.get()).map_err(|error| command_error(&error))
    };
    let level = arguments.isolation.level();
    // The high watermark is read first, so that a record appended in between is not mistaken for an
    // open transaction.
    let high_watermark = found(OffsetAt::Latest, Isolation::ReadUncommitted).await?;
    let end = found(OffsetAt::Latest, level).await?;
    let log_start_offset = found(OffsetAt::Earliest, level).await?;
    let high_watermark = high_watermark.max(end);
    let start = match arguments.from {
        StartPosition::Beginning => log_start_offset,
        StartPosition::End => end,
        StartPosition::Offset(offset) => offset.min(high_watermark).max(log_start_offset),
        StartPosition::Last(count) => end.saturating_sub(count).max(log_start_offset),
        StartPosition::Time(time) => found(OffsetAt::Time(time), level).await?,
        StartPosition::Age(age) => found(OffsetAt::Time(ago(age)), level).await?,
    };
    // No record has such a late timestamp; start at the end.
    let start = if start < 0 { end } else { start };
    let [start, end, high_watermark] = [start, end, high_watermark].map(Offset::new);
    Ok(OffsetRange { partition, start, end, high_watermark })
}

/// Rejects a start offset that is beyond the end of every selected partition.
fn check_start(arguments: &ConsumeArguments, ranges: &[OffsetRange]) -> Result<(), CommandError> {
    let (StartPosition::Offset(offset), Some(longest)) =
        (arguments.from, ranges.iter().max_by_key(|range| range.high_watermark))
    else {
        return Ok(());
    };
    if offset <= longest.high_watermark.get() {
        return Ok(());
    }
    Err(CommandError::Failed(format!(
        "offset {offset} is out of range: {}-{} ends at {}, the highest end offset of the \
         selected partitions",
        arguments.topic, longest.partition, longest.high_watermark
    )))
}

/// Prints the records of a range and returns the next offset to fetch.
async fn catch_up(
    client: &mut Client,
    printer: &mut Printer<'_>,
    range: &OffsetRange,
) -> Result<Offset, CommandError> {
    let mut next = range.start;
    while next < range.end && printer.wants_more() {
        let fetched = fetch(client, printer.arguments, range.partition, next).await?;
        printer.print(range.partition, &fetched, range.end)?;
        next = fetched.next_offset.min(range.end);
    }
    Ok(next)
}

/// Why a fetch failed.
#[derive(Debug, thiserror::Error)]
enum FetchError {
    #[error(transparent)]
    Client(#[from] ClientError),
    #[error("{0}")]
    Unreadable(String),
}

impl std::convert::From<FetchError> for CommandError {
    fn from(error: FetchError) -> Self {
        match error {
            FetchError::Client(error) => command_error(&error),
            FetchError::Unreadable(text) => Self::Failed(text),
        }
    }
}

/// The decoded records of a fetch response.
struct DecodedFetch {
    records: Vec<Record>,
    bytes: u64,
    next_offset: Offset,
}

async fn fetch(
    client: &mut Client,
    arguments: &ConsumeArguments,
    partition: PartitionIndex,
    offset: Offset,
) -> Result<DecodedFetch, FetchError> {
    let from = FetchFrom {
        topic: &arguments.topic,
        partition,
        offset,
        wait: FETCH_WAIT,
        bytes_max: FETCH_BYTES,
        isolation: arguments.isolation.level(),
    };
    let (fetched, aborted) = client.fetch_with_aborted(from).await?;
    let mut aborted = AbortedFilter::new(aborted);
    let mut decoded = DecodedFetch { records: Vec::new(), bytes: 0, next_offset: offset };
    for (_, stored) in scan(&fetched.records) {
        let records = record::read(&stored).map_err(FetchError::Unreadable)?;
        if !stored.header().is_some_and(|header| aborted.is_aborted(&header)) {
            decoded.records.extend(records.into_iter().filter(|record| record.offset >= offset));
        }
        decoded.next_offset = stored.last_offset().plus(1).max(decoded.next_offset);
    }
    decoded.bytes = fetched.records.len() as u64;
    Ok(decoded)
}

/// Writes records to the output and enforces `--max`.
struct Printer<'a> {
    arguments: &'a ConsumeArguments,
    out: &'a mut dyn Write,
    remaining: Option<u64>,
    progress: Progress,
}

impl Printer<'_> {
    fn wants_more(&self) -> bool {
        self.remaining != Some(0)
    }

    /// Prints the records below the offset `end`.
    fn print(
        &mut self,
        partition: PartitionIndex,
        decoded: &DecodedFetch,
        end: Offset,
    ) -> Result<(), CommandError> {
        let mut printed = 0;
        for record in &decoded.records {
            if record.offset >= end || !self.wants_more() {
                break;
            }
            self.arguments.format.write(self.out, &self.arguments.topic, partition, record)?;
            self.remaining = self.remaining.map(|left| left - 1);
            printed += 1;
        }
        self.progress.add_records(printed, decoded.bytes);
        Ok(())
    }
}
