//! The requests and responses of half messages.

use std::time::Duration;

use highwater_gateway_service::compute;
use highwater_gateway_service::error::ApiError;
use highwater_gateway_service::produce::NewRecord;
use highwater_gateway_service::transactions::{Begin, CheckBack, Sent, State, Status, TopicRecord};
use highwater_types::{PartitionIndex, Timestamp};
use serde::{Deserialize, Serialize};
use serde_json::value::RawValue;
use utoipa::ToSchema;

use crate::submitted::{SubmittedFormat, SubmittedHeader, submitted_bytes};

#[derive(Debug, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub(super) struct BeginHalfMessage {
    /// The transactional id, which must be new. By default a random one.
    #[schema(pattern = "^[A-Za-z0-9._:-]{1,255}$")]
    id: Option<String>,
    /// It is rolled back after this time. By default 60000, or the time for all check-backs; at
    /// most `transaction.max.timeout.ms`.
    #[schema(minimum = 1)]
    timeout_ms: Option<u64>,
    /// Where to ask for the outcome if the producer goes silent. It must be on the allow-list.
    check_url: Option<String>,
    /// The silence before each check-back; 30000 by default.
    #[schema(minimum = 100)]
    check_interval_ms: Option<u64>,
    /// It is rolled back after this many check-backs without a decision; 15 by default.
    #[schema(minimum = 1, maximum = 1000)]
    max_checks: Option<u32>,
    #[serde(default)]
    format: SubmittedFormat,
    #[serde(default)]
    records: Vec<HalfMessageRecord>,
}

#[derive(Debug, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub(super) struct SendHalfMessage {
    #[serde(default)]
    format: SubmittedFormat,
    /// A send without records only postpones the check-backs.
    records: Vec<HalfMessageRecord>,
}

#[derive(Debug, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
struct HalfMessageRecord {
    topic: String,
    #[schema(value_type = Value, required = false)]
    key: Option<Box<RawValue>>,
    /// Null for a tombstone.
    #[schema(value_type = Value, required = false)]
    value: Option<Box<RawValue>>,
    /// By default the key decides, as in the Java client.
    partition: Option<i32>,
    /// Milliseconds since the Unix epoch; by default the current time.
    #[schema(minimum = 0)]
    timestamp: Option<i64>,
    #[serde(default)]
    headers: Vec<SubmittedHeader>,
}

#[derive(Debug, Serialize, ToSchema)]
pub(super) struct HalfMessageStatus {
    id: String,
    #[schema(inline)]
    state: State,
    /// While it is open: the number of records that have been sent.
    #[serde(skip_serializing_if = "Option::is_none")]
    records: Option<u64>,
    /// While it is open: the check-backs since the last send.
    #[serde(skip_serializing_if = "Option::is_none")]
    checks: Option<u32>,
    /// While it is open: when it times out, in milliseconds since the Unix epoch.
    #[serde(skip_serializing_if = "Option::is_none")]
    deadline: Option<i64>,
}

#[derive(Debug, Serialize, ToSchema)]
pub(super) struct HalfMessageSent {
    #[serde(flatten)]
    status: HalfMessageStatus,
    /// One for each record of the request, in order.
    offsets: Vec<HalfMessageOffset>,
}

#[derive(Debug, Serialize, ToSchema)]
struct HalfMessageOffset {
    partition: i32,
    offset: i64,
    timestamp: i64,
}

impl BeginHalfMessage {
    pub(super) async fn into_parts(self) -> Result<(Begin, Vec<TopicRecord>), ApiError> {
        let interval = self.check_interval_ms.map(Duration::from_millis);
        let checks_max = self.max_checks;
        if self.check_url.is_none() && (interval.is_some() || checks_max.is_some()) {
            return Err(ApiError::new(422, "check_interval_ms and max_checks need check_url"));
        }
        let check = self.check_url.map(|url| CheckBack { url, interval, checks_max });
        let begin =
            Begin { id: self.id, timeout: self.timeout_ms.map(Duration::from_millis), check };
        let send = SendHalfMessage { format: self.format, records: self.records };
        Ok((begin, send.into_records().await?))
    }
}

impl SendHalfMessage {
    pub(super) async fn into_records(self) -> Result<Vec<TopicRecord>, ApiError> {
        let Self { format, records } = self;
        let bytes = records.iter().map(HalfMessageRecord::bytes).sum();
        let convert = move |(index, record): (usize, HalfMessageRecord)| {
            let converted = record.convert(format);
            converted.map_err(|error| ApiError::new(422, format!("record {index}: {error}")))
        };
        compute(bytes, move || records.into_iter().enumerate().map(convert).collect()).await
    }
}

impl HalfMessageRecord {
    fn bytes(&self) -> usize {
        submitted_bytes(self.key.as_deref(), self.value.as_deref(), &self.headers)
    }

    fn convert(self, format: SubmittedFormat) -> serde_json::Result<TopicRecord> {
        let record = NewRecord {
            partition: self.partition.map(PartitionIndex::new),
            timestamp: self.timestamp.map(Timestamp::new),
            key: format.bytes(self.key)?,
            value: format.bytes(self.value)?,
            headers: format.headers(self.headers)?,
        };
        Ok(TopicRecord { topic: self.topic.into(), record })
    }
}

impl From<Status> for HalfMessageStatus {
    fn from(Status { id, state, progress }: Status) -> Self {
        Self {
            id,
            state,
            records: progress.map(|progress| progress.records),
            checks: progress.map(|progress| progress.checks),
            deadline: progress.map(|progress| progress.deadline.get()),
        }
    }
}

impl From<Sent> for HalfMessageSent {
    fn from(Sent { status, written }: Sent) -> Self {
        let offsets = written.into_iter().map(|record| HalfMessageOffset {
            partition: record.partition.get(),
            offset: record.offset.get(),
            timestamp: record.timestamp.get(),
        });
        Self { status: status.into(), offsets: offsets.collect() }
    }
}
