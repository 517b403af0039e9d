//! The types of a schema as a graph, with only what encoding and schema resolution depend on.
//! Logical types appear as their underlying types, and are noted beside.

use std::collections::{HashMap, HashSet};

use super::super::error::InvalidSchema;
use super::logical::Logical;

pub(super) type TypeId = usize;

/// These are the first types of every model, in this order.
pub(super) const PRIMITIVES: [Type; 8] = [
    Type::Null,
    Type::Boolean,
    Type::Int,
    Type::Long,
    Type::Float,
    Type::Double,
    Type::Bytes,
    Type::String,
];

pub(crate) struct Model {
    pub(super) types: Vec<Type>,
    pub(super) root: TypeId,
    pub(super) logical_types: HashMap<TypeId, Logical>,
    /// The result of the checks that only a new schema must pass.
    pub(crate) strict: Result<(), InvalidSchema>,
    /// The normalized text with the references inlined, if there are any and it is not too large.
    pub(crate) inlined: Option<String>,
}

pub(super) enum Type {
    Null,
    Boolean,
    Int,
    Long,
    Float,
    Double,
    Bytes,
    String,
    Array(TypeId),
    Map(TypeId),
    /// The branches by their `Type::label`.
    Union(Table<TypeId>),
    Record(Name, Table<Field>),
    Enum {
        name: Name,
        symbols: Table<()>,
        has_default: bool,
    },
    Fixed(Name, usize),
}

#[derive(Clone)]
pub(super) struct Name {
    pub(super) full: String,
    /// Full names.
    pub(super) aliases: Vec<String>,
}

pub(super) struct Field {
    pub(super) type_id: TypeId,
    pub(super) aliases: Vec<String>,
    pub(super) has_default: bool,
    /// The encoded default, unless it is a record, or an array or map with content.
    pub(super) simple_default: Option<Box<[u8]>>,
}

impl Model {
    pub(crate) fn record_name(&self) -> Option<&str> {
        self.types[self.root].name().map(|name| name.full.as_str())
    }

    pub(crate) fn top_level_fields(&self) -> HashSet<String> {
        match &self.types[self.root] {
            Type::Record(_, fields) => {
                fields.entries.iter().map(|(name, _)| name.clone()).collect()
            }
            _ => HashSet::new(),
        }
    }

    pub(crate) fn memory_bytes(&self) -> usize {
        let entries = self.types.iter().map(|of| match of {
            Type::Union(branches) => branches.memory_bytes(),
            Type::Record(_, fields) => fields.memory_bytes(),
            Type::Enum { symbols, .. } => symbols.memory_bytes(),
            _ => 0,
        });
        let names = self.types.iter().filter_map(Type::name).map(|name| name.full.len());
        let inlined = self.inlined.as_ref().map_or(0, String::len);
        let logical = 2 * self.logical_types.capacity() * size_of::<Logical>();
        let types = self.types.capacity() * size_of::<Type>();
        types + logical + inlined + entries.chain(names).sum::<usize>()
    }
}

impl Type {
    pub(super) fn name(&self) -> Option<&Name> {
        match self {
            Type::Record(name, _) | Type::Enum { name, .. } | Type::Fixed(name, _) => Some(name),
            _ => None,
        }
    }

    /// What identifies the type in a union.
    pub(super) fn label(&self) -> &str {
        match self {
            Type::Null => "null",
            Type::Boolean => "boolean",
            Type::Int => "int",
            Type::Long => "long",
            Type::Float => "float",
            Type::Double => "double",
            Type::Bytes => "bytes",
            Type::String => "string",
            Type::Array(_) => "array",
            Type::Map(_) => "map",
            Type::Union(_) => "union",
            Type::Record(name, _) | Type::Enum { name, .. } | Type::Fixed(name, _) => &name.full,
        }
    }
}

pub(super) fn primitive(name: &str) -> Option<TypeId> {
    PRIMITIVES.iter().position(|of| of.label() == name)
}

/// Java accepts all Unicode letters and digits, where the specification has only ASCII.
pub(super) fn is_identifier(name: &str) -> bool {
    name.starts_with(|c: char| c.is_alphabetic() || c == '_')
        && name.chars().all(|c| c.is_alphanumeric() || c == '_')
}

/// The full name of `name` when it appears in `namespace`.
pub(super) fn qualify(name: &str, namespace: &str) -> String {
    if name.contains('.') || namespace.is_empty() {
        return name.strip_prefix('.').unwrap_or(name).to_owned();
    }
    format!("{namespace}.{name}")
}

/// The namespace and the simple name.
pub(super) fn split(full_name: &str) -> (&str, &str) {
    full_name.rsplit_once('.').unwrap_or(("", full_name))
}

/// Entries with unique names, found by position or by name.
pub(super) struct Table<T> {
    pub(super) entries: Vec<(String, T)>,
    positions: HashMap<String, usize>,
}

impl<T> Table<T> {
    pub(super) fn new() -> Self {
        Table { entries: Vec::new(), positions: HashMap::new() }
    }

    /// Returns whether the name is new.
    pub(super) fn insert(&mut self, name: &str, value: T) -> bool {
        self.entries.push((name.to_owned(), value));
        self.positions.insert(name.to_owned(), self.entries.len() - 1).is_none()
    }

    pub(super) fn find(&self, name: &str) -> Option<(usize, &T)> {
        self.positions.get(name).map(|&position| (position, &self.entries[position].1))
    }

    fn memory_bytes(&self) -> usize {
        let names: usize = self.entries.iter().map(|(name, _)| 2 * name.len().max(32)).sum();
        names + self.entries.capacity() * (size_of::<(String, T)>() + 64)
    }
}
