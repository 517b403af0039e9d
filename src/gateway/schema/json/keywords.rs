//! Compares the keywords that have no subschemas. A reader may relax them, but not tighten them.

use std::collections::HashSet;

use serde_json::Value;

use super::super::compatibility::{Condition, Conditions};
use super::super::document::Json;
use super::assertions::{decimal_of, is_multiple};
use super::graph::{Node, Type};

/// A keyword, and the kinds to report when the reader adds it and when it tightens it.
type Bound = (&'static str, &'static str, &'static str);

const UPPER_BOUNDS: [Bound; 6] = [
    ("maxLength", "MAX_LENGTH_ADDED", "MAX_LENGTH_DECREASED"),
    ("maximum", "MAXIMUM_ADDED", "MAXIMUM_DECREASED"),
    ("exclusiveMaximum", "EXCLUSIVE_MAXIMUM_ADDED", "EXCLUSIVE_MAXIMUM_DECREASED"),
    ("maxItems", "MAX_ITEMS_ADDED", "MAX_ITEMS_DECREASED"),
    ("maxContains", "MAX_CONTAINS_ADDED", "MAX_CONTAINS_DECREASED"),
    ("maxProperties", "MAX_PROPERTIES_ADDED", "MAX_PROPERTIES_DECREASED"),
];
const LOWER_BOUNDS: [Bound; 6] = [
    ("minLength", "MIN_LENGTH_ADDED", "MIN_LENGTH_INCREASED"),
    ("minimum", "MINIMUM_ADDED", "MINIMUM_INCREASED"),
    ("exclusiveMinimum", "EXCLUSIVE_MINIMUM_ADDED", "EXCLUSIVE_MINIMUM_INCREASED"),
    ("minItems", "MIN_ITEMS_ADDED", "MIN_ITEMS_INCREASED"),
    ("minContains", "MIN_CONTAINS_ADDED", "MIN_CONTAINS_INCREASED"),
    ("minProperties", "MIN_PROPERTIES_ADDED", "MIN_PROPERTIES_INCREASED"),
];

pub(super) fn compare<P>(of: Type, reader: &Node, writer: &Node, out: &mut Conditions<P>) {
    let applies = |(keyword, _): &(&String, _)| Type::of_keyword(keyword) == Some(of.family());
    for (keyword, read) in reader.assertions.iter().filter(applies) {
        let written = writer.assertions.get(keyword);
        if keyword == "dependentRequired" {
            dependencies(read, written.unwrap_or(&Value::Null), out);
        } else if let Some(kind) = tightening(keyword, reader, writer) {
            let written = written.map_or("none".to_owned(), Value::to_string);
            let problem = format!("has {keyword} {read} in the reader and {written} in the writer");
            out.add(Condition::violated(kind, problem).at(keyword));
        }
    }
}

fn tightening(keyword: &str, reader: &Node, writer: &Node) -> Option<&'static str> {
    let read = reader.assertions.get(keyword)?;
    let written = writer.assertions.get(keyword);
    let number = bound(reader, keyword);
    let written_number = bound(writer, keyword);
    let find = |bounds: &'static [Bound]| bounds.iter().find(|(of, _, _)| *of == keyword);
    match (find(&UPPER_BOUNDS), find(&LOWER_BOUNDS), written) {
        (Some(&(_, added, _)), _, None) | (_, Some(&(_, added, _)), None) => Some(added),
        (Some(&(_, _, decreased)), _, _) => (number < written_number).then_some(decreased),
        (_, Some(&(_, _, increased)), _) => (number > written_number).then_some(increased),
        _ if written == Some(read) => None,
        _ => match (keyword, written) {
            ("pattern", _) if written.is_none() => Some("PATTERN_ADDED"),
            ("pattern", _) => Some("PATTERN_CHANGED"),
            ("uniqueItems", _) if read == true => Some("UNIQUE_ITEMS_ADDED"),
            ("multipleOf", None) => Some("MULTIPLE_OF_ADDED"),
            ("multipleOf", Some(written)) if divides(read, written) => None,
            ("multipleOf", Some(written)) if divides(written, read) => Some("MULTIPLE_OF_EXPANDED"),
            ("multipleOf", _) => Some("MULTIPLE_OF_CHANGED"),
            _ => None,
        },
    }
}

/// Confluent compares the nearest doubles. The parser of schemas may miss their last digit.
fn bound(node: &Node, keyword: &str) -> Option<f64> {
    match node.literal(keyword) {
        Some(literal) => literal.as_number_or_str()?.parse().ok(),
        None => node.assertions.get(keyword)?.as_f64(),
    }
}

fn divides(divisor: &Value, multiple: &Value) -> bool {
    let both = decimal_of(multiple).zip(decimal_of(divisor));
    both.is_some_and(|(multiple, divisor)| is_multiple(&multiple, &divisor))
}

fn dependencies<P>(read: &Value, written: &Value, out: &mut Conditions<P>) {
    for (property, needs) in read.as_object().into_iter().flatten() {
        let needs = names(Some(needs));
        let needed = names(written.get(property));
        let kind = match written.get(property) {
            _ if needs.is_subset(&needed) => continue,
            None => "DEPENDENCY_ARRAY_ADDED",
            Some(_) if needs.is_superset(&needed) => "DEPENDENCY_ARRAY_EXTENDED",
            Some(_) => "DEPENDENCY_ARRAY_CHANGED",
        };
        let problem = "requires more properties beside it in the reader than in the writer";
        let condition = Condition::violated(kind, problem).of_field(property);
        out.add(condition.at(format_args!("dependencies/{property}")));
    }
}

pub(super) fn names(list: Option<&Value>) -> HashSet<&str> {
    list.and_then(Value::as_array).into_iter().flatten().filter_map(Value::as_str).collect()
}

/// Compares `enum` and `const`. As for Confluent, every digit counts, and 1 differs from 1.0.
pub(super) fn compare_values<P>(reader: &Node, writer: &Node, out: &mut Conditions<P>) {
    let (keyword, read) = values(reader);
    let (_, written) = values(writer);
    let read_set: HashSet<_> = read.iter().map(Allowed::key).collect();
    let written_set: HashSet<_> = written.iter().map(Allowed::key).collect();
    if let Some(missing) = written.iter().find(|value| !read_set.contains(&value.key())) {
        let is_narrowed = read_set.is_subset(&written_set);
        let kind = if is_narrowed { "ENUM_ARRAY_NARROWED" } else { "ENUM_ARRAY_CHANGED" };
        let missing = missing.literal;
        let problem = format!("does not allow the writer's value {missing} in the reader");
        out.add(Condition::violated(kind, problem).at(keyword));
    }
}

/// The value of `const`, or one of `enum`.
struct Allowed<'a> {
    rounded: &'a Value,
    literal: &'a Json<'static>,
}

impl<'a> Allowed<'a> {
    fn key(&self) -> (&'a Value, Option<String>) {
        let is_exact = match self.rounded {
            Value::Null | Value::Bool(_) | Value::String(_) => true,
            Value::Number(number) => !number.is_f64(),
            Value::Array(_) | Value::Object(_) => false,
        };
        (self.rounded, (!is_exact).then(|| self.literal.clone().into_comparable()))
    }
}

fn values(node: &Node) -> (&'static str, Vec<Allowed<'_>>) {
    if let Some((rounded, literal)) = node.assertions.get("const").zip(node.literal("const")) {
        return ("const", vec![Allowed { rounded, literal }]);
    }
    let rounded = node.assertions.get("enum").and_then(Value::as_array).into_iter().flatten();
    let literals = node.literal("enum").and_then(Json::as_array).into_iter().flatten();
    ("enum", rounded.zip(literals).map(|(rounded, literal)| Allowed { rounded, literal }).collect())
}
