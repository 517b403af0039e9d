//! Reads a schema that is either .proto text or a base64 `FileDescriptorProto`, which is what most
//! of Confluent's serializers send.

use base64::Engine;
use base64::engine::general_purpose::STANDARD_PAD_INDIFFERENT;
use prost_reflect::prost_types::uninterpreted_option::NamePart;
use prost_reflect::prost_types::{FileDescriptorProto, UninterpretedOption};
use prost_reflect::{DynamicMessage, Kind, MessageDescriptor, ReflectMessage, Value};

use super::super::error::InvalidSchema;
use super::super::limits::{TreeSize, check_name};
use super::link::Linker;
use super::options::Form;
use super::tokens::{is_word, quote};
use super::{FILE_NAME, print, syntax, wire};

/// The fields of a descriptor that are printed without quotes.
const NAMES: [&str; 7] =
    ["name", "package", "syntax", "type_name", "extendee", "input_type", "output_type"];

pub(super) fn read(
    name: &str,
    text: &str,
    linker: &mut Linker,
) -> Result<FileDescriptorProto, InvalidSchema> {
    let printed = decode(text).map(|bytes| to_text(name, &bytes, linker)).transpose()?;
    let mut tokens = linker.tokens;
    let source = syntax::parse(name, printed.as_deref().unwrap_or(text), &mut tokens)?;
    if name != FILE_NAME {
        linker.tokens = tokens;
    }
    Ok(source)
}

/// Returns the bytes of a descriptor. A statement has a character that base64 lacks.
pub(super) fn decode(text: &str) -> Option<Vec<u8>> {
    let text = text.trim();
    if text.starts_with("//") { None } else { STANDARD_PAD_INDIFFERENT.decode(text).ok() }
}

/// Custom options can only be decoded with the files that define them, which may include this one.
fn to_text(name: &str, bytes: &[u8], linker: &mut Linker) -> Result<String, InvalidSchema> {
    let standard = FileDescriptorProto::default().descriptor();
    let text = print_as(&standard, bytes)?;
    let pool = linker.pool_with(&syntax::parse(name, &text, &mut linker.tokens.clone())?)?;
    match pool.get_message_by_name(standard.full_name()) {
        Some(extended) if extended.parent_file().name() == standard.parent_file().name() => {
            print_as(&extended, bytes)
        }
        _ => Ok(text),
    }
}

fn print_as(of: &MessageDescriptor, bytes: &[u8]) -> Result<String, InvalidSchema> {
    fn malformed(cause: impl std::fmt::Display) -> InvalidSchema {
        InvalidSchema::new(format_args!("neither .proto text nor a FileDescriptorProto: {cause}"))
    }
    let mut file = wire::decode(of, bytes, 0, &mut TreeSize::default()).map_err(malformed)?;
    file.clear_field_by_name("name");
    file.clear_field_by_name("source_code_info");
    prepare(&mut file)?;
    Ok(print::file(&file.transcode_to().map_err(malformed)?, Form::Canonical))
}

/// Checks the names in `element`, and gives its options the form that they have after parsing.
fn prepare(element: &mut DynamicMessage) -> Result<(), InvalidSchema> {
    for (field, value) in element.fields_mut() {
        match value {
            Value::String(name) if NAMES.contains(&field.name()) => {
                check_name(name)?;
                if !name.chars().all(|letter| is_word(letter) || letter == '-') {
                    return Err(InvalidSchema::new(format_args!("'{name}' is not a valid name")));
                }
            }
            Value::Message(options) if field.name() == "options" => *options = as_written(options),
            Value::List(items) => {
                items.iter_mut().filter_map(Value::as_message_mut).try_for_each(prepare)?;
            }
            _ => {}
        }
    }
    Ok(())
}

/// Standard options come first, in the order of descriptor.proto, as Confluent prints them.
fn as_written(options: &DynamicMessage) -> DynamicMessage {
    let descriptor = options.descriptor();
    let mut written = Vec::new();
    let mut add = |name: &str, is_extension, kind: Kind, value: &Value| {
        for value in value.as_list().unwrap_or(std::slice::from_ref(value)) {
            let name = vec![NamePart { name_part: name.to_owned(), is_extension }];
            let mut option = UninterpretedOption { name, ..Default::default() };
            match value {
                Value::Message(message) => option.aggregate_value = Some(aggregate(message)),
                _ => option.identifier_value = Some(literal(&kind, value)),
            }
            written.push(Value::Message(option.transcode_to_dynamic()));
        }
    };
    let declared = descriptor.descriptor_proto().field.iter();
    for field in declared.filter_map(|field| descriptor.get_field_by_name(field.name())) {
        if options.has_field(&field) && field.name() != "uninterpreted_option" {
            add(field.name(), false, field.kind(), &options.get_field(&field));
        }
    }
    for (extension, value) in options.extensions() {
        add(extension.full_name(), true, extension.kind(), value);
    }
    let standard =
        prost_reflect::DescriptorPool::global().get_message_by_name(descriptor.full_name());
    let mut result = DynamicMessage::new(standard.unwrap_or(descriptor));
    result.set_field_by_name("uninterpreted_option", Value::List(written));
    result
}

/// The fields of `message` in the text format.
fn aggregate(message: &DynamicMessage) -> String {
    let fields = message.fields().map(|(of, value)| (of.name().to_owned(), of.kind(), value));
    let extensions = message.extensions();
    let extensions =
        extensions.map(|(of, value)| (format!("[{}]", of.full_name()), of.kind(), value));
    let member = |(name, kind, value)| format!("{name}: {} ", literal(&kind, value));
    fields.chain(extensions).map(member).collect()
}

fn literal(kind: &Kind, value: &Value) -> String {
    match value {
        Value::Bool(value) => value.to_string(),
        Value::I32(value) => value.to_string(),
        Value::I64(value) => value.to_string(),
        Value::U32(value) => value.to_string(),
        Value::U64(value) => value.to_string(),
        Value::F32(value) => format!("{value:?}").to_lowercase(),
        Value::F64(value) => format!("{value:?}").to_lowercase(),
        Value::String(value) => quote(value),
        Value::Bytes(value) => quote(value),
        Value::EnumNumber(number) => match kind.as_enum().and_then(|of| of.get_value(*number)) {
            Some(value) => value.name().to_owned(),
            None => number.to_string(),
        },
        Value::Message(message) => format!("{{{}}}", aggregate(message)),
        Value::List(items) => list(items.iter().map(|item| literal(kind, item)).collect()),
        Value::Map(entries) => {
            let of = kind.as_message().map_or(Kind::Bool, |of| of.map_entry_value_field().kind());
            let entry = |(key, value): (&prost_reflect::MapKey, _)| {
                let key = literal(&of, &key.clone().into());
                format!("{{key: {key} value: {}}}", literal(&of, value))
            };
            let mut entries: Vec<String> = entries.iter().map(entry).collect();
            entries.sort();
            list(entries)
        }
    }
}

fn list(items: Vec<String>) -> String {
    format!("[{}]", items.join(", "))
}
