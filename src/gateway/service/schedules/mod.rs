//! Creates, finds and cancels the records of schedule topics.
//!
//! The log is the only source: a record is created or cancelled by producing to it, and its state
//! is found by reading it (`history`).

mod history;
mod list;

use std::sync::Arc;

use highwater_broker::Acks;
use highwater_broker::session::Session;
use highwater_env::{BytePermit, Shutdown};
use highwater_log::{
    DELIVER_AFTER, DELIVER_AT, DELIVER_PARTITION, DELIVER_TOPIC, EXPIRES_AT, OwnedHeader,
    OwnedRecord, SCHEDULE_ID, SCHEDULE_OFFSET, ScheduleInstruction, ScheduleSelection,
    ScheduleState, ScheduleWindow, Scheduled, is_copied_when_fired, partition_of,
};
use highwater_metadata::Topic;
use highwater_security::acl::Operation;
use highwater_types::{Offset, PartitionIndex, Timestamp};
use serde::Serialize;
use utoipa::ToSchema;

use self::history::Reader;
pub use self::list::{ListOptions, Page, list};
use super::admin::blocking;
use super::error::ApiError;
use crate::produce::{NewRecord, RecordResult, produce};
use crate::{compute, partition_indexes, topic_for};

/// The most records of one request.
const SCHEDULES_MAX: usize = 10_000;

const UNKNOWN_SCHEDULE: u32 = 40420;
const NOT_PENDING: u32 = 40920;

/// A record of a schedule topic.
#[derive(Clone, Debug)]
pub struct Schedule {
    /// Its target is the topic's default if the record names none and the caller may see that.
    pub entry: Scheduled,
    /// With the headers that its copy gets. `None` if it has just been deleted, or cannot be read.
    pub record: Option<OwnedRecord>,
}

/// A topic with `highwater.delivery.mode=schedule`.
#[derive(Clone, Debug, Serialize, ToSchema)]
pub struct ScheduleTopic {
    pub topic: String,
    /// The default target. Also null without DescribeConfigs on the topic.
    pub target: Option<String>,
    pub partitions: usize,
    /// The number of pending records, which can lag by a moment. Null while it is being computed.
    pub pending: Option<u64>,
}

/// The schedule topics that the caller may describe, sorted by name.
pub async fn topics(session: &Session) -> Vec<ScheduleTopic> {
    let describe_all = |session: &Session| {
        let metadata = session.metadata();
        let describe = |topic: &Topic| {
            let target = session.schedule_settings(&metadata, topic)?.target;
            Some(ScheduleTopic {
                topic: topic.name.to_string(),
                target: target.map(|target| target.to_string()),
                partitions: topic.partitions.len(),
                pending: None,
            })
        };
        let topics: Vec<_> = metadata.sorted_topics().into_iter().filter_map(describe).collect();
        let partitions: Vec<_> = topics
            .iter()
            .flat_map(|topic| {
                partition_indexes(topic.partitions).map(|index| (topic.topic.as_str(), index))
            })
            .collect();
        let pending = session.pending_schedules(&partitions);
        (topics, pending)
    };
    let (mut topics, pending) = blocking(session, describe_all).await;
    let pending = pending.await;
    let mut rest = &pending[..];
    for topic in &mut topics {
        let own = rest.split_off(..topic.partitions).expect("each partition has a result");
        topic.pending =
            own.iter().map(|pending| Some(pending.as_ref()?.count.unsigned_abs())).sum();
    }
    topics
}

/// Checks the right to `operation`. Returns the partition count and the default target.
fn open(
    session: &Session,
    name: &str,
    operation: Operation,
) -> Result<(usize, Option<String>), ApiError> {
    let metadata = session.metadata();
    let topic = topic_for(&metadata, operation, name)?;
    let settings = session.schedule_settings(&metadata, topic).ok_or_else(|| {
        let cause = "it lacks highwater.delivery.mode=schedule";
        ApiError::new(409, format_args!("{name} is not a schedule topic: {cause}"))
    })?;
    Ok((topic.partitions.len(), settings.target.map(|target| target.to_string())))
}

/// A record to deliver later.
#[derive(Clone, Debug)]
pub struct NewSchedule {
    pub due: Due,
    /// Replaces the pending record with this id. It also selects the partition, as a key would.
    pub id: Option<String>,
    /// By default the topic's `highwater.delivery.target.topic`.
    pub target: Option<String>,
    pub target_partition: Option<i32>,
    /// In the format of [`Due::At`]. A record that could not be fired by then is dropped.
    pub expires_at: Option<String>,
    pub key: Option<Vec<u8>>,
    pub value: Option<Vec<u8>>,
    pub headers: Vec<OwnedHeader>,
}

#[derive(Clone, Debug)]
pub enum Due {
    /// Unix milliseconds, or RFC 3339.
    At(String),
    /// Milliseconds or an ISO 8601 duration, from the append.
    After(String),
}

/// Where a record was written, and when it is due.
#[derive(Clone, Copy, Debug)]
pub struct Created {
    pub partition: PartitionIndex,
    pub offset: Offset,
    pub due: Timestamp,
}

/// A due time in milliseconds.
#[derive(Clone, Copy)]
enum Parsed {
    At(i64),
    After(i64),
}

/// Returns one result for each record, in order. After an `Err`, nothing was written. The caller
/// has charged twice the size of `schedules` to the memory budget.
pub async fn create(
    session: &Session,
    topic: &str,
    schedules: Vec<NewSchedule>,
) -> Result<Vec<Result<Created, Arc<ApiError>>>, ApiError> {
    let (partitions, _) = open(session, topic, Operation::Write)?;
    if schedules.len() > SCHEDULES_MAX {
        let message = format!("one request creates at most {SCHEDULES_MAX} schedules");
        return Err(ApiError::new(422, message));
    }
    let bytes = schedules.iter().map(NewSchedule::work_bytes).sum();
    let convert = move |(index, schedule): (usize, NewSchedule)| {
        let converted = schedule.into_record(partitions);
        converted.map_err(|cause| ApiError::new(422, format_args!("schedule {index}: {cause}")))
    };
    let converted =
        compute(bytes, move || schedules.into_iter().enumerate().map(convert).collect());
    let converted: Result<(Vec<NewRecord>, Vec<Parsed>), ApiError> = converted.await;
    let (records, due_times) = converted?;
    let results = produce(session, topic, records, Acks::All, None).await?;
    let created = |(result, due): (RecordResult, Parsed)| {
        let written = result?;
        let due = Timestamp::new(match due {
            Parsed::At(time) => time,
            Parsed::After(delay) => written.timestamp.get().saturating_add(delay),
        });
        Ok(Created { partition: written.partition, offset: written.offset, due })
    };
    Ok(results.into_iter().zip(due_times).map(created).collect())
}

impl NewSchedule {
    /// The cost of [`Self::into_record`], for [`compute`].
    fn work_bytes(&self) -> usize {
        const BYTES_PER_HEADER: usize = 64;
        (self.headers.len() + 4) * BYTES_PER_HEADER + self.id.as_ref().map_or(0, String::len)
    }

    /// The broker rejects a whole batch for one record, so what can be checked here is.
    fn into_record(self, partitions: usize) -> Result<(NewRecord, Parsed), String> {
        let Self { due, id, target, target_partition, expires_at, key, value, mut headers } = self;
        if let Some((name, _)) =
            headers.iter().find(|header| !is_copied_when_fired(header.0.as_bytes()))
        {
            return Err(format!("the header {name} is reserved for scheduling"));
        }
        let partition = id.as_ref().map(|id| partition_of(id.as_bytes(), partitions));
        let partition = partition.map(|index| PartitionIndex::new(index as i32));
        let (due_header, due, parsed): (_, _, fn(i64) -> Parsed) = match due {
            Due::At(time) => (DELIVER_AT, time, Parsed::At),
            Due::After(delay) => (DELIVER_AFTER, delay, Parsed::After),
        };
        let added = [
            (due_header, Some(due)),
            (SCHEDULE_ID, id),
            (DELIVER_TOPIC, target),
            (DELIVER_PARTITION, target_partition.map(|index| index.to_string())),
            (EXPIRES_AT, expires_at),
        ];
        let added = added.into_iter().filter_map(|(name, text)| Some((name, text?.into_bytes())));
        headers.extend(added.map(|(name, value)| (name.to_owned(), Some(value))));
        let given = headers.iter().map(|(name, value)| (name.as_bytes(), value.as_deref()));
        let due = match ScheduleInstruction::parse(given, value.as_deref(), Timestamp::new(0)) {
            Ok(ScheduleInstruction::Deliver(deliver)) => parsed(deliver.due.get()),
            Ok(_) => return Err("a null value with an id would be a cancellation".to_owned()),
            Err(error) => return Err(error.to_string()),
        };
        Ok((NewRecord { partition, timestamp: None, key, value, headers }, due))
    }
}

#[derive(Clone, Debug)]
pub enum Selector {
    /// The pending record with this id, or else the last one that had it.
    Id(String),
    At(PartitionIndex, Offset),
}

#[derive(Debug)]
pub struct Found {
    pub schedule: Schedule,
    /// Its cancellation was written after its due time, so it may have been too late.
    pub may_have_fired: bool,
    /// Memory reserved for the record; drop it after the record.
    pub memory: BytePermit,
}

pub async fn get(
    session: &Session,
    topic: &str,
    selector: &Selector,
    stopping: &Shutdown,
) -> Result<Found, ApiError> {
    let reader = Reader::open(session, topic, stopping).await?;
    let (entry, _) = find(&reader, selector).await?;
    let (schedule, memory) = reader.schedule(entry).await?;
    Ok(Found { schedule, may_have_fired: false, memory })
}

/// Cancels a pending record. An id that is pending in several partitions is cancelled in all.
pub async fn cancel(
    session: &Session,
    topic: &str,
    selector: &Selector,
    stopping: &Shutdown,
) -> Result<Found, ApiError> {
    open(session, topic, Operation::Write)?;
    let reader = Reader::open(session, topic, stopping).await?;
    let (entry, others) = find(&reader, selector).await?;
    if entry.state != ScheduleState::Pending {
        let message = format!("the schedule is not pending: it is {}", entry.state);
        return Err(ApiError::new(NOT_PENDING, message));
    }
    let records = [&entry].into_iter().chain(&others).map(cancellation).collect();
    let first_due = others.iter().map(|other| other.due).fold(entry.due, Ord::min);
    let (mut schedule, memory) = reader.schedule(entry).await?;
    let results = produce(session, topic, records, Acks::All, None).await?;
    let written = results.into_iter().collect::<Result<Vec<_>, _>>();
    let written = written.map_err(|error| ApiError::clone(&error))?;
    schedule.entry.state = ScheduleState::Cancelled(written[0].offset);
    Ok(Found { schedule, may_have_fired: first_due <= session.clock().wall(), memory })
}

/// Also returns the other pending records with the same id.
async fn find(
    reader: &Reader<'_>,
    selector: &Selector,
) -> Result<(Scheduled, Vec<Scheduled>), ApiError> {
    let mut found = match selector {
        Selector::At(partition, offset) => {
            let selection = ScheduleSelection::At(*offset);
            reader.entries(*partition, selection, &mut ScheduleWindow::default()).await?
        }
        Selector::Id(id) => match with_id(reader, id, ScheduleSelection::Pending).await? {
            pending if !pending.is_empty() => pending,
            _ => with_id(reader, id, ScheduleSelection::Latest).await?,
        },
    };
    let is_pending = |entry: &Scheduled| entry.state == ScheduleState::Pending;
    found.sort_by_key(|entry| (is_pending(entry), entry.offset));
    let entry =
        found.pop().ok_or_else(|| ApiError::new(UNKNOWN_SCHEDULE, "Schedule not found."))?;
    found.retain(is_pending);
    Ok((entry, found))
}

/// Searches all partitions, because a Kafka producer may have chosen any.
async fn with_id(
    reader: &Reader<'_>,
    id: &str,
    selection: ScheduleSelection,
) -> Result<Vec<Scheduled>, ApiError> {
    let mut found = Vec::new();
    for partition in partition_indexes(reader.partitions) {
        if selection == ScheduleSelection::Pending
            && let Some(indexed) = reader.pending_in_index(partition, id).await?
        {
            found.extend(indexed);
            continue;
        }
        let mut window = ScheduleWindow { id: Some(id.into()), ..Default::default() };
        let entries = reader.entries(partition, selection, &mut window).await?;
        found.extend(entries.into_iter().max_by_key(|entry| entry.offset));
    }
    Ok(found)
}

/// Cancels by offset, so that a record that has replaced this one meanwhile stays.
fn cancellation(entry: &Scheduled) -> NewRecord {
    let header = (SCHEDULE_OFFSET.to_owned(), Some(entry.offset.to_string().into_bytes()));
    NewRecord { partition: Some(entry.partition), headers: vec![header], ..NewRecord::default() }
}
