//! `highwater consume`: prints records as lines. Partitions are read one after another, each up to
//! the end offset it had when the command started; `--follow` then waits for new records. With
//! `--group`, the group assigns the partitions and keeps the positions.

pub mod consumer;
mod format;
mod printer;

use std::collections::{BTreeMap, BTreeSet};
use std::io::Write;

use clap::{Args, ValueEnum};
use highwater_cli_base::connect::{self, ConnectionArguments};
use highwater_cli_base::output::progress::note;
use highwater_cli_base::{CommandError, failed, usage};
use highwater_kafka_client::{Cluster, FetchFrom, GroupType, Subscription, Topics};
use highwater_log::Isolation;
use highwater_types::Offset;

use self::consumer::{
    ConsumerOptions, GroupOptions, OffsetRange, OnSignal, Source, StartPosition, decode,
    offset_ranges, select_partitions,
};
pub(super) use self::format::LineFormat;
use self::format::Template;
use self::printer::{Printer, RecordFilter};

const FETCH_BYTES: i32 = 8 * 1024 * 1024;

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
  # search one day in two topics
  highwater consume orders returns --from 2026-05-01 --until 2026-05-02 \\
    --grep lamp --print topic,time
  highwater consume orders --json | jq .value
  # Avro, Protobuf and JSON Schema records as JSON
  highwater consume orders --readable
  highwater consume counts --print key --value-format long
  highwater consume orders -f '%p@%o %k=%s\\n'
  # what the group has not read yet, sharing partitions with its members
  highwater consume orders --group shipping --follow")]
pub struct ConsumeArguments {
    /// Topics to read
    #[arg(required = true, value_name = "TOPIC")]
    topics: Vec<String>,
    /// Read only this partition; may be repeated
    #[arg(long = "partition", short, value_name = "N")]
    partitions: Vec<i32>,
    /// Start position: beginning (or earliest), end (or latest), an offset, -N for the last N
    /// offsets of each partition, a time such as 2026-05-01T08:00:00Z or @MILLISECONDS, or an age
    /// such as 15m, 2h, 7d or PT15M. With --group, only for partitions without a committed offset
    #[arg(long, value_name = "POSITION", default_value = "beginning", allow_hyphen_values = true)]
    from: StartPosition,
    /// End position, exclusive, in the forms of --from. With a time or an age, all records with an
    /// earlier timestamp are printed, also those that arrived late
    #[arg(
        long,
        value_name = "POSITION",
        allow_hyphen_values = true,
        conflicts_with_all = ["follow", "group"]
    )]
    until: Option<StartPosition>,
    /// Short for --format if the value contains %, and otherwise for --from
    #[arg(
        short = 'f',
        value_name = "POSITION|TEMPLATE",
        allow_hyphen_values = true,
        value_parser = position_or_template
    )]
    short_f: Vec<PositionOrTemplate>,
    /// Join this consumer group, read the assigned partitions from their committed offsets, and
    /// commit the records that have been printed
    #[arg(
        long,
        short,
        value_name = "GROUP",
        conflicts_with = "partitions",
        value_parser = clap::builder::NonEmptyStringValueParser::new()
    )]
    group: Option<String>,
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
    filter: RecordFilter,
    #[command(flatten)]
    format: LineFormat,
    #[cfg(feature = "gateway")]
    #[command(flatten)]
    decode: super::schema::DecodeArguments,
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

/// The value of `-f`, which is `--from` in released versions and a template in kcat.
#[derive(Clone, Debug)]
enum PositionOrTemplate {
    Position(StartPosition),
    Template(Template),
}

fn position_or_template(text: &str) -> Result<PositionOrTemplate, String> {
    match text.contains('%') {
        true => text.parse().map(PositionOrTemplate::Template),
        false => text.parse().map(PositionOrTemplate::Position),
    }
}

pub fn run(arguments: &ConsumeArguments, out: &mut dyn Write) -> Result<(), CommandError> {
    let mut arguments = arguments.clone();
    for value in std::mem::take(&mut arguments.short_f) {
        match value {
            PositionOrTemplate::Position(position) => arguments.from = position,
            PositionOrTemplate::Template(template) => arguments.format.set_template(template)?,
        }
    }
    let mut seen = BTreeSet::new();
    arguments.topics.retain(|topic| seen.insert(topic.clone()));
    // An age must not move while the partitions are read.
    arguments.until = arguments.until.map(|until| until.time().map_or(until, StartPosition::Time));
    if arguments.until.is_some_and(|until| until.is_before(arguments.from)) {
        return Err(usage("--until is before --from"));
    }
    connect::run(consume(&arguments, out))
}

async fn consume(arguments: &ConsumeArguments, out: &mut dyn Write) -> Result<(), CommandError> {
    let connection = arguments.address.resolve()?;
    let mut printer = Printer::new(&arguments.format, &arguments.filter, arguments.max, out);
    #[cfg(feature = "gateway")]
    {
        printer.decoder = arguments.decode.decoder(&connection)?;
    }
    let mut cluster = connection.cluster().await?;
    let mut ranges = Vec::new();
    for topic in &arguments.topics {
        let of_topic = ranges_of(&mut cluster, arguments, topic).await?;
        ranges.extend(of_topic.into_iter().map(|range| (topic, range)));
    }
    let (source, on_signal) = match &arguments.group {
        Some(id) => (Source::Group(group_options(arguments, id)), OnSignal::Stop),
        None => {
            let mut positions = BTreeMap::new();
            for (topic, range) in ranges {
                let next = catch_up(&mut cluster, arguments, &mut printer, topic, &range).await?;
                positions.insert((topic.clone(), range.partition), next);
            }
            (Source::Positions(positions), OnSignal::Terminate)
        }
    };
    if (arguments.follow || arguments.group.is_some()) && printer.wants_more() {
        let isolation = arguments.isolation.level();
        printer.print_all(ConsumerOptions { cluster, source, isolation, on_signal }).await?;
    }
    Ok(())
}

/// The offsets to read in the selected partitions, unless a group chooses them.
async fn ranges_of(
    cluster: &mut Cluster,
    arguments: &ConsumeArguments,
    topic: &str,
) -> Result<Vec<OffsetRange>, CommandError> {
    let described = cluster.describe(Topics::Named(&[topic])).await?;
    if arguments.group.is_some() && !matches!(arguments.from, StartPosition::Offset(_)) {
        return Ok(Vec::new());
    }
    let isolation = arguments.isolation.level();
    let partitions = select_partitions(&described, topic, &arguments.partitions)?;
    let mut ranges = offset_ranges(cluster, topic, &partitions, arguments.from, isolation).await?;
    check_offset(topic, arguments.from, &ranges)?;
    // Any record may be earlier than a time, so `catch_up` compares each.
    if let Some(until) = arguments.until.filter(|until| until.time().is_none()) {
        check_offset(topic, until, &ranges)?;
        let limits = offset_ranges(cluster, topic, &partitions, until, isolation).await?;
        for (range, limit) in ranges.iter_mut().zip(limits) {
            range.end = range.end.min(limit.start);
            range.high_watermark = range.high_watermark.min(limit.start);
        }
    }
    Ok(ranges)
}

fn group_options(arguments: &ConsumeArguments, id: &str) -> GroupOptions {
    GroupOptions {
        id: id.to_owned(),
        protocol: GroupType::Classic,
        subscription: Subscription::Topics(arguments.topics.clone()),
        start: arguments.from,
        commits: true,
        stops_at_end: !arguments.follow,
    }
}

/// Rejects an offset that is beyond the end of every selected partition.
fn check_offset(
    topic: &str,
    position: StartPosition,
    ranges: &[OffsetRange],
) -> Result<(), CommandError> {
    let (StartPosition::Offset(offset), Some(longest)) =
        (position, ranges.iter().max_by_key(|range| range.high_watermark))
    else {
        return Ok(());
    };
    if offset <= longest.high_watermark.get() {
        return Ok(());
    }
    Err(failed(format!(
        "offset {offset} is out of range: {topic}-{} ends at {}, the highest end offset of the \
         selected partitions",
        longest.partition, longest.high_watermark
    )))
}

/// Prints the records of a range and returns the next offset to fetch.
async fn catch_up(
    cluster: &mut Cluster,
    arguments: &ConsumeArguments,
    printer: &mut Printer<'_>,
    topic: &str,
    range: &OffsetRange,
) -> Result<Offset, CommandError> {
    let partition = range.partition;
    let mut offset = range.start;
    let isolation = arguments.isolation.level();
    while offset < range.end && printer.wants_more() {
        let from = FetchFrom { topic, partition, offset, bytes_max: FETCH_BYTES, isolation };
        let response = cluster.fetch(from).await?;
        // A throttled response has no high watermark.
        let is_complete = response.fetched.high_watermark >= range.end;
        let mut decoded = decode(response, range.end).map_err(CommandError::Failed)?;
        if let Some(StartPosition::Time(until)) = arguments.until {
            decoded.records.retain(|record| record.timestamp < until);
        }
        if decoded.next_offset == offset && is_complete {
            if !arguments.follow {
                note(&format!("{topic}-{partition}: the records from offset {offset} are not due"));
            }
            break;
        }
        printer.print(topic, partition, &decoded.records, decoded.bytes).await?;
        offset = decoded.next_offset;
    }
    if range.end < range.high_watermark && !arguments.follow && printer.wants_more() {
        note(&format!(
            "{topic}-{partition}: stopped before an open transaction at offset {}; --isolation \
             read_uncommitted shows the rest",
            range.end
        ));
    }
    Ok(offset)
}
