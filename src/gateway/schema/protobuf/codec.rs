//! Converts between Protobuf's JSON mapping and Confluent's payload.
//!
//! A payload starts with the path of its message type in the file: a count, then the index at each
//! level of nesting, all as zigzag varints. A count of zero stands for the first message.

use std::collections::BTreeMap;
use std::io;

use prost::Message;
use prost_reflect::{
    Cardinality, DynamicMessage, FieldDescriptor, FileDescriptor, Kind, MessageDescriptor,
    ReflectMessage, SerializeOptions, Value,
};
use serde_json::value::RawValue;

use super::Model;
use super::wire::{self, Fields, Occurrence, content, wire_type};
use crate::document;
use crate::error::InvalidRecord;
use crate::limits::{Output, TreeSize, descend};
use crate::scalar::quote;
use crate::varint::{read_size, write_size};

/// A message up to this size is converted as one tree.
const TREE_BYTES_MAX: usize = 1024;

/// How many entries of a map are converted as one tree.
const TREE_ENTRIES_MAX: usize = 64;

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
    write_json(&of, payload, 0, size, &mut output)?;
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

fn read_message(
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

fn check_value(value: &Value, depth: usize, size: &mut TreeSize) -> Result<(), InvalidRecord> {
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

/// The members of a JSON object.
type Members = BTreeMap<String, Box<RawValue>>;

/// Writes a message in Protobuf's JSON mapping.
///
/// prost-reflect converts a tree, in which two bytes on the wire can take 640. So a large message
/// is split into its fields, and only its small parts become trees, one after the other.
///
/// `depth` is the number of messages around this one.
fn write_json(
    of: &MessageDescriptor,
    bytes: &[u8],
    depth: usize,
    size: &mut TreeSize,
    output: &mut Output,
) -> Result<(), InvalidRecord> {
    // The JSON of these is not just an object of their fields.
    let is_special = of.package_name() == "google.protobuf" || of.extensions().next().is_some();
    size.transient(|size| {
        if bytes.len() <= TREE_BYTES_MAX || is_special {
            serialize(&read_message(of, bytes, depth, size)?, output)
        } else {
            Splitter { of, depth, size, output }.message(bytes)
        }
    })
}

/// Writes one large message.
struct Splitter<'a> {
    of: &'a MessageDescriptor,
    depth: usize,
    size: &'a mut TreeSize,
    output: &'a mut Output,
}

impl Splitter<'_> {
    fn message(&mut self, bytes: &[u8]) -> Result<(), InvalidRecord> {
        let of = self.of;
        let fields = Fields::split(of, bytes, self.size)?;
        let scalars = of.fields().filter(|field| field.kind().as_message().is_none());
        let scalars = self.convert(scalars.flat_map(|field| fields.of(&field).to_vec()))?;
        let mut separator = "";
        self.output.push("{")?;
        for field in of.fields() {
            let occurrences = fields.of(&field);
            if occurrences.is_empty() && field.cardinality() == Cardinality::Required {
                return Err(InvalidRecord::new(format_args!("missing field '{}'", field.name())));
            }
            let name = field.json_name();
            let converted = scalars.get(name);
            if occurrences.is_empty() && converted.is_none() {
                continue;
            }
            self.output.push([separator, &quote(name), ":"].concat())?;
            separator = ",";
            match field.kind() {
                Kind::Message(inner) if !occurrences.is_empty() => {
                    self.nested(&field, &inner, occurrences).map_err(|error| error.within(name))?;
                }
                _ => self.output.push(converted.map_or("null", |json| json.get()))?,
            }
        }
        Ok(self.output.push("}")?)
    }

    fn nested(
        &mut self,
        field: &FieldDescriptor,
        inner: &MessageDescriptor,
        occurrences: &[Occurrence<'_>],
    ) -> Result<(), InvalidRecord> {
        if occurrences.iter().any(|occurrence| occurrence.wire_type != wire_type(field)) {
            return Err(InvalidRecord::new("the wire type does not match the field's type"));
        }
        if field.is_map() {
            return self.map(field, occurrences);
        }
        let depth = descend(self.depth)?;
        if !field.is_list() {
            let merged = content(&field.kind(), occurrences);
            return write_json(inner, &merged, depth, self.size, self.output);
        }
        for (index, occurrence) in occurrences.iter().enumerate() {
            self.output.push(if index == 0 { "[" } else { "," })?;
            write_json(inner, occurrence.content, depth, self.size, self.output)?;
        }
        Ok(self.output.push("]")?)
    }

    /// Of the entries with one key, the last counts.
    fn map(
        &mut self,
        field: &FieldDescriptor,
        occurrences: &[Occurrence<'_>],
    ) -> Result<(), InvalidRecord> {
        let start = self.output.len();
        let mut entries = Members::new();
        for chunk in occurrences.chunks(TREE_ENTRIES_MAX) {
            let converted = self.convert(chunk.iter().copied())?;
            let json = converted.get(field.json_name()).map_or("{}", |json| json.get());
            // Until the map is complete, the output's limit must also bound its entries.
            self.output.push(json)?;
            entries.extend(serde_json::from_str::<Members>(json).map_err(InvalidRecord::new)?);
        }
        self.output.truncate(start);
        serde_json::to_writer(&mut *self.output, &entries).map_err(InvalidRecord::new)
    }

    /// Converts a message that has only these fields, and the defaults of the others.
    fn convert<'b>(
        &mut self,
        occurrences: impl Iterator<Item = Occurrence<'b>>,
    ) -> Result<Members, InvalidRecord> {
        let mut bytes = Vec::new();
        for occurrence in occurrences {
            occurrence.encode(&mut bytes);
        }
        let of = self.of;
        let depth = self.depth;
        self.size.transient(|size| {
            let message = wire::decode(of, &bytes, depth, size)?;
            for (_, value) in message.fields() {
                check_value(value, descend(depth)?, size)?;
            }
            let mut json = Vec::new();
            serialize(&message, &mut json)?;
            serde_json::from_slice(&json).map_err(InvalidRecord::new)
        })
    }
}

fn serialize(message: &DynamicMessage, output: impl io::Write) -> Result<(), InvalidRecord> {
    // Confluent's REST proxy also prints the fields that have their default value.
    let options = SerializeOptions::new().skip_default_fields(false);
    let mut serializer = serde_json::Serializer::new(output);
    message.serialize_with_options(&mut serializer, &options).map_err(InvalidRecord::new)
}
