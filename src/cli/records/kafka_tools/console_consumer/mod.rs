//! `kafka-console-consumer`: prints records with the consumer of `highwater consume`.

mod formatter;

use std::collections::HashMap;
use std::io::Write;
use std::time::Duration;

use highwater_cli_base::connect;
use highwater_cli_base::kafka_tools::{
    BOOTSTRAP_SERVER, ClientConfig, Exception, Failure, Flag, Flags, Properties, Tool, flag, log,
    to_stderr, topic_pattern, unsupported,
};
use highwater_env::{Clock, Random, SystemClock, SystemRandom};
use highwater_kafka::ErrorCode;
use highwater_kafka_client::{Cluster, ConfigResource, GroupType, PartitionKey, Subscription};
use highwater_log::Isolation;
use highwater_types::PartitionIndex;

use self::formatter::Formatter;
use crate::consume::consumer::{
    Consumer, ConsumerOptions, GroupOptions, OnSignal, Source, StartPosition, offset_ranges,
};
use crate::record::Record;

pub const TOOL: Tool =
    Tool::new("kafka-console-consumer", "Print the records of topics.", FLAGS, run);

const FLAGS: &[Flag] = &[
    BOOTSTRAP_SERVER,
    flag("topic", "<topic>", "The topic to consume."),
    flag("include|whitelist", "<regex>", "The topics to consume."),
    flag("group", "<group>", "The group to join and commit offsets for."),
    flag("partition", "<index>", "Read only this partition, without a group."),
    flag("offset", "<offset>", "With --partition: a number, earliest or latest."),
    flag("from-beginning", "", "Without a committed offset, start at the earliest record."),
    flag("max-messages", "<count>", "Exit after this many records."),
    flag("timeout-ms", "<ms>", "Exit after this long without a record."),
    flag("isolation-level", "<level>", "read_uncommitted (default) or read_committed."),
    flag("command-config|consumer.config", "<file>", "Consumer properties."),
    flag("command-property|consumer-property", "<name=value>", "A consumer property."),
    flag("formatter-config", "<file>", "Properties of the output format."),
    flag(
        "formatter-property|property",
        "<name=value>",
        "A property of the output format, such as print.key=true.",
    ),
    flag("formatter", "<class>", "DefaultMessageFormatter or OffsetsMessageFormatter."),
    flag("key-deserializer", "<class>", "One of Kafka's, for text or numbers."),
    flag("value-deserializer", "<class>", "One of Kafka's, for text or numbers."),
    flag("skip-message-on-error", "", "Continue after a record that cannot be printed."),
    unsupported("enable-systest-events"),
];

const RENAMED: [(&str, &str); 3] = [
    ("consumer-property", "command-property"),
    ("consumer.config", "command-config"),
    ("property", "formatter-property"),
];

const POSITIONS: [(&str, StartPosition); 2] =
    [("latest", StartPosition::End), ("earliest", StartPosition::Beginning)];
const LEVELS: [(&str, Isolation); 2] = [
    ("read_uncommitted", Isolation::ReadUncommitted),
    ("read_committed", Isolation::ReadCommitted),
];
const PROTOCOLS: [(&str, GroupType); 2] =
    [("classic", GroupType::Classic), ("consumer", GroupType::Consumer)];

const LOGGER: &str = "org.apache.kafka.tools.consumer.ConsoleConsumer";

fn run(flags: &Flags, out: &mut dyn Write) -> Result<(), Failure> {
    let options = Options::parse(flags)?;
    let format = format(flags)?;
    flags.write_deprecations("Option", &RENAMED, out)?;
    if matches!(&options.selection, Selection::Group(group) if group.protocol == GroupType::Classic)
    {
        to_stderr(
            "The consumer rebalance protocol (KIP-848) is production-ready! Set \
             group.protocol=consumer to try it out. See \
             https://kafka.apache.org/documentation/#consumer_rebalance_protocol",
        );
    }
    let mut printer = Printer {
        options: &options,
        format,
        timestamp_types: HashMap::new(),
        count: 0,
        unprintable: None,
    };
    let result = connect::run(printer.consume(out)).map_err(|failure| match failure {
        Failure::Thrown(exception) => {
            log_termination(&exception);
            Failure::Reported
        }
        other => other,
    });
    to_stderr(format_args!("Processed a total of {} messages", printer.count));
    let Some(exception) = printer.unprintable else { return result };
    log("ERROR", "Unknown error when running consumer: ", LOGGER);
    to_stderr(exception);
    Err(Failure::Reported)
}

fn format(flags: &Flags) -> Result<Format, Failure> {
    match flags.value("formatter")? {
        Some(class) if class.ends_with("OffsetsMessageFormatter") => return Ok(Format::Offsets),
        Some(class) if !class.ends_with(".DefaultMessageFormatter") => {
            return Err(Failure::unsupported(&format!("--formatter {class}")));
        }
        _ => {}
    }
    let mut properties = Properties::load(flags, "formatter-config", "formatter-property")?;
    properties.set("key.deserializer", flags.value("key-deserializer")?);
    properties.set("value.deserializer", flags.value("value-deserializer")?);
    Formatter::new(properties).map(Format::Fields)
}

fn log_termination(exception: &Exception) {
    log("ERROR", "Error processing message, terminating consumer process: ", LOGGER);
    to_stderr(exception);
}

enum Format {
    Fields(Formatter),
    Offsets,
}

struct Printer<'a> {
    options: &'a Options,
    format: Format,
    /// The `message.timestamp.type` of each topic.
    timestamp_types: HashMap<String, String>,
    count: usize,
    /// Why a record could not be printed, which ends the tool.
    unprintable: Option<Exception>,
}

impl Printer<'_> {
    async fn consume(&mut self, out: &mut dyn Write) -> Result<(), Failure> {
        let mut cluster = self.options.config.connect().await?;
        let mut consumer = Consumer::start(ConsumerOptions {
            cluster: cluster.fork(),
            source: source(self.options, &mut cluster).await?,
            isolation: self.options.isolation,
            on_signal: OnSignal::Stop,
        })?;
        let printed = self.print(&mut consumer, &mut cluster, out).await;
        consumer.close()?;
        printed
    }

    async fn print(
        &mut self,
        consumer: &mut Consumer,
        cluster: &mut Cluster,
        out: &mut dyn Write,
    ) -> Result<(), Failure> {
        let clock: &dyn Clock = &SystemClock::default();
        while self.count < self.options.max_messages {
            let next = match self.options.idle_timeout {
                Some(timeout) => clock.timeout(timeout, consumer.next()).await,
                None => Ok(consumer.next().await),
            };
            let Ok(next) = next else {
                // This is how `--timeout-ms` ends in Kafka, with exit code 0.
                log_termination(&Exception::kafka("Timeout", ""));
                break;
            };
            let Some(delivery) = next else { break };
            let (topic, partition) = &delivery.partition;
            if let Format::Fields(formatter) = &mut self.format
                && formatter.prints_timestamps()
            {
                formatter.timestamp_type =
                    timestamp_type(&mut self.timestamp_types, cluster, topic).await;
            }
            let start = self.count;
            let mut records = delivery.records.iter().take(self.options.max_messages - start);
            let printed = records.try_for_each(|record| self.print_record(*partition, record, out));
            out.flush()?;
            let count = self.count - start;
            delivery.confirm(count);
            printed?;
        }
        Ok(())
    }

    fn print_record(
        &mut self,
        partition: PartitionIndex,
        record: &Record,
        out: &mut dyn Write,
    ) -> Result<(), Failure> {
        let printed = match &self.format {
            Format::Fields(formatter) => formatter.write(partition, record, out),
            Format::Offsets => formatter::write_offset_commit(record, out),
        };
        // As in Kafka, a record that cannot be printed counts as consumed.
        self.count += usize::from(!matches!(printed, Err(Failure::Output(_))));
        match printed {
            Err(Failure::Thrown(exception)) if self.options.skips_errors => {
                log("ERROR", "Error processing message, skipping this message: ", LOGGER);
                to_stderr(exception);
                Ok(())
            }
            Err(Failure::Thrown(exception)) => {
                self.unprintable = Some(exception);
                Err(Failure::Reported)
            }
            printed => printed,
        }
    }
}

/// Assumes the default if the topic's configs cannot be read.
async fn timestamp_type(
    known: &mut HashMap<String, String>,
    cluster: &mut Cluster,
    topic: &str,
) -> String {
    if let Some(known) = known.get(topic) {
        return known.clone();
    }
    let mut configs = cluster.config_values(ConfigResource::Topic(topic)).await.unwrap_or_default();
    let found = configs.remove("message.timestamp.type").unwrap_or_else(|| "CreateTime".to_owned());
    known.entry(topic.to_owned()).or_insert(found).clone()
}

async fn source(options: &Options, cluster: &mut Cluster) -> Result<Source, Failure> {
    if let Some(topic) = &options.topic_to_create {
        match cluster.auto_create_topic(topic).await {
            // A group member waits for the topic.
            Err(error) if error.code() == Some(ErrorCode::UnknownTopicOrPartition) => {}
            result => drop(result?),
        }
    }
    match &options.selection {
        Selection::Group(group) => Ok(Source::Group(group.clone())),
        Selection::Partition((topic, index), start) => {
            let ranges =
                offset_ranges(cluster, topic, &[*index], *start, options.isolation).await?;
            let positions =
                ranges.iter().map(|range| ((topic.clone(), range.partition), range.start));
            Ok(Source::Positions(positions.collect()))
        }
    }
}

#[derive(Debug)]
/// What the tool reads, from its options and consumer properties.
struct Options {
    config: ClientConfig,
    selection: Selection,
    /// The topic that the broker may create, as it does for the Java consumer.
    topic_to_create: Option<String>,
    isolation: Isolation,
    max_messages: usize,
    idle_timeout: Option<Duration>,
    skips_errors: bool,
}

#[derive(Debug)]
enum Selection {
    Partition(PartitionKey, StartPosition),
    Group(GroupOptions),
}

impl Options {
    fn parse(flags: &Flags) -> Result<Self, Failure> {
        let mut properties = Properties::load(flags, "command-config", "command-property")?;
        properties.set("isolation.level", flags.value("isolation-level")?);
        let selection = selection(flags, &mut properties)?;
        let may_create = properties.take_bool("allow.auto.create.topics").unwrap_or(true);
        // Kafka takes a negative number to mean no limit.
        let limit =
            |name| Ok::<_, Failure>(flags.parsed::<i32>(name)?.and_then(|n| u32::try_from(n).ok()));
        let options = Self {
            config: ClientConfig::take(flags, &mut properties, "console-consumer")?,
            selection,
            topic_to_create: if may_create {
                flags.value("topic")?.map(str::to_owned)
            } else {
                None
            },
            isolation: properties.take_choice("isolation.level", &LEVELS)?,
            max_messages: limit("max-messages")?.map_or(usize::MAX, |count| count as usize),
            idle_timeout: limit("timeout-ms")?.map(|millis| Duration::from_millis(millis.into())),
            skips_errors: flags.has("skip-message-on-error"),
        };
        properties.finish()?;
        Ok(options)
    }
}

fn selection(flags: &Flags, properties: &mut Properties) -> Result<Selection, Failure> {
    let subscription = match (flags.value("topic")?, flags.value("include")?) {
        (Some(topic), None) => Subscription::Topics(vec![topic.to_owned()]),
        (None, Some(pattern)) => Subscription::Pattern(topic_pattern(pattern)?),
        _ => {
            let message = "Exactly one of the following arguments is required: [topic], [include]";
            return Err(Failure::usage(message));
        }
    };
    let group = merged(properties, "group.id", flags.value("group")?)?;
    let reset =
        merged(properties, "auto.offset.reset", flags.has("from-beginning").then_some("earliest"))?;
    properties.set("auto.offset.reset", reset.as_deref());
    let start = properties.take_choice("auto.offset.reset", &POSITIONS)?;
    if let Some(index) = flags.parsed("partition")? {
        if group.is_some() {
            let message = "Options group and partition cannot be specified together.";
            return Err(Failure::usage(message));
        }
        return partition(flags, PartitionIndex::new(index));
    }
    if flags.has("offset") {
        return Err(Failure::usage("The partition is required when offset is specified."));
    }
    Ok(Selection::Group(GroupOptions {
        commits: properties.take_bool("enable.auto.commit").unwrap_or(group.is_some()),
        id: group
            .unwrap_or_else(|| format!("console-consumer-{}", SystemRandom.next_u64() % 100_000)),
        protocol: properties.take_choice("group.protocol", &PROTOCOLS)?,
        subscription,
        start,
        stops_at_end: false,
    }))
}

/// A value that an option and a property may both set, if they agree.
fn merged(
    properties: &mut Properties,
    key: &str,
    option: Option<&str>,
) -> Result<Option<String>, Failure> {
    match (properties.take(key), option) {
        (Some(property), Some(option)) if property != option => Err(Failure::usage(format!(
            "The property {key}={property} contradicts an option that sets it to {option}."
        ))),
        (property, option) => Ok(property.or(option.map(str::to_owned))),
    }
}

fn partition(flags: &Flags, index: PartitionIndex) -> Result<Selection, Failure> {
    let topic = flags.value("topic")?;
    let topic = topic
        .ok_or_else(|| Failure::usage("The topic is required when partition is specified."))?;
    let start = match (flags.value("offset")?, flags.has("from-beginning")) {
        (Some(_), true) => {
            let message = "Options from-beginning and offset cannot be specified together.";
            return Err(Failure::usage(message));
        }
        (Some(text), false) => offset(text)?,
        (None, true) => StartPosition::Beginning,
        (None, false) => StartPosition::End,
    };
    Ok(Selection::Partition((topic.to_owned(), index), start))
}

fn offset(text: &str) -> Result<StartPosition, Failure> {
    let named = POSITIONS.iter().find(|(name, _)| name.eq_ignore_ascii_case(text));
    let number = text.parse::<i64>().ok().filter(|offset| *offset >= 0);
    named.map(|(_, position)| *position).or(number.map(StartPosition::Offset)).ok_or_else(|| {
        Failure::usage(format!(
            "The provided offset value '{text}' is incorrect. Valid values are 'earliest', \
             'latest', or a non-negative long."
        ))
    })
}
