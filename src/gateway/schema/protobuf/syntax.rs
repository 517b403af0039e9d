//! Parses .proto text into a descriptor that has its names and options as they were written, and
//! checks what prost-reflect takes for granted when it links one.

use std::collections::HashSet;

use prost_reflect::prost_types::field_descriptor_proto::{Label, Type};
use prost_reflect::prost_types::{DescriptorProto, FieldDescriptorProto, FileDescriptorProto};

use super::tokens::{self, Tokens};
use super::{options, walk};
use crate::error::InvalidSchema;
use crate::limits::check_name;

/// Of one message or enum. Linking compares each with every field.
const RANGES_MAX: usize = 1000;

const PLACEHOLDER: &str = "__hyphen_in_package__";

/// Adds the tokens of `text` to `token_count`.
pub(super) fn parse(
    name: &str,
    text: &str,
    token_count: &mut usize,
) -> Result<FileDescriptorProto, InvalidSchema> {
    // With CR line ends, the first comment would run to the end of the text.
    let with_line_feeds = (!text.contains('\n')).then(|| text.replace('\r', "\n"));
    let text = with_line_feeds.as_deref().unwrap_or(text);
    tokens::check(text, token_count)?;
    let with_hyphens = || {
        let hidden = Hidden::of(text)?;
        tokens::check(&hidden.text, &mut 0).ok()?;
        let mut file = parse_text(name, &hidden.text).ok()?;
        hidden.restore(&mut file).then_some(file)
    };
    let mut file = parse_text(name, text).or_else(|error| with_hyphens().ok_or(error))?;
    if file.syntax.is_none() && Tokens(text).next() == Some("syntax") {
        file.syntax = Some("proto2".into());
    }
    check(&mut file)?;
    walk::messages(&mut file.message_type, &mut move_generated_types_last);
    Ok(file)
}

fn parse_text(name: &str, text: &str) -> Result<FileDescriptorProto, InvalidSchema> {
    let parsed =
        protox::file::File::from_source(name, &options::wrap_lists(text)).map_err(|error| {
            // Only the debug format has the line and the column.
            let located = format!("{error:?}");
            let cause = located.strip_prefix(name).and_then(|rest| rest.strip_prefix(':'));
            InvalidSchema::new(cause.unwrap_or(&located).trim_start())
        })?;
    Ok(FileDescriptorProto { source_code_info: None, ..parsed.into() })
}

/// Whether the message comes from a `map<K, V>` field, and not from a `message` statement.
pub(super) fn is_generated_entry(message: &DescriptorProto) -> bool {
    message.options.as_ref().is_some_and(|options| options.map_entry())
}

/// Whether the message has `option map_entry = true`, which is how Confluent prints a descriptor.
pub(super) fn is_declared_entry(message: &DescriptorProto) -> bool {
    let written = message.options.iter().flat_map(|options| &options.uninterpreted_option);
    options::flag(written, "map_entry") == Some(true)
}

/// The name of the message that a map field generates.
pub(super) fn entry_name(field: &FieldDescriptorProto) -> String {
    let mut name = camel_case(field.name());
    name.get_mut(..1).into_iter().for_each(str::make_ascii_uppercase);
    name + "Entry"
}

/// The default JSON name of a field.
pub(super) fn camel_case(name: &str) -> String {
    let mut words = name.split('_');
    let mut camel = words.next().unwrap_or_default().to_owned();
    for mut letters in words.map(str::chars) {
        camel.extend(letters.next().map(|first| first.to_ascii_uppercase()));
        camel.extend(letters);
    }
    camel
}

pub(super) fn simple_type_name(field: &FieldDescriptorProto) -> &str {
    field.type_name().rsplit('.').next().unwrap_or_default()
}

/// Confluent's message indexes count only `message` statements, not maps or groups.
fn move_generated_types_last(message: &mut DescriptorProto) {
    let fields = message.field.iter().chain(&message.extension);
    let groups: HashSet<&str> =
        fields.filter(|field| field.r#type() == Type::Group).map(simple_type_name).collect();
    message.nested_type.sort_by_key(|of| is_generated_entry(of) || groups.contains(of.name()));
}

fn check(file: &mut FileDescriptorProto) -> Result<(), InvalidSchema> {
    let mut first_error = None;
    let mut note = |result: Result<(), InvalidSchema>| {
        first_error = first_error.take().or(result.err());
    };
    walk::options(file, &mut |written| note(written.iter().try_for_each(options::check)));
    walk::enums(file, &mut |of| {
        let ranges = of.reserved_range.iter().map(|range| (range.start(), range.end()));
        note(check_ranges(ranges.collect()).map_err(|error| error.within("enum", of.name())));
    });
    first_error.map_or(Ok(()), Err)?;
    file.message_type.iter().try_for_each(|message| check_message(message, file.package()))
}

fn check_message(message: &DescriptorProto, scope: &str) -> Result<(), InvalidSchema> {
    let name = format!("{scope}.{}", message.name());
    check_name(&name)?;
    let last = |end: i32| end.saturating_sub(1);
    let reserved = message.reserved_range.iter().map(|of| (of.start(), last(of.end())));
    let extensions = message.extension_range.iter().map(|of| (of.start(), last(of.end())));
    let result = check_ranges(reserved.chain(extensions).collect()).and(check_entry(message));
    result.map_err(|error| error.within("message", message.name()))?;
    message.nested_type.iter().try_for_each(|nested| check_message(nested, &name))
}

/// The ranges include their ends.
fn check_ranges(mut ranges: Vec<(i32, i32)>) -> Result<(), InvalidSchema> {
    if ranges.len() > RANGES_MAX {
        let cause = format_args!("the number of ranges exceeds the limit of {RANGES_MAX}");
        return Err(InvalidSchema::new(cause));
    }
    ranges.sort_unstable();
    match ranges.windows(2).find(|pair| pair[1].0 <= pair[0].1) {
        Some(pair) => Err(InvalidSchema::new(format_args!("{} is in two ranges", pair[1].0))),
        None => Ok(()),
    }
}

fn check_entry(message: &DescriptorProto) -> Result<(), InvalidSchema> {
    let is_single = |field: &FieldDescriptorProto, number| {
        field.number() == number && field.label() == Label::Optional
    };
    let is_key = |field: &FieldDescriptorProto| {
        field.type_name.is_none()
            && !matches!(field.r#type(), Type::Double | Type::Float | Type::Bytes)
    };
    match &message.field[..] {
        _ if !is_declared_entry(message) => Ok(()),
        [key, value] if is_key(key) && is_single(key, 1) && is_single(value, 2) => Ok(()),
        _ => Err(InvalidSchema::new("a map entry needs a key as field 1 and a value as field 2")),
    }
}

/// Confluent's registry accepts a package with hyphens, and protox does not, so they are hidden
/// from it.
///
/// A text whose names have placeholders.
struct Hidden {
    text: String,
    count: usize,
}

impl Hidden {
    /// Returns `None` if no name has a hyphen.
    fn of(text: &str) -> Option<Self> {
        let mut hidden = Self { text: String::new(), count: 0 };
        let mut copied = 0;
        let mut tokens = Tokens(text);
        while let Some(token) = tokens.next() {
            let is_name = token.starts_with(|first: char| {
                first.is_ascii_alphabetic() || first == '_' || first == '.'
            });
            if is_name
                && let Some(next) = tokens.0.strip_prefix('-')
                && next.starts_with(|first: char| first.is_ascii_alphabetic())
            {
                let end = text.len() - tokens.0.len();
                hidden.text.extend([&text[copied..end], PLACEHOLDER]);
                hidden.count += 1;
                copied = end + 1;
            }
        }
        (hidden.count > 0).then(|| Self { text: hidden.text + &text[copied..], ..hidden })
    }

    /// Returns false if a hyphen was neither in the package nor in the use of a type.
    fn restore(&self, file: &mut FileDescriptorProto) -> bool {
        let mut count = 0;
        let mut restore = |name: &mut Option<String>| {
            if let Some(name) = name {
                count += name.matches(PLACEHOLDER).count();
                *name = name.replace(PLACEHOLDER, "-");
            }
        };
        restore(&mut file.package);
        for method in file.service.iter_mut().flat_map(|service| &mut service.method) {
            restore(&mut method.input_type);
            restore(&mut method.output_type);
        }
        walk::messages(&mut file.message_type, &mut |message| {
            message.field.iter_mut().for_each(|field| restore(&mut field.type_name));
        });
        count == self.count
    }
}
