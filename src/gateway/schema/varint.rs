//! The variable-length integers of Avro and Protobuf, and the slices whose length they give.

use prost::encoding::{decode_varint, encode_varint};

use super::error::InvalidRecord;

pub(super) fn read_unsigned(input: &mut &[u8]) -> Result<u64, InvalidRecord> {
    decode_varint(input).map_err(|_| InvalidRecord::new("truncated or malformed integer"))
}

pub(super) fn read_zigzag(input: &mut &[u8]) -> Result<i64, InvalidRecord> {
    let zigzag = read_unsigned(input)?;
    Ok((zigzag >> 1).cast_signed() ^ -(zigzag & 1).cast_signed())
}

pub(super) fn read_int(input: &mut &[u8]) -> Result<i32, InvalidRecord> {
    read_zigzag(input)?.try_into().map_err(|_| InvalidRecord::new("an int exceeds 32 bits"))
}

/// Reads a length or an index.
pub(super) fn read_size(input: &mut &[u8]) -> Result<usize, InvalidRecord> {
    let size = read_zigzag(input)?;
    size.try_into().map_err(|_| InvalidRecord::new(format_args!("invalid length or index {size}")))
}

pub(super) fn read_slice<'a>(input: &mut &'a [u8], len: usize) -> Result<&'a [u8], InvalidRecord> {
    let left = input.len();
    input.split_off(..len).ok_or_else(|| {
        InvalidRecord::new(format_args!("truncated record: expected {len} bytes, found {left}"))
    })
}

/// Reads a length, and that many bytes.
pub(super) fn read_bytes<'a>(input: &mut &'a [u8]) -> Result<&'a [u8], InvalidRecord> {
    let len = read_size(input)?;
    read_slice(input, len)
}

pub(super) fn write_zigzag(value: i64, output: &mut Vec<u8>) {
    encode_varint(((value << 1) ^ (value >> 63)).cast_unsigned(), output);
}

pub(super) fn write_size(size: usize, output: &mut Vec<u8>) {
    encode_varint((size as u64) << 1, output);
}

pub(super) fn write_bytes(bytes: &[u8], output: &mut Vec<u8>) {
    write_size(bytes.len(), output);
    output.extend_from_slice(bytes);
}
