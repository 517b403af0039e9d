//! Builds the model from a schema's JSON. Namespaces and default values are left to `strict`.

use std::borrow::Cow;
use std::collections::{HashMap, HashSet};

use super::encode::simple_default;
use super::logical::Logical;
use super::model::{
    Field, Model, Name, PRIMITIVES, Table, Type, TypeId, primitive, qualify, split,
};
use super::print::{Form, print, print_inlined};
use super::strict::{self, FieldDefault};
use crate::document::{Json, quoted_len};
use crate::error::InvalidSchema;
use crate::limits::{SCHEMA_BYTES_MAX, TreeSize, check_name};
use crate::{Reference, Texts};

/// Uses of a type's name, and aliases. Each keeps a copy of its namespace.
const NAMES_MAX: usize = 100_000;

pub(crate) fn parse(text: &str, references: &[Reference]) -> Result<(Model, Texts), InvalidSchema> {
    let (model, texts, has_early_use) = parse_as_written(text, references)?;
    if !has_early_use {
        return Ok((model, texts));
    }
    // The canonical text defines each type at its first use. That can nest it too deeply, or
    // change what a name without a namespace means, and it is the text that is stored.
    parse_as_written(&texts.canonical, references).map(|(model, texts, _)| (model, texts))
}

/// Also returns whether a type is used before its definition.
fn parse_as_written(
    text: &str,
    references: &[Reference],
) -> Result<(Model, Texts, bool), InvalidSchema> {
    let mut size = TreeSize::default();
    let text = blank_comments(text);
    let texts: Vec<_> =
        references.iter().map(|reference| blank_comments(&reference.text)).collect();
    let mut documents = Vec::new();
    for (Reference { name, .. }, text) in references.iter().zip(&texts) {
        let document = Json::parse(text, &mut size).map_err(InvalidSchema::from);
        documents.push(document.map_err(|error| error.within("reference", name))?);
    }
    let document = Json::parse(&text, &mut size)?;

    let mut parser = Parser { types: PRIMITIVES.into(), ..Parser::default() };
    for (Reference { name, .. }, document) in references.iter().zip(&documents) {
        let parsed = parser.declare(document, "").and_then(|()| parser.schema(document, ""));
        parsed.map_err(|error| error.within("reference", name))?;
        parser.referenced_types = parser.types.len();
        parser.defaults.clear();
    }
    let referenced = parser.named.keys().cloned().collect();
    parser.declare(&document, "")?;
    let root = parser.schema(&document, "")?;
    let definitions = parser.named.iter().map(|(name, &(_, json))| (name.clone(), json)).collect();
    let canonical = print(&document, &definitions, &referenced, Form::Canonical);
    let normalized = print(&document, &definitions, &referenced, Form::Normalized);
    let inlined = (!references.is_empty()).then(|| print_inlined(&document, &definitions));
    let inlined = inlined.filter(|text| text.len() <= SCHEMA_BYTES_MAX);
    let strict = strict::check(&parser.types, parser.referenced_types, &parser.defaults);
    Ok((
        Model { types: parser.types, root, logical_types: parser.logical_types, strict, inlined },
        Texts { canonical, normalized },
        parser.has_early_use,
    ))
}

#[derive(Default)]
struct Parser<'a> {
    types: Vec<Type>,
    logical_types: HashMap<TypeId, Logical>,
    /// The named types by full name, with their definitions.
    named: HashMap<String, (TypeId, &'a Json<'a>)>,
    /// The named types that were declared, and whose definitions have not been read.
    undefined: HashSet<TypeId>,
    /// One of those was used.
    has_early_use: bool,
    /// How many of `types` come from earlier documents.
    referenced_types: usize,
    names: usize,
    defaults: Vec<FieldDefault<'a>>,
}

impl<'a> Parser<'a> {
    /// Gives each named type its id, because a type may be used before its definition. What is
    /// malformed is left to [`Self::schema`].
    fn declare(&mut self, json: &'a Json<'a>, namespace: &str) -> Result<(), InvalidSchema> {
        let mut inner = |key| json.get(key).map_or(Ok(()), |inner| self.declare(inner, namespace));
        match json.get("type").and_then(Json::as_str) {
            Some("array") => inner("items"),
            Some("map") => inner("values"),
            Some(kind @ ("record" | "error" | "enum" | "fixed")) => {
                let name = self.name(json, namespace)?;
                // It is counted again when it is defined.
                self.names -= 1 + name.aliases.len();
                if self.named.contains_key(&name.full) {
                    return Ok(());
                }
                self.undefined.insert(self.types.len());
                self.named.insert(name.full.clone(), (self.types.len(), json));
                self.types.push(Type::Record(name.clone(), Table::new()));
                let has_fields = matches!(kind, "record" | "error");
                let fields =
                    if has_fields { json.get("fields").and_then(Json::as_array) } else { None };
                let mut types = fields.into_iter().flatten().filter_map(|field| field.get("type"));
                types.try_for_each(|inner| self.declare(inner, split(&name.full).0))
            }
            _ => json
                .as_array()
                .into_iter()
                .flatten()
                .try_for_each(|branch| self.declare(branch, namespace)),
        }
    }

    fn schema(&mut self, json: &'a Json<'a>, namespace: &str) -> Result<TypeId, InvalidSchema> {
        let parsed = match json {
            Json::String(name) => return self.lookup(name, namespace),
            Json::Array(branches) => self.union(branches, namespace)?,
            Json::Object(_) => match text(json, "type")? {
                "array" => Type::Array(self.schema(attribute(json, "items")?, namespace)?),
                "map" => Type::Map(self.schema(attribute(json, "values")?, namespace)?),
                "record" | "error" | "enum" | "fixed" => return self.define(json, namespace),
                name => return self.lookup(name, namespace).map(|id| self.annotate(id, json)),
            },
            other => return invalid(format_args!("expected a type, found {}", other.kind())),
        };
        self.types.push(parsed);
        Ok(self.types.len() - 1)
    }

    /// A primitive with a logical type gets an id of its own.
    fn annotate(&mut self, id: TypeId, json: &Json<'_>) -> TypeId {
        let Some(primitive) = PRIMITIVES.into_iter().nth(id) else { return id };
        let Some(logical) = Logical::of(json, &primitive, &self.types) else { return id };
        self.logical_types.insert(self.types.len(), logical);
        self.types.push(primitive);
        self.types.len() - 1
    }

    fn lookup(&mut self, name: &str, namespace: &str) -> Result<TypeId, InvalidSchema> {
        if let Some(id) = primitive(name) {
            return Ok(id);
        }
        // Java falls back to the null namespace, which has no other notation. A definition that
        // follows does not change that.
        let full = self.qualify(name, namespace)?;
        let candidates = [self.named.get(&full), self.named.get(name)].into_iter().flatten();
        match candidates.min_by_key(|(id, _)| self.undefined.contains(id)) {
            Some(&(id, _)) => {
                self.has_early_use |= self.undefined.contains(&id);
                Ok(id)
            }
            None => invalid(format_args!("undefined type '{full}'")),
        }
    }

    fn union(&mut self, json: &'a [Json<'a>], namespace: &str) -> Result<Type, InvalidSchema> {
        let mut branches = Table::new();
        for branch in json {
            let id = self.schema(branch, namespace)?;
            if matches!(self.types[id], Type::Union(_)) {
                return invalid("a union cannot contain a union");
            }
            let label = self.types[id].label();
            if !branches.insert(label, id) {
                return invalid(format_args!("a union contains '{label}' twice"));
            }
        }
        Ok(Type::Union(branches))
    }

    fn define(&mut self, json: &'a Json<'a>, namespace: &str) -> Result<TypeId, InvalidSchema> {
        let name = self.name(json, namespace)?;
        let full = name.full.clone();
        let id = match self.named.get(&full) {
            Some(&(id, first)) if std::ptr::eq(first, json) || first == json => id,
            _ => return invalid(format_args!("the type '{full}' is defined twice")),
        };
        if !self.undefined.remove(&id) {
            return Ok(id);
        }
        let parsed = match text(json, "type")? {
            "enum" => enumeration(name, json),
            "fixed" => fixed(name, json),
            _ => self.record(name, json),
        };
        self.types[id] = parsed.map_err(|error| error.within("type", &full))?;
        let logical = Logical::of(json, &self.types[id], &self.types);
        self.logical_types.extend(logical.map(|logical| (id, logical)));
        Ok(id)
    }

    fn name(&mut self, json: &Json<'_>, enclosing: &str) -> Result<Name, InvalidSchema> {
        let namespace = json.get("namespace").and_then(Json::as_str).unwrap_or(enclosing);
        let full = self.qualify(text(json, "name")?, namespace)?;
        let (namespace, simple) = split(&full);
        check_name(simple)?;
        if primitive(&full).is_some() || full.starts_with('.') || simple.is_empty() {
            return invalid(format_args!("a type cannot be named '{full}'"));
        }
        let aliases = aliases(json)?.into_iter().map(|alias| self.qualify(alias, namespace));
        Ok(Name { aliases: aliases.collect::<Result<_, _>>()?, full })
    }

    fn qualify(&mut self, name: &str, namespace: &str) -> Result<String, InvalidSchema> {
        self.names += 1;
        if self.names > NAMES_MAX {
            return invalid(format_args!("the number of names exceeds the limit of {NAMES_MAX}"));
        }
        let full = qualify(name, namespace);
        check_name(&full)?;
        Ok(full)
    }

    fn record(&mut self, name: Name, json: &'a Json<'a>) -> Result<Type, InvalidSchema> {
        let mut fields = Table::new();
        for json in array(json, "fields")? {
            let field_name = text(json, "name")?;
            check_name(field_name)?;
            let field = self.field(json, split(&name.full).0);
            if !fields.insert(field_name, field.map_err(|e| e.within("field", field_name))?) {
                return invalid(format_args!("the field '{field_name}' is defined twice"));
            }
        }
        Ok(Type::Record(name, fields))
    }

    fn field(&mut self, json: &'a Json<'a>, namespace: &str) -> Result<Field, InvalidSchema> {
        if json.get("order").is_some() {
            let order = text(json, "order")?.to_ascii_lowercase();
            if !["ascending", "descending", "ignore"].contains(&order.as_str()) {
                return invalid(format_args!("unknown order '{order}'"));
            }
        }
        let name = text(json, "name")?;
        let type_id = self.schema(attribute(json, "type")?, namespace)?;
        let default = json.get("default");
        self.defaults.extend(default.map(|value| FieldDefault { name, type_id, value }));
        Ok(Field {
            type_id,
            aliases: aliases(json)?.into_iter().map(str::to_owned).collect(),
            has_default: default.is_some(),
            simple_default: default.and_then(|value| simple_default(&self.types, type_id, value)),
        })
    }
}

fn enumeration(name: Name, json: &Json<'_>) -> Result<Type, InvalidSchema> {
    let mut symbols = Table::new();
    for symbol in strings(json, "symbols")? {
        check_name(symbol)?;
        if !symbols.insert(symbol, ()) {
            return invalid(format_args!("the symbol '{symbol}' is defined twice"));
        }
    }
    match json.get("default").and_then(Json::as_str) {
        Some(default) if symbols.find(default).is_none() => {
            invalid(format_args!("the default '{default}' is not one of the symbols"))
        }
        default => Ok(Type::Enum { name, symbols, has_default: default.is_some() }),
    }
}

fn fixed(name: Name, json: &Json<'_>) -> Result<Type, InvalidSchema> {
    if let Json::Number(digits) = attribute(json, "size")?
        && let Ok(Ok(size)) = digits.parse::<i32>().map(usize::try_from)
    {
        return Ok(Type::Fixed(name, size));
    }
    invalid("'size' must be a non-negative 32-bit integer")
}

fn aliases<'j>(json: &'j Json<'j>) -> Result<Vec<&'j str>, InvalidSchema> {
    let aliases = if json.get("aliases").is_some() { strings(json, "aliases")? } else { vec![] };
    aliases.iter().try_for_each(|alias| check_name(alias))?;
    Ok(aliases)
}

fn attribute<'j>(json: &'j Json<'j>, key: &str) -> Result<&'j Json<'j>, InvalidSchema> {
    json.get(key).map_or_else(|| invalid(format_args!("'{key}' is missing")), Ok)
}

fn text<'j>(json: &'j Json<'j>, key: &str) -> Result<&'j str, InvalidSchema> {
    let text = attribute(json, key)?.as_str();
    text.map_or_else(|| invalid(format_args!("'{key}' must be a string")), Ok)
}

fn array<'j>(json: &'j Json<'j>, key: &str) -> Result<&'j [Json<'j>], InvalidSchema> {
    let items = attribute(json, key)?.as_array();
    items.map_or_else(|| invalid(format_args!("'{key}' must be an array")), Ok)
}

fn strings<'j>(json: &'j Json<'j>, key: &str) -> Result<Vec<&'j str>, InvalidSchema> {
    let strings: Option<_> = array(json, key)?.iter().map(Json::as_str).collect();
    strings.map_or_else(|| invalid(format_args!("'{key}' must contain only strings")), Ok)
}

fn invalid<T>(cause: impl std::fmt::Display) -> Result<T, InvalidSchema> {
    Err(InvalidSchema::new(cause))
}

/// Avro's Java parser allows `//` and `/* */` comments in the JSON of a schema.
///
/// Replaces comments by spaces, so that an error keeps its line and column. An unterminated one
/// stays, for the JSON parser to refuse.
fn blank_comments(text: &str) -> Cow<'_, str> {
    let mut blanked = Cow::Borrowed(text);
    let mut position = 0;
    while let Some(distance) = text[position..].find(['"', '/']) {
        let start = position + distance;
        let rest = &text[start..];
        let comment_len = match rest.as_bytes() {
            [b'"', ..] => {
                position = start + quoted_len(rest);
                continue;
            }
            [b'/', b'/', ..] => rest.find(['\n', '\r']).or(Some(rest.len())),
            [b'/', b'*', ..] => rest[2..].find("*/").map(|len| len + 4),
            _ => None,
        };
        let Some(len) = comment_len else { break };
        position = start + len;
        let spaces: String =
            rest[..len].bytes().map(|byte| if byte == b'\n' { '\n' } else { ' ' }).collect();
        blanked.to_mut().replace_range(start..position, &spaces);
    }
    blanked
}
