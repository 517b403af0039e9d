//! `highwater trace`: says what became of one record, in each group that reads its partition. The
//! state in a share group is read from `__share_group_state`, because no client API returns it.

use std::collections::HashMap;
use std::io::{self, Write};
use std::sync::Arc;

use clap::Args;
use highwater_broker::SHARE_GROUP_STATE;
use highwater_broker::redrive::{Cause, Letter, Location, is_redriven};
use highwater_cli_base::connect::{self, RequestArguments};
use highwater_cli_base::datetime::format_timestamp;
use highwater_cli_base::output::progress::note;
use highwater_cli_base::output::table::{Table, optional};
use highwater_cli_base::{CommandError, failed};
use highwater_coordinator::share_state::records::{ShareRecord, decode};
use highwater_coordinator::share_state::{DeliveryState, StateBatch, StoredStates};
use highwater_kafka::ErrorCode;
use highwater_kafka_client::{Cluster, Topics};
use highwater_log::{ScheduleSelection, Scheduled};
use highwater_types::{Offset, PartitionIndex, TopicId};
use serde_json::{Value, json};

use super::consume::consumer::{RangeReader, select_partitions};
use super::dlq::topic_of;
use super::record::{self, Record};
use super::schedule::{schedule_settings, scheduled_records, to_json as schedule_json};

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
    request: RequestArguments,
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
        Ok(arguments.request.output.write(out, || trace.to_json(), |out| trace.write(out))?)
    })
}

async fn trace(arguments: &TraceArguments) -> Result<Trace, CommandError> {
    let mut cluster = arguments.request.address.cluster().await?;
    let topic = arguments.topic.as_str();
    let described = cluster.describe(Topics::Named(&[topic])).await?;
    select_partitions(&described, topic, &[arguments.partition])?;
    let partition = PartitionIndex::new(arguments.partition);
    let offset = Offset::new(arguments.offset);
    let at = Location { topic: topic.to_owned(), partition, offset };
    let record = read(&mut cluster, &at).await?;
    let schedule = match schedule_settings(&mut cluster, topic).await? {
        Some(_) => {
            let selection = ScheduleSelection::At(offset);
            scheduled_records(&mut cluster, topic, partition, selection, None).await?.pop()
        }
        None => None,
    };
    let topic_id = described.topics.first().map(|topic| topic.id).unwrap_or_default();
    let groups = find_in_groups(&mut cluster, &at, topic_id).await?;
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

#[derive(Debug, Default)]
struct InGroup {
    pub group: String,
    /// `share` or `consumer`.
    pub kind: &'static str,
    pub state: &'static str,
    /// The deliveries that have ended, if known.
    pub delivery_count: Option<i16>,
    pub dead_letter: Option<Location>,
    /// The worker's, from the dead letter.
    pub reason: Option<String>,
}

/// Returns the groups in order of their ids.
async fn find_in_groups(
    cluster: &mut Cluster,
    at: &Location,
    topic_id: TopicId,
) -> Result<Vec<InGroup>, CommandError> {
    let stored = read_share_state(cluster, at, topic_id).await?;
    let mut found = Vec::new();
    for listed in cluster.list_groups(&[], &[]).await? {
        let group = listed.group;
        found.extend(if listed.group_type.eq_ignore_ascii_case("share") {
            let batch = stored.as_ref().map(|stored| stored.get(group.as_str()).cloned());
            in_share_group(cluster, group, at, topic_id, batch).await?
        } else {
            in_consumer_group(cluster, group, at).await?
        });
    }
    Ok(found)
}

async fn in_consumer_group(
    cluster: &mut Cluster,
    group: String,
    at: &Location,
) -> Result<Option<InGroup>, CommandError> {
    let committed = cluster.committed(&group).await?;
    let found = committed.iter().find(|one| one.topic == at.topic && one.partition == at.partition);
    let Some(found) = found else { return Ok(None) };
    let state = if at.offset < found.offset { "committed" } else { "not committed" };
    Ok(Some(InGroup { group, kind: "consumer", state, ..InGroup::default() }))
}

/// `stored` is `None` if the share state cannot be read, and `Some(None)` if it has never covered
/// the record.
async fn in_share_group(
    cluster: &mut Cluster,
    group: String,
    at: &Location,
    topic_id: TopicId,
    stored: Option<Option<StateBatch>>,
) -> Result<Option<InGroup>, CommandError> {
    let mut offsets = cluster.share_offsets(&group).await?.into_iter();
    let partition = (at.topic.clone(), at.partition);
    let Some(position) = offsets.find(|position| position.partition == partition) else {
        return Ok(None);
    };
    let is_finished = at.offset < position.start_offset.unwrap_or(Offset::ZERO);
    let batch = stored.as_ref().and_then(Option::as_ref);
    let (mut state, mut delivery_count) =
        match (batch.map(|batch| (batch.state, batch.delivery_count)), is_finished) {
            (Some((DeliveryState::Acknowledged, count)), _) => ("acknowledged", Some(count)),
            (Some((DeliveryState::Archived, count)), _) => ("archived", Some(count)),
            // How a record ends is not stored if that moves the start offset past it.
            (_, true) => ("finished", None),
            (Some((DeliveryState::Archiving, count)), false) => {
                ("awaiting its dead letter", Some(count))
            }
            (Some((DeliveryState::Available, count)), false) => ("unfinished", Some(count)),
            (None, false) if stored.is_some() => ("unfinished", Some(0)),
            (None, false) => ("unknown", None),
        };
    let mut dead_letter = None;
    let mut reason = None;
    if matches!(state, "archived" | "finished" | "unknown")
        && let Some((location, letter)) = find_dead_letter(cluster, &group, at, topic_id).await?
    {
        state = match letter.cause {
            Cause::Rejected => "rejected",
            Cause::DeliveryLimit => "reached the delivery limit",
        };
        delivery_count = letter.delivery_count;
        dead_letter = Some(location);
        reason = letter.reason;
    }
    Ok(Some(InGroup { group, kind: "share", state, delivery_count, dead_letter, reason }))
}

/// Returns the last dead letter for the record. Every partition is searched, because the topic may
/// have had fewer when it was written.
async fn find_dead_letter(
    cluster: &mut Cluster,
    group: &str,
    at: &Location,
    topic_id: TopicId,
) -> Result<Option<(Location, Letter)>, CommandError> {
    let Some(topic) = topic_of(cluster, group).await? else { return Ok(None) };
    let described = match cluster.describe(Topics::Named(&[&topic])).await {
        Err(error) if error.code() == Some(ErrorCode::UnknownTopicOrPartition) => return Ok(None),
        described => described?,
    };
    let mut found = None;
    for partition in described.indexes() {
        let mut reader = RangeReader::open(cluster, &topic, partition).await?;
        while let Some(fetched) = reader.next(cluster).await? {
            let mut letters = fetched.records.into_iter().filter_map(Letter::parse);
            if let Some(letter) = letters.rfind(|letter| {
                letter.group == group && letter.source == *at && letter.may_be_from(topic_id)
            }) {
                let offset = letter.record.offset;
                found = Some((Location { topic: topic.clone(), partition, offset }, letter));
            }
        }
    }
    Ok(found)
}

/// The last batch that covered the record, by group.
type LastBatches = HashMap<Arc<str>, StateBatch>;

/// Returns `None` if the caller may not describe the topic.
async fn read_share_state(
    cluster: &mut Cluster,
    at: &Location,
    topic_id: TopicId,
) -> Result<Option<LastBatches>, CommandError> {
    let described = match cluster.describe(Topics::Named(&[SHARE_GROUP_STATE])).await {
        Err(error) if error.code() == Some(ErrorCode::UnknownTopicOrPartition) => {
            return Ok(Some(LastBatches::new()));
        }
        Err(error) if error.code() == Some(ErrorCode::TopicAuthorizationFailed) => {
            note(&format!("the state of unfinished records needs Read on {SHARE_GROUP_STATE}"));
            return Ok(None);
        }
        described => described?,
    };
    let mut states = StoredStates::default();
    let mut last = LastBatches::new();
    for partition in described.indexes() {
        let mut reader = RangeReader::open(cluster, SHARE_GROUP_STATE, partition).await?;
        while let Some(fetched) = reader.next(cluster).await? {
            let records = fetched.records.iter();
            let records = records
                .filter_map(|record| decode(record.key.as_ref()?, record.value.as_deref()).ok()?);
            for record in records {
                if record.key().topic_id == topic_id && record.key().partition == at.partition {
                    observe(&record, at, &mut states, &mut last);
                }
            }
        }
    }
    Ok(Some(last))
}

fn observe(record: &ShareRecord, at: &Location, states: &mut StoredStates, last: &mut LastBatches) {
    let key = record.key();
    let epoch = |states: &StoredStates| states.get(key).map(|stored| stored.state.state_epoch);
    let epoch_before = epoch(states);
    states.apply(record);
    if epoch(states) != epoch_before {
        last.remove(&key.group);
    }
    let stored = states.get(key);
    let mut batches = stored.iter().flat_map(|stored| &stored.state.batches);
    if let Some(batch) = batches.find(|batch| (batch.first..=batch.last).contains(&at.offset)) {
        last.insert(Arc::clone(&key.group), batch.clone());
    }
}
