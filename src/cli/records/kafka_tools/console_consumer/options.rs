//! What `kafka-console-consumer` reads, from its options and consumer properties.

use std::time::Duration;

use highwater_cli_base::kafka_tools::{ClientConfig, Failure, Flags, Properties, topic_pattern};
use highwater_env::{Random, SystemRandom};
use highwater_kafka_client::{GroupType, PartitionKey, Subscription};
use highwater_log::Isolation;
use highwater_types::PartitionIndex;

use crate::consume::consumer::{GroupOptions, StartPosition};

const POSITIONS: [(&str, StartPosition); 2] =
    [("latest", StartPosition::End), ("earliest", StartPosition::Beginning)];
const LEVELS: [(&str, Isolation); 2] = [
    ("read_uncommitted", Isolation::ReadUncommitted),
    ("read_committed", Isolation::ReadCommitted),
];
const PROTOCOLS: [(&str, GroupType); 2] =
    [("classic", GroupType::Classic), ("consumer", GroupType::Consumer)];

#[derive(Debug)]
pub(super) struct Options {
    pub(super) config: ClientConfig,
    pub(super) selection: Selection,
    /// The topic that the broker may create, as it does for the Java consumer.
    pub(super) topic_to_create: Option<String>,
    pub(super) isolation: Isolation,
    pub(super) max_messages: usize,
    pub(super) idle_timeout: Option<Duration>,
    pub(super) skips_errors: bool,
}

#[derive(Debug)]
pub(super) enum Selection {
    Partition(PartitionKey, StartPosition),
    Group(GroupOptions),
}

impl Options {
    pub(super) fn parse(flags: &Flags) -> Result<Self, Failure> {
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
            return Err(Failure::usage(
                "Exactly one of the following arguments is required: [topic], [include]",
            ));
        }
    };
    let group = merged(properties, "group.id", flags.value("group")?)?;
    let reset =
        merged(properties, "auto.offset.reset", flags.has("from-beginning").then_some("earliest"))?;
    properties.set("auto.offset.reset", reset.as_deref());
    let start = properties.take_choice("auto.offset.reset", &POSITIONS)?;
    if let Some(index) = flags.parsed("partition")? {
        if group.is_some() {
            return Err(Failure::usage(
                "Options group and partition cannot be specified together.",
            ));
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
