//! A dead letter, as described by the headers of KIP-1191, and the filters that select it.

use std::str::FromStr;

use highwater_log::OwnedRecord;
use highwater_types::{Offset, PartitionIndex, TopicId, spaced_json};
use serde_json::{Value, json};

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
    fn from_name(name: &str) -> Option<Self> {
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

/// A dead letter must meet all conditions.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Filter {
    pub topic: Option<String>,
    pub cause: Option<Cause>,
    pub key: Option<String>,
    /// A part of the value.
    pub contains: Option<String>,
    /// `NAME` or `NAME=VALUE`.
    pub header: Option<String>,
    /// A part of the reason, of the value, or of the value's JSON as the console spaces it.
    /// `contains` cannot mean this, because stored positions would then cover further dead letters.
    pub text: Option<String>,
    /// One place in the dead-letter topic.
    pub at: Option<(PartitionIndex, Offset)>,
}

impl Filter {
    /// True if a pointer must be resolved before [`Filter::matches`] can decide on it.
    pub(super) fn reads_content(&self) -> bool {
        [&self.key, &self.contains, &self.header, &self.text].into_iter().any(Option::is_some)
    }

    /// Checks the conditions that do not depend on the record's content.
    pub fn may_match(&self, partition: PartitionIndex, letter: &Letter) -> bool {
        self.topic.as_ref().is_none_or(|topic| *topic == letter.source.topic)
            && self.cause.is_none_or(|cause| cause == letter.cause)
            && self.at.is_none_or(|at| at == (partition, letter.record.offset))
    }

    /// `partition` is that of the dead-letter topic.
    pub fn matches(&self, partition: PartitionIndex, letter: &Letter) -> bool {
        let record = &letter.record;
        let value = record.value.as_deref().unwrap_or_default();
        self.may_match(partition, letter)
            && self.key.as_ref().is_none_or(|key| record.key.as_deref() == Some(key.as_bytes()))
            && self.contains.as_ref().is_none_or(|text| contains(value, text))
            && self.text.as_ref().is_none_or(|text| shows(letter, text))
            && self.header.as_ref().is_none_or(|wanted| has_header(record, wanted))
    }

    /// The stored form, in the id of a redrive's consumer group. Empty without conditions.
    pub(super) fn encode(&self) -> String {
        let Self { topic, cause, key, contains, header, text, at } = self;
        let at = at.map(|(partition, offset)| format!("{partition}:{offset}"));
        let cause = cause.map(Cause::name);
        let mut all = json!({"at": at, "cause": cause, "contains": contains, "header": header, "key": key, "text": text, "topic": topic});
        let conditions = all.as_object_mut().expect("an object");
        conditions.retain(|_, value| !value.is_null());
        if conditions.is_empty() { String::new() } else { all.to_string() }
    }

    /// Returns `None` for a text that [`Filter::encode`] does not produce.
    pub(super) fn decode(text: &str) -> Option<Self> {
        let all = serde_json::from_str(text).unwrap_or(Value::Null);
        let get = |name: &str| all[name].as_str().map(str::to_owned);
        let filter = Self {
            topic: get("topic"),
            cause: get("cause").and_then(|name| Cause::from_name(&name)),
            key: get("key"),
            contains: get("contains"),
            header: get("header"),
            text: get("text"),
            at: get("at").and_then(|text| {
                let (partition, offset) = text.split_once(':')?;
                let partition = PartitionIndex::new(partition.parse().ok()?);
                Some((partition, Offset::new(offset.parse().ok()?)))
            }),
        };
        (filter.encode() == text).then_some(filter)
    }
}

fn shows(letter: &Letter, text: &str) -> bool {
    let value = letter.record.value.as_deref().unwrap_or_default();
    letter.reason.as_ref().is_some_and(|reason| reason.contains(text))
        || contains(value, text)
        || spaced_json(value).is_some_and(|json| contains(&json, text))
}

fn contains(bytes: &[u8], text: &str) -> bool {
    text.is_empty() || bytes.windows(text.len()).any(|part| part == text.as_bytes())
}

/// `wanted` is `name` or `name=value`.
pub fn has_header(record: &OwnedRecord, wanted: &str) -> bool {
    record.headers.iter().any(|(name, value)| match wanted.split_once('=') {
        Some((key, text)) => name == key && value.as_deref() == Some(text.as_bytes()),
        None => name == wanted,
    })
}

#[cfg(test)]
mod tests {
    use proptest::option;
    use proptest::prelude::*;

    use super::*;

    #[test]
    fn the_stored_form_stays_as_released() {
        let filter = Filter { cause: Some(Cause::DeliveryLimit), ..Filter::default() };
        let filter = Filter { header: Some("tenant=acme".to_owned()), ..filter };
        let stored = r#"{"cause":"delivery-limit","header":"tenant=acme"}"#;
        assert_eq!(Filter::decode(stored), Some(filter));
        let at = Some((PartitionIndex::new(2), Offset::new(17)));
        assert_eq!(Filter::decode(r#"{"at":"2:17"}"#), Some(Filter { at, ..Filter::default() }));
        let text = Some("timeout".to_owned());
        let by_text = Filter { text, ..Filter::default() };
        assert_eq!(Filter::decode(r#"{"text":"timeout"}"#), Some(by_text));
        assert_eq!(Filter::decode(""), Some(Filter::default()));
        for other in ["-eu", "{}", "[1]", r#"{"newer":"condition"}"#] {
            assert_eq!(Filter::decode(other), None, "{other}");
        }
    }

    proptest! {
        #[test]
        fn any_filter_is_read_back(key in option::of(".*"), header in option::of(".*")) {
            let filter = Filter { key, header, ..Filter::default() };
            prop_assert_eq!(Filter::decode(&filter.encode()), Some(filter));
        }
    }
}
