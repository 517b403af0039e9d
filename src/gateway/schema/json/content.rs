//! Compares the properties of objects and the items of arrays.
//!
//! What a schema says about the members that it does not list is its content model. An open model
//! allows any value for them, a closed one none, and a partially open one those of a subschema.

use super::super::compatibility::{Condition, Conditions, Strictness};
use super::compatibility::{Comparison, Pair};
use super::graph::{ANY, NEVER, Node, NodeId, PatternProperty};
use super::keywords::names;
use super::pattern::{Pattern, Undecided};
use super::shape::{Shape, Term, Terms};

/// The keywords of a content model, each with the kinds to report when the reader closes it and
/// when it restricts an open one.
type Model = [(&'static str, &'static str, &'static str); 2];

const PROPERTIES: Model = [
    ("additionalProperties", "ADDITIONAL_PROPERTIES_REMOVED", "ADDITIONAL_PROPERTIES_NARROWED"),
    ("unevaluatedProperties", "UNEVALUATED_PROPERTIES_REMOVED", "UNEVALUATED_PROPERTIES_NARROWED"),
];
const ITEMS: Model = [
    ("items", "ADDITIONAL_ITEMS_REMOVED", "ADDITIONAL_ITEMS_NARROWED"),
    ("unevaluatedItems", "UNEVALUATED_ITEMS_REMOVED", "UNEVALUATED_ITEMS_NARROWED"),
];
/// For an array that is not a tuple.
const LIST_ITEMS: Model = [("items", "TYPE_CHANGED", "SCHEMA_ADDED"), ITEMS[1]];

const ADDED_TO_OPEN: &str = "is new in the reader, and the writer's open content model allows any \
                             value for it";
const ADDED_TO_PARTIAL: &str = "is new in the reader, and the writer's content model allows other \
                                values for it";
const REMOVED: &str = "is missing in the reader, whose content model does not allow its values";

pub(super) fn objects(of: &Comparison<'_>, out: &mut Conditions<Pair>) {
    let read = of.reader.named("properties");
    let written = of.writer.named("properties");
    let required = names(of.reader.assertions.get("required"));
    let guaranteed = names(of.writer.assertions.get("required"));
    for (name, &id) in read {
        let reader = of.read.of(id);
        let has_default = of.read.graph[id].has_default || of.read.graph[reader.node].has_default;
        let is_required = required.contains(name.as_str());
        let is_unmet = is_required && !has_default && !guaranteed.contains(name.as_str());
        let unmet = |kind| {
            let problem = "is required in the reader, without a default, but not in the writer";
            is_unmet.then(|| Condition::violated(kind, problem).of_field(name))
        };
        let conditions = if let Some(&writer) = written.get(name) {
            let condition = unmet("REQUIRED_ATTRIBUTE_ADDED");
            condition.into_iter().for_each(|of| out.add(of.at(format_args!("required/{name}"))));
            [Some(Condition::requires(of.pair.with(reader, of.written.of(writer)))), None]
        } else {
            let writer = unlisted_property(of.written, of.writer, name, out);
            let pair = vec![of.pair.with(reader, writer)];
            match writer.shape {
                Shape::Any if reader.shape == Shape::Any && of.is_strict() => {
                    [unmet("REQUIRED_PROPERTY_ADDED_TO_OPEN_CONTENT_MODEL"), None]
                }
                Shape::Any if reader.shape == Shape::Any => continue,
                Shape::Any => {
                    let kind = match (is_required, has_default) {
                        (true, true) => {
                            "REQUIRED_PROPERTY_WITH_DEFAULT_ADDED_TO_OPEN_CONTENT_MODEL"
                        }
                        (true, false) => "REQUIRED_PROPERTY_ADDED_TO_OPEN_CONTENT_MODEL",
                        (false, _) => "OPTIONAL_PROPERTY_ADDED_TO_OPEN_CONTENT_MODEL",
                    };
                    [Some(Condition::violated(kind, ADDED_TO_OPEN)), None]
                }
                _ => {
                    let kind = "PROPERTY_ADDED_NOT_COVERED_BY_PARTIALLY_OPEN_CONTENT_MODEL";
                    let covered = Condition::any_of(pair, kind, ADDED_TO_PARTIAL);
                    [Some(covered), unmet("REQUIRED_PROPERTY_ADDED_TO_UNOPEN_CONTENT_MODEL")]
                }
            }
        };
        conditions
            .into_iter()
            .flatten()
            .for_each(|condition| out.add(at_property(condition, name)));
    }
    removed_properties(of, out);
    dependent_schemas(of, out);
    content_models(of, &PROPERTIES, out);
}

fn removed_properties(of: &Comparison<'_>, out: &mut Conditions<Pair>) {
    let read = of.reader.named("properties");
    for (name, &id) in of.writer.named("properties").iter().filter(|of| !read.contains_key(of.0)) {
        let reader = unlisted_property(of.read, of.reader, name, out);
        let kinds = [
            "PROPERTY_REMOVED_FROM_CLOSED_CONTENT_MODEL",
            "PROPERTY_REMOVED_NOT_COVERED_BY_PARTIALLY_OPEN_CONTENT_MODEL",
        ];
        out.add(at_property(removed(of, reader, of.written.of(id), kinds), name));
    }
}

fn at_property(condition: Condition<Pair>, name: &str) -> Condition<Pair> {
    condition.at(format_args!("properties/{name}")).of_field(name)
}

fn dependent_schemas(of: &Comparison<'_>, out: &mut Conditions<Pair>) {
    for (name, &id) in of.reader.named("dependentSchemas") {
        let condition = match of.writer.named("dependentSchemas").get(name) {
            Some(&writer) => {
                Condition::requires(of.pair.with(of.read.of(id), of.written.of(writer)))
            }
            None => Condition::violated("DEPENDENCY_SCHEMA_ADDED", "is only in the reader"),
        };
        out.add(condition.at(format_args!("dependencies/{name}")));
    }
}

pub(super) fn arrays(of: &Comparison<'_>, out: &mut Conditions<Pair>) {
    let read = of.reader.list("prefixItems");
    let written = of.writer.list("prefixItems");
    let term = |terms: &Terms<'_>, node, id: Option<&NodeId>| {
        id.map_or_else(|| unlisted(terms, node, &ITEMS), |&id| terms.of(id))
    };
    for index in 0..read.len().max(written.len()) {
        let reader = term(of.read, of.reader, read.get(index));
        let writer = term(of.written, of.writer, written.get(index));
        let pair = of.pair.with(reader, writer);
        let condition = if index >= read.len() {
            let kinds = [
                "ITEM_REMOVED_FROM_CLOSED_CONTENT_MODEL",
                "ITEM_REMOVED_NOT_COVERED_BY_PARTIALLY_OPEN_CONTENT_MODEL",
            ];
            removed(of, reader, writer, kinds)
        } else if index < written.len() || reader.shape == Shape::Any {
            Condition::requires(pair)
        } else if writer.shape == Shape::Any {
            Condition::violated("ITEM_ADDED_TO_OPEN_CONTENT_MODEL", ADDED_TO_OPEN)
        } else {
            let kind = "ITEM_ADDED_NOT_COVERED_BY_PARTIALLY_OPEN_CONTENT_MODEL";
            Condition::any_of(vec![pair], kind, ADDED_TO_PARTIAL)
        };
        out.add(condition.at(format_args!("items/{index}")));
    }
    let is_list = read.is_empty() && written.is_empty();
    content_models(of, if is_list { &LIST_ITEMS } else { &ITEMS }, out);
}

/// A member that only the writer lists. `reader` comes from the content model.
fn removed(
    of: &Comparison<'_>,
    reader: Term,
    writer: Term,
    [closed, partial]: [&'static str; 2],
) -> Condition<Pair> {
    match (reader.shape, writer.shape) {
        (Shape::Never, written) if written != Shape::Never => Condition::violated(closed, REMOVED),
        _ => Condition::any_of(vec![of.pair.with(reader, writer)], partial, REMOVED),
    }
}

fn content_models(of: &Comparison<'_>, model: &Model, out: &mut Conditions<Pair>) {
    for &(keyword, closed, restricted) in model {
        let reader = of.read.or_any(of.reader.one(keyword));
        let writer = of.written.or_any(of.writer.one(keyword));
        let problem = "allows fewer unlisted members in the reader than in the writer";
        let condition = match (reader.shape, writer.shape) {
            (Shape::Any, _) | (_, Shape::Never) => continue,
            (Shape::Never, _) => Condition::violated(closed, problem),
            (_, Shape::Any) => Condition::violated(restricted, problem),
            _ => Condition::requires(of.pair.with(reader, writer)),
        };
        out.add(condition.at(keyword));
    }
}

/// What the content model allows for a member that is not listed.
fn unlisted(terms: &Terms<'_>, node: &Node, model: &Model) -> Term {
    let mut stated = model.iter().map(|(keyword, ..)| terms.or_any(node.one(keyword)));
    stated.find(|term| term.shape != Shape::Any).unwrap_or(terms.of(ANY))
}

/// What the content model allows for a property that is not listed and matches no pattern.
pub(super) fn additional_property(terms: &Terms<'_>, node: &Node) -> Term {
    unlisted(terms, node, &PROPERTIES)
}

/// False if that cannot be decided, unless the work is exhausted.
pub(super) fn matches(pattern: &Pattern, name: &str, out: &mut Conditions<Pair>) -> bool {
    let mut work_left = out.work_left();
    let matches = pattern.matches(name, &mut work_left);
    out.charge(match matches {
        Err(Undecided::TooCostly) => usize::MAX,
        _ => 1 + out.work_left() - work_left,
    });
    out.is_exhausted() || matches == Ok(true)
}

/// Confluent takes a model with `patternProperties` as closed for the names that match no pattern.
fn unlisted_property(
    terms: &Terms<'_>,
    node: &Node,
    name: &str,
    out: &mut Conditions<Pair>,
) -> Term {
    for PatternProperty { pattern, id, .. } in &node.pattern_properties {
        if matches(pattern, name, out) {
            return terms.of(*id);
        }
    }
    let closes = terms.strictness == Strictness::Confluent && !node.pattern_properties.is_empty();
    match additional_property(terms, node) {
        term if term.shape == Shape::Any && closes => terms.of(NEVER),
        term => term,
    }
}
