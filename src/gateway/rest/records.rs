//! Records as JSON in Confluent's binary format, with Strimzi's headers and timestamp.

use std::fmt;
use std::sync::Arc;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD_PAD_INDIFFERENT as BASE64;
use highwater_gateway_schema::payload::embed;
use highwater_log::{OwnedHeader, OwnedRecord};
use highwater_types::{Offset, PartitionIndex};
use serde::{Deserialize, Deserializer, Serialize, Serializer, de};
use serde_json::value::RawValue;
use utoipa::ToSchema;

pub(super) const V2: &str = "application/vnd.kafka.v2+json";
pub(super) const BINARY_V2: &str = "application/vnd.kafka.binary.v2+json";
pub(super) const JSON_V2: &str = "application/vnd.kafka.json.v2+json";

/// Bytes in base64.
#[derive(Debug, ToSchema)]
#[schema(value_type = String, format = Byte)]
pub(super) struct Base64(pub(super) Vec<u8>);

/// A record header.
#[derive(Debug, Deserialize, Serialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub(super) struct RecordHeader {
    key: String,
    value: Option<Base64>,
}

/// A record that was read.
#[derive(Debug, Serialize, ToSchema)]
pub(super) struct ConsumedRecord {
    #[schema(value_type = String)]
    #[serde(serialize_with = "as_text")]
    topic: Arc<str>,
    #[schema(value_type = Option<Base64>)]
    key: Option<Embedded>,
    #[schema(value_type = Option<Base64>)]
    value: Option<Embedded>,
    partition: i32,
    offset: i64,
    /// Milliseconds since the Unix epoch.
    timestamp: i64,
    #[serde(skip_serializing_if = "Vec::is_empty")]
    #[schema(required = false)]
    headers: Vec<RecordHeader>,
}

#[derive(Debug, Serialize)]
#[serde(untagged)]
enum Embedded {
    Binary(Base64),
    Json(Box<RawValue>),
}

impl ConsumedRecord {
    pub(super) fn new(topic: &Arc<str>, partition: PartitionIndex, record: OwnedRecord) -> Self {
        Self {
            topic: Arc::clone(topic),
            key: record.key.map(|bytes| Embedded::Binary(Base64(bytes))),
            value: record.value.map(|bytes| Embedded::Binary(Base64(bytes))),
            partition: partition.get(),
            offset: record.offset.get(),
            timestamp: record.timestamp.get(),
            headers: record.headers.into_iter().map(Into::into).collect(),
        }
    }

    /// Fails with the record's offset if its key or value is not JSON.
    pub(super) fn into_json(self) -> Result<Self, Offset> {
        let convert = |part| match part {
            Some(Embedded::Binary(Base64(bytes))) => {
                let json = str::from_utf8(&bytes).ok().and_then(embed);
                json.map(|json| Some(Embedded::Json(json))).ok_or(Offset::new(self.offset))
            }
            other => Ok(other),
        };
        Ok(Self { key: convert(self.key)?, value: convert(self.value)?, ..self })
    }

    /// The approximate size of `record` as JSON.
    pub(super) fn json_bytes(topic: &str, record: &OwnedRecord) -> usize {
        topic.len() + record.memory_bytes() / 3 * 4
    }
}

impl From<OwnedHeader> for RecordHeader {
    fn from((key, value): OwnedHeader) -> Self {
        Self { key, value: value.map(Base64) }
    }
}

impl From<RecordHeader> for OwnedHeader {
    fn from(header: RecordHeader) -> Self {
        (header.key, header.value.map(|value| value.0))
    }
}

fn as_text<S: Serializer>(text: &Arc<str>, serializer: S) -> Result<S::Ok, S::Error> {
    serializer.serialize_str(text)
}

impl Serialize for Base64 {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.serialize_str(&BASE64.encode(&self.0))
    }
}

impl<'de> Deserialize<'de> for Base64 {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        deserializer.deserialize_str(Base64Visitor)
    }
}

struct Base64Visitor;

impl de::Visitor<'_> for Base64Visitor {
    type Value = Base64;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("a base64 string")
    }

    fn visit_str<E: de::Error>(self, text: &str) -> Result<Base64, E> {
        let decoded = BASE64.decode(text);
        decoded.map(Base64).map_err(|error| E::custom(format_args!("invalid base64: {error}")))
    }
}
