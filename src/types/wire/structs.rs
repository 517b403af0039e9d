//! Reads and writes the fields of stored records: owned strings, nested arrays and tagged fields.

use super::reader::{Malformed, Reader};
use super::writer::Writer;
use crate::Uuid;

/// A stored record does not match its schema.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum WireError {
    /// The input ends inside a field, or a length exceeds the remaining bytes.
    #[error("the data ends inside a field")]
    Truncated,
    #[error("a varint is longer than 32 bits")]
    Varint,
    /// A length is less than -1, the null marker.
    #[error("a length is negative")]
    NegativeLength,
    #[error("a non-nullable field is null")]
    Null,
    #[error("a string is not UTF-8")]
    NotText,
    /// The value of a tagged field is shorter than its declared size.
    #[error("tagged field {0} has a wrong size")]
    TagSize(u32),
    /// The code of a share-partition's record state is not one of Kafka's.
    #[error("unknown delivery state {0}")]
    DeliveryState(i8),
}

impl WireError {
    fn from_malformed(error: Malformed) -> Self {
        match error {
            Malformed::Truncated { .. }
            | Malformed::Count { .. }
            | Malformed::TooManyElements { .. }
            | Malformed::TextTooLong { .. } => Self::Truncated,
            Malformed::Varint { .. } => Self::Varint,
            Malformed::NegativeLength { .. } => Self::NegativeLength,
            Malformed::Null { .. } => Self::Null,
            Malformed::Utf8 { .. } => Self::NotText,
        }
    }
}

type Result<T> = std::result::Result<T, WireError>;

/// Reads the fields of a record key or value in order.
#[derive(Clone, Copy, Debug)]
pub struct StructReader<'a>(Reader<'a>);

impl<'a> StructReader<'a> {
    /// Reads a flexible version.
    pub fn new(bytes: &'a [u8]) -> Self {
        Self(Reader::new(bytes, true))
    }

    /// Reads a version without compact lengths and tagged fields.
    pub fn inflexible(bytes: &'a [u8]) -> Self {
        Self(Reader::new(bytes, false))
    }

    pub fn rest(&self) -> &'a [u8] {
        self.0.rest()
    }

    pub fn skip_rest(&mut self) {
        *self = Self::new(&[]);
    }

    pub fn i8(&mut self) -> Result<i8> {
        self.read(Reader::byte).map(u8::cast_signed)
    }

    pub fn i16(&mut self) -> Result<i16> {
        self.read(Reader::int16)
    }

    pub fn u16(&mut self) -> Result<u16> {
        self.i16().map(i16::cast_unsigned)
    }

    pub fn i32(&mut self) -> Result<i32> {
        self.read(Reader::int32)
    }

    pub fn i64(&mut self) -> Result<i64> {
        self.read(Reader::int64)
    }

    /// Any non-zero byte is true, as in Kafka.
    pub fn bool(&mut self) -> Result<bool> {
        Ok(self.i8()? != 0)
    }

    pub fn uuid(&mut self) -> Result<Uuid> {
        self.read(Reader::uuid)
    }

    pub fn unsigned_varint(&mut self) -> Result<u32> {
        self.read(Reader::varint)
    }

    pub fn bytes(&mut self) -> Result<&'a [u8]> {
        self.nullable_bytes()?.ok_or(WireError::Null)
    }

    pub fn nullable_bytes(&mut self) -> Result<Option<&'a [u8]>> {
        self.read(Reader::nullable_bytes)
    }

    /// Reads a string without copying it.
    pub fn text(&mut self) -> Result<&'a str> {
        self.nullable_text()?.ok_or(WireError::Null)
    }

    /// Reads a nullable string without copying it. Unlike in a request, a compact string may be
    /// longer than 32,767 bytes.
    pub fn nullable_text(&mut self) -> Result<Option<&'a str>> {
        if !self.0.is_flexible() {
            return self.read(Reader::nullable_text);
        }
        self.nullable_bytes()?.map(str::from_utf8).transpose().map_err(|_| WireError::NotText)
    }

    pub fn string(&mut self) -> Result<String> {
        self.text().map(str::to_owned)
    }

    pub fn nullable_string(&mut self) -> Result<Option<String>> {
        Ok(self.nullable_text()?.map(str::to_owned))
    }

    /// Reads an array, calling `element` for each element. An element takes at least one byte.
    pub fn array_of<T>(&mut self, element: impl FnMut(&mut Self) -> Result<T>) -> Result<Vec<T>> {
        self.nullable_array_of(element)?.ok_or(WireError::Null)
    }

    pub fn nullable_array_of<T>(
        &mut self,
        mut element: impl FnMut(&mut Self) -> Result<T>,
    ) -> Result<Option<Vec<T>>> {
        let Some(count) = self.read(Reader::len)? else {
            return Ok(None);
        };
        if count > self.0.remaining() {
            return Err(WireError::Truncated);
        }
        // Do not preallocate: the count is untrusted, and an element may be larger in memory than
        // on disk.
        let mut elements = Vec::new();
        for _ in 0..count {
            elements.push(element(self)?);
        }
        Ok(Some(elements))
    }

    /// Reads the tagged fields that end a struct in a flexible version.
    ///
    /// `field` receives each tag and a reader for its value, and reports whether it knows the tag.
    /// Unknown tags are skipped.
    pub fn tags(
        &mut self,
        mut field: impl FnMut(u32, &mut StructReader<'a>) -> Result<TagUse>,
    ) -> Result<()> {
        if !self.0.is_flexible() {
            return Ok(());
        }
        for _ in 0..self.unsigned_varint()? {
            let (tag, bytes) = self.read(Reader::tagged_field)?;
            let mut value = Self::new(bytes);
            if field(tag, &mut value)? == TagUse::Read && !value.rest().is_empty() {
                return Err(WireError::TagSize(tag));
            }
        }
        Ok(())
    }

    /// Ends a struct whose schema has no tagged fields, skipping any that are present.
    pub fn no_tags(&mut self) -> Result<()> {
        self.tags(|_, _| Ok(TagUse::Unknown))
    }

    fn read<T>(
        &mut self,
        field: impl FnOnce(&mut Reader<'a>) -> std::result::Result<T, Malformed>,
    ) -> Result<T> {
        field(&mut self.0).map_err(WireError::from_malformed)
    }
}

/// What the caller of [`StructReader::tags`] did with a tagged field.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum TagUse {
    /// The tag is known and its whole value was read.
    Read,
    /// The tag is unknown and is skipped.
    Unknown,
}

/// Writes the fields of a record key or value in order.
#[derive(Clone, Debug)]
pub struct StructWriter(Writer);

impl Default for StructWriter {
    /// Writes a flexible version.
    fn default() -> Self {
        Self(Writer::new(0, true))
    }
}

impl StructWriter {
    /// Writes a version without compact lengths and tagged fields.
    pub fn inflexible() -> Self {
        Self(Writer::new(0, false))
    }

    pub fn into_bytes(self) -> Vec<u8> {
        self.0.into_inner().into()
    }

    /// Appends `bytes` without a length prefix.
    pub fn raw(&mut self, bytes: &[u8]) {
        self.0.raw(bytes);
    }

    pub fn i8(&mut self, value: i8) {
        self.raw(&value.to_be_bytes());
    }

    pub fn i16(&mut self, value: i16) {
        self.0.int16(value);
    }

    pub fn u16(&mut self, value: u16) {
        self.i16(value.cast_signed());
    }

    pub fn i32(&mut self, value: i32) {
        self.0.int32(value);
    }

    pub fn i64(&mut self, value: i64) {
        self.0.int64(value);
    }

    pub fn bool(&mut self, value: bool) {
        self.i8(i8::from(value));
    }

    pub fn uuid(&mut self, value: Uuid) {
        self.0.uuid(value);
    }

    pub fn unsigned_varint(&mut self, value: u32) {
        self.0.varint(value);
    }

    pub fn bytes(&mut self, bytes: &[u8]) {
        self.len(bytes.len());
        self.raw(bytes);
    }

    /// Writes a string. An inflexible version truncates it to 32,767 bytes, which is also the limit
    /// for strings in requests.
    pub fn string(&mut self, text: &str) {
        if self.0.is_flexible() { self.bytes(text.as_bytes()) } else { self.0.text(Some(text)) }
    }

    pub fn nullable_string(&mut self, text: Option<&str>) {
        match text {
            Some(text) => self.string(text),
            None => self.0.text(None),
        }
    }

    pub fn array_of<T>(&mut self, elements: &[T], mut element: impl FnMut(&mut Self, &T)) {
        self.len(elements.len());
        for e in elements {
            element(self, e);
        }
    }

    pub fn null_array(&mut self) {
        self.0.len(None);
    }

    /// Ends a struct with the given tagged fields. An inflexible version must have none.
    pub fn tags(&mut self, tags: Tags) {
        assert!(self.0.is_flexible() || tags.count == 0, "inflexible versions have no tags");
        self.0.tag_count(tags.count);
        self.raw(tags.fields.0.as_slice());
    }

    /// Ends a struct that has no tagged fields.
    pub fn no_tags(&mut self) {
        self.0.tag_count(0);
    }

    fn len(&mut self, len: usize) {
        assert!(i32::try_from(len).is_ok(), "records are far smaller than 2 GiB");
        self.0.len(Some(len));
    }
}

/// Collects the tagged fields of a struct, which must be added in ascending tag order.
#[derive(Clone, Debug, Default)]
pub struct Tags {
    count: u32,
    fields: StructWriter,
}

impl Tags {
    /// Adds a field that is encoded by `write`.
    pub fn put(&mut self, tag: u32, write: impl FnOnce(&mut StructWriter)) {
        let mut inner = StructWriter::default();
        write(&mut inner);
        self.count += 1;
        self.fields.unsigned_varint(tag);
        let bytes = inner.0.as_slice();
        let len = u32::try_from(bytes.len()).expect("records are far smaller than 4 GiB");
        self.fields.unsigned_varint(len);
        self.fields.raw(bytes);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn unsigned_varints_match_kafka() {
        for (value, bytes) in [
            (0, &[0][..]),
            (127, &[0x7f]),
            (128, &[0x80, 1]),
            (300, &[0xac, 2]),
            (u32::MAX, &[0xff, 0xff, 0xff, 0xff, 0x0f]),
        ] {
            let mut writer = StructWriter::default();
            writer.unsigned_varint(value);
            assert_eq!(writer.into_bytes(), bytes);
            assert_eq!(StructReader::new(bytes).unsigned_varint(), Ok(value));
        }
        let long = [0xff, 0xff, 0xff, 0xff, 0x1f];
        assert_eq!(StructReader::new(&long).unsigned_varint(), Err(WireError::Varint));
        assert_eq!(StructReader::new(&[0x80; 6]).unsigned_varint(), Err(WireError::Varint));
        assert_eq!(StructReader::new(&[0x80]).unsigned_varint(), Err(WireError::Truncated));
    }

    #[test]
    fn oversized_length_is_rejected_before_allocating() {
        let huge = [0xff, 0xff, 0xff, 0xff, 0x0f, 1, 2];
        assert_eq!(StructReader::new(&huge).bytes(), Err(WireError::Truncated));
        assert_eq!(StructReader::new(&huge).string(), Err(WireError::Truncated));
        assert_eq!(StructReader::new(&huge).array_of(StructReader::i8), Err(WireError::Truncated));
    }

    #[test]
    fn inflexible_lengths_match_kafka() {
        let mut writer = StructWriter::inflexible();
        writer.string("ab");
        writer.nullable_string(None);
        writer.bytes(&[7]);
        writer.array_of(&[1, 2], |w, n| w.i8(*n));
        writer.no_tags();
        let bytes = writer.into_bytes();
        assert_eq!(bytes, [0, 2, b'a', b'b', 0xff, 0xff, 0, 0, 0, 1, 7, 0, 0, 0, 2, 1, 2]);
        let mut reader = StructReader::inflexible(&bytes);
        assert_eq!(reader.text(), Ok("ab"));
        assert_eq!(reader.nullable_text(), Ok(None));
        assert_eq!(reader.bytes(), Ok(&[7][..]));
        assert_eq!(reader.array_of(StructReader::i8), Ok(vec![1, 2]));
        assert_eq!((reader.no_tags(), reader.rest()), (Ok(()), &[][..]));
        assert_eq!(StructReader::inflexible(&[0xff, 0xfe]).text(), Err(WireError::NegativeLength));
        assert_eq!(StructReader::inflexible(&[0x7f; 8]).bytes(), Err(WireError::Truncated));
    }

    #[test]
    fn unknown_tags_are_skipped_and_wrong_sizes_refused() {
        let bytes = [2, 7, 1, 0xaa, 9, 2, 0, 5];
        let mut seen = None;
        let read = StructReader::new(&bytes).tags(|tag, r| {
            if tag != 9 {
                return Ok(TagUse::Unknown);
            }
            seen = Some(r.i16()?);
            Ok(TagUse::Read)
        });
        assert_eq!((read, seen), (Ok(()), Some(5)));
        let short = StructReader::new(&bytes).tags(|_, r| r.i8().map(|_| TagUse::Read));
        assert_eq!(short, Err(WireError::TagSize(9)));
    }
}
