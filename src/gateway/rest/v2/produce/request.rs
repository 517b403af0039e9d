//! Parses the body of a produce request. Keys and values are borrowed from the body, and decoded
//! straight into the buffer of a [`RecordList`].

use std::borrow::Cow;
use std::ops::Range;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD_PAD_INDIFFERENT as BASE64;
use highwater_gateway_service::error::ApiError;
use highwater_gateway_service::http::extract::invalid_body;
use highwater_gateway_service::http::quoted;
use highwater_gateway_service::produce::{OVERHEAD_BYTES_MAX, RecordRef, Records};
use highwater_log::{HeaderField, OwnedHeader};
use highwater_types::{PartitionIndex, Timestamp};
use serde::Deserialize;
use serde_json::value::RawValue;
use utoipa::ToSchema;

use crate::json_text::append_compacted;
use crate::records::RecordHeader;
use crate::v2::EmbeddedFormat;

#[derive(Debug, Deserialize, ToSchema)]
pub(super) struct ProduceRequest<P> {
    #[schema(inline, min_items = 1)]
    records: Vec<ProduceRecord<P>>,
    /// In a schema format: the schema of the keys, which is registered under `{topic}-key`.
    key_schema: Option<String>,
    /// Instead of `key_schema`: the id of a registered schema.
    #[serde(default, deserialize_with = "quoted::optional_integer")]
    key_schema_id: Option<i32>,
    /// In a schema format: the schema of the values, which is registered under `{topic}-value`.
    value_schema: Option<String>,
    /// Instead of `value_schema`: the id of a registered schema.
    #[serde(default, deserialize_with = "quoted::optional_integer")]
    value_schema_id: Option<i32>,
}

// A misspelled `value` must not write a tombstone.
#[derive(Debug, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
struct ProduceRecord<P> {
    key: Option<P>,
    /// Null for a tombstone.
    value: Option<P>,
    /// By default the key decides, as in the Java client.
    #[serde(default, deserialize_with = "quoted::optional_integer")]
    partition: Option<i32>,
    /// Milliseconds since the Unix epoch; by default the current time.
    #[schema(minimum = 0)]
    #[serde(default, deserialize_with = "quoted::optional_integer")]
    timestamp: Option<i64>,
    headers: Option<Vec<RecordHeader>>,
}

/// Any JSON value.
#[derive(Debug, ToSchema)]
#[schema(value_type = Value)]
pub(super) struct AnyJson(());

/// A parsed request. In a schema format, its keys and values are still JSON.
#[derive(Debug)]
pub(super) struct Parsed {
    pub(super) records: RecordList,
    pub(super) key_schema: Option<GivenSchema>,
    pub(super) value_schema: Option<GivenSchema>,
}

#[derive(Debug)]
pub(super) enum GivenSchema {
    Id(i32),
    Text(String),
}

/// A key or a value as it is in the body.
trait Payload<'a>: Deserialize<'a> {
    fn append_to(self, buffer: &mut Vec<u8>) -> Result<(), ApiError>;
}

#[derive(Deserialize)]
#[serde(transparent)]
struct Base64Text<'a>(#[serde(borrow)] Cow<'a, str>);

#[derive(Deserialize)]
#[serde(transparent)]
struct PlainText<'a>(#[serde(borrow)] Cow<'a, str>);

/// `partition` is the one in the path.
pub(super) fn parse(
    body: &[u8],
    format: EmbeddedFormat,
    partition: Option<i32>,
) -> Result<Parsed, ApiError> {
    // One check of the whole body is faster than one for each string.
    let body = str::from_utf8(body)
        .map_err(|error| ApiError::new(400, format_args!("invalid request body: {error}")))?;
    let parsed = match format {
        EmbeddedFormat::Binary => parse_as::<Base64Text<'_>>(body, partition)?,
        EmbeddedFormat::Text => parse_as::<PlainText<'_>>(body, partition)?,
        EmbeddedFormat::Json => parse_as::<&RawValue>(body, partition)?,
        EmbeddedFormat::Schema(_) => return parse_as::<&RawValue>(body, partition),
    };
    if parsed.key_schema.is_some() || parsed.value_schema.is_some() {
        let message = "a schema needs the Content-Type of avro, jsonschema or protobuf";
        return Err(ApiError::new(422, message));
    }
    Ok(parsed)
}

fn parse_as<'a, P: Payload<'a>>(body: &'a str, partition: Option<i32>) -> Result<Parsed, ApiError> {
    let request: ProduceRequest<P> = serde_json::from_str(body).map_err(invalid_body)?;
    if request.records.is_empty() {
        return Err(ApiError::new(422, "records must not be empty"));
    }
    let mut records = RecordList::with_capacity(request.records.len(), body.len());
    for (index, record) in request.records.into_iter().enumerate() {
        record.append_to(&mut records, partition).map_err(|error| in_record(index, &error))?;
    }
    let key_schema = given_schema("key", request.key_schema_id, request.key_schema)?;
    let value_schema = given_schema("value", request.value_schema_id, request.value_schema)?;
    Ok(Parsed { records, key_schema, value_schema })
}

fn given_schema(
    part: &str,
    id: Option<i32>,
    text: Option<String>,
) -> Result<Option<GivenSchema>, ApiError> {
    match (id, text) {
        (Some(_), Some(_)) => {
            Err(ApiError::new(422, format!("give only one of {part}_schema and {part}_schema_id")))
        }
        (Some(id), None) => Ok(Some(GivenSchema::Id(id))),
        (None, text) => Ok(text.map(GivenSchema::Text)),
    }
}

pub(super) fn in_record(index: usize, error: &ApiError) -> ApiError {
    ApiError::new(error.error_code, format_args!("record {index}: {error}"))
}

impl<'a, P: Payload<'a>> ProduceRecord<P> {
    fn append_to(self, records: &mut RecordList, partition: Option<i32>) -> Result<(), ApiError> {
        if self.partition.zip(partition).is_some_and(|(own, of_path)| own != of_path) {
            return Err(ApiError::new(422, "its partition differs from that in the path"));
        }
        let mut store = |payload: P| records.store(|buffer| payload.append_to(buffer));
        let key = self.key.map(&mut store).transpose()?;
        let value = self.value.map(&mut store).transpose()?;
        let headers = self.headers.map(|headers| headers.into_iter().map(Into::into).collect());
        records.entries.push(Entry {
            partition: self.partition.or(partition).map(PartitionIndex::new),
            timestamp: self.timestamp.map(Timestamp::new),
            key,
            value,
            headers: headers.unwrap_or_default(),
        });
        Ok(())
    }
}

impl<'a> Payload<'a> for Base64Text<'a> {
    fn append_to(self, buffer: &mut Vec<u8>) -> Result<(), ApiError> {
        let decoded = BASE64.decode_vec(self.0.as_bytes(), buffer);
        decoded.map_err(|error| ApiError::new(422, format_args!("invalid base64: {error}")))
    }
}

impl<'a> Payload<'a> for PlainText<'a> {
    fn append_to(self, buffer: &mut Vec<u8>) -> Result<(), ApiError> {
        buffer.extend_from_slice(self.0.as_bytes());
        Ok(())
    }
}

impl<'a> Payload<'a> for &'a RawValue {
    fn append_to(self, buffer: &mut Vec<u8>) -> Result<(), ApiError> {
        append_compacted(self.get(), buffer).map_err(|error| ApiError::new(400, error))
    }
}

/// The records of a request with all keys and values in one buffer, so that a record without
/// headers needs no allocation.
#[derive(Debug)]
pub(super) struct RecordList {
    pub(super) entries: Vec<Entry>,
    pub(super) buffer: Vec<u8>,
}

/// A record whose key and value are ranges of the buffer.
#[derive(Debug)]
pub(super) struct Entry {
    pub(super) partition: Option<PartitionIndex>,
    pub(super) timestamp: Option<Timestamp>,
    pub(super) key: Option<Range<usize>>,
    pub(super) value: Option<Range<usize>>,
    pub(super) headers: Vec<OwnedHeader>,
}

impl RecordList {
    pub(super) fn with_capacity(records: usize, bytes: usize) -> Self {
        Self { entries: Vec::with_capacity(records), buffer: Vec::with_capacity(bytes) }
    }

    /// Returns the range that `append` adds to the buffer.
    pub(super) fn store(
        &mut self,
        append: impl FnOnce(&mut Vec<u8>) -> Result<(), ApiError>,
    ) -> Result<Range<usize>, ApiError> {
        let start = self.buffer.len();
        append(&mut self.buffer)?;
        Ok(start..self.buffer.len())
    }
}

impl Records for RecordList {
    fn count(&self) -> usize {
        self.entries.len()
    }

    fn record(&self, index: usize) -> RecordRef<'_> {
        let Entry { partition, timestamp, ref key, ref value, .. } = self.entries[index];
        let bytes = |range: &Option<Range<usize>>| range.clone().map(|range| &self.buffer[range]);
        RecordRef { partition, timestamp, key: bytes(key), value: bytes(value) }
    }

    fn headers(&self, index: usize) -> impl Iterator<Item = HeaderField<'_>> + Clone {
        self.entries[index].headers.iter().map(|(name, value)| (name.as_bytes(), value.as_deref()))
    }

    fn bytes_max(&self, index: usize) -> usize {
        let RecordRef { key, value, .. } = self.record(index);
        let len = |bytes: Option<&[u8]>| bytes.map_or(0, <[u8]>::len);
        let headers =
            self.headers(index).map(|header| OVERHEAD_BYTES_MAX + header.0.len() + len(header.1));
        OVERHEAD_BYTES_MAX + len(key) + len(value) + headers.sum::<usize>()
    }
}
