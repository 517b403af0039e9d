//! Decodes requests within the memory budget, and off the async threads if they are large.
//!
//! The `NewRecord` messages of a request are only located. The generated decoder would allocate or
//! count a reference for every key, value and header, which costs more than writing the record.

use std::fmt::Display;
use std::ops::Range;

use bytes::Bytes;
use highwater_broker::session::Session;
use highwater_env::{BytePermit, Pool};
use highwater_gateway_service::error::ApiError;
use highwater_gateway_service::produce::{NewRecord, OVERHEAD_BYTES_MAX, RecordRef, Records};
use highwater_gateway_service::{compute, reserve};
use highwater_log::{HeaderField, OwnedHeader};
use highwater_types::{PartitionIndex, Timestamp};
use prost::encoding::{DecodeContext, WireType, decode_key, decode_varint, skip_field};
use prost::{DecodeError, Message};

use super::Encoded;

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

/// The field numbers in a request, and in `NewRecord`. `Header` also has `KEY` and `VALUE`.
const RECORDS: u32 = 1;
const KEY: u32 = 1;
const VALUE: u32 = 2;
const HEADERS: u32 = 3;
const PARTITION: u32 = 4;
const TIMESTAMP: u32 = 5;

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
            + records.header_count * size_of::<OwnedHeader>();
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

/// Valid records in their request, which is shorter than 4 GiB.
#[derive(Debug)]
pub struct EncodedRecords {
    request: Bytes,
    slots: Vec<Slot>,
    header_count: usize,
}

/// One record. The ranges refer to the request.
#[derive(Debug, Default)]
struct Slot {
    whole: Range<u32>,
    key: Option<Range<u32>>,
    value: Option<Range<u32>>,
    partition: Option<PartitionIndex>,
    timestamp: Option<Timestamp>,
    has_headers: bool,
}

/// What must be known about a request before memory is allocated for it.
#[derive(Debug, Default)]
pub struct Outline {
    pub records: usize,
    pub(super) other_bytes: usize,
}

#[derive(Debug, thiserror::Error)]
pub enum Malformed {
    #[error(transparent)]
    Encoding(#[from] DecodeError),
    #[error("a field is longer than its message")]
    Truncated,
    #[error("field {1} of {0} has the wrong wire type")]
    WireType(&'static str, u32),
    #[error("the key of a header is not UTF-8")]
    HeaderKey,
}

enum Value<'a> {
    Varint(u64),
    Bytes(&'a [u8]),
    Other,
}

impl Outline {
    pub fn of(mut request: &[u8]) -> Result<Self, Malformed> {
        let mut outline = Self::default();
        while !request.is_empty() {
            let before = request.len();
            match next_field(&mut request)? {
                (RECORDS, _) => outline.records += 1,
                _ => outline.other_bytes += before - request.len(),
            }
        }
        Ok(outline)
    }
}

impl EncodedRecords {
    /// Returns the other fields of a request, and its records, of which there are `count`.
    pub fn split<T: Message + Default>(
        request: Bytes,
        count: usize,
    ) -> Result<(T, Self), Malformed> {
        let slots = Vec::with_capacity(count);
        let mut records = Self { request: request.clone(), slots, header_count: 0 };
        let mut fields = T::default();
        let mut rest = &request[..];
        while !rest.is_empty() {
            let before = rest;
            match next_field(&mut rest)? {
                (RECORDS, Value::Bytes(record)) => records.push(record)?,
                (RECORDS, _) => return Err(Malformed::WireType("the request", RECORDS)),
                _ => fields.merge(&before[..before.len() - rest.len()])?,
            }
        }
        Ok((fields, records))
    }

    fn push(&mut self, mut record: &[u8]) -> Result<(), Malformed> {
        let mut slot = Slot { whole: self.range_of(record), ..Slot::default() };
        while !record.is_empty() {
            match next_field(&mut record)? {
                (KEY, Value::Bytes(key)) => slot.key = Some(self.range_of(key)),
                (VALUE, Value::Bytes(value)) => slot.value = Some(self.range_of(value)),
                (HEADERS, Value::Bytes(bytes)) => {
                    header(bytes)?;
                    slot.has_headers = true;
                    self.header_count += 1;
                }
                (PARTITION, Value::Varint(value)) => {
                    slot.partition = Some(PartitionIndex::new(value as i32));
                }
                (TIMESTAMP, Value::Varint(value)) => {
                    slot.timestamp = Some(Timestamp::new(value as i64))
                }
                (number @ KEY..=TIMESTAMP, _) => {
                    return Err(Malformed::WireType("NewRecord", number));
                }
                _ => {}
            }
        }
        self.slots.push(slot);
        Ok(())
    }

    /// `part` is a slice of the request.
    fn range_of(&self, part: &[u8]) -> Range<u32> {
        let start = part.as_ptr().addr() - self.request.as_ptr().addr();
        start as u32..(start + part.len()) as u32
    }

    fn slice(&self, range: &Range<u32>) -> &[u8] {
        &self.request[range.start as usize..range.end as usize]
    }

    /// The size of the request.
    pub(super) fn bytes(&self) -> usize {
        self.request.len()
    }

    pub fn copy(&self) -> Vec<NewRecord> {
        (0..self.count()).map(|index| self.copy_of(index)).collect()
    }

    fn copy_of(&self, index: usize) -> NewRecord {
        let RecordRef { partition, timestamp, key, value } = self.record(index);
        let owned = |bytes: Option<&[u8]>| bytes.map(<[u8]>::to_vec);
        let headers = self.headers(index);
        let headers = headers
            .map(|(name, value)| (String::from_utf8_lossy(name).into(), owned(value)))
            .collect();
        NewRecord { partition, timestamp, key: owned(key), value: owned(value), headers }
    }
}

impl Records for EncodedRecords {
    fn count(&self) -> usize {
        self.slots.len()
    }

    fn record(&self, index: usize) -> RecordRef<'_> {
        let Slot { ref key, ref value, partition, timestamp, .. } = self.slots[index];
        let slice = |range: &Option<Range<u32>>| range.as_ref().map(|range| self.slice(range));
        RecordRef { partition, timestamp, key: slice(key), value: slice(value) }
    }

    fn headers(&self, index: usize) -> impl Iterator<Item = HeaderField<'_>> + Clone {
        let Slot { whole, has_headers, .. } = &self.slots[index];
        let mut rest = if *has_headers { self.slice(whole) } else { &[] };
        std::iter::from_fn(move || {
            while !rest.is_empty() {
                if let (HEADERS, Value::Bytes(bytes)) = next_field(&mut rest).expect("validated") {
                    return Some(header(bytes).expect("validated"));
                }
            }
            None
        })
    }

    /// A header is never longer in a batch than in a message.
    fn bytes_max(&self, index: usize) -> usize {
        OVERHEAD_BYTES_MAX + self.slots[index].whole.len()
    }
}

fn header(mut bytes: &[u8]) -> Result<HeaderField<'_>, Malformed> {
    let mut header: HeaderField<'_> = (&[], None);
    while !bytes.is_empty() {
        match next_field(&mut bytes)? {
            (KEY, Value::Bytes(key)) if str::from_utf8(key).is_ok() => header.0 = key,
            (KEY, Value::Bytes(_)) => return Err(Malformed::HeaderKey),
            (VALUE, Value::Bytes(value)) => header.1 = Some(value),
            (number @ (KEY | VALUE), _) => return Err(Malformed::WireType("Header", number)),
            _ => {}
        }
    }
    Ok(header)
}

#[inline]
fn next_field<'a>(bytes: &mut &'a [u8]) -> Result<(u32, Value<'a>), Malformed> {
    let (number, wire_type) = decode_key(bytes)?;
    let value = match wire_type {
        WireType::Varint => Value::Varint(decode_varint(bytes)?),
        WireType::LengthDelimited => {
            let length = usize::try_from(decode_varint(bytes)?).unwrap_or(usize::MAX);
            Value::Bytes(bytes.split_off(..length).ok_or(Malformed::Truncated)?)
        }
        _ => {
            skip_field(wire_type, number, bytes, DecodeContext::default())?;
            Value::Other
        }
    };
    Ok((number, value))
}
