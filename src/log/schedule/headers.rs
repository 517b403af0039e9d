//! The record headers of schedule topics: those that producers set, and those that a fired record
//! gets. All values are text.

use highwater_config::parse_millis;
use highwater_records::record::Record;
use highwater_types::{Offset, PartitionIndex, Timestamp, TopicName, TopicPartition};
use jiff::{Span, SpanRelativeTo};

pub const DELIVER_AT: &str = "x-deliver-at";
pub const DELIVER_AFTER: &str = "x-deliver-after";
pub const DELIVER_TOPIC: &str = "x-deliver-topic";
pub const DELIVER_PARTITION: &str = "x-deliver-partition";
pub const EXPIRES_AT: &str = "x-expires-at";
pub const SCHEDULE_ID: &str = "x-schedule-id";
pub const SCHEDULE_OFFSET: &str = "x-schedule-offset";

const INSTRUCTIONS: [&str; 7] = [
    DELIVER_AT,
    DELIVER_AFTER,
    DELIVER_TOPIC,
    DELIVER_PARTITION,
    EXPIRES_AT,
    SCHEDULE_ID,
    SCHEDULE_OFFSET,
];

/// The headers that say where a fired record comes from: topic, partition, offset, append time and
/// due time.
pub const PROVENANCE: [&str; 5] = [
    "x-scheduled-topic",
    "x-scheduled-partition",
    "x-scheduled-offset",
    "x-scheduled-created-at",
    "x-scheduled-due-at",
];

/// The most bytes of a header's value that an error quotes.
const QUOTED_BYTES_MAX: usize = 64;

/// What a record of a schedule topic asks for.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Instruction<'a> {
    Deliver(Deliver<'a>),
    /// Cancels the pending record with this id.
    CancelId(&'a [u8]),
    /// Cancels the pending record at this offset.
    CancelOffset(Offset),
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Deliver<'a> {
    pub due: Timestamp,
    pub id: Option<&'a [u8]>,
    /// `None` for the topic's default target.
    pub topic: Option<&'a str>,
    pub partition: Option<PartitionIndex>,
    pub expires: Option<Timestamp>,
}

/// Where a fired record comes from, by its [`PROVENANCE`] headers.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Provenance<'a> {
    pub topic: &'a str,
    pub partition: PartitionIndex,
    pub offset: Offset,
    pub created_at: Timestamp,
}

/// Why a record is not a valid instruction.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum InvalidHeaders {
    #[error("The header {name} must be {expected}, but it is {value}")]
    Value { name: &'static str, expected: &'static str, value: String },
    #[error(
        "A record of a schedule topic needs the header x-deliver-at or x-deliver-after, or x-schedule-id with a null value to cancel"
    )]
    NoDueTime,
    #[error("The headers x-deliver-at and x-deliver-after exclude each other")]
    TwoDueTimes,
    #[error("The header x-schedule-offset cancels a record, so the value must be null")]
    CancelWithValue,
}

impl<'a> Instruction<'a> {
    /// Parses a record that was appended at `appended`. Of repeated headers the last one counts.
    pub fn of(record: &Record<'a>, appended: Timestamp) -> Result<Self, InvalidHeaders> {
        Self::parse(record.headers.iter(), record.value, appended)
    }

    /// The same for a record that is not in a batch.
    pub fn parse(
        given: impl Iterator<Item = (&'a [u8], Option<&'a [u8]>)>,
        value: Option<&[u8]>,
        appended: Timestamp,
    ) -> Result<Self, InvalidHeaders> {
        let mut headers = INSTRUCTIONS.map(|name| Header { name, value: None });
        for (key, value) in given {
            if let Some(header) = headers.iter_mut().find(|header| header.name.as_bytes() == key) {
                header.value = Some(value);
            }
        }
        let [at, after, topic, partition, expires, id, offset] = headers;
        let id = id.bytes("an id of at least one byte", |id| (!id.is_empty()).then_some(id))?;
        match (offset.text("an offset", natural)?, id, value) {
            (Some(_), _, Some(_)) => return Err(InvalidHeaders::CancelWithValue),
            (Some(offset), _, None) => return Ok(Self::CancelOffset(Offset::new(offset))),
            (None, Some(id), None) => return Ok(Self::CancelId(id)),
            (None, _, _) => {}
        }
        const TIME: &str = "Unix milliseconds or an RFC 3339 time";
        let after = after
            .text("milliseconds, a time such as 10s, or an ISO 8601 duration", parse_duration_ms)?;
        let due = match (at.text(TIME, parse_time)?, after) {
            (Some(at), None) => at,
            (None, Some(after_ms)) => Timestamp::new(appended.get().saturating_add(after_ms)),
            (None, None) => return Err(InvalidHeaders::NoDueTime),
            (Some(_), Some(_)) => return Err(InvalidHeaders::TwoDueTimes),
        };
        let index = |text| i32::try_from(natural(text)?).ok().map(PartitionIndex::new);
        Ok(Self::Deliver(Deliver {
            due,
            id,
            topic: topic.text("a topic name", |name| is_topic_name(name).then_some(name))?,
            partition: partition.text("a partition number", index)?,
            expires: expires.text(TIME, parse_time)?,
        }))
    }
}

impl<'a> Provenance<'a> {
    pub fn of(record: &Record<'a>) -> Option<Self> {
        let text = |name: &str| {
            let (_, value) = record.headers.iter().find(|(key, _)| *key == name.as_bytes())?;
            str::from_utf8(value?).ok()
        };
        let [topic, partition, offset, created_at, _] = PROVENANCE;
        Some(Self {
            topic: text(topic)?,
            partition: PartitionIndex::new(text(partition)?.parse().ok()?),
            offset: Offset::new(text(offset)?.parse().ok()?),
            created_at: Timestamp::new(text(created_at)?.parse().ok()?),
        })
    }

    pub fn source(&self) -> Option<TopicPartition> {
        Some(TopicPartition { topic: TopicName::new(self.topic).ok()?, partition: self.partition })
    }
}

/// True for the headers that are copied to the target: all that are not ours.
pub fn is_copied(key: &[u8]) -> bool {
    !INSTRUCTIONS.iter().chain(&PROVENANCE).any(|name| name.as_bytes() == key)
}

/// An upper bound for the encoded size of a record.
pub fn record_bytes(record: &Record<'_>) -> usize {
    const RECORD_OVERHEAD: usize = 36;
    const HEADER_OVERHEAD: usize = 10;
    let len = |field: Option<&[u8]>| field.map_or(0, <[u8]>::len);
    let headers =
        record.headers.iter().map(|(key, value)| key.len() + len(value) + HEADER_OVERHEAD);
    RECORD_OVERHEAD + len(record.key) + len(record.value) + headers.sum::<usize>()
}

/// An upper bound for the encoded size of the [`PROVENANCE`] headers.
pub fn provenance_bytes(schedule_topic: &str) -> usize {
    const DIGITS_AND_LENGTHS: usize = 22;
    schedule_topic.len()
        + PROVENANCE.iter().map(|name| name.len() + DIGITS_AND_LENGTHS).sum::<usize>()
}

#[derive(Clone, Copy)]
struct Header<'a> {
    name: &'static str,
    /// `None` if the header is absent, and `Some(None)` if it is null.
    value: Option<Option<&'a [u8]>>,
}

impl<'a> Header<'a> {
    fn bytes<T>(
        self,
        expected: &'static str,
        parse: impl FnOnce(&'a [u8]) -> Option<T>,
    ) -> Result<Option<T>, InvalidHeaders> {
        let Some(value) = self.value else { return Ok(None) };
        value.and_then(parse).map(Some).ok_or_else(|| {
            let quote = |value: &[u8]| {
                format!("'{}'", value[..value.len().min(QUOTED_BYTES_MAX)].escape_ascii())
            };
            let value = value.map_or_else(|| "null".to_owned(), quote);
            InvalidHeaders::Value { name: self.name, expected, value }
        })
    }

    fn text<T>(
        self,
        expected: &'static str,
        parse: impl FnOnce(&'a str) -> Option<T>,
    ) -> Result<Option<T>, InvalidHeaders> {
        self.bytes(expected, |bytes| parse(str::from_utf8(bytes).ok()?))
    }
}

/// Digits only, without a sign.
fn natural(text: &str) -> Option<i64> {
    text.bytes().all(|byte| byte.is_ascii_digit()).then(|| text.parse().ok())?
}

fn parse_time(text: &str) -> Option<Timestamp> {
    let rfc_3339 = || millis_rounded_up(text.parse::<jiff::Timestamp>().ok()?.as_nanosecond());
    natural(text).or_else(rfc_3339).map(Timestamp::new)
}

/// Months and years have no fixed length, so `jiff` rejects them.
fn parse_duration_ms(text: &str) -> Option<i64> {
    if text.starts_with(|first: char| first.is_ascii_digit()) {
        return parse_millis(text).ok();
    }
    let span: Span = text.starts_with(['P', 'p']).then(|| text.parse().ok())??;
    millis_rounded_up(span.to_duration(SpanRelativeTo::days_are_24_hours()).ok()?.as_nanos())
}

fn millis_rounded_up(nanos: i128) -> Option<i64> {
    i64::try_from(u128::try_from(nanos).ok()?.div_ceil(1_000_000)).ok()
}

/// The characters and the length of a topic name, checked without allocating.
fn is_topic_name(name: &str) -> bool {
    let is_legal = |byte: u8| byte.is_ascii_alphanumeric() || b"._-".contains(&byte);
    (1..=TopicName::LENGTH_MAX).contains(&name.len()) && name.bytes().all(is_legal)
}
