//! Bounds the stack, time and memory that boon needs for a record, before boon sees it.
//!
//! boon has no limits, and a small schema can apply exponentially many subschemas to one value.
//! This walk applies every subschema that boon might, without evaluating any.

use serde_json::{Map, Value};

use super::super::error::InvalidRecord;
use super::graph::{Graph, Node, NodeId, Subschemas, Type, weight};
use super::pattern::Pattern;

/// The depth of boon's recursion. A level takes 11 KiB of stack without optimization.
const NESTING_MAX: usize = 128;
const APPLICATIONS_MAX: usize = 250_000;
/// An application can leave an error behind, and costs more than comparing 16 bytes, the unit.
const WORK_PER_APPLICATION: usize = 64;

pub(super) fn check(graph: &Graph, record: &Value) -> Result<(), InvalidRecord> {
    Walk { graph, work: 0, nesting: 0 }.enter(graph.root, record, 1)
}

struct Walk<'a> {
    graph: &'a Graph,
    work: usize,
    nesting: usize,
}

impl Walk<'_> {
    /// boon reaches a subschema that is not a leaf through an additional `$ref`.
    fn apply(&mut self, id: NodeId, value: &Value) -> Result<(), InvalidRecord> {
        self.enter(id, value, if self.graph[id].is_leaf() { 1 } else { 2 })
    }

    fn enter(&mut self, id: NodeId, value: &Value, levels: usize) -> Result<(), InvalidRecord> {
        let node = &self.graph[id];
        // An error has a copy of the value's path.
        self.charge(levels * (WORK_PER_APPLICATION + self.nesting))?;
        if !node.types.is_empty() && !node.types.iter().any(|of| of.family() == type_of(value)) {
            return Ok(());
        }
        if self.nesting + levels > NESTING_MAX {
            let cause =
                format_args!("validation exceeds the limit of {NESTING_MAX} nested subschemas");
            return Err(InvalidRecord::new(cause));
        }
        self.nesting += levels;
        self.charge(node.weight)?;
        match value {
            Value::String(text) => self.string(node, text)?,
            Value::Array(items) => self.array(node, items)?,
            Value::Object(members) => self.object(node, members, value)?,
            _ => {}
        }
        for (keyword, subschemas) in &node.applicators {
            match (*keyword, subschemas) {
                ("$ref", Subschemas::One(id)) => self.enter(*id, value, 1)?,
                ("not" | "if" | "then" | "else", Subschemas::One(id)) => self.apply(*id, value)?,
                ("allOf" | "anyOf" | "oneOf", Subschemas::List(ids)) => {
                    ids.iter().try_for_each(|id| self.apply(*id, value))?;
                }
                _ => {}
            }
        }
        self.nesting -= levels;
        Ok(())
    }

    fn string(&mut self, node: &Node, text: &str) -> Result<(), InvalidRecord> {
        let has_format = node.assertions.contains_key("format");
        self.charge(if has_format { text.len() } else { text.len() / 64 })?;
        node.pattern.iter().try_for_each(|pattern| self.pattern(node, pattern, text))
    }

    fn array(&mut self, node: &Node, items: &[Value]) -> Result<(), InvalidRecord> {
        let is_set = node.assertions.contains_key("uniqueItems");
        self.charge(if is_set { items.iter().map(weight).sum() } else { items.len() })?;
        for (index, item) in items.iter().enumerate() {
            let own = node.list("prefixItems").get(index).copied().or(node.one("items"));
            let own = own.or(node.one("unevaluatedItems"));
            own.into_iter().chain(node.one("contains")).try_for_each(|id| self.apply(id, item))?;
        }
        Ok(())
    }

    fn object(
        &mut self,
        node: &Node,
        members: &Map<String, Value>,
        object: &Value,
    ) -> Result<(), InvalidRecord> {
        for (key, value) in members {
            self.charge(2 + key.len() / 16)?;
            let mut own = Vec::from_iter(node.named("properties").get(key).copied());
            for (pattern, id) in &node.pattern_properties {
                self.pattern(node, pattern, key)?;
                own.extend(pattern.matches(key).then_some(id));
            }
            if own.is_empty() {
                own.extend(node.one("additionalProperties").or(node.one("unevaluatedProperties")));
            }
            own.into_iter().try_for_each(|id| self.apply(id, value))?;
            if let Some(id) = node.one("propertyNames") {
                self.apply(id, &key.as_str().into())?;
            }
            if let Some(id) = node.named("dependentSchemas").get(key) {
                self.apply(*id, object)?;
            }
        }
        Ok(())
    }

    fn pattern(&mut self, node: &Node, pattern: &Pattern, text: &str) -> Result<(), InvalidRecord> {
        if pattern.regex.is_none() {
            return Err(InvalidRecord::new(format_args!(
                "cannot validate: a pattern at '{}' is too large, or uses unsupported syntax such \
                 as look-around or a backreference",
                node.location
            )));
        }
        self.charge((text.len() + 1).saturating_mul(pattern.work_per_byte))
    }

    fn charge(&mut self, work: usize) -> Result<(), InvalidRecord> {
        self.work = self.work.saturating_add(work);
        if self.work <= APPLICATIONS_MAX * WORK_PER_APPLICATION {
            return Ok(());
        }
        Err(InvalidRecord::new(format_args!(
            "validation exceeds the limit of about {APPLICATIONS_MAX} applied subschemas"
        )))
    }
}

fn type_of(value: &Value) -> Type {
    match value {
        Value::Null => Type::Null,
        Value::Bool(_) => Type::Boolean,
        Value::Number(_) => Type::Number,
        Value::String(_) => Type::String,
        Value::Array(_) => Type::Array,
        Value::Object(_) => Type::Object,
    }
}
