//! A schema as a graph of subschemas, in the terms of draft 2020-12.
//!
//! It has the values that a schema compares records with, with every digit of their numbers. The
//! tree of a schema has only a double for a number that is not an integer of 64 bits.

use std::cmp::Ordering;
use std::collections::{BTreeMap, HashMap};
use std::ops::Index;

use serde_json::{Map, Value};

use super::pattern::Pattern;
use crate::document::Json;
use crate::scalar::Decimal;

/// The keywords whose value is compared with that of a record.
pub(super) const LITERAL_KEYWORDS: [&str; 6] =
    ["const", "enum", "minimum", "maximum", "exclusiveMinimum", "exclusiveMaximum"];

pub(super) type NodeId = usize;

/// The schemas `true` and `false` are the first nodes of every graph.
pub(super) const ANY: NodeId = 0;
pub(super) const NEVER: NodeId = 1;

pub(super) struct Graph {
    pub(super) nodes: Vec<Node>,
    pub(super) root: NodeId,
    /// The memory of the compiled patterns.
    pub(super) pattern_bytes: usize,
}

#[derive(Default)]
pub(super) struct Node {
    /// Where the subschema is in its document, for messages.
    pub(super) location: String,
    /// Empty if the schema does not restrict the type.
    pub(super) types: Vec<Type>,
    /// The other keywords that have no subschemas.
    pub(super) assertions: Map<String, Value>,
    /// The exact values of the bounds of a number, of `const` and of `enum` among `assertions`.
    pub(super) literals: Vec<(&'static str, Json<'static>)>,
    /// The keywords that have subschemas, including `$ref`.
    pub(super) applicators: Vec<(&'static str, Subschemas)>,
    pub(super) pattern: Option<Pattern>,
    pub(super) pattern_properties: Vec<PatternProperty>,
    /// Also one that is not validated, and so is not among `assertions`.
    pub(super) format: Option<Box<str>>,
    pub(super) has_default: bool,
    /// Kafka Connect's `"connect.type": "bytes"`.
    pub(super) is_connect_bytes: bool,
    /// The size of the node's own keywords, in units of about 16 bytes.
    pub(super) weight: usize,
}

pub(super) struct PatternProperty {
    pub(super) source: String,
    pub(super) pattern: Pattern,
    pub(super) id: NodeId,
}

pub(super) enum Subschemas {
    One(NodeId),
    List(Vec<NodeId>),
    Named(BTreeMap<String, NodeId>),
}

#[derive(Clone, Copy, PartialEq, Eq, Hash)]
pub(super) enum Type {
    Null,
    Boolean,
    Integer,
    Number,
    String,
    Array,
    Object,
}

impl Type {
    pub(super) const ALL: [Type; 7] = {
        use Type::*;
        [Null, Boolean, Integer, Number, String, Array, Object]
    };

    pub(super) fn name(self) -> &'static str {
        match self {
            Type::Null => "null",
            Type::Boolean => "boolean",
            Type::Integer => "integer",
            Type::Number => "number",
            Type::String => "string",
            Type::Array => "array",
            Type::Object => "object",
        }
    }

    /// An integer is a number.
    pub(super) fn family(self) -> Type {
        if self == Type::Integer { Type::Number } else { self }
    }

    /// The type that a keyword constrains. It has no effect on values of other types.
    pub(super) fn of_keyword(keyword: &str) -> Option<Type> {
        Some(match keyword {
            "minLength" | "maxLength" | "pattern" => Type::String,
            "minimum" | "maximum" | "exclusiveMinimum" | "exclusiveMaximum" | "multipleOf" => {
                Type::Number
            }
            "items" | "prefixItems" | "additionalItems" | "unevaluatedItems" | "contains"
            | "minItems" | "maxItems" | "uniqueItems" | "minContains" | "maxContains" => {
                Type::Array
            }
            "properties"
            | "patternProperties"
            | "additionalProperties"
            | "unevaluatedProperties"
            | "propertyNames"
            | "required"
            | "dependencies"
            | "dependentRequired"
            | "dependentSchemas"
            | "minProperties"
            | "maxProperties" => Type::Object,
            _ => return None,
        })
    }
}

impl Index<NodeId> for Graph {
    type Output = Node;

    fn index(&self, id: NodeId) -> &Node {
        &self.nodes[id]
    }
}

impl Node {
    fn applicator(&self, keyword: &str) -> Option<&Subschemas> {
        self.applicators.iter().find(|(of, _)| *of == keyword).map(|(_, subschemas)| subschemas)
    }

    pub(super) fn literal(&self, keyword: &str) -> Option<&Json<'static>> {
        self.literals.iter().find(|(of, _)| *of == keyword).map(|(_, literal)| literal)
    }

    pub(super) fn one(&self, keyword: &str) -> Option<NodeId> {
        if let Some(Subschemas::One(id)) = self.applicator(keyword) { Some(*id) } else { None }
    }

    pub(super) fn list(&self, keyword: &str) -> &[NodeId] {
        if let Some(Subschemas::List(ids)) = self.applicator(keyword) { ids } else { &[] }
    }

    pub(super) fn named(&self, keyword: &str) -> &BTreeMap<String, NodeId> {
        static NONE: BTreeMap<String, NodeId> = BTreeMap::new();
        if let Some(Subschemas::Named(ids)) = self.applicator(keyword) { ids } else { &NONE }
    }
}

/// The size of a value, in units of about 16 bytes.
pub(super) fn weight(value: &Value) -> usize {
    1 + match value {
        Value::String(text) => text.len() / 16,
        Value::Array(items) => items.iter().map(weight).sum(),
        Value::Object(members) => members.iter().map(|(key, of)| key.len() / 16 + weight(of)).sum(),
        _ => 0,
    }
}

/// The text of each double in some documents, by its address. The documents must outlive it.
#[derive(Default)]
pub(super) struct Digits(HashMap<*const Value, Box<str>>);

impl Digits {
    /// `document` and `written` are the trees of the same text.
    pub(super) fn add(&mut self, document: &Value, written: &Json<'_>) {
        match (document, written) {
            (Value::Number(number), Json::Number(digits)) if number.is_f64() => {
                self.0.insert(document, digits.as_ref().into());
            }
            (Value::Array(items), Json::Array(written)) => {
                items.iter().zip(written).for_each(|(item, written)| self.add(item, written));
            }
            (Value::Object(members), Json::Object(written)) => {
                for (key, written) in written {
                    members.get(&**key).into_iter().for_each(|member| self.add(member, written));
                }
            }
            _ => {}
        }
    }

    /// Copies a part of a document.
    pub(super) fn literal(&self, value: &Value) -> Json<'static> {
        match value {
            Value::Null => Json::Null,
            Value::Bool(value) => Json::Bool(*value),
            Value::Number(number) => {
                let digits = self.0.get(&std::ptr::from_ref(value));
                Json::Number(digits.map_or_else(|| number.to_string(), ToString::to_string).into())
            }
            Value::String(text) => Json::String(text.clone().into()),
            Value::Array(items) => {
                Json::Array(items.iter().map(|item| self.literal(item)).collect())
            }
            Value::Object(members) => {
                let member = |(key, value): (&String, _)| (key.clone().into(), self.literal(value));
                Json::Object(members.iter().map(member).collect())
            }
        }
    }
}

/// The size of the numbers in a literal, in units of about 16 bytes.
pub(super) fn digit_weight(literal: &Json<'_>) -> usize {
    match literal {
        Json::Number(digits) => digits.len() / 16,
        Json::Array(items) => items.iter().map(digit_weight).sum(),
        Json::Object(members) => members.iter().map(|(_, value)| digit_weight(value)).sum(),
        Json::Null | Json::Bool(_) | Json::String(_) => 0,
    }
}

/// Compares the mathematical values of two numbers in JSON's notation.
pub(super) fn compare_literals(first: &str, second: &str) -> Option<Ordering> {
    if let (Ok(first), Ok(second)) = (first.parse::<i64>(), second.parse::<i64>()) {
        return Some(first.cmp(&second));
    }
    Some(decimal(first)?.cmp(&decimal(second)?))
}

/// An exponent beyond 32 bits counts as the nearest one within them.
fn decimal(digits: &str) -> Option<Decimal> {
    Decimal::parse(digits).or_else(|| {
        let (mantissa, exponent) = digits.split_once(['e', 'E'])?;
        let exponent = if exponent.starts_with('-') { i32::MIN } else { i32::MAX };
        Decimal::parse(&format!("{mantissa}e{exponent}"))
    })
}
