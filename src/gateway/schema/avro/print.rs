//! Rewrites a valid schema as Java's `Schema.toString()` writes it, which is Confluent's canonical
//! text. Unlike Avro's Parsing Canonical Form, it keeps docs, defaults, aliases and properties.

use std::borrow::Cow;
use std::collections::{HashMap, HashSet};

use super::super::document::{Json, Member};
use super::super::limits::DEPTH_MAX;
use super::model::{primitive, qualify, split};

const TYPE_ATTRIBUTES: &[&str] = &[
    "type",
    "name",
    "namespace",
    "doc",
    "aliases",
    "fields",
    "symbols",
    "size",
    "items",
    "values",
];
const FIELD_ATTRIBUTES: &[&str] = &["name", "type", "doc", "default", "order", "aliases"];
const COMPLEX_TYPES: &[&str] = &["record", "enum", "array", "map", "union", "fixed"];

#[derive(Clone, Copy, PartialEq)]
pub(super) enum Form {
    Canonical,
    /// Also sorts properties, aliases and the members of default values.
    Normalized,
}

/// The definitions of all named types, by full name.
pub(super) type Definitions<'a> = HashMap<String, &'a Json<'a>>;

/// Each type is defined where it is first used, unless it is `referenced`. Beyond the limit of
/// nesting a type stays a name.
pub(super) fn print<'a>(
    schema: &Json<'a>,
    definitions: &Definitions<'a>,
    referenced: &HashSet<String>,
    form: Form,
) -> String {
    Printer { definitions, defined: referenced.clone(), form, depth: 0 }
        .schema(schema, "")
        .to_string()
}

/// The normalized text of the same schema without references.
pub(super) fn print_inlined<'a>(schema: &Json<'a>, definitions: &Definitions<'a>) -> String {
    print(schema, definitions, &HashSet::new(), Form::Normalized)
}

struct Printer<'r, 'a> {
    definitions: &'r Definitions<'a>,
    /// The types that are printed as names from here on.
    defined: HashSet<String>,
    form: Form,
    /// The number of enclosing types.
    depth: usize,
}

impl<'a> Printer<'_, 'a> {
    fn schema(&mut self, json: &Json<'a>, namespace: &str) -> Json<'a> {
        self.depth += 1;
        let printed = self.any_type(json, namespace);
        self.depth -= 1;
        printed
    }

    fn any_type(&mut self, json: &Json<'a>, namespace: &str) -> Json<'a> {
        if let Json::Array(branches) = json {
            return Json::Array(branches.iter().map(|of| self.schema(of, namespace)).collect());
        }
        let kind = json.as_str().or(text(json, "type")).unwrap_or_default();
        let mut members = vec![member("type", string(kind))];
        match (json, kind) {
            (Json::Object(_), "record" | "error" | "enum" | "fixed") => {
                let name = text(json, "name").unwrap_or_default();
                let full = qualify(name, text(json, "namespace").unwrap_or(namespace));
                return self.definition(json, &full, namespace);
            }
            (Json::Object(_), "array" | "map") => {
                let key = if kind == "array" { "items" } else { "values" };
                members.extend(json.get(key).map(|of| member(key, self.schema(of, namespace))));
            }
            _ if primitive(kind).is_some() => {}
            _ => return self.name(kind, namespace),
        }
        members.extend(self.properties(json, TYPE_ATTRIBUTES));
        if members.len() == 1 { string(kind) } else { Json::Object(members) }
    }

    /// The use of a named type.
    fn name(&mut self, name: &str, namespace: &str) -> Json<'a> {
        let full = qualify(name, namespace);
        // As in the parser, a type that is defined by now takes precedence.
        let is_known = self.defined.contains(&full)
            || (self.definitions.contains_key(&full) && !self.defined.contains(name));
        let full = if is_known { full.as_str() } else { name };
        match self.definitions.get(full).copied() {
            Some(json) if self.depth <= DEPTH_MAX => self.definition(json, full, namespace),
            _ => string(self.relative(full, namespace)),
        }
    }

    fn definition(&mut self, json: &Json<'a>, full: &str, enclosing: &str) -> Json<'a> {
        if !self.defined.insert(full.to_owned()) {
            return string(self.relative(full, enclosing));
        }
        let (namespace, name) = split(full);
        let kind = text(json, "type").unwrap_or_default();
        let mut members = vec![member("type", string(kind)), member("name", string(name))];
        if namespace != enclosing {
            members.push(member("namespace", string(namespace)));
        }
        let doc = text(json, "doc").filter(|doc| self.form == Form::Canonical || !doc.is_empty());
        members.extend(doc.map(|doc| member("doc", string(doc))));
        let mut properties = self.properties(json, TYPE_ATTRIBUTES);
        match kind {
            "enum" => {
                members.extend(self.copy(json, "symbols"));
                members.extend(text(json, "default").map(|of| member("default", string(of))));
                properties.retain(|(key, _)| key != "default");
            }
            "fixed" => members.extend(self.copy(json, "size")),
            _ => {
                let fields = items(json, "fields").iter().map(|of| self.field(of, namespace));
                members.push(member("fields", Json::Array(fields.collect())));
            }
        }
        members.extend(properties);
        members.extend(self.aliases(json, Some(namespace)));
        Json::Object(members)
    }

    fn field(&mut self, json: &Json<'a>, namespace: &str) -> Json<'a> {
        let mut members = Vec::from_iter(self.copy(json, "name"));
        members.extend(json.get("type").map(|of| member("type", self.schema(of, namespace))));
        members.extend(text(json, "doc").map(|doc| member("doc", string(doc))));
        members.extend(self.copy(json, "default"));
        let order = text(json, "order").map(str::to_ascii_lowercase);
        members.extend(order.filter(|of| of != "ascending").map(|of| member("order", string(&of))));
        members.extend(self.aliases(json, None));
        members.extend(self.properties(json, FIELD_ATTRIBUTES));
        Json::Object(members)
    }

    /// The shortest notation of the type `full` in `namespace`.
    fn relative<'n>(&self, full: &'n str, namespace: &str) -> Cow<'n, str> {
        match split(full) {
            ("", _) if !namespace.is_empty() && self.is_shadowed(full, namespace) => {
                format!(".{full}").into()
            }
            (_, name) if primitive(name).is_some() || COMPLEX_TYPES.contains(&name) => full.into(),
            (own, name) if own == namespace => name.into(),
            _ => full.into(),
        }
    }

    fn is_shadowed(&self, name: &str, namespace: &str) -> bool {
        self.defined.contains(&qualify(name, namespace))
    }

    /// The aliases of a type in `namespace`, or of a field.
    fn aliases(&self, json: &Json<'a>, namespace: Option<&str>) -> Option<Member<'a>> {
        let written = items(json, "aliases").iter().filter_map(Json::as_str);
        let mut aliases: Vec<String> = match namespace {
            Some(namespace) => written.map(|alias| qualify(alias, namespace)).collect(),
            None => written.map(str::to_owned).collect(),
        };
        let mut seen = HashSet::new();
        aliases.retain(|alias| seen.insert(alias.clone()));
        if self.form == Form::Normalized {
            aliases.sort();
        }
        let shortest = |alias: &String| match (split(alias), namespace) {
            ((own, name), Some(namespace)) if own == namespace => string(name),
            // Java omits the dot, which moves the alias into the type's namespace.
            (("", name), Some(_)) => string(format!(".{name}")),
            _ => string(alias),
        };
        let aliases: Vec<Json<'a>> = aliases.iter().map(shortest).collect();
        (!aliases.is_empty()).then(|| member("aliases", Json::Array(aliases)))
    }

    /// The members of `json` that the specification does not define.
    fn properties(&self, json: &Json<'a>, attributes: &[&str]) -> Vec<Member<'a>> {
        let custom = json.members().iter().filter(|(key, _)| !attributes.contains(&key.as_ref()));
        let mut properties: Vec<_> =
            custom.map(|(key, of)| (key.clone(), self.value(of))).collect();
        if self.form == Form::Normalized {
            let leading: &[&str] = match text(json, "logicalType") {
                _ if attributes == FIELD_ATTRIBUTES => &[],
                Some("decimal") => &["logicalType", "precision", "scale"],
                Some(_) => &["logicalType"],
                None => &[],
            };
            let rank = |key: &str| leading.iter().position(|of| *of == key).unwrap_or(usize::MAX);
            properties.sort_by(|(a, _), (b, _)| (rank(a), a).cmp(&(rank(b), b)));
        }
        properties
    }

    fn copy(&self, json: &Json<'a>, key: &'static str) -> Option<Member<'a>> {
        json.get(key).map(|value| member(key, self.value(value)))
    }

    fn value(&self, json: &Json<'a>) -> Json<'a> {
        let mut value = json.clone();
        value.visit(&|value| {
            if let Json::Number(digits) = value
                && digits.contains(['.', 'e', 'E'])
                && let Some(double) = digits.parse().ok().filter(|of: &f64| of.is_finite())
            {
                *digits = java_double(double).into();
            }
        });
        if self.form == Form::Normalized {
            value.sort_members();
        }
        value
    }
}

/// Java's `Double.toString`.
fn java_double(value: f64) -> String {
    if value == 0.0 || (1e-3..1e7).contains(&value.abs()) {
        return format!("{value:?}");
    }
    let scientific = format!("{value:E}");
    if scientific.contains('.') { scientific } else { scientific.replace('E', ".0E") }
}

fn text<'j>(json: &'j Json<'_>, key: &str) -> Option<&'j str> {
    json.get(key)?.as_str()
}

fn items<'j, 'a>(json: &'j Json<'a>, key: &str) -> &'j [Json<'a>] {
    json.get(key).and_then(Json::as_array).unwrap_or_default()
}

fn string<'a>(text: impl AsRef<str>) -> Json<'a> {
    Json::String(text.as_ref().to_owned().into())
}

fn member<'a>(key: &'static str, value: Json<'a>) -> Member<'a> {
    (key.into(), value)
}
