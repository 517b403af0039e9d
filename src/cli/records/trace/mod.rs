//! `highwater trace`: says what became of one record.

mod groups;
mod share_state;

use std::io::{self, Write};

use clap::Args;
use highwater_broker::redrive::{Letter, Location, is_redriven};
use highwater_cli_base::connect::{self, ConnectionArguments};
use highwater_cli_base::datetime::format_timestamp;
use highwater_cli_base::output::OutputArguments;
use highwater_cli_base::output::table::{Table, optional};
use highwater_cli_base::{CommandError, failed};
use highwater_kafka_client::{Cluster, Topics};
use highwater_log::{ScheduleSelection, Scheduled};
use highwater_types::{Offset, PartitionIndex};
use serde_json::{Value, json};

use self::groups::InGroup;
use super::consume::consumer::{RangeReader, select_partitions};
use super::record::{self, Record};
use super::schedule::history::scheduled_records;
use super::schedule::{schedule_settings, to_json as schedule_json};

/// Say what became of a record: its state in each group, and its dead letter or firing
#[derive(Debug, Args)]
#[command(after_help = "Example:\n  highwater trace jobs 0 4711")]
pub struct TraceArguments {
    /// Topic of the record
    topic: String,
    /// Its partition
    partition: i32,
    /// Its offset
    #[arg(value_parser = clap::value_parser!(i64).range(0..))]
    offset: i64,
    #[command(flatten)]
    output: OutputArguments,
    #[command(flatten)]
    address: ConnectionArguments,
}

struct Trace {
    at: Location,
    /// The record, or why it cannot be read.
    record: Result<Record, &'static str>,
    schedule: Option<Scheduled>,
    groups: Vec<InGroup>,
}

pub fn run(arguments: &TraceArguments, out: &mut dyn Write) -> Result<(), CommandError> {
    connect::run(async {
        let trace = trace(arguments).await?;
        Ok(arguments.output.write(out, || trace.to_json(), |out| trace.write(out))?)
    })
}

async fn trace(arguments: &TraceArguments) -> Result<Trace, CommandError> {
    let mut cluster = arguments.address.cluster().await?;
    let topic = arguments.topic.as_str();
    let described = cluster.describe(Topics::Named(&[topic])).await?;
    select_partitions(&described, topic, &[arguments.partition])?;
    let partition = PartitionIndex::new(arguments.partition);
    let offset = Offset::new(arguments.offset);
    let at = Location { topic: topic.to_owned(), partition, offset };
    let record = read(&mut cluster, &at).await?;
    let schedule = match schedule_settings(&mut cluster, topic).await? {
        Some(_) => {
            scheduled_records(&mut cluster, topic, partition, ScheduleSelection::At(offset), None)
                .await?
                .pop()
        }
        None => None,
    };
    let topic_id = described.topics.first().map(|topic| topic.id).unwrap_or_default();
    let groups = groups::find(&mut cluster, &at, topic_id).await?;
    Ok(Trace { at, record, schedule, groups })
}

async fn read(
    cluster: &mut Cluster,
    at: &Location,
) -> Result<Result<Record, &'static str>, CommandError> {
    let mut reader = RangeReader::open(cluster, &at.topic, at.partition).await?;
    let end = reader.remaining.end;
    if at.offset >= end {
        return Err(failed(format!("{at} does not exist: the end offset is {end}")));
    }
    if at.offset < reader.remaining.start {
        return Ok(Err("deleted"));
    }
    reader.remaining = at.offset..at.offset.plus(1);
    Ok(match reader.next(cluster).await? {
        Some(mut fetched) => fetched.records.pop().ok_or("a marker, or removed by compaction"),
        None => Err("hidden by the topic's delay"),
    })
}

impl Trace {
    /// The record that this one was copied from, and by what.
    fn origin(&self) -> Option<(&'static str, Location)> {
        let record = self.record.as_ref().ok()?;
        let dead = Letter::parse(record.clone()).map(|letter| ("dead letter", letter.source));
        let kind = if is_redriven(record) { "redriven copy of the firing" } else { "firing" };
        dead.or_else(|| Some((kind, Location::from_headers(record, "x-scheduled-")?)))
    }

    fn write(&self, out: &mut dyn Write) -> io::Result<()> {
        match &self.record {
            Ok(record) => writeln!(out, "{}: {}", self.at, format_timestamp(record.timestamp))?,
            Err(reason) => writeln!(out, "{}: {reason}", self.at)?,
        }
        if let Some((kind, source)) = self.origin() {
            writeln!(out, "{kind} of {source}")?;
        }
        if let Some(Scheduled { due, state, .. }) = &self.schedule {
            writeln!(out, "due {}: {state}", format_timestamp(*due))?;
        }
        if self.groups.is_empty() {
            return writeln!(out, "no group reads this partition");
        }
        let mut table = Table::new(["group", "type", "state", "deliveries", "dead letter"]);
        for InGroup { group, kind, state, delivery_count, dead_letter, reason } in &self.groups {
            let state =
                reason.as_ref().map_or((*state).to_owned(), |reason| format!("{state}: {reason}"));
            table.push([
                group,
                kind,
                &state,
                &optional(*delivery_count),
                &optional(dead_letter.as_ref()),
            ]);
        }
        table.write(out)
    }

    fn to_json(&self) -> Value {
        let Location { topic, partition, .. } = &self.at;
        json!({
            "record": self.record.as_ref().ok().map(|record| record::json::encode(topic, *partition, record)),
            "unavailable": self.record.as_ref().err(),
            "origin": self.origin().map(|(_, source)| source.to_json()),
            "schedule": self.schedule.as_ref().map(schedule_json),
            "groups": self.groups.iter().map(group_json).collect::<Value>(),
        })
    }
}

fn group_json(outcome: &InGroup) -> Value {
    json!({
        "group": outcome.group,
        "type": outcome.kind,
        "state": outcome.state,
        "deliveryCount": outcome.delivery_count,
        "reason": outcome.reason,
        "deadLetter": outcome.dead_letter.as_ref().map(Location::to_json),
    })
}
