//! The keywords that Confluent's rules do not compare. Where it cannot be shown that the reader
//! accepts all that the writer does, the change is incompatible.

use std::cmp::Ordering;

use super::compatibility::{Comparison, Pair};
use super::content::{additional_property, matches};
use super::graph::{self, Node, Type};
use super::keywords::names;
use super::shape::{Shape, Term};
use crate::compatibility::{Condition, Conditions};

/// A bound, how the reader's compares if it is tighter, and the kind to report.
const BOUNDS: [(&str, Ordering, &str); 4] = [
    ("maximum", Ordering::Less, "MAXIMUM_DECREASED"),
    ("exclusiveMaximum", Ordering::Less, "EXCLUSIVE_MAXIMUM_DECREASED"),
    ("minimum", Ordering::Greater, "MINIMUM_INCREASED"),
    ("exclusiveMinimum", Ordering::Greater, "EXCLUSIVE_MINIMUM_INCREASED"),
];

/// OpenAPI's formats of a writer, each with a wider one.
const WIDENINGS: [(&str, &str); 2] = [("int32", "int64"), ("float", "double")];

/// Compares the keywords of one type.
pub(super) fn typed(of_type: Type, of: &Comparison<'_>, out: &mut Conditions<Pair>) {
    match of_type {
        Type::String => formats(of, out),
        Type::Integer | Type::Number => {
            formats(of, out);
            last_digits(of, out);
        }
        Type::Array => contains(of, out),
        Type::Object => {
            required_names(of, out);
            let (reader, writer) = subschemas(of, "propertyNames");
            out.add(Condition::requires(of.pair.with(reader, writer)).at("propertyNames"));
            pattern_properties(of, out);
        }
        Type::Null | Type::Boolean => {}
    }
}

/// Validators differ in the formats that they check, so every one counts.
pub(super) fn formats(of: &Comparison<'_>, out: &mut Conditions<Pair>) {
    let Some(read) = of.reader.format.as_deref() else { return };
    let kind = match of.writer.format.as_deref() {
        Some(written) if written == read || WIDENINGS.contains(&(written, read)) => return,
        Some(_) => "FORMAT_CHANGED",
        None => "FORMAT_ADDED",
    };
    let problem = format!("has the format {read} only in the reader");
    out.add(Condition::violated(kind, problem).at("format"));
}

/// The conditions must select the same values, and each branch must accept the writer's.
pub(super) fn conditionals(of: &Comparison<'_>, out: &mut Conditions<Pair>) {
    let (reader, writer) = subschemas(of, "if");
    for pair in [of.pair.with(reader, writer), of.pair.reversed(reader, writer)] {
        let problem = "has another condition in the reader than in the writer";
        out.add(unexplained(pair, "CONDITION_CHANGED", problem).at("if"));
    }
    for branch in ["then", "else"] {
        let (reader, writer) = subschemas(of, branch);
        out.add(Condition::requires(of.pair.with(reader, writer)).at(branch));
    }
}

/// Compares the bounds that have the same nearest double.
fn last_digits(of: &Comparison<'_>, out: &mut Conditions<Pair>) {
    for (keyword, tighter, kind) in BOUNDS {
        if let Some((read, written)) = digits(of.reader, keyword).zip(digits(of.writer, keyword))
            && read.parse::<f64>() == written.parse::<f64>()
            && graph::compare_literals(read, written) == Some(tighter)
        {
            let problem = format!("has {keyword} {read} in the reader and {written} in the writer");
            out.add(Condition::violated(kind, problem).at(keyword));
        }
    }
}

fn digits<'a>(node: &'a Node, keyword: &str) -> Option<&'a str> {
    node.literal(keyword)?.as_number_or_str()
}

fn contains(of: &Comparison<'_>, out: &mut Conditions<Pair>) {
    if of.reader.one("contains").is_none() {
        return;
    }
    if of.writer.one("contains").is_none()
        || may_contain_none(of.writer) && !may_contain_none(of.reader)
    {
        let problem = "must contain an item in the reader, but not in the writer";
        return out.add(Condition::violated("CONTAINS_ADDED", problem).at("contains"));
    }
    let (reader, writer) = subschemas(of, "contains");
    out.add(Condition::requires(of.pair.with(reader, writer)).at("contains"));
    if of.reader.assertions.contains_key("maxContains") {
        let problem = "counts more items towards maxContains in the reader than in the writer";
        let pair = of.pair.reversed(reader, writer);
        out.add(unexplained(pair, "CONTAINS_CHANGED", problem).at("contains"));
    }
}

fn may_contain_none(node: &Node) -> bool {
    node.assertions.get("minContains").and_then(|count| count.as_f64()) == Some(0.0)
}

/// Those that are in `properties` have been compared.
fn required_names(of: &Comparison<'_>, out: &mut Conditions<Pair>) {
    let guaranteed = names(of.writer.assertions.get("required"));
    let mut required = Vec::from_iter(names(of.reader.assertions.get("required")));
    required.sort_unstable();
    for name in required {
        if !guaranteed.contains(name) && !of.reader.named("properties").contains_key(name) {
            let problem = "is required in the reader, but not in the writer";
            let condition = Condition::violated("REQUIRED_ATTRIBUTE_ADDED", problem);
            out.add(condition.of_field(name).at(format_args!("required/{name}")));
        }
    }
}

/// Two different patterns count as matching some of the same names.
fn pattern_properties(of: &Comparison<'_>, out: &mut Conditions<Pair>) {
    let read = &of.reader.pattern_properties;
    let written = &of.writer.pattern_properties;
    for own in read {
        out.charge(written.len());
        let mut covered = Vec::new();
        if let Some(same) = written.iter().find(|other| other.source == own.source) {
            covered.push(of.written.of(same.id));
        } else {
            covered.push(additional_property(of.written, of.writer));
            covered.extend(written.iter().map(|other| of.written.of(other.id)));
            for (name, &id) in of.writer.named("properties") {
                if !out.is_exhausted() && matches(&own.pattern, name, out) {
                    covered.push(of.written.of(id));
                }
            }
        }
        for writer in covered {
            if out.is_exhausted() {
                return;
            }
            let condition = Condition::requires(of.pair.with(of.read.of(own.id), writer));
            out.add(condition.at(format_args!("patternProperties/{}", own.source)));
        }
    }
    let additional = additional_property(of.read, of.reader);
    for removed in written {
        out.charge(read.len());
        if additional.shape != Shape::Any && read.iter().all(|own| own.source != removed.source) {
            let condition =
                Condition::requires(of.pair.with(additional, of.written.of(removed.id)));
            out.add(condition.at(format_args!("patternProperties/{}", removed.source)));
        }
    }
}

/// The reader's and the writer's. An absent one allows any value.
fn subschemas(of: &Comparison<'_>, keyword: &str) -> (Term, Term) {
    (of.read.or_any(of.reader.one(keyword)), of.written.or_any(of.writer.one(keyword)))
}

/// Listed twice, the candidate is not explained, which would confuse the roles of a reversed pair.
fn unexplained(pair: Pair, kind: &'static str, problem: &str) -> Condition<Pair> {
    Condition::any_of(vec![pair; 2], kind, problem)
}
