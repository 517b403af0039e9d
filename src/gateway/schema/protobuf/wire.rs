//! Reads the wire format of messages.

use std::borrow::Cow;
use std::collections::HashMap;

use prost::encoding::{WireType, decode_key, encode_key, encode_varint};
use prost_reflect::{DynamicMessage, FieldDescriptor, Kind, MessageDescriptor};

use crate::error::InvalidRecord;
use crate::limits::{TreeSize, descend};
use crate::varint::{read_slice, read_unsigned};

const VARINT: u64 = 0;
const FIXED_64: u64 = 1;
const LENGTH_DELIMITED: u64 = 2;
const GROUP_START: u64 = 3;
const GROUP_END: u64 = 4;
const FIXED_32: u64 = 5;

/// Decodes a message after measuring it: two bytes on the wire can be a kilobyte in memory.
///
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

#[derive(Clone, Copy)]
pub(super) struct Occurrence<'a> {
    number: u32,
    pub(super) wire_type: WireType,
    /// Without the key, a length, or the end of a group.
    pub(super) content: &'a [u8],
}

/// The fields of one encoded message, without their content decoded.
pub(super) struct Fields<'a> {
    /// Sorted by number, and otherwise in their order on the wire.
    known: Vec<Occurrence<'a>>,
    /// The number of the last member of each oneof.
    chosen: HashMap<i32, u32>,
    pub(super) unknown: Vec<u8>,
}

impl<'a> Fields<'a> {
    pub(super) fn split(
        of: &MessageDescriptor,
        mut input: &'a [u8],
        size: &mut TreeSize,
    ) -> Result<Self, InvalidRecord> {
        let mut fields = Self { known: Vec::new(), chosen: HashMap::new(), unknown: Vec::new() };
        while !input.is_empty() {
            let start = input;
            let occurrence = read_field(&mut input, 0, size)?;
            if occurrence.wire_type == WireType::EndGroup {
                return Err(InvalidRecord::new("a group ends that has not begun"));
            }
            let Some(field) = of.get_field(occurrence.number) else {
                fields.unknown.extend(&start[..start.len() - input.len()]);
                continue;
            };
            let oneof = field.field_descriptor_proto().oneof_index;
            fields.chosen.extend(oneof.map(|oneof| (oneof, occurrence.number)));
            fields.known.push(occurrence);
        }
        fields.known.sort_by_key(|occurrence| occurrence.number);
        Ok(fields)
    }

    pub(super) fn of(&self, field: &FieldDescriptor) -> &[Occurrence<'a>] {
        let number = field.number();
        let oneof = field.field_descriptor_proto().oneof_index;
        if oneof.is_some_and(|oneof| self.chosen.get(&oneof) != Some(&number)) {
            return &[];
        }
        let start = self.known.partition_point(|occurrence| occurrence.number < number);
        &self.known[start..self.known.partition_point(|occurrence| occurrence.number <= number)]
    }
}

impl Occurrence<'_> {
    /// Appends the field as it is on the wire.
    pub(super) fn encode(&self, output: &mut Vec<u8>) {
        encode_key(self.number, self.wire_type, output);
        if self.wire_type == WireType::LengthDelimited {
            encode_varint(self.content.len() as u64, output);
        }
        output.extend(self.content);
        if self.wire_type == WireType::StartGroup {
            encode_key(self.number, WireType::EndGroup, output);
        }
    }
}

/// The content of a singular field. Messages are merged, and of scalars the last counts.
pub(super) fn content<'a>(kind: &Kind, occurrences: &[Occurrence<'a>]) -> Cow<'a, [u8]> {
    match (kind, occurrences) {
        (Kind::Message(_), [_, _, ..]) => {
            occurrences.iter().flat_map(|occurrence| occurrence.content).copied().collect()
        }
        (_, [.., last]) => last.content.into(),
        (Kind::Message(_) | Kind::String | Kind::Bytes, []) => Cow::Borrowed(&[]),
        (_, []) => Cow::Borrowed(&[0; 8]),
    }
}

fn read_field<'a>(
    input: &mut &'a [u8],
    depth: usize,
    size: &mut TreeSize,
) -> Result<Occurrence<'a>, InvalidRecord> {
    size.add_values(1)?;
    let (number, wire_type) = decode_key(input).map_err(InvalidRecord::new)?;
    let content = match wire_type {
        WireType::StartGroup => read_group(input, descend(depth)?, size)?,
        _ => read_content(wire_type, input)?,
    };
    Ok(Occurrence { number, wire_type, content })
}

fn read_group<'a>(
    input: &mut &'a [u8],
    depth: usize,
    size: &mut TreeSize,
) -> Result<&'a [u8], InvalidRecord> {
    let start = *input;
    loop {
        let len = start.len() - input.len();
        if read_field(input, depth, size)?.wire_type == WireType::EndGroup {
            return Ok(&start[..len]);
        }
    }
}

/// Reads what follows a key, or one value of a packed field.
pub(super) fn read_content<'a>(
    wire_type: WireType,
    input: &mut &'a [u8],
) -> Result<&'a [u8], InvalidRecord> {
    let len = match wire_type {
        WireType::Varint => {
            let mut rest = *input;
            read_unsigned(&mut rest)?;
            input.len() - rest.len()
        }
        WireType::ThirtyTwoBit => 4,
        WireType::SixtyFourBit => 8,
        WireType::LengthDelimited => usize::try_from(read_unsigned(input)?).unwrap_or(usize::MAX),
        WireType::StartGroup | WireType::EndGroup => 0,
    };
    read_slice(input, len)
}

/// The wire type of one value of a field, when it is not packed.
pub(super) fn wire_type(field: &FieldDescriptor) -> WireType {
    if field.is_group() { WireType::StartGroup } else { field.kind().wire_type() }
}
