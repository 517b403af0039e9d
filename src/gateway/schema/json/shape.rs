//! Views a subschema as Confluent's rules do: as one kind of constraint, or as a combination of
//! several. `{"type": "string", "enum": [..]}` is the conjunction of a string and an enumeration.

use super::super::compatibility::Strictness;
use super::graph::{ANY, Graph, NEVER, Node, NodeId, Type};

/// One aspect of a node.
#[derive(Clone, Copy, PartialEq, Eq, Hash)]
pub(super) struct Term {
    pub(super) node: NodeId,
    pub(super) shape: Shape,
}

#[derive(Clone, Copy, PartialEq, Eq, Hash)]
pub(super) enum Shape {
    Any,
    Never,
    /// The type and its keywords.
    Typed(Type),
    /// `enum` or `const`.
    Values,
    Not,
    Conditional,
    /// `format` without `type`. Only the strict rules see it.
    Format,
    /// Several types: any of them.
    Types,
    AnyOf,
    OneOf,
    AllOf,
    /// Several aspects: all of them.
    Aspects,
}

impl Shape {
    pub(super) fn is_sum(self) -> bool {
        matches!(self, Shape::Types | Shape::AnyOf | Shape::OneOf)
    }

    pub(super) fn is_product(self) -> bool {
        matches!(self, Shape::AllOf | Shape::Aspects)
    }

    pub(super) fn name(self) -> &'static str {
        match self {
            Shape::Any => "any value",
            Shape::Never => "false",
            Shape::Typed(of) => of.name(),
            Shape::Values => "enum",
            Shape::Not => "not",
            Shape::Conditional => "if",
            Shape::Format => "format",
            Shape::Types | Shape::AnyOf => "anyOf",
            Shape::OneOf => "oneOf",
            Shape::AllOf | Shape::Aspects => "allOf",
        }
    }
}

/// The term of each node of a graph.
pub(super) struct Terms<'a> {
    pub(super) graph: &'a Graph,
    pub(super) strictness: Strictness,
    terms: Vec<Term>,
}

impl<'a> Terms<'a> {
    pub(super) fn new(graph: &'a Graph, strictness: Strictness) -> Self {
        let terms = (0..graph.nodes.len()).map(|id| term(graph, id, strictness)).collect();
        Terms { graph, strictness, terms }
    }

    pub(super) fn of(&self, id: NodeId) -> Term {
        self.terms[id]
    }

    /// An absent subschema allows any value.
    pub(super) fn or_any(&self, id: Option<NodeId>) -> Term {
        self.of(id.unwrap_or(ANY))
    }

    /// The members of a sum or a product. Any other term is its own only member.
    pub(super) fn members(&self, term: Term) -> Vec<Term> {
        let node = &self.graph[term.node];
        let own = |shape| Term { node: term.node, shape };
        match term.shape {
            Shape::Types => node.types.iter().map(|&of| own(Shape::Typed(of))).collect(),
            Shape::AnyOf | Shape::OneOf | Shape::AllOf => {
                node.list(term.shape.name()).iter().map(|&id| self.of(id)).collect()
            }
            Shape::Aspects => {
                let target = node.one("$ref").map(|id| self.of(id));
                aspects(node, self.strictness).into_iter().map(own).chain(target).collect()
            }
            _ => vec![term],
        }
    }
}

/// Follows `$ref`, whose chains are short.
fn term(graph: &Graph, mut node: NodeId, strictness: Strictness) -> Term {
    loop {
        let shape = match (&aspects(&graph[node], strictness)[..], graph[node].one("$ref")) {
            ([], Some(target)) => {
                node = target;
                continue;
            }
            ([], None) if node == NEVER => Shape::Never,
            ([], None) => Shape::Any,
            (&[shape], None) => shape,
            _ => Shape::Aspects,
        };
        return Term { node, shape };
    }
}

fn aspects(node: &Node, strictness: Strictness) -> Vec<Shape> {
    let keywords = || {
        let applicators = node.applicators.iter().map(|(keyword, _)| *keyword);
        let patterns = node.pattern_properties.first().map(|_| "patternProperties");
        node.assertions.keys().map(String::as_str).chain(applicators).chain(patterns)
    };
    let mut shapes = match node.types[..] {
        // Without `type`, the keywords imply it.
        [] => {
            let implied =
                |of: &Type| keywords().any(|keyword| Type::of_keyword(keyword) == Some(*of));
            Type::ALL.into_iter().filter(implied).map(Shape::Typed).collect()
        }
        [only] => vec![Shape::Typed(only)],
        _ => vec![Shape::Types],
    };
    for keyword in keywords() {
        let shape = match keyword {
            "enum" | "const" if !shapes.contains(&Shape::Values) => Shape::Values,
            "not" => Shape::Not,
            "if" => Shape::Conditional,
            "anyOf" => Shape::AnyOf,
            "oneOf" => Shape::OneOf,
            "allOf" => Shape::AllOf,
            _ => continue,
        };
        shapes.push(shape);
    }
    if strictness == Strictness::Strict && node.types.is_empty() && node.format.is_some() {
        shapes.push(Shape::Format);
    }
    shapes
}
