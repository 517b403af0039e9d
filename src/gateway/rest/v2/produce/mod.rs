//! Produces records in any embedded format, with `acks=all`.

mod request;
mod schemas;

use std::sync::Arc;

use axum::Extension;
use axum::extract::{Request, State};
use axum::response::Response;
use highwater_broker::Acks;
use highwater_broker::session::Session;
use highwater_gateway_registry::Registry;
use highwater_gateway_service::compute;
use highwater_gateway_service::error::ApiError;
use highwater_gateway_service::http::extract::{Path, media_type, parse_body};
use highwater_gateway_service::http::reply;
use highwater_gateway_service::produce::{RecordResult, Written, append};
use serde::Serialize;
use utoipa::ToSchema;

use self::request::{AnyJson, ProduceRequest, parse};
use super::{EmbeddedFormat, response_type};
use crate::records::Base64;

/// Confluent's codes for a record that failed.
const NOT_AUTHORIZED: u32 = 40301;
const NOT_RETRIABLE: u32 = 50002;
const RETRIABLE: u32 = 50003;

/// The approximate size of a [`RecordOffset`] as JSON, without an error message.
const OFFSET_BYTES: usize = 96;

/// Every record of a batch repeats its error, so only the first messages are complete.
const COMPLETE_MESSAGES_MAX: usize = 100;
const SHORT_MESSAGE_BYTES: usize = 128;

/// Produce records to a topic
#[utoipa::path(post, path = "/topics/{topic}",
    request_body(content(
        (ProduceRequest<Base64> = "application/vnd.kafka.binary.v2+json"),
        (ProduceRequest<String> = "application/vnd.kafka.text.v2+json"),
        (ProduceRequest<AnyJson> = "application/vnd.kafka.json.v2+json"),
        (ProduceRequest<AnyJson> = "application/vnd.kafka.avro.v2+json"),
        (ProduceRequest<AnyJson> = "application/vnd.kafka.jsonschema.v2+json"),
        (ProduceRequest<AnyJson> = "application/vnd.kafka.protobuf.v2+json"),
    )),
    responses(
        (status = 200, description = "The result of each record", body = ProduceResponse),
        (status = "default", description = "No record was written", body = ApiError),
    ))]
pub(super) async fn produce_to_topic(
    Extension(session): Extension<Session>,
    State(registry): State<Arc<Registry>>,
    Path(topic): Path<String>,
    request: Request,
) -> Result<Response, ApiError> {
    Target { session: &session, registry: &registry, topic: &topic }.produce(None, request).await
}

/// Produce records to a partition
#[utoipa::path(post, path = "/topics/{topic}/partitions/{partition}",
    request_body(content(
        (ProduceRequest<Base64> = "application/vnd.kafka.binary.v2+json"),
        (ProduceRequest<String> = "application/vnd.kafka.text.v2+json"),
        (ProduceRequest<AnyJson> = "application/vnd.kafka.json.v2+json"),
        (ProduceRequest<AnyJson> = "application/vnd.kafka.avro.v2+json"),
        (ProduceRequest<AnyJson> = "application/vnd.kafka.jsonschema.v2+json"),
        (ProduceRequest<AnyJson> = "application/vnd.kafka.protobuf.v2+json"),
    )),
    responses(
        (status = 200, description = "The result of each record", body = ProduceResponse),
        (status = "default", description = "No record was written", body = ApiError),
    ))]
pub(super) async fn produce_to_partition(
    Extension(session): Extension<Session>,
    State(registry): State<Arc<Registry>>,
    Path((topic, partition)): Path<(String, i32)>,
    request: Request,
) -> Result<Response, ApiError> {
    let target = Target { session: &session, registry: &registry, topic: &topic };
    target.produce(Some(partition), request).await
}

/// Where a request writes to.
#[derive(Clone, Copy)]
struct Target<'a> {
    session: &'a Session,
    registry: &'a Arc<Registry>,
    topic: &'a str,
}

impl Target<'_> {
    async fn produce(self, partition: Option<i32>, request: Request) -> Result<Response, ApiError> {
        let format = EmbeddedFormat::from_media_type(&media_type(request.headers()));
        let format = format.ok_or_else(unsupported_media_type);
        let (format, response_type) = match (format, response_type(request.headers())) {
            (Ok(format), Ok(response_type)) => (format, response_type),
            (Err(error), _) | (_, Err(error)) => {
                return Ok(reply::refuse(request, error, self.session.clock()));
            }
        };
        let parsed = parse_body(request, move |body| parse(body, format, partition)).await?;
        let (records, schema_ids, _memory) = match format {
            EmbeddedFormat::Schema(format) => {
                let encoded = self.encode(format, parsed).await?;
                (encoded.records, encoded.schema_ids, Some(encoded.memory))
            }
            EmbeddedFormat::Binary | EmbeddedFormat::Json | EmbeddedFormat::Text => {
                (parsed.records, SchemaIds::default(), None)
            }
        };
        let results = append(self.session, self.topic, records, Acks::All).await?.await;
        respond(self.session, response_type, results, schema_ids).await
    }
}

fn unsupported_media_type() -> ApiError {
    let names = EmbeddedFormat::ALL.map(EmbeddedFormat::name).join(", ");
    let message = format!(
        "Content-Type must be application/vnd.kafka.FORMAT.v2+json, with one of these formats: \
         {names}"
    );
    ApiError::new(415, message)
}

#[derive(Debug, ToSchema)]
#[expect(dead_code, reason = "it only describes the response")]
struct ProduceResponse {
    /// One for each record, in order.
    offsets: Vec<RecordOffset>,
    key_schema_id: Option<i32>,
    value_schema_id: Option<i32>,
}

/// Where a record was written, or why it was not.
#[derive(Debug, Default, Serialize, ToSchema)]
struct RecordOffset {
    partition: Option<i32>,
    offset: Option<i64>,
    /// 50003 if a retry may succeed, 40301 if a right is missing, otherwise 50002.
    error_code: Option<u32>,
    error: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    timestamp: Option<i64>,
}

#[derive(Clone, Copy, Debug, Default)]
struct SchemaIds {
    key: Option<i32>,
    value: Option<i32>,
}

async fn respond(
    session: &Session,
    media_type: &'static str,
    results: Vec<RecordResult>,
    schema_ids: SchemaIds,
) -> Result<Response, ApiError> {
    let errors = || results.iter().filter_map(|result| result.as_ref().err());
    if let Some(denied) = errors().find(|error| error.error_code == NOT_AUTHORIZED)
        && errors().count() == results.len()
    {
        return Err(ApiError::clone(denied));
    }
    let bytes = results.len() * OFFSET_BYTES + errors().count() * SHORT_MESSAGE_BYTES;
    let text = compute(bytes, move || {
        let mut text = Vec::with_capacity(bytes);
        write(&mut text, &results, schema_ids).expect("it has only string keys");
        text
    });
    Ok(reply::with_type(media_type, reply::charged_results(session, text.await)))
}

/// The response has an object for each record, and writing those through serde would cost about as
/// much as parsing the records. So the types only describe it, and this copies constant text.
fn write(text: &mut Vec<u8>, results: &[RecordResult], ids: SchemaIds) -> serde_json::Result<()> {
    text.extend_from_slice(br#"{"offsets":["#);
    let mut failures = 0;
    for (index, result) in results.iter().enumerate() {
        if index > 0 {
            text.push(b',');
        }
        match result {
            Ok(written) => write_success(text, written)?,
            Err(error) => {
                failures += 1;
                let is_complete = failures <= COMPLETE_MESSAGES_MAX;
                let bytes_max = if is_complete { usize::MAX } else { SHORT_MESSAGE_BYTES };
                serde_json::to_writer(&mut *text, &RecordOffset::failed(error, bytes_max))?;
            }
        }
    }
    write_field(text, br#"],"key_schema_id":"#, ids.key)?;
    write_field(text, br#","value_schema_id":"#, ids.value)?;
    text.push(b'}');
    Ok(())
}

fn write_success(text: &mut Vec<u8>, written: &Written) -> serde_json::Result<()> {
    write_field(text, br#"{"partition":"#, written.partition.get())?;
    write_field(text, br#","offset":"#, written.offset.get())?;
    write_field(text, br#","error_code":null,"error":null,"timestamp":"#, written.timestamp.get())?;
    text.push(b'}');
    Ok(())
}

fn write_field(text: &mut Vec<u8>, prefix: &[u8], value: impl Serialize) -> serde_json::Result<()> {
    text.extend_from_slice(prefix);
    serde_json::to_writer(text, &value)
}

impl RecordOffset {
    fn failed(error: &ApiError, message_bytes_max: usize) -> Self {
        let code = match error.error_code {
            NOT_AUTHORIZED => NOT_AUTHORIZED,
            _ if error.is_retriable() => RETRIABLE,
            _ => NOT_RETRIABLE,
        };
        let message = &error.message[..error.message.floor_char_boundary(message_bytes_max)];
        Self { error_code: Some(code), error: Some(message.to_owned()), ..Self::default() }
    }
}
