//! A dead letter, as described by the headers of KIP-1191.

use std::str::FromStr;

use clap::ValueEnum;

use crate::cli::record::Record;
use crate::types::{Offset, PartitionIndex};

const HEADER_PREFIX: &str = "__dlq.errors.";

/// Why a group gave up on a record.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub(in crate::cli) enum Cause {
    /// A member rejected it
    Rejected,
    /// It reached share.delivery.count.limit
    DeliveryLimit,
}

/// Where a record is in a topic.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(in crate::cli) struct Location {
    pub topic: String,
    pub partition: PartitionIndex,
    pub offset: Offset,
}

#[derive(Clone, Debug)]
pub(in crate::cli) struct Letter {
    pub group: String,
    pub source: Location,
    pub delivery_count: Option<i16>,
    pub cause: Cause,
    /// The record in the dead-letter topic, without KIP-1191's headers.
    pub record: Record,
}

impl Letter {
    /// Returns `None` for a record that is no dead letter.
    pub fn parse(mut record: Record) -> Option<Self> {
        let source = Location::from_headers(&record, HEADER_PREFIX)?;
        let group = header(&record, HEADER_PREFIX, "group")?;
        let delivery_count = header(&record, HEADER_PREFIX, "delivery.count");
        let message: Option<String> = header(&record, HEADER_PREFIX, "message");
        let is_limit = message.is_some_and(|text| text.contains("delivery count"));
        let cause = if is_limit { Cause::DeliveryLimit } else { Cause::Rejected };
        record.headers.retain(|(name, _)| !name.starts_with(HEADER_PREFIX));
        Some(Self { group, source, delivery_count, cause, record })
    }

    /// True if the key and value must be read from the source topic.
    pub(super) fn is_pointer(&self) -> bool {
        self.record.key.is_none() && self.record.value.is_none()
    }
}

impl Location {
    /// Reads the headers `topic`, `partition` and `offset` with this prefix.
    pub fn from_headers(record: &Record, prefix: &str) -> Option<Self> {
        Some(Self {
            topic: header(record, prefix, "topic")?,
            partition: PartitionIndex::new(header(record, prefix, "partition")?),
            offset: Offset::new(header(record, prefix, "offset")?),
        })
    }

    pub fn to_json(&self) -> serde_json::Value {
        let (partition, offset) = (self.partition.get(), self.offset.get());
        serde_json::json!({"topic": self.topic, "partition": partition, "offset": offset})
    }
}

impl std::fmt::Display for Location {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "{}-{} offset {}", self.topic.escape_debug(), self.partition, self.offset)
    }
}

impl Cause {
    pub fn name(self) -> &'static str {
        match self {
            Self::Rejected => "rejected",
            Self::DeliveryLimit => "delivery-limit",
        }
    }
}

/// Parses the last header with this name.
pub(super) fn header<T: FromStr>(record: &Record, prefix: &str, name: &str) -> Option<T> {
    let (_, value) =
        record.headers.iter().rfind(|(key, _)| key.strip_prefix(prefix) == Some(name))?;
    str::from_utf8(value.as_ref()?).ok()?.parse().ok()
}
