//! Makes up a message that shows the structure of a schema.

use prost_reflect::{Cardinality, FieldDescriptor, Kind, MessageDescriptor};

use super::special::Special;
use super::write::{value, write_field};
use super::{ANY, VALUE};
use crate::document::Json;
use crate::error::InvalidRecord;
use crate::example::{Example, TEXT};
use crate::limits::TreeSize;
use crate::protobuf::Model;
use crate::protobuf::codec::{first_message, indexes};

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
        return super::write::message(of, &Json::String(TEXT.into()), &mut TreeSize::default());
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
