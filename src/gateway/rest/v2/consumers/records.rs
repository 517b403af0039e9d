//! Polls a consumer instance, and writes its records as JSON.
//!
//! A record that cannot be converted ends the records of its partition. Once it is the first record
//! of a poll, the response is an error that names it, and the position moves past it. So it neither
//! blocks the consumer nor takes another record with it.

use std::convert::Infallible;
use std::iter::{once, once_with};
use std::sync::Arc;
use std::time::Duration;

use axum::body::Body;
use axum::extract::State;
use axum::http::{HeaderMap, StatusCode, header};
use axum::response::{IntoResponse, Response};
use bytes::Bytes;
use highwater_broker::off_thread;
use highwater_broker::session::Session;
use highwater_gateway_registry::Decoder;
use highwater_gateway_schema::Notation;
use highwater_gateway_service::compute;
use highwater_gateway_service::consumer::{
    Delivery, Partition, PollOptions, Polled, PolledPartition,
};
use highwater_gateway_service::error::ApiError;
use highwater_gateway_service::http::extract::{Query, negotiate};
use highwater_gateway_service::http::reply;
use highwater_log::{OwnedHeader, OwnedRecord, RecordPart};
use serde::{Deserialize, Serialize};
use serde_json::value::RawValue;
use utoipa::{IntoParams, ToSchema};

use super::{InUse, InstancePath, Proxy};
use crate::records::{Base64, ConsumedRecord, RecordHeader, V2};
use crate::v2::EmbeddedFormat;

/// Confluent's code.
const FORMAT_MISMATCH: u32 = 40601;

/// Confluent's code for a failed conversion.
const NOT_CONVERTIBLE: u32 = 42203;

/// How much larger than in base64 a record is expected to be once a schema has decoded it. If the
/// records turn out larger, the poll returns fewer.
const SCHEMA_EXPANSION: usize = 4;

#[derive(Debug, Deserialize, IntoParams)]
#[into_params(parameter_in = Query)]
pub(super) struct PollQuery {
    /// How long to wait for an assignment and for records, in milliseconds; at most 60000. By
    /// default, or if negative, the instance's `consumer.request.timeout.ms`.
    timeout: Option<i64>,
    /// The limit on keys, values and headers: 16 MiB by default and at most. A larger first record
    /// is returned alone.
    max_bytes: Option<i64>,
    /// 50000 by default and at most.
    max_records: Option<i64>,
}

/// Poll for records
///
/// A poll acknowledges the records of the previous one. A record that is not in the instance's
/// format fails one poll with 42203, and is then skipped.
#[utoipa::path(get, path = "/consumers/{group}/instances/{instance}/records",
    params(InstancePath, PollQuery),
    responses(
        (status = 200, description = "The records, possibly none", content(
            (Vec<ConsumerRecord> = "application/vnd.kafka.binary.v2+json"),
            (Vec<ConsumerRecord> = "application/vnd.kafka.text.v2+json"),
            (Vec<ConsumerRecord> = "application/vnd.kafka.json.v2+json"),
            (Vec<ConsumerRecord> = "application/vnd.kafka.avro.v2+json"),
            (Vec<ConsumerRecord> = "application/vnd.kafka.jsonschema.v2+json"),
            (Vec<ConsumerRecord> = "application/vnd.kafka.protobuf.v2+json"),
        )),
        (status = "default", description = "40601 if Accept names another format", body = ApiError),
    ))]
pub(super) async fn poll_consumer(
    State(proxy): State<Arc<Proxy>>,
    instance: InUse,
    Query(query): Query<PollQuery>,
    headers: HeaderMap,
) -> Result<Response, ApiError> {
    let media_type = records_type(&headers, instance.format)?;
    let codec = match instance.format {
        EmbeddedFormat::Binary => Codec::Binary,
        EmbeddedFormat::Json => Codec::Json,
        EmbeddedFormat::Text => Codec::Text,
        EmbeddedFormat::Schema(_) => {
            Codec::Schema(proxy.registry.decoder(&instance.session).await?)
        }
    };

    let timeout = query.timeout.and_then(|millis| u64::try_from(millis).ok());
    let options = PollOptions {
        records_max: limit(query.max_records),
        bytes_max: limit(query.max_bytes),
        bytes_min: instance.poll_bytes_min,
        wait: timeout.map_or(instance.poll_timeout, Duration::from_millis),
    };
    instance.consumer.acknowledge();
    let polled = instance.consumer.poll(&instance.session, options).await?;
    let Rendered { text, delivery } = render(&instance.session, codec, polled).await?;
    Ok(match text {
        Ok(text) => deliver(StatusCode::OK, media_type, text, delivery),
        Err(error) => deliver(error.status(), reply::JSON, error.to_json().into(), delivery),
    })
}

fn records_type(headers: &HeaderMap, format: EmbeddedFormat) -> Result<&'static str, ApiError> {
    let own = format.media_type();
    let other = if format == EmbeddedFormat::Binary { V2 } else { own };
    negotiate(headers, &[own, other, reply::JSON]).map_err(|_| {
        let name = format.name();
        let message =
            format!("the consumer instance has the format {name}; Accept must allow {own}");
        ApiError::new(FORMAT_MISMATCH, message)
    })
}

/// Confirms the delivery when the connection takes the last byte of `text`, which it does only once
/// most of the rest has been sent. If the client has disconnected by then, the positions stay.
fn deliver(
    status: StatusCode,
    media_type: &'static str,
    mut text: Bytes,
    delivery: Delivery,
) -> Response {
    let length = [(header::CONTENT_LENGTH, text.len())];
    let last = text.split_off(text.len() - 1);
    let confirming = once_with(move || {
        delivery.confirm();
        last
    });
    let frames = futures_util::stream::iter(once(text).chain(confirming).map(Ok::<_, Infallible>));
    let content_type = [(header::CONTENT_TYPE, media_type)];
    (status, content_type, length, Body::from_stream(frames)).into_response()
}

/// A limit that is not positive is none.
fn limit(given: Option<i64>) -> usize {
    let given = given.and_then(|value| usize::try_from(value).ok());
    given.filter(|value| *value > 0).unwrap_or(usize::MAX)
}

/// Converts keys and values to JSON.
enum Codec {
    Binary,
    Json,
    Text,
    Schema(Decoder),
}

struct Rendered {
    /// An array of [`ConsumerRecord`], or why the first record is skipped.
    text: Result<Bytes, ApiError>,
    /// Covers exactly the records in `text`.
    delivery: Delivery,
}

/// A record of a poll.
#[derive(Debug, Serialize, ToSchema)]
struct ConsumerRecord<'a> {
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

async fn render(session: &Session, codec: Codec, polled: Polled) -> Result<Rendered, ApiError> {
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
