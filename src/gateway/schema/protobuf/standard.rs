//! Writes a message in Protobuf's JSON mapping.
//!
//! prost-reflect converts a tree, in which two bytes on the wire can take 640. So a large message
//! is split into its fields, and only its small parts become trees, one after the other.

use std::collections::BTreeMap;
use std::io;

use prost_reflect::{
    Cardinality, DynamicMessage, FieldDescriptor, Kind, MessageDescriptor, SerializeOptions,
};
use serde_json::value::RawValue;

use super::codec::{check_value, read_message};
use super::fields::{Fields, Occurrence, content, wire_type};
use super::wire;
use crate::error::InvalidRecord;
use crate::limits::{Output, TreeSize, descend};
use crate::scalar::quote;

/// A message up to this size is converted as one tree.
const TREE_BYTES_MAX: usize = 1024;

/// How many entries of a map are converted as one tree.
const TREE_ENTRIES_MAX: usize = 64;

/// The members of a JSON object.
type Members = BTreeMap<String, Box<RawValue>>;

/// `depth` is the number of messages around this one.
pub(super) fn write(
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
            return write(inner, &merged, depth, self.size, self.output);
        }
        for (index, occurrence) in occurrences.iter().enumerate() {
            self.output.push(if index == 0 { "[" } else { "," })?;
            write(inner, occurrence.content, depth, self.size, self.output)?;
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
