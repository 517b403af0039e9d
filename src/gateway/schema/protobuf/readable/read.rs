//! From the wire format to readable JSON.

use prost::Message as _;
use prost::encoding::WireType;
use prost_reflect::prost_types::Any;
use prost_reflect::{Cardinality, EnumDescriptor, FieldDescriptor, Kind, MessageDescriptor};

use super::special::Special;
use super::{
    ANY, NULL_VALUE, TYPE_URL, UNKNOWN_FIELDS, VALUE, holds_null, is_ordinary, packed_type,
    wrapped_field,
};
use crate::error::InvalidRecord;
use crate::limits::{Output, TreeSize, descend};
use crate::protobuf::codec::{first_message, read_indexes};
use crate::protobuf::wire::{Fields, Occurrence, content, read_content, wire_type};
use crate::protobuf::{Model, link};
use crate::scalar::{quote, show_base64, show_float};
use crate::varint::{read_unsigned, read_zigzag};

pub(crate) fn render(
    model: &Model,
    mut payload: &[u8],
    size: &mut TreeSize,
) -> Result<String, InvalidRecord> {
    let mut reader = Reader { output: Output::for_payload(payload), size };
    let of = read_indexes(&model.file, &mut payload)?;
    if of == first_message(&model.file)? {
        reader.message(&of, payload, 0)?;
    } else {
        reader.output.push("{")?;
        reader.typed(&of, of.full_name(), payload, 1)?;
        reader.output.push("}")?;
    }
    Ok(reader.output.finish())
}

struct Reader<'a> {
    output: Output,
    size: &'a mut TreeSize,
}

impl Reader<'_> {
    /// A well-known message that its notation cannot express is shown by its fields.
    fn message(
        &mut self,
        of: &MessageDescriptor,
        bytes: &[u8],
        depth: usize,
    ) -> Result<(), InvalidRecord> {
        let depth = descend(depth)?;
        let fields = Fields::split(of, bytes, self.size)?;
        if let Some(json) = Special::of(of).and_then(|special| special.show(bytes)) {
            return Ok(self.output.push(json)?);
        }
        if let Some(field) = wrapped_field(of) {
            return self.field(&field, fields.of(&field), depth);
        }
        if of.full_name() == VALUE {
            return match of.fields().find(|field| !fields.of(field).is_empty()) {
                Some(field) => self.field(&field, fields.of(&field), depth),
                None => Ok(self.output.push("null")?),
            };
        }
        self.output.push("{")?;
        let any = (of.full_name() == ANY).then(|| self.unpack(of, bytes)).transpose()?.flatten();
        match any {
            Some((packed, any)) => self.typed(&packed, &any.type_url, &any.value, depth)?,
            None => self.members(of, &fields, "", depth)?,
        }
        Ok(self.output.push("}")?)
    }

    fn unpack(
        &mut self,
        of: &MessageDescriptor,
        bytes: &[u8],
    ) -> Result<Option<(MessageDescriptor, Any)>, InvalidRecord> {
        // Each level of `Any` holds a copy of the levels inside it.
        self.size.add_values(bytes.len() / 32)?;
        let any = Any::decode(bytes).map_err(InvalidRecord::new)?;
        Ok(packed_type(of, &any.type_url).map(|packed| (packed, any)))
    }

    /// Writes the members of a message whose type the schema does not imply.
    fn typed(
        &mut self,
        of: &MessageDescriptor,
        url: &str,
        bytes: &[u8],
        depth: usize,
    ) -> Result<(), InvalidRecord> {
        self.key("", TYPE_URL)?;
        self.output.push(quote(url))?;
        if is_ordinary(of) {
            let fields = Fields::split(of, bytes, self.size)?;
            return self.members(of, &fields, ",", depth);
        }
        self.key(",", "value")?;
        self.message(of, bytes, depth)
    }

    /// An absent field is null if it has presence. Of a oneof, only the chosen member is shown.
    fn members(
        &mut self,
        of: &MessageDescriptor,
        fields: &Fields<'_>,
        mut separator: &str,
        depth: usize,
    ) -> Result<(), InvalidRecord> {
        self.size.add_values(of.fields().len())?;
        for field in of.fields() {
            let name = link::original_name(field.name());
            let occurrences = fields.of(&field);
            let is_absent = occurrences.is_empty() && field.supports_presence();
            if is_absent && field.cardinality() == Cardinality::Required {
                return Err(InvalidRecord::new(format_args!("missing field '{name}'")));
            }
            let is_choice = field.containing_oneof().is_some_and(|oneof| !oneof.is_synthetic());
            if is_absent && (is_choice || holds_null(&field)) {
                continue;
            }
            self.key(std::mem::replace(&mut separator, ","), name)?;
            if is_absent {
                self.output.push("null")?;
            } else {
                self.field(&field, occurrences, depth).map_err(|error| error.within(name))?;
            }
        }
        if !fields.unknown.is_empty() {
            self.key(separator, UNKNOWN_FIELDS)?;
            self.output.push(show_base64(&fields.unknown))?;
        }
        Ok(())
    }

    fn field(
        &mut self,
        field: &FieldDescriptor,
        occurrences: &[Occurrence<'_>],
        depth: usize,
    ) -> Result<(), InvalidRecord> {
        let expected = wire_type(field);
        let may_be_packed = field.is_list() && field.kind().as_message().is_none();
        let is_valid =
            |found| found == expected || may_be_packed && found == WireType::LengthDelimited;
        if !occurrences.iter().all(|occurrence| is_valid(occurrence.wire_type)) {
            return Err(InvalidRecord::new("the wire type does not match the field's type"));
        }
        match field.kind() {
            Kind::Message(entry) if field.is_map() => self.entries(&entry, occurrences, depth),
            kind if field.is_list() => self.items(&kind, expected, occurrences, depth),
            kind => self.value(&kind, &content(&kind, occurrences), depth),
        }
    }

    fn items(
        &mut self,
        kind: &Kind,
        wire_type: WireType,
        occurrences: &[Occurrence<'_>],
        depth: usize,
    ) -> Result<(), InvalidRecord> {
        let depth = descend(depth)?;
        let mut index = 0_usize;
        self.output.push("[")?;
        let mut item = |content: &[u8]| {
            self.output.push(if index == 0 { "" } else { "," })?;
            index += 1;
            self.value(kind, content, depth).map_err(|error| error.within(index - 1))
        };
        for occurrence in occurrences {
            let mut content = occurrence.content;
            if occurrence.wire_type == wire_type {
                item(content)?;
                continue;
            }
            while !content.is_empty() {
                item(read_content(wire_type, &mut content)?)?;
            }
        }
        Ok(self.output.push("]")?)
    }

    fn entries(
        &mut self,
        entry: &MessageDescriptor,
        occurrences: &[Occurrence<'_>],
        depth: usize,
    ) -> Result<(), InvalidRecord> {
        let depth = descend(depth)?;
        let key = entry.map_entry_key_field();
        let value = entry.map_entry_value_field();
        let mark = if key.kind() == Kind::String { "" } else { "\"" };
        self.output.push("{")?;
        for (index, occurrence) in occurrences.iter().enumerate() {
            let fields = Fields::split(entry, occurrence.content, self.size)?;
            self.output.push([if index == 0 { "" } else { "," }, mark].concat())?;
            self.field(&key, fields.of(&key), depth)?;
            self.output.push([mark, ":"].concat())?;
            self.field(&value, fields.of(&value), depth)?;
        }
        Ok(self.output.push("}")?)
    }

    fn value(&mut self, kind: &Kind, content: &[u8], depth: usize) -> Result<(), InvalidRecord> {
        match kind {
            Kind::Message(of) => self.message(of, content, depth),
            _ => Ok(self.output.push(scalar(kind, content)?)?),
        }
    }

    fn key(&mut self, separator: &str, name: &str) -> Result<(), InvalidRecord> {
        Ok(self.output.push([separator, &quote(name), ":"].concat())?)
    }
}

/// `content` has the wire type of `kind`. As in Protobuf, an integer that is too wide is truncated.
fn scalar(kind: &Kind, mut content: &[u8]) -> Result<String, InvalidRecord> {
    let narrow = content.first_chunk().copied().unwrap_or_default();
    let wide = content.first_chunk().copied().unwrap_or_default();
    Ok(match kind {
        Kind::Double => show_float(f64::from_le_bytes(wide)),
        Kind::Float => show_float(f32::from_le_bytes(narrow)),
        Kind::Fixed32 => u32::from_le_bytes(narrow).to_string(),
        Kind::Fixed64 => u64::from_le_bytes(wide).to_string(),
        Kind::Sfixed32 => i32::from_le_bytes(narrow).to_string(),
        Kind::Sfixed64 => i64::from_le_bytes(wide).to_string(),
        Kind::Int32 => (read_unsigned(&mut content)? as i32).to_string(),
        Kind::Int64 => read_unsigned(&mut content)?.cast_signed().to_string(),
        Kind::Uint32 => (read_unsigned(&mut content)? as u32).to_string(),
        Kind::Uint64 => read_unsigned(&mut content)?.to_string(),
        Kind::Sint32 => (read_zigzag(&mut content)? as i32).to_string(),
        Kind::Sint64 => read_zigzag(&mut content)?.to_string(),
        Kind::Bool => (read_unsigned(&mut content)? != 0).to_string(),
        Kind::Enum(of) => symbol(of, read_unsigned(&mut content)? as i32),
        Kind::String => quote(&String::from_utf8_lossy(content)),
        Kind::Bytes | Kind::Message(_) => show_base64(content),
    })
}

fn symbol(of: &EnumDescriptor, number: i32) -> String {
    match of.get_value(number) {
        Some(_) if of.full_name() == NULL_VALUE => "null".to_owned(),
        Some(value) => quote(link::original_name(value.name())),
        None => number.to_string(),
    }
}
