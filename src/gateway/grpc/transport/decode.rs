//! Decodes requests within the memory budget, and off the async threads if they are large.

use std::fmt::Display;

use highwater_broker::session::Session;
use highwater_env::{BytePermit, Pool};
use highwater_gateway_service::error::ApiError;
use highwater_gateway_service::produce::{NewRecord, Records as _};
use highwater_gateway_service::{compute, reserve};
use highwater_log::OwnedHeader;
use prost::Message;

use super::Encoded;
use super::records::{EncodedRecords, Outline};

/// The limit on a request, apart from its records.
pub(super) const FIELD_BYTES_MAX: usize = 256 * 1024;

const RECORDS_MAX: usize = 100_000;

/// The most memory that one byte of a request takes when decoded. An empty element of a repeated
/// field has 2 bytes, and becomes a struct in a vector that may be half empty.
pub const EXPANSION_MAX: usize = 128;

/// The memory for one record apart from its content, from decoding until the response.
const RECORD_BYTES: usize = 192;

/// Locating records is at least this many times faster than copying them.
const INDEXING_SPEEDUP: usize = 8;

/// A request whose records stay in the buffer in which they arrived.
pub(crate) struct WithRecords<T> {
    /// Without field 1.
    pub(crate) fields: T,
    pub(crate) records: EncodedRecords,
    /// For the request, and for producing its records.
    pub(crate) memory: BytePermit,
}

pub(super) async fn decode<T: Message + Default + 'static>(
    session: &Session,
    Encoded { bytes, .. }: Encoded<T>,
) -> Result<(T, BytePermit), ApiError> {
    let memory = reserve(session, Pool::DecodedRequests, field_memory(bytes.len())?).await?;
    let message = compute(bytes.len(), move || T::decode(bytes)).await;
    Ok((message.map_err(invalid)?, memory))
}

/// Field 1 of `T` must be a `NewRecord`, or a list of them.
pub(crate) async fn decode_with_records<T: Message + Default + 'static>(
    session: &Session,
    Encoded { bytes, .. }: Encoded<T>,
) -> Result<WithRecords<T>, ApiError> {
    let size = bytes.len();
    let message = bytes.clone();
    let outline = compute(size / INDEXING_SPEEDUP, move || Outline::of(&message)).await;
    let Outline { records: count, other_bytes } = outline.map_err(invalid)?;
    if count > RECORDS_MAX {
        let message = format!("the request has {count} records, and the limit is {RECORDS_MAX}");
        return Err(ApiError::new(413, message));
    }
    let needed = field_memory(other_bytes)? + 2 * size + count * RECORD_BYTES;
    let memory = reserve(session, Pool::DecodedRequests, needed).await?;
    let split = compute(size / INDEXING_SPEEDUP, move || EncodedRecords::split(bytes, count)).await;
    let (fields, records) = split.map_err(invalid)?;
    Ok(WithRecords { fields, records, memory })
}

impl<T> WithRecords<T> {
    /// Copies the records out of the request. Keep the permits for as long as them.
    pub(crate) async fn into_owned(
        self,
        session: &Session,
    ) -> Result<(T, Vec<NewRecord>, [BytePermit; 2]), ApiError> {
        let Self { fields, records, memory } = self;
        let structs = records.count() * size_of::<NewRecord>()
            + records.header_count() * size_of::<OwnedHeader>();
        // A service may move the records into a list of its own.
        let needed = records.bytes() + 2 * structs;
        let copies = reserve(session, Pool::DecodedRequests, needed).await?;
        Ok((fields, compute(needed, move || records.copy()).await, [memory, copies]))
    }
}

fn field_memory(bytes: usize) -> Result<usize, ApiError> {
    if bytes > FIELD_BYTES_MAX {
        let message = format!(
            "the request has {bytes} bytes without records, and the limit is {FIELD_BYTES_MAX}"
        );
        return Err(ApiError::new(413, message));
    }
    Ok(bytes * EXPANSION_MAX)
}

fn invalid(error: impl Display) -> ApiError {
    ApiError::new(400, format_args!("invalid request message: {error}"))
}
