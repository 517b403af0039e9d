//! The response to a produce request.
//!
//! It has an object for each record, and writing those through serde would cost about as much as
//! parsing the records. So the types only describe it, and [`write()`] copies constant text.

use axum::response::Response;
use highwater_broker::session::Session;
use highwater_gateway_service::compute;
use highwater_gateway_service::error::ApiError;
use highwater_gateway_service::http::reply;
use highwater_gateway_service::produce::{RecordResult, Written};
use serde::Serialize;
use utoipa::ToSchema;

/// Confluent's codes for a record that failed.
const NOT_AUTHORIZED: u32 = 40301;
const NOT_RETRIABLE: u32 = 50002;
const RETRIABLE: u32 = 50003;

/// The approximate size of a [`RecordOffset`] as JSON, without an error message.
const OFFSET_BYTES: usize = 96;

/// Every record of a batch repeats its error, so only the first messages are complete.
const COMPLETE_MESSAGES_MAX: usize = 100;
const SHORT_MESSAGE_BYTES: usize = 128;

#[derive(Debug, ToSchema)]
#[expect(dead_code, reason = "it only describes the response")]
pub(super) struct ProduceResponse {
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
pub(super) struct SchemaIds {
    pub(super) key: Option<i32>,
    pub(super) value: Option<i32>,
}

pub(super) async fn respond(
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
    append(text, br#"],"key_schema_id":"#, ids.key)?;
    append(text, br#","value_schema_id":"#, ids.value)?;
    text.push(b'}');
    Ok(())
}

fn write_success(text: &mut Vec<u8>, written: &Written) -> serde_json::Result<()> {
    append(text, br#"{"partition":"#, written.partition.get())?;
    append(text, br#","offset":"#, written.offset.get())?;
    append(text, br#","error_code":null,"error":null,"timestamp":"#, written.timestamp.get())?;
    text.push(b'}');
    Ok(())
}

fn append(text: &mut Vec<u8>, prefix: &[u8], value: impl Serialize) -> serde_json::Result<()> {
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
