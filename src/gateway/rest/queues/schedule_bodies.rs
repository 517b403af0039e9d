//! Schedules as JSON.

use std::sync::Arc;

use highwater_gateway_service::compute;
use highwater_gateway_service::error::ApiError;
use highwater_gateway_service::schedules::{Created, Due, NewSchedule, Schedule};
use highwater_log::{OwnedRecord, ScheduleState};
use highwater_types::Timestamp;
use serde::{Deserialize, Serialize};
use serde_json::value::RawValue;
use utoipa::ToSchema;

use crate::shown::{Presenter, ShownRecord};
use crate::submitted::{SubmittedFormat, SubmittedHeader, submitted_bytes};

#[derive(Debug, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub(super) struct CreateSchedules {
    #[serde(default)]
    format: SubmittedFormat,
    #[schema(max_items = 10000)]
    schedules: Vec<SubmittedSchedule>,
}

/// Exactly one of `at` and `after` is required.
#[derive(Debug, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
struct SubmittedSchedule {
    /// The due time, in Unix milliseconds or RFC 3339. A past time fires at once.
    at: Option<MillisOrText>,
    /// The delay, in milliseconds or as an ISO 8601 duration such as `PT15M`.
    after: Option<MillisOrText>,
    /// Replaces the pending record with this id.
    id: Option<String>,
    /// By default the topic's `highwater.delivery.target.topic`.
    target: Option<String>,
    /// By default the key decides, as in the Java client.
    target_partition: Option<i32>,
    /// A time like `at`. A record that could not be fired by then is dropped.
    expires_at: Option<MillisOrText>,
    #[schema(value_type = Value, required = false)]
    key: Option<Box<RawValue>>,
    /// Null for a tombstone, which cannot have an id.
    #[schema(value_type = Value, required = false)]
    value: Option<Box<RawValue>>,
    #[serde(default)]
    headers: Vec<SubmittedHeader>,
}

#[derive(Debug, Deserialize, ToSchema)]
#[serde(untagged, expecting = "a time must be a number of milliseconds or a string")]
enum MillisOrText {
    Millis(u64),
    Text(String),
}

#[derive(Debug, Serialize, ToSchema)]
pub(super) struct CreatedSchedules {
    /// The number of results with an error.
    failed: usize,
    /// In the order of the request.
    results: Vec<CreatedSchedule>,
}

#[derive(Debug, Serialize, ToSchema)]
#[serde(untagged)]
enum CreatedSchedule {
    Written {
        partition: i32,
        offset: i64,
        due_at: i64,
    },
    /// The records of a batch share its error.
    Failed {
        #[schema(value_type = ApiError)]
        #[serde(serialize_with = "shared_error")]
        error: Arc<ApiError>,
    },
}

/// Its partition, offset and timestamp are those in the schedule topic.
#[derive(Debug, Serialize, ToSchema)]
pub(super) struct ShownSchedule {
    id: Option<String>,
    /// Milliseconds since the Unix epoch.
    due_at: i64,
    target: Option<String>,
    /// `uncommitted`, `aborted`, `pending`, `replaced`, `cancelled`, `expired` or `fired`.
    state: &'static str,
    /// The record that has replaced or cancelled it.
    #[serde(skip_serializing_if = "Option::is_none")]
    by_offset: Option<i64>,
    #[serde(skip_serializing_if = "Option::is_none")]
    fired_to: Option<FiredCopy>,
    /// It was already due when this request cancelled it, which may have been too late.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    #[schema(required = false)]
    pub(super) may_have_fired: bool,
    /// The record has just been deleted or is too large, so its content and timestamp are missing.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    #[schema(required = false)]
    unreadable: bool,
    #[serde(flatten)]
    record: ShownRecord,
}

#[derive(Debug, Serialize, ToSchema)]
struct FiredCopy {
    topic: String,
    partition: i32,
    offset: i64,
}

impl CreateSchedules {
    pub(super) async fn into_schedules(self) -> Result<Vec<NewSchedule>, ApiError> {
        let Self { format, schedules } = self;
        let sizes = schedules.iter().map(|schedule| {
            submitted_bytes(schedule.key.as_deref(), schedule.value.as_deref(), &schedule.headers)
        });
        let convert = move |(index, schedule): (usize, SubmittedSchedule)| {
            let converted = schedule.convert(format);
            converted.map_err(|cause| ApiError::new(422, format!("schedule {index}: {cause}")))
        };
        compute(sizes.sum(), move || schedules.into_iter().enumerate().map(convert).collect()).await
    }
}

impl SubmittedSchedule {
    fn convert(self, format: SubmittedFormat) -> serde_json::Result<NewSchedule> {
        let due = match (self.at, self.after) {
            (Some(time), None) => Due::At(time.into()),
            (None, Some(delay)) => Due::After(delay.into()),
            _ => return Err(serde::de::Error::custom("give either at or after")),
        };
        Ok(NewSchedule {
            due,
            id: self.id,
            target: self.target,
            target_partition: self.target_partition,
            expires_at: self.expires_at.map(String::from),
            key: format.bytes(self.key)?,
            value: format.bytes(self.value)?,
            headers: format.headers(self.headers)?,
        })
    }
}

impl From<MillisOrText> for String {
    fn from(time: MillisOrText) -> Self {
        match time {
            MillisOrText::Millis(millis) => millis.to_string(),
            MillisOrText::Text(text) => text,
        }
    }
}

impl CreatedSchedules {
    /// Fails if all records have, so that a caller with one need not look beyond the status.
    pub(super) fn new(results: Vec<Result<Created, Arc<ApiError>>>) -> Result<Self, ApiError> {
        let failed = results.iter().filter(|result| result.is_err()).count();
        if let Some(Err(error)) = results.first()
            && failed == results.len()
        {
            return Err(ApiError::clone(error));
        }
        let results = results.into_iter().map(|result| match result {
            Ok(Created { partition, offset, due }) => CreatedSchedule::Written {
                partition: partition.get(),
                offset: offset.get(),
                due_at: due.get(),
            },
            Err(error) => CreatedSchedule::Failed { error },
        });
        Ok(Self { failed, results: results.collect() })
    }
}

impl ShownSchedule {
    pub(super) fn new(Schedule { entry, record }: Schedule, presenter: &mut Presenter) -> Self {
        let (by_offset, fired_to) = match &entry.state {
            ScheduleState::Replaced(by) | ScheduleState::Cancelled(by) => (Some(by.get()), None),
            ScheduleState::Fired(to, offset) => {
                let topic = to.topic.to_string();
                (
                    None,
                    Some(FiredCopy { topic, partition: to.partition.get(), offset: offset.get() }),
                )
            }
            _ => (None, None),
        };
        let empty = OwnedRecord {
            offset: entry.offset,
            timestamp: Timestamp::NONE,
            key: None,
            value: None,
            headers: Vec::new(),
        };
        let unreadable = record.is_none();
        let record = match &entry.target {
            Some(target) => presenter.show_of(target, entry.partition, record.unwrap_or(empty)),
            None => presenter.show(entry.partition, record.unwrap_or(empty)),
        };
        Self {
            id: entry.id.map(|id| String::from_utf8_lossy(&id).into_owned()),
            due_at: entry.due.get(),
            target: entry.target,
            state: entry.state.name(),
            by_offset,
            fired_to,
            may_have_fired: false,
            unreadable,
            record,
        }
    }
}

fn shared_error<S: serde::Serializer>(error: &Arc<ApiError>, to: S) -> Result<S::Ok, S::Error> {
    ApiError::serialize(error, to)
}
