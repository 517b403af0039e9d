//! Converts between Protobuf's JSON mapping and Confluent's payload.
//!
//! A payload starts with the path of its message type in the file: a count, then the index at each
//! level of nesting, all as zigzag varints. A count of zero stands for the first message.

use prost::Message;
use prost_reflect::{
    Cardinality, DynamicMessage, FileDescriptor, MessageDescriptor, ReflectMessage, Value,
};

use super::super::document;
use super::super::error::InvalidRecord;
use super::super::limits::{Output, TreeSize, descend};
use super::super::varint::{read_size, write_size};
use super::{Model, standard, wire};

pub(crate) fn encode(
    model: &Model,
    json: &str,
    name: Option<&str>,
) -> Result<Vec<u8>, InvalidRecord> {
    check_convertible(model)?;
    let of = message_or_first(&model.file, name)?;
    document::check(json, &mut TreeSize::default())?;
    let mut deserializer = serde_json::Deserializer::from_str(json);
    let message = DynamicMessage::deserialize(of.clone(), &mut deserializer);
    let body = message.map_err(InvalidRecord::new)?.encode_to_vec();
    // Nothing is written that could not be read.
    read_message(&of, &body, 0, &mut TreeSize::default())?;
    Ok([indexes(&of), body].concat())
}

pub(crate) fn decode(
    model: &Model,
    mut payload: &[u8],
    size: &mut TreeSize,
) -> Result<String, InvalidRecord> {
    check_convertible(model)?;
    let mut output = Output::for_payload(payload);
    let of = read_indexes(&model.file, &mut payload)?;
    standard::write(&of, payload, 0, size, &mut output)?;
    Ok(output.finish())
}

fn check_convertible(model: &Model) -> Result<(), InvalidRecord> {
    let ambiguous = |name| {
        InvalidRecord::new(format_args!(
            "two fields or enum values of the schema have the name '{name}' in JSON"
        ))
    };
    model.ambiguous_name.as_ref().map_or(Ok(()), |name| Err(ambiguous(name)))
}

pub(super) fn first_message(file: &FileDescriptor) -> Result<MessageDescriptor, InvalidRecord> {
    file.messages().next().ok_or_else(|| InvalidRecord::new("the schema defines no message"))
}

pub(super) fn message_or_first(
    file: &FileDescriptor,
    name: Option<&str>,
) -> Result<MessageDescriptor, InvalidRecord> {
    let Some(name) = name else { return first_message(file) };
    let message = file.parent_pool().get_message_by_name(name);
    message
        .filter(|message| message.parent_file() == *file)
        .ok_or_else(|| InvalidRecord::new(format_args!("the schema defines no message '{name}'")))
}

pub(super) fn indexes(of: &MessageDescriptor) -> Vec<u8> {
    // The descriptor's path alternates between a field number of descriptor.proto and an index.
    let path: Vec<i32> = of.path().iter().copied().skip(1).step_by(2).collect();
    let path = if path == [0] { &[] } else { &path[..] };
    let mut bytes = Vec::new();
    write_size(path.len(), &mut bytes);
    path.iter().for_each(|index| write_size(index.unsigned_abs() as usize, &mut bytes));
    bytes
}

pub(super) fn read_indexes(
    file: &FileDescriptor,
    input: &mut &[u8],
) -> Result<MessageDescriptor, InvalidRecord> {
    let mut message: Option<MessageDescriptor> = None;
    for _ in 0..read_size(input)? {
        let index = read_size(input)?;
        let child = match &message {
            Some(parent) => parent.child_messages().nth(index),
            None => file.messages().nth(index),
        };
        let unknown = || InvalidRecord::new(format_args!("no message has the index {index}"));
        message = Some(child.ok_or_else(unknown)?);
    }
    message.map_or_else(|| first_message(file), Ok)
}

pub(super) fn read_message(
    of: &MessageDescriptor,
    bytes: &[u8],
    depth: usize,
    size: &mut TreeSize,
) -> Result<DynamicMessage, InvalidRecord> {
    let message = wire::decode(of, bytes, depth, size)?;
    check_message(&message, depth, size)?;
    Ok(message)
}

/// Checks what prost-reflect does not: required fields, and the limits inside an `Any`, whose
/// content it decodes while it writes the JSON.
fn check_message(
    message: &DynamicMessage,
    depth: usize,
    size: &mut TreeSize,
) -> Result<(), InvalidRecord> {
    let of = message.descriptor();
    let depth = descend(depth)?;
    if of.full_name() == "google.protobuf.Any" {
        return check_any(message, depth, size);
    }
    for field in of.fields() {
        // Each field is in the JSON, so this loop is bounded like the output.
        size.add_values(1)?;
        if field.cardinality() == Cardinality::Required && !message.has_field(&field) {
            return Err(InvalidRecord::new(format_args!("missing field '{}'", field.name())));
        }
    }
    for (field, value) in message.fields() {
        check_value(value, depth, size).map_err(|error| error.within(field.json_name()))?;
    }
    message.extensions().try_for_each(|(_, value)| check_value(value, depth, size))
}

pub(super) fn check_value(
    value: &Value,
    depth: usize,
    size: &mut TreeSize,
) -> Result<(), InvalidRecord> {
    match value {
        Value::Message(message) => check_message(message, depth, size),
        Value::List(items) => items.iter().try_for_each(|item| check_value(item, depth, size)),
        Value::Map(entries) => entries.values().try_for_each(|of| check_value(of, depth, size)),
        _ => Ok(()),
    }
}

fn check_any(any: &DynamicMessage, depth: usize, size: &mut TreeSize) -> Result<(), InvalidRecord> {
    let any_type = any.descriptor();
    let any: prost_reflect::prost_types::Any = any.transcode_to().map_err(InvalidRecord::new)?;
    // Each level of `Any` holds a copy of the levels inside it.
    size.add_values(any.value.len() / 32)?;
    let name = any.type_url.rsplit('/').next().unwrap_or_default();
    match any_type.parent_pool().get_message_by_name(name) {
        Some(of) => read_message(&of, &any.value, depth, size).map(drop),
        None => Err(InvalidRecord::new(format_args!("an Any holds the unknown type '{name}'"))),
    }
}
