//! A dead letter, as described by the headers of KIP-1191.

use std::str::FromStr;

use highwater_log::OwnedRecord;
use highwater_types::{Offset, PartitionIndex, TopicId};

const HEADER_PREFIX: &str = "__dlq.errors.";
const REDRIVE_COUNT: &str = "x-redrive-count";

/// Why a group gave up on a record.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Cause {
    /// A member rejected it.
    Rejected,
    /// It reached `share.delivery.count.limit`.
    DeliveryLimit,
}

/// Where a record is in a topic.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Location {
    pub topic: String,
    pub partition: PartitionIndex,
    pub offset: Offset,
}

#[derive(Clone, Debug)]
pub struct Letter {
    pub group: String,
    pub source: Location,
    pub delivery_count: Option<i16>,
    pub cause: Cause,
    /// In the words of the worker.
    pub reason: Option<String>,
    /// The record in the dead-letter topic, without KIP-1191's headers.
    pub record: OwnedRecord,
    /// Kafka and earlier releases do not write it.
    source_topic_id: Option<TopicId>,
    /// The record was copied while its transaction was open or aborted.
    is_uncommitted_copy: bool,
}

impl Letter {
    /// Returns `None` for a record that is no dead letter.
    pub fn parse(mut record: OwnedRecord) -> Option<Self> {
        let source = Location::from_headers(&record, HEADER_PREFIX)?;
        let group = header(&record, HEADER_PREFIX, "group")?;
        let delivery_count = header(&record, HEADER_PREFIX, "delivery.count");
        let message: Option<String> = header(&record, HEADER_PREFIX, "message");
        let is_limit = message.is_some_and(|text| text.contains("delivery count"));
        let cause = if is_limit { Cause::DeliveryLimit } else { Cause::Rejected };
        let reason = header(&record, HEADER_PREFIX, "reason");
        let is_uncommitted_copy = header(&record, HEADER_PREFIX, "uncommitted") == Some(true);
        let source_topic_id = header(&record, HEADER_PREFIX, "topic.id");
        record.headers.retain(|(name, _)| !name.starts_with(HEADER_PREFIX));
        Some(Self {
            group,
            source,
            delivery_count,
            cause,
            reason,
            record,
            source_topic_id,
            is_uncommitted_copy,
        })
    }

    /// False if the record was in another topic of the same name.
    pub fn may_be_from(&self, topic_id: TopicId) -> bool {
        self.source_topic_id.is_none_or(|source| source == topic_id)
    }

    /// True if the key and value must be read from the source topic. An uncommitted copy counts as
    /// a pointer, because only that topic tells how its transaction has ended.
    pub fn is_pointer(&self) -> bool {
        self.is_uncommitted_copy || (self.record.key.is_none() && self.record.value.is_none())
    }

    pub fn memory_bytes(&self) -> usize {
        self.record.memory_bytes() + self.reason.as_ref().map_or(0, String::len)
    }

    /// Raises the header by which a worker can recognize a record that keeps failing.
    pub(super) fn count_redrive(&mut self) {
        let count = header::<u32>(&self.record, "", REDRIVE_COUNT).unwrap_or(0).saturating_add(1);
        let headers = &mut self.record.headers;
        headers.retain(|(name, _)| name != REDRIVE_COUNT);
        headers.push((REDRIVE_COUNT.to_owned(), Some(count.to_string().into_bytes())));
    }
}

/// True for the copy that a redrive has written. It has the headers of the original before its own.
pub fn is_redriven(record: &OwnedRecord) -> bool {
    record.headers.last().is_some_and(|(name, _)| name == REDRIVE_COUNT)
}

impl Location {
    /// Reads the headers `topic`, `partition` and `offset` with this prefix.
    pub fn from_headers(record: &OwnedRecord, prefix: &str) -> Option<Self> {
        Some(Self {
            topic: header(record, prefix, "topic")?,
            partition: PartitionIndex::new(header(record, prefix, "partition")?),
            offset: Offset::new(header(record, prefix, "offset")?),
        })
    }

    pub fn to_json(&self) -> serde_json::Value {
        let partition = self.partition.get();
        let offset = self.offset.get();
        serde_json::json!({"topic": self.topic, "partition": partition, "offset": offset})
    }
}

impl std::fmt::Display for Location {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "{}-{} offset {}", self.topic.escape_debug(), self.partition, self.offset)
    }
}

impl Cause {
    pub(crate) fn from_name(name: &str) -> Option<Self> {
        [Self::Rejected, Self::DeliveryLimit].into_iter().find(|cause| cause.name() == name)
    }

    pub fn name(self) -> &'static str {
        match self {
            Self::Rejected => "rejected",
            Self::DeliveryLimit => "delivery-limit",
        }
    }
}

/// Parses the last header with this name.
fn header<T: FromStr>(record: &OwnedRecord, prefix: &str, name: &str) -> Option<T> {
    let (_, value) =
        record.headers.iter().rfind(|(key, _)| key.strip_prefix(prefix) == Some(name))?;
    str::from_utf8(value.as_ref()?).ok()?.parse().ok()
}
