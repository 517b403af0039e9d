//! A bounds-checked reader of primitive types.

use std::str;

use crate::Uuid;

/// Why a request cannot be decoded. Kafka closes the connection in each of these cases.
///
/// In every variant, `at` is the byte position of the field.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Malformed {
    #[error("the request ends inside the field at byte {at}")]
    Truncated { at: usize },
    #[error("an array of {count} elements at byte {at} with {remaining} bytes left")]
    Count { count: usize, at: usize, remaining: usize },
    #[error("more than {limit} array elements in one request")]
    TooManyElements { limit: usize },
    /// A negative length or count other than the null marker.
    #[error("invalid length {length} at byte {at}")]
    NegativeLength { length: i32, at: usize },
    /// A string longer than Kafka accepts in any version.
    #[error("a string of {len} bytes at byte {at} exceeds the limit")]
    TextTooLong { len: usize, at: usize },
    #[error("a varint of more than 32 bits at byte {at}")]
    Varint { at: usize },
    #[error("unexpected null at byte {at}")]
    Null { at: usize },
    #[error("a string that is not UTF-8 at byte {at}")]
    Utf8 { at: usize },
}

/// The maximum string length: the range of an `i16` length, which Kafka also enforces for compact
/// strings.
pub const TEXT_BYTES_MAX: usize = i16::MAX as usize;

/// A cursor that never reads out of bounds and never allocates.
#[derive(Clone, Copy, Debug)]
pub struct Reader<'a> {
    bytes: &'a [u8],
    at: usize,
    flexible: bool,
}

impl<'a> Reader<'a> {
    /// Starts at the beginning of `bytes`. `flexible` versions have compact lengths and tagged
    /// fields.
    #[inline]
    pub fn new(bytes: &'a [u8], flexible: bool) -> Self {
        Self { bytes, at: 0, flexible }
    }

    /// Starts at position `at`, which must be within `bytes`.
    #[inline]
    pub fn at(bytes: &'a [u8], at: usize, flexible: bool) -> Self {
        assert!(at <= bytes.len(), "the start position is within the input");
        Self { bytes, at, flexible }
    }

    #[inline]
    pub fn position(&self) -> usize {
        self.at
    }

    #[inline]
    pub fn remaining(&self) -> usize {
        self.bytes.len() - self.at
    }

    #[inline]
    pub(super) fn rest(&self) -> &'a [u8] {
        &self.bytes[self.at..]
    }

    #[inline]
    pub fn is_flexible(&self) -> bool {
        self.flexible
    }

    #[inline]
    pub fn byte(&mut self) -> Result<u8, Malformed> {
        Ok(self.array::<1>()?[0])
    }

    #[inline]
    pub fn int16(&mut self) -> Result<i16, Malformed> {
        self.array().map(i16::from_be_bytes)
    }

    #[inline]
    pub fn int32(&mut self) -> Result<i32, Malformed> {
        self.array().map(i32::from_be_bytes)
    }

    #[inline]
    pub fn int64(&mut self) -> Result<i64, Malformed> {
        self.array().map(i64::from_be_bytes)
    }

    #[inline]
    pub fn uuid(&mut self) -> Result<Uuid, Malformed> {
        self.array().map(Uuid::from_bytes)
    }

    #[inline]
    pub fn nullable_text(&mut self) -> Result<Option<&'a str>, Malformed> {
        let at = self.at;
        let Some(len) = self.text_len()? else { return Ok(None) };
        let text = str::from_utf8(self.take(len)?).map_err(|_| Malformed::Utf8 { at })?;
        Ok(Some(text))
    }

    #[inline]
    pub fn text(&mut self) -> Result<&'a str, Malformed> {
        let at = self.at;
        self.nullable_text()?.ok_or(Malformed::Null { at })
    }

    /// Reads a string length of at most 32,767 bytes, as in Kafka. Returns `None` for null.
    #[inline]
    pub fn text_len(&mut self) -> Result<Option<usize>, Malformed> {
        let at = self.at;
        if self.flexible {
            return match self.len()? {
                Some(len) if len > TEXT_BYTES_MAX => Err(Malformed::TextTooLong { len, at }),
                len => Ok(len),
            };
        }
        let length = self.int16()?;
        length_or_null(length.into(), at)
    }

    /// Reads a nullable byte array or record set.
    #[inline]
    pub fn nullable_bytes(&mut self) -> Result<Option<&'a [u8]>, Malformed> {
        match self.len()? {
            Some(len) => self.take(len).map(Some),
            None => Ok(None),
        }
    }

    /// Reads a byte length or element count, without checking it against the remaining bytes.
    /// Returns `None` for null.
    #[inline]
    pub fn len(&mut self) -> Result<Option<usize>, Malformed> {
        if self.flexible {
            return Ok((self.varint()? as usize).checked_sub(1));
        }
        let at = self.at;
        let length = self.int32()?;
        length_or_null(length, at)
    }

    /// Reads an element count, treating null as 0. Fails if that many elements of at least `least`
    /// bytes cannot fit in the remaining input.
    #[inline]
    pub fn elements(&mut self, least: usize) -> Result<usize, Malformed> {
        let at = self.at;
        let count = self.len()?.unwrap_or(0);
        self.check_count(count, least, at)
    }

    /// Like [`Reader::elements`], for a non-nullable array.
    #[inline]
    pub fn elements_not_null(&mut self, least: usize) -> Result<usize, Malformed> {
        let at = self.at;
        let count = self.len()?.ok_or(Malformed::Null { at })?;
        self.check_count(count, least, at)
    }

    /// Reads the number of tagged fields, which must fit in the remaining input. Returns 0 for an
    /// inflexible version.
    #[inline]
    pub fn tag_count(&mut self) -> Result<usize, Malformed> {
        if !self.flexible {
            return Ok(0);
        }
        let at = self.at;
        let count = self.varint()? as usize;
        // A tagged field has a tag and a size, so it takes at least two bytes.
        self.check_count(count, 2, at)
    }

    #[inline]
    pub fn skip_tag(&mut self) -> Result<(), Malformed> {
        self.tagged_field().map(|_| ())
    }

    #[inline]
    pub fn tagged_field(&mut self) -> Result<(u32, &'a [u8]), Malformed> {
        let tag = self.varint()?;
        let size = self.varint()? as usize;
        Ok((tag, self.take(size)?))
    }

    /// Skips the tagged fields at the end of a struct.
    #[inline]
    pub fn skip_tags(&mut self) -> Result<(), Malformed> {
        let count = self.tag_count()?;
        (0..count).try_for_each(|_| self.skip_tag())
    }

    #[inline]
    pub fn take(&mut self, len: usize) -> Result<&'a [u8], Malformed> {
        let taken = self.rest().get(..len).ok_or(Malformed::Truncated { at: self.at })?;
        self.at += len;
        Ok(taken)
    }

    /// Reads an unsigned varint of at most 32 bits.
    #[inline]
    pub(super) fn varint(&mut self) -> Result<u32, Malformed> {
        match self.bytes.get(self.at) {
            Some(&only @ 0..=0x7f) => {
                self.at += 1;
                Ok(only.into())
            }
            _ => self.long_varint(),
        }
    }

    fn long_varint(&mut self) -> Result<u32, Malformed> {
        let at = self.at;
        let mut value = 0_u64;
        for shift in [0, 7, 14, 21, 28] {
            let byte = self.byte()?;
            value |= u64::from(byte & 0x7f) << shift;
            if byte & 0x80 == 0 {
                return u32::try_from(value).map_err(|_| Malformed::Varint { at });
            }
        }
        Err(Malformed::Varint { at })
    }

    #[inline]
    fn check_count(&self, count: usize, least: usize, at: usize) -> Result<usize, Malformed> {
        let remaining = self.remaining();
        match count.checked_mul(least.max(1)) {
            Some(bytes) if bytes <= remaining => Ok(count),
            _ => Err(Malformed::Count { count, at, remaining }),
        }
    }

    fn array<const N: usize>(&mut self) -> Result<[u8; N], Malformed> {
        let array = *self.rest().first_chunk().ok_or(Malformed::Truncated { at: self.at })?;
        self.at += N;
        Ok(array)
    }
}

fn length_or_null(length: i32, at: usize) -> Result<Option<usize>, Malformed> {
    match length {
        -1 => Ok(None),
        _ => {
            usize::try_from(length).map(Some).map_err(|_| Malformed::NegativeLength { length, at })
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn null_and_empty_are_distinct_in_both_encodings() {
        let classic = [0xff, 0xff, 0, 0, 0, 1, b'a', 0xff, 0xff, 0xff, 0xff, 0, 0, 0, 0];
        let mut reader = Reader::new(&classic, false);
        assert_eq!(reader.nullable_text(), Ok(None));
        assert_eq!(reader.text(), Ok(""));
        assert_eq!(reader.text(), Ok("a"));
        assert_eq!(reader.nullable_bytes(), Ok(None));
        assert_eq!(reader.nullable_bytes(), Ok(Some(&[][..])));
        assert_eq!(reader.remaining(), 0);

        let compact = [0, 1, 2, b'a', 0, 1];
        let mut reader = Reader::new(&compact, true);
        assert_eq!(reader.nullable_text(), Ok(None));
        assert_eq!(reader.text(), Ok(""));
        assert_eq!(reader.text(), Ok("a"));
        assert_eq!(reader.nullable_bytes(), Ok(None));
        assert_eq!(reader.nullable_bytes(), Ok(Some(&[][..])));
    }

    #[test]
    fn compact_strings_have_the_same_length_limit() {
        let with_length = |len: usize| {
            // The length plus one, in three groups of seven bits.
            let varint = [len as u8 | 0x80, (len >> 7) as u8 | 0x80, (len >> 14) as u8];
            [&varint[..], &vec![b'a'; len - 1]].concat()
        };
        assert!(Reader::new(&with_length(TEXT_BYTES_MAX + 1), true).text().is_ok());
        let error = Malformed::TextTooLong { len: TEXT_BYTES_MAX + 1, at: 0 };
        let too_long = with_length(TEXT_BYTES_MAX + 2);
        assert_eq!(Reader::new(&too_long, true).text(), Err(error));
    }

    #[test]
    fn counts_beyond_the_remaining_bytes_are_refused() {
        let body = [0x7f, 0xff, 0xff, 0xff];
        let error = Malformed::Count { count: 0x7fff_ffff, at: 0, remaining: 0 };
        assert_eq!(Reader::new(&body, false).elements(1), Err(error));
        let body = [0xff, 0xff, 0xff, 0xff, 0x0f];
        let error = Malformed::Count { count: 0xffff_fffe, at: 0, remaining: 0 };
        assert_eq!(Reader::new(&body, true).elements(1), Err(error));
        let two_of_three_bytes = [3, 0, 0, 0, 0, 0];
        assert!(Reader::new(&two_of_three_bytes, true).elements(3).is_err());
        assert_eq!(Reader::new(&two_of_three_bytes, true).elements(2), Ok(2));
    }

    #[test]
    pub(super) fn varints_longer_than_32_bits_and_negative_lengths_are_refused() {
        let too_long = [0xff, 0xff, 0xff, 0xff, 0xff, 0x01];
        assert_eq!(Reader::new(&too_long, true).len(), Err(Malformed::Varint { at: 0 }));
        let too_large = [0xff, 0xff, 0xff, 0xff, 0x1f];
        assert_eq!(Reader::new(&too_large, true).len(), Err(Malformed::Varint { at: 0 }));
        let negative = [0xff, 0xff, 0xff, 0xfe];
        let error = Malformed::NegativeLength { length: -2, at: 0 };
        assert_eq!(Reader::new(&negative, false).len(), Err(error));
    }
}
