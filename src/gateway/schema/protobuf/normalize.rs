//! Removes the differences between files that define the same types. Messages keep their order,
//! because the message indexes in records depend on it.

use std::collections::{BTreeSet, HashSet};

use prost_reflect::FileDescriptor;
use prost_reflect::prost_types::field_descriptor_proto::Label;
use prost_reflect::prost_types::{DescriptorProto, FieldDescriptorProto, FileDescriptorProto};

use super::syntax::{entry_name, is_declared_entry, simple_type_name};
use super::walk;

/// `linked` is `file` with its names resolved.
pub(super) fn file(mut file: FileDescriptorProto, linked: &FileDescriptor) -> FileDescriptorProto {
    qualify_types(&mut file, linked.file_descriptor_proto());
    qualify_options(&mut file, linked);
    file.syntax.take_if(|syntax| syntax == "proto2");
    sort_imports(&mut file);
    sort_extensions(&mut file.extension);
    walk::messages(&mut file.message_type, &mut |message| {
        use_map_syntax(message);
        sort_members(message);
    });
    let is_proto3 = file.syntax.is_some();
    walk::enums(&mut file, &mut |of| {
        // proto3 requires zero first, even before negative values.
        of.value.sort_by_key(|of| (is_proto3 && of.number() != 0, of.number, of.name.clone()));
        of.reserved_range.sort_by_key(|range| range.start);
        of.reserved_name.sort();
    });
    file
}

fn qualify_types(file: &mut FileDescriptorProto, linked: &FileDescriptorProto) {
    qualify_messages(&mut file.message_type, &linked.message_type);
    qualify_fields(&mut file.extension, &linked.extension);
    let methods = file.service.iter_mut().flat_map(|service| &mut service.method);
    for (method, linked) in methods.zip(linked.service.iter().flat_map(|of| &of.method)) {
        method.input_type.clone_from(&linked.input_type);
        method.output_type.clone_from(&linked.output_type);
    }
}

fn qualify_messages(messages: &mut [DescriptorProto], linked: &[DescriptorProto]) {
    for (message, linked) in messages.iter_mut().zip(linked) {
        qualify_fields(&mut message.field, &linked.field);
        qualify_fields(&mut message.extension, &linked.extension);
        qualify_messages(&mut message.nested_type, &linked.nested_type);
    }
}

fn qualify_fields(fields: &mut [FieldDescriptorProto], linked: &[FieldDescriptorProto]) {
    for (field, linked) in fields.iter_mut().zip(linked) {
        field.type_name.clone_from(&linked.type_name);
        field.extendee.clone_from(&linked.extendee);
    }
}

/// Custom options are looked up from the file's package outwards.
fn qualify_options(file: &mut FileDescriptorProto, linked: &FileDescriptor) {
    let package = format!("{}.", linked.package_name());
    let scopes = || package.rmatch_indices('.').map(|(at, _)| &package[..=at]).chain([""]);
    walk::options(file, &mut |options| {
        let parts = options.iter_mut().flat_map(|option| &mut option.name);
        for part in parts.filter(|part| part.is_extension) {
            let find = |scope| {
                linked.parent_pool().get_extension_by_name(&format!("{scope}{}", part.name_part))
            };
            if let Some(extension) = scopes().find_map(find) {
                part.name_part = extension.full_name().to_owned();
            }
        }
    });
}

fn sort_imports(file: &mut FileDescriptorProto) {
    let at = |&index: &i32| file.dependency.get(usize::try_from(index).ok()?).cloned();
    let public: HashSet<String> = file.public_dependency.iter().filter_map(at).collect();
    let sorted: BTreeSet<String> = file.dependency.drain(..).collect();
    let indexes = (0..).zip(&sorted).filter(|(_, name)| public.contains(*name));
    file.public_dependency = indexes.map(|(index, _)| index).collect();
    file.weak_dependency.clear();
    file.dependency.extend(sorted);
}

fn sort_extensions(fields: &mut [FieldDescriptorProto]) {
    fields.sort_by(|a, b| (&a.extendee, a.number).cmp(&(&b.extendee, b.number)));
}

/// Marks the declared entry messages that a `map<K, V>` field would generate as generated.
fn use_map_syntax(message: &mut DescriptorProto) {
    let repeated = message.field.iter().filter(|field| field.label() == Label::Repeated);
    let maps = repeated.filter(|field| simple_type_name(field) == entry_name(field));
    let entries: HashSet<&str> = maps.map(simple_type_name).collect();
    for nested in &mut message.nested_type {
        if is_declared_entry(nested) && entries.contains(nested.name()) {
            nested.options.get_or_insert_default().map_entry = Some(true);
        }
    }
}

/// Fields are sorted by number, and oneofs by their first field.
fn sort_members(message: &mut DescriptorProto) {
    message.field.sort_by_key(|field| field.number);
    let mut oneofs: Vec<_> = message.oneof_decl.drain(..).map(|oneof| (Some(oneof), 0)).collect();
    for index in message.field.iter_mut().filter_map(|field| field.oneof_index.as_mut()) {
        let (oneof, new_index) = &mut oneofs[index.unsigned_abs() as usize];
        if let Some(oneof) = oneof.take() {
            *new_index = i32::try_from(message.oneof_decl.len()).expect("tokens are limited");
            message.oneof_decl.push(oneof);
        }
        *index = *new_index;
    }
    sort_extensions(&mut message.extension);
    message.extension_range.sort_by_key(|range| range.start);
    message.reserved_range.sort_by_key(|range| range.start);
    message.reserved_name.sort();
}
