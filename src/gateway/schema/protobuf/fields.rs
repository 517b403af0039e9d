//! The fields of one encoded message, without their content decoded.

use std::borrow::Cow;
use std::collections::HashMap;

use prost::encoding::{WireType, decode_key, encode_key, encode_varint};
use prost_reflect::{FieldDescriptor, Kind, MessageDescriptor};

use crate::error::InvalidRecord;
use crate::limits::{TreeSize, descend};
use crate::varint::{read_slice, read_unsigned};

#[derive(Clone, Copy)]
pub(super) struct Occurrence<'a> {
    number: u32,
    pub(super) wire_type: WireType,
    /// Without the key, a length, or the end of a group.
    pub(super) content: &'a [u8],
}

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
