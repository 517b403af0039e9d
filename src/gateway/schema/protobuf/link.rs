//! Resolves the names of parsed files, one after the other.
//!
//! Files that Confluent's registry accepts and prost-reflect does not are linked by renaming what
//! conflicts. A new name has a suffix that [`original_name`] removes from whatever is returned.

use std::collections::{BTreeSet, HashMap, HashSet};

use prost::Message;
use prost_reflect::prost_types::{DescriptorProto, EnumDescriptorProto, FileDescriptorProto};
use prost_reflect::{DescriptorPool, DynamicMessage, FileDescriptor, ReflectMessage, Value};

use super::syntax::{self, camel_case};
use super::{known, options, walk};
use crate::error::InvalidSchema;

const RENAMED_SUFFIX: &str = "__renamed_by_linker_";

#[derive(Default)]
pub(super) struct Linker {
    pool: DescriptorPool,
    /// For each file, what it imports publicly, directly or not. prost-reflect follows only one
    /// level of these, and can take exponential time, so it is given plain imports instead.
    exports: HashMap<String, BTreeSet<String>>,
    /// Of the references so far.
    pub(super) tokens: usize,
    /// A name that two fields or enum values have in JSON, so that records cannot be converted.
    pub(super) ambiguous_name: Option<String>,
}

/// Confluent's registry finds their types without an import.
const IMPLICIT_IMPORTS: [&str; 7] =
    ["any", "duration", "empty", "field_mask", "struct", "timestamp", "wrappers"];

impl Linker {
    pub(super) fn add(
        &mut self,
        source: &FileDescriptorProto,
    ) -> Result<FileDescriptor, InvalidSchema> {
        let (file, exports) = self.prepare(source)?;
        link(&mut self.pool, file).map_err(|error| self.explain(error, source))?;
        self.exports.insert(source.name().to_owned(), exports);
        Ok(self.pool.get_file_by_name(source.name()).expect("the file was just added"))
    }

    /// A separate pool that also has `source`.
    pub(super) fn pool_with(
        &mut self,
        source: &FileDescriptorProto,
    ) -> Result<DescriptorPool, InvalidSchema> {
        let (file, _) = self.prepare(source)?;
        let mut pool = self.pool.clone();
        link(&mut pool, file).map_err(|error| self.explain(error, source))?;
        Ok(pool)
    }

    /// Returns the file to link, and its exports.
    fn prepare(
        &mut self,
        source: &FileDescriptorProto,
    ) -> Result<(FileDescriptorProto, BTreeSet<String>), InvalidSchema> {
        let implicit = implicit_imports(source);
        // An import without a reference matters only if one of its types is used.
        let is_known = |name: &&String| self.is_known(name) && *name != source.name();
        let direct: BTreeSet<&String> =
            source.dependency.iter().chain(&implicit).filter(is_known).collect();
        direct.iter().try_for_each(|name| self.import(name))?;
        if self.exports.contains_key(source.name()) {
            return Err(InvalidSchema::new(format_args!(
                "two files are named '{}'",
                source.name()
            )));
        }
        let with_exports = |names: BTreeSet<&String>| -> BTreeSet<String> {
            let visible = |name| self.exports[name].iter().chain([name]);
            names.into_iter().flat_map(visible).cloned().collect()
        };
        let at = |&index: &i32| source.dependency.get(usize::try_from(index).ok()?);
        let exports = with_exports(
            source
                .public_dependency
                .iter()
                .filter_map(at)
                .filter(|name| direct.contains(name))
                .collect(),
        );
        let mut file = FileDescriptorProto {
            dependency: with_exports(direct).into_iter().collect(),
            public_dependency: Vec::new(),
            weak_dependency: Vec::new(),
            ..source.clone()
        };
        interpret_wire_options(&mut file);
        self.ambiguous_name = self.ambiguous_name.take().or(resolve_conflicts(&mut file));
        Ok((file, exports))
    }

    fn is_known(&self, name: &str) -> bool {
        self.exports.contains_key(name)
            || known::standard(name).is_some()
            || known::text(name).is_some()
    }

    /// Recurses only over the built-in files.
    fn import(&mut self, name: &str) -> Result<(), InvalidSchema> {
        if self.exports.contains_key(name) {
            return Ok(());
        }
        let source = match known::standard(name) {
            Some(file) => file,
            None => syntax::parse(name, &known::text(name).unwrap_or_default(), &mut 0)?,
        };
        self.add(&source).map(drop)
    }

    fn explain(&self, error: InvalidSchema, source: &FileDescriptorProto) -> InvalidSchema {
        match source.dependency.iter().find(|name| !self.exports.contains_key(*name)) {
            Some(name) => {
                InvalidSchema::new(format_args!("no reference is named '{name}', and {error}"))
            }
            None => error,
        }
    }
}

/// The standard files of the types that `source` names as `google.protobuf.*`.
fn implicit_imports(source: &FileDescriptorProto) -> Vec<String> {
    let mut used = BTreeSet::new();
    let mut messages = Vec::from_iter(&source.message_type);
    while let Some(message) = messages.pop() {
        used.extend(message.field.iter().map(|field| field.type_name()));
        messages.extend(&message.nested_type);
    }
    let methods = source.service.iter().flat_map(|service| &service.method);
    used.extend(methods.flat_map(|method| [method.input_type(), method.output_type()]));
    let standard = used
        .iter()
        .filter_map(|name| name.trim_start_matches('.').strip_prefix("google.protobuf."));
    let used = BTreeSet::from_iter(standard);
    if used.is_empty() || source.package() == "google.protobuf" {
        return Vec::new();
    }
    let defines_used = |name: &String| {
        let file = known::standard(name).unwrap_or_default();
        file.message_type.iter().any(|message| used.contains(message.name()))
    };
    let files = IMPLICIT_IMPORTS.iter().map(|name| format!("google/protobuf/{name}.proto"));
    files.filter(defines_used).collect()
}

/// Confluent does not resolve options, so stored schemas use some that they do not import. Such a
/// file is linked without its options.
fn link(pool: &mut DescriptorPool, mut file: FileDescriptorProto) -> Result<(), InvalidSchema> {
    // A failure leaves stale extensions in a pool, so the first attempt needs a copy to return to.
    let before = pool.clone();
    if pool.add_file_descriptor_proto(file.clone()).is_ok() {
        return Ok(());
    }
    *pool = before;
    walk::options(&mut file, &mut |written| {
        written.retain(|option| options::flag([option], "allow_alias").is_some());
    });
    pool.add_file_descriptor_proto(file).map_err(InvalidSchema::new)
}

/// Sets the options that affect records. prost-reflect reads them before it interprets options.
fn interpret_wire_options(file: &mut FileDescriptorProto) {
    walk::messages(&mut file.message_type, &mut |message| {
        if let Some(of) = &mut message.options {
            of.map_entry =
                options::take_flag(&mut of.uninterpreted_option, "map_entry").or(of.map_entry);
        }
        for of in message.field.iter_mut().filter_map(|field| field.options.as_mut()) {
            of.packed = options::take_flag(&mut of.uninterpreted_option, "packed").or(of.packed);
        }
    });
}

/// The descriptor of `linked`, with the imports that `source` has.
pub(super) fn encode(linked: &FileDescriptor, source: &FileDescriptorProto) -> Vec<u8> {
    // Unlike the generated type, a dynamic message keeps custom options.
    let mut file = DynamicMessage::decode(source.descriptor(), linked.encode_to_vec().as_slice())
        .expect("prost-reflect decodes what it encoded");
    restore_names(&mut file);
    let names = source.dependency.iter().cloned().map(Value::String);
    file.set_field_by_name("dependency", Value::List(names.collect()));
    let indexes = |list: &[i32]| Value::List(list.iter().copied().map(Value::I32).collect());
    file.set_field_by_name("public_dependency", indexes(&source.public_dependency));
    file.set_field_by_name("weak_dependency", indexes(&source.weak_dependency));
    file.encode_to_vec()
}

pub(super) fn original_name(name: &str) -> &str {
    name.split(RENAMED_SUFFIX).next().unwrap_or(name)
}

/// `number` is that of a field, or the index of a value's enum.
pub(super) fn renamed(name: &str, number: impl std::fmt::Display) -> String {
    format!("{name}{RENAMED_SUFFIX}{number}")
}

/// Undoes the renaming in a descriptor.
fn restore_names(element: &mut DynamicMessage) {
    for (field, value) in element.fields_mut() {
        match value {
            Value::String(name)
                if matches!(field.name(), "name" | "json_name" | "default_value") =>
            {
                name.truncate(original_name(name).len());
            }
            Value::List(items) => {
                items.iter_mut().filter_map(Value::as_message_mut).for_each(restore_names)
            }
            _ => {}
        }
    }
}

/// Returns a name that makes the JSON of records ambiguous, if there is one.
fn resolve_conflicts(file: &mut FileDescriptorProto) -> Option<String> {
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
