//! Builds the graph of the subschemas that the root can reach, and translates older drafts.

use std::collections::HashMap;

use serde_json::{Map, Value};

use super::assertions::FORMATS;
use super::graph::{
    self, ANY, Digits, Graph, NEVER, Node, NodeId, PatternProperty, Subschemas, Type, digit_weight,
    weight,
};
use super::pattern::Patterns;
use super::resolve::{Resolver, Scope};
use crate::error::{InvalidSchema, abbreviate};
use crate::limits::{DEPTH_MAX, Exceeded};

const SUBSCHEMAS_MAX: usize = 10_000;

pub(super) fn graph(
    root: &Value,
    references: &[(&str, Value)],
    digits: &Digits,
) -> Result<Graph, InvalidSchema> {
    let mut resolver = Resolver::default();
    resolver.add("", root)?;
    for (name, document) in references {
        resolver.add(name, document).map_err(|error| error.within("reference", name))?;
    }
    let nodes = vec![Node::default(), Node::default()];
    let mut parser = Parser {
        resolver: &resolver,
        digits,
        nodes,
        ids: HashMap::default(),
        pending: Vec::new(),
        patterns: Patterns::default(),
    };
    let root = parser.subschema(root, "#")?;
    while let Some((id, keywords, scope)) = parser.pending.pop() {
        let mut node = std::mem::take(&mut parser.nodes[id]);
        let result = parser.node(&mut node, keywords, scope);
        result.map_err(|error| error.within("subschema", &node.location))?;
        parser.nodes[id] = node;
    }
    let graph = Graph { nodes: parser.nodes, root, pattern_bytes: parser.patterns.bytes };
    check_reference_chains(&graph)?;
    Ok(graph)
}

type Keywords = Map<String, Value>;

struct Parser<'a> {
    resolver: &'a Resolver<'a>,
    digits: &'a Digits,
    nodes: Vec<Node>,
    ids: HashMap<*const Value, NodeId>,
    /// Subschemas that have an id, but whose node is still empty.
    pending: Vec<(NodeId, &'a Keywords, &'a Scope)>,
    patterns: Patterns,
}

impl<'a> Parser<'a> {
    fn subschema(&mut self, value: &'a Value, location: &str) -> Result<NodeId, InvalidSchema> {
        let (keywords, scope) = match (value, self.resolver.scope(value)) {
            (Value::Bool(allows), _) => return Ok(if *allows { ANY } else { NEVER }),
            (Value::Object(keywords), Some(scope)) => (keywords, scope),
            _ => return Err(InvalidSchema::new(format_args!("'{location}' is not a schema"))),
        };
        let id = *self.ids.entry(value).or_insert(self.nodes.len());
        if self.ids.len() > SUBSCHEMAS_MAX {
            let cause =
                format_args!("the number of subschemas exceeds the limit of {SUBSCHEMAS_MAX}");
            return Err(InvalidSchema::new(cause));
        }
        if id == self.nodes.len() {
            self.nodes.push(Node { location: abbreviate(location), ..Node::default() });
            self.pending.push((id, keywords, scope));
        }
        Ok(id)
    }

    fn node(
        &mut self,
        node: &mut Node,
        keywords: &'a Keywords,
        scope: &Scope,
    ) -> Result<(), InvalidSchema> {
        node.has_default = keywords.contains_key("default");
        node.is_connect_bytes = keywords.get("connect.type").is_some_and(|of| of == "bytes");
        // A dynamic reference is resolved like a static one.
        let reference =
            ["$ref", "$dynamicRef", "$recursiveRef"].iter().find_map(|of| keywords.get(*of));
        if let Some(reference) = reference {
            let reference = reference.as_str().ok_or_else(|| must_be("$ref", "a string"))?;
            let target = self.subschema(self.resolver.resolve(reference, scope)?, reference)?;
            node.applicators.push(("$ref", Subschemas::One(target)));
            if !scope.is_modern() {
                return Ok(());
            }
        }
        node.types = types(keywords.get("type"))?;
        node.format = keywords.get("format").and_then(Value::as_str).map(Box::from);
        node.weight += node.format.as_ref().map_or(0, |format| format.len() / 16);
        for (keyword, value) in keywords {
            // Such keywords are often malformed, like draft 3's `"required": true` on a string.
            let applies =
                |to| node.types.is_empty() || node.types.iter().any(|of| of.family() == to);
            if Type::of_keyword(keyword).is_none_or(applies) {
                self.applicator(node, keywords, keyword, scope)?;
                if let Some((name, copy)) = assertion(keywords, keyword, value, scope) {
                    self.literal(node, name, value);
                    node.assertions.insert(name.to_owned(), copy);
                }
            }
        }
        node.assertions.iter().try_for_each(|(keyword, value)| check_form(keyword, value))?;
        if let Some(Value::String(pattern)) = node.assertions.get("pattern") {
            node.pattern = Some(self.patterns.compile(pattern)?);
        }
        node.weight += node.assertions.values().map(weight).sum::<usize>();
        Ok(())
    }

    fn literal(&self, node: &mut Node, name: &str, value: &Value) {
        let Some(keyword) = graph::LITERAL_KEYWORDS.into_iter().find(|keyword| *keyword == name)
        else {
            return;
        };
        let literal = self.digits.literal(value);
        node.weight += digit_weight(&literal);
        node.literals.push((keyword, literal));
    }

    fn applicator(
        &mut self,
        node: &mut Node,
        keywords: &'a Keywords,
        keyword: &str,
        scope: &Scope,
    ) -> Result<(), InvalidSchema> {
        let Some((name, form)) = applicator_form(keywords, keyword, scope) else { return Ok(()) };
        let location = format!("{}/{keyword}", node.location);
        let subschemas = match (form, &keywords[keyword]) {
            (Form::One, value) => Subschemas::One(self.subschema(value, &location)?),
            (Form::List, Value::Array(items)) => {
                node.weight += items.len();
                let item = |(index, of)| self.subschema(of, &format!("{location}/{index}"));
                Subschemas::List(items.iter().enumerate().map(item).collect::<Result<_, _>>()?)
            }
            (Form::Named, Value::Object(members)) => {
                node.weight += members.keys().map(|key| 1 + key.len() / 16).sum::<usize>();
                let schemas =
                    members.iter().filter(|(_, of)| keyword != "dependencies" || !of.is_array());
                let member = |(key, of): (&String, _)| {
                    Ok((key.clone(), self.subschema(of, &format!("{location}/{key}"))?))
                };
                Subschemas::Named(schemas.map(member).collect::<Result<_, InvalidSchema>>()?)
            }
            (Form::List, _) => return Err(must_be(keyword, "an array")),
            (Form::Named, _) => return Err(must_be(keyword, "an object")),
        };
        match subschemas {
            Subschemas::Named(schemas) if name == "patternProperties" => {
                for (source, id) in schemas {
                    let pattern = self.patterns.compile(&source)?;
                    node.pattern_properties.push(PatternProperty { source, pattern, id });
                }
            }
            Subschemas::List(ids) if ids.is_empty() && matches!(name, "prefixItems" | "allOf") => {}
            Subschemas::List(ids) if ids.is_empty() => {
                return Err(must_be(name, "a non-empty array"));
            }
            _ if node.applicators.iter().any(|(of, _)| *of == name) => {}
            _ => node.applicators.push((name, subschemas)),
        }
        Ok(())
    }
}

enum Form {
    One,
    List,
    Named,
}

/// The name in draft 2020-12 of a keyword that has subschemas.
fn applicator_form(
    keywords: &Keywords,
    keyword: &str,
    scope: &Scope,
) -> Option<(&'static str, Form)> {
    let is_tuple = keywords.get("items").is_some_and(Value::is_array);
    let same = |names: &[&'static str]| names.iter().copied().find(|of| *of == keyword);
    Some(match keyword {
        "items" if is_tuple => ("prefixItems", Form::List),
        "additionalItems" if is_tuple => ("items", Form::One),
        "dependencies" => ("dependentSchemas", Form::Named),
        "prefixItems" | "dependentSchemas" | "unevaluatedItems" | "unevaluatedProperties"
            if !scope.is_modern() =>
        {
            return None;
        }
        _ => {
            let conditions = same(&["not", "if", "then", "else", "contains", "propertyNames"]);
            let rest = same(&["items", "additionalProperties"]);
            let unevaluated = same(&["unevaluatedItems", "unevaluatedProperties"]);
            let one = conditions.or(rest).or(unevaluated).map(|name| (name, Form::One));
            let list = same(&["allOf", "anyOf", "oneOf", "prefixItems"]).map(|of| (of, Form::List));
            let named = same(&["properties", "patternProperties", "dependentSchemas"]);
            one.or(list).or(named.map(|name| (name, Form::Named)))?
        }
    })
}

/// Copies a keyword without subschemas, under its name in draft 2020-12.
fn assertion<'k>(
    keywords: &Keywords,
    keyword: &'k str,
    value: &Value,
    scope: &Scope,
) -> Option<(&'k str, Value)> {
    let is_set = |flag| keywords.get(flag) == Some(&Value::Bool(true));
    Some(match (keyword, value) {
        // Draft 4 makes a bound exclusive with a flag.
        ("minimum", _) if is_set("exclusiveMinimum") => ("exclusiveMinimum", value.clone()),
        ("maximum", _) if is_set("exclusiveMaximum") => ("exclusiveMaximum", value.clone()),
        ("exclusiveMinimum" | "exclusiveMaximum", Value::Bool(_)) => return None,
        ("dependentRequired" | "minContains" | "maxContains", _) if !scope.is_modern() => {
            return None;
        }
        ("dependencies" | "dependentRequired", Value::Object(members)) => {
            let lists = members.iter().filter(|(_, of)| of.is_array());
            ("dependentRequired", lists.map(|(key, of)| (key.clone(), distinct(of))).collect())
        }
        ("required", _) => (keyword, distinct(value)),
        ("format", Value::String(name))
            if !scope.is_modern() && FORMATS.contains(&name.as_str()) =>
        {
            (keyword, value.clone())
        }
        ("enum" | "const" | "pattern" | "multipleOf" | "uniqueItems", _) => {
            (keyword, value.clone())
        }
        _ if Type::of_keyword(keyword).is_some()
            && ["min", "max", "exclusive"].iter().any(|bound| keyword.starts_with(bound)) =>
        {
            (keyword, value.clone())
        }
        _ => return None,
    })
}

/// Checks the value of a keyword that [`assertion`] has copied.
fn check_form(keyword: &str, value: &Value) -> Result<(), InvalidSchema> {
    let are_names = |of: &Value| of.as_array().is_some_and(|all| all.iter().all(Value::is_string));
    let is_count = |number: f64| number >= 0.0 && number.fract() == 0.0;
    let (is_valid, expected) = match keyword {
        "const" | "format" => return Ok(()),
        "enum" => (value.is_array(), "an array"),
        "pattern" => (value.is_string(), "a string"),
        "uniqueItems" => (value.is_boolean(), "a boolean"),
        "required" => (are_names(value), "an array of strings"),
        "dependentRequired" => {
            (value.as_object().is_some_and(|of| of.values().all(are_names)), "arrays of strings")
        }
        "multipleOf" => (value.as_f64().is_some_and(|number| number > 0.0), "a positive number"),
        _ if Type::of_keyword(keyword) == Some(Type::Number) => (value.is_number(), "a number"),
        _ => (value.as_f64().is_some_and(is_count), "a non-negative integer"),
    };
    if is_valid { Ok(()) } else { Err(must_be(keyword, expected)) }
}

/// Confluent accepts a name that is listed twice.
fn distinct(names: &Value) -> Value {
    let mut names = names.clone();
    if let Value::Array(names) = &mut names {
        names.sort_by(|a, b| a.as_str().cmp(&b.as_str()));
        names.dedup();
    }
    names
}

fn types(value: Option<&Value>) -> Result<Vec<Type>, InvalidSchema> {
    let names = match value {
        None => return Ok(Vec::new()),
        Some(Value::Array(names)) if !names.is_empty() => names.as_slice(),
        Some(name) => std::slice::from_ref(name),
    };
    match names.iter().find(|name| Type::ALL.iter().all(|of| *name != of.name())) {
        Some(unknown) => Err(InvalidSchema::new(format_args!("unknown type {unknown}"))),
        None => Ok(Type::ALL
            .into_iter()
            .filter(|of| names.iter().any(|name| name == of.name()))
            .collect()),
    }
}

/// A chain of `$ref` must end, and soon: comparisons follow it in a loop.
fn check_reference_chains(graph: &Graph) -> Result<(), InvalidSchema> {
    let target = |node: &&Node| node.one("$ref").map(|id| &graph[id]);
    let is_endless = |node| std::iter::successors(Some(node), target).nth(DEPTH_MAX).is_some();
    match graph.nodes.iter().find(|&node| is_endless(node)) {
        Some(node) => {
            let cause = format_args!("$ref forms a cycle, or its {}", Exceeded::Depth);
            Err(InvalidSchema::new(cause).within("subschema", &node.location))
        }
        None => Ok(()),
    }
}

fn must_be(keyword: &str, expected: &str) -> InvalidSchema {
    InvalidSchema::new(format_args!("'{keyword}' must be {expected}"))
}
