//! Records inside a batch of magic 2 (Kafka's `DefaultRecord`), parsed in place.
//!
//! ```text
//! length varint · attributes i8 · timestamp delta varlong · offset delta varint
//! · key length varint (-1 null), key · value length varint (-1 null), value
//! · header count varint
//! · per header: key length varint, key · value length varint (-1 null), value
//! ```
//!
//! Nothing is copied or allocated. Every length is checked against the bytes that are there, so a
//! count that the bytes cannot hold ends the iteration at once.

use highwater_config::TimestampType;
use highwater_types::{Offset, Timestamp};

use super::batch::BatchHeader;
use super::cursor::{
    Cursor, CursorError, put_len, put_nullable, put_varint, put_varlong, varlong_len,
};

#[cfg(test)]
mod tests;

/// One record, borrowed from its batch.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Record<'a> {
    /// No bit is defined.
    pub attributes: i8,
    /// Relative to the batch's base timestamp.
    pub timestamp_delta: i64,
    /// Relative to the batch's base offset.
    pub offset_delta: i32,
    /// `None` is null.
    pub key: Option<&'a [u8]>,
    /// `None` is null: a tombstone in a compacted topic.
    pub value: Option<&'a [u8]>,
    /// Ordered; keys may repeat.
    pub headers: Headers<'a>,
}

/// The headers of a record. They have been validated, so iteration cannot fail.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Headers<'a> {
    count: usize,
    bytes: &'a [u8],
}

/// A copy of [`Headers`], which takes no more memory than their encoding.
#[derive(Clone, Debug)]
pub struct OwnedHeaders {
    count: usize,
    bytes: Vec<u8>,
}

/// Why a record is malformed. The texts are Kafka's.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum RecordDamage {
    /// There are fewer records than the header declares.
    #[error("Incorrect declared batch size, premature EOF reached")]
    Missing,
    /// Bytes follow the last record.
    #[error("Incorrect declared batch size, records still remaining in file")]
    Trailing,
    #[error("Found invalid record count {0} in magic v2 batch")]
    Count(i32),
    #[error("Invalid record size: {0} is negative.")]
    NegativeSize(i32),
    /// A record extends beyond the end of the batch.
    #[error(
        "Invalid record size: expected {size} bytes in record payload, but instead the buffer has only {remaining} remaining bytes."
    )]
    BeyondEnd { size: i32, remaining: usize },
    /// The fields take fewer bytes than the length says.
    #[error(
        "Invalid record size: expected to read {size} bytes in record payload, but instead read {read}"
    )]
    Size { size: i32, read: usize },
    /// A field extends beyond the end of the record, or has an invalid varint.
    #[error("Found invalid record structure: {0}")]
    Field(#[from] CursorError),
    /// The header count is negative or too large for the remaining bytes.
    #[error("Found invalid number of record headers {0}")]
    HeaderCount(i32),
    /// Header keys are never null.
    #[error("Invalid negative header key size {0}")]
    HeaderKey(i32),
}

impl<'a> Record<'a> {
    #[inline(always)]
    pub(crate) fn read(from: &mut Cursor<'a>) -> Result<Self, RecordDamage> {
        if from.rest().is_empty() {
            return Err(RecordDamage::Missing);
        }
        let size = from.varint()?;
        let Ok(len) = usize::try_from(size) else {
            return Err(RecordDamage::NegativeSize(size));
        };
        let remaining = from.rest().len();
        let body = from.take(len).map_err(|_| RecordDamage::BeyondEnd { size, remaining })?;
        let mut body = Cursor::new(body);
        let record = Self {
            attributes: body.i8()?,
            timestamp_delta: body.varlong()?,
            offset_delta: body.varint()?,
            key: nullable(&mut body)?,
            value: nullable(&mut body)?,
            headers: Headers::read(&mut body)?,
        };
        match body.rest().len() {
            0 => Ok(record),
            rest => Err(RecordDamage::Size { size, read: len - rest }),
        }
    }

    /// The encoded size, without the length prefix.
    fn body_len(&self) -> usize {
        1 + varlong_len(self.timestamp_delta)
            + varlong_len(self.offset_delta.into())
            + nullable_len(self.key)
            + nullable_len(self.value)
            + varlong_len(self.headers.count as i64)
            + self.headers.bytes.len()
    }

    /// Appends the encoded record with its length prefix.
    pub fn write(&self, to: &mut Vec<u8>) {
        put_len(to, self.body_len());
        to.push(self.attributes.cast_unsigned());
        put_varlong(to, self.timestamp_delta);
        put_varint(to, self.offset_delta);
        put_nullable(to, self.key);
        put_nullable(to, self.value);
        put_len(to, self.headers.count);
        to.extend_from_slice(self.headers.bytes);
    }

    #[inline]
    pub fn offset(&self, batch: &BatchHeader) -> Offset {
        Offset::new(batch.base_offset.get().saturating_add(i64::from(self.offset_delta)))
    }

    /// The timestamp of the record; with LogAppendTime, that of the batch. Overflow wraps, as in
    /// Kafka.
    #[inline]
    pub fn timestamp(&self, batch: &BatchHeader) -> Timestamp {
        match batch.timestamp_type() {
            TimestampType::CreateTime => {
                Timestamp::new(batch.base_timestamp.get().wrapping_add(self.timestamp_delta))
            }
            TimestampType::LogAppendTime => batch.max_timestamp,
        }
    }
}

impl From<Headers<'_>> for OwnedHeaders {
    fn from(headers: Headers<'_>) -> Self {
        Self { count: headers.count, bytes: headers.bytes.to_vec() }
    }
}

impl OwnedHeaders {
    pub fn as_headers(&self) -> Headers<'_> {
        Headers { count: self.count, bytes: &self.bytes }
    }
}

impl<'a> Headers<'a> {
    pub const NONE: Headers<'static> = Headers { count: 0, bytes: &[] };

    pub fn len(&self) -> usize {
        self.count
    }

    pub fn is_empty(&self) -> bool {
        self.count == 0
    }

    pub fn iter(&self) -> impl Iterator<Item = (&'a [u8], Option<&'a [u8]>)> + Clone + use<'a> {
        let mut from = Cursor::new(self.bytes);
        (0..self.count).map_while(move |_| Self::read_one(&mut from).ok())
    }

    #[inline(always)]
    fn read(from: &mut Cursor<'a>) -> Result<Self, RecordDamage> {
        let count = from.varint()?;
        if count == 0 {
            return Ok(Self::NONE);
        }
        let headers = Self::at_start_of(from.rest(), count)?;
        from.take(headers.bytes.len())?;
        Ok(headers)
    }

    /// Uses its own cursor, so that the caller's stays in registers.
    fn at_start_of(bytes: &'a [u8], count: i32) -> Result<Self, RecordDamage> {
        let mut from = Cursor::new(bytes);
        // A header has two bytes or more.
        let possible = usize::try_from(count).ok().filter(|count| *count <= bytes.len() / 2);
        let count = possible.ok_or(RecordDamage::HeaderCount(count))?;
        for _ in 0..count {
            Self::read_one(&mut from)?;
        }
        Ok(Self { count, bytes: &bytes[..bytes.len() - from.rest().len()] })
    }

    fn read_one(from: &mut Cursor<'a>) -> Result<(&'a [u8], Option<&'a [u8]>), RecordDamage> {
        let len = from.varint()?;
        let len = usize::try_from(len).map_err(|_| RecordDamage::HeaderKey(len))?;
        let key = from.take(len)?;
        Ok((key, nullable(from)?))
    }
}

/// Any negative length is null, as in Kafka.
#[inline(always)]
fn nullable<'a>(from: &mut Cursor<'a>) -> Result<Option<&'a [u8]>, CursorError> {
    match usize::try_from(from.varint()?) {
        Ok(len) => from.take(len).map(Some),
        Err(_) => Ok(None),
    }
}

/// The encoded size of a length-prefixed field.
fn nullable_len(field: Option<&[u8]>) -> usize {
    field.map_or(1, |bytes| varlong_len(bytes.len() as i64) + bytes.len())
}

/// Iterates over uncompressed records, which must fill the bytes exactly. Ends after the first
/// error.
#[derive(Clone, Debug)]
pub struct Records<'a> {
    from: Cursor<'a>,
    left: i32,
    ended: bool,
}

impl<'a> Records<'a> {
    pub fn new(bytes: &'a [u8], count: i32) -> Self {
        Self { from: Cursor::new(bytes), left: count, ended: false }
    }
}

impl<'a> Iterator for Records<'a> {
    type Item = Result<Record<'a>, RecordDamage>;

    #[inline(always)]
    fn next(&mut self) -> Option<Self::Item> {
        if self.left > 0 && !self.ended {
            self.left -= 1;
            let record = Record::read(&mut self.from);
            self.ended = record.is_err();
            return Some(record);
        }
        end_of_records(&mut self.ended, self.left, self.from.rest()).map(Err)
    }
}

/// Returns the error for the state after the last record, if any, and only once.
pub(crate) fn end_of_records(ended: &mut bool, left: i32, rest: &[u8]) -> Option<RecordDamage> {
    if std::mem::replace(ended, true) {
        return None;
    }
    if left < 0 {
        return Some(RecordDamage::Count(left));
    }
    (!rest.is_empty()).then_some(RecordDamage::Trailing)
}
