//! `kafka-get-offsets`: prints an offset of each selected partition.

use std::io::{self, Write};
use std::ops::Range;
use std::process::ExitCode;

use highwater_cli_base::connect;
use highwater_cli_base::kafka_tools::{
    COMMAND_CONFIG, Exception, Failure, Flag, Flags, Tool, flag, to_stderr, topic_pattern,
};
use highwater_kafka_client::{OffsetAt, Topics};
use highwater_log::Isolation;
use highwater_types::{Offset, PartitionIndex, Timestamp};
use regex::Regex;

use super::admin_config;

pub(super) const TOOL: Tool = Tool {
    report,
    ..Tool::new("kafka-get-offsets", "Print the offsets of partitions.", FLAGS, run)
};

const FLAGS: &[Flag] = &[
    flag("bootstrap-server|broker-list", "<host:port,...>", "The brokers to connect to."),
    COMMAND_CONFIG,
    flag("topic", "<pattern>", "The topics; all by default."),
    flag("partitions", "<index,...>", "The partitions; all by default."),
    flag("topic-partitions", "<pattern:range,...>", "Topics with partitions, such as a:0,b:2-5."),
    flag("time", "<time>", "Unix milliseconds, latest (the default), earliest or max-timestamp."),
    flag("exclude-internal-topics", "", "Leave out the internal topics."),
];

/// The names of the timestamps -1, -2 and so on.
const TIMES: [&str; 6] = [
    "latest",
    "earliest",
    "max-timestamp",
    "earliest-local",
    "latest-tiered",
    "earliest-pending-upload",
];
const ALL_PARTITIONS: Range<i32> = 0..i32::MAX;

/// Selects the partitions in a range of the topics that match.
struct Rule {
    topics: Regex,
    partitions: Range<i32>,
}

fn run(flags: &Flags, out: &mut dyn Write) -> Result<(), Failure> {
    let rules = rules(flags)?;
    let at = parse_time(flags.value("time")?.unwrap_or(TIMES[0]))?;
    let config = admin_config(flags)?;
    connect::run(async {
        let mut cluster = config.connect().await?;
        let mut topics = cluster.describe(Topics::All).await?.topics;
        topics.retain(|topic| !(topic.internal && flags.has("exclude-internal-topics")));
        let mut rows = Vec::new();
        for topic in &topics {
            let name = &topic.name;
            let is_selected = |index: &i32| {
                rules
                    .iter()
                    .any(|rule| rule.partitions.contains(index) && rule.topics.is_match(name))
            };
            let indexes = topic.partitions.iter().map(|partition| partition.index);
            let selected = Vec::from_iter(indexes.filter(is_selected).map(PartitionIndex::new));
            let listed =
                cluster.list_offsets(name, &selected, at, Isolation::ReadUncommitted).await;
            rows.extend(listed.into_iter().map(|(index, result)| (name, index, result)));
        }
        if rows.is_empty() {
            let none = "Could not match any topic-partitions with the specified filters";
            return Err(Failure::illegal_argument(none));
        }
        // Kafka sorts the partitions as text.
        rows.sort_by_cached_key(|(name, index, _)| format!("{name}-{index}"));
        for (name, index, result) in rows {
            match result.map_err(Exception::from) {
                Ok(found) if found.offset == Offset::NONE => {}
                Ok(found) => writeln!(out, "{name}:{index}:{}", found.offset)?,
                Err(error) => to_stderr(format_args!(
                    "Skip getting offsets for topic-partition {name}-{index} due to error: {error}"
                )),
            }
        }
        Ok(())
    })
}

fn rules(flags: &Flags) -> Result<Vec<Rule>, Failure> {
    if let Some(list) = flags.value("topic-partitions")? {
        if flags.has("topic") || flags.has("partitions") {
            let message = "--topic-partitions cannot be used with --topic or --partitions";
            return Err(Failure::illegal_argument(message));
        }
        return list.split(',').map(parse_rule).collect();
    }
    let topics = topic_pattern(&flags.value("topic")?.unwrap_or(".*").replace(',', "|"))?;
    let Some(list) = flags.value("partitions")?.filter(|list| !list.is_empty()) else {
        return Ok(vec![Rule { topics, partitions: ALL_PARTITIONS }]);
    };
    let rule = |text: &str| Some(Rule { topics: topics.clone(), partitions: single(text)? });
    list.split(',').map(rule).collect::<Option<_>>().ok_or_else(|| {
        Failure::illegal_argument(format!(
            "--partitions expects a comma separated list of numeric partition ids, but received: {list}"
        ))
    })
}

/// `TOPIC`, `TOPIC:INDEX` or `TOPIC:FIRST-END`, of which each part may be empty.
fn parse_rule(text: &str) -> Result<Rule, Failure> {
    let (topics, partitions) = text.split_once(':').unwrap_or((text, "-"));
    let bound =
        |text: &str, default| if text.is_empty() { Some(default) } else { text.parse().ok() };
    let partitions = match partitions.split_once('-') {
        Some((first, end)) => {
            bound(first, 0).zip(bound(end, ALL_PARTITIONS.end)).map(|(first, end)| first..end)
        }
        None if partitions.is_empty() => Some(ALL_PARTITIONS),
        None => single(partitions),
    };
    let invalid = || Failure::illegal_argument(format!("Invalid rule specification: {text}"));
    let topics = topic_pattern(if topics.is_empty() { ".*" } else { topics })?;
    Ok(Rule { topics, partitions: partitions.ok_or_else(invalid)? })
}

fn single(index: &str) -> Option<Range<i32>> {
    let index: i32 = index.parse().ok()?;
    Some(index..index.checked_add(1)?)
}

fn parse_time(text: &str) -> Result<OffsetAt, Failure> {
    let named =
        (1..).zip(TIMES).find(|(_, name)| *name == text).map(|(number, _): (i64, _)| -number);
    let timestamp = named.or_else(|| text.parse().ok()).ok_or_else(|| {
        let names = (1..).zip(TIMES).map(|(number, name)| format!("-{number} or {name}"));
        Failure::illegal_argument(format!(
            "Malformed time argument {text}. Please use {}, or a specified long format timestamp",
            Vec::from_iter(names).join(" / ")
        ))
    })?;
    Ok(OffsetAt::Time(Timestamp::new(timestamp)))
}

fn report(exception: &Exception, _: &[String], _: &mut dyn Write) -> io::Result<ExitCode> {
    to_stderr(format_args!("Error occurred: {}", exception.message));
    Ok(ExitCode::FAILURE)
}
