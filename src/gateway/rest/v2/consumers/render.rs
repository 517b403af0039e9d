//! Writes the records of a poll as JSON.
//!
//! A record that cannot be converted ends the records of its partition. Once it is the first record
//! of a poll, the response is an error that names it, and the position moves past it. So it neither
//! blocks the consumer nor takes another record with it.

use bytes::Bytes;
use highwater_broker::off_thread;
use highwater_broker::session::Session;
use highwater_gateway_registry::Decoder;
use highwater_gateway_schema::Notation;
use highwater_gateway_service::compute;
use highwater_gateway_service::consumer::{Delivery, Partition, Polled, PolledPartition};
use highwater_gateway_service::error::ApiError;
use highwater_gateway_service::http::reply;
use highwater_log::{OwnedHeader, OwnedRecord, RecordPart};
use serde::Serialize;
use serde_json::value::RawValue;
use utoipa::ToSchema;

use crate::records::{Base64, ConsumedRecord, RecordHeader};

/// Confluent's code for a failed conversion.
const NOT_CONVERTIBLE: u32 = 42203;

/// How much larger than in base64 a record is expected to be once a schema has decoded it. If the
/// records turn out larger, the poll returns fewer.
const SCHEMA_EXPANSION: usize = 4;

/// Converts keys and values to JSON.
pub(super) enum Codec {
    Binary,
    Json,
    Text,
    Schema(Decoder),
}

pub(super) struct Rendered {
    /// An array of [`ConsumerRecord`], or why the first record is skipped.
    pub(super) text: Result<Bytes, ApiError>,
    /// Covers exactly the records in `text`.
    pub(super) delivery: Delivery,
}

/// A record of a poll.
#[derive(Debug, Serialize, ToSchema)]
pub(super) struct ConsumerRecord<'a> {
    topic: &'a str,
    /// A string in the formats `binary` (base64) and `text`, otherwise any JSON value.
    #[schema(value_type = Value)]
    key: Option<Payload>,
    /// Like `key`; null for a tombstone.
    #[schema(value_type = Value)]
    value: Option<Payload>,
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
enum Payload {
    Binary(Base64),
    Text(String),
    Json(Box<RawValue>),
}

pub(super) async fn render(
    session: &Session,
    codec: Codec,
    polled: Polled,
) -> Result<Rendered, ApiError> {
    let Polled { partitions, memory: records_memory, mut delivery } = polled;
    if partitions.is_empty() {
        return Ok(Rendered { text: Ok(Bytes::from_static(b"[]")), delivery });
    }
    let has_schemas = matches!(codec, Codec::Schema(_));
    let bytes = json_bytes(&partitions) * if has_schemas { SCHEMA_EXPANSION } else { 1 };
    let bytes = bytes.min(session.response_memory().limit_bytes());
    let memory = session.response_memory().take(bytes).await.ok_or_else(ApiError::no_memory)?;
    let work = move || {
        let text = codec.write(partitions, bytes.max(reply::UNCOUNTED_BYTES_MAX), &mut delivery);
        drop(records_memory);
        Rendered { text: text.map(|text| reply::charged(text, memory)), delivery }
    };
    // A decoder may have to parse a schema.
    Ok(if has_schemas { off_thread(work).await } else { compute(bytes, work).await })
}

fn json_bytes(partitions: &[PolledPartition]) -> usize {
    let sizes = partitions.iter().flat_map(|PolledPartition { partition, records }| {
        records.iter().map(|record| ConsumedRecord::json_bytes(&partition.topic, record))
    });
    sizes.sum()
}

impl Codec {
    /// Stops after the record that reaches `bytes_max`, and takes the rest out of `delivery`.
    fn write(
        &self,
        partitions: Vec<PolledPartition>,
        bytes_max: usize,
        delivery: &mut Delivery,
    ) -> Result<Vec<u8>, ApiError> {
        let mut text = Vec::with_capacity(bytes_max);
        let mut failure = None;
        for (index, PolledPartition { partition, records }) in partitions.into_iter().enumerate() {
            for record in records {
                let offset = record.offset;
                let is_open = failure.is_none() && text.len() < bytes_max;
                match is_open.then(|| self.record(&partition, record)) {
                    Some(Ok(record)) => {
                        text.push(if text.is_empty() { b'[' } else { b',' });
                        serde_json::to_writer(&mut text, &record).expect("it has no map");
                        continue;
                    }
                    Some(Err(error)) if text.is_empty() => {
                        failure = Some(error);
                        delivery.truncate(index, offset.plus(1));
                    }
                    Some(Err(_)) | None => delivery.truncate(index, offset),
                }
                break;
            }
        }
        text.push(b']');
        failure.map_or(Ok(text), Err)
    }

    fn record<'a>(
        &self,
        partition: &'a Partition,
        record: OwnedRecord,
    ) -> Result<ConsumerRecord<'a>, ApiError> {
        let offset = record.offset;
        let convert = |part: RecordPart, bytes: Option<Vec<u8>>| {
            let payload = |bytes| self.payload(&partition.topic, part, &record.headers, bytes);
            bytes.map(payload).transpose().map_err(|cause| {
                let part = part.name();
                let message = format!(
                    "skipping the record at offset {offset} in {partition}: cannot convert its \
                     {part}: {cause}"
                );
                ApiError::new(NOT_CONVERTIBLE, message).continuing_at(offset.plus(1))
            })
        };
        Ok(ConsumerRecord {
            topic: &partition.topic,
            key: convert(RecordPart::Key, record.key)?,
            value: convert(RecordPart::Value, record.value)?,
            partition: partition.index.get(),
            offset: offset.get(),
            timestamp: record.timestamp.get(),
            headers: record.headers.into_iter().map(Into::into).collect(),
        })
    }

    fn payload(
        &self,
        topic: &str,
        part: RecordPart,
        headers: &[OwnedHeader],
        bytes: Vec<u8>,
    ) -> Result<Payload, String> {
        let text = |bytes| String::from_utf8(bytes).map_err(|error| format!("not UTF-8: {error}"));
        let json = |text| RawValue::from_string(text).map_err(|error| format!("not JSON: {error}"));
        Ok(match self {
            Self::Binary => Payload::Binary(Base64(bytes)),
            Self::Text => Payload::Text(text(bytes)?),
            Self::Json => Payload::Json(json(text(bytes)?)?),
            Self::Schema(decoder) => {
                let framed = part
                    .unframe_owned(headers, &bytes)
                    .ok_or("the data does not start with a schema id")?;
                let (decoded, _) = decoder
                    .decode(topic, part, framed, Notation::Standard.into())
                    .map_err(|error| error.to_string())?;
                Payload::Json(json(decoded.json)?)
            }
        })
    }
}
