//! From readable JSON to the wire format, as Protobuf's own libraries write it: the fields in the
//! order of their numbers, and then the unknown ones.

use std::collections::{BTreeMap, HashMap};

use prost::Message as _;
use prost::encoding::{WireType, encode_key, encode_varint};
use prost_reflect::prost_types::Any;
use prost_reflect::{EnumDescriptor, FieldDescriptor, Kind, MessageDescriptor};

use super::special::Special;
use super::{
    ANY, NULL_VALUE, TYPE_URL, UNKNOWN_FIELDS, VALUE, holds_null, is_ordinary, packed_type,
    wrapped_field,
};
use crate::document::{Json, Member};
use crate::error::InvalidRecord;
use crate::limits::TreeSize;
use crate::protobuf::codec::{indexes, message_or_first};
use crate::protobuf::wire::{Fields, wire_type};
use crate::protobuf::{Model, link};
use crate::scalar::{base64, float, integer};
use crate::varint::write_zigzag;

/// Returns the message indexes and the message.
pub(crate) fn compose(model: &Model, json: &str) -> Result<[Vec<u8>; 2], InvalidRecord> {
    let json = Json::parse(json, &mut TreeSize::default())?;
    let name = json.get(TYPE_URL).map(|name| name.as_str().unwrap_or_default());
    let of = message_or_first(&model.file, name)?;
    let write = if name.is_some() { typed } else { message };
    let parts = [indexes(&of), write(&of, &json, &mut TreeSize::default())?];
    // Nothing is written that could not be read.
    super::render(model, &parts.concat(), &mut TreeSize::default())?;
    Ok(parts)
}

/// Recurses along the JSON, whose depth is limited. `work` counts the fields of the messages.
pub(super) fn message(
    of: &MessageDescriptor,
    json: &Json<'_>,
    work: &mut TreeSize,
) -> Result<Vec<u8>, InvalidRecord> {
    if let Some(only) = wrapped_field(of).or_else(|| field_of_value(of, json)) {
        let mut output = Vec::new();
        return field(&only, json, &mut output, work).map(|()| output);
    }
    match (json, Special::of(of), json.get(TYPE_URL)) {
        (_, _, Some(url)) if of.full_name() == ANY => any(of, url, json, work),
        (Json::Object(all), _, _) => members(of, all.iter(), work),
        (_, Some(special), _) => special.parse(json),
        _ => Err(InvalidRecord::expected(format_args!("an object of {}", of.name()), json.kind())),
    }
}

/// The member of `google.protobuf.Value` that holds this kind of JSON.
fn field_of_value(of: &MessageDescriptor, json: &Json<'_>) -> Option<FieldDescriptor> {
    let name = match json {
        _ if of.full_name() != VALUE => return None,
        Json::Null => "null_value",
        Json::Bool(_) => "bool_value",
        Json::Number(_) => "number_value",
        Json::String(_) => "string_value",
        Json::Array(_) => "list_value",
        Json::Object(_) => "struct_value",
    };
    of.get_field_by_name(name)
}

fn any(
    of: &MessageDescriptor,
    url: &Json<'_>,
    json: &Json<'_>,
    work: &mut TreeSize,
) -> Result<Vec<u8>, InvalidRecord> {
    let type_url = url.as_str().unwrap_or_default().to_owned();
    let packed = packed_type(of, &type_url);
    let packed = packed.ok_or_else(|| InvalidRecord::expected("a type of the schema", url))?;
    Ok(Any { type_url, value: typed(&packed, json, work)? }.encode_to_vec())
}

/// Writes a message whose JSON also names its type.
fn typed(
    of: &MessageDescriptor,
    json: &Json<'_>,
    work: &mut TreeSize,
) -> Result<Vec<u8>, InvalidRecord> {
    let others = json.members().iter().filter(|(name, _)| name != TYPE_URL);
    match json.get("value") {
        _ if is_ordinary(of) => members(of, others, work),
        Some(value) if others.count() == 1 => message(of, value, work),
        _ => Err(InvalidRecord::new("expected the members '@type' and 'value'")),
    }
}

fn unknown_fields(
    of: &MessageDescriptor,
    json: &Json<'_>,
    work: &mut TreeSize,
) -> Result<Vec<u8>, InvalidRecord> {
    let bytes = base64(json)?;
    if Fields::split(of, &bytes, work)?.unknown != bytes {
        return Err(InvalidRecord::new("it has a field of the schema"));
    }
    Ok(bytes)
}

fn members<'j>(
    of: &MessageDescriptor,
    members: impl Iterator<Item = &'j Member<'j>>,
    work: &mut TreeSize,
) -> Result<Vec<u8>, InvalidRecord> {
    work.add_values(of.fields().len())?;
    let named = |field: FieldDescriptor| (link::original_name(field.name()).to_owned(), field);
    let fields: HashMap<_, _> = of.fields().map(named).collect();
    let mut encoded = BTreeMap::new();
    // By the oneof of a field, or else by its number.
    let mut given = HashMap::new();
    for (name, value) in members {
        if name == UNKNOWN_FIELDS {
            encoded.insert(
                u32::MAX,
                unknown_fields(of, value, work).map_err(|error| error.within(name))?,
            );
            continue;
        }
        // A field has its name in the schema, or else that of Protobuf's JSON mapping.
        let found = fields.get(name.as_ref()).cloned().or_else(|| of.get_field_by_json_name(name));
        let found =
            found.ok_or_else(|| InvalidRecord::new(format_args!("unknown field '{name}'")))?;
        if *value == Json::Null && !holds_null(&found) {
            continue;
        }
        let slot = found.field_descriptor_proto().oneof_index.ok_or(found.number());
        if let Some(other) = given.insert(slot, name) {
            return Err(InvalidRecord::new(format_args!(
                "'{other}' and '{name}' exclude each other"
            )));
        }
        let output = encoded.entry(found.number()).or_default();
        field(&found, value, output, work).map_err(|error| error.within(name))?;
    }
    Ok(encoded.into_values().flatten().collect())
}

fn field(
    of: &FieldDescriptor,
    json: &Json<'_>,
    output: &mut Vec<u8>,
    work: &mut TreeSize,
) -> Result<(), InvalidRecord> {
    match (of.kind(), json) {
        (Kind::Message(entry), Json::Object(entries)) if of.is_map() => {
            for (key, value) in entries {
                let content =
                    map_entry(&entry, key, value, work).map_err(|error| error.within(key))?;
                write_field(of, &content, output);
            }
        }
        _ if of.is_map() => return Err(InvalidRecord::expected("an object", json.kind())),
        (kind, Json::Array(items)) if of.is_list() => {
            let mut packed = Vec::new();
            for (index, item) in items.iter().enumerate() {
                match value(&kind, item, work).map_err(|error| error.within(index))? {
                    content if of.is_packed() => packed.extend(content),
                    content => write_field(of, &content, output),
                }
            }
            if !packed.is_empty() {
                write_delimited(of.number(), &packed, output);
            }
        }
        _ if of.is_list() => return Err(InvalidRecord::expected("an array", json.kind())),
        (kind, _) => {
            let content = value(&kind, json, work)?;
            let is_default = match kind.wire_type() {
                WireType::LengthDelimited => content.is_empty(),
                _ => content.iter().all(|byte| *byte == 0),
            };
            if of.supports_presence() || !is_default {
                write_field(of, &content, output);
            }
        }
    }
    Ok(())
}

/// An entry has its key and its value even if they are the defaults.
fn map_entry(
    of: &MessageDescriptor,
    key: &str,
    json: &Json<'_>,
    work: &mut TreeSize,
) -> Result<Vec<u8>, InvalidRecord> {
    let key_field = of.map_entry_key_field();
    let value_field = of.map_entry_value_field();
    let key = match (key_field.kind(), key.parse()) {
        (Kind::Bool, Ok(key)) => Json::Bool(key),
        (Kind::String, _) => Json::String(key.into()),
        // With other notations, two keys could be the same.
        _ if key.parse::<i128>().is_ok_and(|number| number.to_string() == key) => {
            Json::Number(key.into())
        }
        (kind, _) => {
            return Err(InvalidRecord::new(format_args!("expected a key of type {kind:?}")));
        }
    };
    let mut output = Vec::new();
    write_field(&key_field, &value(&key_field.kind(), &key, work)?, &mut output);
    write_field(&value_field, &value(&value_field.kind(), json, work)?, &mut output);
    Ok(output)
}

pub(super) fn write_field(of: &FieldDescriptor, content: &[u8], output: &mut Vec<u8>) {
    let wire_type = wire_type(of);
    if wire_type == WireType::LengthDelimited {
        return write_delimited(of.number(), content, output);
    }
    encode_key(of.number(), wire_type, output);
    output.extend(content);
    if wire_type == WireType::StartGroup {
        encode_key(of.number(), WireType::EndGroup, output);
    }
}

fn write_delimited(number: u32, content: &[u8], output: &mut Vec<u8>) {
    encode_key(number, WireType::LengthDelimited, output);
    encode_varint(content.len() as u64, output);
    output.extend(content);
}

/// Returns the content of one value. An integer may be in quotes, as in Protobuf's JSON mapping.
pub(super) fn value(
    kind: &Kind,
    json: &Json<'_>,
    work: &mut TreeSize,
) -> Result<Vec<u8>, InvalidRecord> {
    let digits = json.as_number_or_str().unwrap_or(json.kind());
    let name = format_args!("{kind:?}");
    Ok(match (kind, json) {
        (Kind::Message(of), _) => message(of, json, work)?,
        (Kind::String, Json::String(text)) => text.as_bytes().into(),
        (Kind::Bool, Json::Bool(value)) => vec![u8::from(*value)],
        (Kind::String | Kind::Bool, _) => return Err(InvalidRecord::expected(name, json.kind())),
        (Kind::Bytes, _) => base64(json)?,
        (Kind::Double, _) => float::<f64>(json, "double")?.to_le_bytes().into(),
        (Kind::Float, _) => float::<f32>(json, "float")?.to_le_bytes().into(),
        (Kind::Fixed32, _) => integer::<u32>(digits, name)?.to_le_bytes().into(),
        (Kind::Fixed64, _) => integer::<u64>(digits, name)?.to_le_bytes().into(),
        (Kind::Sfixed32, _) => integer::<i32>(digits, name)?.to_le_bytes().into(),
        (Kind::Sfixed64, _) => integer::<i64>(digits, name)?.to_le_bytes().into(),
        (Kind::Int32, _) => varint(i64::from(integer::<i32>(digits, name)?).cast_unsigned()),
        (Kind::Int64, _) => varint(integer::<i64>(digits, name)?.cast_unsigned()),
        (Kind::Uint32, _) => varint(integer::<u32>(digits, name)?.into()),
        (Kind::Uint64, _) => varint(integer(digits, name)?),
        (Kind::Sint32, _) => zigzag(integer::<i32>(digits, name)?.into()),
        (Kind::Sint64, _) => zigzag(integer(digits, name)?),
        (Kind::Enum(of), _) => varint(i64::from(enum_number(of, json)?).cast_unsigned()),
    })
}

fn enum_number(of: &EnumDescriptor, json: &Json<'_>) -> Result<i32, InvalidRecord> {
    let number = match json {
        Json::Null if of.full_name() == NULL_VALUE => Some(0),
        Json::Number(digits) => digits.parse().ok(),
        Json::String(name) => of
            .get_value_by_name(name)
            .or_else(|| of.get_value_by_name(&link::renamed(name, of.path().last()?)))
            .map(|value| value.number()),
        _ => None,
    };
    number.ok_or_else(|| InvalidRecord::expected(format_args!("a value of {}", of.name()), json))
}

fn varint(value: u64) -> Vec<u8> {
    let mut bytes = Vec::new();
    encode_varint(value, &mut bytes);
    bytes
}

fn zigzag(value: i64) -> Vec<u8> {
    let mut bytes = Vec::new();
    write_zigzag(value, &mut bytes);
    bytes
}
