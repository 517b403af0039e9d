//! Links files that Confluent's registry accepts and prost-reflect does not, by renaming what
//! conflicts. A new name has a suffix that [`original`] removes from whatever is returned.

use std::collections::HashSet;

use prost_reflect::prost_types::{DescriptorProto, EnumDescriptorProto, FileDescriptorProto};
use prost_reflect::{DynamicMessage, Value};

use super::syntax::camel_case;
use super::walk;

const SUFFIX: &str = "__renamed_by_linker_";

pub(super) fn original(name: &str) -> &str {
    name.split(SUFFIX).next().unwrap_or(name)
}

/// `number` is that of a field, or the index of a value's enum.
pub(super) fn renamed(name: &str, number: impl std::fmt::Display) -> String {
    format!("{name}{SUFFIX}{number}")
}

/// Undoes the renaming in a descriptor.
pub(super) fn restore(element: &mut DynamicMessage) {
    for (field, value) in element.fields_mut() {
        match value {
            Value::String(name)
                if matches!(field.name(), "name" | "json_name" | "default_value") =>
            {
                name.truncate(original(name).len());
            }
            Value::List(items) => {
                items.iter_mut().filter_map(Value::as_message_mut).for_each(restore)
            }
            _ => {}
        }
    }
}

/// Returns a name that makes the JSON of records ambiguous, if there is one.
pub(super) fn resolve_conflicts(file: &mut FileDescriptorProto) -> Option<String> {
    let mut ambiguous = rename_enum_values(&mut file.enum_type);
    walk::messages(&mut file.message_type, &mut |message| {
        let of_fields = rename_fields(message);
        let of_values = rename_enum_values(&mut message.enum_type);
        ambiguous = ambiguous.take().or(of_fields).or(of_values);
    });
    ambiguous
}

/// prost-reflect refuses fields that differ only in case and underscores, such as `id` and `_id`.
/// protoc no longer does, if their JSON names differ.
fn rename_fields(message: &mut DescriptorProto) -> Option<String> {
    let mut names = HashSet::new();
    let mut folded_names = HashSet::new();
    let mut json_names = HashSet::new();
    let mut ambiguous = None;
    for field in &mut message.field {
        let name = field.name().to_owned();
        let json_name = field.json_name.clone().unwrap_or_else(|| camel_case(&name));
        // The same name twice remains an error.
        if !names.insert(name.clone()) {
            continue;
        }
        if !folded_names.insert(name.replace('_', "").to_ascii_lowercase()) {
            field.name = Some(renamed(&name, field.number()));
            field.json_name = Some(json_name.clone());
        }
        if !json_names.insert(json_name.clone()) {
            field.json_name = Some(renamed(&json_name, field.number()));
            ambiguous.get_or_insert(name);
        }
    }
    ambiguous
}

/// The values of sibling enums share one scope.
fn rename_enum_values(enums: &mut [EnumDescriptorProto]) -> Option<String> {
    let mut earlier = HashSet::new();
    let mut ambiguous = None;
    for (index, of) in enums.iter_mut().enumerate() {
        let own: Vec<String> = of.value.iter().map(|value| value.name().to_owned()).collect();
        for value in of.value.iter_mut().filter(|value| earlier.contains(value.name())) {
            ambiguous.get_or_insert_with(|| value.name().to_owned());
            value.name = Some(renamed(value.name(), index));
        }
        earlier.extend(own);
    }
    ambiguous
}
