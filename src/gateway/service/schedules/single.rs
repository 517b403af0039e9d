//! Finds and cancels one record of a schedule topic.

use highwater_broker::Acks;
use highwater_broker::session::Session;
use highwater_env::{BytePermit, Shutdown};
use highwater_log::{SCHEDULE_OFFSET, ScheduleSelection, ScheduleState, ScheduleWindow, Scheduled};
use highwater_security::acl::Operation;
use highwater_types::{Offset, PartitionIndex};

use super::Schedule;
use super::history::Reader;
use crate::error::ApiError;
use crate::partition_indexes;
use crate::produce::{NewRecord, produce};

const UNKNOWN_SCHEDULE: u32 = 40420;
const NOT_PENDING: u32 = 40920;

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
    super::open(session, topic, Operation::Write)?;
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
