//! Protobuf in the readable notation.
//!
//! It works on the wire format, because prost-reflect's messages lose the order of map entries,
//! and so could not be written again as they were.

mod example;
mod read;
mod special;
mod write;

use prost_reflect::{FieldDescriptor, MessageDescriptor};

pub(crate) use example::example;
pub(crate) use read::render;
pub(crate) use write::compose;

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
