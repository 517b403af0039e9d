//! Produces records with the headers that schedule them.

use std::sync::Arc;

use highwater_broker::Acks;
use highwater_broker::session::Session;
use highwater_log::{
    DELIVER_AFTER, DELIVER_AT, DELIVER_PARTITION, DELIVER_TOPIC, EXPIRES_AT, OwnedHeader,
    SCHEDULE_ID, ScheduleInstruction, is_copied_when_fired, partition_of,
};
use highwater_security::acl::Operation;
use highwater_types::{Offset, PartitionIndex, Timestamp};

use crate::compute;
use crate::error::ApiError;
use crate::produce::{NewRecord, RecordResult, produce};

/// The most records of one request.
const SCHEDULES_MAX: usize = 10_000;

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
    let (partitions, _) = super::open(session, topic, Operation::Write)?;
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
