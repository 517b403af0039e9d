//! A record in a request, and the encoding of its key and value.

use highwater_gateway_registry::Encoder;
use highwater_gateway_schema::Format;
use highwater_gateway_service::error::ApiError;
use highwater_gateway_service::http::quoted;
use highwater_gateway_service::produce::NewRecord;
use highwater_types::{PartitionIndex, Timestamp};
use serde::{Deserialize, Serialize};
use serde_json::value::RawValue;
use utoipa::ToSchema;

use crate::json_text::compacted;
use crate::records::Base64;

// A misspelled `value` must not write a tombstone.
#[derive(Debug, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub(super) struct RecordToProduce {
    /// By default the key decides, as in the Java client.
    #[serde(default, deserialize_with = "quoted::optional_integer")]
    pub(super) partition_id: Option<i32>,
    pub(super) headers: Option<Vec<ProduceRequestHeader>>,
    pub(super) key: Option<ProduceRequestData>,
    pub(super) value: Option<ProduceRequestData>,
    /// By default the current time.
    #[schema(format = DateTime)]
    pub(super) timestamp: Option<String>,
}

#[derive(Debug, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub(super) struct ProduceRequestHeader {
    name: String,
    value: Option<Base64>,
}

/// A key or value. Without `type`, it is encoded with a registered schema: by default the latest of
/// the subject `TOPIC-key` or `TOPIC-value`.
#[derive(Debug, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub(super) struct ProduceRequestData {
    pub(super) r#type: Option<EmbeddedFormat>,
    pub(super) subject: Option<String>,
    pub(super) subject_name_strategy: Option<SubjectNameStrategy>,
    #[serde(default, deserialize_with = "quoted::optional_integer")]
    pub(super) schema_id: Option<i32>,
    #[serde(default, deserialize_with = "quoted::optional_integer")]
    pub(super) schema_version: Option<i32>,
    /// A schema of the given `type`, which is registered if it is new.
    pub(super) schema: Option<String>,
    /// Null for no key, or for a tombstone.
    #[schema(value_type = Option<serde_json::Value>)]
    data: Option<Box<RawValue>>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, Deserialize, Serialize, ToSchema)]
#[serde(rename_all = "UPPERCASE")]
#[schema(as = v3::EmbeddedFormat)]
pub(super) enum EmbeddedFormat {
    Binary,
    Json,
    String,
    Avro,
    JsonSchema,
    Protobuf,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, Deserialize, ToSchema)]
#[serde(rename_all = "SCREAMING_SNAKE_CASE")]
#[expect(clippy::enum_variant_names, reason = "Confluent's names")]
pub(super) enum SubjectNameStrategy {
    TopicName,
    RecordName,
    TopicRecordName,
}

/// How a key or value was encoded.
#[derive(Debug, Serialize, ToSchema)]
pub(super) struct ProduceResponseData {
    r#type: EmbeddedFormat,
    /// In bytes.
    size: usize,
    #[serde(skip_serializing_if = "Option::is_none")]
    subject: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    schema_id: Option<i32>,
    #[serde(skip_serializing_if = "Option::is_none")]
    schema_version: Option<i32>,
}

#[derive(Clone)]
pub(super) enum Encoding {
    Binary,
    Json,
    String,
    Schema(Encoder),
}

/// A record whose schemas have been found.
pub(super) struct ResolvedRecord {
    pub(super) record: RecordToProduce,
    /// Of the key and of the value, if the record has them.
    pub(super) encodings: [Option<Encoding>; 2],
}

/// Of the key and of the value.
pub(super) type Descriptions = [Option<ProduceResponseData>; 2];

impl ProduceRequestHeader {
    pub(super) fn parts(&self) -> (&str, Option<&[u8]>) {
        (&self.name, self.value.as_ref().map(|value| &*value.0))
    }
}

impl RecordToProduce {
    /// The size of the text of the key and the value.
    pub(super) fn data_bytes(&self) -> usize {
        let parts = self.key.iter().chain(&self.value);
        parts.filter_map(|part| part.data.as_ref()).map(|data| data.get().len()).sum()
    }
}

impl ResolvedRecord {
    pub(super) fn encode(self) -> Result<(NewRecord, Descriptions), ApiError> {
        let RecordToProduce { partition_id, headers, key, value, timestamp } = self.record;
        let [key_encoding, value_encoding] = self.encodings;
        let (key, key_description) = encode("key", key.zip(key_encoding))?;
        let (value, value_description) = encode("value", value.zip(value_encoding))?;
        let headers = headers.into_iter().flatten();
        let headers = headers.map(|header| (header.name, header.value.map(|value| value.0)));
        let record = NewRecord {
            partition: partition_id.map(PartitionIndex::new),
            timestamp: timestamp.as_deref().map(parse_timestamp).transpose()?,
            key,
            value,
            headers: headers.collect(),
        };
        Ok((record, [key_description, value_description]))
    }
}

fn encode(
    name: &str,
    part: Option<(ProduceRequestData, Encoding)>,
) -> Result<(Option<Vec<u8>>, Option<ProduceResponseData>), ApiError> {
    let Some((part, encoding)) = part else { return Ok((None, None)) };
    let bytes = part.data.map(|data| encoding.encode(data.get())).transpose();
    let bytes =
        bytes.map_err(|cause| ApiError::new(400, format_args!("invalid {name}: {cause}")))?;
    let description = encoding.describe(bytes.as_ref().map_or(0, Vec::len));
    Ok((bytes, Some(description)))
}

impl Encoding {
    fn encode(&self, json: &str) -> Result<Vec<u8>, String> {
        match self {
            Self::Binary => serde_json::from_str(json)
                .map(|Base64(bytes)| bytes)
                .map_err(|_| "data is not a base64 string".to_owned()),
            Self::Json => compacted(json).map_err(|error| error.to_string()),
            Self::String => serde_json::from_str(json)
                .map(String::into_bytes)
                .map_err(|_| "data is not a string".to_owned()),
            Self::Schema(encoder) => encoder.encode(json).map_err(|error| error.message),
        }
    }

    fn describe(self, size: usize) -> ProduceResponseData {
        let (r#type, schema) = match self {
            Self::Binary => (EmbeddedFormat::Binary, None),
            Self::Json => (EmbeddedFormat::Json, None),
            Self::String => (EmbeddedFormat::String, None),
            Self::Schema(encoder) => match encoder.format {
                Format::Avro => (EmbeddedFormat::Avro, Some(encoder)),
                Format::Json => (EmbeddedFormat::JsonSchema, Some(encoder)),
                Format::Protobuf => (EmbeddedFormat::Protobuf, Some(encoder)),
            },
        };
        ProduceResponseData {
            r#type,
            size,
            schema_id: schema.as_ref().map(|schema| schema.id),
            schema_version: schema.as_ref().map(|schema| schema.version),
            subject: schema.map(|schema| schema.subject),
        }
    }
}

fn parse_timestamp(text: &str) -> Result<Timestamp, ApiError> {
    match text.parse().map(jiff::Timestamp::as_millisecond) {
        Ok(millis @ 0..) => Ok(Timestamp::new(millis)),
        _ => Err(ApiError::new(400, "timestamp must be in RFC 3339 format, and not before 1970")),
    }
}
