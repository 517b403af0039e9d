//! The rules for updating a message type, with the kinds and paths of Confluent's registry.
//! Messages are matched by name, and fields by number.

use std::collections::{HashMap, HashSet, VecDeque};
use std::ops::RangeInclusive;

use prost_reflect::{Cardinality, FieldDescriptor, Kind, MessageDescriptor, OneofDescriptor};

use super::super::compatibility::{INCOMPATIBILITIES_MAX, Incompatibility, Strictness};
use super::Model;

pub(crate) fn compare(
    reader: &Model,
    writer: &Model,
    strictness: Strictness,
) -> Vec<Incompatibility> {
    let mut comparison =
        Comparison { is_strict: strictness == Strictness::Strict, ..Comparison::default() };
    let package = reader.file.package_name();
    let written = writer.file.package_name();
    if package != written {
        let problem = format!("has the package '{package}' in the reader, not '{written}'");
        comparison.report("PACKAGE_CHANGED", "", "", &problem);
    }
    comparison.definitions(reader.file.messages(), writer.file.messages());
    while let Some((reader, writer)) = comparison.pending.pop_front() {
        comparison.message(&reader, &writer);
    }
    comparison.found
}

#[derive(Default)]
struct Comparison {
    /// Pairs of a reader's and a writer's message.
    pending: VecDeque<(MessageDescriptor, MessageDescriptor)>,
    seen: HashSet<(String, String)>,
    found: Vec<Incompatibility>,
    is_strict: bool,
}

impl Comparison {
    /// Records name their message type, so the reader needs every one that the writer defines.
    fn definitions(
        &mut self,
        read: impl Iterator<Item = MessageDescriptor>,
        written: impl Iterator<Item = MessageDescriptor>,
    ) {
        let read: HashMap<String, _> = read.map(|of| (of.name().to_owned(), of)).collect();
        for writer in written.filter(|of| !of.is_map_entry()) {
            match read.get(writer.name()) {
                Some(reader) => self.enqueue(reader, &writer),
                None => {
                    let problem = "is a message of the writer that the reader lacks";
                    self.report("MESSAGE_REMOVED", &message_path(&writer), "", problem);
                }
            }
        }
    }

    fn enqueue(&mut self, reader: &MessageDescriptor, writer: &MessageDescriptor) {
        if self.seen.insert((reader.full_name().to_owned(), writer.full_name().to_owned())) {
            self.pending.push_back((reader.clone(), writer.clone()));
        }
    }

    fn message(&mut self, reader: &MessageDescriptor, writer: &MessageDescriptor) {
        for field in reader.fields() {
            match writer.get_field(field.number()) {
                Some(written) => self.field(&field, &written),
                None if field.cardinality() == Cardinality::Required => {
                    let problem = "is required in the reader and missing in the writer";
                    self.report_field("REQUIRED_FIELD_ADDED", &field, problem);
                }
                None => {}
            }
        }
        let is_removed = |field: &FieldDescriptor| reader.get_field(field.number()).is_none();
        for field in writer.fields().filter(is_removed) {
            if field.cardinality() == Cardinality::Required {
                let problem = "is required in the writer and missing in the reader";
                self.report_field("REQUIRED_FIELD_REMOVED", &field, problem);
            }
        }
        // Removing a whole oneof is like removing a field.
        for oneof in writer.oneofs().filter(|of| !of.fields().all(|field| is_removed(&field))) {
            for field in oneof.fields().filter(is_removed) {
                let problem = "is in a oneof of the writer and missing in the reader";
                self.report_field("ONEOF_FIELD_REMOVED", &field, problem);
            }
        }
        reader.oneofs().for_each(|oneof| self.oneof(&oneof, writer));
        self.definitions(reader.child_messages(), writer.child_messages());
    }

    /// The reader keeps one member of a oneof, so the writer must not be able to set two.
    fn oneof(&mut self, oneof: &OneofDescriptor, writer: &MessageDescriptor) {
        let written = oneof.fields().filter_map(|field| writer.get_field(field.number()));
        let mut independent = 0;
        let mut oneofs = HashSet::new();
        for field in written {
            match declared_oneof(&field) {
                Some(oneof) => _ = oneofs.insert(oneof.name().to_owned()),
                None => independent += 1,
            }
        }
        let kind = match independent {
            _ if independent + oneofs.len() <= 1 => return,
            0 | 1 => "FIELD_MOVED_TO_EXISTING_ONEOF",
            _ => "MULTIPLE_FIELDS_MOVED_TO_ONEOF",
        };
        let path = format!("{}/{}", message_path(oneof.parent_message()), oneof.name());
        let problem = "is a oneof in the reader, of fields that the writer can set together";
        self.report(kind, &path, oneof.name(), problem);
    }

    fn field(&mut self, reader: &FieldDescriptor, writer: &FieldDescriptor) {
        let change = match (reader.kind(), writer.kind()) {
            _ if reader.is_group() != writer.is_group() => Some("FIELD_KIND_CHANGED"),
            _ if reader.is_map() != writer.is_map() => Some("FIELD_KIND_CHANGED"),
            (Kind::Message(read), Kind::Message(written)) if reader.is_map() => {
                let key = |of: &MessageDescriptor| of.map_entry_key_field().kind();
                let value = |of: &MessageDescriptor| of.map_entry_value_field().kind();
                self.kinds(&key(&read), &key(&written))
                    .or(self.kinds(&value(&read), &value(&written)))
            }
            (read, written) => self.kinds(&read, &written),
        };
        let change =
            change.or(label_changed(reader, writer).then_some("FIELD_NUMERIC_LABEL_CHANGED"));
        // A singular field keeps only the last value, or merges the messages.
        let drops_values = self.is_strict && writer.is_list() && !reader.is_list();
        if let Some(kind) = change.or(drops_values.then_some("FIELD_LABEL_CHANGED")) {
            let read = describe(reader);
            let written = describe(writer);
            let problem = format!("is {read} in the reader, which cannot read {written}");
            self.report_field(kind, reader, &problem);
        }
    }

    fn kinds(&mut self, reader: &Kind, writer: &Kind) -> Option<&'static str> {
        match (reader, writer) {
            (Kind::Message(reader), Kind::Message(writer)) => {
                if local_name(reader) != local_name(writer) {
                    return Some("FIELD_NAMED_TYPE_CHANGED");
                }
                self.enqueue(reader, writer);
                None
            }
            (Kind::Message(_), _) | (_, Kind::Message(_)) => Some("FIELD_KIND_CHANGED"),
            _ if encoding(reader) != encoding(writer) => Some("FIELD_SCALAR_KIND_CHANGED"),
            _ if self.is_strict && truncates(reader, writer) => Some("FIELD_SCALAR_KIND_CHANGED"),
            _ => None,
        }
    }

    fn report_field(&mut self, kind: &'static str, field: &FieldDescriptor, problem: &str) {
        let oneof = declared_oneof(field).map(|of| format!("/{}", of.name())).unwrap_or_default();
        let path = format!("{}{oneof}/{}", message_path(field.parent_message()), field.number());
        self.report(kind, &path, super::link::original_name(field.name()), problem);
    }

    fn report(&mut self, kind: &'static str, path: &str, field: &str, problem: &str) {
        if self.found.len() < INCOMPATIBILITIES_MAX {
            self.found.push(Incompatibility::new(kind, &format!("#/{path}"), field, problem));
        }
    }
}

/// Types with the same encoding can read each other's values.
#[derive(PartialEq)]
enum Encoding {
    Varint,
    ZigZag,
    Fixed32,
    Fixed64,
    Float,
    Double,
    LengthDelimited,
}

fn encoding(kind: &Kind) -> Encoding {
    match kind {
        Kind::Int32 | Kind::Int64 | Kind::Uint32 | Kind::Uint64 | Kind::Bool | Kind::Enum(_) => {
            Encoding::Varint
        }
        Kind::Sint32 | Kind::Sint64 => Encoding::ZigZag,
        Kind::Fixed32 | Kind::Sfixed32 => Encoding::Fixed32,
        Kind::Fixed64 | Kind::Sfixed64 => Encoding::Fixed64,
        Kind::Float => Encoding::Float,
        Kind::Double => Encoding::Double,
        Kind::String | Kind::Bytes | Kind::Message(_) => Encoding::LengthDelimited,
    }
}

/// True if the reader would cast some of the writer's integers to other values.
fn truncates(reader: &Kind, writer: &Kind) -> bool {
    range(reader)
        .zip(range(writer))
        .is_some_and(|(read, written)| written.start() < read.start() || written.end() > read.end())
}

fn range(kind: &Kind) -> Option<RangeInclusive<i128>> {
    Some(match kind {
        Kind::Bool => 0..=1,
        Kind::Int32 | Kind::Sint32 | Kind::Sfixed32 | Kind::Enum(_) => {
            i32::MIN.into()..=i32::MAX.into()
        }
        Kind::Int64 | Kind::Sint64 | Kind::Sfixed64 => i64::MIN.into()..=i64::MAX.into(),
        Kind::Uint32 | Kind::Fixed32 => 0..=u32::MAX.into(),
        Kind::Uint64 | Kind::Fixed64 => 0..=u64::MAX.into(),
        Kind::Float | Kind::Double | Kind::String | Kind::Bytes | Kind::Message(_) => return None,
    })
}

/// Confluent compares only labels that are written. A singular field without one cannot read packed
/// numbers either.
fn label_changed(reader: &FieldDescriptor, writer: &FieldDescriptor) -> bool {
    let has_label = |field: &FieldDescriptor| {
        field.is_list() || (field.supports_presence() && declared_oneof(field).is_none())
    };
    encoding(&reader.kind()) != Encoding::LengthDelimited
        && reader.cardinality() != writer.cardinality()
        && ((has_label(reader) && has_label(writer)) || writer.is_packed())
}

/// Not the oneof that stands for `optional` in proto3.
fn declared_oneof(field: &FieldDescriptor) -> Option<OneofDescriptor> {
    if field.field_descriptor_proto().proto3_optional() { None } else { field.containing_oneof() }
}

fn local_name(message: &MessageDescriptor) -> &str {
    message.full_name()[message.package_name().len()..].trim_start_matches('.')
}

fn message_path(message: &MessageDescriptor) -> String {
    local_name(message).replace('.', "/")
}

fn describe(field: &FieldDescriptor) -> String {
    match (field.kind(), field.cardinality()) {
        (Kind::Message(entry), _) if field.is_map() => {
            let key = entry.map_entry_key_field();
            let value = entry.map_entry_value_field();
            format!("map<{:?}, {:?}>", key.kind(), value.kind())
        }
        (kind, Cardinality::Optional) => format!("{kind:?}"),
        (kind, Cardinality::Required) => format!("required {kind:?}"),
        (kind, Cardinality::Repeated) => format!("repeated {kind:?}"),
    }
}
