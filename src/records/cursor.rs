//! A bounds-checked reader of integers and byte strings, and the matching varint writers.

#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum CursorError {
    #[error("unexpected end of data")]
    Short,
    #[error("a variable-length integer is too long")]
    Varint,
}

#[derive(Clone, Copy, Debug)]
pub struct Cursor<'a> {
    rest: &'a [u8],
}

impl<'a> Cursor<'a> {
    #[inline(always)]
    pub fn new(bytes: &'a [u8]) -> Self {
        Self { rest: bytes }
    }

    #[inline(always)]
    pub fn rest(&self) -> &'a [u8] {
        self.rest
    }

    #[inline(always)]
    pub fn take(&mut self, len: usize) -> Result<&'a [u8], CursorError> {
        let (taken, rest) = self.rest.split_at_checked(len).ok_or(CursorError::Short)?;
        self.rest = rest;
        Ok(taken)
    }

    #[inline(always)]
    pub fn array<const N: usize>(&mut self) -> Result<[u8; N], CursorError> {
        let (taken, rest) = self.rest.split_first_chunk().ok_or(CursorError::Short)?;
        self.rest = rest;
        Ok(*taken)
    }

    #[inline(always)]
    pub fn i8(&mut self) -> Result<i8, CursorError> {
        Ok(i8::from_be_bytes(self.array()?))
    }

    /// Four bytes, big-endian.
    #[inline(always)]
    pub fn i32(&mut self) -> Result<i32, CursorError> {
        Ok(i32::from_be_bytes(self.array()?))
    }

    /// Eight bytes, big-endian.
    #[inline(always)]
    pub fn i64(&mut self) -> Result<i64, CursorError> {
        Ok(i64::from_be_bytes(self.array()?))
    }

    /// Zig-zag LEB128 of 32 bits: at most 5 bytes, and no bits that do not fit.
    #[inline(always)]
    pub fn varint(&mut self) -> Result<i32, CursorError> {
        let raw = self.leb128(5)?;
        let raw = u32::try_from(raw).map_err(|_| CursorError::Varint)?;
        Ok((raw >> 1) as i32 ^ -((raw & 1) as i32))
    }

    /// Zig-zag LEB128 of 64 bits: at most 10 bytes, and no bits that do not fit.
    #[inline(always)]
    pub fn varlong(&mut self) -> Result<i64, CursorError> {
        let raw = self.leb128(10)?;
        Ok((raw >> 1) as i64 ^ -((raw & 1) as i64))
    }

    /// Nearly all varints of a record are one or two bytes long.
    #[inline(always)]
    fn leb128(&mut self, len_max: usize) -> Result<u64, CursorError> {
        let (value, rest) = match self.rest {
            [only @ 0..=0x7f, rest @ ..] => (u64::from(*only), rest),
            [low, high @ 0..=0x7f, rest @ ..] => {
                (u64::from(low & 0x7f) | u64::from(*high) << 7, rest)
            }
            bytes => long_leb128(bytes, len_max)?,
        };
        self.rest = rest;
        Ok(value)
    }
}

/// Returns the value and the remaining bytes. This is not a method, because a cursor whose address
/// is passed to a call cannot stay in registers.
#[cold]
fn long_leb128(bytes: &[u8], len_max: usize) -> Result<(u64, &[u8]), CursorError> {
    let mut value = 0u64;
    for (at, &byte) in bytes.iter().take(len_max).enumerate() {
        let low = u64::from(byte & 0x7f);
        let shift = 7 * at as u32;
        if low << shift >> shift != low {
            return Err(CursorError::Varint);
        }
        value |= low << shift;
        if byte < 0x80 {
            return Ok((value, &bytes[at + 1..]));
        }
    }
    Err(if bytes.len() < len_max { CursorError::Short } else { CursorError::Varint })
}

/// The `N` bytes at `at`, which the caller knows to be within `bytes`.
#[inline]
pub(crate) fn field<const N: usize>(bytes: &[u8], at: usize) -> [u8; N] {
    let mut out = [0; N];
    out.copy_from_slice(&bytes[at..at + N]);
    out
}

/// Appends zig-zag LEB128.
pub fn put_varint(to: &mut Vec<u8>, value: i32) {
    put_leb128(to, u64::from(((value << 1) ^ (value >> 31)) as u32));
}

/// Appends zig-zag LEB128.
pub fn put_varlong(to: &mut Vec<u8>, value: i64) {
    put_leb128(to, ((value << 1) ^ (value >> 63)) as u64);
}

/// Appends a length.
///
/// # Panics
/// If it has more than 31 bits: no part of a batch does.
pub fn put_len(to: &mut Vec<u8>, len: usize) {
    put_varint(to, i32::try_from(len).expect("no part of a batch has 2 GiB"));
}

/// Appends length-prefixed bytes; the length is −1 for null.
pub fn put_nullable(to: &mut Vec<u8>, bytes: Option<&[u8]>) {
    match bytes {
        Some(bytes) => {
            put_len(to, bytes.len());
            to.extend_from_slice(bytes);
        }
        None => put_varint(to, -1),
    }
}

/// The number of bytes that [`put_varlong`] appends, or [`put_varint`] for a 32-bit value.
pub fn varlong_len(value: i64) -> usize {
    let raw = ((value << 1) ^ (value >> 63)) as u64;
    (64 - (raw | 1).leading_zeros()).div_ceil(7) as usize
}

fn put_leb128(to: &mut Vec<u8>, mut value: u64) {
    while value >= 0x80 {
        to.push(value as u8 | 0x80);
        value >>= 7;
    }
    to.push(value as u8);
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn varints_match_protocol_buffers() {
        let cases: [(i64, &[u8]); 9] = [
            (0, &[0]),
            (-1, &[1]),
            (1, &[2]),
            (63, &[0x7e]),
            (-64, &[0x7f]),
            (64, &[0x80, 0x01]),
            (8192, &[0x80, 0x80, 0x01]),
            (i64::from(i32::MAX), &[0xfe, 0xff, 0xff, 0xff, 0x0f]),
            (i64::from(i32::MIN), &[0xff, 0xff, 0xff, 0xff, 0x0f]),
        ];
        for (value, bytes) in cases {
            assert_eq!(Cursor::new(bytes).varint(), Ok(value as i32));
            assert_eq!(Cursor::new(bytes).varlong(), Ok(value));
            let mut int = Vec::new();
            let mut long = Vec::new();
            put_varint(&mut int, value as i32);
            put_varlong(&mut long, value);
            assert_eq!((&int[..], &long[..]), (bytes, bytes));
            assert_eq!(varlong_len(value), bytes.len());
        }
        let longest = [0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 0x01];
        assert_eq!(Cursor::new(&longest).varlong(), Ok(i64::MIN));
    }

    #[test]
    fn varints_that_do_not_fit_are_refused() {
        let int = |bytes: &[u8]| Cursor::new(bytes).varint();
        assert_eq!(int(&[0x80, 0x80, 0x80, 0x80, 0x80, 0x01]), Err(CursorError::Varint));
        assert_eq!(int(&[0xff, 0xff, 0xff, 0xff, 0x1f]), Err(CursorError::Varint));
        assert_eq!(int(&[]), Err(CursorError::Short));
        assert_eq!(int(&[0x80, 0x80]), Err(CursorError::Short));
        let long = |bytes: &[u8]| Cursor::new(bytes).varlong();
        assert_eq!(long(&[0xff; 10]), Err(CursorError::Varint));
        assert_eq!(
            long(&[0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 0x02]),
            Err(CursorError::Varint)
        );
        assert_eq!(long(&[0xff; 9]), Err(CursorError::Short));
    }

    #[test]
    fn reads_past_the_end_fail() {
        let mut cursor = Cursor::new(&[1, 2, 3]);
        assert_eq!(cursor.take(2), Ok(&[1, 2][..]));
        assert_eq!(cursor.take(2), Err(CursorError::Short));
        assert_eq!(cursor.i8(), Ok(3));
        assert_eq!(cursor.i32(), Err(CursorError::Short));
        assert_eq!(cursor.take(usize::MAX), Err(CursorError::Short));
    }
}
