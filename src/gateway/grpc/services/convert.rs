//! Conversions between the messages of `common.proto` and the types of the services.

use highwater_broker::OffsetQuery;
use highwater_gateway_service::error::ApiError;
use highwater_gateway_service::produce::{RecordResult, Written};
use highwater_log::{Isolation, OwnedRecord};
use highwater_types::{Offset, PartitionIndex, Timestamp};
use prost::Message;

use crate::proto;

/// The field number of `results`, in every response that has `RecordResult`s.
const RESULTS: u32 = 1;

/// The largest `RecordResult` without an error message, and what a message takes besides its text.
const RESULT_BYTES_MAX: usize = 41;
const MESSAGE_OVERHEAD_BYTES: usize = 5;

/// What gRPC clients accept by default.
const CLIENT_BYTES_MAX: usize = 4 << 20;

pub(super) const PAGE_SIZE_DEFAULT: usize = 100;

impl From<&ApiError> for proto::Error {
    fn from(error: &ApiError) -> Self {
        Self { message: error.message.clone(), ..without_message(error) }
    }
}

fn without_message(error: &ApiError) -> proto::Error {
    proto::Error {
        code: error.grpc_code().into(),
        message: String::new(),
        retriable: error.is_retriable(),
    }
}

pub(super) fn invalid(message: impl std::fmt::Display) -> ApiError {
    ApiError::new(400, message)
}

/// Refuses a value of an enum that a later release may define.
pub(super) fn known<T: TryFrom<i32>>(field: &str, value: i32) -> Result<T, ApiError> {
    T::try_from(value).map_err(|_| invalid(format_args!("{field} has the unknown value {value}")))
}

/// A limit for which zero means the default.
pub(super) fn limit_or(default: usize, limit: u32) -> usize {
    if limit == 0 { default } else { limit as usize }
}

pub(super) fn page_token(token: String) -> Option<String> {
    Some(token).filter(|token| !token.is_empty())
}

pub(super) fn position(at: proto::Position) -> Result<(PartitionIndex, Offset), ApiError> {
    if at.partition < 0 || !(0..i64::MAX).contains(&at.offset) {
        return Err(invalid("the partition or the offset of the position is out of range"));
    }
    Ok((PartitionIndex::new(at.partition), Offset::new(at.offset)))
}

pub(super) fn count(count: usize) -> i32 {
    i32::try_from(count).unwrap_or(i32::MAX)
}

pub(super) fn isolation(value: i32) -> Result<Isolation, ApiError> {
    Ok(match known("isolation", value)? {
        proto::Isolation::Unspecified | proto::Isolation::ReadCommitted => Isolation::ReadCommitted,
        proto::Isolation::ReadUncommitted => Isolation::ReadUncommitted,
    })
}

pub(super) fn boundary(value: i32) -> Result<OffsetQuery, ApiError> {
    match known("boundary", value)? {
        proto::Boundary::Unspecified => Err(invalid("boundary must be earliest or latest")),
        proto::Boundary::Earliest => Ok(OffsetQuery::Earliest),
        proto::Boundary::Latest => Ok(OffsetQuery::Latest),
    }
}

pub(super) fn timestamp(millis: i64) -> Result<Timestamp, ApiError> {
    let timestamp = (millis >= 0).then(|| Timestamp::new(millis));
    timestamp.ok_or_else(|| invalid("timestamp must not be negative"))
}

pub(super) fn record(partition: PartitionIndex, record: OwnedRecord) -> proto::Record {
    let OwnedRecord { offset, timestamp, key, value, headers } = record;
    let headers = headers.into_iter().map(|(key, value)| proto::Header { key, value }).collect();
    proto::Record {
        key,
        value,
        headers,
        partition: partition.get(),
        timestamp: timestamp.get(),
        offset: offset.get(),
    }
}

pub(super) fn records(partition: PartitionIndex, records: Vec<OwnedRecord>) -> Vec<proto::Record> {
    records.into_iter().map(|stored| record(partition, stored)).collect()
}

/// Returns a bound on the size of `response` with `results`, and a function that encodes it. The
/// results are encoded one by one, so that they never exist as a list of messages. Error messages
/// are omitted once they would make a client drop the response, and with it the offsets.
pub(super) fn with_results(
    response: impl Message + 'static,
    results: Vec<RecordResult>,
) -> (usize, impl FnOnce() -> Vec<u8> + Send + 'static) {
    let errors = results.iter().filter_map(|result| result.as_ref().err());
    let fixed_bytes = response.encoded_len() + results.len() * RESULT_BYTES_MAX;
    let mut text_bytes = errors.map(|error| message_bytes(error)).sum::<usize>();
    text_bytes = text_bytes.min(CLIENT_BYTES_MAX.saturating_sub(fixed_bytes));
    let bytes = fixed_bytes + text_bytes;
    let encode = move || {
        let mut encoded = Vec::with_capacity(bytes);
        for result in results {
            let result = result.map_or_else(|error| failed(&error, &mut text_bytes), written);
            prost::encoding::message::encode(RESULTS, &result, &mut encoded);
        }
        encoded.extend(response.encode_to_vec());
        encoded
    };
    (bytes, encode)
}

fn written(Written { partition, offset, timestamp }: Written) -> proto::RecordResult {
    proto::RecordResult {
        partition: partition.get(),
        offset: offset.get(),
        timestamp: timestamp.get(),
        error: None,
    }
}

fn failed(error: &ApiError, text_bytes_left: &mut usize) -> proto::RecordResult {
    let message = match text_bytes_left.checked_sub(message_bytes(error)) {
        Some(left) => {
            *text_bytes_left = left;
            error.message.clone()
        }
        None => String::new(),
    };
    let error = proto::Error { message, ..without_message(error) };
    proto::RecordResult { partition: -1, offset: -1, timestamp: -1, error: Some(Box::new(error)) }
}

fn message_bytes(error: &ApiError) -> usize {
    MESSAGE_OVERHEAD_BYTES + error.message.len()
}
