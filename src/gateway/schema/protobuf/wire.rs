//! Decodes a message after measuring it: two bytes on the wire can be a kilobyte in memory.

use prost_reflect::{DynamicMessage, Kind, MessageDescriptor};

use super::super::error::InvalidRecord;
use super::super::limits::{TreeSize, descend};
use super::super::varint::{read_slice, read_unsigned};

const VARINT: u64 = 0;
const FIXED_64: u64 = 1;
const LENGTH_DELIMITED: u64 = 2;
const GROUP_START: u64 = 3;
const GROUP_END: u64 = 4;
const FIXED_32: u64 = 5;

/// `depth` is the number of messages around this one.
pub(super) fn decode(
    of: &MessageDescriptor,
    bytes: &[u8],
    depth: usize,
    size: &mut TreeSize,
) -> Result<DynamicMessage, InvalidRecord> {
    measure(Some(of), &mut &*bytes, depth, size)?;
    DynamicMessage::decode(of.clone(), bytes).map_err(InvalidRecord::new)
}

/// Reads to the end of `input` or of the current group. An unknown group has no descriptor.
fn measure(
    of: Option<&MessageDescriptor>,
    input: &mut &[u8],
    depth: usize,
    size: &mut TreeSize,
) -> Result<(), InvalidRecord> {
    let depth = descend(depth)?;
    size.add_object()?;
    while !input.is_empty() {
        size.add_values(1)?;
        let key = read_unsigned(input)?;
        let kind = || field_kind(of?, u32::try_from(key >> 3).ok()?);
        match key & 7 {
            VARINT => _ = read_unsigned(input)?,
            FIXED_64 => _ = read_slice(input, 8)?,
            FIXED_32 => _ = read_slice(input, 4)?,
            GROUP_START => measure(kind().as_ref().and_then(Kind::as_message), input, depth, size)?,
            GROUP_END => return Ok(()),
            LENGTH_DELIMITED => {
                let len = usize::try_from(read_unsigned(input)?).unwrap_or(usize::MAX);
                let mut bytes = read_slice(input, len)?;
                match kind() {
                    Some(Kind::Message(of)) => measure(Some(&of), &mut bytes, depth, size)?,
                    Some(scalar) => size.add_values(packed_values(&scalar, bytes))?,
                    None => {}
                }
            }
            other => return Err(InvalidRecord::new(format_args!("invalid wire type {other}"))),
        }
    }
    Ok(())
}

fn field_kind(of: &MessageDescriptor, number: u32) -> Option<Kind> {
    match of.get_field(number) {
        Some(field) => Some(field.kind()),
        None => of.get_extension(number).map(|extension| extension.kind()),
    }
}

fn packed_values(kind: &Kind, bytes: &[u8]) -> usize {
    match kind {
        Kind::String | Kind::Bytes => 0,
        Kind::Double | Kind::Fixed64 | Kind::Sfixed64 => bytes.len() / 8,
        Kind::Float | Kind::Fixed32 | Kind::Sfixed32 => bytes.len() / 4,
        _ => bytes.iter().filter(|&&byte| byte < 0x80).count(),
    }
}
