//! Protobuf in the readable notation.
//!
//! It works on the wire format, because prost-reflect's messages lose the order of map entries,
//! and so could not be written again as they were.

mod read;
mod special;
mod write;

use prost_reflect::{Cardinality, FieldDescriptor, Kind, MessageDescriptor};

pub(crate) use self::read::render;
use self::special::Special;
pub(crate) use self::write::compose;
use self::write::{value, write_field};
use super::Model;
use super::codec::{first_message, indexes};
use crate::document::Json;
use crate::error::InvalidRecord;
use crate::example::{Example, TEXT};
use crate::limits::TreeSize;

/// The member that holds the extensions and the fields that the schema lacks, in base64.
const UNKNOWN_FIELDS: &str = "@unknown";
/// The member that names the type of an `Any`, or of a record that is not the first message.
const TYPE_URL: &str = "@type";

const ANY: &str = "google.protobuf.Any";
const VALUE: &str = "google.protobuf.Value";
const NULL_VALUE: &str = "google.protobuf.NullValue";

/// The field that stands for the whole message, if it is a wrapper, a `Struct` or a `ListValue`.
fn wrapped_field(of: &MessageDescriptor) -> Option<FieldDescriptor> {
    let is_wrapper = of.parent_file().name() == "google/protobuf/wrappers.proto"
        || matches!(of.full_name(), "google.protobuf.Struct" | "google.protobuf.ListValue");
    if is_wrapper { of.get_field(1) } else { None }
}

/// Whether the JSON is always an object of the message's fields.
fn is_ordinary(of: &MessageDescriptor) -> bool {
    wrapped_field(of).is_none()
        && special::Special::of(of).is_none()
        && ![ANY, VALUE].contains(&of.full_name())
}

/// The message that the URL of an `Any` names.
fn packed_type(any: &MessageDescriptor, url: &str) -> Option<MessageDescriptor> {
    any.parent_pool().get_message_by_name(url.rsplit('/').next()?)
}

/// Whether null is a value of the field, rather than its absence.
fn holds_null(field: &FieldDescriptor) -> bool {
    let kind = field.kind();
    !field.is_list()
        && (kind.as_message().is_some_and(|of| of.full_name() == VALUE)
            || kind.as_enum().is_some_and(|of| of.full_name() == NULL_VALUE))
}

/// Makes up a message that shows the structure of a schema.
pub(crate) fn example(
    model: &Model,
    mut example: Example<MessageDescriptor>,
) -> Result<Vec<u8>, InvalidRecord> {
    let of = first_message(&model.file)?;
    Ok([indexes(&of), message(&of, &mut example)?].concat())
}

fn message(
    of: &MessageDescriptor,
    example: &mut Example<MessageDescriptor>,
) -> Result<Vec<u8>, InvalidRecord> {
    if let Some(special) = Special::of(of) {
        return special.parse(&Json::String(special.example(example.now).into()));
    }
    if of.full_name() == VALUE {
        return write::message(of, &Json::String(TEXT.into()), &mut TreeSize::default());
    }
    example.enter(of.clone())?;
    let mut output = Vec::new();
    for field in of.fields() {
        example.add_bytes(0)?;
        if is_shown(&field, example) {
            write_field(&field, &content(&field.kind(), example)?, &mut output);
        }
    }
    example.leave();
    Ok(output)
}

fn is_shown(field: &FieldDescriptor, example: &Example<MessageDescriptor>) -> bool {
    let first_choice = field.containing_oneof().and_then(|oneof| oneof.fields().next());
    let may_expand = |of: &MessageDescriptor| of.full_name() != ANY && example.may_expand(of);
    field.cardinality() == Cardinality::Required
        || first_choice.is_none_or(|first| first == *field)
            && field.kind().as_message().is_none_or(may_expand)
}

fn content(
    kind: &Kind,
    example: &mut Example<MessageDescriptor>,
) -> Result<Vec<u8>, InvalidRecord> {
    let json = match kind {
        Kind::Message(of) => return message(of, example),
        Kind::String => Json::String(TEXT.into()),
        Kind::Bytes => Json::String("".into()),
        Kind::Bool => Json::Bool(false),
        Kind::Enum(of) => Json::Number(of.default_value().number().to_string().into()),
        _ => Json::Number("0".into()),
    };
    value(kind, &json, &mut TreeSize::default())
}
